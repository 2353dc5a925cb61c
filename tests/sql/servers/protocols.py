"""The REST API with ksqlDB's two Python clients, and PostgreSQL's protocol with psycopg."""

import asyncio
import datetime
import json
import socket
import struct
import threading
from decimal import Decimal

import ksql
import ksqldb
import psycopg
from harness import Broker, wait_for
from servers import produce
from sql_server import SqlServer, declare

EARLIEST = {"auto.offset.reset": "earliest"}


def the_client_ksqldb_works(server):
    client = ksqldb.KSQLdbClient(server.url)
    (created,) = client.ksql(declare("orders", "item STRING KEY, amount INT", 2))
    assert created["commandId"] == "stream/`ORDERS`/create" and created["commandStatus"]["status"] == "SUCCESS"
    assert server.get("/status/" + created["commandId"]).json()["status"] == "SUCCESS"
    client.ksql("CREATE TABLE totals WITH (VALUE_FORMAT='AVRO') AS SELECT item, SUM(amount) AS total FROM orders "
                "GROUP BY item;")
    rows = [{"item": "tea", "amount": 3}, {"item": "tea", "amount": 4}, {"item": "rum", "amount": 1}]
    assert client.inserts_stream("orders", rows) == [{"status": "ok", "seq": seq} for seq in range(3)]
    wait_for("total", lambda: client.query_sync("SELECT * FROM totals WHERE item = 'tea';")[1:] == [["tea", 7]])
    assert any(it["name"] == "ksql.service.id" for it in client.get_properties())

    async def push():
        lines = client.query_async("SELECT amount FROM orders WHERE item = 'tea' EMIT CHANGES;", EARLIEST)
        header = await anext(lines)
        assert header["columnTypes"] == ["INTEGER"] and [await anext(lines), await anext(lines)] == [[3], [4]]
        assert client.close_query(header["queryId"]) and [line async for line in lines] == []
    asyncio.run(push())


def the_client_ksql_python_ng_works(server):
    client = ksql.KSQLAPI(server.url)
    assert [table["name"] for table in client.ksql("SHOW TABLES")[0]["tables"]] == ["TOTALS"]
    assert client.create_stream("views", ["page STRING"], "TOTALS")
    assert client.inserts_stream("orders", [{"item": "gin", "amount": 2}]) == [{"status": "ok", "seq": 0}]
    query = "SELECT item, amount FROM orders WHERE item = 'gin' EMIT CHANGES LIMIT 1;"
    assert json.loads("".join(client.query(query, stream_properties=EARLIEST)))[1] == {"row": {"columns": ["gin", 2]}}
    rows = client.query(query, stream_properties=EARLIEST, use_http2=True, parse=True)
    assert list(rows) == [{"ITEM": "gin", "AMOUNT": 2}]


def the_server_describes_itself(server):
    assert server.get("/info").json()["KsqlServerInfo"]["serverStatus"] == "RUNNING"
    assert server.get("/healthcheck").json()["isHealthy"]
    assert all(host["hostAlive"] for host in server.get("/clusterStatus").json()["clusterStatus"].values())
    assert 'highwater_sql_query_tasks{query="CTAS_TOTALS' in server.get("/metrics").text
    assert server.post("/query", "SELECT 1 AS one;").json()[1] == {"row": {"columns": [1]}}
    assert server.post("/ksql", "SHOW STREAMS;", headers={"Origin": "http://elsewhere.example"}).status_code == 403


