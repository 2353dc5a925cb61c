"""Every client reads logs that were compacted after many leader epochs: `aged.py WORK`.

The logs have an empty batch for each epoch and for each idempotent producer. $AGED_BY names another binary that writes
and compacts them, such as an earlier release.
"""

import asyncio
import os
import subprocess
import sys
import time
from pathlib import Path

from aiokafka import AIOKafkaConsumer
from confluent_kafka import Producer
from harness import Broker, Program
from kafka import KafkaConsumer

MEMBERS = Path(__file__).parent / "groups"
EPOCHS = 8
SEGMENT_MS = 60_000
READ_SECONDS = 60


def group_members(work):
    """Each reads the topic of its name in a group, and prints `read` with pairs of partition and offset."""
    return {
        "kafka-go": [f"{work}/kafkago"],
        "franz": [f"{work}/member"],
        "kafkajs": ["node", MEMBERS / "member.js"],
        "confluent": [sys.executable, MEMBERS / "member.py"],
        "java": ["java", "-cp", os.environ["KAFKA_CLASSPATH"], MEMBERS / "Member.java"],
    }


def age(broker, topics):
    """Writes the same to each topic, and returns the offsets that compaction keeps."""
    written = []
    now_ms = int(time.time() * 1000)

    def write(keys, timestamp, is_idempotent=False):
        producer = Producer({"bootstrap.servers": broker.bootstrap, "enable.idempotence": is_idempotent})
        for topic in topics:
            for key in keys:
                producer.produce(topic, "value", key, timestamp=timestamp)
        assert producer.flush(READ_SECONDS) == 0
        written.extend(keys)

    # One record remains between two runs of empty batches.
    for epoch in range(EPOCHS):
        write(["middle"] if epoch == EPOCHS // 2 else ["a", "b", "c"], now_ms, is_idempotent=epoch % 2 == 1)
        assert broker.stop() == 0
        broker.start()
    write(["rolls the segment"], now_ms + 2 * SEGMENT_MS)

    kept = sorted({key: offset for offset, key in enumerate(written)}.values())
    broker.wait_for("compaction", lambda: all(read_with_cli(broker, topic) == kept for topic in topics), interval=1)
    return kept


def read_with_cli(broker, topic):
    return list(map(int, broker.cli(f"consume {topic} --from earliest --exit-at-end --format '%o\n'").split()))


def read_with_kcat(broker, topic):
    command = ["kcat", "-C", "-b", broker.bootstrap, "-t", topic, "-e", "-q", "-f", "%o\n"]
    return list(map(int, subprocess.check_output(command, timeout=READ_SECONDS).split()))


def read_with_kafka_python(broker, topic, count):
    consumer = KafkaConsumer(topic, bootstrap_servers=broker.bootstrap, auto_offset_reset="earliest",
                             consumer_timeout_ms=READ_SECONDS * 1000)
    offsets = [next(consumer).offset for _ in range(count)]
    consumer.close()
    return offsets


async def read_with_aiokafka(broker, topic, count):
    consumer = AIOKafkaConsumer(topic, bootstrap_servers=broker.bootstrap, auto_offset_reset="earliest")
    async with asyncio.timeout(READ_SECONDS), consumer:
        return [(await consumer.getone()).offset for _ in range(count)]


def read_with_member(broker, name, command, count):
    with Program(name, [*command, broker.bootstrap, name, "member", "range"]) as member:
        def offsets():
            reads = [words[words.index("read"):] for words in member.lines() if "read" in words[:2]]
            return [int(offset) for words in reads for offset in words[2::2]]

        member.wait_for(f"{count} records for {name}", lambda: len(offsets()) >= count, READ_SECONDS)
        return offsets()


def main(work):
    members = group_members(work)
    topics = [*members, "others"]
    with Broker("log.cleaner.backoff.ms=500", binary=os.environ.get("AGED_BY")) as broker:
        for topic in topics:
            broker.cli(f"topic create {topic} --config cleanup.policy=compact --config segment.ms={SEGMENT_MS}")
        kept = age(broker, topics)
        assert broker.stop() == 0
        broker.binary = os.path.abspath(os.environ["HIGHWATER"])
        broker.start()

        read = {name: read_with_member(broker, name, command, len(kept)) for name, command in members.items()}
        read["highwater"] = read_with_cli(broker, "others")
        read["kcat"] = read_with_kcat(broker, "others")
        read["kafka-python"] = read_with_kafka_python(broker, "others", len(kept))
        read["aiokafka"] = asyncio.run(read_with_aiokafka(broker, "others", len(kept)))

    assert all(offsets == kept for offsets in read.values()), f"expected {kept}, read {read}"
    print(f"aged: {len(read)} clients read the {len(kept)} records that are left of {EPOCHS} leader epochs")


if __name__ == "__main__":
    main(*sys.argv[1:])
