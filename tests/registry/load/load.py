"""Slow calls delay nobody, a caller who leaves changes nothing, and validation is bounded: load.py HIGHWATER."""

import json
import select
import sys
from http.client import HTTPConnection
from pathlib import Path

from confluent_kafka import KafkaError, Producer
from harness import Cluster

VERSIONS = 60
PEAK_MIB_MAX = 512


class Client:
    """Calls the registry of broker 1, and produces."""

    def __init__(self, cluster: Cluster) -> None:
        self.http = cluster[1].http
        config = {"compression.type": "zstd", "message.max.bytes": 100 << 20, "log_level": 0}
        self.producer = Producer(config | {"bootstrap.servers": cluster.bootstrap})

    def send(self, method: str, path: str, body: object = None) -> HTTPConnection:
        connection = HTTPConnection(self.http)
        connection.request(method, path, body and json.dumps(body), {"Content-Type": "application/json"})
        return connection

    def call(self, method: str, path: str, body: object = None) -> dict:
        return json.load(self.send(method, path, body).getresponse())

    def produce(self, topic: str, value: bytes, key: str | None = None) -> int | None:
        """Returns the error code."""
        errors = []
        self.producer.produce(topic, value, key, on_delivery=lambda error, _: errors.append(error))
        self.producer.flush()
        return errors[0] and errors[0].code()


def large_schema(number: int) -> dict[str, str]:
    """Any two are compatible."""
    messages = " ".join(f"message T{index} {{ int64 id = 1; bytes data = 2; }}" for index in range(1000))
    return {"schemaType": "PROTOBUF", "schema": f'syntax = "proto3"; option go_package = "v{number}"; {messages}'}


def check_slow_calls(client: Client, prefix: bytes) -> None:
    for version in range(1, VERSIONS + 1):
        key = {"keytype": "SCHEMA", "subject": "large", "version": version, "magic": 1}
        value = large_schema(version) | {"id": 100 + version}
        assert client.produce("_schemas", json.dumps(value).encode(), json.dumps(key)) is None
    client.call("PUT", "/config/large", {"compatibility": "FULL_TRANSITIVE"})

    slow = client.send("POST", "/compatibility/subjects/large/versions", large_schema(0))
    assert client.call("GET", "/subjects/large/versions/latest")["version"] == VERSIONS
    assert client.call("POST", "/subjects/small/versions", {"schema": '"int"'})["version"] == 1
    assert client.produce("events", prefix + b"[]") is None
    assert not select.select([slow.sock], [], [], 0)[0], "the other requests must overtake the slow one"

    abandoned = client.send("POST", "/subjects/large/versions", large_schema(1000))
    client.call("GET", "/config")
    abandoned.close()
    assert json.load(slow.getresponse()) == {"is_compatible": True}
    version = client.call("POST", "/subjects/large/versions", large_schema(1001))["version"]
    assert version == VERSIONS + 1, "the abandoned registration must have no effect"


def check_memory(client: Client, prefix: bytes, pid: int) -> None:
    for element, count, error in [
        (b'{"k":0}', 150_000, None),
        (b"0", 1_200_000, None),
        (b"[0]", 400_000, None),
        (b'"' + b"x" * (60 << 20) + b'"', 1, None),
        (b'{"k":0}', 7_000_000, KafkaError.INVALID_RECORD),
    ]:
        assert client.produce("events", prefix + b"[" + (element + b",") * count + b"0]") == error, count
    peak_mib = int(Path(f"/proc/{pid}/status").read_text().split("VmHWM:")[1].split()[0]) >> 10
    assert peak_mib <= PEAK_MIB_MAX, peak_mib
    print(f"registry-load: the broker's memory peaked at {peak_mib} MiB")


def check_outage() -> None:
    with Cluster(binary=sys.argv[1]) as cluster:
        client = Client(cluster)
        schema_id = client.call("POST", "/subjects/large/versions", large_schema(0))["id"]
        cluster.kill(2, 3)
        for query in ["format=serialized", "subject=other"]:
            assert "schema" in client.call("GET", f"/schemas/ids/{schema_id}?{query}"), query


def main() -> None:
    with Cluster(size=1, binary=sys.argv[1]) as cluster:
        configs = ["-c", "confluent.value.schema.validation=true", "-c", "schema.payload.validation=true"]
        cluster.run("topic", "create", "events", *configs)
        client = Client(cluster)
        schema = {"schemaType": "JSON", "schema": '{"type":"array"}'}
        prefix = client.call("POST", "/subjects/events-value/versions", schema)["id"].to_bytes(5, "big")

        check_memory(client, prefix, cluster[1].process.pid)
        check_slow_calls(client, prefix)
    check_outage()


if __name__ == "__main__":
    main()
