"""compare.py OUR_PROGRAM JARS COUNT SEED: gives the same cases to both sides, and fails on any silent difference."""

import collections
import functools
import random
import re
import subprocess
import sys
from typing import NamedTuple

import generate
from generate import FORMATTER, JODA, SIMPLE

# Why we may refuse a pattern that Java takes.
REFUSALS = ["version of Java", "does not pad", "year of the week", "h or K", "without a full date", "is ambiguous",
            "cannot parse what it prints", "no field", "field " + "S" * 16]
# The manual lists the zones whose names we read.
READABLE = {
    "UTC", "Africa/Abidjan", "America/Los_Angeles", "America/Denver", "America/Chicago", "America/New_York",
    "America/Halifax", "America/Juneau", "Pacific/Honolulu", "Europe/Paris", "Europe/Bucharest",
    "Africa/Johannesburg", "Asia/Hong_Kong", "Asia/Seoul", "Asia/Tokyo", "Australia/Sydney", "Pacific/Auckland",
}
# We must print the names of these. For any other zone we print Java's, or fail.
NAMED = READABLE | {"GMT", "Etc/GMT+5", "Europe/Berlin", "Asia/Kolkata", "Asia/Shanghai", *generate.OFFSET_ZONES}
# Since 1984, none of the readable zones has had another offset.
STABLE_SINCE_MS = 441_763_200_000
CHRIST_MS = -62_135_769_600_000


class Case(NamedTuple):
    dialect: str
    purpose: str
    pattern: str
    zone: str
    input: str
    is_common: bool = False


def outcomes(command, cases):
    lines = "".join("\x1f".join(case[:5]) + "\n" for case in cases).encode()
    output = subprocess.run(command, input=lines, stdout=subprocess.PIPE, check=True).stdout
    return output.decode().split("\n")[:-1]


def java_command() -> list[str]:
    return ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", sys.argv[2], "Judge.java"]


@functools.cache
def java_zones() -> dict[str, list[str]]:
    """The names of every zone, by its id."""
    lines = subprocess.check_output([*java_command(), "zones"], text=True).splitlines()
    return {zone: names for zone, *names in (line.split("|") for line in sorted(lines))}


def printing_cases(count):
    dialects = random.choices([FORMATTER, SIMPLE, JODA], [6, 3, 1], k=count)
    patterns = [(dialect, generate.pattern(dialect)) for dialect in dialects]
    cases = []
    for dialect, common in generate.COMMON.items():
        for pattern in common:
            patterns += [(dialect, pattern)] * 3
            for zone in ["UTC", "America/New_York", "Europe/Berlin"]:
                cases.append(Case(dialect, "print", pattern, zone, str(generate.recent_instant()), is_common=True))
    for dialect, pattern in patterns:
        cases += [Case(dialect, "print", pattern, generate.zone(dialect), str(generate.instant())) for _ in range(4)]
    return cases


def printing_only_cases():
    """Patterns that give no instant, and the names of every zone in winter, in summer and at some time."""
    cases = [Case(FORMATTER, "print", pattern, "UTC", "0", is_common=True) for pattern in generate.COMMON_IN_PRINT]
    for zone in java_zones():
        for instant in ["1610000000000", "1626000000000", str(generate.recent_instant())]:
            cases += [Case(dialect, "print", "z zzzz", zone, instant, zone in NAMED) for dialect in generate.COMMON]
    return cases


def parsing_cases(java, printing):
    """Java's texts as they are, and damaged. Another zone than the printing one puts some into gaps and overlaps."""
    printing = [case for case in printing if case.dialect != JODA]
    shortened = [case._replace(pattern=generate.without_a_section(case.pattern)) for case in printing]
    cases = []
    for case, outcome in zip(printing, outcomes(java, shortened), strict=True):
        text = outcome[3:] if outcome.startswith("ok ") else "2020"
        cases.append(case._replace(purpose="parse", input=text))
        for other in [text, generate.damage(text), generate.damage(text), generate.damage(generate.damage(text))]:
            cases.append(Case(case.dialect, "parse", case.pattern, generate.zone(case.dialect), other))
    return cases


@functools.cache
def unreadable_names():
    readable = {name for zone in READABLE for name in java_zones()[zone]}
    every = {name for names in java_zones().values() for name in names}
    # Java also reads names without a season, such as PT, and Honolulu's for a summer time that it does not have.
    others = every - readable | {re.sub("[SD]T$", "T", name) for name in every} - readable | {"HDT"}
    return re.compile("|".join(map(re.escape, others)), re.IGNORECASE)


