"""Operates a cluster in three racks: `racks.py KAFKA_GO [--rounds N] [--seed N]`. See `run`."""

import argparse
import itertools
import json
import os
import random
import sys
import time
from collections import Counter
from contextlib import ExitStack, contextmanager
from pathlib import Path

from confluent_kafka import Producer
from harness import Cluster, Program, wait_for
from live import read_topic

HERE = Path(__file__).parent
RACKS = "abc"
PARTITIONS = 6
FAILOVER_SECONDS = 15
# librdkafka waits a minute for a broker that does not respond.
RECOVERY_SECONDS = 120
PROGRESS_RECORDS = 40


class Client(Program):
    """It writes and reads the topic of its name."""

    def values(self, kind):
        return {words[-1] for words in self.lines() if words[0] == kind}

    def wait_for_progress(self):
        wanted = len(self.values("ack")) + PROGRESS_RECORDS
        self.wait_for(f"{self.name} writes", lambda: len(self.values("ack")) >= wanted, RECOVERY_SECONDS, 0.5)
        acknowledged = self.values("ack")
        self.wait_for(f"{self.name} reads", lambda: self.values("read") >= acknowledged, RECOVERY_SECONDS, 0.5)

    def check_log(self, bootstrap):
        self.crash()
        stored = {value.decode() for value in read_topic(bootstrap, self.name, PARTITIONS).values()}
        lost = (self.values("ack") | self.values("read")) - stored
        assert not lost, f"{self.name} has lost {sorted(lost)}"
        errors = Counter(" ".join(words[1:]) for words in self.lines() if words[0] == "error")
        print(f"{self.name}: {len(self.values('ack'))} acknowledged, none lost, {errors.total()} errors reported")
        for reason, count in errors.most_common(3):
            print(f"  {count} times {reason}")


def drain(cluster, rng):
    racks = cluster.metadata().racks
    node = rng.choice([node for node in sorted(racks) if list(racks.values()).count(racks[node]) > 1])
    cluster.cli(f"broker drain {node}")

    # New nodes find the cluster through the first voters.
    if node in cluster.voters:
        cluster.cli(f"broker drain {node} --undo")
    else:
        cluster.stop(node)
        cluster.cli(f"broker forget {node}")


def add_broker(cluster, rng):
    cluster.add(rng.choice(RACKS))
    cluster.wait_for_brokers()
    cluster.cli("cluster rebalance")


def replace_disk(cluster, rng):
    node = rng.choice(cluster.running())
    cluster.kill(node)
    cluster.wipe(node)
    cluster.start(node)


@contextmanager
def killed(cluster, nodes):
    cluster.kill(*nodes)
    yield
    cluster.start(*nodes)


@contextmanager
def paused(cluster, nodes):
    for node in nodes:
        cluster[node].pause()
    yield
    for node in nodes:
        cluster[node].resume()


@contextmanager
def cut_off(cluster, nodes):
    """Clients still reach the nodes."""
    cluster.links.cut(nodes, set(cluster.brokers) - set(nodes))
    yield
    cluster.links.heal()


def wait_until_healthy(cluster):
    cluster.cli("cluster health --strict --disk-used-max 100 --wait 60")


def check_warning(cluster):
    """An explicit assignment is obeyed and reported, and the advice repairs it."""
    cluster.cli("kafka-topics --create --topic crowded --replica-assignment 1:4:2 "
                f"--bootstrap-server {cluster.bootstrap}")
    cluster.cli("cluster health --disk-used-max 100 --wait 60")
    strict = cluster.run("cluster", "health", "--strict", "--json", check=False)
    assert strict.returncode == 1
    assert json.loads(strict.stdout)["warnings"] == [
        "the loss of rack a would stop writes to crowded-0; run `highwater cluster rebalance`"
    ]
    assert cluster[cluster.controller()].metric('highwater_rack_loss_stops_partitions{rack="a"}') == 1

    cluster.cli("cluster rebalance")
    wait_until_healthy(cluster)


def check_dedicated_controllers():
    """Nodes that are only controllers have racks too. Brokers without them are ready only while they lead."""
    cluster = Cluster("num.shards=1", "http.listeners=", size=6, racks="aababc")
    controllers, brokers = list(cluster)[:3], list(cluster)[3:]

    def warnings():
        return json.loads(brokers[0].run("cluster", "health", "--json", check=False).stdout)["warnings"]

    with ExitStack() as running:
        for node in controllers:
            node.configure("process.roles=controller", f"listeners=INTERNAL://{node.internal}")
        for node in brokers:
            node.configure("process.roles=broker")
        for node in cluster:
            running.push(node).launch()
        wait_for("the brokers", lambda: all(node.reports_ready() for node in brokers))
        wait_for("the warning", lambda: any("rack a would stop the metadata quorum" in it for it in warnings()))

        controllers[1].stop()
        controllers[1].configure("broker.rack=c")
        controllers[1].launch()
        brokers[0].cli("cluster health --strict --disk-used-max 100 --wait 60")

        brokers[0].cli("kafka-topics --create --topic single --replica-assignment 4 "
                       f"--bootstrap-server {brokers[0].bootstrap}")
        cluster.kill(1, 2, 3)
        wait_for("the leases", lambda: all("no contact to the controller" in node.log() for node in brokers))
        wait_for("readiness", lambda: [node.reports_ready() for node in brokers] == [True, False, False])


