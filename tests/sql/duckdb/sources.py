"""The rows of the streams `t` and `r` and of the table `u`, for a server and for DuckDB."""

import datetime
import json
import random
from typing import Any

import confluent_kafka
import duckdb
from queries import WORDS
from sql_server import SqlServer, declare

Row = dict[str, Any]

# The first column is the key, and `ms` is the record's time.
COLUMNS = {
    "u": "g INT PRIMARY KEY, ms BIGINT, w INT, name STRING",
    "t": "id INT KEY, ms BIGINT, a INT, b BIGINT, g INT, d DOUBLE, m DECIMAL(8, 2), s STRING, f BOOLEAN, "
         "seen TIMESTAMP, born DATE, opens TIME, p STRUCT<x INT, y STRING, z STRUCT<price DECIMAL(6, 3), due DATE>>",
    "r": "id INT KEY, ms BIGINT, g INT, w INT, paid DECIMAL(20, 4)",
}
EPOCH = datetime.datetime(1970, 1, 1)
LEAP_DAY = datetime.datetime(2024, 2, 29)
FIRST_MS = 1_709_164_800_000
ROWS = 120
# The last rows of both streams are much later, and are partners. They close the joins' windows in all partitions.
CLOSING_ROWS = 12


def draw_rows() -> dict[str, list[Row]]:
    chance = random.Random(0)

    def some(**values: Any) -> Row:
        return {name: value if chance.random() < 0.85 else None for name, value in values.items()}

    def instant() -> datetime.datetime:
        return chance.choice([EPOCH, LEAP_DAY]) + datetime.timedelta(milliseconds=chance.randint(-2 * 10**8, 2 * 10**8))

    def of_t() -> Row:
        inner = some(price=chance.randint(-9999, 9999) / 1000, due=instant().date())
        return some(a=chance.randint(-9, 9), b=chance.randint(-99, 99), g=chance.randint(0, 6),
                    d=chance.randint(-40, 40) / 4, m=chance.randint(-999, 999) / 100, s=chance.choice(WORDS),
                    f=chance.random() < 0.5, seen=instant(), born=instant().date(), opens=instant().time(),
                    p=some(x=chance.randint(-9, 9), y=chance.choice(WORDS), z=inner))

    def of_r() -> Row:
        return some(g=chance.randint(0, 6), w=chance.randint(-5, 5), paid=chance.randint(-99999, 99999) / 10000)

    # The table is older than the streams, so each of their records finds its partner.
    rows = {"u": [{"g": key, "ms": FIRST_MS - 1} | some(w=chance.randint(-5, 5), name=chance.choice(WORDS))
                  for key in range(1, 9)]}
    for name, draw in (("t", of_t), ("r", of_r)):
        # Many rows are exactly on the bounds of windows.
        times = sorted(FIRST_MS + chance.randrange(2 * ROWS) * 500 for _ in range(ROWS))
        rows[name] = [{"id": key, "ms": ms} | draw() for key, ms in enumerate(times)]
        rows[name] += [{"id": key, "ms": FIRST_MS + 3_600_000} | draw() | {"g": key % 7}
                       for key in range(ROWS, ROWS + CLOSING_ROWS)]
    return rows


def as_number(value: datetime.date | datetime.time) -> int:
    """Topics have days or milliseconds."""
    if isinstance(value, datetime.time):
        value = datetime.datetime.combine(EPOCH, value)
    if isinstance(value, datetime.datetime):
        return (value - EPOCH) // datetime.timedelta(milliseconds=1)
    return (value - EPOCH.date()).days


def load_judge(judge: duckdb.DuckDBPyConnection) -> None:
    for name, rows in draw_rows().items():
        columns = COLUMNS[name].replace("INT KEY", "INT").replace("<", "(").replace(">", ")")
        judge.execute(f"CREATE TABLE {name} ({columns})")
        for row in rows:
            judge.execute(f"INSERT INTO {name} VALUES ({', '.join('?' * len(row))})", list(row.values()))


def load_server(server: SqlServer, bootstrap: str, partitions: int) -> None:
    producer = confluent_kafka.Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True,
                                         "partitioner": "murmur2"})
    for name, rows in draw_rows().items():
        server.run(declare(name, COLUMNS[name], partitions, "TABLE" if name == "u" else "STREAM", ", TIMESTAMP='ms'"))
        for row in rows:
            key = row.pop(COLUMNS[name].split()[0])
            producer.produce(name, key=key.to_bytes(4), value=json.dumps(row, default=as_number))
    assert producer.flush(60) == 0
