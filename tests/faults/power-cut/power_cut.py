"""`power_cut.py HIGHWATER DIR CUTS SEED`. See `run`.

A cut interrupts a flush of the device. That loses the page cache and the running journal transaction, and loses or
tears the writes in the device's cache.
"""

import contextlib
import os
import random
import struct
import subprocess
import sys
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Message, Producer, TopicPartition
from harness import Broker
from volatile_disk import Damage, PowerCut, VolatileDisk, attach, unmount

BINARY, WORK = sys.argv[1], Path(sys.argv[2])
IMAGE, MOUNT = WORK / "image", WORK / "mount"
BROKER = Broker(binary=BINARY, folder=WORK)
# One partition has only large records, one only small ones, and one changes between them.
SIZES = [[30_000], [200], [30_000] * 20 + [200] * 40]
CLIENT = {"bootstrap.servers": BROKER.bootstrap, "log_level": 0}
IN_FLIGHT_MAX = 4 * len(SIZES)
SLOW_FLUSH_S = 0.003


class RecordsLost(AssertionError):
    """A partition ends below an acknowledged record."""


@dataclass(frozen=True)
class Setup:
    file_system: str
    sector_bytes: int
    is_direct: bool
    flush: str = "sync"
    is_slow: bool = False


class Load:
    """A producer that continues each partition from its end."""

    def __init__(self, disk: VolatileDisk, ends: list[int]) -> None:
        self.acknowledged = list(ends)
        self._sent = list(ends)
        self._disk = disk
        self._producer = Producer(CLIENT | {"enable.idempotence": True, "linger.ms": 0})

    def produce(self) -> None:
        """Sends a record to each partition."""
        for index, offset in enumerate(self._sent):
            self._producer.produce("t", value(index, offset), partition=index, on_delivery=self._handle_delivery)
            self._sent[index] += 1
        while len(self._producer) > IN_FLIGHT_MAX and not self._disk.damage():
            self._producer.poll(0.001)

    def produce_until(self, cut: PowerCut) -> Damage:
        self._disk.schedule(cut)
        deadline = time.monotonic() + 60
        while not (damage := self._disk.damage()):
            assert time.monotonic() < deadline, "the broker does not flush the device"
            self.produce()

        # An acknowledgement counts even if it is sent after the failed flush.
        self._producer.flush(0.2)
        # No retry may reach the next broker.
        self._producer.purge()
        self._producer.poll(0)
        return damage

    def _handle_delivery(self, error: KafkaError | None, record: Message) -> None:
        if error:
            assert self._disk.damage(), error
        else:
            self.acknowledged[record.partition()] = record.offset() + 1


def run(*words: str | Path) -> None:
    subprocess.run(words, check=True, stdout=subprocess.DEVNULL, timeout=120)


