"""compare.py OUR_PROGRAM JARS COUNT SEED: gives the same cases to both sides, and fails on any difference."""

import collections
import json
import random
import subprocess
import sys

import generate

RULES = [
    "AMBIGUOUS_FIELD_ALIAS",
    "FIXED_SIZE_MISMATCH",
    "MISSING_ENUM_SYMBOLS",
    "MISSING_UNION_BRANCH",
    "NAME_MISMATCH",
    "READER_FIELD_MISSING_DEFAULT_VALUE",
    "TYPE_MISMATCH",
]


def verdicts(command, cases, other_side=None):
    """Each case carries the payload that the other side wrote for it."""
    if other_side:
        cases = [{**case, "payload": other.get("payload")} for case, other in zip(cases, other_side, strict=True)]
    lines = "".join(json.dumps(case) + "\n" for case in cases).encode()
    output = subprocess.run(command, input=lines, stdout=subprocess.PIPE, check=True).stdout
    return [json.loads(line) for line in output.splitlines()]


def has_reason(ours, rule, path):
    """Java forgets the start of a path in a writer's union, and misnames a missing field whose enum has a default."""
    spellings = [(rule, path.rstrip("/"))]
    if rule == "TYPE_MISMATCH" and path.endswith("/type"):
        spellings.append(("READER_FIELD_MISSING_DEFAULT_VALUE", path.removesuffix("/type")))
    return any(name == our_name and our_path.endswith(end) for name, end in spellings for our_name, our_path in ours)


def differences(ours, theirs):
    # Java does not compare logical types. They are reported only for a pair that breaks no other rule.
    if ours.get("reasons") and ours["reasons"][0][0] == "LOGICAL_TYPE_MISMATCH":
        ours = {**ours, "compatible": True, "reasons": []}
    keys = ["parses", "compatible", "canonical", "normalized"]
    found = [key for key in keys if key in theirs and ours.get(key) != theirs[key]]
    if not found and theirs.get("reasons") and not has_reason(ours["reasons"], *theirs["reasons"][0]):
        found.append("reasons")
    if not found and "payload" in theirs and not (ours["reads"] and theirs["reads"]):
        found.append("reads")
    return found


def main(program, jars, count, seed):
    rng = random.Random(int(seed))
    cases = [generate.case(rng) for _ in range(int(count))]
    java = ["java", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", f"{jars}/*", "Judge.java"]
    theirs = verdicts(java, cases, verdicts([program], cases))
    ours = verdicts([program], cases, theirs)
    tally, different = collections.Counter(), collections.Counter()
    for case, our, their in zip(cases, ours, theirs, strict=True):
        tally[{None: "invalid", True: "compatible", False: "incompatible"}[their.get("compatible")]] += 1
        tally["normalized"] += "normalized" in their
        tally["values"] += "payload" in their
        tally.update({rule for rule, _ in their.get("reasons", [])})
        for key in differences(our, their):
            different[key] += 1
            if different[key] <= 3:
                print(f"{key} differs: {json.dumps(case)}\n  ours:   {our.get(key)}\n  theirs: {their.get(key)}")
    print(f"{count} pairs, seed {seed}:", ", ".join(f"{number} {name}" for name, number in sorted(tally.items())))
    if different:
        sys.exit(f"differences: {dict(different)}. To repeat: tests/compat/avro-compatibility/run {count} {seed}")
    if unused := [name for name in [*RULES, "normalized", "values"] if not tally[name]]:
        sys.exit(f"no case has {unused}")


if __name__ == "__main__":
    main(*sys.argv[1:])
