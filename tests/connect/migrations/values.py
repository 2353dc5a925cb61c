"""The column types of the scenarios, and SQL expressions for their values."""

from random import Random

SAMPLES = {
    "boolean": ["t", "f"],
    "smallint": ["0", "-32768"],
    "integer": ["7", "2147483647"],
    "bigint": ["-1", "9223372036854775807"],
    "real": ["0.1", "16777215", "NaN", "-Infinity"],
    "double precision": ["0.30000000000000004", "1e308", "Infinity"],
    "numeric(6,2)": ["1.25", "-9999.99", "NaN"],
    "numeric(12,5)": ["1.23456", "1234567"],
    "numeric": ["1.50", "1e40", "-0.000000000000000000001", "NaN"],
    "money": ["12.34", "-0.01"],
    "varchar(5)": ["", "NULL", "Köln"],
    "varchar(40)": ["longer than five"],
    "text": ["it's", 'a\\b "c", {d}\n', "007", "😀"],
    "bytea": ["\\x", "\\x00ff27"],
    "bit(5)": ["00101"],
    "varbit": ["", "011", "000000001"],
    "date": ["2024-02-29", "0044-03-15 BC", "12000-01-01", "infinity"],
    "time": ["00:00:00.000001", "24:00"],
    "timetz": ["23:00:10-01:30", "12:00+00"],
    "timestamp(3)": ["1969-12-31 23:59:59.999", "-infinity"],
    "timestamp": ["2024-03-31 02:30:00.000001", "20000-01-01", "0100-01-01 BC", "infinity"],
    "timestamptz": ["2024-10-27 02:30+02", "0001-01-01 00:00+02", "9999-12-31 23:59:59-05", "-infinity"],
    "interval": ["1 year 2 mons -3 days 00:00:04.5", "-100:00:00"],
    "uuid": ["123e4567-e89b-12d3-a456-426614174000"],
    "json": ['{"a": [1, null]}', '{"b":1e2,  "a":"\\u0000", "b":2}', '"text"'],
    "jsonb": ['{"n": 1.10, "s": "\\""}', "null", "[]"],
    "xml": ["<a b='c'>d</a>"],
    "hstore": ["", 'a=>1, "b\\"c"=>NULL'],
    "inet": ["10.0.0.1", "2001:db8::/32"],
    "macaddr": ["08:00:2b:01:02:03"],
    "int4range": ["[1,5)", "empty"],
    "tsvector": ["a:1 b:2"],
    "point": ["(1.5,-2)"],
    "mood": ["glad", "so, so"],
    "price": ["19.99"],
}
DEFINITIONS = "CREATE EXTENSION hstore; CREATE TYPE mood AS ENUM ('glad', 'so, so'); CREATE DOMAIN price numeric(8,2)"

WIDER = {
    "smallint": "integer", "integer": "bigint", "bigint": "numeric", "real": "double precision",
    "numeric(6,2)": "numeric(12,5)", "numeric(12,5)": "numeric", "varchar(5)": "varchar(40)", "varchar(40)": "text",
    "timestamp(3)": "timestamp",
}

# Without compression, these are stored out of line, and an update of another column does not log them.
LARGE = {
    "text": "repeat('large', 600)", "bytea": "repeat('large', 600)", "xml": "repeat('<a/>', 700)",
    "json": "to_json(repeat('large', 600))", "jsonb": "to_json(repeat('large', 600))",
    "hstore": "hstore('a', repeat('large', 600))", "varbit": "repeat('01', 9000)", "numeric": "repeat('123', 1500)",
    "tsvector": "repeat('a', 1500) || ' ' || repeat('b', 1500)",
}
# The length at which an array is stored out of line.
LARGE_LENGTHS = {"boolean": 2200, "smallint": 1100}
LARGE_LENGTH = 550


def random_type(random: Random) -> str:
    if random.random() < 0.35:
        return random.choice(list(SAMPLES)) + "[]"
    return random.choice([*SAMPLES, *WIDER, *LARGE])


def can_be_large(kind: str) -> bool:
    return kind in LARGE or kind.endswith("[]")


def constant(random: Random, kind: str) -> str:
    """A small value that is not null."""
    if kind.endswith("[]"):
        return f"ARRAY[{constant(random, kind[:-2])}]"
    text = random.choice(SAMPLES[kind]).replace("'", "''")
    return f"'{text}'::{kind}"


def random_value(random: Random, kind: str) -> str:
    if random.random() < 0.15:
        return "NULL"
    if not kind.endswith("[]"):
        return f"({LARGE[kind]})::{kind}" if kind in LARGE and random.random() < 0.4 else constant(random, kind)

    element = kind[:-2]
    first, second = constant(random, element), constant(random, element)
    large = f"array_fill({first}, ARRAY[{LARGE_LENGTHS.get(element, LARGE_LENGTH)}])"
    shapes = ["'{}'", f"ARRAY[{first}, NULL, {second}]", f"ARRAY[[{first}, {second}], [{second}, {first}]]",
              f"array_fill({first}, ARRAY[2], ARRAY[0])", large, large]
    return f"{random.choice(shapes)}::{kind}"


def comparable(column: str, kind: str, was_padded: bool) -> str:
    """The text of a column. In a table that the sink creates, `hstore` is `jsonb`, and `money` a number.
    A copy's number can have more digits than its source, or lack zeros of a scale that no captured row had."""
    element = kind.removesuffix("[]")
    if element == "hstore":
        column = f"to_jsonb({column})"
    elif element in ("money", "smallint", "integer", "bigint", "price") or element.startswith("numeric("):
        column = f"{column}::{kind}"
    elif kind == "numeric" and was_padded:
        # Only the three zeros from `numeric(6,2)` to `numeric(12,5)` may be missing.
        number = f"{column}::numeric"
        unpadded = f"round({number}, 2)"
        column = f"CASE WHEN scale({number}) = 5 AND {number} = {unpadded} THEN {unpadded} ELSE {number} END"
    return f"format('%L', {column})"
