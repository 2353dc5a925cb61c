"""`power_cut.py HIGHWATER DIR ADDRESS CUTS SEED`. See `run`.

A cut shuts the file system down without flushing its journal, and continues with a copy of its image. That loses the
page cache, the running journal transaction and the writes that are not submitted yet. It does not tear a write or lose
a device's cache, which the simulator does.
"""

import contextlib
import fcntl
import os
import random
import struct
import subprocess
import sys
import time
from pathlib import Path

from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition

BINARY, WORK, ADDRESS = sys.argv[1], Path(sys.argv[2]), sys.argv[3]
IMAGE, MOUNT, LOG = WORK / "image", WORK / "mount", WORK / "log"
FS_IOC_SHUTDOWN, NO_LOG_FLUSH = 0x8004587D, 2
# One partition has only large records, one only small ones, and one changes between them.
SIZES = [[30_000], [200], [30_000] * 20 + [200] * 40]
CLIENT = {"bootstrap.servers": ADDRESS, "log_level": 0}


def run(*words):
    subprocess.run(words, check=True, stdout=subprocess.DEVNULL, timeout=120)


def value(partition, offset):
    sizes = SIZES[partition]
    return struct.pack(">ii", partition, offset) * (sizes[offset % len(sizes)] // 8)


@contextlib.contextmanager
def broker(is_direct):
    run("mount", "-o", "loop", IMAGE, MOUNT)
    settings = [f"log.direct.io.enable={str(is_direct).lower()}", "log.retention.check.interval.ms=20"]
    settings += ["log.write.ahead.bytes=1048576", "log.direct.io.cache.bytes=0", "metrics.listener=", "http.listeners="]
    command = [BINARY, "serve", "--data", MOUNT / "data", "--listen", ADDRESS, *(f"--set={it}" for it in settings)]
    with LOG.open("w") as log, subprocess.Popen(command, stdout=log, stderr=log) as process:
        try:
            deadline = time.monotonic() + 60
            while "serving on" not in LOG.read_text():
                assert process.poll() is None and time.monotonic() < deadline, LOG.read_text()
                time.sleep(0.01)
            yield
        finally:
            process.kill()
    run("cp", "--sparse=always", IMAGE, WORK / "copy")
    run("umount", MOUNT)
    (WORK / "copy").rename(IMAGE)


def verify(acknowledged):
    """Returns where the partitions end."""
    settings = {"group.id": "none", "enable.auto.commit": False, "auto.offset.reset": "earliest", "check.crcs": True}
    with contextlib.closing(Consumer(CLIENT | settings | {"fetch.wait.max.ms": 10})) as consumer:
        partitions = [TopicPartition("t", index, OFFSET_BEGINNING) for index in range(len(SIZES))]
        reached, ends = map(list, zip(*(consumer.get_watermark_offsets(it, 30) for it in partitions), strict=True))
        assert all(map(int.__ge__, ends, acknowledged)), f"{acknowledged} were acknowledged, and {ends} are left"
        consumer.assign(partitions)
        while reached != ends:
            record = consumer.poll(30)
            assert record and not record.error(), f"cannot read on from {reached}: {LOG.read_text()}"
            index, offset = record.partition(), record.offset()
            is_next = offset == reached[index] or offset <= consumer.get_watermark_offsets(partitions[index], 30)[0]
            assert is_next and record.value() == value(index, offset), f"offset {offset} of partition {index} is wrong"
            reached[index] = offset + 1
    return ends


def produce_until_cut(ends, rounds):
    """Returns the acknowledged ends, and whether a log was recycling its segments."""
    acknowledged, producer = list(ends), Producer(CLIENT | {"enable.idempotence": True, "linger.ms": 0})

    def delivered(error, record):
        assert not error, error
        acknowledged[record.partition()] = record.offset() + 1

    for number in range(rounds):
        for index, end in enumerate(ends):
            producer.produce("t", value(index, end + number), partition=index, on_delivery=delivered)
        while len(producer) > 4 * len(ends):
            producer.poll(0.001)
    is_recycling, mount = any(MOUNT.glob("data/partitions/*/log-end")), os.open(MOUNT, os.O_RDONLY)
    producer.poll(0)
    fcntl.ioctl(mount, FS_IOC_SHUTDOWN, struct.pack("I", NO_LOG_FLUSH))
    os.close(mount)
    return acknowledged, is_recycling


def test(file_system, is_direct, cuts):
    IMAGE.write_bytes(b"")
    os.truncate(IMAGE, 600 << 20)
    run(f"mkfs.{file_system}", "-q", IMAGE)
    acknowledged, recycling = [0] * len(SIZES), 0
    with broker(is_direct):
        configs = ["--config=segment.bytes=1048576", "--config=retention.bytes=4194304"]
        run(BINARY, "topic", "create", "t", f"--partitions={len(SIZES)}", *configs, "--bootstrap", ADDRESS)
    for _ in range(cuts):
        with broker(is_direct):
            acknowledged, is_recycling = produce_until_cut(verify(acknowledged), random.randrange(100, 800))
            recycling += is_recycling
    with broker(is_direct):
        verify(acknowledged)
    assert bool(recycling) == is_direct, LOG.read_text()
    path = f"direct I/O, {recycling} of them while recycling" if is_direct else "the page cache"
    print(f"{file_system}: {sum(acknowledged)} records, none lost in {cuts} cuts with {path}", flush=True)


MOUNT.mkdir()
random.seed(sys.argv[5])
for name in ("ext4", "xfs"):
    for direct in (True, False):
        test(name, direct, int(sys.argv[4]))
