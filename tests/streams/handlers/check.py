"""Slow operators and rejected records: check.py BOOTSTRAP FOLDER [CASE...]. A record's key is its offset."""

import re
import sys
import time
import urllib.error
import urllib.request
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness import wait_for
from instances import PATIENCE_S, Instance, highwater

BOOTSTRAP = sys.argv[1]
FOLDER = Path(sys.argv[2])
CASES: dict[str, Callable[[str], None]] = {}
SHORT_TIMEOUTS = {"session.timeout.ms": "6000", "transaction.timeout.ms": "3000", "task.stall.timeout.ms": "2000"}


class Scripted(Instance):
    """An instance of scripted.rs that writes dead letters to NAME-letters."""

    program = "streams-scripted"

    def __init__(self, name: str, mode: str = "script", keys: dict[str, str] | None = None, number: int = 0) -> None:
        usual = {
            "bootstrap.servers": BOOTSTRAP,
            "application.id": name,
            "processing.exception.handler": "dead-letter",
            "errors.dead.letter.queue.topic.name": f"{name}-letters",
        }
        super().__init__(FOLDER / f"{name}-{number}", [mode], usual | (keys or {}))

    def finish(self) -> None:
        wait_for("end of the input", lambda: self.process.poll() is not None or self.metric("idle"), PATIENCE_S)
        assert self.process.poll() is None

    def seconds_stalled(self) -> int:
        try:
            urllib.request.urlopen(f"http://{self.address}/ready", timeout=30).close()
        except urllib.error.HTTPError as error:
            found = re.search(r"task 0_0 has made no progress for (\d+) s", error.read().decode())
            return int(found[1]) if found else 0
        except OSError:
            pass
        return 0


def case(check: Callable[[str], None]) -> Callable[[str], None]:
    CASES[check.__name__] = check
    return check


def create(topic: str, *configs: str) -> None:
    highwater(BOOTSTRAP, "topic", "create", topic, "--partitions", 1, *(f"--config={config}" for config in configs))


def prepare(name: str, values: list[str], *output_configs: str) -> None:
    create(f"{name}-in")
    create(f"{name}-out", *output_configs)
    text = "".join(f"{offset}:{value}\n" for offset, value in enumerate(values))
    highwater(BOOTSTRAP, "produce", f"{name}-in", "--key-separator", ":", text=text.encode())


def offsets(topic: str) -> list[int]:
    keys = highwater(BOOTSTRAP, "consume", topic, "--read-committed", "--exit-at-end", "--format", r"%k\n")
    return [int(key) for key in keys.split()]


def expect_letters(name: str, instance: Scripted, values: list[str], good: str) -> None:
    """Exactly the records other than `good` become dead letters, and each is counted once."""
    with instance:
        instance.finish()
        bad = [offset for offset, value in enumerate(values) if value != good]
        assert offsets(f"{name}-out") == [offset for offset, value in enumerate(values) if value == good]
        assert offsets(f"{name}-letters") == bad
        assert instance.metric("dropped_records_total") == len(bad)


@case
def long_call(name: str) -> None:
    """It begins within an open transaction, and lasts for several sessions."""
    gate = FOLDER / f"{name}-gate"
    prepare(name, ["ok"] * 2500 + [f"await {gate}", "sleep 7000", "ok"])
    with Scripted(name, keys=SHORT_TIMEOUTS) as instance:
        wait_for("stall", lambda: instance.seconds_stalled() >= 15, PATIENCE_S)
        assert instance.metric("stalled_tasks") == 1
        assert "blocks the thread" in instance.log()

        gate.touch()
        instance.finish()
        assert offsets(f"{name}-out") == list(range(2503))
        assert instance.metric("aborts_total") <= 1
        assert "has lost its tasks" not in instance.log()


@case
def endless_call(name: str) -> None:
    prepare(name, [f"await {FOLDER}/never"])
    with Scripted(name, keys=SHORT_TIMEOUTS | {"max.poll.interval.ms": "3000"}) as first:
        wait_for("stall", first.seconds_stalled, PATIENCE_S)
        with Scripted(name, keys=SHORT_TIMEOUTS, number=1) as second:
            wait_for("new owner", lambda: "tasks [0_0]" in second.log(), PATIENCE_S)
            assert "beyond max.poll.interval.ms" in first.log()


@case
def lookups(name: str) -> None:
    prepare(name, [str(offset * 7 % 40) for offset in range(2000)])
    with Scripted(name, "lookup", SHORT_TIMEOUTS) as instance:
        for end in [instance.kill, instance.stop]:
            wait_for("commits", lambda: instance.metric("commits_total") >= 3 or instance.metric("idle"), PATIENCE_S,
                     interval=0.05)
            end()
            instance.start()
        instance.finish()
        assert offsets(f"{name}-out") == list(range(2000))


@case
def topic_limits(name: str) -> None:
    values = ["bytes 300"] * 3000 + ["keyless", "bytes 300", "ahead 7200000", "bytes 30000"] * 300
    prepare(name, values, "cleanup.policy=compact", "max.message.bytes=20000")
    expect_letters(name, Scripted(name), values, "bytes 300")


@case
def schema_validation(name: str) -> None:
    """Only null passes. Some results differ in each attempt."""
    values = (["null"] * 100 + ["text", "unique", "unique"]) * 3
    prepare(name, values, "confluent.value.schema.validation=true")
    expect_letters(name, Scripted(name), values, "null")


@case
def missing_topics(name: str) -> None:
    values = [f"{name}-out", "absent-1", "absent-2", "__consumer_offsets"] * 50
    prepare(name, values)
    expect_letters(name, Scripted(name, "route"), values, f"{name}-out")


@case
def changelog_limit(name: str) -> None:
    values = ["small", "x" * 9000, "small", "x" * 8000]
    prepare(name, values)
    expect_letters(name, Scripted(name, "store", {"topic.max.message.bytes": "5000"}), values, "small")


@case
def large_letter(name: str) -> None:
    values = ["fail " + "x" * 9000, "fail", "ok"]
    prepare(name, values)
    create(f"{name}-letters", "max.message.bytes=5000")
    expect_letters(name, Scripted(name), values, "ok")


@case
def unwritable_letter(name: str) -> None:
    prepare(name, ["fail", "ok"])
    create(f"{name}-letters", "confluent.value.schema.validation=true")
    with Scripted(name) as instance:
        instance.expect_failure(f"offset 0 of {name}-in-0", "dead letter cannot be written")
        assert offsets(f"{name}-out") == []


@case
def named_failure(name: str) -> None:
    prepare(name, ["ok"] * 700 + ["ahead 7200000"])
    with Scripted(name, keys={"processing.exception.handler": "fail"}) as instance:
        instance.expect_failure(f"offset 700 of {name}-in-0", "INVALID_TIMESTAMP")


def run(name: str) -> None:
    start = time.monotonic()
    CASES[name](name)
    print(f"streams: {name} passed in {time.monotonic() - start:.0f} s", flush=True)


if __name__ == "__main__":
    with ThreadPoolExecutor(4) as pool:
        results = [pool.submit(run, name) for name in sys.argv[3:] or CASES]
    for result in results:
        result.result()
