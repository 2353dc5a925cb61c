"""In PostgreSQL's dialect, a caller reads and lists only what its own ACLs allow."""

from concurrent.futures import ThreadPoolExecutor

import psycopg
from harness import wait_for
from postgres_sessions import ENDLESS, SILENT, connect, state_of
from sql_server import SqlServer, declare
from teams import PASSWORD, TeamsBroker, User, wait_for_audit

LOOKUP = "SELECT total FROM shop_totals WHERE item = 'tea'"
READS = [
    "SELECT * FROM shop_sales",
    "SELECT count(*) FROM shop_sales",
    'SELECT count(*) FROM "SHOP_SALES"',
    "SELECT 1 WHERE EXISTS (SELECT 1 FROM shop_sales)",
    "EXPLAIN ANALYZE SELECT * FROM shop_sales",
    "SELECT count(*) FROM shop_totals",
    LOOKUP,
]
COPIES = ["COPY shop_sales TO STDOUT", 'COPY "SHOP_TOTALS" TO STDOUT', f"COPY ({LOOKUP}) TO STDOUT BINARY"]
LISTS = [
    "SELECT relname FROM pg_class",
    "SELECT attname FROM pg_attribute",
    "SELECT table_name FROM information_schema.tables",
    "SELECT column_name FROM information_schema.columns",
]


def the_catalog_hides_other_teams(bob: psycopg.Connection) -> None:
    for query in LISTS:
        names = str(bob.execute(query).fetchall()).lower()
        assert "bank_" in names and "shop_" not in names, (query, names)


def reads_are_denied_and_audited(broker: TeamsBroker, server: SqlServer, bob: psycopg.Connection) -> None:
    assert state_of(bob, LOOKUP) == "42501"
    wait_for_audit(server, "User:bob", "shop_totals", "denied")

    def denials() -> int:
        return sum("User:bob" in line and "denied" in line for line in server.log().splitlines())

    broker.grant("bob", "Describe --topic SHOP --prefix")
    for query in READS + COPIES:
        before = denials()
        assert state_of(bob, query) == "42501", query
        wait_for(f"audit record of {query}", lambda before=before: denials() > before, 20)

    body = {"sql": LOOKUP, "dialect": "postgres"}
    response = server.http.post(server.url + "/query-stream", json=body, auth=("bob", PASSWORD), timeout=60)
    assert response.json()["sqlState"] == "42501", response.text


def a_revocation_reaches_prepared_statements(broker: TeamsBroker, bob: psycopg.Connection) -> None:
    broker.grant("bob", "Read --topic SHOP --prefix")
    for query in READS:
        assert bob.execute(query, prepare=True).fetchall(), query

    broker.revoke("bob", "Read --topic SHOP --prefix")
    assert state_of(bob, READS[0], prepare=True) == "42501"
    wait_for("denied lookup", lambda: state_of(bob, LOOKUP, prepare=True) == "42501", 30)


def a_deleted_user_loses_its_queries(broker: TeamsBroker, server: SqlServer, bob: psycopg.Connection) -> None:
    bob.execute(f"DECLARE c CURSOR WITH HOLD FOR {ENDLESS}; FETCH c")
    other = connect(server, user="bob", password=PASSWORD, options="-c statement_timeout=1min")
    with other, ThreadPoolExecutor() as pool:
        running = pool.submit(state_of, other, SILENT)
        broker.cli("user delete bob")
        assert running.result() == "28000"
    assert state_of(bob, "FETCH c") == "28000"


def main() -> None:
    with TeamsBroker() as broker, broker.sql_server() as server:
        User(server, "bob").run(declare("BANK_LOANS", "bank_rate INT"))
        User(server, "alice").run(declare("SHOP_SALES", "item STRING KEY, shop_price INT") + """
            INSERT INTO shop_sales VALUES ('tea', 2);
            SET 'auto.offset.reset' = 'earliest';
            CREATE TABLE shop_totals AS SELECT item, SUM(shop_price) AS total FROM shop_sales GROUP BY item""")
        server.wait_for_rows(LOOKUP, [[2]])

        with connect(server, user="bob", password=PASSWORD) as bob:
            the_catalog_hides_other_teams(bob)
            reads_are_denied_and_audited(broker, server, bob)
            a_revocation_reaches_prepared_statements(broker, bob)
            a_deleted_user_loses_its_queries(broker, server, bob)
    print(f"{len(READS + COPIES)} reads in PostgreSQL's dialect were denied and audited")


if __name__ == "__main__":
    main()
