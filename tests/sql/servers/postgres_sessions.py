"""PostgreSQL's dialect through psycopg, the shell and the REST API."""

import json
import os
import subprocess
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime
from decimal import Decimal

import psycopg
from harness import Broker, wait_for
from postgres_wire import SYNC, Wire, bind, execute, parse
from sql_server import SqlServer, declare, shell

ENDLESS = "SELECT n FROM generate_series(1, 1000000000000) AS numbers(n)"
# It has no row until its end.
SILENT = f"SELECT max(n) FROM ({ENDLESS}) AS endless"
STATEMENTS_MAX = 20


def connect(server: SqlServer, **options) -> psycopg.Connection:
    return server.connect(dbname="highwater_pg", autocommit=True, **options)


def state_of(connection: psycopg.Connection, statement: str, **options) -> str | None:
    """The SQLSTATE, if the statement fails."""
    try:
        if statement.startswith("COPY"):
            with connection.cursor().copy(statement) as copy:
                list(copy)
        else:
            connection.execute(statement, **options)
    except psycopg.Error as error:
        return error.sqlstate or str(error)
    return None


def rows_arrive_in_both_formats(server: SqlServer) -> None:
    with connect(server) as connection:
        for binary in (False, True):
            rows = connection.execute("SELECT * FROM sales WHERE price > %s", [Decimal("2.499")], binary=binary)
            assert rows.fetchall() == [("tea", Decimal("2.50"), datetime.fromisoformat("2024-01-05 10:00"), ["a b"])]


def what_cannot_be_done_is_rejected(server: SqlServer) -> None:
    with connect(server) as connection:
        for statement, state in {
            "INSERT INTO sales (item) VALUES ('x')": "25006",
            "DROP STREAM sales": "25006",
            "EXPLAIN ANALYZE DELETE FROM sales": "25006",
            "SELECT * INTO copy FROM sales": "25006",
            "COPY sales FROM STDIN": "25006",
            "COPY (DELETE FROM sales RETURNING *) TO STDOUT": "25006",
            "COPY sales TO 'sales.csv'": "0A000",
            "COPY (SELECT 1 / (20000 - n) FROM generate_series(1, 20000) n) TO STDOUT": "22012",
            "BEGIN ISOLATION LEVEL SERIALIZABLE": "0A000",
            "SET DateStyle = 'ISO, DMY'": "0A000",
            "SET ROLE admin": "0A000",
            "SET TIME ZONE 5.5": "22023",
            "SET highwater.query.memory.bytes = 1": "55P02",
            "FETCH BACKWARD 1 c": "0A000",
            f"SET my.long = '{'x' * 10000}'": "54000",
            "BEGIN;" + "SAVEPOINT a;" * 1001: "54000",
        }.items():
            assert state_of(connection, statement) == state, statement[:50]


def a_prepared_statement_notices_new_columns(server: SqlServer) -> None:
    server.run(declare("growing", "a INT"))
    with connect(server) as connection:
        connection.execute("SELECT * FROM growing", prepare=True)
        server.run("ALTER STREAM growing ADD COLUMN b INT;")
        assert state_of(connection, "SELECT * FROM growing", prepare=True) == "0A000"


def repeatable_read_pins_streams_and_reports_tables(server: SqlServer) -> None:
    server.run(declare("moves", "n INT") + declare("levels", "id INT PRIMARY KEY, n INT", kind="TABLE"))
    counts = "SELECT (SELECT count(*) FROM moves), (SELECT count(*) FROM levels)"
    notices = []
    with connect(server) as connection:
        connection.add_notice_handler(lambda notice: notices.append(notice.message_primary))
        for rows in range(2):
            connection.execute("BEGIN ISOLATION LEVEL REPEATABLE READ")
            for _ in range(2):
                assert connection.execute(counts).fetchone() == (rows, rows)
            assert not notices, notices

            server.run(f"INSERT INTO moves VALUES (1); INSERT INTO levels VALUES ({rows}, 1);")
            assert connection.execute(counts).fetchone() == (rows, rows + 1)
            assert "LEVELS has changed" in notices.pop()
            connection.execute("COMMIT")


def cursors_and_portals_stream(server: SqlServer) -> None:
    with connect(server) as connection:
        with connection.transaction(), connection.cursor("endless") as cursor:
            cursor.execute(ENDLESS)
            cursor.scroll(20000)
            assert cursor.fetchmany(2) == [(20001,), (20002,)]

        responses = Wire(connection).exchange(parse(ENDLESS) + bind() + execute(rows=2) + execute(rows=1) + SYNC)
        assert b"".join(kind for kind, _ in responses) == b"12DDsDsZ", responses


