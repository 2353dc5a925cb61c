"""Writes an invoice for each order. It has a bug, which docs/app-testing.md finds."""

import json
import os

from confluent_kafka import Consumer, Producer  # type: ignore[import-not-found]

common = {"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]}
consumer = Consumer(common | {"group.id": "billing"})
producer = Producer(common | {"enable.idempotence": True})
consumer.subscribe(["orders"])

while True:
    message = consumer.poll(1)
    if message is None or message.error():
        continue

    order = json.loads(message.value())
    invoice = {"order": order["id"], "cents": order["quantity"] * 250}
    producer.produce("invoices", json.dumps(invoice), message.key())
    producer.flush()
