"""The scenes of ./run."""

import argparse
import json
import os
import random
import subprocess
import sys
import time
from collections import Counter
from contextlib import ExitStack
from pathlib import Path

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaException, Producer, TopicPartition

from local_cluster import LocalCluster

HERE, WORK, HIGHWATER = Path(__file__).parent, Path(os.environ["WORK"]), os.environ["HIGHWATER"]
JAVA = ["java", "-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", f"-Djava.io.tmpdir={WORK}",
        f"-Dlog4j2.configurationFile={HERE.parents[1] / 'support/kafka/log4j2.yaml'}"]
PARTITIONS = 3
PATIENCE_S = 180
# Only a resource that has ACLs is closed to others.
OPEN_AUTHORIZER = ["authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
                   "allow.everyone.if.no.acl.found=true"]


class Cluster(LocalCluster):
    """One that misses a killed member of a group soon."""

    def start(self, *flags):
        times = {"session.timeout.ms": 6000, "heartbeat.interval.ms": 1000}
        super().start(*flags, *(f"--set=group.consumer.{bound}{key}={ms}" for key, ms in times.items() for bound in ["", "min."]))

    def cli(self, *arguments):
        printed = subprocess.check_output([HIGHWATER, *arguments, "--bootstrap", self.bootstrap, "--json"], text=True)
        return [json.loads(line) for line in printed.splitlines()]

    def tool(self, name, *arguments):
        return subprocess.check_output([*JAVA, f"org.apache.kafka.tools.{name}", "--bootstrap-server", self.bootstrap,
                                        *map(str, arguments)], text=True)

    def create(self, *topics):
        for topic in topics:
            self.cli("topic", "create", topic, "--partitions", str(PARTITIONS))

    def config(self):
        return {"bootstrap.servers": self.bootstrap, "log_level": 0, "reconnect.backoff.max.ms": 500}

    def open_transaction(self, name, partition=0, timeout_ms=600_000):
        """A producer that has written its name to "input", and not committed."""
        producer = Producer(self.config() | {"transactional.id": name, "transaction.timeout.ms": timeout_ms})
        producer.list_topics("input", PATIENCE_S)
        producer.init_transactions(PATIENCE_S)
        producer.begin_transaction()
        producer.produce("input", name, partition=partition)
        assert producer.flush(PATIENCE_S) == 0
        return producer


class Reader:
    """What is committed in a topic."""

    def __init__(self, cluster, topic):
        self.consumer = Consumer(cluster.config() | {"group.id": "none", "enable.auto.commit": False,
                                                     "isolation.level": "read_committed"})
        self.consumer.assign([TopicPartition(topic, index, OFFSET_BEGINNING) for index in range(PARTITIONS)])
        self.records = []

    def read(self, seconds=0.1):
        self.records += [record for record in self.consumer.consume(100_000, seconds) if not record.error()]
        return self.records

    def values(self, seconds=0.1):
        return sorted(record.value().decode() for record in self.read(seconds))


class Program:
    """A client's process, which is started again when it has ended."""

    def __init__(self, name, command):
        self.log, self.command, self.process, self.starts = WORK / f"{name}.log", command, None, 0

    def __enter__(self):
        self.keep_running()
        return self

    def __exit__(self, failure, *_):
        self.kill()
        if failure:
            sys.stderr.write(f"--- {self.log.name}:\n{self.log.read_text()[-1500:]}")

    def keep_running(self):
        if not self.process or self.process.poll() is not None:
            with self.log.open("w") as log:
                self.process = subprocess.Popen(self.command, stdout=log, stderr=log, stdin=subprocess.DEVNULL)
            self.starts += 1

    def kill(self):
        self.process.kill()
        self.process.wait()


class Source:
    """Writes "input", and looks after the programs that read it."""

    def __init__(self, cluster, programs, line_of):
        self.producer = Producer(cluster.config() | {"enable.idempotence": True})
        self.programs, self.line_of, self.lines = programs, line_of, []

    def tend(self):
        for program in self.programs:
            program.keep_running()

    def write(self, seconds=0.1):
        until = time.monotonic() + seconds
        while time.monotonic() < until:
            for _ in range(20):
                self.lines.append(self.line_of(len(self.lines)))
                self.producer.produce("input", self.lines[-1], partition=len(self.lines) % PARTITIONS)
            self.tend()
            time.sleep(0.1)
            self.producer.poll(0)


