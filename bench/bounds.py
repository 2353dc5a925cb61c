"""What the disk allows a load, measured without a broker."""

import contextlib
import itertools
import mmap
import os
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from statistics import mean, median, quantiles

MB = 1 << 20
BLOCK_BYTES = 4096
FILE_BYTES = 64 * MB
NEW_FILE_BYTES = 256 * MB
# A longer write is no faster for each byte.
WRITE_BYTES_MAX = 8 * MB
READ_BYTES = 2 * MB
READERS = 4
# Several periods of a virtual machine's CPU quota, and of the neighbour's syncs.
SECONDS = 0.5
DURABLE = os.O_RDWR | os.O_CREAT | os.O_DIRECT | os.O_DSYNC


def aligned_memory() -> memoryview:
    """In huge pages if possible, as the broker's is."""
    memory = mmap.mmap(-1, WRITE_BYTES_MAX, flags=mmap.MAP_PRIVATE)
    with contextlib.suppress(OSError):
        memory.madvise(mmap.MADV_HUGEPAGE)
    memory.write(os.urandom(MB) * (WRITE_BYTES_MAX // MB))
    return memoryview(memory)


@contextlib.contextmanager
def written_file(directory: Path) -> Iterator[int]:
    """A descriptor for direct, durable I/O. Every block is written, so an overwrite changes no metadata."""
    descriptor = os.open(directory / "bounds", DURABLE)
    try:
        while os.fstat(descriptor).st_size < FILE_BYTES:
            os.write(descriptor, aligned_memory())
        yield descriptor
    finally:
        os.close(descriptor)


@contextlib.contextmanager
def new_file(directory: Path) -> Iterator[int]:
    """The same for a file that is only preallocated, like a new topic's segment."""
    path = directory / "bounds-new"
    descriptor = os.open(path, DURABLE)
    try:
        path.unlink()
        os.posix_fallocate(descriptor, 0, NEW_FILE_BYTES)
        os.fsync(descriptor)
        yield descriptor
    finally:
        os.close(descriptor)


def durable_writes(directory: Path, size: int, overwrites: bool) -> list[float]:
    """The seconds that each of a series of writes takes."""
    data = aligned_memory()[:size]
    times: list[float] = []
    with (written_file if overwrites else new_file)(directory) as descriptor:
        positions = range(0, os.fstat(descriptor).st_size - size, size)
        end = time.monotonic() + SECONDS
        for position in itertools.cycle(positions) if overwrites else positions:
            began = time.monotonic()
            if began >= end and len(times) >= 2:
                break
            os.pwrite(descriptor, data, position)
            times.append(time.monotonic() - began)
    return times


def write_rate(directory: Path, bytes_in_flight: int, replicas: int, overwrites: bool) -> float:
    """The bytes in flight, divided by the time of one durable write of all their replicas, in MB/s."""
    size = min(bytes_in_flight * replicas, WRITE_BYTES_MAX) // BLOCK_BYTES * BLOCK_BYTES
    return size / replicas / MB / mean(durable_writes(directory, size, overwrites))


def latencies_ms(directory: Path) -> tuple[float, float]:
    """The median and the 99th percentile of a durable write of one block."""
    times = durable_writes(directory, BLOCK_BYTES, overwrites=True)
    return 1000 * median(times), 1000 * quantiles(times, n=100)[-1]


def read_rate(directory: Path) -> float:
    """Of concurrent, sequential, direct reads, in MB/s."""
    buffers = [aligned_memory()[:READ_BYTES] for _ in range(READERS)]
    positions = itertools.cycle(range(0, FILE_BYTES, READ_BYTES))

    with written_file(directory) as descriptor, ThreadPoolExecutor(READERS) as threads:
        began = time.monotonic()

        def read(buffer: memoryview) -> int:
            total = 0
            while time.monotonic() < began + SECONDS:
                total += os.preadv(descriptor, [buffer], next(positions))
            return total

        return sum(threads.map(read, buffers)) / MB / (time.monotonic() - began)
