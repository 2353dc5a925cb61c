"""Writes with librdkafka as it comes: `plain.py BOOTSTRAP TOPIC`. See `defaults` for what it prints."""

import itertools
import sys
import time

from confluent_kafka import Producer


def on_delivery(error, message):
    if error is None:
        print(message.partition(), flush=True)


producer = Producer({"bootstrap.servers": sys.argv[1], "log_level": 0})
for number in itertools.count():
    producer.produce(sys.argv[2], key=str(number), on_delivery=on_delivery)
    producer.poll(0)
    time.sleep(0.002)
