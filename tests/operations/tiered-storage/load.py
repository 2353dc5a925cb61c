"""Three brokers with small disks take transactions while they and MinIO are killed. Then Java and librdkafka must read
exactly the committed records: a line with the partition, offset, key and CRC-32 of each is compared."""

import itertools
import random
import subprocess
import time
import zlib
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition
from harness import wait_for
from tiered import JAVA, TIERED, Store, await_in_sync, client_config, report, three_nodes

DISK_BYTES = 10**9
PARTITIONS = 4
RECORD_BYTES = 20_000
WRITERS = 2
ABORTED_SHARE = 0.15
STALL_S = 300
KILL_ROUNDS = 3


class Writer:
    """A transactional producer. Its transactions overlap with those of the others."""

    def __init__(self, bootstrap, name, seed):
        self.name = name
        self.random = random.Random(f"{seed}-{name}")
        self.noise = self.random.randbytes(1 << 20)
        self.numbers = itertools.count()
        self.committed = []
        self.aborted_count = 0
        self.is_stopping = False
        keys = {"transactional.id": name, "transaction.timeout.ms": 2000 * STALL_S}
        self.producer = Producer(client_config(bootstrap) | keys)

    def run(self):
        self.producer.init_transactions(STALL_S)
        while not self.is_stopping:
            lines = self.send_records()
            if self.random.random() >= ABORTED_SHARE and self.try_commit():
                self.committed += lines
            else:
                self.producer.abort_transaction(STALL_S)
                self.aborted_count += len(lines)

    def send_records(self):
        lines = []

        def note_delivery(error, message):
            if not error:
                lines.append(line_of(message))

        self.producer.begin_transaction()
        for _ in range(self.random.randint(1, 600)):
            start = self.random.randrange(len(self.noise) - RECORD_BYTES)
            self.producer.produce("events", self.noise[start:start + RECORD_BYTES], f"{self.name}-{next(self.numbers)}",
                                  partition=self.random.randrange(PARTITIONS), on_delivery=note_delivery)
        assert self.producer.flush(STALL_S) == 0, "the writes have stalled"
        return lines

    def try_commit(self):
        try:
            self.producer.commit_transaction(STALL_S)
            return True
        except KafkaException as error:
            if not error.args[0].txn_requires_abort():
                raise
            return False


def line_of(message):
    return f"{message.partition()} {message.offset()} {message.key().decode()} {zlib.crc32(message.value())}"


def write_under_kills(store, nodes, writers, megabytes, seed):
    """The kills are spread evenly over the data."""
    faults = random.Random(seed)
    victims = [[server] for server in (*nodes, store)] * KILL_ROUNDS + [[nodes[0], store], [*nodes, store]]
    faults.shuffle(victims)

    with ThreadPoolExecutor() as pool:
        running = [pool.submit(writer.run) for writer in writers]

        def committed_mb():
            for ended in filter(lambda future: future.done(), running):
                ended.result()
            return sum(len(writer.committed) for writer in writers) * RECORD_BYTES // 10**6

        def await_committed(wanted):
            wait_for(lambda: f"{wanted:.0f} MB: {nodes[0].health()}", lambda: committed_mb() >= wanted, STALL_S)

        try:
            for step, servers in enumerate(victims, 1):
                await_committed(megabytes * step / (len(victims) + 1))
                if committed_mb() >= megabytes:
                    break
                names = ["MinIO" if each is store else f"broker {each.settings['node.id']}" for each in servers]
                report(f"{committed_mb()} MB committed; killing {', '.join(names)}")
                interrupt(servers, faults.uniform(0.5, 5))
            await_committed(megabytes)
        finally:
            for writer in writers:
                writer.is_stopping = True
    return committed_mb()


def interrupt(servers, seconds):
    for server in servers:
        assert server.process.poll() is None, "a server has ended by itself"
        server.kill()
    time.sleep(seconds)
    for server in servers:
        server.start()


def read_with_librdkafka(bootstrap):
    keys = {"group.id": "reader", "enable.auto.commit": False, "auto.offset.reset": "error",
            "isolation.level": "read_committed", "enable.partition.eof": True, "fetch.queue.backoff.ms": 10}
    unfinished = set(range(PARTITIONS))
    with Consumer(client_config(bootstrap) | keys) as consumer:
        consumer.assign([TopicPartition("events", partition, 0) for partition in unfinished])
        while unfinished:
            message = consumer.poll(STALL_S)
            assert message is not None, "the reads have stalled"
            if message.error():
                assert message.error().code() == KafkaError._PARTITION_EOF, message.error()
                unfinished.discard(message.partition())
            else:
                yield line_of(message)


def read_with_java(bootstrap):
    command = [*JAVA, Path(__file__).with_name("ReadCommitted.java"), bootstrap, "events"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        yield from map(str.strip, process.stdout)
    assert process.returncode == 0


def assert_reads(lines, expected, victims):
    """The victims are killed one after the other in the middle of the read."""
    found = []
    for victim in victims:
        found += itertools.islice(lines, len(expected) // (len(victims) + 1))
        interrupt([victim], 0)
    found += lines

    # The sort is stable, so each partition keeps the order in which it was read.
    found.sort(key=lambda line: int(line.split()[0]))
    for read, written in itertools.zip_longest(found, expected):
        assert read == written, f"read '{read}' instead of '{written}'"


def check(megabytes, seed):
    report(f"tests/run tiered-storage load --megabytes {megabytes} --seed {seed}")
    # With a short delay, garbage is collected during the kills.
    settings = {"remote.storage.delete.delay.ms": 20_000}
    with Store() as store, three_nodes(store.settings() | settings, DISK_BYTES) as cluster:
        nodes = list(cluster)
        bootstrap = cluster.bootstrap
        # At the full size this retention exceeds the disks, so only the lack of space evicts segments.
        nodes[0].create("events", *TIERED, f"local.retention.bytes={megabytes * 50_000}", partitions=PARTITIONS)
        writers = [Writer(bootstrap, f"writer{number}", seed) for number in range(WRITERS)]
        committed_mb = write_under_kills(store, nodes, writers, megabytes, seed)
        await_in_sync(cluster)
        wait_for("eviction on every replica", lambda: all(
            node.first_local_offset("events", partition) for node in nodes for partition in range(PARTITIONS)))

        expected = [line for writer in writers for line in writer.committed]
        expected.sort(key=lambda line: [int(field) for field in line.split()[:2]])
        aborted_count = sum(writer.aborted_count for writer in writers)
        assert aborted_count > 0
        report(f"{len(expected)} records ({committed_mb} MB) are committed, and {aborted_count} aborted")

        for read, node in zip((read_with_librdkafka, read_with_java), nodes, strict=False):
            assert_reads(read(bootstrap), expected, [store, node])
            report(f"{read.__name__}: every committed record once and in order, and no other")

        code, problems, summary = nodes[0].verify_bucket()
        assert code == 0, problems
        report(f"{summary['bytes'] // 10**6} of the bucket's {sum(store.sizes().values()) // 10**6} MB are verified")
