"""The two requests with which the harness observes a cluster, on a plaintext listener.

Every release has these versions, and polling with them starts no process.
"""

import io
import struct
from collections.abc import Callable
from dataclasses import dataclass
from typing import TypeVar

from .ports import connect

Item = TypeVar("Item")
METADATA = 3
DESCRIBE_QUORUM = 55
METADATA_TOPIC = b"__cluster_metadata"
RESPONSE_SECONDS = 10


@dataclass(frozen=True)
class Partition:
    # It is -1 while there is no leader.
    leader: int
    replicas: list[int]
    isr: list[int]


@dataclass(frozen=True)
class Metadata:
    # The brokers that are not fenced, each with its rack.
    racks: dict[int, str | None]
    # The partitions of each topic, by their index.
    topics: dict[str, dict[int, Partition]]


@dataclass(frozen=True)
class Quorum:
    leader: int
    voters: set[int]


class Response(io.BytesIO):
    """Reads the fields of a response in their order."""

    def skip(self, size: int) -> None:
        self.seek(size, io.SEEK_CUR)

    def integer(self, size: int = 4) -> int:
        field = self.read(size)
        if len(field) < size:
            raise ConnectionResetError("the response is incomplete")
        return int.from_bytes(field, signed=True)

    def string(self) -> str:
        """A null string is empty."""
        return self.read(max(self.integer(2), 0)).decode()

    def array(self, read_item: Callable[[], Item]) -> list[Item]:
        return [read_item() for _ in range(self.integer())]


def fetch_metadata(address: str) -> Metadata:
    """Metadata v1 for all topics. Raises OSError if the broker does not respond."""
    response = _call(address, METADATA, 1, struct.pack(">i", -1))

    def read_broker() -> tuple[int, str | None]:
        node = response.integer()
        response.string()  # The host.
        response.skip(4)  # The port.
        return node, response.string() or None

    def read_partition() -> tuple[int, Partition]:
        response.skip(2)  # The error code.
        index = response.integer()
        return index, Partition(response.integer(), response.array(response.integer), response.array(response.integer))

    def read_topic() -> tuple[str, dict[int, Partition]]:
        response.skip(2)  # The error code.
        name = response.string()
        response.skip(1)  # Whether it is internal.
        return name, dict(response.array(read_partition))

    racks = dict(response.array(read_broker))
    response.skip(4)  # The controller.
    return Metadata(racks, dict(response.array(read_topic)))


def fetch_quorum(address: str) -> Quorum | None:
    """DescribeQuorum v0, or None without an active controller. Raises OSError if the broker does not respond."""
    # One topic with the partition 0. The lengths of compact arrays and strings are one more than their counts.
    topics = bytes([2, len(METADATA_TOPIC) + 1]) + METADATA_TOPIC + b"\2" + struct.pack(">i", 0)
    # The header, the partition, the topic and the request each end with no tagged fields.
    response = _call(address, DESCRIBE_QUORUM, 0, b"\0" + topics + b"\0\0\0")

    response.skip(1)  # The header's tagged fields.
    if response.integer(2) != 0:
        return None
    response.skip(len(topics))
    if response.integer(2) != 0:
        return None
    leader = response.integer()
    response.skip(12)  # The leader epoch and the high watermark.

    voters = set()
    for _ in range(response.integer(1) - 1):
        voters.add(response.integer())
        response.skip(9)  # The log end offset and the tagged fields.
    return Quorum(leader, voters)


def _call(address: str, api_key: int, version: int, body: bytes) -> Response:
    # The correlation id is 0, and the client id is null.
    request = struct.pack(">hhih", api_key, version, 0, -1) + body
    with connect(address, RESPONSE_SECONDS) as connection, connection.makefile("rb") as stream:
        connection.sendall(struct.pack(">i", len(request)) + request)
        size = Response(stream.read(4)).integer()
        response = Response(stream.read(size))
    response.skip(4)  # The correlation id.
    return response
