"""A push query over the sink of a persistent query goes by that query's progress."""

import json
import time
from collections.abc import Iterable

from confluent_kafka import Producer
from harness import Broker
from sql_server import SqlServer, declare

WINDOWS = 30
MEMORY_BYTES = 4 << 20
START_MS = (int(time.time()) - 3600) * 1000
COUNTS = ("SELECT COUNT(*) FROM moved WINDOW TUMBLING (SIZE 1 SECOND, GRACE PERIOD 0 SECONDS) GROUP BY 1 "
          "EMIT FINAL LIMIT {};")


def write(broker: Broker, times: range) -> None:
    """Three partitions get a record at each time, and the fourth stays empty."""
    producer = Producer({"bootstrap.servers": broker.bootstrap, "linger.ms": 100})
    for partition in range(3):
        for ms in times:
            producer.produce("clicks", json.dumps({"who": ms % 13}), partition=partition, timestamp=START_MS + ms)
    assert producer.flush(60) == 0


def start(server: SqlServer, query: str, reset: str) -> Iterable[list[int]]:
    """Returns the rows of a query that has begun."""
    request = {"sql": query, "properties": {"auto.offset.reset": reset}}
    lines = server.http.post(server.url + "/query-stream", json=request, stream=True, timeout=60).iter_lines()
    assert "columnNames" in json.loads(next(lines))
    return (json.loads(line) for line in lines if line)


def expect_full_windows(rows: Iterable[list[int]], windows: int) -> None:
    found = list(rows)
    assert found == [[300]] * windows, found


def disorder_and_a_paused_producer_make_no_row_late(broker: Broker, server: SqlServer) -> None:
    server.run(declare("jittery", "who INT", 2))
    counts = "SELECT COUNT(*) FROM jittery WINDOW TUMBLING (SIZE 1 SECOND) GROUP BY who EMIT FINAL LIMIT 3;"
    rows = start(server, counts, "latest")

    producer = Producer({"bootstrap.servers": broker.bootstrap})
    for partition, times in enumerate([(900, 1010, 990, 20_000, 21_000), (500,)]):
        for ms in times:
            producer.produce("jittery", json.dumps({"who": ms // 1000}), partition=partition, timestamp=START_MS + ms)
        assert producer.flush(60) == 0
        time.sleep(2)
    assert list(rows) == [[3], [1], [1]]


def only_a_lookup_fails_if_its_source_cannot_be_sorted_in_memory(broker: Broker, server: SqlServer) -> None:
    server.run(declare("loads", "who INT, padding STRING", 2))
    server.run("""CREATE TABLE names (who INT PRIMARY KEY, name STRING) WITH (VALUE_FORMAT='JSON', PARTITIONS=2);
                  CREATE STREAM loaded AS SELECT * FROM loads PARTITION BY who;""")

    # The second partition's old record comes after all of the first, which is twice the memory.
    producer = Producer({"bootstrap.servers": broker.bootstrap})
    value = json.dumps({"who": 1, "padding": "x" * (MEMORY_BYTES // 100)})
    for partition, times, total in [(0, range(1, 201), 200), (1, [0], 201)]:
        for ms in times:
            producer.produce("loads", value, partition=partition, timestamp=START_MS + ms)
        assert producer.flush(60) == 0
        server.wait_for_rows("SELECT COUNT(*) FROM loaded;", [[total]])

    counts = "SELECT COUNT(*) FROM loaded WINDOW TUMBLING (SIZE 1 SECOND) GROUP BY who EMIT CHANGES LIMIT 201;"
    assert list(start(server, counts, "earliest"))[-1] == [201]
    lookup = "SELECT name FROM loaded l LEFT JOIN names n ON l.who = n.who EMIT CHANGES LIMIT 201;"
    rows = list(start(server, lookup, "earliest"))
    assert "too far out of order" in str(rows[-1]), rows[-1]


def main() -> None:
    with Broker() as broker, SqlServer(broker) as server:
        disorder_and_a_paused_producer_make_no_row_late(broker, server)
        server.run(declare("clicks", "who INT", 4))
        write(broker, range(0, WINDOWS * 1000, 10))
        server.run("CREATE STREAM moved AS SELECT who, 1 AS one FROM clicks PARTITION BY who;")
        expect_full_windows(start(server, COUNTS.format(WINDOWS - 1), "earliest"), WINDOWS - 1)

        server.wait_for_rows("SELECT COUNT(*) FROM moved;", [[WINDOWS * 300]])
        live = start(server, COUNTS.format(3), "latest")
        write(broker, range(WINDOWS * 1000, (WINDOWS + 3) * 1000 + 1, 10))
        expect_full_windows(live, 3)

        # The last window is closed by a record without progress.
        server.run(f"TERMINATE ALL; INSERT INTO moved (ROWTIME, who, one) VALUES ({START_MS + 99_000}, 1, 1);")
        rows = list(start(server, COUNTS.format(WINDOWS + 4), "earliest"))
        expect_full_windows(rows[:-1], WINDOWS + 3)
        server.run("EXPLAIN ANALYZE " + COUNTS.format(1000))

    with Broker() as broker, SqlServer(broker, {"highwater.query.memory.bytes": MEMORY_BYTES}) as server:
        only_a_lookup_fails_if_its_source_cannot_be_sorted_in_memory(broker, server)
    print("push queries followed the progress of their sources")


if __name__ == "__main__":
    main()
