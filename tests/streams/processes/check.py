"""check.py BOOTSTRAP FOLDER CHECK..."""

import itertools
import os
import random
import shutil
import subprocess
import sys
import threading
import time
from collections import Counter
from contextlib import ExitStack
from pathlib import Path

from harness import wait_for
from instances import PATIENCE_S, Instance, highwater, workload

BOOTSTRAP, FOLDER = sys.argv[1], Path(sys.argv[2])
EXAMPLES = {
    "word_count": 'high: 1\nwater: 1\nlow: 1\nwater: 2\nthe store has [("high", 1), ("low", 1), ("water", 2)]\n',
    "fraud": "card bo: 4 payments of 50200 cents in five minutes\n",
    "orders": "order 1: a kayak for Ana in Porto\norder 2: a paddle for Ana in Porto\n",
    "trucks": "red: 0.5 km in 1000 ms\nblue: 1 km in 1000 ms\nred: 1.5 km in 1000 ms\n",
}


class Words:
    """The application that counts words, with its topics."""

    def __init__(self, stack, name):
        self.stack, self.name, self.expected, self.numbers = stack, name, Counter(), itertools.count()
        self.keys = {"bootstrap.servers": BOOTSTRAP, "application.id": name, "session.timeout.ms": 6000,
                     "state.flush.interval.ms": 500}
        highwater(BOOTSTRAP, "topic", "create", f"{name}-in", "--partitions", 3)

    def start(self, keys=None):
        folder = FOLDER / f"{self.name}-{next(self.numbers)}"
        return self.stack.enter_context(Instance(folder, ["run", "words"], self.keys | (keys or {})))

    def write(self, count=300):
        lines = [[f"w{random.randrange(2000)}" for _ in range(5)] for _ in range(count)]
        text = "".join(f"{random.random()}:{' '.join(line)}\n" for line in lines)
        highwater(BOOTSTRAP, "produce", f"{self.name}-in", "--key-separator", ":", text=text.encode())
        self.expected.update(word for line in lines for word in line)

    def read(self, topic="out", form=r"%k %v\n"):
        if f"{self.name}-{topic}" not in highwater(BOOTSTRAP, "topic", "list").split():
            return []
        return highwater(BOOTSTRAP, "consume", f"{self.name}-{topic}", "--from", "earliest", "--exit-at-end",
                         "--read-committed", "--format", form).splitlines()

    def expect_exact_counts(self):
        """Each word must have been counted from 1 up to its count, without a gap or a repetition."""
        wait_for(lambda: f"{self.expected.total()} counts, but {len(self.read())}",
                 lambda: len(self.read()) >= self.expected.total(), PATIENCE_S)
        found = Counter()
        for word, count in map(str.split, self.read()):
            found[word] += 1
            assert int(count) == found[word], f"count {found[word]} of {word} is {count}"
        assert found == self.expected


def examples(_):
    for name, expected in EXAMPLES.items():
        command = [f"{os.environ['EXAMPLES']}/{name}", BOOTSTRAP, os.environ["REGISTRY"]]
        output = subprocess.run(command, stdout=subprocess.PIPE, text=True, timeout=90, check=True).stdout
        assert output.endswith(expected), output


def clients(_):
    keys = [f"bootstrap.servers={BOOTSTRAP}", f"schema.registry.url={os.environ['REGISTRY']}"]
    subprocess.run(workload("clients", *keys), timeout=120, check=True)


def kills(stack):
    def write():
        while not is_done.wait(0.05):
            words.write(100)

    words, is_done = Words(stack, "kills"), threading.Event()
    words.keys |= {"num.standby.replicas": 1, "application.server.secret": "shared"}
    instances = [words.start({"num.stream.threads": threads}) for threads in (1, 1, 2)]
    (writer := threading.Thread(target=write)).start()
    try:
        for instance in instances:
            wait_for("commits", lambda it=instance: it.metric("commits_total") > 5, PATIENCE_S, interval=0.05)
            instance.kill()
            instance.start()
        wait_for("commits", lambda: instances[-1].metric("commits_total") > 5, PATIENCE_S, interval=0.05)
    finally:
        is_done.set()
        writer.join()
    words.expect_exact_counts()
    keys = words.keys | {"state.dir": FOLDER / "asker", "application.server": "127.0.0.1:0"}
    asked = [word for word, _ in words.expected.most_common(20)]
    answers = subprocess.run(workload("query", *asked, *(f"{key}={value}" for key, value in keys.items())), check=True,
                             capture_output=True, text=True, timeout=90).stdout.splitlines()
    assert answers == [*(f"{word} {words.expected[word]}" for word in asked), f"all {words.expected.total()}"], answers
    for instance in instances:
        instance.stop()
    print(f"streams: {words.expected.total()} words were counted exactly across three kills")


