"""Runs a broker under Callgrind: `count.py HIGHWATER DIR ADDRESS [--record]`. See `run`."""

import json
import re
import subprocess
import sys
from pathlib import Path

from confluent_kafka import Consumer, Producer, TopicPartition

BASELINE = Path(__file__).parent / "baseline.json"
REQUESTS, TOLERANCE = 300, 1.1
# One shard, so that no message between shards may or may not share a wake-up.
SETTINGS = ["num.shards=1", "log.write.ahead.bytes=4194304", "metrics.listener=", "log.level=error"]


class Broker:
    """A broker whose data shard's instructions are counted."""

    def __init__(self, binary, directory, address):
        self.directory = directory
        callgrind = ["valgrind", "-q", "--tool=callgrind", "--separate-threads=yes", f"--callgrind-out-file={directory}/count"]
        settings = [word for setting in SETTINGS for word in ("--set", setting)]
        self.process = subprocess.Popen([*callgrind, binary, "serve", "--data", directory / "data", "--listen", address, *settings])

    def control(self, flag):
        subprocess.run(["callgrind_control", flag, str(self.process.pid)], check=True, capture_output=True)

    def count(self, requests):
        """The instructions for one of the requests, in the thread that runs most."""
        self.control("--zero")
        requests()
        self.control("--dump")
        dumps = list(self.directory.glob("count.*"))
        counts = [int(re.search(rb"^totals: (\d+)", dump.read_bytes(), re.MULTILINE)[1]) for dump in dumps]
        for dump in dumps:
            dump.unlink()
        return round(max(counts) / REQUESTS)


def produce(producer, topic, records, size):
    for _ in range(REQUESTS):
        for _ in range(records):
            producer.produce(topic, b"x" * size, partition=0)
        assert producer.flush(120) == 0


def fetch(address, topic):
    """Each answer has one batch."""
    consumer = Consumer({"bootstrap.servers": address, "group.id": "none", "enable.auto.commit": False, "max.partition.fetch.bytes": 1,
                         "fetch.wait.max.ms": 10000})
    consumer.assign([TopicPartition(topic, 0, REQUESTS)])
    assert len(consumer.consume(REQUESTS, 120)) == REQUESTS


def main(binary, directory, address, *flags):
    broker = Broker(binary, Path(directory), address)
    try:
        producer = Producer({"bootstrap.servers": address, "enable.idempotence": True, "linger.ms": 1000, "log_level": 0})
        # Makes the topics, and fills the ring.
        for topic in "small", "large":
            produce(producer, topic, 1, 100)
        counts = {"produce 1 record of 100 B": broker.count(lambda: produce(producer, "small", 1, 100)),
                  "produce 100 records of 1 kB": broker.count(lambda: produce(producer, "large", 100, 1000)),
                  "fetch 1 record of 100 B": broker.count(lambda: fetch(address, "small"))}
    finally:
        broker.process.kill()
        broker.process.wait()
    if "--record" in flags:
        BASELINE.write_text(json.dumps(counts, indent=2) + "\n")
    baseline = json.loads(BASELINE.read_text())
    for name, count in counts.items():
        print(f"{name}: {count:,} instructions, {count / baseline[name]:.3f} of the baseline")
    sys.exit(any(count > TOLERANCE * baseline[name] for name, count in counts.items()))


if __name__ == "__main__":
    main(*sys.argv[1:])
