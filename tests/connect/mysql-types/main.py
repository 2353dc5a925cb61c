"""Runs each check against MySQL and MariaDB."""

import charsets
import debezium
import statements
from databases import BinlogMariaDb, MySql
from harness import Broker
from recording import record
from servers import JavaWorker, Worker

FLAGS = ["--sql-mode=", "--default-time-zone=+00:00"]
JAVA_FLAGS = ["-Xmx1G", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]


def main() -> None:
    with (Broker() as broker, Worker(broker.bootstrap) as ours,
          JavaWorker(broker.bootstrap, group="java", flags=JAVA_FLAGS) as java):
        for server in (MySql, BinlogMariaDb):
            with server(*FLAGS) as database:
                debezium.compare(server.__name__, record(database, broker.bootstrap, {"ours": ours, "java": java}))
                statements.check(database, broker.bootstrap, ours)
                charsets.check(database, broker.bootstrap, ours)


if __name__ == "__main__":
    main()
