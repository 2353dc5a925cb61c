r"""Runs each line of the tables in cases/ with Kafka's tool and with ours, and compares standard output and exit codes.

Each side has its own broker, so the lines after a change also compare its effect. The table `cluster` only reads, and
both sides share three brokers.

A line is `[MARK...] TOOL ARGUMENT... [< INPUT]`. $B is `--bootstrap-server` with the broker, and $S the same for its
SASL listener. $DIR is a directory. A mark names a documented difference:

    unordered   the same lines in any order
    reworded    an error in other words, or on standard error: only the exit code is compared
    stricter    Kafka's tool exits with 0 after a failure, and ours with 1
    volatile    numbers that change from call to call are not compared

Other lines prepare the next ones:

    file NAME < TEXT          writes a file into $DIR
    highwater ARGUMENT...     runs a subcommand
    member ARGUMENT...        starts Kafka's console consumer, which stays in its group
    until REGEX TOOL ...      waits until Kafka's tool prints a match
    kill ID                   kills one of the three brokers
"""

import difflib
import os
import re
import shlex
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path
from string import Template

from harness import Cluster, wait_for
from setting import HIGHWATER, TIME_LIMIT, ToolsBroker, directory, spawn

CASES = Path(__file__).parent / "cases"
KAFKA_HOME = os.environ["KAFKA_HOME"]
JAVA = [
    "java",
    "-XX:TieredStopAtLevel=1",
    "-XX:+UseSerialGC",
    "-Dfile.encoding=UTF-8",
    f"-Dlog4j2.configurationFile={KAFKA_HOME}/log4j2.yaml",
    "-cp",
    os.environ["KAFKA_CLASSPATH"],
]
CLASSES = {
    "topics": "org.apache.kafka.tools.TopicCommand",
    "console-producer": "org.apache.kafka.tools.ConsoleProducer",
    "console-consumer": "org.apache.kafka.tools.consumer.ConsoleConsumer",
    "consumer-groups": "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand",
    "configs": "org.apache.kafka.tools.ConfigCommand",
    "broker-api-versions": "org.apache.kafka.tools.BrokerApiVersionsCommand",
    "cluster": "org.apache.kafka.tools.ClusterTool",
    "metadata-quorum": "org.apache.kafka.tools.MetadataQuorumCommand",
}
MARKS = {"unordered", "reworded", "stricter", "volatile"}
DEPRECATION = r"(?m)^(Warning:|Option) --\S+ (is|has been) deprecated.*\n"
TOPIC_ID = r"(?<=TopicId: )\S{22}"


class KafkasTools:
    """All in one JVM."""

    def __init__(self, stack):
        self.input = directory(stack) / "input"
        command = [*JAVA, f"{KAFKA_HOME}/Tools.java", self.input]
        self.java = spawn(stack, command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)

    def run(self, words, text):
        self.input.write_bytes(text)
        self.java.stdin.write("\t".join([CLASSES[words[0]], *words[1:]]).encode() + b"\n")
        self.java.stdin.flush()

        printed = ""
        for line in self.java.stdout:
            part, end, code = line.decode().partition("\x04")
            printed += part
            if end:
                # Kafka's tool quotes our broker here. Ours prints the words of Kafka's broker, which scripts look for.
                printed = re.sub(r": topic (\S+) already exists\n", r": Topic '\1' already exists.\n", printed)
                return re.sub(DEPRECATION, "", printed), int(code)
        raise SystemExit(f"the JVM has ended at {words}")


def run_ours(words, text):
    command = [HIGHWATER, f"kafka-{words[0]}", *words[1:]]
    done = subprocess.run(command, input=text, capture_output=True, timeout=TIME_LIMIT)
    assert done.returncode == 0 or done.stderr, f"{words} fails without a reason"
    return done.stdout.decode(), done.returncode


