"""Runs generated cases through Java's converters and ours: compare.py PROGRAM CASES SEED."""

import base64
import collections
import json
import os
import re
import struct
import subprocess
import sys

from cases import HEADER, Cases
from changes import ERROR, KEPT, changes

FLOAT = re.compile(r"(\d+\.\d+(?:E-?\d+)?)")
DECIMAL_WITHOUT_SCALE = re.compile(rb'data\.Decimal"(?:,"version":\d)?,"[^"]*":\{(?!"scale":"-?\d{1,3}")|'
                                   rb'data\.Decimal"(?:,"version":\d)?,"(?!parameters"|version")')
HUGE_EXPONENT = re.compile(rb"\de[-+]?\d{4}", re.IGNORECASE)
TIME_OF_DAY = rb"\d\d:\d\d:\d\d\.\d{3}Z"
INSTANT = re.compile(rb"(?:\d{1,9}-\d\d-\d\d(?:T" + TIME_OF_DAY + rb")?|" + TIME_OF_DAY + rb")")
SIBLING_COLLECTIONS = re.compile(rb"[\]}].*[\[{]")


def results(command, cases):
    """For each case, the description of the value and the bytes that were written."""
    lines = "".join(json.dumps({"reader": reader, "writer": writer,
                                "input": None if data is None else base64.b64encode(data).decode()}) + "\n"
                    for reader, writer, data, _ in cases)
    output = subprocess.run(command, input=lines, text=True, stdout=subprocess.PIPE, check=True).stdout
    pairs = [line.split("\t") for line in output.splitlines()]
    return [(value, data if data in ("!", "-") else base64.b64decode(data)) for value, data in pairs]


def differs_in_spelling_of_floats(java, ours):
    """Before Java 19, toString may have more digits than the number needs."""
    def is_same(long, short):
        single = [struct.pack("f", min(float(text), 3.4e38)) for text in (long, short)]
        return float(long) == float(short) or (len(long) < 16 and len(long) >= len(short) and single[0] == single[1])
    parts = [FLOAT.split(data.replace(b"\0", b"").decode("latin-1")) for data in (java, ours)]
    return parts[0][::2] == parts[1][::2] and all(map(is_same, parts[0][1::2], parts[1][1::2]))


def is_text(data, encoding):
    try:
        data.decode("UTF-16BE" if encoding == "UTF-16" and not data.startswith(b"\xff\xfe") else encoding)
    except UnicodeError:
        return False
    return True


def changed_by_reader(case, ours, rewritten):
    """What Java's reader does to the input, if it changes it. `rewritten` is what Java's writes of a header again."""
    reader, _, data, _ = case
    if data is None:
        return None
    if "schemas.enable" in reader:
        found = changes(reader, data)
        return ERROR if ERROR in (found or ()) else KEPT if found else None
    if "converter.encoding" in reader and not is_text(data, reader["converter.encoding"]):
        # A header that is not text stays bytes.
        return KEPT if ours[0] == "Bytes:" + base64.b64encode(data).decode() else ERROR
    if reader == HEADER and rewritten != data and ours[0] == "String:" + base64.b64encode(data).decode():
        return KEPT
    return None


def changed_by_writer(case, java, ours):
    """Whether the writers differ only in what Java's loses of equal values."""
    reader, writer, data, _ = case
    if not isinstance(java[1], bytes):
        return java[1] == "!" and "schemas.enable" in writer and "Decimal:" in java[0] and b'"type"' not in data
    if ours[1] == "!":
        return writer.get("converter.encoding") in ("US-ASCII", "ISO-8859-1") and b"?" in java[1]
    if writer != HEADER:
        return False

    theirs, own = java[1], ours[1]
    if any(int(ms) < 86_400_000 for ms in re.findall(r"Date:(-?\d+)", java[0])):
        theirs, own = INSTANT.sub(b"", theirs), INSTANT.sub(b"", own)
    if '"default"' in reader.get("schema.content", "") or b'"default"' in data:
        return bool(re.fullmatch(re.escape(own).replace(b":null", b":.*"), theirs, re.DOTALL))
    return theirs == own


def verdict(case, java, ours, rewritten):
    """How the results compare; None if they differ in a way that the manual does not list."""
    reader, writer, data, has_known_order = case
    change = changed_by_reader(case, ours, rewritten)
    if change == ERROR and java[0] != "!":
        return ERROR if ours[0] == "!" else None
    if change == KEPT and java[0] != ours[0] != "!":
        return KEPT

    if java == ours:
        return "both fail to read" if java[0] == "!" else "both fail to write" if java[1] == "!" else "equal"
    if ours[0] == "!" and DECIMAL_WITHOUT_SCALE.search(data):
        return "a decimal's schema has no valid scale"
    if not has_known_order and HUGE_EXPONENT.search(data):
        return "a number has more than 1,000 digits"
    if reader == HEADER and "schemas.enable" in writer and java[0] == ours[0] and SIBLING_COLLECTIONS.search(data):
        return "Java gives nested collections the type of the last one"
    if not has_known_order and ours[0] == "!" and "schemas.enable" in reader and changes(reader, data) is None:
        return "only Java reads what is not JSON"
    if java[0] == ours[0] and changed_by_writer(case, java, ours):
        return "Java's writer loses a part of the value"
    if java[0] != ours[0] or not isinstance(java[1], bytes) or not isinstance(ours[1], bytes):
        return None
    if b"[B@" in java[1].replace(b"\0", b""):
        return "Java prints the address of bytes"
    if differs_in_spelling_of_floats(java[1], ours[1]):
        return "Java prints a float with more digits"
    if not has_known_order and sorted(java[1]) == sorted(ours[1]):
        return "a map has another order"
    return None


def main(program, count, seed):
    generator = Cases(int(seed))
    cases = [generator.case() for _ in range(int(count))]
    judge = ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Duser.timezone=UTC", "-Dlog4j2.level=OFF",
             "-cp", os.environ["CONNECT_CLASSPATH"], "Judge.java"]
    headers = [(HEADER, HEADER, data, True) for reader, _, data, _ in cases if reader == HEADER]
    all_java = results(judge, cases + headers)
    rewritten = {data: output for (_, _, data, _), (_, output) in zip(headers, all_java[len(cases):], strict=True)}

    counts = collections.Counter()
    for case, java, ours in zip(cases, all_java[:len(cases)], results([program], cases), strict=True):
        counts[outcome := verdict(case, java, ours, rewritten.get(case[2]))] += 1
        if outcome is None and counts[None] <= 20:
            print(f"{case}\n  Java: {java}\n  ours: {ours}")
    print(f"converters: {count} cases with seed {seed}: {dict(counts.most_common())}")
    assert not counts[None], f"replay with: tests/connect/converters/run {count} {seed}"
    assert counts["equal"] > len(cases) / 2 and counts["both fail to read"] and counts["both fail to write"]
    assert counts[ERROR] and counts[KEPT]


if __name__ == "__main__":
    main(*sys.argv[1:])
