"""What this machine does without a broker, which no broker can beat; and a neighbour on its disk."""

import contextlib
import itertools
import mmap
import os
import socket
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from statistics import median, quantiles

MB, GB, BLOCK = 1 << 20, 1e9, 4096
SECONDS, RUNS = 2, 3
# A batch of `highwater bench` with records of 1 kB. Like any batch, it is no multiple of a page.
BATCH = 64_000
STALL_S, STEADY_S, STEADY_WAIT_MAX_S = 0.015, 2.5, 60
NEIGHBOUR_BYTES_PER_S, NEIGHBOUR_TURN_S, NEIGHBOUR_FILE_BYTES = 60 * MB, 0.1, 1 << 30


@contextlib.contextmanager
def scratch(path):
    with open(path, "w+b", buffering=0) as file:
        try:
            yield file
        finally:
            os.unlink(path)


def uncache(file):
    os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


@contextlib.contextmanager
def neighbour(directory):
    """Somebody else appends to a file on the same disk, and syncs it. The file takes no memory: `await_steady` says why."""
    is_over, piece = threading.Event(), os.urandom(int(NEIGHBOUR_BYTES_PER_S * NEIGHBOUR_TURN_S))

    def write(file):
        turn = time.monotonic()
        while file.tell() < NEIGHBOUR_FILE_BYTES and not is_over.wait(max(0, turn - time.monotonic())):
            file.write(piece)
            os.fdatasync(file.fileno())
            uncache(file)
            turn += NEIGHBOUR_TURN_S

    with scratch(directory / "neighbour") as file, ThreadPoolExecutor() as threads:
        threads.submit(write, file)
        try:
            yield
        finally:
            is_over.set()


def bytes_written(directory):
    """What the device of a directory has written since it was attached."""
    device = os.stat(directory).st_dev
    with open(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat") as counters:
        return 512 * int(counters.read().split()[6])


def forget(directory, topic):
    """Takes a topic's segments out of the page cache."""
    os.sync()
    for segment in directory.rglob(f"{topic}-*/*.log"):
        with open(segment, "rb") as file:
            uncache(file)


@contextlib.contextmanager
def ring(directory, size):
    """Yields what writes so many bytes over a full file, past the page cache, and returns when they are durable."""
    with scratch(directory / "ring") as file:
        file.write(bytes(32 * MB))
        os.fsync(file.fileno())
        uncache(file)
        # In a huge page, as the broker's allocator has it: a disk takes one run of memory twice as fast as many.
        page = mmap.mmap(-1, 2 * MB, flags=mmap.MAP_PRIVATE)
        with contextlib.suppress(OSError):
            page.madvise(mmap.MADV_HUGEPAGE)
        page.write(os.urandom(size))
        places, block = itertools.cycle(range(0, 32 * MB, size)), memoryview(page)[:size]
        with open(os.open(file.name, os.O_WRONLY | os.O_DIRECT | os.O_DSYNC), "wb", buffering=0) as direct:
            yield lambda: os.pwrite(direct.fileno(), block, next(places))


@contextlib.contextmanager
def logs(directory, count):
    """Yields what appends the same bytes to so many files with room ahead, and syncs them, eight at once."""

    def append(piece, file):
        file.write(piece)
        os.fdatasync(file.fileno())

    with contextlib.ExitStack() as stack, ThreadPoolExecutor(8) as threads:
        files = [stack.enter_context(scratch(directory / f"log-{number}")) for number in range(count)]
        for file in files:
            os.posix_fallocate(file.fileno(), 0, int(4 * GB / count))
        yield lambda piece: len(piece) * len(list(threads.map(partial(append, piece), files)))


def await_steady(directory):
    """Waits until the disk has not stalled for a while.

    A virtual machine may hand freed memory back to its host some seconds later, and its disk then stands still for 40 ms at a time.
    What one round has deleted would be the p99 of the next.
    """
    with ring(directory, BLOCK) as write:
        began = stalled = time.monotonic()
        while (now := time.monotonic()) < min(stalled + STEADY_S, began + STEADY_WAIT_MAX_S):
            write()
            time.sleep(0.002)
            if time.monotonic() - now > STALL_S:
                stalled = now


def flood(write):
    """Writes as fast as the disk takes it. `write` returns how many bytes it has written."""
    written, began, before = 0, time.monotonic(), time.process_time()
    while time.monotonic() < began + SECONDS:
        written += write()
    return {"MB/s": written / MB / (time.monotonic() - began), "CPU s/GB": (time.process_time() - before) / (written / GB)}


def paced(write):
    """A piece is due each millisecond. As in a broker, all that have become due during one write share the next."""
    waits, began = [], time.monotonic()
    while len(waits) < 1000 * SECONDS:
        time.sleep(max(0, began + len(waits) / 1000 - time.monotonic()))
        due = range(len(waits), int(1000 * (time.monotonic() - began)) + 1)
        write(len(due))
        waits += [1000 * (time.monotonic() - began) - number for number in due]
    return {"p50 ms": median(waits), "p99 ms": quantiles(waits, n=100)[-1]}


def appends(count, size, directory):
    with logs(directory, count) as append:
        return flood(partial(append, os.urandom(size)))


def overwrites(directory):
    with ring(directory, MB) as write:
        return flood(write)


def paced_appends(directory):
    piece = os.urandom(int(150 * MB / 1000 / 6))
    with logs(directory, 6) as append:
        return paced(lambda pieces: append(piece * pieces))


def paced_overwrites(directory):
    with ring(directory, BLOCK) as write, neighbour(directory):
        return paced(lambda _: write())


def sendfile(directory):
    size, times = 256 * MB, 4

    def receive(server):
        (connection, _), buffer, before = server.accept(), bytearray(MB), time.thread_time()
        with connection:
            while connection.recv_into(buffer):
                pass
        return time.thread_time() - before

    with scratch(directory / "sent") as file, socket.create_server(("127.0.0.1", 0)) as server, ThreadPoolExecutor() as threads:
        file.writelines([os.urandom(BATCH)] * (size // BATCH))
        receiving, before = threads.submit(receive, server), time.thread_time()
        with socket.create_connection(server.getsockname()) as connection:
            for _ in range(times):
                connection.sendfile(file, 0)
        sending, gigabytes = time.thread_time() - before, times * size / GB
        return {"CPU s/GB to send": sending / gigabytes, "to receive": receiving.result() / gigabytes}


def limits(directory):
    """Rows of what was done, and the median of each of its figures."""

    def run(load):
        await_steady(directory)
        return load(directory)

    loads = {
        "append 4 MB to each of 2 files, then fsync": partial(appends, 2, 4 * MB),
        "append five batches (a producer's in-flight limit) to each of 6 files, then fsync": partial(appends, 6, 5 * BATCH),
        "append 32 kB (a producer's buffer in total) to each of 1,000 files, then fsync": partial(appends, 1000, 32_000),
        "overwrite 1 MB of a preallocated file with O_DIRECT and O_DSYNC": overwrites,
        "append 150 MB/s across 6 files, with fsync": paced_appends,
        "1,000 durable 4 kB overwrites per second, with the neighbour running": paced_overwrites,
        "`sendfile` of batches over loopback": sendfile,
    }
    runs = {says: [run(load) for _ in range(RUNS)] for says, load in loads.items()}
    return {says: {figure: median(row[figure] for row in each) for figure in each[0]} for says, each in runs.items()}
