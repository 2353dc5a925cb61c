"""Three default brokers on small disks: `full_cluster.py HIGHWATER WORK FILE_SYSTEM`.

A producer and a consumer group run throughout. No broker is restarted, and in the end the group has read every record
once and in order.
"""

import contextlib
import errno
import json
import subprocess
import sys
import threading
import time
from pathlib import Path

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from harness import Cluster, wait_for
from live import FINISH_S, read_topic

HIGHWATER = sys.argv[1]
WORK = Path(sys.argv[2])
FILE_SYSTEM = sys.argv[3]
NODES = {1, 2, 3}
DISK_BYTES = 300 << 20
# A quarter of the threshold, which is 5 % of what the file system has left for data.
COORDINATION_FLOOR_BYTES = 3 << 20
PARTITIONS = 6
# A broker that has just become full may get space back from its WAL and its preallocation within this time.
RELEASE_S = 2


def expect(what, condition):
    """Waits for a step, and reports how long it took."""
    began = time.monotonic()
    wait_for(what, condition, FINISH_S)
    print(f"full-cluster, {FILE_SYSTEM}: {what} ({time.monotonic() - began:.1f} s)", flush=True)


@contextlib.contextmanager
def tolerating_redirects():
    """A broker whose metadata is blocked closes the connection, and librdkafka does not repeat an admin request."""
    try:
        yield
    except KafkaException as error:
        if error.args[0].code() != KafkaError._TRANSPORT:
            raise


def mount_disk(node):
    image = WORK / f"image-{node}"
    with image.open("wb") as file:
        file.truncate(DISK_BYTES)
    options = ["-b", "4096", "-m", "0"] if FILE_SYSTEM == "ext4" else []
    subprocess.run([f"mkfs.{FILE_SYSTEM}", "-q", *options, image], check=True)

    disk = WORK / f"disk-{node}"
    disk.mkdir()
    subprocess.run(["mount", "-o", "loop", image, disk], check=True)
    return disk


def take_all_space(path):
    with path.open("ab", buffering=0) as file:
        for size in (1 << 20, 4096):
            try:
                while True:
                    file.write(bytes(size))
            except OSError as error:
                assert error.errno == errno.ENOSPC, error


class SmallDisks(Cluster):
    def __init__(self):
        super().__init__("http.listeners=", binary=HIGHWATER)
        self.disks = {node: mount_disk(node) for node in NODES}
        for node, disk in self.disks.items():
            self[node].data = disk / "data"
        self.client = {"bootstrap.servers": self.bootstrap, "log_level": 2}

    def __enter__(self):
        super().__enter__()
        self.admin = AdminClient(self.client)
        return self

    def health(self):
        return json.loads(self.run("cluster", "health", "--json", check=False).stdout or "{}")

    def is_healthy(self):
        health = self.health()
        return health.get("status") == "healthy" and set(health["quorum"]["voters"]) == NODES

    def reported_controller(self):
        return (self.health().get("quorum") or {}).get("leader")

    def full_nodes(self):
        return {node for node in NODES if self[node].metric("highwater_disk_full")}

    def is_isr(self, nodes):
        with tolerating_redirects():
            partitions = self.admin.list_topics("orders", FINISH_S).topics["orders"].partitions
            return all(set(partition.isrs) == nodes for partition in partitions.values())
        return False

    def create(self, topic):
        tolerated = set()

        def is_created():
            with tolerating_redirects():
                error = self.admin.create_topics([topic])[topic.topic].exception()
                if error and error.args[0].code() not in tolerated:
                    raise error
                return True
            # The request whose connection was closed may have taken effect.
            tolerated.add(KafkaError.TOPIC_ALREADY_EXISTS)
            return False

        expect(f"the topic {topic.topic} is created", is_created)

    def fill(self, topic, partition, is_done):
        errors = set()
        producer = Producer({**self.client, "retries": 0})
        full_since = time.monotonic()

        def write():
            nonlocal full_since
            for _ in range(12):
                producer.produce(topic, bytes(500_000), partition=partition,
                                 on_delivery=lambda error, _: errors.add(error and error.code()))
            producer.flush(FINISH_S)
            if not is_done():
                full_since = time.monotonic()
            return time.monotonic() >= full_since + RELEASE_S and KafkaError.KAFKA_STORAGE_ERROR in errors

        expect(f"{topic}-{partition} rejects records", write)