def value(partition: int, offset: int) -> bytes:
    sizes = SIZES[partition]
    return struct.pack(">ii", partition, offset) * (sizes[offset % len(sizes)] // 8)


@contextlib.contextmanager
def broker(setup: Setup) -> Iterator[VolatileDisk]:
    """Powers the device on, mounts it and starts a broker."""
    BROKER.data = MOUNT / "data"
    BROKER.settings = {
        "listeners": f"PLAINTEXT://{BROKER.bootstrap}",
        "metrics.listener": "",
        "http.listeners": "",
        "log.direct.io.enable": str(setup.is_direct).lower(),
        "log.direct.io.cache.bytes": 0,
        "log.retention.check.interval.ms": 20,
    }
    if setup.is_slow:
        BROKER.configure("log.write.ahead.bytes=4194304")
    else:
        BROKER.configure("log.write.ahead.bytes=1048576", "log.write.ahead.bulk.bytes.per.second=0")

    flush_s = SLOW_FLUSH_S if setup.is_slow else 0
    with attach(IMAGE, setup.sector_bytes, flush_s) as disk, contextlib.ExitStack() as cleanup:
        run("mount", disk.path, MOUNT)
        cleanup.callback(unmount, MOUNT)
        cleanup.callback(BROKER.close)
        BROKER.launch()
        BROKER.wait_for("the start of the broker", BROKER.is_serving, interval=0.01)
        yield disk


def verify(acknowledged: list[int]) -> list[int]:
    """Returns where the partitions end."""
    settings = {"group.id": "none", "enable.auto.commit": False, "auto.offset.reset": "earliest", "check.crcs": True}
    with contextlib.closing(Consumer(CLIENT | settings | {"fetch.wait.max.ms": 10})) as consumer:
        partitions = [TopicPartition("t", index, OFFSET_BEGINNING) for index in range(len(SIZES))]
        reached, ends = map(list, zip(*(consumer.get_watermark_offsets(it, 30) for it in partitions), strict=True))
        if any(map(int.__lt__, ends, acknowledged)):
            raise RecordsLost(f"{acknowledged} were acknowledged, and {ends} are left")

        consumer.assign(partitions)
        while reached != ends:
            record = consumer.poll(30)
            assert record and not record.error(), f"cannot read on from {reached}: {BROKER.log_since_start()}"
            index, offset = record.partition(), record.offset()
            is_next = offset == reached[index] or offset <= consumer.get_watermark_offsets(partitions[index], 30)[0]
            assert is_next and record.value() == value(index, offset), f"offset {offset} of partition {index} is wrong"
            reached[index] = offset + 1
    return ends


def prepare(setup: Setup) -> None:
    """Creates the file system and the topic."""
    IMAGE.write_bytes(b"")
    os.truncate(IMAGE, 600 << 20)
    options = {"ext4": ["-b", "4096"], "xfs": ["-s", f"size={setup.sector_bytes}"]}
    run(f"mkfs.{setup.file_system}", "-q", *options[setup.file_system], IMAGE)
    with broker(setup):
        configs = ["--config=segment.bytes=1048576", "--config=retention.bytes=4194304"]
        configs += [f"--config=flush={setup.flush}"]
        BROKER.run("topic", "create", "t", f"--partitions={len(SIZES)}", *configs)


def random_cut() -> PowerCut:
    return PowerCut(
        survival=random.choice([0, 0.3, 0.6, 0.9]),
        seed=random.getrandbits(64),
        after_flushes=random.randrange(10),
        cached_bytes_min=random.choice([1, 16 << 10, 16 << 10]),
    )


def has_overlapping_bulk_writes() -> bool:
    """Whether a WAL has a write that overlaps another, and records of the partition that has only large ones."""
    wals = (path.read_bytes() for path in MOUNT.glob("data/write-ahead/*"))
    return any(b"overlaps/" in wal and b"partitions/t-0." in wal for wal in wals)


def test(setup: Setup, cuts: int) -> None:
    prepare(setup)
    acknowledged = [0] * len(SIZES)
    damages = []
    recycling = 0
    overlapping = 0
    for _ in range(cuts):
        with broker(setup) as disk:
            load = Load(disk, verify(acknowledged))
            for _ in range(random.randrange(100, 800)):
                load.produce()
            recycling += any(MOUNT.glob("data/partitions/*/log-end"))
            overlapping += has_overlapping_bulk_writes()
            damages.append(load.produce_until(random_cut()))
            acknowledged = load.acknowledged
    with broker(setup):
        verify(acknowledged)

    if setup.is_slow:
        assert overlapping, BROKER.log_since_start()
        path = f"slow flushes, {overlapping} of them with large batches in overlapping WAL writes"
    else:
        assert bool(recycling) == setup.is_direct, BROKER.log_since_start()
        path = f"direct I/O, {recycling} of them while recycling" if setup.is_direct else "the page cache"
    lost = sum(damage.lost for damage in damages)
    torn = sum(damage.torn for damage in damages)
    print(f"{setup.file_system}: {sum(acknowledged)} records, none lost in {cuts} cuts with {path}")
    print(f"  the device, with sectors of {setup.sector_bytes} bytes, lost {lost} writes and tore {torn}", flush=True)


def control() -> None:
    """The same test must fail for a topic whose records are acknowledged without a sync."""
    try:
        test(Setup("ext4", 512, is_direct=False, flush="page-cache"), cuts=10)
    except RecordsLost as loss:
        print(f"control, flush=page-cache: {loss}", flush=True)
    else:
        raise AssertionError("the cuts do not lose unsynced records")


def main() -> None:
    MOUNT.mkdir()
    random.seed(sys.argv[4])
    control()
    for file_system in ("ext4", "xfs"):
        for is_direct, sector_bytes in [(True, 512), (True, 4096), (False, 512)]:
            test(Setup(file_system, sector_bytes, is_direct), int(sys.argv[3]))
        test(Setup(file_system, 512, is_direct=True, is_slow=True), int(sys.argv[3]))


if __name__ == "__main__":
    main()
