"""The same messages go to a real PostgreSQL and to the database highwater_pg, and get the same responses."""

import math
import random
import struct

import psycopg
from harness import Broker
from postgres_wire import SYNC, Wire, bind, describe, execute, message, parse, query
from servers import Postgres
from sql_server import SqlServer

SEED = 1
# Valid and invalid texts of each type, separated by bars.
TEXTS = {
    "bool": "t|FALSE| yes |of|o|1|2|",
    "int2": "-32768|32768| +7 |1.0|",
    "int4": "2147483647|-2147483649|x",
    "int8": "-9223372036854775808|9223372036854775808",
    "oid": "0|4294967295|4294967296",
    "float4": "0.1|100000|1e6|1234567|1e-5|3.4e38|1e39|1e-50|NaN|-inf|33554448|9e9",
    "float8": "-0|0.0001|0.00001|1e14|1e15|1e23|123456789012345678|5e-324|1e309|Infinity|.5|1e|x",
    "numeric": "0|0.00|-12345.60|1e3|1.5e-7|.5|5.|100000000|0.1234567890123456789012345|-|1.2.3|" + "9" * 38,
    "text": '|é "a" \\|NULL|a,b|{}',
    "varchar": "a b",
    "name": "n" * 70,
    '"char"': "r|xy|",
    "bytea": r"\x|\x00FF|a\\b\001|\9",
    "uuid": "A0EEBC99-9C0B-4EF8-BB6D-6BB9BD380A11|{a0eebc999c0b4ef8bb6d6bb9bd380a11}|a0ee",
    "json": '{"b": 1,  "a":[1.50]}|{|"x"',
    "jsonb": '{"bb": 1,  "c":[1.50], "bb": null}|[1,]',
    "date": "2024-02-29|2023-02-29|0044-03-15 BC|12345-1-2|20240105|1/2/2024|Jan 5, 2024|5 March 2024|epoch|x"
            "|2024-01-05 +09|2024-01-05T23:00:00Z|0000-01-01",
    "time": "00:00|24:00:00|24:00:01|1:2:3.450|12:30 am|4:05 PM|10:00:00+02|10:61|23:59:59.9999999|2024-01-05 10:00|x",
    "timestamp": "2024-01-05|1969-12-31 23:59:59.999999|2024-01-05T10:00:00+09|0001-01-01 10:00 BC|2024-01-05 25:00",
    "timestamptz": "2024-07-01 12:00|2024-03-10 02:30|2024-11-03 01:30|1800-01-01 00:00Z|2024-01-05 10:00:00.5-0330"
                   "|2024-01-05 10:00 asia/kolkata|2024-01-05 10:00 America/Lima|epoch|2150-07-01 12:00Z"
                   "|2024-07-01 10:00 CET|2024-07-01 10:00 UTC+3",
    "interval": "0|1 year 2 mons 3 days 04:05:06.7|-1 day +2 hours|-1 mon 1 day -1s|1.5 months|1.55 years|1.5 weeks|90"
                "|100:00:00|1-2|-1-2 3 4:05|@ 1 minute ago|P1Y2M3DT4H5M6.5S|PT-1M|1h30m|1 day, 2:00:00|1 day 1 day|x|",
    "int4[]": "{}|{1, NULL ,3}|{1,}|{1|{x}",
    "text[]": r'{a b, "c\"d" ,"",null,"NULL",e\,f}|{"a"b}',
}
FIVE = "SELECT n FROM generate_series(1::int8, 5::int8) AS numbers(n)"
# Each line is a series of simple queries.
SCRIPTS = f"""
| ; /* a /* nested ; */ comment */ | SELECT ';' AS ";"; SELECT $a$;$a$ AS a$; SELECT E'\\';' AS e -- ;
SELECT 'open | SELEC 1 | SELECT $1::int4 | SHOW nothing | SET nothing = 1 | SET server_version = '1'
SET TIME ZONE 'asia/tokyo' | SHOW TIME ZONE | SET timezone TO 'Mars' | RESET TimeZone | SET DateStyle = ISO, MDY
SET statement_timeout = 120000 | SHOW statement_timeout | SET statement_timeout = '-1' | RESET ALL
SET search_path = "$user", Public, 'a b' | SHOW search_path | SET SESSION AUTHORIZATION DEFAULT | RESET ROLE
SET application_name = 'lost'; SELECT * FROM absent | SHOW application_name | SHOW TRANSACTION ISOLATION LEVEL
BEGIN | SET my.a = 1 | SET LOCAL my.a = 2 | SHOW my.a | COMMIT | SHOW my.a | COMMIT | SAVEPOINT a
START TRANSACTION READ ONLY, ISOLATION LEVEL READ COMMITTED | BEGIN | DISCARD ALL | SHOW my.a | COMMIT
BEGIN | SAVEPOINT a | SET application_name = b | oops | RELEASE a | ROLLBACK TO a | RELEASE a | ROLLBACK TO a | ABORT
BEGIN ISOLATION LEVEL REPEATABLE READ | COMMIT AND CHAIN | SHOW transaction_isolation | END | SHOW transaction_isolation
BEGIN | SET TRANSACTION ISOLATION LEVEL REPEATABLE READ | SHOW transaction_isolation | END | SHOW transaction_isolation
BEGIN | COMMIT AND CHAIN | END | ROLLBACK AND CHAIN | BEGIN READ ONLY | CREATE TABLE t (n int) | ROLLBACK
SELECT 'a' AS a, set_config('timezone', 'europe/paris', false) | SELECT set_config('my.a', '3', true) | SHOW my.a
DECLARE c CURSOR FOR {FIVE} | BEGIN | DECLARE c NO SCROLL CURSOR FOR {FIVE} | FETCH 0 c | FETCH c | MOVE 2 IN c
FETCH FORWARD 5 FROM c | FETCH ALL c | DECLARE c CURSOR FOR {FIVE} | ROLLBACK | FETCH c | CLOSE c
DECLARE "H" BINARY CURSOR WITH HOLD FOR {FIVE} | BEGIN | FETCH "H" | ROLLBACK | FETCH NEXT FROM "H" | CLOSE "H"
BEGIN | SAVEPOINT a | DECLARE c CURSOR WITH HOLD FOR {FIVE} | ROLLBACK TO SAVEPOINT a | FETCH c | ROLLBACK
CLOSE ALL; UNLISTEN *; DISCARD TEMP; DISCARD SEQUENCES; DEALLOCATE ALL | DEALLOCATE absent | DISCARD ALL
"""
AWKWARD = r"""SELECT * FROM (VALUES (1, E'a\tb\nc\r\b\f\x0b\\', 1.50, ARRAY['a b']), (2, '', NULL, NULL),
    (3, 'é,"q";~', -2.25, '{}'), (NULL, '\N', 0.00, NULL), (5, '\.', 0.00, NULL)) AS v(n, t, "a,b", list)"""