def psycopg_works(server):
    row = ("'); DROP STREAM orders; -- ${x} $1", True, 1 << 40, 0.25, Decimal("12.34"), b"\0\xff",
           datetime.date(2024, 2, 29), datetime.time(1, 2, 3), datetime.datetime.fromisoformat("2024-02-29T01:02:03.5"))
    with server.connect() as connection:
        connection.execute(declare("kinds", "a STRING, b BOOLEAN, c BIGINT, d DOUBLE, e DECIMAL(6, 2), f BYTES, "
                                            "g DATE, h TIME, i TIMESTAMP"))
        for placeholder in ("%t", "%b"):
            connection.execute(f"INSERT INTO kinds VALUES ({', '.join([placeholder] * len(row))})", row)
        for binary in (False, True):
            for prepare in (False, True, True):
                cursor = connection.execute("SELECT * FROM kinds WHERE a = %s AND c > %s", (row[0], 7), binary=binary,
                                            prepare=prepare)
                assert cursor.fetchall() == [row, row]
        assert connection.execute("SELECT COUNT(*) FROM orders WHERE item = %s", (None,)).fetchall() == [(0,)]
    with server.connect(autocommit=True) as connection:
        for query, cause in (("SELECT amuont FROM orders", "AMOUNT"), ("SELECT * FROM orders EMIT CHANGES", "cancel")):
            timer = threading.Timer(1, connection.cancel)
            timer.start()
            try:
                connection.execute(query)
                raise AssertionError(query)
            except psycopg.Error as error:
                assert cause in str(error), error
            timer.cancel()
        assert connection.execute("SELECT total FROM totals WHERE item = %s", ("tea",)).fetchall() == [(7,)]


def suspended_portals_share_a_memory_limit(server):
    """Portals that were all bound before the first ran escaped the limit of 96 MiB. Each of these holds 40 MB."""
    query = b"SELECT EXPLODE(GENERATE_SERIES(1, 400)), LPAD('a', 100000, 'b') FROM orders WHERE item = 'rum'"
    portals = (b"a\0", b"b\0", b"c\0")
    messages = [(b"", struct.pack("!i", 3 << 16) + b"user\0a\0\0"), (b"P", b"\0" + query + bytes(3))]
    messages += [(b"B", portal + bytes(7)) for portal in portals]
    messages += [(b"E", portal + struct.pack("!i", 1)) for portal in portals]
    messages += [(b"S", b""), (b"H", b""), (b"X", b"")]

    with socket.create_connection(("127.0.0.1", server.postgres_port), timeout=30) as client:
        client.sendall(b"".join(kind + struct.pack("!i", len(body) + 4) + body for kind, body in messages))
        response = client.makefile("rb").read()
    suspended = response.count(b"s\0\0\0\x04")
    assert suspended == 2 and b"too many prepared statements and portals" in response, (suspended, response[-200:])


def deallocate_frees_a_statement(server):
    """It freed nothing, so a driver that evicts statements from its cache reached the limit of 1,000."""
    with server.connect(autocommit=True) as connection:
        libpq = connection.pgconn
        libpq.prepare(b"kept", b"SELECT 1")
        for name, written in ((b"_pg3_0", "_pg3_0"), (b"lower", "PREPARE LOWER;"), (b'A "b', '"A ""b"')):
            assert not libpq.prepare(name, b"SELECT 1").error_message
            connection.execute(f"DEALLOCATE {written}")
            assert b"no such prepared statement" in libpq.exec_prepared(name, []).error_message, name
        assert libpq.exec_prepared(b"kept", []).ntuples == 1


def keys_of_another_partitioner_are_found(broker, server):
    """librdkafka hashes keys with CRC32 by default."""
    server.run(declare("clicks", "page STRING KEY, n INT", 4) +
               "CREATE TABLE pages AS SELECT page, COUNT(*) AS n FROM clicks GROUP BY page;")
    produce(broker.bootstrap, "clicks", [(page, "{}") for page in "abcdefgh"])
    server.wait_for_rows(f"SELECT COUNT(*) FROM pages WHERE page IN {tuple('abcdefghij')};", [[8]], 20)


def all_is_there_after_a_kill(server):
    server.kill()
    server.start()
    server.run("INSERT INTO orders VALUES ('tea', 10);")
    server.wait_for_rows("SELECT total FROM totals WHERE item = 'tea';", [[17]])
    assert server.stop() == 0


def main():
    with Broker() as broker, SqlServer(broker) as server:
        the_client_ksqldb_works(server)
        the_client_ksql_python_ng_works(server)
        the_server_describes_itself(server)
        psycopg_works(server)
        suspended_portals_share_a_memory_limit(server)
        deallocate_frees_a_statement(server)
        keys_of_another_partitioner_are_found(broker, server)
        all_is_there_after_a_kill(server)
    print("ksqldb, ksql-python-ng and psycopg worked")


if __name__ == "__main__":
    main()