def poison(stack):
    """One record is no text, and one has a word that is too large for a changelog."""
    words = Words(stack, "poison")
    words.write()
    highwater(BOOTSTRAP, "produce", "poison-in", text=b"no \xff text\nfirst " + b"x" * 1_010_000 + b"\n")
    words.write()
    words.start({"processing.exception.handler": "skip"}).expect_failure("of poison-in-", "the value", "utf-8")
    skipping = words.start({"deserialization.exception.handler": "skip"})
    skipping.expect_failure("of poison-in-", "exceeds max.record.bytes")
    instance = words.start({"deserialization.exception.handler": "dead-letter",
                            "processing.exception.handler": "dead-letter",
                            "errors.dead.letter.queue.topic.name": "poison-letters"})
    words.expect_exact_counts()
    wait_for("dead letters", lambda: instance.metric("idle") and words.read("letters"), PATIENCE_S)


def future_record(stack):
    highwater(BOOTSTRAP, "topic", "create", "future-in", "--partitions", 1)
    subprocess.run(workload("load", "future-in", "view", 0, 10, 3, f"bootstrap.servers={BOOTSTRAP}"), check=True)
    highwater(BOOTSTRAP, "topic", "alter", "future-in", "--config", f"message.timestamp.after.max.ms={2**63 - 1}")
    subprocess.run(workload("load", "future-in", "view", 10**14, 1, 3, f"bootstrap.servers={BOOTSTRAP}"), check=True)
    keys = {"bootstrap.servers": BOOTSTRAP, "application.id": "future"}
    instance = stack.enter_context(Instance(FOLDER / "future", ["run", "windows"], keys))
    instance.expect_failure("offset 10 of future-in-0", "in the future", "timestamp.after.max.ms")


def changed_topology(stack):
    words = Words(stack, "changed")
    words.write()
    instance = words.start()
    words.expect_exact_counts()
    words.start({"state.dir": instance.keys["state.dir"]}).expect_failure("another process uses it")
    instance.stop()
    words.start({"store": "renamed"}).expect_failure("changed-counts-changelog", "would be orphaned")
    highwater(BOOTSTRAP, "group", "delete", "changed")
    words.start().expect_failure("store counts has state", "no committed offsets")


def lost_state(stack):
    def damage(state):
        for file in state.glob("**/*.state"):
            file.write_bytes(file.read_bytes().replace(b"w1", b"w2"))

    def truncate(state):
        for file in state.glob("**/*.state"):
            os.truncate(file, 10_000)

    words = Words(stack, "lost")
    words.write(2000)
    instance = words.start()
    for harm in (damage, truncate, shutil.rmtree):
        words.expect_exact_counts()
        instance.stop()
        harm(instance.keys["state.dir"])
        words.write(2000)
        instance.start()
        words.expect_exact_counts()
        assert instance.metric("restored_records_total")
        assert harm is shutil.rmtree or instance.metric("rebuilds_total")


def full_disk(stack):
    words, small = Words(stack, "full"), FOLDER / "small"
    small.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=8m", "tmpfs", small], check=True)
    stack.callback(subprocess.run, ["umount", small], check=True)
    words.write()
    instance = words.start({"state.dir": small / "state"})
    words.expect_exact_counts()
    subprocess.run(["dd", "if=/dev/zero", f"of={small}/filler"], stderr=subprocess.DEVNULL, check=False)
    words.write(5000)
    instance.expect_failure("cannot use state.dir", "No space left")
    (small / "filler").unlink()
    instance.start()
    words.expect_exact_counts()


def deleted_topics(stack):
    words = Words(stack, "deleted")
    words.write()
    instance = words.start()
    words.expect_exact_counts()
    instance.stop()
    highwater(BOOTSTRAP, "topic", "delete", "deleted-counts-changelog")
    instance.start()
    instance.expect_failure("deleted-counts-changelog was deleted with the state of store counts")
    words = Words(stack, "gone")
    instance = words.start()
    wait_for("readiness", lambda: instance.metric("ready"), PATIENCE_S)
    highwater(BOOTSTRAP, "topic", "delete", "gone-in")
    instance.expect_failure("topic gone-in was deleted")


def new_partitions(stack):
    def grow(name):
        highwater(BOOTSTRAP, "topic", "alter", f"{name}-in", "--partitions", 5)

    words = Words(stack, "copy")
    instance = stack.enter_context(Instance(FOLDER / "copy", ["run", "copy"], words.keys))
    words.write()
    wait_for("copies", lambda: len(words.read()) == 300, PATIENCE_S)
    grow("copy")
    words.write()
    wait_for("copies", lambda: instance.metric("running_tasks") == 5 and len(words.read()) == 600, PATIENCE_S)
    words = Words(stack, "fixed")
    keys = words.keys | {"deserialization.exception.handler": "skip"}
    instance = stack.enter_context(Instance(FOLDER / "fixed", ["run", "table"], keys))
    wait_for("readiness", lambda: instance.metric("ready"), PATIENCE_S)
    grow("fixed")
    instance.expect_failure("fixed-last-changelog has 3 partitions and needs 5")


def main():
    for name in sys.argv[3:]:
        start = time.monotonic()
        with ExitStack() as stack:
            globals()[name](stack)
        print(f"streams: {name} passed in {time.monotonic() - start:.0f} s", flush=True)


if __name__ == "__main__":
    main()
