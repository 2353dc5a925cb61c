"""A removed key stops the start, and the step in the error keeps the keys of a query."""

import subprocess

from harness import Broker
from servers import produce
from sql_server import SqlServer, declare

BRACKETS = "highwater.time.pattern.literal.brackets"
KEY_FORMAT = "ksql.streams.state.key.format"
LABEL = "FORMAT_TIMESTAMP(FROM_UNIXTIME(millis), 'yyyy[ HH]')"
SCRIPT = declare("visits", "millis BIGINT") + f"""
CREATE TABLE hourly AS SELECT {LABEL} AS label, COUNT(*) AS n FROM visits GROUP BY {LABEL};
"""


def start_error(server: SqlServer, *flags: str) -> str:
    ended = subprocess.run([*server.command(), *flags], cwd=server.dir, capture_output=True, text=True, timeout=60,
                           check=False)
    assert ended.returncode == 2, ended.stderr
    return ended.stderr


def a_removed_key_stops_the_start(broker: Broker) -> None:
    for key, step in [(BRACKETS, f"{KEY_FORMAT}=0.1.0"), ("highwater.drop.deletes.subjects", "topic delete"),
                      ("highwater.show.owners", "OWNER")]:
        in_file = start_error(SqlServer(broker, {key: "true"}))
        as_flag = start_error(SqlServer(broker), "--set", f"{key}=false")
        assert key in in_file and step in in_file and as_flag == in_file, (in_file, as_flag)


def a_query_that_has_printed_brackets_keeps_them(broker: Broker) -> None:
    def visit(server: SqlServer, count: int) -> None:
        produce(broker.bootstrap, "visits", [("a", '{"millis": 0}')])
        server.wait_for_rows("SELECT label, n FROM hourly;", [["1970[ 00]", count]])

    with SqlServer(broker, {KEY_FORMAT: "0.1.0"}) as server:
        server.run(SCRIPT)
        visit(server, 1)

    # The checkpoint decides from now on, and only for this query.
    with SqlServer(broker) as server:
        visit(server, 2)
        assert server.rows(f"SELECT DISTINCT {LABEL} FROM visits;") == [["1970 00"]]


def main() -> None:
    with Broker() as broker:
        a_removed_key_stops_the_start(broker)
        a_query_that_has_printed_brackets_keeps_them(broker)
    print("removed keys stopped the start, and a query kept its brackets")


if __name__ == "__main__":
    main()
