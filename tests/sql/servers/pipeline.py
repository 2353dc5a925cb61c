"""A row changes in PostgreSQL, Connect captures it as Avro, a join and a window run over it, and psql reads that."""

import time

from harness import Broker, wait_for
from servers import Postgres, Worker, wait_for_messages
from sql_server import SqlServer

# A join takes the table as it is at an order's time, so the orders are placed after the customers are captured.
MINUTE = (int(time.time()) // 60 + 10) * 60_000
TABLES = f"""
CREATE TABLE customers (id int PRIMARY KEY, name text);
CREATE TABLE orders (id int PRIMARY KEY, customer int, cents int, placed bigint);
INSERT INTO customers VALUES (1, 'Ada'), (2, 'Bob');
INSERT INTO orders VALUES (1, 1, 500, {MINUTE}), (2, 2, 300, {MINUTE + 1000});
"""
QUERIES = """
CREATE STREAM customer_changes WITH (KAFKA_TOPIC='shop.public.customers', VALUE_FORMAT='AVRO');
CREATE STREAM order_changes WITH (KAFKA_TOPIC='shop.public.orders', VALUE_FORMAT='AVRO');
CREATE TABLE customers AS SELECT after->id AS id, LATEST_BY_OFFSET(after->name) AS name FROM customer_changes
  GROUP BY after->id;
CREATE STREAM orders WITH (TIMESTAMP='placed') AS SELECT after->customer AS customer, after->placed AS placed,
  after->cents - COALESCE(before->cents, 0) AS cents FROM order_changes PARTITION BY after->customer;
"""
REVENUE = """
CREATE TABLE revenue AS SELECT c.name, SUM(o.cents) AS cents FROM orders o JOIN customers c ON o.customer = c.id
  WINDOW TUMBLING (SIZE 1 MINUTE) GROUP BY c.name;
"""


def main():
    with (Broker() as broker, Postgres() as database, Worker(broker.bootstrap) as worker,
          SqlServer(broker, {"ksql.connect.url": worker.url}) as server):
        database.sql(TABLES + "ALTER TABLE orders REPLICA IDENTITY FULL;")
        keys = database.capture("shop") | {"value.converter": "io.confluent.connect.avro.AvroConverter",
                                           "value.converter.schema.registry.url": broker.registry}
        server.run(f"CREATE SOURCE CONNECTOR shop WITH ({', '.join(f'{k!r}={str(v)!r}' for k, v in keys.items())});")
        for table in ("customers", "orders"):
            wait_for_messages(broker.bootstrap, f"shop.public.{table}", 2)
        assert [it["name"] for it in server.run("SHOW CONNECTORS;")[0]["connectors"]] == ["SHOP"]
        assert "secret" not in str(server.run("DESCRIBE CONNECTOR shop;")) + server.log()
        server.run(QUERIES)
        server.wait_for_rows("SELECT COUNT(*) FROM customers;", [[2]])
        server.run(REVENUE)

        def wait_for_revenue(expected):
            query = f"SELECT name, WINDOWSTART - {MINUTE}, cents FROM revenue ORDER BY 1, 2"
            wait_for(lambda: f"other result than {server.psql(query)}", lambda: server.psql(query) == expected)
        wait_for_revenue("Ada|0|500\nBob|0|300\n")
        database.sql("UPDATE orders SET cents = 700 WHERE id = 1")
        database.sql(f"INSERT INTO orders VALUES (3, 2, 50, {MINUTE + 60_000})")
        wait_for_revenue("Ada|0|700\nBob|0|300\nBob|60000|50\n")
        server.run("DROP CONNECTOR shop;")
        assert worker.call("GET", "/connectors") == []
    print("psql read the change of a row in PostgreSQL")


if __name__ == "__main__":
    main()
