"""Three brokers of either product: TLS and SCRAM for clients, and mutual TLS between the nodes."""

import os
import shutil
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

from harness import Broker, Server, free_ports

NODES = (1, 2, 3)
MECHANISM = "SCRAM-SHA-256"
USER = "bench"
PASSWORD = "password-of-the-benchmark"
LOGIN_MODULE = "org.apache.kafka.common.security.scram.ScramLoginModule required"
# Those of Kafka's start script.
JVM_FLAGS = ("-Xms1G", "-Xmx1G", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20", "-XX:InitiatingHeapOccupancyPercent=35")


def java(*words: object) -> list[str]:
    logging = f"-Dlog4j2.configurationFile={os.environ['KAFKA_HOME']}/log4j2.yaml"
    return ["java", "-cp", os.environ["KAFKA_CLASSPATH"], logging, *map(str, words)]


class KafkaBroker(Server):
    start_seconds = 300

    def __init__(self, folder: Path) -> None:
        super().__init__(folder)
        self.bootstrap, self.internal, self.controller = (f"127.0.0.1:{port}" for port in [self.port, *free_ports(2)])
        self.data = self.dir / "data"
        self.properties = self.dir / "server.properties"

    def command(self) -> list[str]:
        return java(*JVM_FLAGS, "kafka.Kafka", self.properties)

    def wipe(self) -> None:
        """Leaves a data directory that is only formatted."""
        shutil.rmtree(self.data, ignore_errors=True)
        user = f"{MECHANISM}=[name={USER},password={PASSWORD}]"
        command = java("kafka.tools.StorageTool", "format", "-t", "highwaterComparison00w", "-c", self.properties)
        subprocess.run([*command, "--add-scram", user], check=True, stdout=subprocess.DEVNULL)


@dataclass
class SecureCluster:
    name: str
    brokers: Sequence[Broker | KafkaBroker]
    # Has the certificates.
    directory: Path

    def client_file(self) -> Path:
        path = self.directory / f"{self.name}.properties"
        path.write_text("\n".join([
            f"bootstrap.servers={','.join(broker.bootstrap for broker in self.brokers)}",
            "security.protocol=SASL_SSL",
            f"sasl.mechanism={MECHANISM}",
            f'sasl.jaas.config={LOGIN_MODULE} username="{USER}" password="{PASSWORD}";',
            *trust(self.directory),
        ]))
        return path


def trust(directory: Path) -> list[str]:
    return ["ssl.truststore.type=PEM", f"ssl.truststore.location={directory}/ca.crt"]


def common_settings(directory: Path, node: int, voters: Sequence[str]) -> list[str]:
    return [
        f"node.id={node}",
        f"controller.quorum.voters={','.join(f'{voter}@{address}' for voter, address in enumerate(voters, 1))}",
        "inter.broker.listener.name=INTERNAL",
        f"sasl.enabled.mechanisms={MECHANISM}",
        "ssl.client.auth=required",
        "ssl.keystore.type=PEM",
        f"ssl.keystore.location={directory}/broker.pem",
        *trust(directory),
        "min.insync.replicas=2",
        # The records of a round are deleted before they fill the disk.
        "log.retention.check.interval.ms=10000",
    ]


@contextmanager
def running(brokers: Sequence[Server]) -> Iterator[None]:
    with ExitStack() as stack:
        for broker in brokers:
            stack.push(broker.__exit__)
            broker.launch()
        for broker in brokers:
            broker.wait_for(f"the start of {broker.name}", broker.is_ready, broker.start_seconds)
        yield


@contextmanager
def highwater_cluster(directory: Path) -> Iterator[SecureCluster]:
    brokers = [Broker(folder=directory / f"highwater-{node}") for node in NODES]
    for node, broker in zip(NODES, brokers, strict=True):
        broker.configure(
            *common_settings(directory, node, [voter.internal for voter in brokers]),
            f"listeners=SASL_SSL://{broker.bootstrap},INTERNAL://{broker.internal}",
            "listener.security.protocol.map=SASL_SSL:SASL_SSL,INTERNAL:SSL",
            "http.listeners=",
        )

    with running(brokers):
        first = brokers[0]
        admin = first.wait_for("an administrator", lambda: next(directory.glob("*/data/admin.properties"), None))
        first.wait_for("three brokers", lambda: all(broker.is_serving() for broker in brokers))
        first.run("user", "create", USER, "--password-file=-", "--command-config", admin, stdin=PASSWORD)
        yield SecureCluster("Highwater", brokers, directory)


@contextmanager
def kafka_cluster(directory: Path) -> Iterator[SecureCluster]:
    brokers = [KafkaBroker(directory / f"kafka-{node}") for node in NODES]
    for node, broker in zip(NODES, brokers, strict=True):
        broker.properties.write_text("\n".join([
            *common_settings(directory, node, [voter.controller for voter in brokers]),
            "process.roles=broker,controller",
            "controller.listener.names=CONTROLLER",
            f"listeners=SASL_SSL://{broker.bootstrap},INTERNAL://{broker.internal},CONTROLLER://{broker.controller}",
            "listener.security.protocol.map=SASL_SSL:SASL_SSL,INTERNAL:SSL,CONTROLLER:SSL",
            f"listener.name.sasl_ssl.{MECHANISM.lower()}.sasl.jaas.config={LOGIN_MODULE};",
            f"log.dirs={broker.data}",
            "log.segment.delete.delay.ms=0",
        ]))
        broker.wipe()

    with running(brokers):
        yield SecureCluster("Kafka", brokers, directory)
