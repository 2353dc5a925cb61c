"""Slow calls delay nobody, a caller who leaves changes nothing, and validation is bounded: load.py HIGHWATER."""

import json
import select
import subprocess
import sys
from http.client import HTTPConnection
from pathlib import Path

from confluent_kafka import KafkaError, Producer
from local_cluster import LocalCluster

VERSIONS = 60
PEAK_MIB_MAX = 512


class Broker:
    def __init__(self, cluster: LocalCluster) -> None:
        self.http = cluster.status()[0]["http"]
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


def check_slow_calls(broker: Broker, prefix: bytes) -> None:
    for version in range(1, VERSIONS + 1):
        key = {"keytype": "SCHEMA", "subject": "large", "version": version, "magic": 1}
        value = large_schema(version) | {"id": 100 + version}
        assert broker.produce("_schemas", json.dumps(value).encode(), json.dumps(key)) is None
    broker.call("PUT", "/config/large", {"compatibility": "FULL_TRANSITIVE"})

    slow = broker.send("POST", "/compatibility/subjects/large/versions", large_schema(0))
    assert broker.call("GET", "/subjects/large/versions/latest")["version"] == VERSIONS
    assert broker.call("POST", "/subjects/small/versions", {"schema": '"int"'})["version"] == 1
    assert broker.produce("events", prefix + b"[]") is None
    assert not select.select([slow.sock], [], [], 0)[0], "the other requests must overtake the slow one"

    abandoned = broker.send("POST", "/subjects/large/versions", large_schema(1000))
    broker.call("GET", "/config")
    abandoned.close()
    assert json.load(slow.getresponse()) == {"is_compatible": True}
    version = broker.call("POST", "/subjects/large/versions", large_schema(1001))["version"]
    assert version == VERSIONS + 1, "the abandoned registration must have no effect"


def check_memory(broker: Broker, prefix: bytes, pid: int) -> None:
    for element, count, error in [
        (b'{"k":0}', 150_000, None),
        (b"0", 1_200_000, None),
        (b"[0]", 400_000, None),
        (b'"' + b"x" * (60 << 20) + b'"', 1, None),
        (b'{"k":0}', 7_000_000, KafkaError.INVALID_RECORD),
    ]:
        assert broker.produce("events", prefix + b"[" + (element + b",") * count + b"0]") == error, count
    peak_mib = int(Path(f"/proc/{pid}/status").read_text().split("VmHWM:")[1].split()[0]) >> 10
    assert peak_mib <= PEAK_MIB_MAX, peak_mib
    print(f"registry-load: the broker's memory peaked at {peak_mib} MiB")


def check_outage() -> None:
    with LocalCluster(sys.argv[1]) as cluster:
        broker = Broker(cluster)
        schema_id = broker.call("POST", "/subjects/large/versions", large_schema(0))["id"]
        cluster.kill(2, 3)
        for query in ["format=serialized", "subject=other"]:
            assert "schema" in broker.call("GET", f"/schemas/ids/{schema_id}?{query}"), query


def main() -> None:
    with LocalCluster(sys.argv[1], nodes=1) as cluster:
        configs = ["-c", "confluent.value.schema.validation=true", "-c", "schema.payload.validation=true"]
        subprocess.check_call([cluster.binary, "topic", "create", "events", *configs, "--bootstrap", cluster.bootstrap])
        broker = Broker(cluster)
        schema = {"schemaType": "JSON", "schema": '{"type":"array"}'}
        prefix = broker.call("POST", "/subjects/events-value/versions", schema)["id"].to_bytes(5, "big")

        check_memory(broker, prefix, cluster.pid(1))
        check_slow_calls(broker, prefix)
    check_outage()


if __name__ == "__main__":
    main()
