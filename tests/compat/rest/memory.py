"""HTTP requests cannot exhaust a broker's memory: memory.py HIGHWATER [CASE...].

Every request goes to the first of three default brokers, and each topic has a partition on each. The cap is checked
against the kernel's high-water mark of resident memory, which needs no privileges.
"""

import base64
import http.client
import json
import random
import resource
import socket
import sys
import time
from collections import Counter
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from typing import Any

from confluent_kafka import Producer
from footprint import peak_mib
from harness import Cluster

CAP_MIB = 1024
CONSUMERS = 512
PARTITIONS = range(3)
PATIENCE_S = 180
MIB = 1 << 20
JSON = "application/json"
# What the message of each permitted error must say.
REASONS = {422: "too large", 429: "in progress already", 503: "Try again later"}


class Testbed:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.address = cluster[1].http

    def call(self, method: str, path: str, body: object = None, media_type: str = JSON) -> tuple[int, Any]:
        """The status and the body of a result or a clear error."""
        with closing(http.client.HTTPConnection(self.address, timeout=PATIENCE_S)) as connection:
            headers = {"Content-Type": media_type, "Connection": "close"}
            connection.request(method, path, None if body is None else json.dumps(body).encode(), headers)
            response = connection.getresponse()
            text = response.read()
        if path.startswith("/console"):
            text = text.splitlines()[-1]
        parsed = json.loads(text or "null")
        if response.status >= 300:
            assert response.status in REASONS and REASONS[response.status] in parsed["message"], (path, parsed)
        return response.status, parsed

    def ok(self, method: str, path: str, body: object = None) -> Any:
        status, parsed = self.call(method, path, body)
        assert status < 300, (path, parsed)
        return parsed

    def create_topic(self, topic: str, values: Sequence[bytes]) -> None:
        """Each partition gets all values."""
        self.cluster.run("topic", "create", topic, "--partitions", len(PARTITIONS))
        settings = {"compression.type": "zstd", "message.max.bytes": 300 * MIB, "enable.idempotence": True}
        producer = Producer({"bootstrap.servers": self.cluster.bootstrap, **settings})
        errors = []
        for partition in PARTITIONS:
            for value in values:
                producer.produce(topic, value, partition=partition, on_delivery=lambda error, _: errors.append(error))
        assert producer.flush(PATIENCE_S) == 0 and not any(errors), errors

    def register(self, subject: str, schema_type: str, schema: str) -> int:
        return self.ok("POST", f"/subjects/{subject}/versions", {"schemaType": schema_type, "schema": schema})["id"]

    def create_instance(self, number: int, topic: str, value_format: str) -> str:
        self.ok("POST", f"/consumers/g{number}", {"name": "a", "format": value_format, "auto.offset.reset": "earliest"})
        path = f"/consumers/g{number}/instances/a"
        self.ok("POST", f"{path}/assignments", {"partitions": [{"topic": topic, "partition": it} for it in PARTITIONS]})
        return path

    def send_and_stall(self, request: bytes) -> socket.socket:
        host, port = self.address.rsplit(":", 1)
        connection = socket.socket()
        connection.settimeout(PATIENCE_S)
        # With the large segments of loopback, the kernel would buffer megabytes.
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 1000)
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 16384)
        connection.connect((host, int(port)))
        connection.sendall(request)
        return connection


def at_once(count: int, request: Callable[[int], object]) -> Counter[object]:
    with ThreadPoolExecutor(count) as threads:
        return Counter(threads.map(request, range(count)))


def framed(schema_id: int, payload: bytes) -> bytes:
    return b"\0" + schema_id.to_bytes(4, "big") + payload


def backlog(testbed: Testbed) -> Counter[object]:
    """Far more is fetched than fits, and every consumer still gets its records once and in order."""
    generator = random.Random(1)
    values = [generator.randbytes(10_000) for _ in range(300)]
    testbed.create_topic("backlog", values)
    paths = [testbed.create_instance(number, "backlog", "binary") for number in range(CONSUMERS)]
    positions = [[0 for _ in PARTITIONS] for _ in paths]

    def consume(number: int) -> int:
        deadline = time.monotonic() + PATIENCE_S
        while time.monotonic() < deadline:
            status, records = testbed.call("GET", f"{paths[number]}/records?max_bytes=30000&timeout=30000")
            if status != 200 or not records:
                continue
            for record in records:
                expected = positions[number][record["partition"]]
                assert record["offset"] == expected and base64.b64decode(record["value"]) == values[expected]
                positions[number][record["partition"]] += 1
            return status
        raise AssertionError(f"consumer {number} gets no records")

    # Between its two requests, a consumer loses its buffer to the others.
    return at_once(CONSUMERS, consume) + at_once(CONSUMERS, consume)


