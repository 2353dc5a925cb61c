"""Writes an invoice for each order. An order's offset is committed only once its invoice is stored."""

import json
import os
from contextlib import suppress

from confluent_kafka import Consumer, KafkaException, Producer  # type: ignore[import-not-found]

common = {"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]}
consumer = Consumer(common | {"group.id": "billing", "enable.auto.offset.store": False})
producer = Producer(common | {"enable.idempotence": True})
consumer.subscribe(["orders"])


def raise_on_error(error: object, _message: object) -> None:
    if error:
        raise KafkaException(error)


while True:
    message = consumer.poll(1)
    if message is None or message.error():
        continue

    order = json.loads(message.value())
    invoice = {"order": order["id"], "cents": order["quantity"] * 250}
    producer.produce("invoices", json.dumps(invoice), message.key(), on_delivery=raise_on_error)
    producer.flush()

    # This fails if the partition has a new owner, which then repeats the order.
    with suppress(KafkaException):
        consumer.store_offsets(message)
