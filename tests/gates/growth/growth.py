"""Counts the instructions of small changes under Callgrind: `growth.py HIGHWATER DIR`. See `run`."""

import re
import socket
import struct
import subprocess
import sys
from collections.abc import Callable, Iterable
from pathlib import Path

from harness import AUTHORIZER, Broker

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
FIND_COORDINATOR, CREATE_TOPICS, DELETE_TOPICS, CREATE_ACLS, DELETE_ACLS = 10, 19, 20, 30, 31
INCREMENTAL_ALTER_CONFIGS, CONSUMER_GROUP_HEARTBEAT = 44, 68
TIMEOUT_MS = struct.pack(">i", 600_000)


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

    def __init__(self, binary: str, folder: Path) -> None:
        callgrind = ["valgrind", "-q", "--tool=callgrind", "--instr-atstart=no", f"--callgrind-out-file={folder}/count"]
        super().__init__(*SETTINGS, binary=binary, prefix=callgrind, folder=folder)

    def is_ready(self) -> bool:
        """Whether the group has a coordinator."""
        try:
            client = Client(self.port)
            client.call(FIND_COORDINATOR, 0, text("group"))
            return client.heartbeat("first", 0)
        except OSError:
            return False

    def control(self, flag: str) -> None:
        subprocess.run(["callgrind_control", flag, str(self.process.pid)], check=True, capture_output=True)

    def count(self, change: Callable[[str], None], prefix: str) -> int:
        """The instructions of all threads for one change."""
        counts = []
        for number in range(ROUNDS):
            self.control("--zero")
            for each in range(CHANGES):
                change(f"{prefix}{number * CHANGES + each}")
            self.control("--dump")
            (dump,) = self.dir.glob("count.*")
            counts += re.findall(rb"^totals: (\d+)", dump.read_bytes(), re.MULTILINE)
            dump.unlink()
        return min(map(int, counts)) // CHANGES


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


def main(binary: str, folder: str) -> None:
    with Profiled(binary, Path(folder)) as broker:
        client = Client(broker.port)
        client.create_topics(["read"], GROUP_PARTITIONS)
        small = measure(broker, client, 0, SMALL)
        large = measure(broker, client, SMALL, LARGE)
    for name, count in small.items():
        print(f"{name}: {count:,} instructions, and {large[name] / count:.2f} times that at ten times the size")
    sys.exit(any(large[name] > RATIO_MAX * count for name, count in small.items()))


if __name__ == "__main__":
    main(*sys.argv[1:])
