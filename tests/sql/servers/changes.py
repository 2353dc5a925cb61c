"""Queries while their topics grow or are deleted, and what they report about dropped records."""

import json
import os
import re
import subprocess
import zlib

from confluent_kafka import Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewPartitions, NewTopic
from harness import Broker, wait_for
from sql_server import SqlServer, declare, shell


def write(broker: Broker, topic: str, partition: int, rows: list[dict]) -> None:
    producer = Producer({"bootstrap.servers": broker.bootstrap})
    for row in rows:
        producer.produce(topic, json.dumps(row), partition=partition)
    assert producer.flush(30) == 0


def advice_for(server: SqlServer, sink: str, pattern: str) -> str:
    """Waits until the problems of the query that writes `sink` match, and returns the match."""
    def find() -> list[str]:
        (query,) = [query for query in server.run("SHOW QUERIES;")[0]["queries"] if query["sinks"] == [sink]]
        return re.findall(pattern, " ".join(query["problems"]))
    return wait_for(lambda: f"advice in {server.run('SHOW QUERIES;')}", find)[0]


def push_queries_follow_new_partitions(broker: Broker, admin: AdminClient, server: SqlServer) -> None:
    server.run(declare("growing", "g INT, t BIGINT", 2, more=", TIMESTAMP='t'"))
    counting = "SELECT COUNT(*) FROM growing WINDOW TUMBLING (SIZE 1 SECOND) GROUP BY g EMIT FINAL LIMIT 1;"
    with (server.post("/query-stream", counting, stream=True) as counts,
          server.post("/query-stream", "PRINT growing LIMIT 1;", stream=True) as printed):
        admin.create_partitions([NewPartitions("growing", 3)])["growing"].result()
        write(broker, "growing", 2, [{"g": 1, "t": time} for time in (1, 2, 1000)])
        assert json.loads(counts.content.splitlines()[1]) == [2], counts.text
        assert json.loads(printed.content.splitlines()[1])[1:3] == [2, 0], printed.text


def a_pause_right_after_the_start_at_the_end_loses_nothing(broker: Broker, server: SqlServer) -> None:
    def has_tasks(count: int) -> bool:
        return f'highwater_sql_query_tasks{{query="{query}"}} {count}' in server.get("/metrics").text

    server.run(declare("recent", "n INT", 1))
    write(broker, "recent", 0, [{"n": 1}])
    created = server.run("SET 'auto.offset.reset'='latest'; CREATE STREAM news AS SELECT * FROM recent;")
    query = re.findall(r"CSAS_NEWS_\d+", str(created))[0]
    wait_for("its task", lambda: has_tasks(1))
    server.run(f"PAUSE {query};")
    wait_for("the pause", lambda: has_tasks(0))

    write(broker, "recent", 0, [{"n": 2}])
    server.run(f"RESUME {query};")
    server.wait_for_rows("SELECT n FROM news;", [[2]])
    server.run("DROP STREAM news DELETE TOPIC;")


def dropped_records_are_reported(broker: Broker, server: SqlServer) -> None:
    server.run(declare("clicks", "g INT, t BIGINT", more=", TIMESTAMP='t'") +
               "CREATE TABLE seconds AS SELECT g, COUNT(*) n FROM clicks "
               "WINDOW TUMBLING (SIZE 1 SECOND, GRACE PERIOD 0 SECONDS) GROUP BY g;")
    write(broker, "clicks", 0, [{"g": 1, "t": 5000}])
    server.wait_for_rows("SELECT n FROM seconds;", [[1]])
    write(broker, "clicks", 0, [{"g": 1, "t": time} for time in range(500)])

    wait_for("the metric", lambda: 'reason="late"} 500' in server.get("/metrics").text)
    warning = shell("--server", server.url, "-e", "SHOW QUERIES").stderr
    assert "late 500" in warning, warning
    (print_letters,) = re.findall(r"PRINT '\S+' FROM BEGINNING", warning)
    letters = [json.loads(row[-1]) for row in server.rows(f"{print_letters} LIMIT 500;")]
    assert sorted(letter["t"] for letter in letters) == list(range(500)), letters[:3]

    count = "REGEXP_EXTRACT('dropped ([0-9]+)', message->recordProcessingError->errorMessage, 1)"
    server.wait_for_rows(f"SELECT SUM(CAST({count} AS INT)) FROM ksql_processing_log;", [[500]])


