"""Counts the instructions of small changes under Callgrind: `growth.py HIGHWATER DIR`. See `run`."""

import re
import socket
import struct
import subprocess
import sys
import time
from collections.abc import Callable, Iterable
from pathlib import Path

from harness import AUTHORIZER, Broker, Cluster

SMALL, LARGE, RATIO_MAX = 100, 1000, 1.5
# The cheapest round counts, because periodic work may fall into the others. On a busy machine it hits most.
ROUNDS, CHANGES = 8, 5
ACLS_PER_TOPIC, GROUP_PARTITIONS, RESPONSE_S = 10, 50, 120
SETTINGS = [
    "num.shards=1",
    "log.write.ahead.bytes=0",
    "metrics.listener=",
    "log.level=error",
    "offsets.topic.num.partitions=1",
    "group.consumer.max.session.timeout.ms=3600000",
    "group.consumer.session.timeout.ms=3600000",
    AUTHORIZER,
    "super.users=User:ANONYMOUS",
]
IDLE_TOPICS, IDLE_TOPIC_PARTITIONS = 10, 300
WRITES, WRITE_RATIO_MAX = 1000, 1.2
# A multiple of the intervals of a broker's frequent periodic work.
PERIOD_S = 15
FIND_COORDINATOR, CREATE_TOPICS, DELETE_TOPICS, CREATE_ACLS, DELETE_ACLS = 10, 19, 20, 30, 31
PRODUCE, INCREMENTAL_ALTER_CONFIGS, CONSUMER_GROUP_HEARTBEAT = 0, 44, 68
TIMEOUT_MS = struct.pack(">i", 600_000)
# One record with the value "x", without a timestamp or a producer id.
BATCH_BODY = struct.pack(">hiqqqhii", 0, 0, -1, -1, -1, -1, -1, 1) + b"\x0e\0\0\0\1\2x\0"
BATCH_CRC = 0xDC16B1E2
BATCH = struct.pack(">qiibI", 0, 9 + len(BATCH_BODY), -1, 2, BATCH_CRC) + BATCH_BODY


def text(value: str) -> bytes:
    return struct.pack(">h", len(value)) + value.encode()


def compact(value: str) -> bytes:
    return bytes([len(value) + 1]) + value.encode()


def array(items: Iterable[bytes]) -> bytes:
    listed = list(items)
    return struct.pack(">i", len(listed)) + b"".join(listed)


def acl(name: str) -> bytes:
    """Lets a user read the topic of the same name. As a filter, these bytes select that ACL."""
    return b"\2" + text(name) + b"\3" + text(f"User:{name}") + text("*") + b"\3\3"


class Client:
    """Sends one request at a time, and checks the first error code of each response."""

    def __init__(self, port: int) -> None:
        self.link = socket.create_connection(("127.0.0.1", port), RESPONSE_S).makefile("rwb")

    def call(self, key: int, version: int, body: bytes) -> bytes:
        frame = struct.pack(">hhi", key, version, 1) + text("growth") + body
        self.link.write(struct.pack(">i", len(frame)) + frame)
        self.link.flush()
        length = self.link.read(4)
        if not length:
            raise ConnectionResetError
        return self.link.read(int.from_bytes(length, "big"))[4:]

    def create_topics(self, names: list[str], partitions: int = 1) -> None:
        topics = array(text(name) + struct.pack(">ihii", partitions, 1, 0, 0) for name in names)
        response = self.call(CREATE_TOPICS, 2, topics + TIMEOUT_MS + b"\0")
        assert response[8:].startswith(text(names[0]) + b"\0\0"), response

    def produce(self, topic: str) -> None:
        """Writes to the first partition with acks=all."""
        partitions = array([struct.pack(">ii", 0, len(BATCH)) + BATCH])
        response = self.call(PRODUCE, 3, struct.pack(">hh", -1, -1) + TIMEOUT_MS + array([text(topic) + partitions]))
        assert response[4:].startswith(text(topic) + array([bytes(6)])), response

    def alter_topic(self, name: str) -> None:
        values = {"retention.ms": "9000000", "min.insync.replicas": "1"}
        configs = array(text(key) + b"\0" + text(value) for key, value in values.items())
        response = self.call(INCREMENTAL_ALTER_CONFIGS, 0, array([b"\2" + text(name) + configs]) + b"\0")
        assert response[8:10] == b"\0\0", response

    def delete_topic(self, name: str) -> None:
        response = self.call(DELETE_TOPICS, 1, array([text(name)]) + TIMEOUT_MS)
        assert response[8:] == text(name) + b"\0\0", response

    def create_acls(self, names: list[str]) -> None:
        response = self.call(CREATE_ACLS, 1, array(map(acl, names)))
        assert response[8:10] == b"\0\0", response

    def delete_acl(self, name: str) -> None:
        response = self.call(DELETE_ACLS, 1, array([acl(name)]))
        assert text(f"User:{name}") in response, response

    def heartbeat(self, member: str, epoch: int) -> bool:
        """Joins the group with epoch 0, and leaves it with -1. Returns whether that succeeded."""
        body = b"\0" + compact("group") + compact(member) + struct.pack(">i", epoch) + b"\0\0" + TIMEOUT_MS
        return self.call(CONSUMER_GROUP_HEARTBEAT, 0, body + b"\2" + compact("read") + b"\0\1\0")[5:7] == b"\0\0"

    def join(self, member: str) -> None:
        assert self.heartbeat(member, 0)

    def restart_member(self, member: str) -> None:
        assert self.heartbeat(member, -1)
        self.join(member)


