"""Runs the clients against one server."""

import os
import subprocess

from harness import Broker
from sql_server import SqlServer, declare


def main():
    with Broker() as broker, SqlServer(broker) as server:
        server.run(declare("orders", "item STRING KEY, amount INT, price DECIMAL(6, 2), placed TIMESTAMP") +
                   "CREATE TABLE totals AS SELECT item, SUM(amount) AS total FROM orders GROUP BY item;")
        subprocess.run(["node", "ksqldb.js", str(server.port)], check=True, timeout=60)
        tables, columns = server.psql("\\dt").lower(), server.psql("\\d orders").lower()
        assert "|orders|" in tables and "|totals|" in tables, tables
        assert [line.split("|")[0] for line in columns.splitlines()] == ["item", "amount", "price", "placed"], columns
        assert server.psql("SELECT item, amount FROM orders") == "tea|3\n"
        subprocess.run(["java", "-ea", "-cp", os.environ["SQL_CLASSPATH"], "Jdbc.java", str(server.postgres_port)],
                       check=True, timeout=120)
    print("ksqldb-client, psql and the JDBC driver worked")


if __name__ == "__main__":
    main()