def check_first_bootstrap_server(cluster, kafka_go):
    """kafka-go asks only that broker for a coordinator, also while it is cut off."""
    cluster.cli("topic create late")
    cluster.cli("produce late", stdin="1\n")
    with cut_off(cluster, cluster.rack("a")):
        cluster[1].wait_for("isolation", lambda: not cluster[1].reports_ready())
        with Client("late", [kafka_go, cluster.bootstrap, "late"]) as late:
            late.wait_for("a new group reads", lambda: late.values("read"), RECOVERY_SECONDS, 0.5)
    wait_until_healthy(cluster)


def measure_failover(cluster, survivors, topics):
    """The seconds until all partitions have an ISR of survivors, and those of the topics have taken a write."""
    def has_failed_over():
        partitions = [it for topic in cluster.metadata(survivors[0]).topics.values() for it in topic.values()]
        return all(len(partition.isr) >= 2 and set(partition.isr) <= set(survivors) for partition in partitions)

    began = time.monotonic()
    wait_for("new leaders", has_failed_over, FAILOVER_SECONDS)

    errors = []
    producer = Producer({"bootstrap.servers": cluster[survivors[0]].bootstrap, "log_level": 0})
    for topic, partition in itertools.product(topics, range(PARTITIONS)):
        producer.produce(topic, "probe", partition=partition, on_delivery=lambda error, _: errors.append(error))
    assert producer.flush(FAILOVER_SECONDS) == 0 and not any(errors), errors
    return time.monotonic() - began


def lose_rack(cluster, clients, rack, outage):
    lost = [node for node in cluster.running() if node in cluster.rack(rack)]
    survivors = [node for node in cluster.running() if node not in lost]

    def has_replaced_voter():
        quorum = cluster.quorum(survivors[0])
        return quorum and quorum.voters <= set(survivors)

    with outage(cluster, lost):
        seconds = measure_failover(cluster, survivors, [client.name for client in clients])
        print(f"  rack {rack} {outage.__name__}: all partitions work after {seconds:.1f} s", flush=True)
        assert seconds <= FAILOVER_SECONDS

        # Two voters then share a rack, which must not outlast the outage.
        if len(survivors) >= 3:
            wait_for("the replacement of the voter", has_replaced_voter)
        if outage is not paused:
            for client in clients:
                client.wait_for_progress()


def shuffled_rounds(rng, choices):
    """Each choice comes once before any comes again."""
    while True:
        yield from rng.sample(choices, len(choices))


def create_clients(bootstrap, kafka_go):
    java = ["java", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", os.environ["KAFKA_CLASSPATH"],
            f"-Dlog4j2.configurationFile={os.environ['KAFKA_HOME']}/log4j2.yaml"]
    return [
        Client("java", [*java, HERE / "DefaultClient.java", bootstrap, "java"]),
        Client("librdkafka", [sys.executable, HERE / "default_client.py", bootstrap, "librdkafka"]),
        Client("kafka-go", [kafka_go, bootstrap, "kafka-go", "write"]),
    ]


def run(cluster, clients, rounds, rng):
    operations = shuffled_rounds(rng, [drain, add_broker, replace_disk])
    outages = shuffled_rounds(rng, [killed, paused, cut_off])
    for operation in itertools.islice(operations, rounds):
        print(f"{operation.__name__} with the brokers {cluster.running()}", flush=True)
        operation(cluster, rng)
        wait_until_healthy(cluster)

        lose_rack(cluster, clients, rng.choice(RACKS), next(outages))
        wait_until_healthy(cluster)
        for client in clients:
            client.wait_for_progress()


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("kafka_go")
    parser.add_argument("--rounds", type=int, default=6)
    parser.add_argument("--seed", type=int, default=1)
    arguments = parser.parse_args()
    print(f"tests/run racks --rounds {arguments.rounds} --seed {arguments.seed}", flush=True)
    check_dedicated_controllers()

    settings = "num.shards=1", "http.listeners=", "controller.quorum.voter.silence.max.ms=8000"
    with Cluster(*settings, size=6, racks=RACKS, has_links=True) as cluster, ExitStack() as running:
        clients = create_clients(cluster.bootstrap, arguments.kafka_go)
        for client in clients:
            cluster.cli(f"topic create {client.name} --partitions {PARTITIONS}")
            running.enter_context(client).wait_for_progress()

        check_warning(cluster)
        check_first_bootstrap_server(cluster, arguments.kafka_go)
        run(cluster, clients, arguments.rounds, random.Random(arguments.seed))
        for client in clients:
            client.check_log(cluster.bootstrap)


if __name__ == "__main__":
    main()
