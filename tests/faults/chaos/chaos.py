"""Breaks a cluster under load and judges what is left: `chaos.py HIGHWATER WORK CLASSPATH [--seconds N] [--seed N]`."""

import argparse
import os
import random
import signal
import subprocess
import sys
import time
from collections import Counter, defaultdict

from confluent_kafka.admin import AdminClient, NewTopic

from live import read_topic
from net_cluster import NODES, NetCluster

PARTITIONS = 6
FINISH_S = 180
# How long a fault lasts, and how long the cluster has to itself afterwards.
FAULT_S, CALM_S = (0.5, 6), (0.5, 4)


class Client:
    """A program that writes and reads a topic of its own."""

    def __init__(self, name, work, command):
        self.name, self.path = name, f"{work}/{name}.out"
        with open(self.path, "wb") as out, open(f"{work}/{name}.err", "wb") as err:
            self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=out, stderr=err)

    def finish(self):
        """Lets it write no more and read to the end; returns whether it ended well."""
        self.process.stdin.close()
        try:
            return self.process.wait(FINISH_S) == 0
        except subprocess.TimeoutExpired:
            self.process.kill()
            return False

    def said(self):
        """(what, its words) of each whole line."""
        with open(self.path) as out:
            for line in out:
                if line.endswith("\n"):
                    what, *words = line.split()
                    yield what, words


class Faults:
    """What can be broken, each with the way to mend it."""

    def __init__(self, cluster, pick):
        self.cluster, self.net, self.pick = cluster, cluster.net, pick
        self.counts = Counter()

    def strike(self):
        """Breaks something; returns how to mend it, and what it was."""
        node = self.pick.choice(NODES)
        other = self.pick.choice([at for at in NODES if at != node])
        kinds = {"kill": 4, "kill-all": 1, "stop": 3, "restart": 2, "link": 3, "inside": 2, "outside": 1, "blackhole": 3}
        kind = self.pick.choices(list(kinds), list(kinds.values()))[0]
        self.counts[kind] += 1
        mend = getattr(self, kind.replace("-", "_"))(node, other)
        return mend, f"{kind} {node}" + (f" to {other}" if kind == "blackhole" else "")

    def kill(self, node, _):
        self.cluster.kill(node)
        return lambda: self.cluster.start(node)

    def kill_all(self, *_):
        for node in NODES:
            self.cluster.signal(node, signal.SIGKILL)
        for node in NODES:
            self.cluster.kill(node)
        return lambda: [self.cluster.start(node) for node in NODES]

    def stop(self, node, _):
        self.cluster.signal(node, signal.SIGSTOP)
        return lambda: self.cluster.signal(node, signal.SIGCONT)

    def restart(self, node, _):
        process = self.cluster.processes[node]
        process.terminate()
        if process.wait(60) != 0:
            raise RuntimeError(f"broker {node} answered SIGTERM with {process.returncode}")
        return lambda: self.cluster.start(node)

    def link(self, node, _, sides="io"):
        self.net.link(node, sides, False)
        return lambda: self.net.link(node, sides, True)

    def inside(self, node, other):
        return self.link(node, other, "i")

    def outside(self, node, other):
        return self.link(node, other, "o")

    def blackhole(self, node, other):
        self.net.blackhole(node, other, True)
        return lambda: self.net.blackhole(node, other, False)


def rage(cluster, faults, seconds):
    end = time.monotonic() + seconds
    begin = time.monotonic()
    while time.monotonic() < end:
        mend, what = faults.strike()
        lasts = faults.pick.uniform(*FAULT_S)
        print(f"{time.monotonic() - begin:6.1f} s  {what} for {lasts:.1f} s", file=sys.stderr, flush=True)
        time.sleep(lasts)
        mend()
        time.sleep(faults.pick.uniform(*CALM_S))
        for node, process in cluster.processes.items():
            if process.poll() is not None:
                raise RuntimeError(f"broker {node} ended by itself with {process.returncode}")


def judge(client, bootstrap):
    """Compares what a client was told with what is there; returns whether all is well."""
    found = {place: int(value) for place, value in read_topic(bootstrap, client.name, PARTITIONS).items()}
    acknowledged, read, errors, last = {}, defaultdict(list), Counter(), Counter()
    for what, words in client.said():
        if what in ("ack", "read"):
            partition, offset, number = map(int, words)
            if what == "ack":
                acknowledged[partition, offset] = number
            else:
                read[partition].append((offset, number))
        else:
            last[what] += 1
            errors.update(words if what == "error" else [])
    lost = sum(found.get(place) != number for place, number in acknowledged.items())
    written = defaultdict(list)
    for (partition, _), number in sorted(found.items()):
        written[partition].append(number)
    duplicates = sum(len(numbers) - len(set(numbers)) for numbers in written.values())
    disorder = sum(after < before for numbers in written.values() for before, after in zip(numbers, numbers[1:]))
    # What a reader once saw stands, and it saw each offset once, in order, up to the last acknowledged one.
    misread = sum(found.get((partition, offset)) != number for partition in read for offset, number in read[partition])
    misread += sum(after[0] != before[0] + 1 for seen in read.values() for before, after in zip(seen, seen[1:]))
    unread = sum(offset > read[partition][-1][0] if read[partition] else True for partition, offset in acknowledged)
    print(f"{client.name}: {len(acknowledged)} acknowledged, {lost} lost, {duplicates} duplicates, {disorder} out of order, "
          f"{misread} misread, {unread} unread, errors {dict(errors)}", flush=True)
    return acknowledged and last["done"] and not (lost or duplicates or disorder or misread or unread)


def run(arguments):
    pick = random.Random(arguments.seed)
    with NetCluster(arguments.binary) as cluster:
        commands = {
            "librdkafka": [sys.executable, f"{os.path.dirname(__file__)}/steady.py"],
            "franz-go": [f"{arguments.work}/steady"],
            "java": ["java", "-Xmx256m", "-cp", arguments.classpath, os.environ["KAFKA_LOG"], "Steady"],
        }
        admin = AdminClient({"bootstrap.servers": cluster.bootstrap, "log_level": 0})
        for future in admin.create_topics([NewTopic(name, PARTITIONS, len(NODES)) for name in commands]).values():
            future.result()
        clients = [Client(name, arguments.work, [*command, cluster.bootstrap, name, str(PARTITIONS)])
                   for name, command in commands.items()]
        faults = Faults(cluster, pick)
        try:
            time.sleep(2)
            rage(cluster, faults, arguments.seconds)
            for node in NODES:
                cluster.await_answer(node)
            ended = {client.name: client.finish() for client in clients}
        finally:
            for client in clients:
                client.process.kill()
        # All of them, even where one is bad.
        good = [bool(judge(client, cluster.bootstrap)) & ended[client.name] for client in clients]
        verdict = "nothing lost, nothing twice" if all(good) else "FAILED"
        print(f"chaos: {sum(faults.counts.values())} faults in {arguments.seconds} s {dict(faults.counts)}, "
              f"seed {arguments.seed}: {verdict}")
        if not all(good):
            sys.exit(f"tests/run chaos --seconds {arguments.seconds} --seed {arguments.seed}   draws the same schedule")


def main():
    arguments = argparse.ArgumentParser()
    for name in ("binary", "work", "classpath"):
        arguments.add_argument(name)
    arguments.add_argument("--seconds", type=int, default=60)
    arguments.add_argument("--seed", type=int, default=int(time.time()))
    run(arguments.parse_args())


if __name__ == "__main__":
    main()
