"""Every kind of query on a captured table follows the repairs after truncations and migrations in PostgreSQL."""

import contextlib
import json
import threading

import requests
from harness import Broker, wait_for
from servers import Postgres, Worker, wait_for_messages
from sql_server import SqlServer

QUERIES = """
CREATE TABLE wares (id INT PRIMARY KEY, price BIGINT)
  WITH (KAFKA_TOPIC='shop.public.wares', VALUE_FORMAT='DEBEZIUM_JSON');
CREATE TABLE copy WITH (VALUE_FORMAT='JSON') AS SELECT * FROM wares;
CREATE TABLE sizes WITH (VALUE_FORMAT='JSON') AS SELECT id % 2 AS odd, COUNT(*) AS n FROM wares GROUP BY id % 2;
"""
CHANGES = [
    "ALTER TABLE wares ALTER id TYPE int USING id + 300",
    # The events of the backfill have the old column's values under the name that is read.
    "ALTER TABLE wares ADD cents int; UPDATE wares SET cents = 100 * price; ALTER TABLE wares DROP price;"
    "ALTER TABLE wares RENAME cents TO price",
    "TRUNCATE wares",
    "INSERT INTO wares VALUES (1, 1), (2, 2)",
    "TRUNCATE wares; INSERT INTO wares VALUES (2, 3)",
]
PARTITIONED = {"topic.creation.default.partitions": 3, "topic.creation.default.replication.factor": 1}


def follow(server, rows):
    """Applies the changes of a push query to `rows`, until the server ends."""
    body = {"sql": "SELECT * FROM wares EMIT CHANGES;", "properties": {"auto.offset.reset": "earliest"}}
    lines = server.http.post(server.url + "/query-stream", json=body, stream=True, timeout=300).iter_lines()
    with contextlib.suppress(requests.RequestException):
        for row in map(json.loads, filter(None, lines)):
            if isinstance(row, list) and row[1] is None:
                del rows[row[0]]
            elif isinstance(row, list):
                rows[row[0]] = row[1]


def expect_equal(database, server, pushed):
    rows = database.sql("SELECT id, price FROM wares ORDER BY id")
    sizes = database.sql("SELECT id % 2, count(*) FROM wares GROUP BY 1 ORDER BY 1")
    for table in ("wares", "copy"):
        server.wait_for_rows(f"SELECT id, price FROM {table} ORDER BY id;", [list(row) for row in rows])
    server.wait_for_rows("SELECT odd, n FROM sizes ORDER BY odd;", [list(row) for row in sizes])

    with server.connect(dbname="highwater_pg") as connection:
        assert connection.execute("SELECT id, price FROM wares ORDER BY id").fetchall() == rows
    wait_for("the rows of the push query", lambda: pushed == dict(rows))


def main():
    with Broker() as broker, Postgres() as database, Worker(broker.bootstrap) as worker, SqlServer(broker) as server:
        database.sql("CREATE TABLE wares (id int PRIMARY KEY, price int);"
                     "INSERT INTO wares SELECT n, n FROM generate_series(1, 600) n")
        worker.put("shop", database.capture("shop") | PARTITIONED)
        wait_for_messages(broker.bootstrap, "shop.public.wares", 600)
        server.run(QUERIES)

        pushed = {}
        threading.Thread(target=follow, args=(server, pushed), daemon=True).start()
        expect_equal(database, server, pushed)
        for change in CHANGES:
            database.sql(change)
            expect_equal(database, server, pushed)
    print("all queries followed the repairs of a captured table")


if __name__ == "__main__":
    main()
