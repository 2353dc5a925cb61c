"""An edited queries file ends in right results, or in an error whose advice works."""

import subprocess

from harness import Broker, wait_for
from servers import produce
from sql_server import SqlServer, declare

SCRIPT = declare("ledger", "n INT") + """
CREATE STREAM {source} (k STRING KEY, n INT) WITH (KAFKA_TOPIC='pay', VALUE_FORMAT='JSON', PARTITIONS=1);
CREATE TABLE {table} AS SELECT k, SUM({amount}) AS total FROM {source} GROUP BY k;
INSERT INTO ledger {properties} SELECT n FROM {source};
"""


def headless(broker: Broker, **edits: str) -> SqlServer:
    original = {"source": "pay", "table": "totals", "amount": "n", "properties": ""}
    return SqlServer(broker, script=SCRIPT.format_map(original | edits))


def a_changed_aggregate_needs_another_name(broker: Broker) -> None:
    with headless(broker, amount="2 * n") as server:
        wait_for("the advice", lambda: "another name" in str(server.run("SHOW QUERIES;")), 60)

    with headless(broker, amount="2 * n", table="doubles") as server:
        server.wait_for_rows("SELECT total FROM doubles;", [[2]])


def a_renamed_source_is_not_inserted_again(broker: Broker) -> None:
    advice = "WITH (QUERY_ID = 'INSERT_LEDGER_PAY')"
    renamed = headless(broker, source="payments")
    ended = subprocess.run(renamed.command(), cwd=renamed.dir, capture_output=True, text=True, timeout=60, check=False)
    assert ended.returncode != 0 and advice in ended.stderr, ended.stderr

    with headless(broker, source="payments", properties=advice) as server:
        produce(broker.bootstrap, "pay", [("a", '{"n": 2}')])
        server.wait_for_rows("SELECT n FROM ledger;", [[1], [2]])
        server.wait_for_rows("SELECT total FROM totals;", [[3]])


def main() -> None:
    with Broker() as broker:
        with headless(broker) as server:
            produce(broker.bootstrap, "pay", [("a", '{"n": 1}')])
            server.wait_for_rows("SELECT n FROM ledger;", [[1]])
            server.wait_for_rows("SELECT total FROM totals;", [[1]])

        a_changed_aggregate_needs_another_name(broker)
        a_renamed_source_is_not_inserted_again(broker)
    print("the advice for two edits of a queries file worked")


if __name__ == "__main__":
    main()