# Valid and invalid options of COPY, separated by bars.
COPY_OPTIONS = r"""
| BINARY | WITH CSV HEADER | DELIMITER AS ';' NULL AS 'nil' | CSV QUOTE '~' ESCAPE '\' FORCE QUOTE n, t
(FORMAT "binary", HEADER false) | (HEADER, ENCODING 'UTF-8') | WITH (FORMAT 'csv', HEADER 1, FORCE_QUOTE *)
(FORMAT csv, NULL '1', DELIMITER E'\t', FORCE_QUOTE ("a,b")) | (FORMAT csv, FORCE_QUOTE (absent)) | (FORMAT xml)
(FORMAT csv, FORMAT csv) | (absent) | (HEADER maybe) | (DELIMITER) | (DELIMITER 'é') | (DELIMITER 'a') | (QUOTE '"')
BINARY HEADER | BINARY NULL '' | CSV DELIMITER '"' | CSV NULL ',' | NULL E'\n' | (FORMAT csv, FORCE_NULL (n)) | () | (
"""
EXTENDED = [
    [parse(f"COPY ({FIVE}) TO STDOUT BINARY"), describe(b"S"), bind(), describe(b"P"), execute(rows=2)],
    [parse(""), bind(), describe(b"P"), execute()],
    [parse("SELECT 1; SELECT 2"), bind(), execute()],
    [parse(FIVE, "five"), bind("p", "five"), execute("p", 2), execute("p", 3), execute("p", 1), execute("p")],
    [execute("p")],
    [parse(FIVE, "five")],
    [bind("p", "five"), bind("p", "five")],
    [bind("", "five", (b"1",))],
    [bind("a", "five"), bind("b", "five", formats=(0, 1)), describe(b"P", "b"), execute("a", 1), execute("b", 1)],
    [message(b"C", b"S", "five"), describe(b"S", "five")],
    [parse(FIVE + " WHERE n > $1 LIMIT $2"), describe(b"S"), bind(values=(b"2", b"1")), execute()],
    [parse("SELECT $1::numeric AS n"), describe(b"S"), bind(values=(b"0.12345678901234",)), execute()],
    [parse("SELECT $1::text AS t"), bind(values=(b"\xff",))],
    [parse("SELECT set_config('application_name', $1, false)"), describe(b"S"), bind(values=(b"x",)), execute()],
    [parse(f"DECLARE c CURSOR WITH HOLD FOR {FIVE} WHERE n > $1"), bind(values=(b"1",)), execute()],
    [describe(b"P", "c"), parse("FETCH 3 c"), bind(formats=(0, 1)), describe(b"P"), execute()],
    [parse(f"SELECT array_agg(ARRAY[n, NULL]), ROW(1, 'a \"b'::text) AS r FROM ({FIVE}) AS five"),
     bind(), execute(), bind(formats=(0, 1)), execute()],
]


