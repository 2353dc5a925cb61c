"""A queries file ends in right results across edits and restarts, or in an error whose advice works."""

import json
import os
import struct
import subprocess

import requests
from confluent_kafka.admin import AdminClient, NewTopic
from harness import Broker, wait_for
from servers import consume, produce
from sql_server import SqlServer, declare

SCRIPT = declare("ledger", "n INT") + """
CREATE STREAM {source} (k STRING KEY, n INT) WITH (KAFKA_TOPIC='pay', VALUE_FORMAT='JSON', PARTITIONS=1);
CREATE TABLE {table} AS SELECT k, SUM({amount}) AS total FROM {source} GROUP BY k;
INSERT INTO ledger {properties} SELECT n FROM {source};
"""


def headless(broker: Broker, **edits: str) -> SqlServer:
    original = {"source": "pay", "table": "totals", "amount": "n", "properties": ""}
    return SqlServer(broker, script=SCRIPT.format_map(original | edits))


def create_topic(broker: Broker, name: str, policy: str) -> None:
    admin = AdminClient({"bootstrap.servers": broker.bootstrap})
    admin.create_topics([NewTopic(name, 1, config={"cleanup.policy": policy})])[name].result()


def failure_at_start(server: SqlServer) -> str:
    ended = subprocess.run(server.command(), cwd=server.dir, capture_output=True, text=True, timeout=60, check=False)
    assert ended.returncode != 0, ended.stderr
    return ended.stderr


def a_changed_aggregate_needs_another_name(broker: Broker) -> None:
    with headless(broker, amount="2 * n") as server:
        wait_for("the advice", lambda: "another name" in str(server.run("SHOW QUERIES;")), 60)

    with headless(broker, amount="2 * n", table="doubles") as server:
        server.wait_for_rows("SELECT total FROM doubles;", [[2]])


def a_renamed_source_is_not_inserted_again(broker: Broker) -> None:
    advice = "WITH (QUERY_ID = 'INSERT_LEDGER_PAY')"
    assert advice in failure_at_start(headless(broker, source="payments"))

    with headless(broker, source="payments", properties=advice) as server:
        produce(broker.bootstrap, "pay", [("a", '{"n": 2}')])
        server.wait_for_rows("SELECT n FROM ledger;", [[1], [2]])
        server.wait_for_rows("SELECT total FROM totals;", [[3]])


def a_renamed_table_needs_another_topic(broker: Broker) -> None:
    renamed = {"table": "sums WITH (KAFKA_TOPIC='TOTALS')", "amount": "-n"}
    assert "set another KAFKA_TOPIC" in failure_at_start(headless(broker, **renamed))

    with headless(broker, table="sums", amount="-n") as server:
        server.wait_for_rows("SELECT total FROM sums;", [[-3]])


def an_edited_table_needs_another_topic_after_a_reset(broker: Broker) -> None:
    def server_of(condition: str, settings: str = "") -> SqlServer:
        script = declare("orders", "k STRING KEY, n INT") + settings
        return SqlServer(broker, script=f"{script} CREATE TABLE large AS SELECT k, MAX(n) n FROM orders "
                                        f"WHERE {condition} GROUP BY k;")

    def reset() -> None:
        command = [os.environ["HIGHWATER"], "streams", "reset", "_highwater-sql-default_query_CTAS_LARGE",
                   "--bootstrap", broker.bootstrap]
        # The server stays in the group until its session ends.
        wait_for("the reset", lambda: subprocess.run(command, capture_output=True, check=False).returncode == 0, 60)

    with server_of("n > 0") as server:
        produce(broker.bootstrap, "orders", [("a", '{"n": 1}'), ("b", '{"n": 9}')])
        server.wait_for_rows("SELECT k FROM large ORDER BY k;", [["a"], ["b"]])
    with server_of("n > 5") as server:
        wait_for("the advice", lambda: "another name" in str(server.run("SHOW QUERIES;")), 60)
        # Only its checkpoints had stopped the query, so it went on after a reset beside the running server.
        reset()
        tries = server.log().count("the query has failed")
        wait_for("another try", lambda: server.log().count("the query has failed") > tries, 90)

    assert "set another KAFKA_TOPIC" in failure_at_start(server_of("n > 5"))

    with server_of("n > 0") as server:
        produce(broker.bootstrap, "orders", [("c", '{"n": 2}')])
        server.wait_for_rows("SELECT k FROM large ORDER BY k;", [["a"], ["b"], ["c"]])

    with server_of("n > 5", "SET 'highwater.replace.keep.rows' = 'true';") as server:
        produce(broker.bootstrap, "orders", [("d", '{"n": 2}'), ("e", '{"n": 7}')])
        server.wait_for_rows("SELECT k FROM large ORDER BY k;", [["a"], ["b"], ["c"], ["e"]])

    reset()
    assert "set another KAFKA_TOPIC" in failure_at_start(server_of("n > 0"))


