"""Apache Kafka with its own tiering and Highwater go through the same steps. Their results must differ exactly as
differences.txt says."""

import itertools
import os
import subprocess
import tempfile
from pathlib import Path

from confluent_kafka import Consumer, TopicPartition
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewTopic
from harness import wait_for
from tiered import EVICTED, FIRST_TIMESTAMP, JAVA, Node, client_config, report, write

ON = "remote.storage.enable=true"
OFF = "remote.storage.enable=false"
NO_COPY = "remote.log.copy.disable=true"
DELETE = "remote.log.delete.on.disable=true"
COUNT = 3000
TIMES = ["earliest", "latest", "max-timestamp", "earliest-local", "latest-tiered", "earliest-pending-upload",
         str(FIRST_TIMESTAMP + 500_000), str(FIRST_TIMESTAMP + 2_000_001)]
# The keys of a topic, and a change. A key without a value is deleted.
ALTERATIONS = [
    ("", ON),
    ("cleanup.policy=compact", ON),
    ("cleanup.policy=compact", f"{ON} cleanup.policy=delete"),
    (ON, OFF),
    (ON, f"{OFF} {DELETE}"),
    (f"{ON} {DELETE}", OFF),
    (ON, "remote.storage.enable"),
    (ON, "cleanup.policy=compact"),
    (ON, NO_COPY),
    (f"{ON} local.retention.ms=1000", NO_COPY),
    (f"{ON} local.retention.ms=1000", f"{NO_COPY} local.retention.ms=-2"),
    (f"{ON} local.retention.ms=1000", "retention.ms=999"),
    (f"{ON} {NO_COPY}", OFF),
]


def creations():
    for policy in ("delete", "compact", "compact,delete", ""):
        yield f"{ON} cleanup.policy={policy}"
    yield from ("remote.storage.enable=yes", NO_COPY, DELETE)
    for switch, unit, total, local in itertools.product((ON, OFF), ("ms", "bytes"), (-1, 20), (-3, -2, -1, 0, 20, 30)):
        for extra in ("", NO_COPY, *(f"remote.copy.lag.{unit}={lag}" for lag in (-2, -1, 0, 20, 25))):
            yield f"{switch} retention.{unit}={total} local.retention.{unit}={local} {extra}".strip()


def outcome(futures):
    (future,) = futures.values()
    return future.exception().args[0].name() if future.exception() else "ok"


class Side:
    """One broker. The methods `observe_*` yield steps with their results."""

    def __init__(self, bootstrap, tools):
        self.bootstrap = bootstrap
        self.tools = tools
        self.admin = AdminClient(client_config(bootstrap))

    def observe_keys(self):
        for keys in creations():
            yield f"create {keys}", self.create("validated", keys, validate_only=True)
        for number, (keys, change) in enumerate(ALTERATIONS):
            self.prepare(f"altered-{number}", keys)
            yield f"alter [{keys}] with {change}", self.alter(f"altered-{number}", change)

        self.prepare("described", ON)
        (described,) = self.admin.describe_configs([ConfigResource("topic", "described")]).values()
        for key, entry in described.result().items():
            if key.startswith(("remote.", "local.")):
                yield f"describe {key}", entry.value

    def observe_life_cycle(self):
        self.prepare("events", "retention.ms=-1")
        write(self.bootstrap, "events", range(COUNT))
        yield from self.observe_offsets("not tiered", "events")
        self.prepare("empty", ON)
        yield from self.observe_offsets("empty", "empty")
        self.prepare("young", f"{ON} retention.ms=-1")
        write(self.bootstrap, "young", range(10))
        yield from self.observe_offsets("nothing uploaded", "young")

        assert self.alter("events", " ".join(EVICTED)) == "ok"
        self.await_offset("earliest-local", COUNT)
        yield from self.observe_offsets("all remote", "events")

        assert self.alter("events", "local.retention.ms=-2") == "ok"
        write(self.bootstrap, "events", range(COUNT, COUNT + 10))
        yield from self.observe_offsets("both tiers", "events")

        yield "delete records", outcome(self.admin.delete_records([TopicPartition("events", 0, 1000)]))
        yield from self.observe_offsets("records deleted", "events")
        assert self.alter("events", NO_COPY) == "ok"
        yield from self.observe_offsets("copy disabled", "events")

        assert self.alter("events", f"{OFF} {DELETE}") == "ok"
        self.await_offset("earliest", COUNT)
        yield from self.observe_offsets("tiering disabled", "events")

    def observe_offsets(self, state, topic):
        for time in TIMES:
            yield f"{state}: kafka-get-offsets --time {time}", self.offset(topic, time)

        keys = {"group.id": "reader", "enable.auto.commit": False, "auto.offset.reset": "error",
                "enable.partition.eof": True}
        for offset in (0, 1500, 2 * COUNT):
            with Consumer(client_config(self.bootstrap) | keys) as consumer:
                consumer.assign([TopicPartition(topic, 0, offset)])
                message = consumer.poll(60)
                yield f"{state}: fetch at {offset}", message.error().name() if message.error() else message.offset()

    def create(self, topic, keys, **options):
        config = dict(pair.split("=") for pair in keys.split())
        return outcome(self.admin.create_topics([NewTopic(topic, 1, config=config)], **options))

    def prepare(self, topic, keys):
        assert self.create(topic, keys) == "ok"
        wait_for(f"topic {topic}", lambda: topic in self.admin.list_topics(timeout=30).topics)

    def alter(self, topic, change):
        entries = []
        for key, _, text in (pair.partition("=") for pair in change.split()):
            operation = AlterConfigOpType.SET if text else AlterConfigOpType.DELETE
            entries.append(ConfigEntry(key, text or None, incremental_operation=operation))
        resource = ConfigResource("topic", topic, incremental_configs=entries)
        return outcome(self.admin.incremental_alter_configs([resource]))

    def offset(self, topic, time):
        print("org.apache.kafka.tools.GetOffsetShell", "--bootstrap-server", self.bootstrap, "--topic", topic,
              "--time", time, sep="\t", file=self.tools.stdin, flush=True)
        lines = itertools.takewhile(lambda line: not line.startswith("\x04"), self.tools.stdout)
        return "".join(lines).strip().removeprefix(f"{topic}:0:") or "none"

    def await_offset(self, time, expected):
        wait_for(f"{time} offset {expected}", lambda: self.offset("events", time) == str(expected), 120)


def check():
    command = [*JAVA, "-XX:TieredStopAtLevel=1", f"{os.environ['KAFKA_HOME']}/Tools.java"]
    with (subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as tools,
          Node({"remote.storage.url": f"file://{tempfile.mkdtemp()}"}) as node):
        sides = [Side(bootstrap, tools) for bootstrap in (os.environ["KAFKA_ADDRESS"], node.bootstrap)]
        kafka, ours = (dict([*side.observe_life_cycle(), *side.observe_keys()]) for side in sides)

    found = {f"{step} | {kafka.get(step)} | {ours.get(step)}" for step in kafka | ours
             if kafka.get(step) != ours.get(step)}
    lines = Path(__file__).with_name("differences.txt").read_text().splitlines()
    known = {line for line in lines if line and not line.startswith("#")}
    assert found == known, "\n".join(["unexplained:", *sorted(found - known), "obsolete:", *sorted(known - found)])
    report(f"{len(kafka) - len(found)} of {len(kafka)} results equal Kafka's; the others are in differences.txt")
