"""Pairs of schemas, each a syntax, a writer and a reader: those of the unit tests, and generated ones."""

from dataclasses import dataclass, replace
from pathlib import Path

TABLE = Path(__file__).parents[3] / "lib/formats/src/protobuf/compatibility/pairs.txt"
INTEGERS = ["int32", "int64", "uint32", "uint64", "sint32", "sint64", "fixed32", "fixed64", "sfixed32", "sfixed64"]
KEYS = [*INTEGERS, "bool", "string"]
TYPES = [*KEYS, "bytes", "float", "double", "A", "B", "M", "E", "F"]
NAMED = "message A {} message B {} enum E { E0 = 0; } enum F { F0 = 0; }"


@dataclass(frozen=True)
class Field:
    name: str
    number: int
    type: str
    key: str
    # A label, "map", or the name of a oneof.
    place: str

    def text(self):
        if self.place == "map":
            return f"map<{self.key}, {self.type}> {self.name} = {self.number};"
        label = "" if self.place.startswith("oneof") else self.place
        return f"{label} {self.type} {self.name} = {self.number};"


def table():
    for pair in TABLE.read_text().split("\n\n")[1:]:
        head, writer, reader = pair.splitlines()
        yield head.split()[0], writer[1:], reader[1:]


def generate(random):
    """A message, and the same with one change."""
    syntax = random.choice(["proto2", "proto3"])
    places = ["optional", "repeated", "map", "oneof o", "oneof p", "required" if syntax == "proto2" else ""]

    def field(number):
        return Field(f"f{number}", number, random.choice(TYPES), random.choice(KEYS), random.choice(places))

    old = [field(number) for number in range(1, random.randint(2, 6))]
    *kept, last = random.sample(old, len(old))
    other = field(9)
    changes = [
        ([replace(last, type=other.type)], ""),
        ([replace(last, type=other.type, key=other.key)], ""),
        ([replace(last, place=other.place)], ""),
        ([replace(last, name="renamed")], ""),
        ([last, other], ""),
        ([], ""),
        ([], f"reserved {last.number};"),
    ]
    [(changed, reserved)] = random.choices(changes, weights=[3, 3, 4, 1, 1, 1, 1])
    return syntax, schema(old, ""), schema(kept + changed, reserved)


def schema(fields, reserved):
    body = [field.text() for field in fields if not field.place.startswith("oneof")]
    for oneof in sorted({field.place for field in fields if field.place.startswith("oneof")}):
        body += [oneof, "{", *(field.text() for field in fields if field.place == oneof), "}"]
    return f"message M {{ {reserved} {' '.join(body)} }} {NAMED}"
