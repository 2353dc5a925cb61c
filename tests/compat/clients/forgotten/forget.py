"""Idempotent producers go on in partitions that have forgotten them: `forget.py WORK`.

Each client's sender takes `BOOTSTRAP TOPIC`, and reads lines of concurrent sends, such as `a:0,1 b:0`. That line writes
`a/0` and `b/0` to partition 0, and `a/1` to partition 1. For each, the sender prints `acknowledged VALUE` or
`failed VALUE`.
"""

import os
import subprocess
import sys
from collections import Counter
from contextlib import ExitStack, contextmanager
from pathlib import Path

from harness import Broker
from kafka import KafkaAdminClient, TopicPartition

HERE = Path(__file__).parent
PARTITIONS = range(4)
EXPIRATION_KEY = "producer.id.expiration.ms"
# A producer expires at the second checkpoint after its last batch, and those are a minute apart.
EXPIRY_SECONDS = 150


def commands(work):
    return {
        "kafkajs": ["node", HERE / "sender.js"],
        "confluent": [sys.executable, HERE / "sender.py", "confluent"],
        "kafka-python": [sys.executable, HERE / "sender.py", "kafka-python"],
        "aiokafka": [sys.executable, HERE / "sender.py", "aiokafka"],
        "franz": [f"{work}/sender"],
        "java": ["java", "-cp", os.environ["KAFKA_CLASSPATH"], HERE / "Sender.java"],
    }


@contextmanager
def started(command):
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        try:
            yield process
        finally:
            process.kill()


def send(sender, sends):
    """Sends one record to each of the partitions of each name, and returns the values."""
    words = [f"{name}:{','.join(map(str, partitions))}" for name, partitions in sends.items()]
    print(*words, file=sender.stdin, flush=True)

    values = [f"{name}/{partition}" for name, partitions in sends.items() for partition in partitions]
    outcomes = sorted(sender.stdout.readline().strip() for _ in values)
    assert outcomes == sorted(f"acknowledged {value}" for value in values), f"{sender.args}: {outcomes}"
    return values


def check(broker, topic, sender, step):
    # The first partition knows the producer again, so a request can succeed there and fail in another.
    values = send(sender, {f"{step}-alone": [0]})
    sends = {}
    for partition in PARTITIONS[1:]:
        sends[f"{step}-pair{partition}"] = [0, partition]
        sends[f"{step}-single{partition}"] = [0]
    values += send(sender, sends)
    values += send(sender, {f"{step}-all{number}": PARTITIONS for number in range(20)})

    read = broker.cli(f"consume {topic} --from earliest --exit-at-end").split()
    stored = Counter(value for value in read if value.startswith(f"{step}-"))
    acknowledged = Counter(values)
    assert stored == acknowledged, f"{topic}: lost {acknowledged - stored}, duplicated {stored - acknowledged}"


def create(broker, topics):
    for topic in topics:
        broker.cli(f"topic create {topic} --partitions {len(PARTITIONS)}")


def recreate(broker, topics):
    for topic in topics:
        broker.cli(f"topic delete {topic}")
    create(broker, topics)


def expire(broker, topics):
    admin = KafkaAdminClient(bootstrap_servers=broker.bootstrap)
    partitions = [TopicPartition(topic, partition) for topic in topics for partition in PARTITIONS]

    def are_expired():
        return not any(state.active_producers for state in admin.describe_producers(partitions).values())

    broker.cli(f"broker alter --all --config {EXPIRATION_KEY}=1")
    broker.wait_for("the producers' expiry", are_expired, EXPIRY_SECONDS, interval=1)
    broker.cli(f"broker alter --all --delete-config {EXPIRATION_KEY}")
    admin.close()


def recreate_and_restart(broker, topics):
    recreate(broker, topics)
    assert broker.stop() == 0
    broker.start()


def main(work):
    with Broker() as broker, ExitStack() as stack:
        clients = commands(work)
        create(broker, clients)
        senders = {
            name: stack.enter_context(started([*command, broker.bootstrap, name])) for name, command in clients.items()
        }
        for sender in senders.values():
            send(sender, {"first": PARTITIONS})

        for forget in [expire, recreate, recreate_and_restart]:
            forget(broker, clients)
            for topic, sender in senders.items():
                check(broker, topic, sender, forget.__name__)
    print(f"forgotten: {len(senders)} clients store each record once after an expiry, a re-created topic and a restart")


if __name__ == "__main__":
    main(*sys.argv[1:])
