"""Writes and reads with librdkafka's defaults: `default_client.py BOOTSTRAP TOPIC`. See `run` for its output."""

import itertools
import sys

from confluent_kafka import Consumer, Producer

PAUSE_SECONDS = 0.05


def report(error, message):
    print(f"error {error}" if error else f"ack {message.value().decode()}", flush=True)


def main(bootstrap, topic):
    config = {"bootstrap.servers": bootstrap, "log_level": 0}
    producer = Producer(config)
    consumer = Consumer({**config, "group.id": topic, "auto.offset.reset": "earliest"})
    consumer.subscribe([topic])

    for value in map(str, itertools.count()):
        producer.produce(topic, value, key=value, on_delivery=report)
        producer.poll(0)
        for message in consumer.consume(1000, PAUSE_SECONDS):
            if message.error():
                report(message.error(), message)
            else:
                print("read", message.partition(), message.offset(), message.value().decode(), flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
