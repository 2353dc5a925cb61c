"""Finds the JSON that Java's JsonConverter reads as another value, without the help of either converter."""

import json
import math
import re
import struct
from decimal import Decimal

from cases import BITS, CONNECT, LOGICAL

ERROR = "Java changes a value, which is an error here"
KEPT = "Java changes a value, which is kept here"
NUMBER = re.compile(r"[-+]?(\d+\.?\d*|\.\d+)([eE][-+]?\d+)?", re.ASCII)


class Real(Decimal):
    """A number with a fraction or an exponent."""


def changes(reader, data):
    """The set of ERROR and KEPT for an input; None if Python cannot read it."""
    try:
        text = data.decode().lstrip(" \n")
        value, end = json.JSONDecoder(parse_float=Real).raw_decode(text)
    except (ValueError, ArithmeticError):
        return None
    if text[end:].strip(" \n\r\t"):
        # Both converters read leading zeros.
        return None if text[end].isdigit() else {ERROR}

    drops = reader.get("drop.unknown.fields") == "true"
    if reader["schemas.enable"] == "false":
        return set(in_value(None, value, drops))
    if "schema.content" in reader:
        schema = json.loads(reader["schema.content"], parse_float=Real)
    elif isinstance(value, dict) and value.keys() == {"schema", "payload"}:
        schema, value = value["schema"], value["payload"]
    else:
        return set()

    try:
        return {*in_defaults(schema), *in_value(schema, value, drops)}
    except (AttributeError, KeyError, TypeError):
        return None


def in_defaults(schema):
    if schema is not None:
        yield from in_value(schema, schema.get("default"), False)
        for part in [*schema.get("fields", []), *(schema.get(name) for name in ("items", "keys", "values"))]:
            yield from in_defaults(part)


def in_value(schema, value, drops):
    """What both converters reject needs no mention."""
    if value is None:
        return
    if schema is None:
        yield from without_schema(value)
        return

    kind = schema.get("name", "").removeprefix(CONNECT + "data.")
    match kind if kind in LOGICAL else schema["type"], value:
        case "struct", dict():
            fields = {field["field"]: field for field in schema["fields"]}
            for name, member in value.items():
                if name in fields:
                    yield from in_value(fields[name], member, drops)
                elif member is not None and not drops:
                    yield ERROR
        case "array", list():
            for item in value:
                yield from in_value(schema["items"], item, drops)
        case "map", dict():
            for item in value.values():
                yield from in_value(schema["values"], item, drops)
        case "map", list():
            for pair in value:
                if isinstance(pair, list) and len(pair) == 2:
                    yield from in_value(schema["keys"], pair[0], drops)
                    yield from in_value(schema["values"], pair[1], drops)
        case kind, _:
            yield from filter(None, [in_scalar(kind, value)])


def without_schema(value):
    if isinstance(value, dict | list):
        for part in value.values() if isinstance(value, dict) else value:
            yield from without_schema(part)
    elif isinstance(value, Real):
        places = max(len("".join(map(str, value.as_tuple().digits)).strip("0")) - 1, 0)
        if value not in (Decimal(repr(float(value))), Decimal(f"{float(value):.{places}e}")):
            yield KEPT
    elif isinstance(value, int) and not -2**63 <= value < 2**63:
        yield KEPT


def in_scalar(kind, value):
    is_quoted = isinstance(value, str) and NUMBER.fullmatch(value)
    number = Decimal(value) if is_quoted or type(value) in (int, Real) else None

    if kind in BITS or kind == "Timestamp":
        end = 2 ** (BITS.get(kind, 64) - 1)
        fits = number is not None and -end <= number < end and number == int(number)
    elif kind in ("float", "double"):
        fits = number is not None and (number == 0 or 0 < abs(rounded(kind, number)) < math.inf)
    elif kind == "boolean":
        is_word = type(value) in (int, str) and str(value).lower() in ("0", "1", "true", "false")
        return None if isinstance(value, bool) else KEPT if is_word else ERROR
    elif kind == "string":
        return None if isinstance(value, str) else ERROR if isinstance(value, dict | list) else KEPT
    else:
        return ERROR if kind == "array" or (kind == "bytes" and not isinstance(value, str)) else None
    return ERROR if not fits else KEPT if is_quoted and kind != "Timestamp" else None


def rounded(kind, number):
    try:
        return float(number) if kind == "double" else struct.unpack("f", struct.pack("f", float(number)))[0]
    except OverflowError:
        return math.inf
