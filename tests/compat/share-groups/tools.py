"""Kafka's own kafka-share-groups, kafka-groups and kafka-console-share-consumer."""

import subprocess

from harness import wait_for
from live import FINISH_S
from queues import PARTITIONS, Members, Queue, Record, check_deliveries, check_same, drain, java

PACKAGE = "org.apache.kafka.tools"
SHARE_GROUPS = "consumer.group.ShareGroupCommand"
RECORDS = 10


class Tools:
    """Runs the tools for one queue in one JVM: see tests/support/kafka/Tools.java."""

    def __init__(self, queue: Queue) -> None:
        self.queue = queue
        self.process = subprocess.Popen(java("Tools"), stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def run(self, tool: str, *arguments: str) -> str:
        words = [f"{PACKAGE}.{tool}", "--bootstrap-server", self.queue.cluster.bootstrap, *arguments]
        print(*words, sep="\t", file=self.process.stdin, flush=True)
        output = ""
        for line in self.process.stdout:
            text, ended, _exit_code = line.partition("\x04")
            output += text
            if ended:
                return output
        raise AssertionError(f"the JVM has exited: {output}")

    def on_group(self, *arguments: str) -> str:
        return self.run(SHARE_GROUPS, "--group", self.queue.name, *arguments)

    def rows(self, output: str) -> list[list[str]]:
        """The table rows of the queue's group, without that first column."""
        return [words[1:] for words in map(str.split, output.splitlines()) if words[:1] == [self.queue.name]]

    def check_rows(self, output: str, expected: list[list[str]]) -> None:
        assert sorted(self.rows(output)) == expected, f"expected {expected}:\n{output}"

    def check_partitions(self, output: str, *columns: int) -> None:
        rows = [[self.queue.name, str(partition), *map(str, columns)] for partition in range(PARTITIONS)]
        self.check_rows(output, rows)


def admin_tools(queue: Queue) -> None:
    queue.create()
    records = queue.produce(["a"] * RECORDS)
    tools = Tools(queue)
    with tools.process:
        with Members(queue) as members:
            members.finish(records)
            list_and_describe(tools)
            reject_changes_with_members(tools)
        check_deliveries(members.deliveries, records)
        records += queue.produce(["a"] * RECORDS)
        reset(tools, records)
        delete(tools, records)


def list_and_describe(tools: Tools) -> None:
    tools.check_rows(tools.run(SHARE_GROUPS, "--list"), [[]])
    tools.check_rows(tools.run(SHARE_GROUPS, "--list", "--state"), [["Stable"]])
    tools.check_rows(tools.run(SHARE_GROUPS, "--list", "--state", "Empty"), [])
    tools.check_rows(tools.run("GroupsCommand", "--list"), [["Share", "share"]])
    tools.check_rows(tools.run("GroupsCommand", "--list", "--share"), [["Share", "share"]])
    tools.check_rows(tools.run("GroupsCommand", "--list", "--consumer"), [])

    tools.check_partitions(tools.on_group("--describe"), RECORDS, 0)
    output = tools.on_group("--describe", "--state")
    assert [row[-2:] for row in tools.rows(output)] == [["Stable", "1"]], output
    output = tools.on_group("--describe", "--members")
    name = tools.queue.name
    assert [row[1:] for row in tools.rows(output)] == [["/127.0.0.1", name, "3", f"{name}:0,1,2"]], output


def reject_changes_with_members(tools: Tools) -> None:
    topic = ["--topic", tools.queue.name]
    for change in ["--reset-offsets", *topic, "--to-earliest", "--execute"], ["--delete-offsets", *topic], ["--delete"]:
        output = tools.on_group(*change)
        assert "not empty" in output.lower() or "still has members" in output, output
    tools.check_partitions(tools.on_group("--describe"), RECORDS, 0)


def reset(tools: Tools, records: list[Record]) -> None:
    """A reset skips unfinished records, or brings finished ones back with a count of 1."""
    command = ["--reset-offsets", "--topic", tools.queue.name]
    wait_until_empty(tools)
    tools.check_partitions(tools.on_group(*command, "--to-earliest", "--dry-run"), 0)
    tools.check_partitions(tools.on_group("--describe"), RECORDS, RECORDS)

    tools.check_partitions(tools.on_group(*command, "--to-latest", "--execute"), 2 * RECORDS)
    tools.check_partitions(tools.on_group("--describe"), 2 * RECORDS, 0)
    tools.check_partitions(tools.on_group(*command, "--to-earliest", "--execute"), 0)
    tools.check_partitions(tools.on_group("--describe"), 0, 2 * RECORDS)
    drain(tools.queue, records)


def delete(tools: Tools, records: list[Record]) -> None:
    """Without its offsets, the group starts again where share.auto.offset.reset says."""
    wait_until_empty(tools)
    output = tools.on_group("--delete-offsets", "--topic", tools.queue.name)
    assert "Successful" in output, output
    tools.check_rows(tools.on_group("--describe"), [])
    drain(tools.queue, records)

    wait_until_empty(tools)
    output = tools.on_group("--delete")
    assert "was successful" in output, output
    tools.check_rows(tools.run("GroupsCommand", "--list"), [])
    drain(tools.queue, records)


def wait_until_empty(tools: Tools) -> None:
    wait_for("the group is empty", lambda: tools.rows(tools.run(SHARE_GROUPS, "--list", "--state", "Empty")), FINISH_S)


def console_consumer(queue: Queue) -> None:
    queue.create()
    records = queue.produce(["a"] * RECORDS, ["key"])
    command = [*java(f"{PACKAGE}.consumer.ConsoleShareConsumer"), "--bootstrap-server", queue.cluster.bootstrap]
    command += ["--group", queue.name, "--topic", queue.name, "--max-messages", str(len(records))]
    for field in "partition", "offset", "delivery", "key":
        command += ["--formatter-property", f"print.{field}=true"]

    done = subprocess.run(command, capture_output=True, text=True, timeout=FINISH_S)
    assert done.returncode == 0, done.stderr
    check_same(
        done.stdout.splitlines(),
        (f"Partition:{each.partition}\tOffset:{each.offset}\tDelivery:1\tkey\t{each.value}" for each in records),
    )
    wait_for("the lag is 0", lambda: queue.lag() == 0, FINISH_S)
