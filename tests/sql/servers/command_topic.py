"""A server reports a command topic that does not keep the catalog, and stores no change in it."""

import os
import subprocess

from harness import Broker, wait_for
from sql_server import SqlServer, declare

TOPIC = "_highwater-sql-default_command_topic"


def cli(broker: Broker, line: str) -> str:
    return subprocess.check_output([os.environ["HIGHWATER"], *line.split(), "-b", broker.bootstrap], text=True)


def rejection(server: SqlServer, fault: str) -> str:
    """Waits until the server has found a fault by itself, and returns its error for a change."""
    wait_for(f"'{fault}' in the log", lambda: fault in server.log())
    assert "highwater_sql_degraded 1" in server.get("/metrics").text
    assert server.get("/info").json()["KsqlServerInfo"]["serverStatus"] == "DEGRADED"
    assert not server.get("/healthcheck").json()["isHealthy"]

    message = server.post("/ksql", declare("rejected", "n INT")).json()["message"]
    assert fault in message and "rejected" not in str(server.run("SHOW TOPICS; SHOW STREAMS;")), message
    return message


def follow_advice(broker: Broker, server: SqlServer, fault: str) -> None:
    cli(broker, rejection(server, fault).split("`")[1].removeprefix("highwater"))
    server.run("CREATE TYPE t AS INT; DROP TYPE t;")
    assert "highwater_sql_degraded 0" in server.get("/metrics").text


def a_new_topic_is_another_catalog(broker: Broker, server: SqlServer) -> None:
    with SqlServer(broker) as other:
        other.run("".join(f"CREATE TYPE foreign_{number} AS INT;" for number in range(20)))
        rejection(server, "created again")

        def has_read_new_commands() -> bool:
            other.run("CREATE TYPE t AS INT; DROP TYPE t;")
            return "are ignored" in server.log()
        wait_for("a warning about the new commands", has_read_new_commands)
        assert "FOREIGN" not in str(server.run("SHOW TYPES;"))


def a_server_waits_for_the_repair_of_a_compacted_topic(broker: Broker) -> None:
    class Starting(SqlServer):
        def is_ready(self) -> bool:
            return "cleanup.policy=delete" in self.log() and "REST API on" in self.log()

    cli(broker, f"topic create {TOPIC} --config cleanup.policy=compact --config retention.ms=-1")
    with Starting(broker) as server:
        assert not server.get("/ready").ok
        cli(broker, f"topic alter {TOPIC} --config cleanup.policy=delete")
        wait_for("readiness", lambda: server.get("/ready").ok)
    cli(broker, f"topic delete {TOPIC}")


def main() -> None:
    with Broker() as broker:
        a_server_waits_for_the_repair_of_a_compacted_topic(broker)

        # As a client's first use would create it: with the brokers' default retention.
        cli(broker, f"topic create {TOPIC} --partitions 3")
        with SqlServer(broker) as server:
            follow_advice(broker, server, "retention.ms=-1")
            cli(broker, f"topic alter {TOPIC} --config cleanup.policy=compact")
            follow_advice(broker, server, "cleanup.policy=delete")

            cli(broker, f"topic delete-records {TOPIC} --partition 0 --before 1")
            rejection(server, "has lost its first records")
            cli(broker, f"topic delete {TOPIC}")
            rejection(server, "has been deleted.")
            assert TOPIC not in str(server.run("SHOW ALL TOPICS;"))
            a_new_topic_is_another_catalog(broker, server)
    print("a command topic that was misconfigured, trimmed, deleted or replaced was reported")


if __name__ == "__main__":
    main()