def statements_can_be_ended(server: SqlServer, statement: str) -> None:
    with connect(server, options="-c statement_timeout=200") as connection, ThreadPoolExecutor() as pool:
        assert state_of(connection, statement) == "57014"

        connection.execute("SET statement_timeout = '1min'")
        running = pool.submit(state_of, connection, statement)
        wait_for("cancellation", lambda: connection.cancel() or running.done(), 20)
        assert running.result() == "57014"
        assert state_of(connection, "SELECT 1; SELECT 2") is None


def planning_can_be_ended_while_the_broker_hangs(broker: Broker, server: SqlServer) -> None:
    with connect(server, options="-c statement_timeout=200") as limited, connect(server) as connection:
        broker.pause()
        try:
            assert state_of(limited, "SELECT * FROM sales") == "57014"
            with ThreadPoolExecutor() as pool:
                running = pool.submit(state_of, connection, "SELECT * FROM information_schema.columns")
                wait_for("cancellation", lambda: connection.cancel() or running.done(), 20)
            assert running.result() == "57014"
        finally:
            broker.resume()
        assert state_of(connection, "SELECT * FROM sales") is None


def cursors_are_limited_and_end_with_their_client(server: SqlServer) -> None:
    def declare_cursors(connection: psycopg.Connection, count: int) -> str | None:
        return state_of(connection, "".join(f"DECLARE c{n} CURSOR WITH HOLD FOR {ENDLESS};" for n in range(count)))

    with connect(server) as first, connect(server) as second:
        assert declare_cursors(first, 17) == "54000"
        assert declare_cursors(first, 15) is None
        assert declare_cursors(second, 8) == "53400"

        first.pgconn.send_query(SILENT.encode())
        first.close()
        wait_for("the shares of the closed connection", lambda: declare_cursors(second, 8) is None, 20)


def the_shell_has_the_dialect(broker: Broker, server: SqlServer) -> None:
    script = """SET TIME ZONE 9; /* ; /* ; */ */
        SELECT $$a;'$$ AS ";", count(*) AS n, -1.50 AS d, '2024-01-05 00:00Z'::timestamptz AS t FROM sales"""
    for place in (["--server", server.url], ["-b", broker.bootstrap, "--registry", broker.registry]):
        for output, line in {
            "table": " a;' | 1 | -1.50 | 2024-01-05 09:00:00+09",
            "csv": "\"a;'\",1,-1.50,2024-01-05 09:00:00+09",
            "json": '{";":"a;\'","n":1,"d":-1.50,"t":"2024-01-05 09:00:00+09"}',
        }.items():
            done = shell(*place, "--dialect", "postgres", "-o", output, "-e", script)
            assert done.returncode == 0 and line in done.stdout.splitlines(), done

        done = shell(*place, "--dialect", "postgres", "-e", "SELECT * FROM absent; SELECT 'next'")
        assert done.returncode == 1 and "absent" in done.stderr and not done.stdout, done
        for text in ("SELECT 1 INTERSECT SELECT 1", "SELECT to_char(1, '9')"):
            assert shell(*place, "-e", text).stderr.count("--dialect postgres") == 1, text


def the_query_routes_have_the_dialect(server: SqlServer) -> None:
    def post(path: str, text: str):
        return server.http.post(server.url + path, json={"sql": text, "dialect": "postgres"}, timeout=60)

    text = "SELECT price, tags, true AS yes, '-inf'::float8 AS low FROM sales;"
    head, row = map(json.loads, post("/query-stream", text).text.splitlines())
    assert head["dialect"] == "postgres" and row == [2.5, '{"a b"}', True, "-Infinity"], (head, row)
    assert post("/query", text).json()[1] == {"row": {"columns": row}}

    assert post("/query-stream", "SELECT * FROM absent").json()["sqlState"] == "42P01"
    assert post("/query-stream", "SET TIME ZONE 9").json()["sqlState"] == "0A000"
    assert post("/query-stream", "COPY sales TO STDOUT").json()["sqlState"] == "0A000"
    assert post("/ksql", "SHOW STREAMS;").status_code == 400
    assert "highwater_pg" not in server.try_rows("SELECT absent FROM sales EMIT CHANGES;")


