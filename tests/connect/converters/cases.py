"""Generates inputs for converters: valid ones, ones of the wrong type, and damaged ones."""

import base64
import json
import random
import struct

CONNECT = "org.apache.kafka.connect."
HEADER = {"class": CONNECT + "storage.SimpleHeaderConverter"}
SIZES = {"Boolean": 1, "Short": 2, "Integer": 4, "Long": 8, "Float": 4, "Double": 8, "ByteArray": 3}
ENCODINGS = ["UTF-8", "UTF-8", "US-ASCII", "ISO-8859-1", "UTF-16", "UTF-16BE", "UTF-16LE"]
BITS = {"int8": 8, "int16": 16, "int32": 32, "int64": 64}
LOGICAL = {"Date": "int32", "Time": "int32", "Timestamp": "int64", "Decimal": "bytes"}
WORDS = ["", "a", "two words", 'q"uote', "back\\slash", "line\nbreak\t\x01\x7f", "é", "名前", "😀", "/", "x" * 40]
QUOTED = ["12", "-300", "12.50", "true"]
HEADER_TOKENS = ["true", "false", "null", "abc", " ", "-", "1.0", "1e3", "2.5", "1e39", "1e309", "+7", "007", "1.",
                 "2030-01-31", "2030-13-45", "1500-02-29", "12:30:00.250Z", "2030-01-31T12:30:00.250Z", "0x10",
                 "9223372036854775808", '"a b"', '"a\\"b"', '"2030-01-31"', '"a, b"', '""', "10.0.0.1"]


class Number(str):
    """A JSON number with its own spelling."""


def text_of(value):
    if isinstance(value, list):
        return "[" + ",".join(map(text_of, value)) + "]"
    if isinstance(value, dict):
        return "{" + ",".join(f"{text_of(key)}:{text_of(item)}" for key, item in value.items()) + "}"
    return value if isinstance(value, Number) else json.dumps(value, ensure_ascii=False)


