"""How the Kafka modules of Testcontainers start a container: Java's 2.0.2, Python's 4.15.0 and Go's 0.40.0.

Each starts a shell that waits for a script, copies the script in once the published port is known, and waits for a line
in the log.
"""

import re
from dataclasses import dataclass

from engine import PATIENCE_S, Spec
from harness import wait_for

PUBLISHED = 32768
CONFLUENT = "/etc/confluent/docker"
CLUSTER_ID = "highwaterContainers00w"
RUNNING = "Transitioning from RECOVERY to RUNNING"
STARTED = r"\[KafkaServer id=\d+\] started"


@dataclass
class Module:
    # The shell's command for the script, which ends in its path.
    call: str
    steps: list
    awaited: str
    env: dict
    replaces_entrypoint: bool = False
    # The listener for the host, and that for other containers.
    ports: tuple = (9093, 9092)
    inner_host: str = "3f2a9c1b7d10"

    def create(self, engine):
        controller = "KAFKA_PROCESS_ROLES" in self.env
        listeners = {"PLAINTEXT": self.ports[0], "BROKER": self.ports[1]} | ({"CONTROLLER": 9094} if controller else {})
        env = self.env | {
            "KAFKA_LISTENERS": ",".join(f"{name}://0.0.0.0:{port}" for name, port in listeners.items()),
            "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": ",".join(f"{name}:PLAINTEXT" for name in listeners),
            "KAFKA_INTER_BROKER_LISTENER_NAME": "BROKER",
            "KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR": "1",
            "KAFKA_OFFSETS_TOPIC_NUM_PARTITIONS": "1",
            "KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR": "1",
            "KAFKA_TRANSACTION_STATE_LOG_MIN_ISR": "1",
            "KAFKA_LOG_FLUSH_INTERVAL_MESSAGES": str(2**63 - 1),
            "KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS": "0",
        }

        shell = ["sh", "-c", f"while [ ! -f {self.call.split()[-1]} ]; do sleep 0.1; done; {self.call}"]
        words = {"entrypoint" if self.replaces_entrypoint else "command": shell}
        return engine.create(Spec([Module.inner_host], env, ports={PUBLISHED: self.ports[0]}, **words))

    def start(self, container):
        advertised = f"PLAINTEXT://localhost:{PUBLISHED},BROKER://{self.inner_host}:{self.ports[1]}"
        script = ["#!/bin/bash", f"export KAFKA_ADVERTISED_LISTENERS={advertised}", *self.steps]
        container.start().put(self.call.split()[-1], "\n".join(script), 0o755)

        def has_started():
            assert container.is_running(), "the container has stopped"
            return re.search(self.awaited, container.log())

        wait_for(self.awaited, has_started, PATIENCE_S, interval=0.002)


def zookeeper_steps(file):
    return [f"echo clientPort=2181 > {file}", f"zookeeper-server-start {file} &"]


def format_steps(cluster_id):
    formatting = f'kafka-storage format --ignore-formatted -t "{cluster_id}" -c /etc/kafka/kafka.properties'
    file = f"{CONFLUENT}/configure"
    return [f"sed -i /KAFKA_ZOOKEEPER_CONNECT/d {file}", f"echo '{formatting}' >> {file}"]


BROKER_ID = {"KAFKA_BROKER_ID": "1"}
ZOOKEEPER = BROKER_ID | {"KAFKA_ZOOKEEPER_CONNECT": "localhost:2181"}
KRAFT = {
    "KAFKA_NODE_ID": "1",
    "KAFKA_PROCESS_ROLES": "broker,controller",
    "KAFKA_CONTROLLER_LISTENER_NAMES": "CONTROLLER",
    "KAFKA_CONTROLLER_QUORUM_VOTERS": "1@localhost:9094",
}
NAMED = KRAFT | {"CLUSTER_ID": CLUSTER_ID}

JAVA = "/tmp/testcontainers_start.sh"
NO_CHECKS = f"echo '' > {CONFLUENT}/ensure"
LAUNCH = [f". {CONFLUENT}/bash-config", f"{CONFLUENT}/configure", f"{CONFLUENT}/launch"]

MODULES = {
    "Java, KafkaContainer": Module(JAVA, ["/etc/kafka/docker/run"], RUNNING, NAMED, ports=(9092, 9093)),
    "Java, ConfluentKafkaContainer": Module(JAVA, [f"{CONFLUENT}/run"], RUNNING, NAMED, ports=(9092, 9093)),
    "Java, the deprecated class": Module(
        JAVA, [NO_CHECKS, *zookeeper_steps("/tmp/zookeeper.properties"), f"{CONFLUENT}/run"], STARTED, ZOOKEEPER,
        replaces_entrypoint=True,
    ),
    "Python": Module(
        "sh /tc-start.sh", zookeeper_steps("zookeeper.properties") + LAUNCH, STARTED, ZOOKEEPER,
        inner_host="$(hostname -i)",
    ),
    "Python, with_kraft": Module(
        "sh /tc-start.sh", format_steps(CLUSTER_ID) + LAUNCH, "Kafka Server started", NAMED | BROKER_ID,
        inner_host="$(hostname -i)",
    ),
    "Go": Module(
        "bash /usr/sbin/testcontainers_start.sh", [*format_steps("$(kafka-storage random-uuid)"), NO_CHECKS, *LAUNCH],
        RUNNING, KRAFT | BROKER_ID | {"KAFKA_REST_BOOTSTRAP_SERVERS": "PLAINTEXT://0.0.0.0:9093"},
        replaces_entrypoint=True,
    ),
}