def largest(testbed: Testbed) -> Counter[object]:
    """Records on both sides of each limit, first alone and then all at once."""
    document = testbed.register("document", "JSON", '{"type": "array"}')
    message = testbed.register("message", "PROTOBUF", 'syntax = "proto3"; message M { int32 n = 1; }')
    kinds = [
        ("binary", bytes(35 * MIB), 200),
        ("json", b'"' + b"x" * 47 * MIB + b'"', 200),
        ("jsonschema", framed(document, b"[" + b'{"a":1},' * 185_000 + b"0]"), 200),
        ("protobuf", framed(message, b"\0" + b"\x08\x01" * 4 * MIB), 200),
        ("jsonschema", framed(document, b"[" + b'{"a":1},' * 4_000_000 + b"0]"), 422),
        ("binary", bytes(63 * MIB), 422),
        ("binary", bytes(255 * MIB), 422),
    ]
    for kind, (value_format, value, expected) in enumerate(kinds):
        testbed.create_topic(f"large{kind}", [value])
        status, _ = testbed.call("GET", f"/topics/large{kind}/partitions/0/records?format={value_format}")
        assert status == expected, (kind, status)

    paths = []
    for number in range(CONSUMERS):
        kind = number % len(kinds)
        paths.append(testbed.create_instance(number, f"large{kind}", kinds[kind][0]))

    def consume(number: int) -> int:
        return testbed.call("GET", f"{paths[number]}/records?timeout=30000")[0]

    def search(number: int) -> int:
        query = {"topic": f"large{number % len(kinds)}", "from": "newest", "limit": 1}
        _, last = testbed.call("POST", "/console/api/search", query)
        assert last.get("is_done") or REASONS[last["error_code"]] in last["message"], last
        return last.get("error_code", 200)

    statuses = at_once(CONSUMERS, consume)
    assert statuses[200], statuses
    return statuses + at_once(len(kinds), search)


def stalled(testbed: Testbed) -> Counter[object]:
    """Clients that read nothing keep no memory from the others, and miss nothing if they continue."""
    count = 200
    testbed.create_topic("stalled", [json.dumps("x" * 10_000).encode()] * count)
    path = f"/topics/stalled/partitions/0/records?count={count}"
    with ExitStack() as stack:
        request = f"GET {path} HTTP/1.0\r\nHost: localhost\r\n\r\n".encode()
        responses = [http.client.HTTPResponse(stack.enter_context(testbed.send_and_stall(request))) for _ in range(100)]
        for response in responses:
            response.begin()
        served = [response for response in responses if response.status == 200]
        for records in testbed.ok("GET", path), json.load(served[0]), json.load(served[1]):
            assert [record["offset"] for record in records] == list(range(count))
        return Counter(response.status for response in responses)


def producers(testbed: Testbed) -> Counter[object]:
    """A schema's defaults turn tiny requests into 20 MB each. Those that are rejected write nothing."""
    testbed.create_topic("defaults", [])
    schema = {"type": "record", "name": "R", "fields": [{"name": "text", "type": "string", "default": "x" * 100_000}]}
    records = [{"value": {}}] * 200
    body = {"value_schema_id": testbed.register("defaults-value", "AVRO", json.dumps(schema)), "records": records}
    path = "/topics/defaults/partitions/0"

    statuses = at_once(100, lambda _: testbed.call("POST", path, body, "application/vnd.kafka.avro.v2+json")[0])
    assert statuses[200], statuses
    assert testbed.ok("GET", f"{path}/offsets")["end_offset"] == statuses[200] * len(records), statuses
    return statuses


def main(binary: str, names: Sequence[str]) -> None:
    _, descriptors_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (descriptors_max, descriptors_max))

    cases = {case.__name__: case for case in (backlog, largest, stalled, producers)}
    for name in names or cases:
        with Cluster(size=len(PARTITIONS), binary=binary) as cluster:
            testbed = Testbed(cluster)
            statuses = cases[name](testbed)

            testbed.create_topic("afterwards", [b"1"])
            assert testbed.ok("GET", "/topics/afterwards/partitions/0/records")[0]["value"] == 1
            peak = peak_mib(cluster[1].process.pid)
            print(f"{name}: statuses {dict(statuses)}; at most {peak:.0f} MiB", flush=True)
            assert peak <= CAP_MIB, "the broker has exceeded its cap"


if __name__ == "__main__":
    main(sys.argv[1], sys.argv[2:])