def wait_for(what, holds, meanwhile=lambda: time.sleep(0.1)):
    deadline = time.monotonic() + PATIENCE_S
    while not holds():
        assert time.monotonic() < deadline, f"{what} takes too long"
        meanwhile()


def copies(seconds):
    clients = {"java": [*JAVA, "Copier"], "librdkafka": [sys.executable, HERE / "copier.py"], "franz": [WORK / "copier"]}
    loops = {f"{client}-{protocol}": (command, protocol) for client, command in clients.items() for protocol in ["classic", "consumer"]}
    with Cluster(HIGHWATER) as cluster, ExitStack() as stack:
        cluster.create("input", *loops)
        programs = [stack.enter_context(Program(name, [*command, cluster.bootstrap, name, protocol]))
                    for name, (command, protocol) in loops.items()]
        source, readers = Source(cluster, programs, str), [Reader(cluster, name) for name in loops]
        wait_for("the first copies", lambda: all(reader.read() for reader in readers), source.write)
        assert {row["group"]: row["type"] for row in cluster.cli("group", "list")} == {name: loops[name][1] for name in loops}
        until, kills = time.monotonic() + seconds, 0
        while time.monotonic() < until:
            cluster.kill(broker := 1 + kills % 3)
            programs[kills % len(programs)].kill()
            source.write(random.uniform(0.5, 3))
            cluster.start_only(broker)
            source.write(random.uniform(2, 4))
            kills += 1
        assert source.producer.flush(PATIENCE_S) == 0
        for name, program, reader in zip(loops, programs, readers):
            wait_for(name, lambda: set(reader.values()) == set(source.lines), source.tend)
            assert reader.values(1) == sorted(source.lines), f"{name} has copied something twice"
            print(f"{name}: {len(source.lines)} records, each once; {kills} brokers killed, {program.starts} starts of the client")


def streams(_):
    with Cluster(HIGHWATER) as cluster, ExitStack() as stack:
        cluster.create("input", "counts")
        both = [stack.enter_context(Program(name, [*JAVA, "WordCount", cluster.bootstrap, WORK / name])) for name in ["stays", "dies"]]
        source, reader = Source(cluster, both, lambda number: f"a{number % 7} b{number % 31} c"), Reader(cluster, "counts")
        for _ in range(2):
            wait_for("both instances", lambda: all("is RUNNING" in one.log.read_text() for one in both), source.write)
            source.write(3)
            both[1].kill()
            source.write(1)
        assert source.producer.flush(PATIENCE_S) == 0
        due = Counter(word for line in source.lines for word in line.split())

        def counts(seconds=0.1):
            return Counter({record.key().decode(): int(record.value()) for record in reader.read(seconds)})

        wait_for("counting", lambda: counts() >= due, source.tend)
        assert counts(2) == due, f"too many: {counts() - due}"
        print(f"streams: {due.total()} words counted right, one of two instances killed twice")


def operator(_):
    with Cluster(HIGHWATER, nodes=1) as cluster:
        cluster.create("input")
        reader = Reader(cluster, "input")
        cluster.open_transaction("dies", timeout_ms=3000)
        [described] = cluster.cli("transaction", "describe", "dies")
        cluster.open_transaction("first").commit_transaction()
        wait_for("the time-out", reader.read)
        print(f"operator: a dead producer with a time-out of 3 s held readers for {time.time() - described['began_ms'] / 1000:.1f} s")
        abort_by_id(cluster)
        abort_hanging(cluster)
        cluster.open_transaction("last").commit_transaction()
        wait_for("reading", lambda: "last" in reader.values())
        assert reader.values() == ["first", "last"]
        assert [row["value"] for row in cluster.cli("consume", "input", "--from", "earliest", "--exit-at-end", "--read-committed")] == ["first", "last"]
        dump = subprocess.check_output([HIGHWATER, "log", "dump", *Path(cluster.dir).glob("1/data/partitions/input-0.*")], text=True)
        assert (dump.count("marker=commit"), dump.count("marker=abort")) == (2, 3), dump
        cluster.tool("FeatureCommand", "downgrade", "--feature", "transaction.version=1")
        assert any("transaction.version" in line and "FinalizedVersionLevel: 1" in line
                   for line in cluster.tool("FeatureCommand", "describe").splitlines())


