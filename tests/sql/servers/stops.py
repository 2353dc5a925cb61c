"""A query stops before a record that it cannot take, and continues exactly once after the statement that it advises."""

import json
import time

from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource
from harness import Broker, wait_for
from servers import consume, produce
from sql_server import SqlServer, declare

SCRIPT = declare("sales", "shop STRING, n INT") + """
CREATE STREAM shares AS SELECT shop, 100 / n AS share FROM sales;
CREATE TABLE totals AS SELECT shop, SUM(100 / n) AS total FROM sales GROUP BY shop;
CREATE STREAM shops AS SELECT shop FROM sales;
"""
UNREADABLE, FAILING = b'{"shop": "a", "n": 2.5}', b'{"shop": "a", "n": 0}'


def good(n):
    return json.dumps({"shop": "a", "n": n}).encode()


def write(broker, *values):
    produce(broker.bootstrap, "sales", [(None, value) for value in values])


def query_of(server, sink="SHARES"):
    return next(query for query in server.run("SHOW QUERIES;")[0]["queries"] if query["sinks"] == [sink])


def stop_at(server, offset):
    place = {"topic": "sales", "partition": 0, "offset": offset}
    wait_for(lambda: f"a stop at {offset}, but {query_of(server)}", lambda: query_of(server)["stoppedAt"] == place, 60)
    return query_of(server)


def expect_shares(server, *shares):
    server.wait_for_rows("SELECT share FROM shares;", [[share] for share in shares])


def two_servers_stop_and_continue():
    with Broker() as broker, SqlServer(broker) as one, SqlServer(broker) as other:
        one.run(SCRIPT)
        write(broker, good(1), UNREADABLE, good(2), FAILING, good(4))

        stop_at(other, 1)
        query = stop_at(one, 1)
        assert query["state"] == "ERROR" and "2.5" in query["problems"][0], query
        assert f'highwater_sql_query_stopped{{query="{query["id"]}"}} 1' in one.get("/metrics").text
        expect_shares(one, 100)

        # The other query does not read the column, and the stopped one does not start over and over.
        one.wait_for_rows("SELECT COUNT(*) FROM shops;", [[5]])
        time.sleep(5)
        assert one.log().count(f"{query['id']}: the query has failed") == 1 and one.get("/ready").ok, one.log()

        # A lookup reads the topic of a stopped query.
        began = time.monotonic()
        assert one.rows("SELECT total FROM totals WHERE shop = 'a';") == one.rows("SELECT total FROM totals;")
        assert time.monotonic() - began < 10

        other.run(query["continueWith"])
        stop_at(other, 3)
        one.kill()
        expect_shares(other, 100, 50)

        other.run(f"ALTER QUERY {query['id']} ON ERROR DEAD LETTER;")
        one.start()
        write(broker, UNREADABLE, good(5))
        expect_shares(one, 100, 50, 25, 20)

        query = query_of(one)
        assert query["state"] == "RUNNING", query
        letters = consume(broker.bootstrap, query["deadLetterTopic"])
        assert [letter.value() for letter in letters] == [UNREADABLE, FAILING, UNREADABLE]
        assert one.rows(f"PRINT '{query['deadLetterTopic']}' FROM BEGINNING LIMIT 1;")[0][-1] == UNREADABLE.decode()


def a_headless_server_continues_by_its_file_or_its_keys():
    with Broker() as broker:
        with SqlServer(broker, script=SCRIPT) as server:
            write(broker, good(1), FAILING, good(2), UNREADABLE, good(4), FAILING)
            script = SCRIPT + stop_at(server, 1)["continueWith"]

        with SqlServer(broker, {"ksql.fail.on.deserialization.error": "false"}, script=script) as server:
            stop_at(server, 5)
            expect_shares(server, 100, 50, 25)