def a_new_query_has_the_newest_layout_at_each_start(broker: Broker) -> None:
    script = """
    CREATE TABLE items (id INT PRIMARY KEY, g STRING) WITH (KAFKA_TOPIC='items', KEY_FORMAT='JSON',
        VALUE_FORMAT='DEBEZIUM_JSON');
    CREATE TABLE sizes AS SELECT g, SUM(1) AS n FROM items GROUP BY g;
    """
    sizes = "SELECT g, n FROM sizes WHERE n > 0 ORDER BY g;"

    def created(number: int, group: str | None) -> tuple[str, str]:
        return json.dumps({"id": number}), json.dumps({"op": "c", "after": {"id": number, "g": group}})

    # A truncation has no key, so a compacted topic would reject it.
    create_topic(broker, "items", "delete")

    # The second server finds that the query has started.
    with SqlServer(broker, script=script) as server, SqlServer(broker, script=script):
        produce(broker.bootstrap, "items", [created(1, "a"), created(2, None)])
        server.wait_for_rows(sizes, [["a", 1], [None, 1]])

    with SqlServer(broker, script=script) as server:
        produce(broker.bootstrap, "items", [(None, '{"op": "t"}'), created(3, None), created(4, None)])
        server.wait_for_rows(sizes, [[None, 2]])

        fields = server.run("DESCRIBE sizes;")[0]["sourceDescription"]["fields"]
        assert fields[1]["schema"]["type"] == "INTEGER", fields


def a_dead_letter_behind_a_repartition_is_the_source_record(broker: Broker) -> None:
    script = declare("visits", "g STRING, n INT, unused INT") + """
    SET 'highwater.on.error' = 'dead-letter';
    CREATE TABLE shares AS SELECT g, SUM(10 / n) AS share FROM visits GROUP BY g;
    """
    record = b'{"g": "a", "n": 0, "unused": 7}'
    with SqlServer(broker, script=script):
        produce(broker.bootstrap, "visits", [(None, record)])
        topic = "_highwater-sql-default_query_CTAS_SHARES-dead-letters"
        wait_for("the letter", lambda: [it.value() for it in consume(broker.bootstrap, topic)] == [record], 60)


def a_query_that_has_started_without_a_stored_layout_keeps_the_oldest(broker: Broker) -> None:
    create_topic(broker, "_highwater-sql-default_query_CTAS_OLD-task-checkpoints", "compact")

    script = declare("users", "k STRING PRIMARY KEY, g STRING", kind="TABLE")
    with SqlServer(broker, script=script + "CREATE TABLE old AS SELECT g, COUNT(*) n FROM users GROUP BY g;") as server:
        produce(broker.bootstrap, "users", [("a", '{"g": null}')])
        wait_for("the advice", lambda: "another name and topic" in str(server.run("SHOW QUERIES;")), 60)

    with SqlServer(broker, script=script + "CREATE TABLE new AS SELECT g, COUNT(*) n FROM users GROUP BY g;") as server:
        server.wait_for_rows("SELECT g, n FROM new;", [[None, 1]])


def queries_continue_after_a_compatible_change_of_a_schema(broker: Broker) -> None:
    script = """
    CREATE STREAM ticks (k STRING KEY) WITH (KAFKA_TOPIC='ticks', VALUE_FORMAT='AVRO', PARTITIONS=1);
    CREATE TABLE lasts (k STRING PRIMARY KEY) WITH (KAFKA_TOPIC='ticks', VALUE_FORMAT='AVRO');
    CREATE TABLE star AS SELECT * FROM lasts;
    CREATE STREAM copied AS SELECT * FROM ticks;
    CREATE TABLE counts AS SELECT k, COUNT(v) AS n FROM copied GROUP BY k;
    """

    def header(fields: list[dict]) -> bytes:
        schema = json.dumps({"type": "record", "name": "Tick", "fields": fields})
        url = f"{broker.registry}/subjects/ticks-value/versions"
        response = requests.post(url, json={"schema": schema}, timeout=60)
        return struct.pack(">bi", 0, response.json()["id"])

    first = header([{"name": "v", "type": "int"}])
    with SqlServer(broker, script=script) as server:
        produce(broker.bootstrap, "ticks", [("a", first + b"\x02")])
        server.wait_for_rows("SELECT n FROM counts;", [[1]])
        server.wait_for_rows("SELECT * FROM star;", [["a", 1]])

    second = header([{"name": "v", "type": "long"}, {"name": "note", "type": "string", "default": ""}])
    with SqlServer(broker, script=script) as server:
        produce(broker.bootstrap, "ticks", [("a", second + b"\x04\x02x")])
        server.wait_for_rows("SELECT n FROM counts;", [[2]])
        server.wait_for_rows("SELECT * FROM star;", [["a", 2]])
        server.wait_for_rows("SELECT note FROM copied WHERE v = 2;", [["x"]])


def main() -> None:
    with Broker() as broker:
        with headless(broker) as server:
            produce(broker.bootstrap, "pay", [("a", '{"n": 1}')])
            server.wait_for_rows("SELECT n FROM ledger;", [[1]])
            server.wait_for_rows("SELECT total FROM totals;", [[1]])

        a_changed_aggregate_needs_another_name(broker)
        a_renamed_source_is_not_inserted_again(broker)
        a_renamed_table_needs_another_topic(broker)
        an_edited_table_needs_another_topic_after_a_reset(broker)
        a_new_query_has_the_newest_layout_at_each_start(broker)
        a_dead_letter_behind_a_repartition_is_the_source_record(broker)
        a_query_that_has_started_without_a_stored_layout_keeps_the_oldest(broker)
        queries_continue_after_a_compatible_change_of_a_schema(broker)
    print("queries files gave right results across edits and restarts")


if __name__ == "__main__":
    main()