def why_we_fail(case, java_ms, error):
    """The documented reason for which we reject a text that Java reads."""
    letters = re.sub("'[^']*'", " ", case.pattern)
    reads_names = re.search("z" if case.dialect == FORMATTER else "[zZ]", letters)
    if reads_names and unreadable_names().search(case.input):
        return "another name of a zone"
    if case.dialect == FORMATTER:
        if "out of range" in error and "d" in letters and re.search("29|3[01]", case.input):
            return "a day that its month lacks"
        if "out of range" in error and "w" in letters and re.search("5[34]", case.input):
            return "a week that its year lacks"
        if len(re.findall("E+|e+|c+", letters)) > 1 or (re.search("[ahK]", letters) and re.search("[Hk]", letters)):
            return "two hours or days of the week that differ"
        return "AM or PM without an hour" if "[" in letters and "a" in letters else None
    if reads_names and case.zone not in NAMED and re.search("[A-Z]T|time", case.input, re.IGNORECASE):
        return "a name that the pattern's zone may have too"
    if reads_names and case.zone == "Asia/Shanghai" and "CDT" in case.input.upper():
        return "the name of a summer time that the pattern's zone no longer has"
    if reads_names and java_ms < STABLE_SINCE_MS and re.search("[A-Z]T|time", case.input, re.IGNORECASE):
        return "the name of a zone that had another offset"
    if re.search(r"\dE-?\d|٢|\d{8}", case.input):
        return "an exponent, a digit of another script, or a number that overflows"
    if reads_names and re.search("[ \t]GMT[+-]", case.input, re.IGNORECASE):
        return "an offset after GMT that Java ignores"
    if "1582" in error:
        return "fields that carry across the change of calendars"
    if "Y" in letters and re.search("[Gy]", letters):
        return "the year of a week before Christ"
    if len(re.findall("z+|Z+|X+", letters)) > 1:
        return "two offsets that differ"
    return "a day of the week beyond 1 to 7" if "u" in letters else None


def differing_data(case, java):
    """Where the results differ because the two sides have other facts."""
    if case[:2] == (SIMPLE, "print") and "Y" in case.pattern and int(case.input) < CHRIST_MS:
        return "other data: before Christ, Java's year of a week contradicts its week"
    is_old = case.purpose == "parse" and java.startswith("ok ") and int(java[3:]) < STABLE_SINCE_MS
    if is_old and case.dialect == FORMATTER and re.search("CET|EET|WET|EST5EDT", case.input, re.IGNORECASE):
        return "other data: builds of the database give these ids different histories"
    return None


def verdict(case, java, ours):
    """How the outcomes relate, or None if they must not differ so."""
    java_kind, our_kind = java.split(" ")[0], ours.split(" ")[0]
    if our_kind == "ok":
        return "same result" if java == ours else differing_data(case, java)
    if case.is_common and (our_kind == "refused" or java_kind == "ok"):
        return None
    if java_kind == "refused":
        return "both refuse" if our_kind == "refused" else None
    if java_kind == "failed":
        return "both fail"
    if our_kind == "refused":
        return next((f"we refuse: {reason}" for reason in REFUSALS if reason in ours), None)
    if case.purpose == "print":
        is_unnamed = case.zone not in NAMED and "cannot print the name" in ours
        return "we fail: the name of an uncommon zone" if is_unnamed else None
    reason = why_we_fail(case, int(java[3:]), ours)
    return reason and f"we fail: {reason}"


def main():
    program, _, count, seed = sys.argv[1:]
    random.seed(int(seed))
    java = java_command()
    printing = printing_cases(int(count))
    cases = printing + printing_only_cases() + parsing_cases(java, printing)

    tally = collections.Counter()
    differences = []
    for case, theirs, ours in zip(cases, outcomes(java, cases), outcomes([program], cases), strict=True):
        found = verdict(case, theirs, ours)
        tally[case.dialect, case.purpose, found or "DIFFERENT"] += 1
        if not found:
            differences.append(f"{case[:5]}\n  Java: {theirs:.200}\n  ours: {ours:.200}")

    for (dialect, purpose, found), times in sorted(tally.items()):
        print(f"{times:7} {dialect} {purpose}: {found}")
    if differences:
        print(*sorted(differences, key=len)[:70], sep="\n")
        sys.exit(f"{len(differences)} of {len(cases)} cases differ. Replay: tests/run date-patterns {count} {seed}")

    # A generator whose cases all fail would prove nothing.
    agreed = sum(times for (_, _, found), times in tally.items() if found == "same result")
    assert agreed > len(cases) / 3, f"only {agreed} of {len(cases)} cases have a result"


if __name__ == "__main__":
    main()
