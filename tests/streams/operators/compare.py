"""compare.py PROGRAM CASES SEED [OPERATOR...]

A case is a line: the operator, three numbers (a size, an advance or a second size, and a grace period), and records as
TOPIC,KEY,VALUE,TIMESTAMP with `-` for null. A result is a line with the output after each record, separated by `|`."""

import os
import random
import subprocess
import sys
import tempfile
from collections import Counter

ONE_INPUT = """filter map flat_map split repartition computed to_table table_filter table_map count reduce aggregate
regroup regroup_reduce tumbling tumbling_reduce hopping sliding session hopping_final sliding_final session_final
key_value_store window_store session_store versioned_store""".split()
TWO_INPUTS = """merge cogroup stream_inner stream_left stream_outer lookup_inner lookup_left lookup_versioned
global_inner global_left table_inner table_left table_outer table_chain foreign_inner foreign_left""".split()
# The differences of docs/streams/from-java.md that the cases avoid, since each changes all later output.
# Java's closing of unmatched records depends on which side's records are waiting, if the window is not symmetric.
SYMMETRIC = {"stream_outer"}
# Java merges a late record into a session that has closed and was emitted.
PUNCTUAL = {"session_final"}
# Java remembers a later time than that of its oldest unmatched record, and then emits that record late.
UNMATCHED, LATE = {"stream_left", "stream_outer"}, "are equal until Java is late"
# Java emits an unmatched record on arrival if its window has ended, although a partner may come in the grace period.
EARLY = "are equal until Java ignores the grace period"
# Java's versioned store loses a deletion that has replaced a value of the same timestamp, when an older value follows.
UNDELETED = "are equal until Java loses a deletion"
# These changelogs have other keys than Java's.
OWN_LAYOUT = ("shared-join-store", "-open-")
# Java's changelogs of these have records that their stores have refused as expired.
LOGS_EXPIRED = {"window_store", "session_store", "stream_inner", "stream_left", "stream_outer"}
# The entries of these have no timestamp, so that of a changelog record means nothing.
UNSTAMPED = {"key_value_store", "session", "session_final"}


def case(operator):
    size, grace = random.randint(1, 12), random.choice([0, 0, 1, 3, 10])
    second = size if operator in SYMMETRIC else random.randint(1, size)
    time, records = random.choice([0, 0, 30]), []
    for number in range(random.randint(5, 25)):
        time += random.choice([0, 0, 1, 1, 2, 3, 5, 8, 20])
        lateness = random.choice([0, 0, 0, 0, 1, 2, 5, 12, 30])
        lateness = min(lateness, grace) if operator in PUNCTUAL else lateness
        topic = random.choice("ab") if operator in TWO_INPUTS else "a"
        key = random.choice(["x", "x", "x", "y", "y", "z", "z", "-"])
        value = random.choice([f"{letter}{number}" for letter in "xxyyzn"] + ["x", "-"])
        records.append(f"{topic},{key},{value},{max(time - lateness, 0)}")
    return f"{operator} {size} {second} {grace} {' '.join(records)}"


def results(command, cases):
    done = subprocess.run(command, input="\n".join(cases) + "\n", text=True, stdout=subprocess.PIPE, check=True)
    return done.stdout.splitlines()


def steps(operator, result):
    """For each input record, the records of each topic, and what is left of those of each changelog."""
    present = set()
    for step in result.split("|"):
        topics, changelogs = {}, {}
        for topic, key, value, time in (record.split(",") for record in step.split()):
            if not topic.endswith("-changelog"):
                topics.setdefault(topic, []).append((key, value, time))
            elif not any(word in topic for word in OWN_LAYOUT) and "versioned" not in operator:
                is_join = topic.endswith("join-store-changelog")
                changelogs[topic, key[:-8] if is_join else key] = (value, None if operator in UNSTAMPED else time)
        if operator == "repartition":
            topics = {topic: kept for topic, sent in topics.items() if (kept := [it for it in sent if it[0] != "-"])}
        if operator == "foreign_inner":
            # Java responds to fewer subscriptions, and emits tombstones for rows that were not there.
            outputs = [it for it in topics.get("out", []) if it[1] != "-" or it[0] in present]
            present = (present | {key for key, *_ in outputs}) - {key for key, value, _ in outputs if value == "-"}
            topics = {"out": outputs}
            changelogs = {at: it for at, it in changelogs.items() if "subscription" not in at[0]}
        yield topics, {at: row for at, row in changelogs.items() if row[0] != "-"}


