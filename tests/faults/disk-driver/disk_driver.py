"""Runs one broker against the limits of the operating system: `disk_driver.py [CASE...]`. See `run`."""

import contextlib
import errno
import multiprocessing
import os
import random
import re
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path

import volatile_disk
from confluent_kafka import KafkaError, Message, Producer
from harness import Broker
from harness.ports import connect
from live import FINISH_S, READY_S, read_topic

MIB = 1 << 20
TOPIC = "records"
# Large enough for direct I/O.
BULK_BYTES = 66_000
BLOCK_BYTES = 4096
# A batch of one such record ends with a block.
ALIGNED_BYTES = 25 * BLOCK_BYTES - 72


class Node(Broker):
    """A broker with one topic, and the records that it has acknowledged."""

    start_seconds = READY_S
    stop_seconds = READY_S
    poll_seconds = 0.01

    def __init__(self, disk: Path, *settings: str, prefix: Sequence[str] = ()) -> None:
        super().__init__("num.shards=2", *settings, prefix=prefix)
        self.data = disk / "data"
        self.partitions = 0
        self.acknowledged: dict[tuple[int, int], bytes] = {}

    def create_topic(self, partitions: int, *configs: str) -> None:
        self.partitions = partitions
        self.run("topic", "create", TOPIC, f"--partitions={partitions}", *(f"--config={config}" for config in configs))

    def produce(self, rounds: int, record_bytes: int = BULK_BYTES, records: int = 1) -> None:
        """Sends records to every partition in each round. There are no retries, and all must be acknowledged."""
        errors: list[KafkaError] = []

        def on_delivery(error: KafkaError | None, message: Message) -> None:
            if error:
                errors.append(error)
            else:
                self.acknowledged[message.partition(), message.offset()] = message.value()

        producer = Producer({"bootstrap.servers": self.bootstrap, "retries": 0, "log_level": 2})
        producer.list_topics(TOPIC, FINISH_S)
        for _ in range(rounds):
            for partition in list(range(self.partitions)) * records:
                producer.produce(TOPIC, random.randbytes(record_bytes), partition=partition, on_delivery=on_delivery)
            assert producer.flush(FINISH_S) == 0 and not errors, f"records are not acknowledged: {errors[:1]}"

    def check_records(self) -> None:
        assert read_topic(self.bootstrap, TOPIC, self.partitions) == self.acknowledged, "other records are read back"

    def logged(self, text: str) -> int:
        return self.log().count(text)

    def has_thread(self, name: str) -> bool:
        for thread in Path(f"/proc/{self.process.pid}/task").iterdir():
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                if (thread / "comm").read_text().strip() == name:
                    return True
        return False

    def segments(self) -> list[Path]:
        return sorted(self.data.glob(f"partitions/{TOPIC}-*/*.log"))

    def unused_bytes(self) -> int:
        """The space of the segments beyond their records, their batch headers and a few blocks of rounding."""
        allocated = sum(segment.stat().st_blocks * 512 - 8192 for segment in self.segments())
        return allocated - sum(len(value) + 100 for value in self.acknowledged.values())


def run(*command: str | Path) -> None:
    subprocess.run(command, check=True, stdout=subprocess.DEVNULL)


def make_image(work: Path, kind: str = "ext4", *options: str) -> Path:
    image = work / "image"
    with image.open("wb") as file:
        file.truncate(320 * MIB)
    run(f"mkfs.{kind}", "-q", *(["-b4096", "-m0"] if kind == "ext4" else []), *options, image)
    return image


@contextlib.contextmanager
def mounted(work: Path, source: str | Path, *options: str) -> Iterator[Path]:
    disk = Path(tempfile.mkdtemp(dir=work))
    run("mount", *options, source, disk)
    try:
        yield disk
    finally:
        volatile_disk.unmount(disk)


def free_bytes(disk: Path) -> int:
    status = os.statvfs(disk)
    return status.f_bavail * status.f_frsize


def injecting(call: str, fault: str) -> list[str]:
    """A prefix that injects a fault into a system call. The broker keeps the process id."""
    return ["strace", "-Df", "--seccomp-bpf", "-o/dev/null", f"--trace={call}", f"--inject={call}:{fault}"]


@contextlib.contextmanager
def delayed(pid: int, call: str, delay: str) -> Iterator[None]:
    """Delays a system call in a running process."""
    command = ["strace", "-f", "-o/dev/null", f"-p{pid}", f"--trace={call}", f"--inject={call}:delay_enter={delay}"]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as tracer:
        try:
            assert "attached" in tracer.stderr.readline()
            yield
        finally:
            tracer.terminate()


