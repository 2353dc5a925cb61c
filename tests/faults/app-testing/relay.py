"""Copies `orders` to `copies`, correctly unless an argument asks for a bug. Other arguments pick its protocols."""

import json
import os
import signal
import sys
import time
from pathlib import Path

from confluent_kafka import Consumer, Producer, ShareConsumer
from confluent_kafka.admin import AdminClient, NewTopic

TRAITS = set(sys.argv[1:])
SOURCE = os.environ.get("FROM", "orders")
TARGET = os.environ.get("TO", "copies")
NAME = f"{SOURCE}-{os.environ['INSTANCE']}"
BROKERS = {"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]}


def new_consumer():
    if "share" in TRAITS:
        return ShareConsumer(BROKERS | {"group.id": SOURCE, "fetch.wait.max.ms": 100})
    keys = {"group.id": SOURCE, "enable.auto.commit": False}
    keys["group.protocol"] = "consumer" if "kip-848" in TRAITS else "classic"
    return Consumer(BROKERS | keys | ({"group.instance.id": NAME} if "static" in TRAITS else {}))


def poll(consumer):
    # A call of `consume` that waits may return records from before a rebalance.
    polled = consumer.poll(0.2) if "share" in TRAITS else consumer.consume(100, 0)
    time.sleep(0 if polled else 0.02)
    return [record for record in polled if not record.error()]


def commit(consumer):
    return consumer.commit_sync() if "share" in TRAITS else consumer.commit(asynchronous=False)


def copy(producer, records):
    if "ledger" in TRAITS:
        with Path(os.environ["LEDGER"]).open("ab", buffering=0) as ledger:
            ledger.write(b"".join(record.value() + b"\n" for record in records))
        return

    if "audits" in TRAITS:
        for record in records:
            producer.produce("audit", record.value(), on_delivery=lambda error, _: error and os._exit(1))
        producer.flush()

    errors = []
    for record in records:
        value = record.value()
        if "stamps" in TRAITS:
            value = json.dumps(json.loads(value) | {"at": time.time()})
        key = json.loads(value)["id"] if "seeds" in TRAITS else record.key()
        producer.produce(TARGET, value, key, on_delivery=lambda error, _: errors.append(error))
    producer.flush()

    while any(errors) and "hangs" in TRAITS:
        time.sleep(1)
    assert "ignores-errors" in TRAITS or not any(errors), errors


def copy_in_transaction(consumer, producer, records):
    positions = consumer.position(consumer.assignment())
    member = consumer.consumer_group_metadata()
    producer.begin_transaction()
    copy(producer, records)
    if "plain-commits" not in TRAITS:
        producer.send_offsets_to_transaction(positions, member)
    producer.commit_transaction()
    if "plain-commits" in TRAITS:
        commit(consumer)


def write_at_start():
    writer = Producer(BROKERS)
    if "greets" in TRAITS:
        writer.produce("events", "started")
    if "seeds" in TRAITS:
        for number in range(200):
            writer.produce(TARGET, "no order", f"order-{number}")
    writer.flush()


def create_compacted_target():
    admin = AdminClient(BROKERS)
    created = admin.create_topics([NewTopic(TARGET, config={"cleanup.policy": "compact"})])
    # It may exist already.
    created[TARGET].exception()


def announce():
    writer = Producer(BROKERS)
    writer.produce("events", "working")
    writer.flush()


def copy_full_batches(consumer, producer):
    """Holds the rest of the input until SIGTERM."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    held = []
    try:
        while True:
            held += consumer.consume(1, 0.05)
            if len(held) == 100:
                copy(producer, held)
                commit(consumer)
                held.clear()
    finally:
        copy(producer, held)
        if held:
            commit(consumer)


def main():
    if "locks" in TRAITS:
        Path(os.environ["LOCK"]).touch(exist_ok=False)
    if "compacts" in TRAITS:
        create_compacted_target()

    if "transactions" in TRAITS:
        producer = Producer(BROKERS | {"transactional.id": NAME})
        producer.init_transactions()
    elif "not-idempotent" in TRAITS:
        # Only a later batch can overtake a retry.
        producer = Producer(BROKERS | {"enable.idempotence": False, "batch.num.messages": 1})
    else:
        producer = Producer(BROKERS | {"enable.idempotence": True})
    if TRAITS & {"greets", "seeds"}:
        write_at_start()
    consumer = new_consumer()
    consumer.subscribe([SOURCE])
    if "batches" in TRAITS:
        copy_full_batches(consumer, producer)

    must_announce = "announces" in TRAITS
    while True:
        if not (records := poll(consumer)):
            continue
        if must_announce:
            announce()
            must_announce = False

        if "transactions" in TRAITS:
            copy_in_transaction(consumer, producer, records)
        elif "commits-first" in TRAITS:
            commit(consumer)
            copy(producer, records)
        else:
            copy(producer, records)
            commit(consumer)


main()