class Load(threading.Thread):
    """Writes numbered records to all partitions of `orders`, and reads them in a group."""

    def __init__(self, client):
        super().__init__(daemon=True)
        self.producer = Producer({**client, "enable.idempotence": True})
        self.consumer = Consumer({**client, "group.id": "steady", "auto.offset.reset": "earliest"})
        self.consumer.subscribe(["orders"])
        self.sent = 0
        self.read = [[] for _ in range(PARTITIONS)]
        self.stopping = threading.Event()

    def run(self):
        while not self.stopping.wait(0.02):
            for partition in range(PARTITIONS):
                self.producer.produce("orders", str(self.sent), partition=partition)
            self.sent += 1
            self.poll()

    def poll(self):
        self.producer.poll(0)
        for message in self.consumer.consume(10_000, 0):
            assert not message.error(), message.error()
            self.read[message.partition()].append(int(message.value()))
        return self.progress()

    def progress(self):
        return min(map(len, self.read))

    def expect_progress(self):
        sent = self.sent
        expect("all partitions take new records", lambda: self.progress() > sent + 1)

    def finish(self):
        self.stopping.set()
        self.join()
        expect(f"all {self.sent * PARTITIONS} records are read", lambda: self.poll() >= self.sent)
        assert self.read == [list(range(self.sent))] * PARTITIONS, "records are lost, repeated or reordered"
        self.consumer.close()


def another_process_fills_the_controller(cluster, load, copy_mode):
    node = cluster.reported_controller()
    disk = cluster.disks[node]
    # Links keep the blocks of the reserve. After a reflink copy on XFS, overwriting needs space too.
    subprocess.run(["cp", "-a", copy_mode, disk / "data", disk / "copy"], check=False)
    subprocess.run(["sync", "-f", disk], check=True)
    take_all_space(disk / "other")
    expect("the broker has released its WAL", lambda: not any((disk / "data/write-ahead").glob("*")))
    take_all_space(disk / "other")

    expect("the full broker has left the ISRs", lambda: cluster.is_isr(NODES - {node}))
    load.expect_progress()
    expect("another node is the controller", lambda: cluster.reported_controller() in NODES - {node})
    cluster.create(NewTopic(f"new-{load.sent}", 1, 3))
    assert cluster.health()["status"] == "degraded"

    subprocess.run(["rm", "-r", disk / "other", disk / "copy"], check=True)
    expect("the broker has returned", cluster.is_healthy)


def producers_fill_one_and_then_all(cluster, load):
    cluster.create(NewTopic("bulk", 3, replica_assignment=[[node] for node in sorted(NODES)]))
    cluster.fill("bulk", 0, lambda: cluster.full_nodes() == {1})
    expect("the full broker has left the ISRs", lambda: cluster.is_isr({2, 3}))
    load.expect_progress()

    expect("a node with space is the controller", lambda: cluster.reported_controller() in {2, 3})
    cluster.create(NewTopic("payments", 1, 3))
    transactional = Producer({**cluster.client, "transactional.id": "open"})
    transactional.init_transactions(FINISH_S)
    transactional.begin_transaction()
    transactional.produce("payments", "paid")
    assert transactional.flush(FINISH_S) == 0

    cluster.create(NewTopic("replicated", 1, 3))
    cluster.fill("replicated", 0, lambda: len(cluster.full_nodes()) > 1)
    for node in (2, 3):
        cluster.fill("bulk", node - 1, lambda node=node: node in cluster.full_nodes())
    assert cluster.health()["status"] == "unavailable"
    for node in NODES:
        free_bytes = cluster[node].metric("highwater_disk_free_bytes")
        assert free_bytes > COORDINATION_FLOOR_BYTES, f"broker {node} has left only {free_bytes} bytes for commits"
    expect("the used space is reported", lambda: cluster[1].metric("highwater_disk_used_bytes") > DISK_BYTES / 2)

    transactional.commit_transaction(FINISH_S)
    expect_reads_and_commits(cluster, load)

    for deleted in cluster.admin.delete_topics(["bulk", "replicated"]).values():
        deleted.result()
    expect("the cluster is healthy after the deletion", cluster.is_healthy)
    load.expect_progress()


def expect_reads_and_commits(cluster, load):
    assert len(read_topic(cluster.bootstrap, "orders", PARTITIONS)) >= load.progress() * PARTITIONS

    consumer = Consumer({**cluster.client, "group.id": "new", "auto.offset.reset": "earliest"})
    consumer.subscribe(["payments"])
    assert consumer.poll(FINISH_S).value() == b"paid"
    consumer.commit(asynchronous=False)
    assert consumer.committed([TopicPartition("payments", 0)], FINISH_S)[0].offset >= 1
    consumer.close()


def main():
    subprocess.run(["mount", "-t", "tmpfs", "images", WORK], check=True)
    with SmallDisks() as cluster:
        expect("the cluster has formed", cluster.is_healthy)
        cluster.create(NewTopic("orders", PARTITIONS, 3))
        load = Load(cluster.client)
        load.start()
        load.expect_progress()

        for copy_mode in ("--reflink=auto", "--link"):
            another_process_fills_the_controller(cluster, load, copy_mode)
        producers_fill_one_and_then_all(cluster, load)
        load.finish()
        assert set(cluster.running()) == NODES, "a broker has exited"


if __name__ == "__main__":
    main()
