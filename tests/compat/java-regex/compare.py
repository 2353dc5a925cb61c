"""Runs the cases through the originals and through our library, and reports each silent difference."""

import re
import subprocess
import sys
from collections import Counter
from pathlib import Path

from generate import Case, Generator

HERE = Path(__file__).parent
COMMON_TEXTS = [
    "", "orders.eu-1", "  Zoë Müller, café\t$5+tax=<6>!\n", "<b>sale</b> the the word", "1234567.50", "2020-01-31",
    "https://example.com/a/b.csv?channel_id=7&id=12", "jo.ann@example.org", 'a,"b,c",d\r\n# e\r\n', "10.0.0.255",
    "CN=alice,OU=ServiceUsers", "parseHTTPResponse", "e\u0301cole ÉCOLE 中文", "(555) 123-4567",
]  # fmt: skip
# Refusing is safe, so a comparison could pass by refusing everything.
ACCEPTED_SHARE_MIN = 0.75


def encode(text: str) -> str:
    return "".join(f"{ord(character):x}." for character in text)


def readable(result: str) -> str:
    return ascii(re.sub(r"([0-9a-f]+)\.", lambda code: chr(int(code[1], 16)), result))


def verdicts(command: list[str], cases: list[Case]) -> list[str]:
    rows = [[case.dialect, case.pattern, case.replacement, *case.texts] for case in cases]
    lines = ["\t".join(map(encode, row)) + "\n" for row in rows]
    output = subprocess.run(command, input="".join(lines), stdout=subprocess.PIPE, text=True, check=True).stdout
    return output.split("\n")[:-1]


def counts_in_utf16(case: Case, text: str, results: list[str]) -> bool:
    """Whether Java may have looked at half of a character above U+FFFF, which the manual lists as a difference."""
    is_split = any(re.search(r"\bd[89a-f][0-9a-f]{2}\.", result) for result in results)
    looks_behind = any(construct in case.pattern for construct in ["(?<=", "(?<!", r"\B"])
    return any(character > "\uffff" for character in text) and (is_split or looks_behind)


def agrees(theirs: str, ours: str) -> bool:
    """We may refuse a replacement, or the reading of a group, which shows as a question mark."""
    their_words = theirs.split(" ")
    our_words = ours.split(" ")
    if len(their_words) != len(our_words):
        return ours == "refused"
    return all(our in (their, "?", "refused") for their, our in zip(their_words, our_words, strict=True))


def difference(case: Case, theirs: str, ours: str) -> str | None:
    if ours.startswith("refused") or theirs == "gave up":
        return None
    if theirs == "refused":
        # RE2/J has no quotations in classes. They were never refused here, and have only one possible meaning.
        return None if case.dialect == "re2" and r"\Q" in case.pattern else "only the original refuses it"

    steps = ["matches", "find", "split", f"replace by {case.replacement!a}"] if case.dialect == "java" else ["matches"]
    for index, text in enumerate(case.texts):
        own = slice(index * len(steps), (index + 1) * len(steps))
        their_results = theirs.split("\t")[own]
        if case.dialect == "java" and counts_in_utf16(case, text, their_results):
            continue
        for step, their, our in zip(steps, their_results, ours.split("\t")[own], strict=True):
            if not agrees(their, our):
                return f"{step} in {text!a} gives {readable(our)}, and the original {readable(their)}"
    return None


def main(program: str, classpath: str, count: int, seed: str) -> int:
    common = [Case("java", line, "<$0>", COMMON_TEXTS) for line in (HERE / "common.txt").read_text().splitlines()]
    generated = [Generator(f"{seed}/{index}", dialect).case() for dialect in ["java", "re2"] for index in range(count)]
    cases = common + generated
    originals = verdicts(["java", "-XX:TieredStopAtLevel=1", "-cp", classpath, str(HERE / "Judge.java")], cases)

    failures = []
    valid: Counter[str] = Counter()
    refusals: Counter[tuple[str, str]] = Counter()
    for index, (case, theirs, ours) in enumerate(zip(cases, originals, verdicts([program], cases), strict=True)):
        valid[case.dialect] += theirs != "refused"
        if ours.startswith("refused") and theirs != "refused":
            refusals[case.dialect, re.sub(r"\d+", "N", ours)] += 1
        problem = ours if index < len(common) and ours.startswith("refused") else difference(case, theirs, ours)
        if problem:
            failures.append(f"{case.dialect} {case.pattern!a}: {problem}")

    for (dialect, message), times in refusals.most_common(15):
        print(f"{times:6} {dialect} {message}")
    for dialect, total in valid.items():
        accepted = total - sum(times for (refuser, _), times in refusals.items() if refuser == dialect)
        print(f"{dialect}: {accepted} of {total} valid patterns are accepted")
        if accepted < total * ACCEPTED_SHARE_MIN:
            failures.append(f"{dialect}: too many patterns are refused")

    for failure in sorted(failures, key=len)[:30]:
        print(failure)
    print(f"{len(failures)} failures. Replay: tests/compat/java-regex/run {count} {seed}")
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1], sys.argv[2], int(sys.argv[3]), sys.argv[4]))
