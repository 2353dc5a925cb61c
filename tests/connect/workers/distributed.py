"""Three workers with default settings share six sources while one joins and one is killed."""

import json
import time
from collections import Counter
from contextlib import ExitStack

from harness import Broker, wait_for
from servers import Worker, wait_for_messages

NAMES = [f"source-{number}" for number in range(6)]
FAILOVER_SECONDS_MAX = 15


def owners(worker, live):
    """By connector the worker of its task, if all tasks run and are spread evenly over `live`."""
    statuses = worker.call("GET", "/connectors?expand=status")
    found = {name: task["worker_id"] for name, it in statuses.items() for task in it["status"]["tasks"]
             if task["state"] == "RUNNING"}
    return Counter(found.values()) == {it.id: len(NAMES) // len(live) for it in live} and found


def wait_for_owners(live):
    return wait_for(lambda: f"even share in {live[0].call('GET', '/connectors?expand=status')}",
                    lambda: owners(live[0], live))


def starts(workers):
    """By connector, how often its task has been started."""
    logs = "".join(worker.log() for worker in workers)
    counts = {name: logs.count(f"task {name}-0 is running") for name in NAMES}
    assert all(counts.values()), logs
    return counts


class Input:
    """The file that all sources read."""

    def __init__(self, broker):
        self.broker = broker
        self.path = broker.dir / "input.txt"
        self.lines = []

    def copy_more_lines(self):
        """Extends the input, and checks that every topic then has each line once."""
        self.lines += [f"line {len(self.lines) + number}" for number in range(100)]
        with open(self.path, "a") as file:
            file.writelines(f"{line}\n" for line in self.lines[-100:])
        for name in NAMES:
            messages = wait_for_messages(self.broker.bootstrap, name, len(self.lines))
            assert [json.loads(message.value())["payload"] for message in messages] == self.lines, name


def check_moves(source, before, workers, live, expected):
    """Only `expected` tasks have a new owner, and only they were restarted. Returns the new owners and starts."""
    source.copy_more_lines()
    after = wait_for_owners(live), starts(workers)
    moved, restarted = ({name for name in NAMES if before[part][name] != after[part][name]} for part in (0, 1))
    assert len(moved) == expected and restarted == moved, (before, after)
    return after


def main():
    with Broker() as broker, ExitStack() as stack:
        source = Input(broker)

        def start():
            return stack.enter_context(Worker(broker.bootstrap, {"connect.allowed.paths": broker.dir}))
        workers = [start(), start()]
        for index, name in enumerate(NAMES):
            workers[index % 2].put(name, {"connector.class": "FileStreamSource", "topic": name,
                                          "file": str(source.path)})
        wait_for_owners(workers)
        source.copy_more_lines()
        state = wait_for_owners(workers), starts(workers)

        workers.append(start())
        wait_for_owners(workers)
        state = check_moves(source, state, workers, workers, 2)
        print("a third worker took 2 of 6 tasks; the other 4 were not restarted")

        killed_at = time.monotonic()
        workers[0].kill()
        wait_for_owners(workers[1:])
        seconds = time.monotonic() - killed_at
        check_moves(source, state, workers, workers[1:], 2)
        print(f"the 2 tasks of a killed worker ran elsewhere after {seconds:.1f} s; the other 4 were not restarted")
        assert seconds <= FAILOVER_SECONDS_MAX


if __name__ == "__main__":
    main()
