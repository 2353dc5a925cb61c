"""Runs generated cases through Java's transforms and ours, and compares the results: compare.py PROGRAM CASES SEED."""

import json
import os
import random
import re
import struct
import subprocess
import sys
from collections import Counter, defaultdict

from cases import case
from changes import changed_value

CLASSES = 22
SHOWN = 8


def outcome(result):
    if result is None:
        return "dropped"
    return next((word for word in ("refused", "failed") if word in result), "returned")


def results(command, cases):
    text = "".join(json.dumps(one) + "\n" for one in cases)
    lines = subprocess.run(command, input=text.encode(), stdout=subprocess.PIPE, check=True).stdout.splitlines()
    return [json.loads(line) for line in lines]


def classes(steps):
    plugins = steps + [step["predicate"] for step in steps if "predicate" in step]
    return {re.sub(r".*\.|\$.*", "", plugin["class"]) for plugin in plugins}


def exact(result, schema=None):
    """Floats as their bits: before version 19, Java prints some with a digit too many."""
    kind = schema and schema["type"]
    if isinstance(result, str) and result.startswith("float32 "):
        return struct.pack("f", float(result.removeprefix("float32 "))).hex()
    if isinstance(result, str) and result.startswith("float64 "):
        return float(result.removeprefix("float64 ")).hex()
    if kind == "float" and isinstance(result, float):
        return struct.pack("f", result).hex()
    if isinstance(result, list):
        return [exact(item, schema and schema.get("items")) for item in result]
    if not isinstance(result, dict):
        return result
    parts = {field["field"]: field for field in schema["fields"]} if kind == "struct" else {}
    parts |= {} if schema else {"payload": result.get("schema"), "default": result}
    return {name: exact(part, schema["values"] if kind == "map" else parts.get(name)) for name, part in result.items()}


def unequal(java, ours):
    """The smallest parts in which two results differ."""
    if isinstance(java, dict) and isinstance(ours, dict) and java.keys() == ours.keys():
        return [pair for name in java for pair in unequal(java[name], ours[name])]
    if isinstance(java, list) and isinstance(ours, list) and len(java) == len(ours):
        return [pair for parts in zip(java, ours, strict=True) for pair in unequal(*parts)]
    return [] if (type(java), java) == (type(ours), ours) else [(java, ours)]


def difference(steps, java, ours):
    """The name of the known difference that explains two results. Each has a row in docs/connect/transforms.md."""
    used, failure = classes(steps), java["failed"] if outcome(java) == "failed" else ""

    def only(theirs, own):
        return all(re.fullmatch(theirs, str(a)) and re.fullmatch(own, str(b)) for a, b in unequal(java, ours))

    if "Cast" in used and only(r"\d\d:\d\d:\d\d\.\d{3}Z", r"[01]\d{3}-\d\d-\d\d.*"):
        return "early date as text"
    if "Cast" in used and re.search("Invalid type for (Date|Time|Timestamp|Decimal)", failure):
        return "whole logical type"
    if "MaskField" in used and "mismatching scale" in failure:
        return "masked decimal"
    if "[Read Outbox Event], found: null" in failure and outcome(ours) == "dropped":
        return "truncated outbox"
    if "TimestampConverter" in used and only(".* (PST|PDT|CET|CEST) .*", ".* UTC .*"):
        return "sticky time zone"
    if any(re.search(r":c\b", step["config"].get("renames", "")) for step in steps) and outcome(ours) != "failed":
        return "rename to a present name"
    if len(steps) > 1 and outcome(ours) == "failed" and "nothing for the required field" in ours["failed"]:
        return "required field is null"
    return None


def verdict(steps, record, java, ours):
    if outcome(java) == outcome(ours) != "returned":
        return outcome(java)
    java, ours = exact(java), exact(ours)
    if not unequal(java, ours):
        return "returned"
    return difference(steps, java, ours) or changed_value(steps, record, ours, unequal(java, ours)) or "different"


def main(program, count, seed):
    random.seed(seed)
    cases = [case() for _ in range(count)]
    judge = ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Duser.timezone=UTC", "-Duser.language=en",
             "-Duser.country=US", "-Dlog4j2.level=OFF", "-cp",
             f"{os.environ['CONNECT_CLASSPATH']}:{os.environ['DEBEZIUM']}/*", "Judge.java"]
    total, by_class = Counter(), defaultdict(Counter)
    for one, all_java, all_ours in zip(cases, results(judge, cases), results([program], cases), strict=True):
        for record, java, ours in zip(one["records"], all_java, all_ours, strict=True):
            found = verdict(one["steps"], record, java, ours)
            total[found] += 1
            for name in classes(one["steps"]):
                by_class[name][found] += 1
            if found == "different" and (total[found] <= SHOWN or os.environ.get("ALL")):
                print(json.dumps({"steps": one["steps"], "record": record, "java": java, "ours": ours}))
    for name, counts in [*sorted(by_class.items()), ("all records", total)]:
        print(f"{name:22}", ", ".join(f"{number} {word}" for word, number in counts.most_common()))
    assert not total["different"], f"replay with: tests/run connect-transforms {count} {seed}"
    assert sum(counts["returned"] > 0 for counts in by_class.values()) == CLASSES, "a class has returned no record"


if __name__ == "__main__":
    main(sys.argv[1], int(sys.argv[2]), int(sys.argv[3]))
