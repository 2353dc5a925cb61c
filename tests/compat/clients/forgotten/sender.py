"""The senders of forget.py with Python's clients: `sender.py CLIENT BOOTSTRAP TOPIC`."""

import asyncio
import sys

from aiokafka import AIOKafkaProducer
from confluent_kafka import Producer
from kafka import KafkaProducer


def rounds():
    """The partitions and values of each line."""
    for line in sys.stdin:
        sends = [word.split(":") for word in line.split()]
        yield [(int(index), f"{name}/{index}") for name, partitions in sends for index in partitions.split(",")]


def report(value, error):
    print(f"failed {value} {error!r}" if error else f"acknowledged {value}", flush=True)


def with_confluent(bootstrap, topic):
    producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True, "batch.num.messages": 1})

    def on_delivery(error, message):
        report(message.value().decode(), error)

    for records in rounds():
        for partition, value in records:
            producer.produce(topic, value, partition=partition, on_delivery=on_delivery)
        producer.flush()


def with_kafka_python(bootstrap, topic):
    producer = KafkaProducer(bootstrap_servers=bootstrap, enable_idempotence=True, batch_size=1)
    for records in rounds():
        sent = {value: producer.send(topic, value.encode(), partition=partition) for partition, value in records}
        producer.flush()
        for value, future in sent.items():
            report(value, future.exception)


async def with_aiokafka(bootstrap, topic):
    lines = rounds()
    async with AIOKafkaProducer(bootstrap_servers=bootstrap, enable_idempotence=True) as producer:
        while records := await asyncio.to_thread(next, lines, None):
            sent = [producer.send_and_wait(topic, value.encode(), partition=partition) for partition, value in records]
            results = await asyncio.gather(*sent, return_exceptions=True)
            for (_, value), result in zip(records, results, strict=True):
                report(value, result if isinstance(result, Exception) else None)


if __name__ == "__main__":
    client, *arguments = sys.argv[1:]
    if client == "aiokafka":
        asyncio.run(with_aiokafka(*arguments))
    else:
        {"confluent": with_confluent, "kafka-python": with_kafka_python}[client](*arguments)