def preallocation_follows_the_free_space(work: Path) -> None:
    for kind in ("ext4", "xfs"):
        with mounted(work, make_image(work, kind)) as disk, Node(disk) as node:
            node.create_topic(200)
            budget = free_bytes(disk) // 32
            node.produce(1)
            node.wait_for("space is preallocated", lambda: node.unused_bytes() > 2 * MIB, FINISH_S)
            assert node.unused_bytes() <= budget, f"{kind}: {node.unused_bytes()} unused bytes"

            run("fallocate", f"--length={free_bytes(disk) - 16 * MIB}", disk / "other")
            node.wait_for("the space is released", lambda: node.unused_bytes() <= free_bytes(disk) // 16, FINISH_S)
            node.check_records()


def appends_do_not_wait_for_fallocate(work: Path) -> None:
    for direct in ("true", "false"):
        with mounted(work, make_image(work)) as disk, Node(disk, f"log.direct.io.enable={direct}") as node:
            node.create_topic(2)
            with delayed(node.process.pid, "fallocate", f"{2 * FINISH_S}s"):
                node.produce(80)
            assert node.has_thread("preallocator")
            node.check_records()


def direct_writes_survive_a_failing_io_uring(work: Path) -> None:
    for call, fault in [("io_uring_setup", "error=EPERM"), ("io_uring_enter", "error=EBUSY:when=3+")]:
        with mounted(work, make_image(work)) as disk, Node(disk, prefix=injecting(call, fault)) as node:
            node.create_topic(8)
            node.produce(40)
            assert node.has_thread("direct-writer"), f"{call}: nothing is written by threads"
            node.crash()
            node.start()
            node.check_records()


def wal_writes_survive_a_failing_io_uring(work: Path) -> None:
    """A shard's calls alternate between submitting a write and collecting it."""
    for first_failure in (3, 4):
        prefix = injecting("io_uring_enter", f"error=EBUSY:when={first_failure}+")
        with mounted(work, make_image(work)) as disk, Node(disk, "log.write.ahead.bytes=262144", prefix=prefix) as node:
            node.create_topic(2)
            node.produce(40, record_bytes=100)
            assert any((node.data / "write-ahead").iterdir()), "there is no WAL"
            node.crash()
            node.start()
            node.check_records()


def a_start_on_a_full_disk_keeps_direct_io(work: Path) -> None:
    with mounted(work, make_image(work)) as disk, Node(disk) as node:
        node.create_topic(1)
        assert node.stop() == 0
        with (disk / "other").open("wb") as other:
            try:
                while True:
                    os.posix_fallocate(other.fileno(), other.seek(0, os.SEEK_END), 4096)
            except OSError as error:
                assert error.errno == errno.ENOSPC

        node.start()
        node.wait_for("the broker serves", lambda: node.logged("serving on") == 2, FINISH_S)
        assert not node.logged("direct I/O is unavailable")


def linked_and_open_segments_keep_their_records(work: Path) -> None:
    with mounted(work, make_image(work)) as disk, Node(disk, "log.retention.check.interval.ms=50") as node:
        node.create_topic(1, f"segment.bytes={MIB}", f"retention.bytes={4 * MIB}")
        node.produce(50)
        linked, opened = node.segments()[:2]
        before = [linked.read_bytes(), opened.read_bytes()]
        (disk / "backup").hardlink_to(linked)

        with opened.open("rb") as reader:
            while opened.exists():
                node.produce(20)
            node.produce(200)
            assert (opened.parent / "log-end").exists(), "the log does not recycle"
            assert [(disk / "backup").read_bytes(), reader.read()] == before, "a saved segment has changed"


def few_descriptors_reject_and_damage_nothing(work: Path) -> None:
    scrub = ["log.scrub.interval.ms=1000", "log.scrub.bytes.per.second=100000000"]
    with Node(work, *scrub, prefix=["prlimit", "--nofile=128"]) as node:
        node.create_topic(300)
        node.produce(3, 100)
        node.produce(2)
        node.crash()
        node.start()
        node.check_records()

        # Idle connections take every descriptor that they are allowed.
        with contextlib.ExitStack() as connections:
            for _ in range(128):
                connections.enter_context(connect(node.http, FINISH_S))
            rounds = node.logged("scrub finished")
            node.wait_for("the logs are scrubbed", lambda: node.logged("scrub finished") >= rounds + 4, FINISH_S)

        node.run("topic", "delete", TOPIC)
        node.wait_for("the topic is deleted", lambda: not list(node.data.glob(f"partitions/{TOPIC}-*")), FINISH_S)
        assert node.stop() == 0
        assert not node.logged("ERRO"), "the broker has logged an error"


def a_busy_disk_is_not_hung(work: Path) -> None:
    with volatile_disk.attach(make_image(work)) as device, mounted(work, device.path) as disk, Node(disk) as node:
        node.create_topic(4)
        node.produce(2)
        [device_server] = multiprocessing.active_children()
        # The device completes ten requests a second, of 1 MiB at most.
        with delayed(device_server.pid, "write", "100ms"):
            node.produce(1, 500_000, records=30)
        assert not node.logged("does not answer"), "the disk is taken for hung"


def exhaust_pool(image: Path, segment: Path) -> Path:
    """Leaves a thin volume no space for the next blocks of a segment. Returns the file that takes the space."""
    extents = subprocess.check_output(["filefrag", "-v", f"-b{BLOCK_BYTES}", segment], text=True)
    for first, count in re.findall(r"(\d+)\.\.\s*\d+:\s+(\d+):.*unwritten", extents):
        run("fallocate", "-p", f"-o{int(first) * BLOCK_BYTES}", f"-l{int(count) * BLOCK_BYTES}", image)

    filler = image.with_name("filler")
    run("fallocate", f"-l{free_bytes(image.parent)}", filler)
    return filler


def write_through_a_full_pool(node: Node, image: Path, restarts: bool) -> None:
    node.create_topic(1)
    # A loop device may report a write as complete of which only the first block has found space.
    node.produce(45, ALIGNED_BYTES)
    filler = exhaust_pool(image, node.segments()[0])

    errors: list[KafkaError | None] = []
    value = random.randbytes(ALIGNED_BYTES)
    producer = Producer({"bootstrap.servers": node.bootstrap, "enable.idempotence": True, "log_level": 0})
    producer.produce(TOPIC, value, on_delivery=lambda error, _: errors.append(error))
    assert producer.flush(5) == 1, "a record is acknowledged for which the volume has no space"

    if restarts:
        node.crash()
    filler.unlink()
    if restarts:
        node.start()

    assert producer.flush(FINISH_S) == 0 and errors == [None], errors
    node.acknowledged[0, len(node.acknowledged)] = value
    node.produce(20)


def a_full_thin_volume_loses_no_record(work: Path) -> None:
    for restarts in (False, True):
        with mounted(work, "pool", "-ttmpfs", "-osize=330m") as pool:
            image = make_image(pool, "ext4", "-Elazy_itable_init=0,lazy_journal_init=0")
            run("fallocate", f"-l{image.stat().st_size}", image)
            with mounted(work, image) as disk, Node(disk) as writer:
                write_through_a_full_pool(writer, image, restarts)

            # A new mount has nothing in the page cache.
            with mounted(work, image) as disk, Node(disk) as reader:
                assert read_topic(reader.bootstrap, TOPIC, 1) == writer.acknowledged, "other records are on the volume"


def only_an_existing_node_starts_with_fast_commit(work: Path) -> None:
    image = make_image(work, "ext4", "-O", "^fast_commit")
    with mounted(work, image) as disk, Node(disk) as node:
        node.wait_for("the broker serves", lambda: node.logged("serving on"), FINISH_S)
        assert not node.logged("ext4 with fast_commit")

    run("tune2fs", "-O", "fast_commit", image)
    with mounted(work, image) as disk:
        with Node(disk) as node:
            node.wait_for("the broker serves", lambda: node.logged("serving on"), FINISH_S)
            assert node.logged("ext4 with fast_commit") == 1

        with contextlib.closing(Node(disk / "new")) as node:
            node.launch()
            assert node.process.wait(FINISH_S) == 1 and node.logged("ext4 with fast_commit")


CASES = [
    preallocation_follows_the_free_space,
    appends_do_not_wait_for_fallocate,
    direct_writes_survive_a_failing_io_uring,
    wal_writes_survive_a_failing_io_uring,
    a_start_on_a_full_disk_keeps_direct_io,
    linked_and_open_segments_keep_their_records,
    few_descriptors_reject_and_damage_nothing,
    a_busy_disk_is_not_hung,
    a_full_thin_volume_loses_no_record,
    only_an_existing_node_starts_with_fast_commit,
]


def main() -> None:
    cases = {case.__name__: case for case in CASES}
    for name in sys.argv[1:] or cases:
        with tempfile.TemporaryDirectory(prefix="disk-driver-") as work:
            cases[name](Path(work))
        print(f"disk-driver: {name.replace('_', ' ')}", flush=True)


if __name__ == "__main__":
    main()
