"""What this machine does without a broker, which no broker can beat; and a neighbour on its disk."""

import contextlib
import mmap
import os
import socket
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from statistics import median, quantiles

MB, GB, BLOCK = 1 << 20, 1e9, 4096
SECONDS, RUNS = 2, 5
NEIGHBOUR_BYTES_PER_S, NEIGHBOUR_TURN_S, NEIGHBOUR_FILE_BYTES = 60 * MB, 0.1, 1 << 30


@contextlib.contextmanager
def scratch(path):
    with open(path, "w+b", buffering=0) as file:
        try:
            yield file
        finally:
            os.unlink(path)


@contextlib.contextmanager
def neighbour(directory):
    """Somebody else appends to a file on the same disk, and syncs it."""
    is_over, piece = threading.Event(), os.urandom(int(NEIGHBOUR_BYTES_PER_S * NEIGHBOUR_TURN_S))

    def write(file):
        turn = time.monotonic()
        while file.tell() < NEIGHBOUR_FILE_BYTES and not is_over.wait(max(0, turn - time.monotonic())):
            file.write(piece)
            os.fdatasync(file.fileno())
            turn += NEIGHBOUR_TURN_S

    with scratch(directory / "neighbour") as file, ThreadPoolExecutor() as threads:
        threads.submit(write, file)
        try:
            yield
        finally:
            is_over.set()


def forget(directory, topic):
    """Takes a topic's segments out of the page cache."""
    os.sync()
    for segment in directory.rglob(f"{topic}-*/*.log"):
        with open(segment, "rb") as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def synced_appends(directory):
    piece, end, before = os.urandom(MB), time.monotonic() + SECONDS, time.process_time()

    def append(file):
        while time.monotonic() < end:
            file.write(piece)
            os.fdatasync(file.fileno())
        return file.tell()

    with scratch(directory / "one") as one, scratch(directory / "two") as two, ThreadPoolExecutor() as threads:
        written = sum(threads.map(append, [one, two]))
        return {"MB/s": written / MB / SECONDS, "CPU s/GB": (time.process_time() - before) / (written / GB)}


def sendfile(directory):
    size, times = 256 * MB, 4

    def receive(server):
        (connection, _), buffer, before = server.accept(), bytearray(MB), time.thread_time()
        with connection:
            while connection.recv_into(buffer):
                pass
        return time.thread_time() - before

    with scratch(directory / "sent") as file, socket.create_server(("127.0.0.1", 0)) as server, ThreadPoolExecutor() as threads:
        file.write(os.urandom(MB) * (size // MB))
        receiving, before = threads.submit(receive, server), time.thread_time()
        with socket.create_connection(server.getsockname()) as connection:
            for _ in range(times):
                connection.sendfile(file, 0)
        sending, gigabytes = time.thread_time() - before, times * size / GB
        return {"CPU s/GB to send": sending / gigabytes, "to receive": receiving.result() / gigabytes}


def small_writes(directory):
    """Writes 1,000 times a second. As in a broker, what has become due during one write shares the next."""
    block, waits = mmap.mmap(-1, BLOCK), []
    with scratch(directory / "ring") as file:
        file.write(bytes(1000 * SECONDS * BLOCK))
        os.fsync(file.fileno())
        with open(os.open(file.name, os.O_WRONLY | os.O_DIRECT | os.O_DSYNC), "wb", buffering=0) as ring, neighbour(directory):
            began = time.monotonic()
            while len(waits) < 1000 * SECONDS:
                time.sleep(max(0, began + len(waits) / 1000 - time.monotonic()))
                due = range(len(waits), int(1000 * (time.monotonic() - began)) + 1)
                ring.write(block)
                waits += [1000 * (time.monotonic() - began) - number for number in due]
    return {"p50 ms": median(waits), "p99 ms": quantiles(waits, n=100)[-1]}


def limits(directory):
    """Rows of what was done, and the median of each of its figures."""
    loads = {
        "two threads append 1 MB and `fdatasync`": synced_appends,
        "`sendfile` over loopback": sendfile,
        "1,000 synced writes of 4 kB a second, beside the neighbour": small_writes,
    }
    runs = {says: [load(directory) for _ in range(RUNS)] for says, load in loads.items()}
    return {says: {figure: median(run[figure] for run in each) for figure in each[0]} for says, each in runs.items()}
