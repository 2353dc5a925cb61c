"""Writes and reads with librdkafka: `steady.py BOOTSTRAP TOPIC PARTITIONS`. See `run` for what it prints."""

import sys
import threading

from confluent_kafka import Consumer, Producer, TopicPartition

BOOTSTRAP, TOPIC, PARTITIONS = sys.argv[1], sys.argv[2], int(sys.argv[3])
PAUSE_S = 0.005
PATIENT = {"bootstrap.servers": BOOTSTRAP, "socket.timeout.ms": 3000, "reconnect.backoff.max.ms": 500, "log_level": 0}
writing = threading.Event()
acknowledged = {}


def say(*words):
    sys.stdout.write(" ".join(map(str, words)) + "\n")


def on_delivery(error, message):
    if error:
        return say("error", error.name())
    acknowledged[message.partition()] = max(acknowledged.get(message.partition(), -1), message.offset())
    say("ack", message.partition(), message.offset(), message.value().decode())


def write():
    producer = Producer(PATIENT | {"enable.idempotence": True, "acks": "all", "linger.ms": 0, "message.timeout.ms": 120000,
                                   "retry.backoff.max.ms": 200, "queue.buffering.max.messages": 1000})
    number = 0
    while not writing.wait(PAUSE_S):
        try:
            producer.produce(TOPIC, b"%d" % number, partition=number % PARTITIONS, on_delivery=on_delivery)
            number += 1
        except BufferError:
            pass
        producer.poll(0)
    say("left", producer.flush(120))


def main():
    threading.Thread(target=lambda: (sys.stdin.read(), writing.set()), daemon=True).start()
    writer = threading.Thread(target=write)
    writer.start()
    reader = Consumer(PATIENT | {"group.id": "chaos", "enable.auto.commit": False, "auto.offset.reset": "error"})
    reader.assign([TopicPartition(TOPIC, partition, 0) for partition in range(PARTITIONS)])
    last = {}
    while writer.is_alive() or any(last.get(partition, -1) < acknowledged[partition] for partition in acknowledged):
        for message in reader.consume(500, 0.1):
            if message.error() is None:
                last[message.partition()] = message.offset()
                say("read", message.partition(), message.offset(), message.value().decode())
    say("done")


if __name__ == "__main__":
    main()