class Table:
    """The brokers and files of one table."""

    def __init__(self, stack, kafka, name):
        self.stack = stack
        self.kafka = kafka
        self.dir = directory(stack)
        if name == "cluster":
            settings = ["group.initial.rebalance.delay.ms=0", "offsets.topic.num.partitions=3"]
            self.cluster = stack.enter_context(Cluster(*settings))
            self.sides = [{"B": self.cluster.bootstrap}]
        else:
            brokers = [stack.enter_context(ToolsBroker()) for _ in range(2)]
            self.sides = [{"B": broker.bootstrap, "S": broker.sasl_address} for broker in brokers]

    def expand(self, words, side):
        flags = {name: f"--bootstrap-server={address}" for name, address in side.items()}
        return [Template(word).safe_substitute(flags, DIR=self.dir, ADDRESS=side["B"]) for word in words]

    def prepare(self, words, text):
        match words:
            case ["file", name]:
                (self.dir / name).write_bytes(text)
            case ["highwater", *arguments]:
                subprocess.run([HIGHWATER, *arguments], input=text, stdout=subprocess.DEVNULL, check=True)
            case ["member", *arguments]:
                command = [*JAVA, CLASSES["console-consumer"], *arguments]
                spawn(self.stack, command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
            case ["until", pattern, *command]:
                wait_for(pattern, lambda: re.search(pattern, self.kafka.run(command, b"")[0], re.S), TIME_LIMIT)
            case ["kill", broker]:
                self.cluster.kill(int(broker))
            case _:
                raise SystemExit(f"invalid line: {words}")

    def observe(self, run, side, marks, words, text):
        printed, code = run(self.expand(words, side), text)
        if len(self.sides) > 1:
            printed = re.sub(TOPIC_ID, "ID", printed).replace(side["B"], "ADDRESS")
        if "volatile" in marks:
            printed = re.sub(r"(?<=\s)-?\d+ *(?=[\t\n])", "N", printed)

        lines = [] if marks & {"reworded", "stricter"} else printed.splitlines(keepends=True)
        return (sorted(lines) if "unordered" in marks else lines), code

    def differences(self, marks, words, text):
        expected, expected_code = self.observe(self.kafka.run, self.sides[0], marks, words, text)
        actual, actual_code = self.observe(run_ours, self.sides[-1], marks, words, text)

        found = list(difflib.unified_diff(expected, actual, "Kafka", "Highwater", n=0))
        codes_hold = (expected_code, actual_code) == (0, 1) if "stricter" in marks else expected_code == actual_code
        if not codes_hold:
            found.append(f"Kafka's exit code is {expected_code}, and Highwater's {actual_code}")
        return found


def parse(line):
    words = shlex.split(line)
    marks = set()
    while words[0] in MARKS:
        marks.add(words.pop(0))
    if words[-2:-1] != ["<"]:
        return marks, words, b""
    return marks, words[:-2], words[-1].encode().decode("unicode_escape").encode("latin-1")


def check_table(kafka, name):
    """Returns the number of lines that differ."""
    lines = [line for line in (CASES / f"{name}.txt").read_text().splitlines() if line and not line.startswith("#")]
    compared = 0
    failed = 0
    with ExitStack() as stack:
        table = Table(stack, kafka, name)
        for line in lines:
            marks, words, text = parse(line)
            if words[0] not in CLASSES:
                for side in table.sides:
                    table.prepare(table.expand(words, side), text)
                continue

            compared += 1
            if differences := table.differences(marks, words, text):
                failed += 1
                print(f"FAILED {line}", *map(repr, differences), sep="\n    ", flush=True)
    print(f"{name}: {compared - failed} of {compared} commands agree", flush=True)
    return failed


def main():
    names = sys.argv[1:] or sorted(path.stem for path in CASES.iterdir())
    with ExitStack() as stack:
        kafka = KafkasTools(stack)
        failed = sum(check_table(kafka, name) for name in names)
    sys.exit(1 if failed else 0)


if __name__ == "__main__":
    main()
