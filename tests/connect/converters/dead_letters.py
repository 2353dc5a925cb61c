"""Our worker and Java's get the same bad records, and must write the same dead letters."""

import time

import confluent_kafka
from harness import Broker, wait_for
from servers import JavaWorker, Worker, consume

CONNECT = "org.apache.kafka.connect."
START_MS = int(time.time() * 1000) - 60_000
JVM_FLAGS = ("-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC")
# Only the presence of these is compared.
FREE_TEXT = ("__connect.errors.exception.message", "__connect.errors.exception.stacktrace")
KEY, VALUE, HEADERS = b"\0\0\0\1", b'{"n":"1"}', [("h", b"\0\1"), ("none", None), ("h", b"\0\2")]
RECORDS = [
    (KEY, VALUE, HEADERS),
    (b"odd", VALUE, HEADERS),
    (KEY, b"{broken", HEADERS),
    (None, b"\xff\xfe{", []),
    (KEY, VALUE, [("h", b"long")]),
    (b"odd", b"{broken", [("h", b"long")]),
    (KEY, b'{"n":"x"}', HEADERS),
    (KEY, b"[1]", HEADERS),
    (KEY, b'{"n":{}}', HEADERS),
    (KEY, b'{"n":"2"}', []),
]
SINK = {
    "connector.class": CONNECT + "file.FileStreamSinkConnector", "topics": "input", "errors.tolerance": "all",
    "key.converter": CONNECT + "converters.IntegerConverter", "header.converter": CONNECT + "converters.ShortConverter",
    "value.converter": CONNECT + "json.JsonConverter", "value.converter.schemas.enable": "false",
    "transforms": "cast", "transforms.cast.type": CONNECT + "transforms.Cast$Value", "transforms.cast.spec": "n:int32",
    "errors.deadletterqueue.topic.replication.factor": "1",
}


def write_input(broker):
    producer = confluent_kafka.Producer({"bootstrap.servers": broker.bootstrap, "enable.idempotence": True})
    for offset, (key, value, headers) in enumerate(RECORDS):
        producer.produce("input", key=key, value=value, headers=headers, partition=0, timestamp=START_MS + offset)
    assert producer.flush(30) == 0


def dead_letters(broker, worker, name, has_context):
    topic, path = f"{name}-{has_context}", worker.dir / f"{has_context}.out"
    worker.put(f"sink-{has_context}", SINK | {
        "file": path.name, "errors.deadletterqueue.topic.name": topic, "consumer.override.group.id": topic,
        "errors.deadletterqueue.context.headers.enable": has_context})
    wait_for(lambda: f"the last record from {worker.status(f'sink-{has_context}')}",
             lambda: path.exists() and path.read_text() == "{n=1}\n{n=2}\n")
    messages = wait_for("dead letters", lambda: len(it := consume(broker.bootstrap, topic)) >= len(RECORDS) - 2 and it)
    return [(message.key(), message.value(), message.timestamp(),
             [(key, bool(value) if key in FREE_TEXT else value) for key, value in message.headers() or []])
            for message in messages]


def main():
    with Broker() as broker:
        write_input(broker)
        with Worker(broker.bootstrap, group="ours") as worker:
            ours = [letter for context in (True, False) for letter in dead_letters(broker, worker, "ours", context)]
        with JavaWorker(broker.bootstrap, group="java", flags=JVM_FLAGS) as worker:
            java = [letter for context in (True, False) for letter in dead_letters(broker, worker, "java", context)]
    differences = [f"Java: {theirs}\nours: {own}" for theirs, own in zip(java, ours, strict=True) if theirs != own]
    assert not differences, "\n".join(differences)
    print(f"dead letters: {len(ours)} equal Java's")


if __name__ == "__main__":
    main()