def is_java_late(theirs, own):
    """Whether the only difference is unmatched records that Java has yet to emit. A partner may come for them still."""
    more = [it for it in own if it not in theirs]
    return more and all(b"null" in bytes.fromhex(it[1]) for it in more) and theirs == [it for it in own if it in theirs]


def is_java_early(words, theirs, own):
    """Whether the only difference is the last record without a partner, which is in its grace period."""
    _, _, reach, grace, *records = words
    times = [int(record.split(",")[3]) for record in records]
    more = [it for it in theirs if it not in own]
    is_in_grace = 0 < max(times) - times[-1] - int(reach) <= int(grace)
    return is_in_grace and len(more) == 1 and b"null" in bytes.fromhex(more[0][1]) and len(own) == len(theirs) - 1


def has_java_lost_deletion(records, own):
    """Whether the last record looks up a key whose version is such a deletion, and we have found nothing."""
    *earlier, (_, key, _, time) = (record.split(",") for record in records)
    versions = [(int(at), value) for topic, other, value, at in earlier if (topic, other) == ("b", key)]
    newest = max((at for at, _ in versions if at <= int(time)), default=None)
    values = [value for at, value in versions if at == newest]
    is_replaced = len(values) > 1 and values[-1] == "-"
    return is_replaced and versions[-1][0] < newest and all(b"null" in bytes.fromhex(it[1]) for it in own)


def difference(line, java, ours):
    words = line.split()
    for number, (theirs, own) in enumerate(zip(steps(words[0], java), steps(words[0], ours), strict=True)):
        is_logged = own[1].items() <= theirs[1].items() if words[0] in LOGS_EXPIRED else own[1] == theirs[1]
        if words[0] in UNMATCHED and is_logged and is_java_late(theirs[0].get("out", []), own[0].get("out", [])):
            return LATE
        if theirs[0] != own[0] or not is_logged:
            outputs = theirs[0].get("out", []), own[0].get("out", [])
            if words[0] in UNMATCHED and is_logged and is_java_early(words[:5 + number], *outputs):
                return EARLY
            if words[0] == "lookup_versioned" and has_java_lost_deletion(words[4:5 + number], own[0].get("out", [])):
                return UNDELETED
            return f"{' '.join(words[:5 + number])}\n  Java {theirs}\n  ours {own}"
    return None


def main(program, count, seed, operators):
    random.seed(seed)
    cases = [case(operator) for operator in operators or ONE_INPUT + TWO_INPUTS for _ in range(count)]
    with tempfile.TemporaryDirectory(dir="/dev/shm") as state:
        judge = ["java", "-XX:+UseSerialGC", "-Xmx1g", "-cp", os.environ["STREAMS_CLASSPATH"], "Judge.java", state]
        compared = list(zip(cases, results(judge, cases), results([program], cases), strict=True))
    records, known, found = Counter(), Counter(), {}
    for line, java, ours in compared:
        operator = line.split()[0]
        records[operator] += java.count("out,")
        if (text := difference(line, java, ours)) in (LATE, EARLY, UNDELETED):
            known[operator, text] += 1
        elif text:
            found.setdefault(operator, []).append(text)
    for operator, outputs in records.items():
        different = found.get(operator, [])
        print(f"{operator:18} {count} cases, {outputs} output records, {len(different)} cases differ"
              + "".join(f", {number} {why}" for (name, why), number in known.items() if name == operator))
        print(*sorted(different, key=len)[:2], sep="\n", end="\n" if different else "")
    replay = f"replay with: tests/run streams-operators {count} {seed} {' '.join(operators)}"
    assert all(records.values()) and not found, replay


if __name__ == "__main__":
    main(sys.argv[1], int(sys.argv[2]), int(sys.argv[3]), sys.argv[4:])