class Comparison:
    def __init__(self, real: Wire, ours: Wire) -> None:
        self.real = real
        self.ours = ours
        self.count = 0
        self.differences = []

    def exchange(self, messages: bytes) -> list[tuple]:
        expected = self.real.exchange(messages)
        actual = self.ours.exchange(messages)
        self.count += 1
        if actual != expected:
            self.differences.append(f"{messages}\n  expected {expected}\n  actual   {actual}")
        return expected

    def echo(self, oid: int, value: bytes, formats: tuple[int, int]) -> bytes | None:
        """Sends a value in one format, and returns it in another unless it is invalid."""
        messages = parse("SELECT $1 AS v", oids=(oid,)) + bind(values=(value,), formats=formats)
        row = dict(self.exchange(messages + describe(b"P") + execute() + SYNC)).get(b"D")
        return row and row[6:]

    def round_trip(self, oid: int, text: str) -> bool:
        binary = self.echo(oid, text.encode(), (0, 1))
        return binary is not None and self.echo(oid, binary, (1, 0)) is not None


def values_have_the_same_formats(comparison: Comparison) -> None:
    comparison.exchange(query("SET TIME ZONE 'America/New_York'"))
    for name, texts in TEXTS.items():
        info = psycopg.postgres.types[name]
        is_array = name.endswith("[]")
        oid = info.array_oid if is_array else info.oid
        valid = [text for text in texts.split("|") if comparison.round_trip(oid, text)]

        if not is_array:
            element = valid[0].replace("\\", "\\\\").replace('"', '\\"')
            assert comparison.round_trip(info.array_oid, f'{{"{element}",NULL}}'), name


def copies_have_the_same_bytes(comparison: Comparison) -> None:
    for options in COPY_OPTIONS.strip().replace("\n", "|").split("|"):
        comparison.exchange(query(f"COPY ({AWKWARD}) TO STDOUT {options}"))

    for source in (r"(SELECT '\.' AS t)", "(SELECT FROM (VALUES (1)) AS v)", "pg_enum", "pg_enum (absent)",
                   "pg_catalog.pg_enum (enumlabel, oid)", "absent", "()", "(SELECT 1", "(EXPLAIN SELECT 1)"):
        for options in ("", "CSV HEADER", "BINARY"):
            comparison.exchange(query(f"COPY {source} TO STDOUT {options}; SELECT 1"))


def floats_have_the_same_digits(comparison: Comparison) -> None:
    generator = random.Random(SEED)
    for name, layout in (("float4", "!f"), ("float8", "!d")):
        for _ in range(200):
            numbers = [math.ldexp(generator.uniform(-1, 1), generator.randint(-30, 80)) for _ in range(5)]
            texts = [repr(*struct.unpack(layout, struct.pack(layout, number))) for number in numbers]
            comparison.echo(psycopg.postgres.types[name].array_oid, f"{{{','.join(texts)}}}".encode(), (0, 0))


def main() -> None:
    with Postgres("timezone=UTC") as postgres, Broker() as broker, SqlServer(broker) as server:
        comparison = Comparison(Wire(psycopg.connect(postgres.uri)), Wire(server.connect(dbname="highwater_pg")))
        for text in SCRIPTS.strip().replace("\n", "|").split("|"):
            comparison.exchange(query(text))
        for messages in EXTENDED:
            comparison.exchange(b"".join(messages) + SYNC)
        copies_have_the_same_bytes(comparison)
        values_have_the_same_formats(comparison)
        floats_have_the_same_digits(comparison)

    assert not comparison.differences, "\n".join([f"seed {SEED}", *comparison.differences])
    print(f"{comparison.count} exchanges had PostgreSQL's responses")


if __name__ == "__main__":
    main()