def skipped_records_give_a_notice(broker: Broker, server: SqlServer) -> None:
    command = [os.environ["HIGHWATER"], "produce", "sales", "-b", broker.bootstrap]
    subprocess.run(command, input=b"{broken\n", check=True, capture_output=True, timeout=60)

    notices = []
    with connect(server) as connection:
        connection.add_notice_handler(lambda notice: notices.append(notice.message_primary))
        assert state_of(connection, "SELECT item FROM sales") == "22000"

        connection.execute("SET skip_unreadable_records = on")
        assert connection.execute("SELECT item FROM sales").fetchall() == [("tea",)]
    assert len(notices) == 1 and "skipped" in notices[0], notices


def a_key_has_its_windows_past_their_retention(server: SqlServer) -> None:
    server.run(declare("visits", "page STRING KEY, n INT") + """
        INSERT INTO visits (ROWTIME, page, n) VALUES (UNIX_TIMESTAMP() - 4 * 86400000, 'home', 1);
        INSERT INTO visits (page, n) VALUES ('home', 1);
        SET 'auto.offset.reset' = 'earliest';
        CREATE TABLE hourly AS SELECT page, COUNT(*) FROM visits WINDOW TUMBLING (SIZE 1 HOUR) GROUP BY page;""")
    server.wait_for_rows("SELECT COUNT(*) FROM hourly;", [[2]])

    with connect(server) as connection:
        assert connection.execute("SELECT count(*) FROM hourly WHERE page = 'home'").fetchall() == [(2,)]


def a_lookup_agrees_with_a_scan(server: SqlServer) -> None:
    """A lookup evaluated the present select list again, and so returned values that the topic never had."""
    def define(name: str, items: str) -> None:
        server.run(f"""SET 'highwater.replace.keep.rows' = 'true';
            CREATE OR REPLACE TABLE {name} AS SELECT page, {items} FROM visits GROUP BY page;""")
        server.wait_for_rows(f"SELECT page FROM {name} WHERE n = 2;", [["home"]])

    define("plain", "COUNT(*) AS n")
    define("stamped", "COUNT(*) AS n, UNIX_TIMESTAMP() AS seen")
    for factor in (1, 10, 10):
        define("replaced", f"COUNT(*) * {factor} AS n")

    with connect(server) as connection:
        for name, reads_topic in {"plain": False, "stamped": True, "replaced": True}.items():
            scan = f"SELECT * FROM {name}"
            lookup = f"{scan} WHERE page = 'home'"
            assert connection.execute(lookup).fetchall() == connection.execute(scan).fetchall(), name
            assert ("topic=" in str(connection.execute(f"EXPLAIN {lookup}").fetchall())) == reads_topic, name

    server.run("""CREATE TABLE bare WITH (WRAP_SINGLE_VALUE=false) AS
        SELECT page, NULLIF(COUNT(*), 3) AS n FROM visits GROUP BY page;""")
    server.wait_for_rows("SELECT n FROM bare;", [[2]])
    server.run("INSERT INTO visits (page) VALUES ('home');")
    for condition in ("", "WHERE page = 'home'"):
        server.wait_for_rows(f"SELECT n FROM bare {condition};", [])

    server.run("INSERT INTO plain VALUES ('other', 1);")
    assert server.rows("SELECT n FROM plain WHERE page = 'other';") == [[1]]


def main() -> None:
    with Broker() as broker, SqlServer(broker, {"highwater.statements.max": STATEMENTS_MAX}) as server:
        server.run(declare("sales", "item STRING, price DECIMAL(5, 2), sold TIMESTAMP, tags ARRAY<STRING>"))
        server.run("INSERT INTO sales VALUES ('tea', 2.50, '2024-01-05T10:00:00', ARRAY['a b']);")

        rows_arrive_in_both_formats(server)
        what_cannot_be_done_is_rejected(server)
        a_prepared_statement_notices_new_columns(server)
        repeatable_read_pins_streams_and_reports_tables(server)
        cursors_and_portals_stream(server)
        statements_can_be_ended(server, SILENT)
        statements_can_be_ended(server, f"COPY ({ENDLESS}) TO STDOUT")
        planning_can_be_ended_while_the_broker_hangs(broker, server)
        cursors_are_limited_and_end_with_their_client(server)
        the_shell_has_the_dialect(broker, server)
        the_query_routes_have_the_dialect(server)
        skipped_records_give_a_notice(broker, server)
        a_key_has_its_windows_past_their_retention(server)
        a_lookup_agrees_with_a_scan(server)
    print("PostgreSQL's dialect worked through psycopg, the shell and the REST API")


if __name__ == "__main__":
    main()
