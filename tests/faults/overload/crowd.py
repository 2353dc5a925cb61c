"""More producers send a request at the same moment than a broker may hold requests in memory."""

import os
import socket
import struct
from concurrent.futures import ThreadPoolExecutor
from threading import Barrier

from footprint import peak_mib
from kafka.record import MemoryRecordsBuilder
from overload import WAIT_S, Testbed

TOPIC = "crowd"
VALUE_BYTES = 1_000_000
# A default broker has a shard for each core, with 64 MiB each for admitted and for waiting requests.
ADMITTED_MIB = 64 * len(os.sched_getaffinity(0))
MEMORY_MIB_MAX = 256 + 2 * ADMITTED_MIB
# A Produce v3 response for one partition, of which only the error code and the base offset are read.
RESPONSE = struct.Struct(f">14x{len(TOPIC)}x8xhq12x")


def produce_request() -> bytes:
    """Version 3, with acks=all. So many real clients would need more memory than the brokers."""
    builder = MemoryRecordsBuilder(magic=2, compression_type=0, batch_size=2 * VALUE_BYTES)
    builder.append(None, None, bytes(VALUE_BYTES))
    builder.close()
    batch = bytes(builder.buffer())

    header = struct.pack(">hhih", 0, 3, 0, -1)
    options = struct.pack(">hhi", -1, -1, WAIT_S * 1000)
    topic = struct.pack(">ih", 1, len(TOPIC)) + TOPIC.encode()
    partition = struct.pack(">iii", 1, 0, len(batch)) + batch
    frame = header + options + topic + partition
    return struct.pack(">i", len(frame)) + frame


def run(testbed: Testbed, connections: int) -> None:
    testbed.create_topic(TOPIC, 1)
    leader = testbed.admin.list_topics(TOPIC, WAIT_S).brokers[testbed.leaders(TOPIC)[0]]
    request = produce_request()
    queued_before = testbed.queued_requests()
    connected = Barrier(connections, timeout=WAIT_S)

    def produce(_: int) -> tuple[int, int]:
        with socket.create_connection((leader.host, leader.port), WAIT_S) as connection:
            connected.wait()
            connection.sendall(request)
            return RESPONSE.unpack(connection.makefile("rb").read(RESPONSE.size))

    with ThreadPoolExecutor(connections) as threads:
        responses = sorted(threads.map(produce, range(connections)))
    memory = peak_mib(testbed.cluster[leader.id].process.pid)
    queued = testbed.queued_requests() - queued_before
    print(f"{connections} connections: {queued} requests queued; at most {memory:.0f} MiB", flush=True)

    assert responses == [(0, offset) for offset in range(connections)], f"the last response is {responses[-1]}"
    # Fast followers may keep a smaller crowd below the limit.
    assert queued > 0 or connections < 6 * ADMITTED_MIB, "the metrics show no overload"
    assert memory <= MEMORY_MIB_MAX, "the leader has read more requests than its budget allows"
    testbed.check()