def the_advice_for_a_deleted_topic_works(broker: Broker, admin: AdminClient, server: SqlServer) -> None:
    create = "CREATE TABLE sums AS SELECT g, SUM(n) n FROM moves GROUP BY g;"
    query = server.run(declare("moves", "g INT, n INT") + create)[-1]["commandStatus"]["queryId"]
    write(broker, "moves", 0, [{"g": 1, "n": 1}])
    server.wait_for_rows("SELECT n FROM sums;", [[1]])

    for total, topic in enumerate((f"_highwater-sql-default_query_{query}-aggregate-1-changelog", "SUMS"), start=2):
        admin.delete_topics([topic])[topic].result()
        write(broker, "moves", 0, [{"g": 1, "n": 1}])
        server.run(advice_for(server, "SUMS", "DROP [^;]*;") + create)
        server.wait_for_rows("SELECT n FROM sums;", [[total]])

    # The query went on in a new topic, which lacked the rows of all keys that did not change.
    admin.delete_topics(["SUMS"])["SUMS"].result()
    admin.create_topics([NewTopic("SUMS", 1, config={"cleanup.policy": "compact"})])["SUMS"].result()
    server.run(advice_for(server, "SUMS", "created again.*(DROP [^;]*;)") + create)
    server.wait_for_rows("SELECT n FROM sums;", [[3]])

    admin.delete_topics(["moves"])["moves"].result()
    command = advice_for(server, "SUMS", "`highwater (topic create [^`]*)`")
    subprocess.run([os.environ["HIGHWATER"], *command.split(), "-b", broker.bootstrap], check=True, timeout=60)
    write(broker, "moves", 0, [{"g": 1, "n": 10}])
    server.wait_for_rows("SELECT n FROM sums;", [[13]])


def the_advice_for_a_trimmed_input_keeps_the_results(broker: Broker, server: SqlServer) -> None:
    created = server.run(declare("sales", "g INT, n INT", 3) +
                         "CREATE TABLE sold AS SELECT g, SUM(n) n FROM sales GROUP BY g;")
    query = created[-1]["commandStatus"]["queryId"]

    def sell(partitions: range, amount: int) -> None:
        for partition in partitions:
            write(broker, "sales", partition, [{"g": 1, "n": amount}])

    def succeeds(command: str) -> bool:
        words = [os.environ["HIGHWATER"], *command.split(), "-b", broker.bootstrap]
        return subprocess.run(words, check=False, timeout=60).returncode == 0

    sell(range(3), 1)
    server.wait_for_rows("SELECT n FROM sold;", [[3]])
    assert server.stop() == 0
    sell(range(2), 100)
    for partition in range(2):
        assert succeeds(f"topic delete-records sales --partition {partition} --before latest")
    sell(range(3), 10)
    server.start()

    command = advice_for(server, "SOLD", "`highwater (group [^`]*)`")
    server.run(f"PAUSE {query};")
    wait_for("a group without members", lambda: succeeds(command))
    server.run(f"RESUME {query};")
    server.wait_for_rows("SELECT n FROM sold;", [[33]])


def a_misplaced_key_stops_its_query_across_restarts(broker: Broker, server: SqlServer) -> None:
    """Only a member's memory had the partitions of its keys, so the next one went on with two sums for a key."""
    def pay(partitioner: str, amount: int) -> None:
        producer = Producer({"bootstrap.servers": broker.bootstrap, "partitioner": partitioner})
        for key in range(6):
            producer.produce("payments", json.dumps({"n": amount}), f"k{key}")
        assert producer.flush(30) == 0

    create = "CREATE TABLE paid AS SELECT k, SUM(n) n FROM payments GROUP BY k;"
    server.run(declare("payments", "k STRING KEY, n INT", 4))
    pay("murmur2_random", 1)
    server.run(create)
    server.wait_for_rows("SELECT n FROM paid;", [[1]] * 6)

    server.kill()
    pay("consistent_random", 10)
    server.start()
    advice_for(server, "PAID", "miss each other")
    server.kill()
    server.start()
    advice = advice_for(server, "PAID", "miss each other.*(SET [^;]*;).*(DROP [^;]*;)")
    assert [10] not in server.rows("SELECT n FROM paid;")

    server.run("".join(advice) + create)
    server.wait_for_rows("SELECT n FROM paid;", [[11]] * 6)


