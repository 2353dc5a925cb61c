"""The input: people, their auctions and bids. DuckDB generates the records, and keeps them for the expected results.

Each partition is in the order of time. Low partitions get more records, so they are read more slowly.
"""

import time
from collections.abc import Iterator

import duckdb
from sql_server import declare
from writer import Record

PARTITIONS = 4
SPAN_MS = 200_000
DAY_MS = 86_400_000
BIDS_PER_AUCTION = 20
BIDS_PER_PERSON = 50
STREAMS = {
    "person": "id BIGINT, name STRING, city STRING, state STRING, ts BIGINT",
    "auction": "id BIGINT, item STRING, seller BIGINT, category BIGINT, expires BIGINT, ts BIGINT",
    "bid": "auction BIGINT, bidder BIGINT, price BIGINT, channel STRING, url STRING, ts BIGINT",
}


def generate(judge: duckdb.DuckDBPyConnection, bids: int) -> None:
    """The input spans a recent midnight. A bid may come before its auction opens, or after it has expired."""
    first_ms = (int(time.time() * 1000) // DAY_MS - 1) * DAY_MS - SPAN_MS // 2
    judge.execute(f"""
        CREATE MACRO draw(i, salt, bound) AS (hash(i::VARCHAR || salt) % bound::UBIGINT)::BIGINT;
        CREATE MACRO near(i, salt, step) AS greatest(0, i // step + 2 - draw(i, salt, 12));
        CREATE MACRO time_of(i) AS {first_ms} + i * {SPAN_MS} // {bids};

        CREATE TABLE person AS
        SELECT i // {BIDS_PER_PERSON} AS id, 'name ' || i AS name, 'city ' || draw(i, 'city', 9) AS city,
               ['AZ', 'CA', 'ID', 'OR', 'WA'][1 + draw(i, 'state', 5)] AS state, time_of(i) AS ts
        FROM range(0, {bids}, {BIDS_PER_PERSON}) ids(i);

        CREATE TABLE auction AS
        SELECT i // {BIDS_PER_AUCTION} AS id, 'item ' || i AS item,
               near(i, 'seller', {BIDS_PER_PERSON}) // 5 * 5 AS seller, 10 + draw(i, 'category', 5) AS category,
               time_of(i) + 500 + draw(i, 'expires', 9000) AS expires, time_of(i) AS ts
        FROM range(0, {bids}, {BIDS_PER_AUCTION}) ids(i);

        CREATE TABLE bid AS
        SELECT near(i, 'auction', {BIDS_PER_AUCTION}) AS auction, near(i, 'bidder', {BIDS_PER_PERSON}) AS bidder,
               draw(i, 'price', 200) * 5 AS price,
               ['Web', 'App', 'Mail', 'Partner'][1 + draw(i, 'channel', 4)] AS channel,
               printf('https://shop.example/a%d/b%d/c%d/item?page=1', i % 3, i % 5, i % 7)
                   || if(i % 4 = 0, '', '&channel_id=' || i % 11) AS url, time_of(i) AS ts
        FROM range({bids}) ids(i);

        CREATE TABLE side AS SELECT i AS id, 'label ' || i AS label, {first_ms - 1} AS ts FROM range(90) ids(i);""")


def declarations() -> str:
    streams = [declare(name, columns, PARTITIONS, more=", TIMESTAMP='ts'") for name, columns in STREAMS.items()]
    return "".join(streams) + declare("side", "id BIGINT PRIMARY KEY, label STRING", PARTITIONS, "TABLE")


def records(judge: duckdb.DuckDBPyConnection) -> Iterator[Record]:
    partition = f"least(draw(rowid, 'one', {PARTITIONS}), draw(rowid, 'other', {PARTITIONS}))"
    for topic in ["side", *STREAMS]:
        key = "unhex(printf('%016x', id))" if topic == "side" else "NULL"
        yield from judge.sql(f"SELECT ts, '{topic}', {partition}, {key}, to_json(whole) "
                             f"FROM {topic} whole ORDER BY ts").fetchall()
