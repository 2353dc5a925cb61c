"""Each driver and shell lists the relations, describes one and queries it. PGHOST and its kin name the server."""

import asyncio
import os
import subprocess
import sys
import tempfile
import traceback
from datetime import datetime
from decimal import Decimal
from pathlib import Path

import asyncpg
import pandas as pd
import shop
import sqlalchemy as sa
from harness import Broker
from pgcli.completion_refresher import CompletionRefresher
from pgcli.pgcompleter import PGCompleter
from pgcli.pgexecute import PGExecute
from prompt_toolkit.document import Document
from sql_server import SqlServer

FIRST_ORDER = (1, "tea", Decimal("3.50"), datetime.fromisoformat("2024-02-29T01:02:03"), ["hot"], {"zip": 10})


def output(*command, **options) -> str:
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True, timeout=600, **options).stdout


def expect(found, expected) -> None:
    assert found == expected, f"{found} instead of {expected}"


def psql() -> None:
    def column(command: str, index: int) -> list[str]:
        return [line.split("|")[index] for line in output("psql", "-XAtc", command).splitlines()]

    for command in (r"\d", r"\dt", r"\dt+", r"\dt public.*"):
        expect(column(command, 1), shop.RELATIONS)
    expect(column(r"\dt st*", 1), ["stock"])
    expect(column(r"\d orders", 1),
           ["integer", "text", "numeric(6,2)", "timestamp without time zone", "text[]", "json"])
    expect(column(r"\d clicks", 0), ["page", "visitor"])
    expect(column(r"\l", 0), [shop.DATABASE])
    expect(column(r"\l+", 0), [shop.DATABASE])
    expect(column(r"\dn", 0), ["public"])
    expect(column(r"\du", 0), ["analyst", "highwater"])
    for command in (r"\dv", r"\di", r"\df", r"\dx", r"\dT"):
        expect(column(command, 0), [])
    expect(column(r"\d+ orders", 0), shop.ORDER_COLUMNS)


def reflect(driver: str) -> None:
    engine = sa.create_engine(f"postgresql+{driver}://")
    inspector = sa.inspect(engine)
    expect(inspector.get_schema_names(), ["information_schema", "public"])
    expect(inspector.get_view_names(), [])
    expect([inspector.has_table(name) for name in ("orders", "none")], [True, False])

    metadata = sa.MetaData()
    metadata.reflect(engine)
    expect(sorted(metadata.tables), shop.RELATIONS)
    orders = metadata.tables["orders"]
    expect([str(column.type) for column in orders.c],
           ["INTEGER", "TEXT", "NUMERIC(6, 2)", "TIMESTAMP", "ARRAY", "JSON"])

    clicks = sa.Table("clicks", sa.MetaData(), autoload_with=engine)
    with engine.connect() as connection:
        expect(connection.execute(orders.select().where(orders.c.item == "tea").limit(5)).all(), [FIRST_ORDER])
        counts = connection.execute(sa.select(clicks.c.page, sa.func.count()).group_by(clicks.c.page))
        expect(dict(counts.all()), shop.CLICKS)
    engine.dispose()


def sqlalchemy_on_psycopg2() -> None:
    reflect("psycopg2")


def sqlalchemy_on_psycopg() -> None:
    reflect("psycopg")


def pandas() -> None:
    engine = sa.create_engine("postgresql+psycopg://")
    expect(pd.read_sql_table("stock", engine).to_dict("records"), [{"item": "tea", "units": 7}])
    frame = pd.read_sql("SELECT placed FROM orders WHERE id > %(id)s", engine, params={"id": 1})
    expect(list(frame["placed"].dt.month), [3])

    with engine.connect().execution_options(stream_results=True) as connection:
        chunks = pd.read_sql(sa.text("SELECT * FROM clicks"), connection, chunksize=100)
        expect([len(chunk) for chunk in chunks], [100, 100, 34])
    engine.dispose()


def asyncpg_pool() -> None:
    async def query() -> None:
        async with asyncpg.create_pool(min_size=2, max_size=2) as pool:
            expect(tuple(await pool.fetchrow("SELECT * FROM orders WHERE id = $1", 1))[:5], FIRST_ORDER[:5])
            # The driver looks the type of this parameter up in pg_type.
            expect(await pool.fetchval("SELECT item FROM orders WHERE id = ANY($1)", [2, 3]), "jam")
            async with pool.acquire() as connection:
                expect(await connection.fetchval("SELECT pg_backend_pid()"), connection.get_server_pid())

    asyncio.run(query())


def pgcli() -> None:
    executor = PGExecute(shop.DATABASE, "analyst", "", os.environ["PGHOST"], os.environ["PGPORT"])
    completer = PGCompleter(smart_completion=True)
    for refresh in CompletionRefresher.refreshers.values():
        refresh(completer, executor)
    for typed, word in {"SELECT * FROM cli": "clicks", "SELECT * FROM clicks WHERE visi": "visitor"}.items():
        expect(completer.get_completions(Document(typed), None)[0].text, word)

    with tempfile.TemporaryDirectory() as home:
        script = "\\dt\n\\d orders\nSELECT sum(price) FROM orders;\n"
        shown = output(Path(sys.executable).with_name("pgcli"), input=script,
                       env=os.environ | {"XDG_CONFIG_HOME": home})
    assert all(word in shown for word in ("stock", "numeric(6,2)", "15.80")), shown


def node_postgres() -> None:
    output("node", "node-postgres.js")


def jdbc() -> None:
    output("java", "-cp", os.environ["SQL_CLASSPATH"], "Metadata.java")


def pgx() -> None:
    output("go", "run", ".", cwd="pgx")


TOOLS = [psql, sqlalchemy_on_psycopg2, sqlalchemy_on_psycopg, pandas, asyncpg_pool, pgcli, node_postgres, jdbc, pgx]


def main() -> None:
    failed = []
    with Broker() as broker, SqlServer(broker) as server:
        shop.load(broker, server)
        os.environ.update(PGHOST="127.0.0.1", PGPORT=str(server.postgres_port), PGDATABASE=shop.DATABASE,
                          PGUSER="analyst")
        for tool in TOOLS:
            try:
                tool()
            except Exception:
                traceback.print_exc(limit=3, chain=False)
                failed.append(tool.__name__)
    assert not failed, failed
    print(f"{len(TOOLS)} drivers and shells worked")


if __name__ == "__main__":
    main()
