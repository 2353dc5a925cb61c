"""Follows the manual: `recovery.py HIGHWATER MANUAL`. See `run`."""

import glob
import hashlib
import os
import re
import shutil
import subprocess
import sys
import time

from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic

from live import READY_S
from local_cluster import LocalCluster

TOPIC, PARTITIONS, STRUCK = "orders", 4, 3
RECORDS = 20_000


class Manual:
    """Its commands, by the words that they hold."""

    def __init__(self, path):
        with open(path) as file:
            blocks = re.findall(r"```sh\n(.*?)```", file.read(), re.DOTALL)
        self.commands = [line for block in blocks for line in block.splitlines()]

    def command(self, *words):
        found = [line for line in self.commands if all(word in line for word in words)]
        assert len(found) == 1, f"the manual has {len(found)} commands with {words}"
        return found[0]


class Operator:
    """Somebody who has three brokers and the manual."""

    def __init__(self, cluster, manual):
        self.cluster, self.manual = cluster, manual
        self.admin = AdminClient({"bootstrap.servers": cluster.bootstrap, "log_level": 0})

    def directory(self, broker):
        return f"{self.cluster.dir}/{broker}/data"

    def types(self, broker, *words):
        """Runs the command with these words for a broker; returns its exit code and what it has printed."""
        aside = f"{self.cluster.dir}/aside"
        shutil.rmtree(aside, ignore_errors=True)
        os.makedirs(aside)
        command = self.manual.command(*words).replace("DIR", self.directory(broker)).replace("/somewhere/else/", aside)
        command = re.sub(r"^highwater ", f"{self.cluster.binary} ", command)
        done = subprocess.run(command, shell=True, text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        return done.returncode, done.stdout

    def write(self):
        producer = Producer({"bootstrap.servers": self.cluster.bootstrap, "enable.idempotence": True,
                             "batch.num.messages": 100, "log_level": 0})
        for number in range(RECORDS):
            producer.produce(TOPIC, b"%080d" % number, partition=number % PARTITIONS)
            producer.poll(0)
        assert producer.flush(READY_S) == 0

    def await_whole(self):
        """Waits until every broker is in sync wherever it has a replica."""
        end = time.monotonic() + READY_S
        while True:
            topics = self.admin.list_topics(timeout=READY_S).topics
            lacking = [f"{name}/{index}: {row.isrs} of {row.replicas}" for name, topic in topics.items()
                       for index, row in topic.partitions.items() if len(row.isrs) < len(row.replicas)]
            if TOPIC in topics and not lacking:
                return
            assert time.monotonic() < end, f"not in sync: {lacking}"
            time.sleep(0.05)

    def log_of(self, broker):
        """The directory of the partition that is struck."""
        return glob.glob(f"{self.directory(broker)}/partitions/{TOPIC}-{STRUCK}.*")[0]

    def content(self, broker):
        """A hash of what a broker has of that partition."""
        whole = hashlib.sha256()
        for path in sorted(glob.glob(f"{self.log_of(broker)}/*.log")):
            with open(path, "rb") as file:
                while (head := file.read(12)).strip(b"\0"):
                    whole.update(head + file.read(int.from_bytes(head[8:], "big")))
                assert not file.read().strip(b"\0"), f"{path} has more than padding after its last batch"
        return whole.hexdigest()


def flip_bit(path, at):
    with open(path, "r+b") as file:
        file.seek(at)
        byte = file.read(1)[0]
        file.seek(at)
        file.write(bytes([byte ^ 1]))


def damaged(operator, broker):
    """A bit of a partition has flipped; every batch is read, and what is named is copied anew."""
    path = sorted(glob.glob(f"{operator.log_of(broker)}/*.log"))[0]
    flip_bit(path, os.path.getsize(path) // 2)
    code, said = operator.types(broker, "log verify")
    named = os.path.relpath(operator.log_of(broker), operator.directory(broker))
    assert code != 0 and f"{named}: damaged" in said, f"the damage is not named: {code}, {said}"
    assert operator.types(broker, "mv", "orders-3") == (0, "")


def metadata_lost(operator, broker):
    """The log of the metadata is gone."""
    shutil.rmtree(f"{operator.directory(broker)}/cluster-metadata")


def outdated(operator, broker):
    """A disk is as it was some time ago."""
    directory, copy = operator.directory(broker), f"{operator.cluster.dir}/copy"
    shutil.copytree(directory, copy)
    operator.cluster.start_only(broker)
    operator.write()
    operator.await_whole()
    operator.cluster.kill(broker)
    shutil.rmtree(directory)
    shutil.move(copy, directory)

    unprepared = operator.cluster.command("start", "--detach", "--only", str(broker))
    with open(f"{operator.cluster.dir}/{broker}/broker.log") as log:
        assert unprepared.returncode != 0 and "is an old copy" in log.read(), unprepared
    assert operator.types(broker, "mv", "cluster-metadata", "recovery-points") == (0, "")


def main(binary, manual):
    with LocalCluster(binary) as cluster:
        operator = Operator(cluster, Manual(manual))
        operator.admin.create_topics([NewTopic(TOPIC, PARTITIONS, 3)])[TOPIC].result()
        operator.write()
        operator.await_whole()
        for broker, strike in enumerate((damaged, metadata_lost, outdated), 1):
            # After a kill, damage above the recovery point is a torn write, which the next start repairs from the WAL.
            cluster.kill(broker, is_clean=strike is damaged)
            strike(operator, broker)
            begin = time.monotonic()
            cluster.start_only(broker)
            operator.await_whole()
            took = time.monotonic() - begin
            operator.write()
            operator.await_whole()
            same = len({operator.content(other) for other in (1, 2, 3)}) == 1
            assert same, f"broker {broker} has something else than the others"
            print(f"broker {broker}: {strike.__doc__} In sync again after {took:.1f} s, with the same bytes.", flush=True)


main(*sys.argv[1:])
