"""Recognizes the records whose values Java's transforms change, and ours keep or reject."""

import base64
import json
import re
from datetime import datetime
from decimal import Decimal

from records import LOGICAL

RANGE = re.compile(r"(?:field '(.*)': )?this \w+ is outside the range of (\w+)\..*")
# The patterns that Python can check.
STRPTIME = {"yyyy-MM-dd": "%Y-%m-%d", "yyyy-MM-dd HH:mm:ss": "%Y-%m-%d %H:%M:%S", "HH:mm": "%H:%M",
            "dd/MM/yy": "%d/%m/%y", "yyyy-MM-dd'T'HH:mm:ssXXX": "%Y-%m-%dT%H:%M:%S%z"}


def inputs(step, record, field):
    """The values that a single step may have read from a field, or without one from the whole key or value."""
    data = json.loads(record["key" if step["class"].endswith("$Key") else "value"])
    schema, value = data["schema"] or {}, data["payload"]
    if field is not None:
        schema = next((one for one in schema.get("fields", []) if one["field"] == field), {})
        value = value.get(field)
    values = [one for one in (value, schema.get("default")) if one is not None]

    if schema.get("name") != LOGICAL + "Decimal":
        return values
    unscaled = [int.from_bytes(base64.b64decode(one), "big", signed=True) for one in values]
    return [Decimal(one).scaleb(-int(schema["parameters"]["scale"])) for one in unscaled]


def is_out_of_range(number, target):
    if target.startswith("int"):
        end = 2 ** (int(target.removeprefix("int")) - 1)
        return not -end <= int(number) < end
    return target == "float32" and abs(number) > 3.4e38


def is_date(text, pattern):
    try:
        datetime.strptime(text, pattern)
    except ValueError:
        return False
    return True


def changed_value(steps, record, ours, pairs):
    """The name of the difference. The input is checked where one step has read it; `pairs` are the unequal parts."""
    failure = (ours or {}).get("failed", "") if isinstance(ours, dict) else ""
    step = steps[0] if len(steps) == 1 else None
    config = step["config"] if step else {}

    if found := RANGE.fullmatch(failure):
        is_mask = step and "MaskField" in step["class"]
        numbers = [Decimal(config["replacement"])] if is_mask else inputs(step, record, found[1]) if step else []
        return "out of range" if not step or any(is_out_of_range(one, found[2]) for one in numbers) else None

    casts_to_boolean = any("boolean" in one["config"].get("spec", "") for one in steps)
    if casts_to_boolean and "this string cannot be cast to boolean" in failure:
        return "text as a boolean"
    if casts_to_boolean and all(str(pair).lower().count("false") == 1 == str(pair).lower().count("true")
                                and "false" in str(pair[0]).lower() for pair in pairs):
        return "fraction as a boolean"

    if "the date has a field that is out of range" in failure:
        pattern = STRPTIME.get(config["format"])
        is_valid = pattern and all(is_date(text, pattern) for text in inputs(step, record, config.get("field")))
        return None if is_valid else "another date"
    if "the date is out of range" in failure and config.get("unix.precision") == "nanoseconds":
        return "saturated date"
    if "the result would have two fields called" in failure and '"schema": null' in record["key"] + record["value"]:
        return "namesakes without a schema"
    return None
