"""The configuration and the lag of a share group."""

import io
import socket
import struct
from collections.abc import Mapping

from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, ResourceType
from live import READY_S

DESCRIBE_SHARE_GROUP_OFFSETS = 90


def configure_group(admin: AdminClient, group: str, config: Mapping[str, object]) -> None:
    entries = [
        ConfigEntry(key, str(value), incremental_operation=AlterConfigOpType.SET) for key, value in config.items()
    ]
    resource = ConfigResource(ResourceType.GROUP, group, incremental_configs=entries)
    admin.incremental_alter_configs([resource])[resource].result()


def total_lag(bootstrap: str, group: str) -> int | None:
    """The number of unfinished records, or None if no broker knows it for every partition of the group."""
    for address in bootstrap.split(","):
        try:
            lags = parse_lags(describe_offsets(address, group))
        except ConnectionRefusedError:
            continue
        if lags and min(lags) >= 0:
            return sum(lags)
    return None


class Response(io.BytesIO):
    """A response in the flexible encoding (KIP-482)."""

    def varint(self) -> int:
        (byte,) = self.read(1)
        return byte if byte < 128 else byte - 128 + 128 * self.varint()

    def length(self) -> int:
        return max(self.varint() - 1, 0)

    def skip_string(self) -> None:
        self.read(self.length())

    def skip_tagged_fields(self) -> None:
        for _ in range(self.varint()):
            self.varint()
            self.read(self.varint())


def describe_offsets(address: str, group: str) -> Response:
    """Sends DescribeShareGroupOffsets 1 for all topics of a group. No Python client has this API."""
    header = struct.pack(">hhihB", DESCRIBE_SHARE_GROUP_OFFSETS, 1, 0, 0, 0)
    request = header + struct.pack("bb", 2, len(group) + 1) + group.encode() + bytes(3)
    host, port = address.rsplit(":", 1)
    with socket.create_connection((host, int(port)), READY_S) as connection, connection.makefile("rb") as stream:
        connection.sendall(struct.pack(">i", len(request)) + request)
        (size,) = struct.unpack(">i", stream.read(4))
        return Response(stream.read(size))


def parse_lags(response: Response) -> list[int]:
    """The lag of each partition, or -1. A broker that is not the coordinator returns no partitions."""
    response.read(4)  # correlation id
    response.skip_tagged_fields()
    response.read(4)  # throttle time
    assert response.length() == 1, "one group was requested"
    response.skip_string()

    lags = []
    for _ in range(response.length()):
        response.skip_string()
        response.read(16)  # topic id
        for _ in range(response.length()):
            _partition, _start_offset, _leader_epoch, lag, error_code = struct.unpack(">iqiqh", response.read(26))
            lags.append(-1 if error_code else lag)
            response.skip_string()
            response.skip_tagged_fields()
        response.skip_tagged_fields()
    return lags
