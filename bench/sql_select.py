"""Measures plain SELECT. `bench/sql-select` runs it."""

import argparse
import importlib
import os
from statistics import median
from typing import Any

from harness import Broker

# They have no types.
duckdb: Any = importlib.import_module("duckdb")
exports: Any = importlib.import_module("exports")
footprint: Any = importlib.import_module("footprint")
sql_server: Any = importlib.import_module("sql_server")

ROWS = ("SELECT n AS id, (hash(n) % 100000)::BIGINT AS customer, 'region-' || hash(n + 1) % 50 AS region, "
        "(hash(n + 2) % 10000)::BIGINT AS amount, md5(n::TEXT) AS note FROM range({}) t(n)")
GROUPS = {"50 texts": "region", "100,000 integers": "customer"}


def measure(connection: Any, pids: list[int], query: str, expected: list[Any]) -> float:
    """The CPU seconds of some processes for a query."""
    before = sum(map(footprint.cpu_seconds, pids))
    rows = connection.execute(query).fetchall()
    seconds = float(sum(map(footprint.cpu_seconds, pids)) - before)
    assert rows == expected, f"{query} has a wrong result"
    return seconds


def main() -> None:
    parser = argparse.ArgumentParser(prog="bench/sql-select", description=__doc__)
    parser.add_argument("--records", type=int, default=10_000_000)
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()

    judge = duckdb.connect()
    judge.execute("SET enable_progress_bar = false")
    with Broker() as broker, sql_server.SqlServer(broker) as server:
        path = exports.export(judge, ROWS.format(options.records), broker, server, "sales")
        judge.execute(f"CREATE VIEW sales AS FROM '{path}'")
        pids = [server.process.pid, broker.process.pid]
        systems = [(server.connect(dbname="highwater_pg"), pids), (server.connect(), pids), (judge, [os.getpid()])]

        print("| Groups | PostgreSQL's dialect, CPU s | ksqlDB's dialect | DuckDB | Ratio |\n|---|---|---|---|---|")
        for label, column in GROUPS.items():
            query = f"SELECT {column}, COUNT(*), SUM(amount) FROM sales GROUP BY {column} ORDER BY {column}"
            expected = judge.execute(query).fetchall()
            rounds = [[measure(*system, query, expected) for system in systems] for _ in range(options.rounds)]
            postgres, ksql, theirs = map(median, zip(*rounds, strict=True))
            print(f"| {label} | {postgres:.2f} | {ksql:.2f} | {theirs:.2f} | {postgres / theirs:.2f} |", flush=True)


if __name__ == "__main__":
    main()
