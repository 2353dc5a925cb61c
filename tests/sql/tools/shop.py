"""What the tools find besides the processing log: a stream, a table and an undeclared topic."""

import json

from confluent_kafka import Producer
from sql_server import SqlServer, declare

DATABASE = "highwater_pg"
RELATIONS = ["clicks", "ksql_processing_log", "orders", "stock"]
ORDER_COLUMNS = ["id", "item", "price", "placed", "tags", "address"]
CLICKS = {"home": 90, "search": 64, "product": 47, "cart": 21, "checkout": 12}


def load(broker, server: SqlServer) -> None:
    columns = "id INT, item STRING, price DECIMAL(6, 2), placed TIMESTAMP, tags ARRAY<STRING>, address STRUCT<zip INT>"
    server.run(declare("orders", columns) + declare("stock", "item STRING PRIMARY KEY, units BIGINT", kind="TABLE"))
    server.run("""
        INSERT INTO orders VALUES (1, 'tea', 3.50, '2024-02-29T01:02:03', ARRAY['hot'], STRUCT(zip := 10));
        INSERT INTO orders VALUES (2, 'jam', 12.30, '2024-03-01T00:00:00', ARRAY['red', 'sweet'], STRUCT(zip := 20));
        INSERT INTO stock VALUES ('tea', 7);""")

    producer = Producer({"bootstrap.servers": broker.bootstrap})
    for page, count in CLICKS.items():
        for visitor in range(count):
            producer.produce("clicks", json.dumps({"page": page, "visitor": visitor}))
    assert producer.flush(30) == 0
