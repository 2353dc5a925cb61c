"""Compares the whole result of each query, in its order. Where DuckDB has a decimal, all digits must be equal."""

import argparse
import math
import os
import re
import subprocess
import time
from pathlib import Path

import duckdb
import psycopg
from exports import export
from footprint import peak_mib
from harness import Broker
from sql_server import SqlServer

TPCHGEN = Path(os.environ["TPCHGEN"])
# The substitution parameters of each query, in their order.
PARAMETERS = {
    1: "90", 2: "15,BRASS,EUROPE", 3: "BUILDING,1995-03-15", 4: "1993-07-01", 5: "ASIA,1994-01-01",
    6: "1994-01-01,0.06,24", 7: "FRANCE,GERMANY", 8: "BRAZIL,AMERICA,ECONOMY ANODIZED STEEL", 9: "green",
    10: "1993-10-01", 11: "GERMANY,0.001", 12: "MAIL,SHIP,1994-01-01", 13: "special,requests", 14: "1995-09-01",
    15: "1996-01-01", 16: "Brand#45,MEDIUM POLISHED,49,14,23,45,19,3,36,9", 17: "Brand#23,MED BOX", 18: "300",
    19: "Brand#12,Brand#23,Brand#34,1,10,20", 20: "forest,1994-01-01,CANADA", 21: "SAUDI ARABIA",
    22: "13,31,23,29,30,18,17",
}


def query_text(number):
    template = re.search(f'const Q{number}: &str = r#"(.*?)"#;', (TPCHGEN / "queries.rs").read_text(), re.DOTALL)[1]
    values = PARAMETERS[number].split(",")
    text = re.sub(r":(\d+)", lambda found: values[int(found[1]) - 1], template)

    # PostgreSQL has no precision for days, and the dialect has no views.
    text = text.replace("day (3)", "day").replace("revenue:s", "revenue")
    return re.sub(r"create view (.*?) as\b(.*?);(.*?);.*", r"with \1 as (\2) \3", text, flags=re.DOTALL)


def is_equal(ours, theirs):
    if isinstance(theirs, float) and ours is not None:
        return math.isclose(ours, theirs, rel_tol=1e-9)
    return ours == theirs


def difference(connection, judge, text):
    expected = judge.execute(text).fetchall()
    assert expected and expected[0][0] is not None, "the scale is too small for this query"
    try:
        rows = connection.execute(text).fetchall()
    except psycopg.Error as error:
        return str(error)

    if len(rows) != len(expected):
        return f"{len(rows)} rows instead of {len(expected)}"
    for ours, theirs in zip(rows, expected, strict=True):
        if len(ours) != len(theirs) or not all(map(is_equal, ours, theirs)):
            return f"{ours} instead of {theirs}"
    return None


def main():
    parser = argparse.ArgumentParser(prog="tests/run sql-tpch")
    parser.add_argument("numbers", nargs="*", type=int)
    parser.add_argument("--scale", default="0.1")
    parser.add_argument("--memory-mib", type=int)
    options = parser.parse_args()
    settings = {"highwater.query.memory.bytes": options.memory_mib << 20} if options.memory_mib else {}

    judge = duckdb.connect(config={"threads": 1})
    failed = []
    with Broker() as broker, SqlServer(broker, settings) as server:
        subprocess.run([TPCHGEN / "bin/tpchgen-cli", "parquet", "-s", options.scale, "-o", broker.dir], check=True)
        for path in broker.dir.glob("*.parquet"):
            judge.execute(f"CREATE TABLE {path.stem} AS FROM '{path}'")
            export(judge, f"FROM {path.stem}", broker, server, path.stem)

        connection = server.connect(dbname="highwater_pg", autocommit=True)
        for number in options.numbers or PARAMETERS:
            began = time.monotonic()
            found = difference(connection, judge, query_text(number))
            print(f"Q{number}: {found or 'equal'} ({time.monotonic() - began:.1f} s)", flush=True)
            if found:
                failed.append(number)
        print(f"The server's peak memory: {peak_mib(server.process.pid):.0f} MiB")
    assert not failed, f"queries {failed} differ"


if __name__ == "__main__":
    main()
