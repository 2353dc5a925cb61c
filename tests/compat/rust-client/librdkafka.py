"""librdkafka.py BOOTSTRAP TOPIC [PARTITIONER]

Without a partitioner, a member of the group TOPIC that prints what Member.java does. With one, it sends keys.
"""

import select
import sys

from confluent_kafka import Consumer, Producer


def consume(bootstrap: str, topic: str) -> None:
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": topic, "auto.offset.reset": "earliest",
                         "heartbeat.interval.ms": 200})
    consumer.subscribe([topic])
    while not select.select([sys.stdin], [], [], 0)[0]:
        message = consumer.poll(0.1)
        if message is not None:
            assert not message.error(), message.error()
            print("record", message.partition(), message.offset())
        print("owns", *(owned.partition for owned in consumer.assignment()), flush=True)
    consumer.close()


def produce(bootstrap: str, topic: str, partitioner: str) -> None:
    producer = Producer({"bootstrap.servers": bootstrap, "partitioner": partitioner})
    keys: list[str | None] = [f"key-é-{number}" for number in range(50)]
    if partitioner != "consistent_random":
        keys[0] = ""
    if not partitioner.endswith("random"):
        keys[1] = None
    for key in keys:
        producer.produce(topic, "", key)
    assert producer.flush(60) == 0


if sys.argv[3:]:
    produce(*sys.argv[1:])
else:
    consume(*sys.argv[1:])
