"""Kills leaders under three clients: `defaults.py HIGHWATER FRANZ_GO_PROGRAM ROUNDS`. See `defaults`."""

import os
import statistics
import subprocess
import sys
import threading
import time
from pathlib import Path

from confluent_kafka import ElectionType
from confluent_kafka.admin import AdminClient, NewTopic

from failover import TOPIC, await_healthy
from local_cluster import LocalCluster

HERE = Path(__file__).parent
PARTITIONS = 6
# franz-go asks for metadata at most every five seconds, so a round begins when the last one is longer ago.
CALM_S, DOWN_S = 6, 6
START_S = 120


class Client:
    """A producer, and when each partition has acknowledged a record of it."""

    def __init__(self, command):
        self.process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, stdin=subprocess.DEVNULL)
        self.acknowledged = [[] for _ in range(PARTITIONS)]
        threading.Thread(target=self.listen, daemon=True).start()

    def listen(self):
        for line in self.process.stdout:
            if line.strip().isdigit():
                self.acknowledged[int(line)].append(time.monotonic())

    def await_start(self):
        deadline = time.monotonic() + START_S
        while not all(self.acknowledged):
            assert time.monotonic() < deadline, f"{self.process.args[0]} does not write"
            time.sleep(0.1)

    def gap(self, partitions, since):
        """The longest time without an acknowledgement that ends after `since`."""
        timelines = [self.acknowledged[partition] + [time.monotonic()] for partition in partitions]
        return max(after - before for times in timelines for before, after in zip(times, times[1:]) if after > since)


def kill(cluster, admin, clients, broker):
    """Returns each client's gap."""
    await_healthy(admin, PARTITIONS)
    admin.elect_leaders(ElectionType.PREFERRED).result()
    time.sleep(CALM_S)
    led = [partition for partition, leader in await_healthy(admin, PARTITIONS).items() if leader == broker]
    role, killed_at = " (controller)" * (cluster.controller() == broker), time.monotonic()
    cluster.kill(broker)
    time.sleep(DOWN_S)
    gaps = {name: client.gap(led, killed_at) for name, client in clients.items()}
    print(f"  broker {broker}{role}:", *(f"{name} {gap:.2f} s" for name, gap in gaps.items()), file=sys.stderr, flush=True)
    cluster.start_only(broker)
    return gaps


def main(binary, franz, rounds):
    java = ["java", "-Xmx256m", "-cp", os.environ["KAFKA_CLASSPATH"], HERE / "Plain.java"]
    commands = {"librdkafka": [sys.executable, HERE / "plain.py"], "java": java, "franz-go": [franz]}
    with LocalCluster(binary) as cluster:
        admin = AdminClient({"bootstrap.servers": cluster.bootstrap, "log_level": 0})
        admin.create_topics([NewTopic(TOPIC, PARTITIONS, cluster.nodes)])[TOPIC].result()
        clients = {name: Client([*command, cluster.bootstrap, TOPIC]) for name, command in commands.items()}
        try:
            for client in clients.values():
                client.await_start()
            measured = [kill(cluster, admin, clients, number % cluster.nodes + 1) for number in range(int(rounds))]
        finally:
            for client in clients.values():
                client.process.kill()
    for name in clients:
        gaps = sorted(each[name] for each in measured)
        print(f"{name}: median {statistics.median(gaps):.2f} s, {gaps[0]:.2f} to {gaps[-1]:.2f} s ({rounds} rounds)")


if __name__ == "__main__":
    main(*sys.argv[1:])