def abort_by_id(cluster):
    producer = cluster.open_transaction("stalls")
    [row] = cluster.cli("transaction", "list", "--state", "Ongoing")
    assert [one["producer_id"] for one in cluster.cli("topic", "describe", "input")[0]["open_transactions"]] == [row["producer_id"]]
    assert "stalls" in cluster.tool("TransactionsCommand", "list")
    assert "input-0" in cluster.tool("TransactionsCommand", "describe", "--transactional-id", "stalls")
    assert cluster.cli("transaction", "find-hanging") == [], "its coordinator knows it"
    cluster.cli("transaction", "abort", "stalls")
    try:
        producer.commit_transaction(PATIENCE_S)
    except KafkaException as error:
        assert error.args[0].fatal(), error
    else:
        raise AssertionError("a fenced producer commits")


def abort_hanging(cluster):
    """Coordinators that have lost their logs leave transactions hanging."""
    for partition in range(2):
        cluster.open_transaction(f"hangs-{partition}", partition)
    cluster.cli("topic", "delete", "__transaction_state")
    assert cluster.tool("TransactionsCommand", "find-hanging", "--topic", "input", "--max-transaction-timeout", 0).count("input") == 2
    cluster.tool("TransactionsCommand", "abort", "--topic", "input", "--partition", 1, "--start-offset", 0)
    assert [row["partition"] for row in cluster.cli("transaction", "find-hanging", "--abort")] == [0]
    assert cluster.cli("transaction", "find-hanging") == []


def unchecked(_):
    """find-hanging aborts nothing that it cannot check, and says so."""
    def find_hanging():
        command = [HIGHWATER, "transaction", "find-hanging", "--abort", "--bootstrap", cluster.bootstrap]
        return subprocess.run(command, capture_output=True, text=True, check=False)

    with Cluster(HIGHWATER, nodes=1, settings=OPEN_AUTHORIZER) as cluster:
        cluster.create("input")
        cluster.open_transaction("payments")
        grant = ["acl", "create", "--operation", "All", "--transactional-id", "payments", "--principal"]
        cluster.cli(*grant, "treasury")
        hidden = find_hanging()
        assert hidden.returncode == 1 and "cannot check 1 partition" in hidden.stderr, hidden

        cluster.cli(*grant, "ANONYMOUS")
        assert find_hanging().stdout == "No hanging transactions\n"
        assert len(cluster.cli("topic", "describe", "input")[0]["open_transactions"]) == 1
        print("unchecked: a transaction with a hidden id is left alone")


def growth(_):
    with Cluster(HIGHWATER, nodes=1) as cluster:
        cluster.create("input")
        producer = cluster.open_transaction("grows")
        producer.commit_transaction()
        cluster.nodes = 3
        cluster.start("--nodes", "3", "--port", "0")
        cluster.bootstrap = ",".join(row["address"] for row in cluster.status())
        cluster.create("output")
        producer.begin_transaction()
        producer.produce("output", "before")
        assert producer.flush(PATIENCE_S) == 0
        wait_for("replicas", lambda: all(len(row["isr"]) == 3 for row in cluster.cli("topic", "describe", "__transaction_state")[0]["partitions"]))
        wait_for("votes", lambda: sorted(row["role"] for row in cluster.cli("quorum", "status")) == ["leader", "voter", "voter"])
        cluster.kill(1)
        producer.produce("output", "after")
        producer.commit_transaction(PATIENCE_S)
        reader = Reader(cluster, "output")
        wait_for("reading", lambda: reader.values() == ["after", "before"])
        print("growth: a transaction outlives the broker that was alone at first")


if __name__ == "__main__":
    scenes = {scene.__name__: scene for scene in [copies, streams, operator, unchecked, growth]}
    parser = argparse.ArgumentParser()
    parser.add_argument("--seconds", type=int, default=60)
    parser.add_argument("scene", nargs="*", default=list(scenes))
    options = parser.parse_args()
    for scene in options.scene:
        scenes[scene](options.seconds)
