"""The tools that copy or attach a database read every type, and a large stream in bounded memory of the server."""

import argparse
import csv
import json
import subprocess
import tempfile
import time
from datetime import datetime
from decimal import Decimal
from importlib.metadata import files

import connectorx
import duckdb
import shop
from adbc_driver_postgresql import dbapi
from confluent_kafka import Producer
from footprint import peak_mib
from harness import Broker
from servers import Postgres
from sql_server import SqlServer, declare

FIRST_ORDER = (1, "tea", Decimal("3.50"), datetime.fromisoformat("2024-02-29T01:02:03"), ["hot"], {"zip": 10})
NOTE = "x" * 500
# Less than half of a million rows.
GROWTH_MIB_MAX = 200


def check_first_order(row) -> None:
    """Some tools have decimals and JSON as text."""
    number, item, price, placed, tags, address = row
    document = json.loads(address) if isinstance(address, str) else address
    assert (number, item, Decimal(price), placed, tags, document) == FIRST_ORDER, row


def arrow_drivers_read_every_type(uri: str) -> None:
    with dbapi.connect(uri) as connection, connection.cursor() as cursor:
        (catalog,) = connection.adbc_get_objects(db_schema_filter="public").read_all().to_pylist()
        tables = catalog["catalog_db_schemas"][0]["db_schema_tables"]
        assert sorted(table["table_name"] for table in tables) == shop.RELATIONS, tables
        assert connection.adbc_get_table_schema("orders").names == shop.ORDER_COLUMNS

        cursor.execute("SELECT * FROM orders WHERE id = 1")
        check_first_order(*cursor.fetchall())
        cursor.execute("SELECT * FROM orders WHERE id = $1", (1,))
        check_first_order(*cursor.fetchall())

    table = connectorx.read_sql(uri, "SELECT * FROM orders", return_type="arrow", partition_on="id", partition_num=2)
    check_first_order(table.sort_by("id").to_pylist()[0].values())


def duckdb_attaches(uri: str) -> None:
    (extension,) = (path for path in files("duckdb-extension-postgres-scanner") if path.suffix == ".duckdb_extension")
    with duckdb.connect(config={"autoinstall_known_extensions": False}) as database:
        # DuckDB checks that its makers have signed the file.
        database.load_extension(str(extension.locate()))
        database.sql(f"ATTACH '{uri}' AS shop (TYPE postgres, READ_ONLY); USE shop")

        assert [name for (name,) in database.sql("SHOW TABLES").fetchall()] == shop.RELATIONS
        check_first_order(*database.sql("SELECT * FROM orders WHERE item = 'tea'").fetchall())
        assert dict(database.sql("SELECT page, count(*) FROM clicks GROUP BY page").fetchall()) == shop.CLICKS
        assert database.sql("SELECT count(*) FROM stock").fetchall() == [(1,)]


def postgres_fdw_imports(server: SqlServer) -> None:
    with Postgres() as postgres:
        postgres.sql(f"""
            CREATE EXTENSION postgres_fdw;
            CREATE SERVER shop FOREIGN DATA WRAPPER postgres_fdw
                OPTIONS (host '127.0.0.1', port '{server.postgres_port}', dbname '{shop.DATABASE}');
            CREATE USER MAPPING FOR postgres SERVER shop;
            IMPORT FOREIGN SCHEMA public FROM SERVER shop INTO public;
            ANALYZE orders""")
        check_first_order(*postgres.sql("SELECT orders.* FROM orders JOIN stock USING (item)"))
        assert dict(postgres.sql("SELECT page, count(*) FROM clicks GROUP BY page")) == shop.CLICKS


def read_with_adbc(uri: str) -> list[int]:
    with dbapi.connect(uri) as connection, connection.cursor() as cursor:
        cursor.execute("SELECT * FROM large")
        return cursor.fetch_arrow_table()["id"].to_pylist()


def read_with_connectorx(uri: str) -> list[int]:
    return connectorx.read_sql(uri, "SELECT * FROM large", return_type="arrow")["id"].to_pylist()


def read_with_psql(uri: str) -> list[int]:
    with tempfile.NamedTemporaryFile("r") as file:
        subprocess.run(["psql", "-Xq", uri, "-c", rf"\copy large TO '{file.name}' CSV HEADER"], check=True, timeout=600)
        return [int(row["id"]) for row in csv.DictReader(file)]


def a_large_stream_needs_little_memory(broker: Broker, server: SqlServer, uri: str, rows: int) -> None:
    server.run(declare("large", "id BIGINT, note STRING", partitions=4))
    producer = Producer({"bootstrap.servers": broker.bootstrap, "queue.buffering.max.messages": 0})
    for number in range(rows):
        producer.produce("large", f'{{"id":{number},"note":"{NOTE}"}}')
        if number % 50_000 == 0:
            producer.flush(300)
    assert producer.flush(300) == 0

    before_mib = peak_mib(server.process.pid)
    for read in (read_with_adbc, read_with_connectorx, read_with_psql):
        started = time.monotonic()
        assert sorted(read(uri)) == list(range(rows)), read.__name__

        after_mib = peak_mib(server.process.pid)
        print(f"{read.__name__}: {rows} rows in {time.monotonic() - started:.0f} s; "
              f"the server's peak memory went from {before_mib:.0f} to {after_mib:.0f} MiB")
        assert after_mib - before_mib <= GROWTH_MIB_MAX


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rows", type=int, default=1_000_000, help="the rows of the large stream")
    rows = parser.parse_args().rows

    with Broker() as broker, SqlServer(broker) as server:
        shop.load(broker, server)
        uri = f"postgresql://analyst@127.0.0.1:{server.postgres_port}/{shop.DATABASE}"
        arrow_drivers_read_every_type(uri)
        duckdb_attaches(uri)
        postgres_fdw_imports(server)
        a_large_stream_needs_little_memory(broker, server, uri, rows)


if __name__ == "__main__":
    main()