class Cases(random.Random):
    """Maps get their keys in the order of Java's HashMap, so that both sides write the same bytes."""

    def case(self):
        """The reader's keys, the writer's keys, the input, and whether the order of maps is known."""
        reader, data = self.choice([self.envelope] * 5 + [self.plain, self.content, self.header, self.header,
                                                          self.primitive, self.string])()
        is_damaged = isinstance(data, str) and self.random() < 0.15
        data = self.damage(data) if is_damaged else data
        writer = self.choice([self.json(True)] * 4 + [self.json(False), HEADER, HEADER, self.string()[0],
                                                      self.string()[0], self.primitive()[0], reader])
        data = data.encode() if isinstance(data, str) else data
        return reader, writer, None if self.random() < 0.01 else data, not is_damaged

    def json(self, has_schemas):
        return {"class": CONNECT + "json.JsonConverter", "schemas.enable": str(has_schemas).lower(),
                "decimal.format": self.choice(["BASE64", "numeric"]),
                "replace.null.with.default": self.choice(["true", "false"]),
                "drop.unknown.fields": self.choice(["true", "true", "true", "false"])}

    def envelope(self):
        schema = None if self.random() < 0.03 else self.schema(3)
        members = [("schema", schema), ("payload", self.value(schema, 0.04) if schema else self.anything(2))]
        members += [("more", 1)] * (self.random() < 0.02)
        return self.json(True), text_of(dict(members[::self.choice([1, 1, 1, -1])]))

    def plain(self):
        return self.json(self.random() < 0.05), self.choice(["", " ", "\n"]) + text_of(self.anything(3))

    def content(self):
        schema = self.schema(2)
        return self.json(True) | {"schema.content": text_of(schema)}, text_of(self.value(schema, 0.04))

    def header(self):
        return HEADER, self.literal(2)

    def primitive(self):
        name, size = self.choice(list(SIZES.items()))
        special = struct.pack(">d" if size == 8 else ">f", float(self.choice(["nan", "inf", "-inf", "-0", "1e7"])))
        data = self.choice([self.randbytes(size)] * 4 + [bytes([self.randrange(3)]), special, b""])
        return {"class": f"{CONNECT}converters.{name}Converter"}, data

    def string(self):
        encoding = self.choice(ENCODINGS)
        data = self.choice(WORDS).encode(self.choice([encoding, encoding, "UTF-8"]), "replace")
        return {"class": CONNECT + "storage.StringConverter", "converter.encoding": encoding}, data

    def schema(self, depth):
        kinds = [*BITS, "float", "double", "boolean", "string", "bytes", *LOGICAL]
        kind = self.choice(kinds + ["struct", "struct", "struct", "array", "map"] * depth * 2)
        schema = {"type": LOGICAL.get(kind, kind), "optional": self.random() < 0.5}
        if kind == "struct":
            names = self.sample(WORDS[1:], self.randrange(5))
            schema["fields"] = [self.schema(depth - 1) | {"field": name} for name in names]
        elif kind == "array":
            schema["items"] = self.schema(depth - 1)
        elif kind == "map":
            schema |= {"keys": self.choice([{"type": "string"}, self.schema(0)]), "values": self.schema(depth - 1)}
        extras = {"name": "shop.Thing", "version": self.randrange(4), "doc": self.choice(WORDS),
                  "parameters": {"a": self.choice(WORDS), "b": ""}}
        schema |= {key: value for key, value in extras.items() if self.random() < 0.2}
        if kind in LOGICAL:
            schema |= {"name": f"{CONNECT}data.{kind}"} | self.choice([{"version": 1}] * 3 + [{}])
        if kind == "Decimal":
            precision = self.choice([{}, {"connect.decimal.precision": "20"}])
            schema["parameters"] = {"scale": str(self.randint(-2, 12))} | precision
        if self.random() < 0.15 and "struct" not in text_of(schema):
            schema["default"] = self.value(schema, 0)
        return schema

    def value(self, schema, wrong):
        """A value of the schema, or with the probability `wrong` anything."""
        kind = schema.get("name", "").removeprefix(CONNECT + "data.")
        kind = kind if kind in LOGICAL else schema["type"]
        if self.random() < wrong:
            return self.anything(1)
        if self.random() < (0.2 if schema.get("optional") else wrong / 2):
            return None
        if kind == "struct":
            fields = [field for field in schema["fields"] if self.random() > wrong]
            fields = self.choice([fields, fields, fields[::-1]])
            return {field["field"]: self.value(field, wrong) for field in fields} | self.choice([{}, {}, {"?": [1]}])
        if kind == "array":
            return [self.value(schema["items"], wrong) for _ in range(self.randrange(4))]
        if kind == "map" and schema["keys"]["type"] == "string":
            return {key: self.value(schema["values"], wrong) for key in self.keys()}
        if kind == "map":
            return [[self.value(schema["keys"], wrong), self.value(schema["values"], wrong)]][:self.randrange(2)]
        return self.scalar(kind)

    def scalar(self, kind):
        if kind in BITS:
            return self.integer(BITS[kind])
        encoded = base64.b64encode(self.randbytes(self.choice([1, 2, 3, 8, 16, 17, 30]))).decode()
        return {"float": self.real(), "double": self.real(), "boolean": self.random() < 0.5, "bytes": encoded,
                "string": self.choice(WORDS), "Date": self.integer(self.choice([16, 22, 32])),
                "Time": self.choice([0, 86400000, 86400001, *[self.randrange(86400000)] * 9]),
                "Timestamp": self.integer(self.choice([42, 48, 64])),
                "Decimal": self.choice([encoded, encoded, "AA==", "//8=", self.real()])}[kind]

    def integer(self, bits):
        end = 1 << self.choice([bits, self.randint(1, bits)]) - 1
        return self.choice([-end, end - 1, self.randrange(-end, end), self.randrange(end)])

    def real(self):
        scaled = self.uniform(-1, 1) * 10 ** self.randint(-12, 25)
        spellings = [repr(scaled), f"{scaled:.3e}", f"{self.uniform(-99, 99):.2f}", str(self.integer(40))]
        return Number(self.choice(spellings * 3 + ["0.0", "-0.0", "1E7", "0.001", "1e39", "5e-324", "1.50"]))

    def anything(self, depth):
        kind = self.randrange(7 if depth else 5)
        if kind == 5:
            return [self.anything(depth - 1) for _ in range(self.randrange(4))]
        if kind == 6:
            return {key: self.anything(depth - 1) for key in self.keys()}
        return [None, self.random() < 0.5, self.integer(70), self.real(), self.choice(WORDS + QUOTED)][kind]

    def keys(self):
        return self.choice([sorted(self.sample("abcdefghijklmno", self.randrange(4))), [self.choice(WORDS)]])

    def literal(self, depth):
        """A header's text."""
        count, kind, comma = self.randrange(4), self.randrange(6 if depth else 4), self.choice([",", ",", ", "])
        if kind == 4:
            return "[" + comma.join(self.literal(depth - 1) for _ in range(count)) + "]"
        if kind == 5:
            keys = self.choice([['"a"', '"b"', '"c"'], ["1", "300", "2"], ["1", '"b"', "true"]])[:count]
            return "{" + comma.join(f"{key}:{self.literal(depth - 1)}" for key in keys) + "}"
        return str([self.integer(64), self.real(), *self.sample(HEADER_TOKENS, 2)][kind])

    def damage(self, text):
        at = self.randrange(len(text) + 1)
        return self.choice([text[:at], text[:at] + text[at + 1:], text + self.choice([" x", "}", ",1"]),
                            text[:at] + self.choice('{}[]",:\\ 0-.ex') + text[at:]])
