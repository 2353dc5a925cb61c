"""changes.py BOOTSTRAP FOLDER [CASE...]"""

import json
import os
import re
import shutil
import subprocess
import sys
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

from harness import wait_for
from instances import PATIENCE_S, Instance, highwater

BOOTSTRAP, FOLDER = sys.argv[1], Path(sys.argv[2])


def cli(*arguments: object) -> str:
    return str(highwater(BOOTSTRAP, *arguments))


def topics() -> set[str]:
    return set(cli("topic", "list").split())


class Application:
    """An application of the workload program. It has one instance at a time, and all have the same state folder."""

    def __init__(self, stack: ExitStack, name: str) -> None:
        self.stack = stack
        self.name = name
        self.keys = {"bootstrap.servers": BOOTSTRAP, "application.id": name}
        cli("topic", "create", f"{name}-in", f"{name}-out", "--partitions", 1)

    def start(self, topology: str) -> Instance:
        instance: Instance = self.stack.enter_context(Instance(FOLDER / self.name, ["run", topology], self.keys))
        return instance

    def write(self, records: str, topic: str = "in", *flags: object) -> None:
        """Each word is KEY:VALUE."""
        text = "\n".join(records.split()).encode()
        highwater(BOOTSTRAP, "produce", f"{self.name}-{topic}", "-K", ":", "--null-empty", *flags, text=text)

    def read(self, topic: str = "out") -> list[str]:
        return cli("consume", f"{self.name}-{topic}", "--exit-at-end", "--read-committed", "--format", "%k:%v ").split()

    def expect(self, output: str) -> None:
        wait_for(lambda: f"{output} from {self.name}, but {self.read()}", lambda: self.read() == output.split(),
                 PATIENCE_S)

    def run(self, topology: str, records: str, output: str) -> None:
        """Adds records, and runs an instance until `output` is all that the application has ever written."""
        self.write(records)
        instance = self.start(topology)
        self.expect(output)
        wait_for("idleness", lambda: instance.metric("idle"), PATIENCE_S)
        instance.stop()
        self.expect(output)

    def set_offsets(self, position: str, topic: str = "in") -> None:
        cli("group", "reset-offsets", self.name, "--topic", f"{self.name}-{topic}", "--to", position)

    def recreate_input(self) -> None:
        cli("topic", "delete", f"{self.name}-in")
        cli("topic", "create", f"{self.name}-in", "--partitions", 1)


CASES: dict[str, Callable[[Application], None]] = {}


def case(check: Callable[[Application], None]) -> Callable[[Application], None]:
    CASES[check.__name__] = check
    return check


def follow_advice(instance: Instance, problem: str) -> None:
    """The instance must fail with this problem. Runs the first command of its error."""
    instance.expect_failure(problem)
    cli(*re.findall(r"`highwater ([^`]+)`", instance.log().splitlines()[-1])[0].split())


@case
def trimmed_input(app: Application) -> None:
    app.run("count", "a:x", "a:1")
    app.write("a:lost")
    cli("topic", "delete-records", f"{app.name}-in", "--before", "latest")
    follow_advice(app.start("count"), "deleted before they were processed")
    app.run("count", "a:x", "a:1 a:2")


@case
def trimmed_repartition(app: Application) -> None:
    app.run("words", "k:a", "a:1")
    app.write("a:lost", "counts-repartition")
    cli("topic", "delete-records", f"{app.name}-counts-repartition", "--before", "latest")
    follow_advice(app.start("words"), "deleted before they were processed")
    app.run("words", "k:a", "a:1 a:1 a:2")


@case
def changelog_deleted_while_running(app: Application) -> None:
    app.write("a:x")
    instance = app.start("count")
    app.expect("a:1")
    cli("topic", "delete", f"{app.name}-totals-changelog")
    app.write("a:x")
    instance.expect_failure()
    assert f"{app.name}-totals-changelog" not in topics()
    follow_advice(instance, "totals-changelog was deleted")
    app.run("count", "a:x", "a:1 a:1 a:2 a:3")


@case
def input_recreated_while_running(app: Application) -> None:
    app.write("a:x")
    instance = app.start("count")
    app.expect("a:1")
    app.recreate_input()
    app.write("a:x b:x")
    instance.expect_failure("was deleted while it was in use", "start the application again")
    app.run("count", "c:x", "a:1 a:2 b:1 c:1")


@case
def input_recreated_while_stopped(app: Application) -> None:
    app.run("count", "a:x a:x", "a:1 a:2")
    app.recreate_input()
    app.keys["auto.offset.reset"] = "latest"
    app.run("count", "a:x b:x c:x", "a:1 a:2 a:3 b:1 c:1")


@case
def trimmed_changelog(app: Application) -> None:
    changelog = f"{app.name}-totals-changelog"
    app.run("count", "a:x", "a:1")
    cli("topic", "alter", changelog, "--config", "cleanup.policy=delete", "--config", "retention.ms=3600000")
    cli("topic", "delete-records", changelog, "--before", "latest")
    shutil.rmtree(FOLDER / app.name)
    follow_advice(app.start("count"), "cleanup.policy=delete")
    follow_advice(app.start("count"), f"the first records of {changelog}-0 were deleted")
    app.run("count", "a:x", "a:1 a:1 a:2")


