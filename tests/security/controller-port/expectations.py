"""What must work across the brokers, and what must not on their controller ports."""

import json
import ssl
import struct
from contextlib import closing
from pathlib import Path

import requests
from confluent_kafka import Consumer, TopicPartition
from harness import wait_for
from harness.command_line import CommandLine, find_binary
from harness.ports import connect
from load import PARTITIONS, TOPIC
from nodes import CREDENTIALS, MARKER, OPERATOR, Node, Nodes
from servers import consume

FALLBACK_WARNING = "cannot use listener BROKER, so its records cross CONTROLLER in clear text"
# Requests without a client id. Produce v3 and Fetch v4 are for the first partition of the load's topic.
FIRST_PARTITION = struct.pack(">ih", 1, len(TOPIC)) + TOPIC.encode() + struct.pack(">ii", 1, 0)
PRODUCE = struct.pack(">hhih hhi", 0, 3, 0, -1, -1, 1, 1000) + FIRST_PARTITION + struct.pack(">i", 0)
FETCH = struct.pack(">hhih iiiib", 1, 4, 0, -1, -1, 0, 0, 4096, 0) + FIRST_PARTITION + struct.pack(">qi", 0, 4096)
API_VERSIONS = struct.pack(">hhih", 18, 0, 0, -1)


class Anonymous(CommandLine):
    """The command line on a node's controller port, without credentials."""

    def __init__(self, node: Node) -> None:
        self.binary = find_binary(None)
        self.bootstrap = node.internal


def responds(address: str, request: bytes) -> bool:
    """False if the node closes the connection instead."""
    with connect(address, 30) as connection:
        connection.sendall(len(request).to_bytes(4) + request)
        return bool(connection.recv(4))


def negotiate_tls(broker: Node, truststore: Path, keystore: Path) -> str | None:
    """The TLS version with which the inter-broker listener responds to a client, or None if it rejects that."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.load_verify_locations(truststore)
    context.load_cert_chain(keystore)
    try:
        with context.wrap_socket(connect(broker.inter_broker, 30)) as connection:
            connection.sendall(len(API_VERSIONS).to_bytes(4) + API_VERSIONS)
            return connection.version() if connection.recv(4) else None
    except (ssl.SSLError, ConnectionError):
        return None


def expect_closed_ports(nodes: Nodes) -> None:
    for node in nodes.all:
        assert responds(node.internal, API_VERSIONS)
        assert not responds(node.internal, FETCH), f"{node.name} serves Fetch on its controller port"
        assert not responds(node.internal, PRODUCE), f"{node.name} serves Produce on its controller port"

        anonymous = Anonymous(node)
        creation = anonymous.run("user", "create", "guest", check=False)
        assert creation.returncode != 0 and "authoriz" in creation.stderr.lower(), creation
        assert "leader" in anonymous.cli("quorum status").lower()
    assert "guest" not in nodes.cli("user list")


def expect_protected_records(nodes: Nodes) -> None:
    report = nodes.wait_until_healthy()
    assert "CONTROLLER is unauthenticated" in report and "change users and ACLs" in report, report
    assert FALLBACK_WARNING not in report, report
    assert not nodes.have_exposed_records(), "records have crossed a controller port"
    expect_closed_ports(nodes)


def expect_services(nodes: Nodes) -> None:
    """Each broker's services need partitions that the others lead."""
    nodes.cli(f"topic create posts -p {PARTITIONS} -r 3")
    _expect_registry(nodes)
    _expect_rest_proxy(nodes)
    _expect_lag(nodes, len(nodes.brokers) * PARTITIONS)


def _expect_registry(nodes: Nodes) -> None:
    for writer in nodes.brokers:
        schema = {"type": "fixed", "name": MARKER, "size": writer.id}
        versions = f"/subjects/subject-{writer.id}/versions"
        _call(writer, "POST", versions, json={"schema": json.dumps(schema)})
        for reader in nodes.brokers:
            assert json.loads(_call(reader, "GET", f"{versions}/1")["schema"]) == schema


def _expect_rest_proxy(nodes: Nodes) -> None:
    records = [{"partition": partition, "value": MARKER} for partition in range(PARTITIONS)]
    headers = {"Content-Type": "application/vnd.kafka.json.v2+json"}
    for broker in nodes.brokers:
        _call(broker, "POST", "/topics/posts", json={"records": records}, headers=headers)

    values = [json.loads(message.value()) for message in consume(nodes.bootstrap, "posts", CREDENTIALS)]
    assert values == [MARKER] * len(nodes.brokers) * PARTITIONS, values


def _expect_lag(nodes: Nodes, expected: int) -> None:
    def lag() -> float:
        return sum(sum(broker.samples("highwater_group_lag_records")) for broker in nodes.brokers)

    offsets = [TopicPartition("posts", partition, 0) for partition in range(PARTITIONS)]
    with closing(Consumer(CREDENTIALS | {"bootstrap.servers": nodes.bootstrap, "group.id": "idle"})) as consumer:
        consumer.commit(offsets=offsets, asynchronous=False)
    wait_for(lambda: f"a lag of {expected}, not {lag()}", lambda: lag() == expected, interval=1)


def _call(broker: Node, method: str, path: str, **options: object) -> dict:
    response = requests.request(method, broker.registry + path, auth=OPERATOR, timeout=60, **options)
    assert response.ok, f"{method} {path} on {broker.name}: {response.status_code} {response.text}"
    return response.json()
