"""Measures how long a failed leader is missed: `failover.py HIGHWATER [--rounds N] [--faults A,B]`. See `run`."""

import argparse
import signal
import statistics
import subprocess
import sys
import time

from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic

from net_cluster import NODES, NetCluster

TOPIC = "records"
# A fault begins after this much of undisturbed producing; without an answer after so long, the round has failed.
CALM_S, GIVE_UP_S = 1.5, 30
# What a client that cares would set. A stopped broker is missed no sooner than its clients give up waiting for it.
CLIENT = {"acks": "all", "linger.ms": 0, "socket.timeout.ms": 1000, "retry.backoff.ms": 50, "retry.backoff.max.ms": 100,
          "reconnect.backoff.ms": 50, "reconnect.backoff.max.ms": 200, "topic.metadata.refresh.fast.interval.ms": 100,
          "topic.metadata.refresh.interval.ms": 250, "message.timeout.ms": 60000, "log_level": 0}
LIMITS = {"kill": 2, "kill-controller": 2, "stop": 4, "stop-controller": 4, "link": 4}


class Fault:
    """What happens to a leader, and how it gets well."""

    def __init__(self, cluster, name, node):
        self.cluster, self.name, self.node = cluster, name.split("-")[0], node

    def begin(self):
        if self.name == "kill":
            self.cluster.signal(self.node, signal.SIGKILL)
        elif self.name == "stop":
            self.cluster.signal(self.node, signal.SIGSTOP)
        else:
            self.cluster.net.link(self.node, "io", False)

    def end(self):
        if self.name == "kill":
            self.cluster.kill(self.node)
            self.cluster.start(self.node)
        elif self.name == "stop":
            self.cluster.signal(self.node, signal.SIGCONT)
        else:
            self.cluster.net.link(self.node, "io", True)
        self.cluster.await_answer(self.node)


def await_healthy(admin, partitions):
    """Waits until every replica is in sync and every partition has a leader."""
    end = time.monotonic() + 60
    while time.monotonic() < end:
        known = admin.list_topics(TOPIC, 5).topics[TOPIC].partitions
        if len(known) == partitions and all(len(known[at].isrs) == len(NODES) and known[at].leader > 0 for at in known):
            return {at: known[at].leader for at in known}
        time.sleep(0.1)
    sys.exit("the cluster does not heal")


def gap(cluster, partition, fault):
    """Produces one record after the other to one partition; returns the longest time without an acknowledgement."""
    acknowledged = []
    producer = Producer({"bootstrap.servers": cluster.bootstrap, **CLIENT})

    def on_delivery(error, _):
        if error is None:
            acknowledged.append(time.monotonic())

    begin, begun, number = time.monotonic(), None, 0
    while True:
        now = time.monotonic()
        if len(producer) < 200:
            producer.produce(TOPIC, b"%d" % number, partition=partition, on_delivery=on_delivery)
            number += 1
        producer.poll(0.005)
        if begun is None and now - begin > CALM_S:
            begun = now
            fault.begin()
        if begun and (now - begun > GIVE_UP_S or now - begun > 5 and acknowledged and acknowledged[-1] - begun > 1):
            break
    producer.purge()
    producer.poll(0.1)
    return max(after - before for before, after in zip(acknowledged, acknowledged[1:] + [now]) if after > begun)


def pick(cluster, leaders, name):
    """A partition whose leader is what the fault wants it to be."""
    controller = cluster.controller()
    wanted = [at for at, leader in leaders.items() if (leader == controller) == name.endswith("-controller")]
    return wanted[0] if wanted else None


def measure(cluster, admin, name, rounds):
    gaps = []
    while len(gaps) < rounds:
        leaders = await_healthy(admin, 6)
        if pick(cluster, leaders, name) is None:
            # Leadership has gathered elsewhere: give it back to whom it was placed with.
            leaders = restore(cluster, admin)
        partition = pick(cluster, leaders, name)
        fault = Fault(cluster, name, leaders[partition])
        gaps.append(gap(cluster, partition, fault))
        print(f"  {name}: {gaps[-1]:.2f} s without broker {fault.node}", file=sys.stderr, flush=True)
        fault.end()
    gaps.sort()
    print(f"{name}: median {statistics.median(gaps):.2f} s, {gaps[0]:.2f} to {gaps[-1]:.2f} s ({rounds} rounds)", flush=True)
    return statistics.median(gaps) <= LIMITS[name]


def restore(cluster, admin):
    """Elects the preferred leaders, after which every broker leads a partition. Returns the leaders."""
    print("  preferred leader election, to spread leaders", file=sys.stderr, flush=True)
    command = [cluster.binary, "topic", "elect-leaders", TOPIC, "--bootstrap", cluster.bootstrap]
    end = time.monotonic() + GIVE_UP_S
    while time.monotonic() < end:
        # It fails until a resumed broker has caught up, although that broker's own metadata may show it in sync.
        election = subprocess.run(command, stdout=subprocess.DEVNULL, check=False, timeout=GIVE_UP_S)
        leaders = await_healthy(admin, 6)
        if election.returncode == 0 and set(leaders.values()) == set(NODES):
            return leaders
        time.sleep(0.1)
    sys.exit(f"the preferred leaders do not take over: {leaders}")


def main():
    arguments = argparse.ArgumentParser()
    arguments.add_argument("binary")
    arguments.add_argument("--rounds", type=int, default=10)
    arguments.add_argument("--faults", default=",".join(LIMITS))
    arguments = arguments.parse_args()
    with NetCluster(arguments.binary) as cluster:
        admin = AdminClient({"bootstrap.servers": cluster.bootstrap, "log_level": 0, "socket.timeout.ms": 2000})
        admin.create_topics([NewTopic(TOPIC, 6, len(NODES))])[TOPIC].result()
        is_good = [measure(cluster, admin, name, arguments.rounds) for name in arguments.faults.split(",")]
    sys.exit(not all(is_good))


if __name__ == "__main__":
    main()