@case
def deleted_repartition(app: Application) -> None:
    app.run("words", "k:a", "a:1")
    cli("topic", "delete", f"{app.name}-counts-repartition")
    follow_advice(app.start("words"), "counts-repartition was deleted")
    app.run("words", "k:a", "a:1 a:1 a:2")


@case
def rewound_and_deleted_offsets(app: Application) -> None:
    app.run("words", "k:a", "a:1")
    app.set_offsets("earliest")
    follow_advice(app.start("words"), "would count records twice")
    app.run("words", "k:a", "a:1 a:2")
    cli("group", "delete", app.name)
    follow_advice(app.start("words"), "no committed offsets")
    app.run("words", "k:a", "a:1 a:2 a:3")


@case
def closed_windows_stay_closed(app: Application) -> None:
    app.run("minutes", "a:1 a:2 a:60000", "0:2")
    cli("group", "delete", app.name)
    cli("streams", "reset", app.name, "--keep-state")
    app.run("minutes", "a:3 a:120000", "0:2 60000:1")

    cli("topic", "delete", f"{app.name}-shuffle-repartition-progress")
    follow_advice(app.start("minutes"), "shuffle-repartition-progress was deleted")
    kept = {f"{app.name}-{suffix}" for suffix in ("in", "out", "dead-letters")}
    assert {topic for topic in topics() if topic.startswith(app.name)} == kept


@case
def removed_repartition(app: Application) -> None:
    app.run("words", "k:a", "a:1")
    app.write("a:unread", "counts-repartition")
    app.keys["store"] = "renamed"
    cli("topic", "delete", f"{app.name}-counts-changelog")
    app.start("words").expect_failure("counts-repartition has records that were not processed")
    app.set_offsets("latest", "counts-repartition")
    app.run("words", "k:b", "a:1 b:1")


@case
def changed_repartition(app: Application) -> None:
    """Any eight bytes are a number, so the unread record was taken for one."""
    app.run("shuffle", "a:x", "a:x")
    app.write("a:12345678", "shuffle-repartition")
    app.start("shuffle-lengths").expect_failure("its types were <string, string>, and are <string, u64> now")
    app.run("shuffle", "a:y", "a:x a:12345678 a:y")
    app.run("shuffle-lengths", "a:xyz", "a:x a:12345678 a:y a:3")


@case
def removed_buffer(app: Application) -> None:
    """The second partition is never idle, so the record of the first waits for it."""
    cli("topic", "alter", f"{app.name}-in", "--partitions", 2)
    app.keys["partition.idle.ms"] = "3600000"
    app.write("a:1", "in", "--partition", 0)
    instance = app.start("minutes")
    wait_for("a held record", lambda: instance.metric("held_records"), PATIENCE_S)
    instance.stop()
    cli("topic", "delete", f"{app.name}-counts-changelog")
    follow_advice(app.start("copy"), "buffer-changelog has records that were not processed")
    app.run("copy", "", "a:1")


@case
def changed_stores(app: Application) -> None:
    app.run("count", "a:x", "a:1")
    app.start("count-floats").expect_failure("store totals was <string, i64>, and is <string, f64> now")
    app.write("a:x")
    instance = app.start("count-and-last")
    app.expect("a:1 a:2")
    wait_for("idleness", lambda: instance.metric("idle"), PATIENCE_S)
    assert instance.metric("restored_records_total") == 0


@case
def missed_tombstone(app: Application) -> None:
    def is_compacted() -> bool:
        app.write("other:row", "users")
        return set(app.read("users")) == {"other:row"}

    keys = ["cleanup.policy=compact", "delete.retention.ms=2000", "segment.ms=200", "min.cleanable.dirty.ratio=0"]
    cli("topic", "create", f"{app.name}-users", "--partitions", 1, *(f"--config={key}" for key in keys))
    app.write("a:Ana", "users")
    app.run("global", "a:x", "a:Ana")
    app.write("a:", "users")
    wait_for("compaction", is_compacted, PATIENCE_S)
    app.run("global", "a:x", "a:Ana a:unknown")


@case
def reset(app: Application) -> None:
    """By their names, the topics of each application could be the other's."""
    def planned(name: str) -> list[str]:
        rows = map(json.loads, cli("streams", "reset", name, "--dry-run", "--json").splitlines())
        return [row["name"] for row in rows if row["type"] == "topic"]

    def refusal(name: str) -> str:
        command = [os.environ["HIGHWATER"], "streams", "reset", name, "-b", BOOTSTRAP]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        assert done.returncode
        return done.stderr

    other = Application(app.stack, "reset-eu")
    app.keys["store"] = "eu-sums"
    app.run("words", "k:a", "a:1")
    other.write("a:x")
    other.start("count")
    other.expect("a:1")

    assert planned("reset") == ["reset-eu-sums-changelog", "reset-eu-sums-repartition", "reset-task-checkpoints"]
    assert planned("reset-eu") == ["reset-eu-totals-changelog", "reset-eu-task-checkpoints"]
    assert "is running" in refusal("reset-eu") and "no application" in refusal("reset-eu-sums")

    cli("streams", "reset", "reset")
    app.run("words", "k:a", "a:1 a:1 a:2")
    other.write("a:x")
    other.expect("a:1 a:2")


def run_case(name: str) -> None:
    with ExitStack() as stack:
        CASES[name](Application(stack, name.replace("_", "-")))
    print(f"streams: {name} passed", flush=True)


if __name__ == "__main__":
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(run_case, sys.argv[3:] or CASES))
