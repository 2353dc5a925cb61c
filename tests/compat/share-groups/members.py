"""Members of a share group, with confluent-kafka: `members.py BOOTSTRAP QUEUE MODE COUNT`.

Members.java and tests/support/go/share do the same. COUNT members consume until standard input ends. QUEUE names the
topic and the group. MODE is `implicit`, `explicit`, `restarting`, or in those two `record_limit`. Restarting members
have the client's default settings, take 50 ms for each record, and close and start again in turn, also within a poll.

A value begins with a script and a colon. The script has a letter for each delivery, and its last letter repeats:
`a` accepts, `r` releases and `x` rejects. In Java, `n` renews the lock for a while and then accepts.

Each delivery is printed before it is acknowledged, as the fields of `queues.Delivery`. Other lines begin with `error`.
"""

import math
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from confluent_kafka import AcknowledgeType, KafkaException, ShareConsumer

TYPES = {"a": AcknowledgeType.ACCEPT, "r": AcknowledgeType.RELEASE, "x": AcknowledgeType.REJECT}
WORK_S = 0.01
JOB_S = 0.05
RESTART_STEP_S = 2
stopping = threading.Event()
output = threading.Lock()


def main(bootstrap: str, queue: str, mode: str, count: str) -> None:
    with ThreadPoolExecutor(int(count)) as pool:
        members = [pool.submit(run, member, int(count), bootstrap, queue, mode) for member in range(int(count))]
        sys.stdin.read()
        stopping.set()
    for member in members:
        member.result()


def run(member: int, count: int, bootstrap: str, queue: str, mode: str) -> None:
    config = {
        "bootstrap.servers": bootstrap,
        "group.id": queue,
        "client.id": queue,
        "share.acknowledgement.mode": "implicit" if mode == "implicit" else "explicit",
        "log_level": 2,
    }
    if mode != "restarting":
        # The client fetches from one broker at a time, so an idle broker delays the others by its wait.
        consume(member, {**config, "check.crcs": True, "fetch.wait.max.ms": 100}, mode, math.inf)
        return

    steps = member + 1
    while not stopping.is_set():
        consume(member, config, mode, time.monotonic() + steps * RESTART_STEP_S)
        steps = count


def consume(member: int, config: dict[str, object], mode: str, deadline: float) -> None:
    with ShareConsumer(config) as consumer:
        consumer.subscribe([config["group.id"]])
        while not stopping.is_set() and time.monotonic() < deadline:
            try:
                process_poll(member, consumer, mode, deadline)
            except KafkaException as error:
                report("error", error)
                stopping.wait(0.1)


def process_poll(member: int, consumer: ShareConsumer, mode: str, deadline: float) -> None:
    records = consumer.poll(0.2)
    received_us = time.time_ns() // 1000
    time.sleep(WORK_S)

    for record in records:
        if time.monotonic() >= deadline:
            return
        if mode == "restarting":
            time.sleep(JOB_S)
        if record.error():
            report("error", record.error())
            continue
        count = record.delivery_count()
        key = (record.key() or b"").decode()
        value = record.value().decode()
        report(member, record.partition(), record.offset(), count, received_us, time.time_ns() // 1000, key, value)
        if mode != "implicit":
            script = value.partition(":")[0]
            consumer.acknowledge(record, TYPES[script[:count][-1]])

    if mode != "implicit":
        for error in filter(None, consumer.commit_sync().values()):
            report("error", error)


def report(*fields: object) -> None:
    with output:
        print(*fields, flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
