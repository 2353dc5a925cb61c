"""mixed.py OLD: a new instance waits while an old one is in its group, whichever of them has joined first."""

import os
import sys
from collections import Counter
from contextlib import ExitStack

import scenario
from harness import Broker, wait_for
from instances import Instance, highwater

EXAMPLES = {"old": f"{sys.argv[1]}/examples", "new": os.environ["EXAMPLES"]}


def check(broker: Broker, stack: ExitStack, leader: str, follower: str) -> None:
    def start(version: str) -> Instance:
        os.environ["EXAMPLES"] = EXAMPLES[version]
        keys = {"bootstrap.servers": broker.bootstrap, "application.id": leader, "num.stream.threads": 2}
        return stack.enter_context(Instance(broker.dir / f"{leader}-{version}", ["run", "words"], keys))

    def count_to(count: int) -> None:
        highwater(broker.bootstrap, "produce", f"{leader}-in", text=b"high water\n")
        counts = Counter({b"high": count, b"water": count})
        scenario.expect_counts(broker, f"{leader}-out", counts, lambda n: b"%d" % n)

    highwater(broker.bootstrap, "topic", "create", f"{leader}-in", "--partitions", 2)
    instances = {leader: start(leader)}
    count_to(1)

    instances[follower] = start(follower)
    old, new = instances["old"], instances["new"]
    wait_for("all tasks on the old instance", lambda: "older version" in new.log() and old.metric("running_tasks") == 4)
    count_to(2)
    assert new.metric("running_tasks") == 0
    wait_for("readiness beside the old instance", lambda: new.metric("ready") == 2)

    old.stop()
    count_to(3)
    wait_for("readiness", lambda: new.metric("ready") == 2)
    print(f"upgrade: the new instance has waited, with the {leader} one first in the group")


def main() -> None:
    with Broker("metrics.listener=") as broker, ExitStack() as stack:
        check(broker, stack, "old", "new")
        check(broker, stack, "new", "old")


if __name__ == "__main__":
    main()
