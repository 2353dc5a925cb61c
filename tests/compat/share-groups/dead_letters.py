"""Dead letters (KIP-1191). Without a leader change, each record has exactly one."""

import time

from confluent_kafka import Message
from confluent_kafka.admin import ConfigResource, ResourceType
from harness import wait_for
from queues import (
    HEADERS,
    PARTITIONS,
    Config,
    Members,
    Queue,
    Record,
    check_deliveries,
    check_same,
    drain,
    numbered_keys,
)

SCRIPTS = ["a", "x", "ra", "rx", "r"] * 3
ENABLE = "errors.deadletterqueue.group.enable"
PREFIX = "__dlq.errors."
MESSAGES = {"x": "Offset rejected by client.", "r": "Offset delivery count exceeded the threshold."}
# Fewer than the source has.
LETTER_PARTITIONS = 2
# Its jobs take 50 s if no worker is ever idle.
ROLLING_RESTARTS_S = 300


def letters_without_copies(queue: Queue) -> None:
    create_source(queue, copy=False)
    create_letter_topic(queue)
    records = queue.produce(SCRIPTS, numbered_keys(4))
    drain(queue, records)
    for _, letter in read_letters(queue, records):
        assert letter.key() is None and letter.value() is None, letter.value()


def letters_with_copies(queue: Queue) -> None:
    """The source is compressed, and both topics are encrypted."""
    create_source(queue, topic={"encryption": "on", "compression.type": "zstd"})
    create_letter_topic(queue, {"encryption": "on"})
    records = queue.produce(SCRIPTS, ["", "key"], padding=100)
    drain(queue, records)
    for record, letter in read_letters(queue, records):
        check_copy(record, letter)


def letters_wait_for_their_topic(queue: Queue) -> None:
    """The records stay unfinished, but are not delivered again, and later records are."""
    create_source(queue)
    records = queue.produce(SCRIPTS)
    pending = len(failed(records))
    with Members(queue) as members:
        members.finish(records, lag=pending)
        records += queue.produce(["a"] * 5)
        members.finish(records, lag=pending)
        time.sleep(2)
        assert queue.lag() == pending, "a record was archived without a letter"

        create_letter_topic(queue)
        members.finish(records)
    check_deliveries(members.deliveries, records)
    for record, letter in read_letters(queue, records):
        check_copy(record, letter)


def letters_create_their_topic(queue: Queue) -> None:
    create_source(queue)
    records = queue.produce(SCRIPTS)
    drain(queue, records)
    for record, letter in read_letters(queue, records):
        check_copy(record, letter)

    topic = ConfigResource(ResourceType.TOPIC, letter_topic(queue))
    assert queue.admin.describe_configs([topic])[topic].result()[ENABLE].value == "true"


def letters_of_large_records(queue: Queue) -> None:
    """Only a copy that exceeds the limit by itself is omitted, although the others exceed it together."""
    create_source(queue)
    create_letter_topic(queue, {"max.message.bytes": 5000})
    large = queue.produce(["x"] * 2, ["key"], padding=20_000)
    records = large + queue.produce(["x"] * 10, ["key"], padding=2000)
    drain(queue, records)
    for record, letter in read_letters(queue, records):
        if record in large:
            assert letter.value() is None and dict(letter.headers())[f"{PREFIX}omitted"], letter.headers()
        else:
            check_copy(record, letter)


def rolling_restarts(queue: Queue, client: str) -> None:
    """Ten workers with default settings are restarted in turn. Only the jobs that always fail become dead letters."""
    create_source(queue)
    create_letter_topic(queue)
    records = queue.produce(["a"] * 1665)
    queue.partitions = 1
    records += queue.produce(["r"] * 10)
    queue.partitions = PARTITIONS
    records += queue.produce(["a"] * 1665)

    with Members(queue, client, "restarting", count=10) as members:
        wait_for("all jobs are finished", lambda: queue.lag() == 0, ROLLING_RESTARTS_S, interval=1)
    check_same({delivery.value for delivery in members.deliveries}, (record.value for record in records))
    read_letters(queue, records)
    print(f"{queue.name}: {len(records)} jobs ran {len(members.deliveries)} times", flush=True)


def letter_topic(queue: Queue) -> str:
    return f"dlq.{queue.name}"


def create_source(queue: Queue, copy: bool = True, topic: Config | None = None) -> None:
    group = {
        "errors.deadletterqueue.topic.name": letter_topic(queue),
        "errors.deadletterqueue.copy.record.enable": str(copy).lower(),
    }
    queue.create(group, topic)


def create_letter_topic(queue: Queue, config: Config | None = None) -> None:
    queue.create_topic(letter_topic(queue), LETTER_PARTITIONS, {ENABLE: "true", **(config or {})})


def failed(records: list[Record]) -> list[Record]:
    return sorted(record for record in records if record.script[-1] in MESSAGES)


def source_position(letter: Message) -> tuple[int, int]:
    headers = dict(letter.headers())
    return int(headers[f"{PREFIX}partition"]), int(headers[f"{PREFIX}offset"])


def read_letters(queue: Queue, records: list[Record]) -> list[tuple[Record, Message]]:
    """Pairs the rejected and exhausted records with their letters, and checks the partition and Kafka's headers."""
    topic = letter_topic(queue)
    partitions = len(queue.admin.list_topics(topic).topics[topic].partitions)
    letters = sorted(queue.read(topic), key=source_position)
    check_same(map(source_position, letters), ((record.partition, record.offset) for record in failed(records)))

    pairs = list(zip(failed(records), letters, strict=True))
    for record, letter in pairs:
        expected = {
            "topic": queue.name,
            "group": queue.name,
            "delivery.count": str(record.delivery_count),
            "message": MESSAGES[record.script[-1]],
        }
        headers = dict(letter.headers())
        assert {name: headers[PREFIX + name].decode() for name in expected} == expected, (record.script, headers)
        assert letter.partition() == record.partition % partitions, (letter.partition(), headers)
    return pairs


def check_copy(record: Record, letter: Message) -> None:
    headers = letter.headers()
    assert f"{PREFIX}omitted" not in dict(headers), headers
    assert letter.key() == (record.key.encode() or None), (record, letter.key())
    assert letter.value() == record.value.encode(), (record, letter.value())
    assert letter.timestamp()[1] == record.timestamp_ms, (record, letter.timestamp())
    assert [(name, value) for name, value in headers if not name.startswith(PREFIX)] == HEADERS, headers
