"""compare.py COUNT FIRST_SEED"""

import itertools
import json
import random
import struct
import sys
from decimal import Decimal

import duckdb
from queries import WORDS, generate
from servers import Broker, produce, wait_for
from sql_server import SqlServer, declare

T = "id INT KEY, a INT, b BIGINT, g INT, d DOUBLE, m DECIMAL(8, 2), s STRING, f BOOLEAN"
U = "g INT PRIMARY KEY, w INT, name STRING"
AT_A_TIME = 50


def load(broker, server, judge):
    chance = random.Random(0)

    def some(**values):
        return {name: value if chance.random() < 0.85 else None for name, value in values.items()}
    u = [(g, some(w=chance.randint(-5, 5), name=chance.choice(WORDS))) for g in range(1, 9)]
    t = [(n, some(a=chance.randint(-9, 9), b=chance.randint(-99, 99), g=chance.randint(0, 6), s=chance.choice(WORDS),
                  d=chance.randint(-40, 40) / 4, m=chance.randint(-999, 999) / 100, f=chance.random() < 0.5))
         for n in range(120)]
    # The table is written first, so every record of the stream finds its partner.
    for name, columns, kind, rows in (("u", U, "TABLE", u), ("t", T, "STREAM", t)):
        server.run(declare(name, columns, kind=kind))
        produce(broker.bootstrap, name, [(struct.pack(">i", key), json.dumps(row)) for key, row in rows])
        judge.execute(f"CREATE TABLE {name} ({columns.replace('INT KEY', 'INT')})")
        for key, row in rows:
            judge.execute(f"INSERT INTO {name} ({columns.split()[0]}, {', '.join(row)}) VALUES (?{', ?' * len(row)})",
                          [key, *row.values()])


def normalized(rows, query):
    """A mean may differ in its last digits."""
    if isinstance(rows, str):
        return rows
    rows = [[round(float(it), 9) + 0.0 if type(it) in (int, float, Decimal) else it for it in row] for row in rows]
    return rows if query.is_ordered else sorted(rows, key=repr)


def check_persistent(server, cases):
    for seed, query, _ in cases:
        key_format = ", KEY_FORMAT='JSON'" * (query.kind == "TABLE")
        value_format = ("JSON", "AVRO")[seed // 4 % 2]
        server.run(f"CREATE {query.kind} q{seed} WITH (VALUE_FORMAT='{value_format}'{key_format}) "
                   f"AS {query.render(True)};")
    for seed, query, expected in cases:
        def found(seed=seed, query=query):
            return normalized(server.try_rows(f"SELECT * FROM q{seed};"), query)
        wait_for(lambda seed=seed, expected=expected: f"{expected}\nbut {found()}\nfor seed {seed}",
                 lambda expected=expected: found() == expected)
    # An earlier state, such as the empty one, may equal the final one.
    wait_for("end of the input", lambda: all(
        line.endswith(" 0") for line in server.get("/metrics").text.splitlines() if "lag_records{" in line))
    for seed, query, expected in cases:
        assert normalized(server.rows(f"SELECT * FROM q{seed};"), query) == expected, (seed, query)
        server.run(f"DROP {query.kind} q{seed} DELETE TOPIC;")


def main(count, first):
    judge, differences, persistent, with_rows = duckdb.connect(config={"threads": 1}), 0, [], 0
    with Broker() as broker, SqlServer(broker) as server:
        load(broker, server, judge)
        for seed in range(first, first + count):
            query = generate(seed)
            expected = normalized(judge.execute(query.render(False)).fetchall(), query)
            found = normalized(server.try_rows(query.render(True) + ";"), query)
            with_rows += bool(expected)
            if found != expected:
                differences += 1
                pair = found if isinstance(found, str) else next(
                    it for it in itertools.zip_longest(found, expected) if it[0] != it[1])
                print(f"seed {seed}: {query.render(True)}\n  here and in DuckDB: {pair}")
            elif query.kind:
                persistent.append((seed, query, expected))
        print(f"{count:,} plain queries, {with_rows:,} with rows: {differences} differ", flush=True)
        assert differences == 0
        for start in range(0, len(persistent), AT_A_TIME):
            check_persistent(server, persistent[start:start + AT_A_TIME])
        print(f"{len(persistent):,} of them also as persistent queries: none differs")


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))