def a_query_follows_the_key_of_its_server():
    """It kept the key of its creation, and went on skipping after that was removed."""
    with Broker() as broker:
        with SqlServer(broker, {"highwater.on.error": "skip"}) as server:
            server.run(SCRIPT + "CREATE TABLE ratios AS SELECT shop, 100 / (SUM(n) - 3) r FROM sales GROUP BY shop;")
            write(broker, good(1))
            server.wait_for_rows("SELECT r FROM ratios WHERE shop = 'a';", [[-50]])
            write(broker, FAILING, good(2))
            expect_shares(server, 100, 50)
            server.wait_for_rows("SELECT r FROM ratios WHERE shop = 'a';", [])

        with SqlServer(broker) as server:
            write(broker, FAILING)
            stop_at(server, 3)
            server.wait_for_rows("SELECT r FROM ratios WHERE shop = 'a';", [])


def a_rejected_result_is_skipped_by_the_key_of_ksqldb():
    large = json.dumps({"shop": "x" * 600_000, "n": 1}).encode()
    script = declare("sales", "shop STRING, n INT") + "CREATE STREAM shares AS SELECT shop + shop, n share FROM sales;"
    with Broker() as broker:
        with SqlServer(broker, script=script) as server:
            write(broker, good(1), large, good(2))
            stop_at(server, 1)

        with SqlServer(broker, {"ksql.fail.on.production.error": "false"}, script=script) as server:
            expect_shares(server, 1, 2)


def write_compressed(broker, value, timestamp):
    keys = {"bootstrap.servers": broker.bootstrap, "compression.type": "zstd", "message.max.bytes": 5_000_000}
    producer = Producer(keys)
    producer.produce("sales", value, key=b"a", timestamp=timestamp)
    assert producer.flush(30) == 0


def set_limit(broker, topic, limit):
    entry = ConfigEntry("max.message.bytes", str(limit), incremental_operation=AlterConfigOpType.SET)
    resource = ConfigResource("topic", topic, incremental_configs=[entry])
    admin = AdminClient({"bootstrap.servers": broker.bootstrap})
    admin.incremental_alter_configs([resource])[resource].result()


def a_large_dead_letter_is_whole_or_stops_the_query():
    """The source takes the record only because it is compressed. Its letter was truncated to 1 KiB."""
    large = json.dumps({"n": 0, "note": "x" * 1_500_000}).encode()
    now = int(time.time() * 1000)
    late = now - 3_600_000
    script = declare("sales", "shop STRING KEY, n INT") + """
    CREATE TABLE late AS SELECT shop, SUM(n) FROM sales WINDOW TUMBLING (SIZE 1 SECOND, GRACE PERIOD 1 SECOND)
        GROUP BY shop;
    SET 'highwater.on.error' = 'dead-letter';
    CREATE STREAM shares AS SELECT shop, 100 / n AS share FROM sales;
    """
    with Broker() as broker, SqlServer(broker) as server:
        server.run(script)
        write_compressed(broker, good(1), now)
        write_compressed(broker, large, late)

        sinks = ["LATE", "SHARES"]
        wait_for("letters", lambda: all(query_of(server, sink)["deadLetterTopic"] for sink in sinks), 60)
        topics = [query_of(server, sink)["deadLetterTopic"] for sink in sinks]

        def are_whole(count):
            letters = [consume(broker.bootstrap, topic) for topic in topics]
            return all([letter.value() for letter in found] == [large] * count for found in letters)

        def has_stopped(sink):
            return "raising its max.message.bytes" in str(query_of(server, sink)["problems"])

        wait_for("whole letters", lambda: are_whole(1), 60)
        for topic in topics:
            set_limit(broker, topic, 5000)
        write_compressed(broker, large, late)
        write_compressed(broker, good(2), now)
        for sink in sinks:
            wait_for(f"a stop of {sink}", lambda sink=sink: has_stopped(sink), 60)
        expect_shares(server, 100)

        for topic in topics:
            set_limit(broker, topic, 2_000_000)
        expect_shares(server, 100, 50)
        wait_for("the second letters", lambda: are_whole(2), 60)


def main():
    two_servers_stop_and_continue()
    a_headless_server_continues_by_its_file_or_its_keys()
    a_query_follows_the_key_of_its_server()
    a_rejected_result_is_skipped_by_the_key_of_ksqldb()
    a_large_dead_letter_is_whole_or_stops_the_query()
    print("queries stopped before bad records, and continued")


if __name__ == "__main__":
    main()
