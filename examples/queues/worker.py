"""Posts each record of a topic to a webhook. Start as many workers as you need, whatever the number of partitions.

pip install 'confluent-kafka>=2.16'
python worker.py BOOTSTRAP GROUP TOPIC URL
"""

import sys
from contextlib import suppress
from http.client import HTTPException
from urllib.error import HTTPError
from urllib.request import urlopen

from confluent_kafka import AcknowledgeType, KafkaException, ShareConsumer  # type: ignore[import-not-found]


def post(url: str, body: bytes) -> AcknowledgeType:
    """A released record returns after the group's backoff. A rejected one goes to the group's dead-letter topic."""
    try:
        with urlopen(url, body, timeout=5):
            return AcknowledgeType.ACCEPT
    except HTTPError as error:
        retriable = error.code in (408, 429) or error.code >= 500
        return AcknowledgeType.RELEASE if retriable else AcknowledgeType.REJECT
    except (OSError, HTTPException):
        return AcknowledgeType.RELEASE


def process_batch(consumer: ShareConsumer, url: str) -> None:
    for record in consumer.poll(1.0):
        if record.error():
            print(f"unreadable record: {record.error()}", file=sys.stderr)
            continue
        consumer.acknowledge(record, post(url, record.value() or b""))

    # Without a confirmed acknowledgement a record may return, so the webhook must be idempotent.
    for error in consumer.commit_sync().values():
        if error:
            print(f"acknowledgement failed: {error}", file=sys.stderr)


def main(bootstrap: str, group: str, topic: str, url: str) -> None:
    config = {
        "bootstrap.servers": bootstrap,
        "group.id": group,
        "share.acknowledgement.mode": "explicit",
        # All records of a poll must be done within share.record.lock.duration.ms.
        "max.poll.records": 5,
        # The client fetches from one broker at a time, so an idle broker delays the others by this much.
        "fetch.wait.max.ms": 50,
    }
    with suppress(KeyboardInterrupt), ShareConsumer(config) as consumer:
        consumer.subscribe([topic])
        while True:
            try:
                process_batch(consumer, url)
            except KafkaException as error:
                if error.args[0].fatal():
                    raise
                print(error, file=sys.stderr)


if __name__ == "__main__":
    main(*sys.argv[1:])