class Profiled(Broker):
    """A broker under Callgrind."""

    def command(self) -> list[str | Path]:
        callgrind = ["valgrind", "-q", "--tool=callgrind", "--instr-atstart=no", "--callgrind-out-file=count"]
        return [*callgrind, *super().command()]

    def control(self, flag: str) -> None:
        subprocess.run(["callgrind_control", flag, str(self.process.pid)], check=True, capture_output=True)

    def take_count(self) -> int:
        """The instructions of all threads since the count was zeroed."""
        self.control("--dump")
        (dump,) = self.dir.glob("count.*")
        (count,) = re.findall(rb"^totals: (\d+)", dump.read_bytes(), re.MULTILINE)
        dump.unlink()
        return int(count)

    def count(self, change: Callable[[str], None], prefix: str) -> int:
        """The instructions for one change."""
        counts = []
        for number in range(ROUNDS):
            self.control("--zero")
            for each in range(CHANGES):
                change(f"{prefix}{number * CHANGES + each}")
            counts.append(self.take_count())
        return min(counts) // CHANGES


class Coordinator(Profiled):
    def is_ready(self) -> bool:
        """Whether the group has a coordinator."""
        try:
            client = Client(self.port)
            client.call(FIND_COORDINATOR, 0, text("group"))
            return client.heartbeat("first", 0)
        except OSError:
            return False


def measure(broker: Profiled, client: Client, before: int, size: int) -> dict[str, int]:
    """Grows the cluster to `size` topics and members, and counts each kind of change."""
    client.create_topics([f"topic{number}" for number in range(before, size)])
    client.create_acls([f"acl{size}-{number}" for number in range((size - before) * ACLS_PER_TOPIC)])
    for number in range(before, size):
        client.join(f"member{number}")
    broker.control("--instr=on")
    counts = {
        "create a topic": broker.count(lambda name: client.create_topics([name]), "new"),
        "alter a topic": broker.count(client.alter_topic, "new"),
        "delete a topic": broker.count(client.delete_topic, "new"),
        "delete an ACL": broker.count(client.delete_acl, f"acl{size}-"),
        "join a group": broker.count(client.join, f"new{size}-"),
        "leave it and join again": broker.count(client.restart_member, f"new{size}-"),
    }
    broker.control("--instr=off")
    return counts


def count_write(cluster: Cluster) -> int:
    """The instructions of all brokers for one replicated write, beyond those that they run without any."""
    client = Client(cluster[cluster.metadata().topics["busy"][0].leader].port)
    for broker in cluster:
        broker.control("--instr=on")

    def count_periods(writes: int) -> tuple[int, int]:
        began = time.monotonic()
        for broker in cluster:
            broker.control("--zero")
        for _ in range(writes):
            client.produce("busy")

        whole, part = divmod(time.monotonic() - began, PERIOD_S)
        time.sleep(PERIOD_S - part)
        return sum(broker.take_count() for broker in cluster), int(whole) + 1

    # The first period has what is left of the topics' creation.
    count_periods(1)
    busy, busy_periods = count_periods(WRITES)
    idle, idle_periods = count_periods(0)

    for broker in cluster:
        broker.control("--instr=off")
    return (busy - idle * busy_periods // idle_periods) // WRITES


def do_idle_partitions_tax_writes(binary: str) -> bool:
    settings = ("num.shards=1", "metrics.listener=", "log.level=error", "broker.session.timeout.ms=60000")
    # The creation of a WAL would fall into the first measurement.
    with Cluster(*settings, "log.write.ahead.bytes=0", binary=binary, broker_type=Profiled) as cluster:
        cluster.cli("topic create busy --partitions 1 --replication-factor 3")
        alone = count_write(cluster)

        for number in range(IDLE_TOPICS):
            cluster.cli(f"topic create idle{number} --partitions {IDLE_TOPIC_PARTITIONS} --replication-factor 3")
        cluster.wait_until_in_sync()
        ratio = count_write(cluster) / alone

    idle = IDLE_TOPICS * IDLE_TOPIC_PARTITIONS
    print(f"a replicated write: {alone:,} instructions, and {ratio:.2f} times that beside {idle:,} idle partitions")
    return ratio > WRITE_RATIO_MAX


def do_changes_grow(binary: str, folder: str) -> bool:
    with Coordinator(*SETTINGS, binary=binary, folder=Path(folder)) as broker:
        client = Client(broker.port)
        client.create_topics(["read"], GROUP_PARTITIONS)
        small = measure(broker, client, 0, SMALL)
        large = measure(broker, client, SMALL, LARGE)
    for name, count in small.items():
        print(f"{name}: {count:,} instructions, and {large[name] / count:.2f} times that at ten times the size")
    return any(large[name] > RATIO_MAX * count for name, count in small.items())


def main(binary: str, folder: str) -> None:
    sys.exit(any([do_changes_grow(binary, folder), do_idle_partitions_tax_writes(binary)]))


if __name__ == "__main__":
    main(*sys.argv[1:])
