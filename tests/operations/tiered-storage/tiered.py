"""Brokers with a bucket, and the records that the parts of the suite write and read."""

import contextlib
import json
import os
import random
import subprocess
import tempfile
import time
from pathlib import Path

from confluent_kafka import Consumer, Producer, TopicPartition
from harness import Broker, Cluster, wait_for
from servers import Minio

JAVA = ["java", "-cp", os.environ["KAFKA_CLASSPATH"],
        f"-Dlog4j2.configurationFile={os.environ['KAFKA_HOME']}/log4j2.yaml"]
BUCKET = "lake"
TIERED = ("remote.storage.enable=true", "retention.ms=-1")
# With these keys of the topic and the broker, a few megabytes are several extents, and leave the disk at once.
EVICTED = (*TIERED, "local.retention.ms=1", "segment.bytes=1048576")
SMALL_EXTENTS = {"remote.storage.extent.bytes": 256 << 10, "remote.storage.page.entries": 4}
FIRST_TIMESTAMP = 1_700_000_000_000
BEGAN = time.monotonic()


def report(text):
    print(f"tiered-storage, {time.monotonic() - BEGAN:.0f} s: {text}", flush=True)


class Store(Minio):
    """MinIO with a bucket."""

    def __enter__(self):
        super().__enter__()
        self.client = self.s3()
        self.client.create_bucket(Bucket=BUCKET)
        return self

    def settings(self, prefix="cluster"):
        return {
            "remote.storage.url": f"s3://{BUCKET}/{prefix}",
            "remote.storage.s3.endpoint": self.url,
            "remote.storage.s3.access.key.id": self.keys["aws.access.key.id"],
            "remote.storage.s3.secret.access.key": self.keys["aws.secret.access.key"],
        }

    def sizes(self, prefix="cluster"):
        """The size of each object, by name."""
        pages = self.client.get_paginator("list_objects_v2").paginate(Bucket=BUCKET, Prefix=f"{prefix}/")
        return {entry["Key"]: entry["Size"] for page in pages for entry in page.get("Contents", [])}

    def read(self, name):
        return self.client.get_object(Bucket=BUCKET, Key=name)["Body"].read()

    def write(self, name, body):
        self.client.put_object(Bucket=BUCKET, Key=name, Body=body)


class Node(Broker):
    """A broker, with what the suite asks about its tiered storage."""

    def __init__(self, settings=(), binary=None):
        super().__init__(binary=binary)
        self.settings.update(settings)

    def restart(self):
        """It also empties the cache."""
        self.crash()
        self.start()

    def create(self, topic, *keys, partitions=1):
        self.run("topic", "create", topic, "--partitions", partitions, *(f"-c{key}" for key in keys))

    def health(self):
        return json.loads(self.run("cluster", "health", "--json", check=False).stdout or "{}")

    def await_problem(self, *words):
        """Waits until `cluster health` has all the words."""
        wait_for(lambda: f"{words} in {self.health()}", lambda: all(word in str(self.health()) for word in words), 120)

    def first_local_offset(self, topic, partition=0):
        """From the names of the segment files."""
        segments = self.data.glob(f"partitions/{topic}-{partition}.*/*.log")
        return min((int(path.name[:20]) for path in segments), default=0)

    def await_evicted(self, topic, end):
        wait_for(f"eviction of {topic} below {end}", lambda: self.first_local_offset(topic) >= end)

    def verify_bucket(self):
        """The exit code of `bucket verify`, its problems and its summary."""
        flags = [f"--set={key}={value}" for key, value in ({"log.dirs": self.data} | self.settings).items()]
        done = self.run("bucket", "verify", "--json", *flags, check=False)
        assert done.stdout, done.stderr
        *problems, summary = map(json.loads, done.stdout.splitlines())
        return done.returncode, problems, summary


@contextlib.contextmanager
def small_disk(size):
    with tempfile.NamedTemporaryFile() as image, tempfile.TemporaryDirectory() as folder:
        image.truncate(size)
        subprocess.run(["mkfs.ext4", "-q", "-b", "4096", "-m", "0", image.name], check=True)
        subprocess.run(["mount", "-o", "loop", image.name, folder], check=True)
        try:
            yield Path(folder)
        finally:
            subprocess.run(["umount", "--lazy", folder], check=True)


@contextlib.contextmanager
def three_nodes(settings, disk_bytes):
    cluster = Cluster("default.replication.factor=3", "min.insync.replicas=2", broker_type=Node)
    with contextlib.ExitStack() as stack:
        for node in cluster:
            node.settings |= settings
            node.data = stack.enter_context(small_disk(disk_bytes)) / "data"
        yield stack.enter_context(cluster)


def await_in_sync(cluster):
    cluster.wait_until_in_sync(180, replicas_min=3)


def client_config(bootstrap):
    return {"bootstrap.servers": bootstrap, "log_level": 2, "reconnect.backoff.max.ms": 1000}


def value(number):
    """1 kB of text that depends on the record's number."""
    return f"record-{number}-{random.Random(number).randbytes(500).hex()}".encode()


def write(bootstrap, topic, numbers):
    """Writes records to partition 0, a second apart by their timestamps."""
    errors = []
    producer = Producer(client_config(bootstrap) | {"enable.idempotence": True, "batch.size": 16384})
    for number in numbers:
        producer.produce(topic, value(number), partition=0, timestamp=FIRST_TIMESTAMP + 1000 * number,
                         on_delivery=lambda error, _: errors.append(error))
    assert producer.flush(60) == 0 and not any(errors), set(errors)


class Reader(Consumer):
    """Reads partition 0 from offset 0, and fails on a reset, a gap or a wrong value."""

    def __init__(self, bootstrap, topic, expected=value):
        keys = {"group.id": "reader", "enable.auto.commit": False, "auto.offset.reset": "error", "check.crcs": True}
        super().__init__(client_config(bootstrap) | keys)
        self.assign([TopicPartition(topic, 0, 0)])
        self.expected = expected
        self.next_offset = 0

    def advance(self):
        while messages := self.consume(1000, 0.2):
            for message in messages:
                assert not message.error(), message.error()
                assert message.offset() == self.next_offset, (message.offset(), self.next_offset)
                assert message.value() == self.expected(self.next_offset), f"wrong value at {self.next_offset}"
                self.next_offset += 1
        return self.next_offset

    def read_to(self, end):
        wait_for(lambda: f"record at offset {self.next_offset}", lambda: self.advance() == end, 120)


def assert_readable(bootstrap, topic, end):
    with Reader(bootstrap, topic) as reader:
        reader.read_to(end)


def assert_local_traffic(node):
    """A topic without tiering is created, written and read."""
    topic = f"local-{time.monotonic_ns()}"
    node.create(topic, "retention.ms=-1")
    write(node.bootstrap, topic, range(100))
    assert_readable(node.bootstrap, topic, 100)