def a_query_continues_past_misplaced_keys(broker: Broker, server: SqlServer) -> None:
    """A new member knows no placement until its first commit, where the conflict had no record to skip."""
    producer = Producer({"bootstrap.servers": broker.bootstrap})

    def tap(keys: list[str], partition: int = -1) -> None:
        for key in keys:
            producer.produce("taps", "{}", key, partition)
        assert producer.flush(30) == 0

    cards = [f"card{number}" for number in range(100)]
    total = "SELECT SUM(n) FROM tapped;"
    server.run(declare("taps", "k STRING KEY, n INT", 4) +
               "CREATE TABLE tapped AS SELECT k, COUNT(*) n FROM taps GROUP BY k;")
    tap([""], 1)
    tap(cards)
    server.run("INSERT INTO taps VALUES ('a', 1), ('b', 1), ('c', 1), ('', 1);")
    server.wait_for_rows(total, [[105]])

    server.kill()
    tap([""], 2)
    server.start()
    server.run(advice_for(server, "TAPPED", "also in partition 1.*(ALTER QUERY [^;]* SKIP RECORD [^;]*;)"))
    tap(cards)
    server.wait_for_rows(total, [[205]])

    tap(["card0"], (zlib.crc32(b"card0") + 1) % 4)
    server.run(advice_for(server, "TAPPED", "second partitioner.*(ALTER QUERY [^;]* DEAD LETTER;)"))
    tap([""], 3)
    tap(cards)
    server.wait_for_rows(total, [[305]])


def a_dropped_table_leaves_no_internal_topic(admin: AdminClient, server: SqlServer) -> None:
    def internal() -> list[str]:
        return [name for name in admin.list_topics(timeout=30).topics if name.startswith("_") and "SUMS" in name]

    assert "_highwater-sql-default_progress_SUMS" in internal()
    server.run("DROP TABLE sums;")
    wait_for(lambda: f"the deletion of {internal()}", lambda: not internal())


def a_trimmed_input_stays_reported_while_its_task_moves(broker: Broker, admin: AdminClient, server: SqlServer) -> None:
    """The server that had failed restarted without the task and looked healthy, until the other one failed."""
    server.run("TERMINATE ALL;" + declare("moved", "n INT") + "CREATE STREAM moved_copy AS SELECT * FROM moved;")
    write(broker, "moved", 0, [{"n": 1}])
    server.wait_for_rows("SELECT n FROM moved_copy;", [[1]])

    def query_on(asked: SqlServer) -> dict:
        return asked.run("SHOW QUERIES;")[0]["queries"][0]

    group = "_highwater-sql-default_query_" + query_on(server)["id"]
    server.run("PAUSE ALL;")
    wait_for("empty group", lambda: not admin.describe_consumer_groups([group])[group].result().members)
    write(broker, "moved", 0, [{"n": 2}, {"n": 3}])
    for deletion in admin.delete_records([TopicPartition("moved", 0, 2)]).values():
        deletion.result()

    with SqlServer(broker) as other:
        server.run("RESUME ALL;")
        wait_for("error on both servers", lambda: query_on(server)["state"] == query_on(other)["state"] == "ERROR", 120)
        assert "reset-offsets" in str(query_on(other)["problems"])


def an_idle_connection_survives_a_restart_of_the_broker(broker: Broker, server: SqlServer) -> None:
    with server.connect(autocommit=True) as connection:
        before = connection.execute("SHOW TOPICS").fetchall()
        broker.stop()
        broker.start()
        wait_for("the broker", broker.reports_ready)
        assert connection.execute("SHOW TOPICS").fetchall() == before


def main() -> None:
    with Broker() as broker, SqlServer(broker) as server:
        an_idle_connection_survives_a_restart_of_the_broker(broker, server)
        admin = AdminClient({"bootstrap.servers": broker.bootstrap})
        push_queries_follow_new_partitions(broker, admin, server)
        a_pause_right_after_the_start_at_the_end_loses_nothing(broker, server)
        dropped_records_are_reported(broker, server)
        the_advice_for_a_deleted_topic_works(broker, admin, server)
        the_advice_for_a_trimmed_input_keeps_the_results(broker, server)
        a_misplaced_key_stops_its_query_across_restarts(broker, server)
        a_query_continues_past_misplaced_keys(broker, server)
        a_dropped_table_leaves_no_internal_topic(admin, server)
        a_trimmed_input_stays_reported_while_its_task_moves(broker, admin, server)
    print("queries followed their topics")


if __name__ == "__main__":
    main()
