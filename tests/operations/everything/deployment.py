"""Six secured brokers in three racks, two workers, two SQL servers and two teams, set up as the manual says."""

import logging
import os
import shutil
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from confluent_kafka import Message
from harness import Server
from harness.command_line import CommandLine
from processes import OLD_HIGHWATER, PASSWORD, Node, Service
from resources import TIERED_CACHE_MIB
from servers import consume

RACKS = "abc"
TEAMS = ("bank", "shop")
SETTINGS = (
    "num.shards=1",
    "offsets.topic.num.partitions=3",
    "transaction.state.log.num.partitions=3",
    "log.retention.check.interval.ms=5000",
    "remote.storage.upload.interval.ms=20000",
    "remote.storage.restore.point.interval.ms=30000",
    "remote.storage.delete.delay.ms=60000",
    # Heartbeats and empty fetches are much of the work at these rates, and the cores may be shared.
    "broker.heartbeat.interval.ms=1500",
    "broker.session.timeout.ms=6000",
    "controller.quorum.election.timeout.ms=3000",
    "replica.fetch.wait.max.ms=2000",
    # A large cache would still be filling at the end of the run, which looks like a leak.
    f"log.direct.io.cache.bytes={4 << 20}",
    f"remote.storage.cache.bytes={TIERED_CACHE_MIB << 20}",
    f"remote.storage.extent.bytes={1 << 20}",
)
TIERED = "-c remote.storage.enable=true -c encryption=on -c segment.ms=60000 -c local.retention.ms=30000"


@dataclass
class Endpoint:
    """How librdkafka reaches a cluster."""

    bootstrap: str
    ca_file: Path

    def client(self, team: str) -> dict[str, Any]:
        return {"bootstrap.servers": self.bootstrap, "security.protocol": "SASL_SSL",
                "ssl.ca.location": str(self.ca_file), "sasl.mechanism": "SCRAM-SHA-512", "sasl.username": team,
                "sasl.password": PASSWORD, "logger": logging.getLogger("clients"),
                # With its defaults, librdkafka waits minutes for a broker that hangs. In a frozen rack it may wait for
                # its coordinator and then for both brokers, and no running broker can signal such a stall.
                "socket.timeout.ms": 5000, "socket.connection.setup.timeout.ms": 5000,
                "topic.metadata.refresh.interval.ms": 10_000, "reconnect.backoff.max.ms": 2000}

    def read(self, team: str, topic: str) -> list[Message]:
        return consume(self.bootstrap, topic, self.client(team) | {"group.id": f"{team}-judge"})


class Deployment(CommandLine):
    """Commands run as the first administrator."""

    command_seconds = 360

    def __init__(self, stack: ExitStack, work: Path) -> None:
        self.stack = stack
        self.work = work
        self.binary = OLD_HIGHWATER
        self.key_file = work / "master.key"
        self.key_file.touch(0o600)
        self.key_file.write_text(os.urandom(32).hex())
        self.settings = [*SETTINGS, f"remote.storage.url=file://{work}/bucket",
                         f"encryption.master.keys.file={self.key_file}"]

        self.nodes = [Node(number, rack, work) for number, rack in enumerate(2 * RACKS, 1)]
        self.bootstrap = ",".join(node.bootstrap for node in self.nodes)
        self.endpoint = Endpoint(self.bootstrap, work / "ca.pem")

        self._start_brokers()
        self._create_users()
        self.workers = [self._join_service("connect", rack) for rack in "ab"]
        self.sql_servers = [self._join_service("sql", rack) for rack in "bc"]
        self.services = self.workers + self.sql_servers
        self.processes = self.nodes + self.services

    def client_environment(self) -> dict[str, str]:
        return super().client_environment() | {"HIGHWATER_CLIENT_CONFIG": str(self.work / "admin.properties")}

    def cli_as(self, team: str, line: str) -> None:
        self.cli(f"{line} --config {self.work}/{team}.properties")

    def sql(self, team: str, script: str) -> None:
        body = {"ksql": script, "streamsProperties": {"auto.offset.reset": "earliest"}}
        self.sql_servers[0].call(team, "POST", "/ksql", body)

    def await_health(self, flags: str = "") -> None:
        self.cli(f"cluster health --wait 300 --disk-used-max 100 {flags}")

    def invite(self, node: Node) -> None:
        """The node joins with a new node key at its next start."""
        node.flags = ["--join", self.cli(f"cluster invite --node {node.number}").strip()]

    def _start(self, server: Server) -> None:
        # With huge pages, resident memory rises by 2 MiB for a single byte, and that noise would hide a leak.
        server.environment["MIMALLOC_ALLOW_THP"] = "0"
        self.stack.callback(server.close)
        server.start()

    def _start_brokers(self) -> None:
        for node in self.nodes:
            node.configure(*self.settings)

        first, *others = self.nodes
        self._start(first)
        first.wait_for("the administrator's file", first.admin_file.exists)
        # The first node may lose its disk like any other.
        shutil.copy(first.admin_file, self.work)
        shutil.copy(first.ca_file, self.work)

        for node in others:
            self.invite(node)
            self._start(node)
        self.await_health()

    def _create_users(self) -> None:
        for user in (*TEAMS, "monitor"):
            self.cli(f"user create {user} --password-file - --client-file {self.work}/{user}.properties", PASSWORD)

        for team in TEAMS:
            names = " ".join(f"--{kind} {team}-" for kind in ("topic", "group", "transactional-id", "connector"))
            self.cli(f"acl create --principal {team} --operation All --prefix {names} --topic dlq.{team}- "
                     f"--query {team.upper()}_")
        self.cli("acl create --principal monitor --operation DescribeConfigs --cluster")
        self.cli("acl create --principal monitor --operation Describe --prefix --query ''")

    def _join_service(self, kind: str, rack: str) -> Service:
        token = self.cli(f"cluster invite --{kind} --host 127.0.0.1").strip()
        service = Service(kind, rack, token, self.endpoint.ca_file, self.work)
        self._start(service)
        return service
