"""Each of Nexmark's queries, run on a backlog, ends with DuckDB's rows."""

import argparse
import sys
import time
from collections import Counter
from collections.abc import Iterable, Sequence
from decimal import Decimal

import auctions
import duckdb
from harness import Broker
from queries import QUERIES
from results import QUIET_SECONDS
from sql_server import SqlServer
from writer import Writer

# A wrong result that has not changed for this long is final.
PATIENCE_SECONDS = 60

Rows = Counter[tuple[object, ...]]


def counted(rows: Iterable[Sequence[object]]) -> Rows:
    return Counter(tuple(round(float(cell), 6) if isinstance(cell, float | Decimal) else cell for cell in row)
                   for row in rows)


def final_rows(server: SqlServer, sink: str, expected: Rows) -> Rows:
    """Reads a sink until it is right and stays so, or until it has stopped changing."""
    previous = None
    changed_at = time.monotonic()
    while True:
        time.sleep(QUIET_SECONDS)
        found = counted(server.rows(f"SELECT * FROM {sink};"))
        if found != previous:
            previous = found
            changed_at = time.monotonic()
        elif found == expected or time.monotonic() - changed_at > PATIENCE_SECONDS:
            return found


def is_right(server: SqlServer, judge: duckdb.DuckDBPyConnection, name: str) -> bool:
    query = QUERIES[name]
    expected = counted(judge.sql(query.batch or query.select).fetchall())
    assert expected, f"the input is too short to give {name} a row"

    server.run(f"SET 'highwater.coalesce.updates' = '{query.coalesces}';"
               f"CREATE {query.kind} {name} AS {query.select};")
    found = final_rows(server, name, expected)
    server.run("TERMINATE ALL;")

    print(f"{'ok    ' if found == expected else 'FAILED'} {name}: {expected.total():,} rows", flush=True)
    for label, rows in (("missing", expected - found), ("unexpected", found - expected)):
        if rows:
            print(f"  {rows.total():,} {label}, such as {next(iter(rows))}\n{server.log()[-1000:]}", flush=True)
    return found == expected


def main() -> None:
    parser = argparse.ArgumentParser(prog="tests/sql/nexmark/run", description=__doc__)
    parser.add_argument("queries", nargs="*", metavar="QUERY", default=list(QUERIES))
    parser.add_argument("--bids", type=int, default=4_000)
    options = parser.parse_args()
    if options.bids > auctions.SPAN_MS:
        parser.error(f"at most {auctions.SPAN_MS} bids have distinct times, which decide the ties")

    judge = duckdb.connect(config={"threads": 1})
    auctions.generate(judge, options.bids)
    with Broker() as broker, SqlServer(broker) as server:
        server.run(auctions.declarations())
        Writer(broker.bootstrap).write(auctions.records(judge))
        failed = [name for name in options.queries if not is_right(server, judge, name)]
    if failed:
        sys.exit(f"wrong results: {', '.join(failed)}")


if __name__ == "__main__":
    main()
