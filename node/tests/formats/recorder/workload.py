"""Topics, groups and transactions, and the account of what was written."""

import base64
import json
from collections import defaultdict
from collections.abc import Sequence
from contextlib import closing

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from harness import Broker, Cluster, wait_for

CENTURY_MS = 100 * 365 * 24 * 3600 * 1000
FIRST_TIMESTAMP = 1_700_000_000_000
SECONDS = 60
CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]

Record = tuple[str | None, str | bytes | None]


class Workload:
    """Writes to a broker or a cluster. The rows of `written` have the fields of the command line's JSON output."""

    def __init__(self, target: Broker | Cluster, replicas: int = 1) -> None:
        self.target = target
        self.config = {"bootstrap.servers": target.bootstrap, "log_level": 0}
        self.written = defaultdict(list)
        self.written["cluster_id"] = self.rows("cluster describe")[0]["cluster_id"]

        self._replicas = replicas
        self._timestamp = FIRST_TIMESTAMP

    def rows(self, command: str) -> list[dict]:
        return [json.loads(line) for line in self.target.cli(f"{command} --json").splitlines()]

    def create_topic(self, name: str, config: dict, partitions: int = 1) -> None:
        config = {key: str(value) for key, value in {"retention.ms": -1, **config}.items()}
        admin = AdminClient(self.config)
        admin.create_topics([NewTopic(name, partitions, self._replicas, config=config)])[name].result()

        def topic_ids() -> list[str]:
            return [row["id"] for row in self.rows("topic list") if row["topic"] == name]

        (topic_id,) = wait_for(f"the topic {name}", topic_ids)
        logs = [{"partition": index, "start_offset": 0, "end_offset": 0} for index in range(partitions)]
        described = {key: value for key, value in config.items() if not key.startswith("internal.")}
        self.written["topics"].append({"topic": name, "id": topic_id, "config": described, "partitions": logs})

    def log(self, topic: str, partition: int = 0) -> dict:
        (row,) = (row for row in self.written["topics"] if row["topic"] == topic)
        return row["partitions"][partition]

    def producer(self, config: dict | None = None) -> Producer:
        return Producer({**self.config, "enable.idempotence": True, "linger.ms": 1000, **(config or {})})

    def write(self, producer: Producer, topic: str, records: Sequence[Record], partition: int = 0) -> list[dict]:
        """Writes one batch, and returns its rows."""
        log = self.log(topic, partition)
        rows = []
        offsets = []

        def on_delivery(error, message) -> None:
            offsets.append(error or message.offset())

        # Without the topic's metadata, the first record could leave alone.
        producer.list_topics(topic, SECONDS)
        for offset, (key, value) in enumerate(records, log["end_offset"]):
            self._timestamp += 1000
            producer.produce(topic, value, key, partition, on_delivery, timestamp=self._timestamp,
                             headers=[("source", "shop"), ("empty", None)])
            rows.append({
                "topic": topic, "partition": partition, "offset": offset, "timestamp": self._timestamp, "key": key,
                "value": {"base64": base64.b64encode(value).decode()} if isinstance(value, bytes) else value,
                "headers": [{"name": "source", "value": "shop"}, {"name": "empty", "value": None}],
            })
        producer.flush(SECONDS)
        assert offsets == [row["offset"] for row in rows], f"{topic} has assigned the offsets {offsets}"

        log["end_offset"] += len(rows)
        self.written["records"] += rows
        return rows

    def write_singly(self, topic: str, values: Sequence[str]) -> int:
        """Writes a batch for each value, and returns the log end offset."""
        producer = self.producer()
        for value in values:
            self.write(producer, topic, [(None, value)])
        return self.log(topic)["end_offset"]

    def delete_records(self, topic: str, before: int) -> None:
        admin = AdminClient(self.config)
        (deletion,) = admin.delete_records([TopicPartition(topic, 0, before)]).values()
        deletion.result()
        self.log(topic)["start_offset"] = before
        self._drop_records(topic, before)

    def write_topics(self, encryption: dict, tiering: dict) -> None:
        self._write_orders(encryption | tiering)
        self._write_prices(encryption)

    def write_deleted_topic(self, config: dict) -> None:
        self.create_topic("deleted", config)
        self.write_singly("deleted", ["gone"])
        self.target.cli("topic delete deleted")
        self.written["topics"].pop()
        self._drop_records("deleted", 1)

    def write_cluster_config(self) -> None:
        self.target.cli("broker alter --all --config log.retention.bytes=5000000000")
        self.written["cluster_config"] = {"key": "log.retention.bytes", "value": "5000000000", "source": "cluster"}

    def write_groups(self) -> None:
        """A group of each protocol, whose member has left."""
        for group, protocol, offset in ("billing", "classic", 7), ("shipping", "consumer", 11):
            config = {"group.id": group, "group.protocol": protocol, "enable.auto.commit": False}
            with closing(Consumer(self.config | config)) as consumer:
                consumer.subscribe(["orders"])
                wait_for(f"the assignment of {group}", lambda: consumer.poll(0.1) or consumer.assignment())

                offsets = [TopicPartition("orders", 0, offset, f"by {group}"), TopicPartition("orders", 1, 1, "")]
                consumer.commit(offsets=offsets, asynchronous=False)
            self._note_offsets(group, offsets)

    def write_transactions(self, config: dict) -> None:
        """Committed and aborted transactions, each with a group's offset."""
        self.create_topic("payments", {"internal.segment.bytes": 500, **config})
        producer = self.producer({"transactional.id": "cashier"})
        producer.init_transactions(SECONDS)

        for number in range(4):
            offsets = [TopicPartition("orders", 0, 5 + number, f"payment {number}")]
            rows = self._begin_transaction(producer, f"payment {number}", offsets)
            if number % 2 == 0:
                producer.commit_transaction(SECONDS)
                committed = offsets
            else:
                producer.abort_transaction(SECONDS)
                self.written["aborted"] += rows
            self._await_marker()
        self._note_offsets("ledger", committed)

    def leave_transaction_open(self) -> None:
        """The account is that after its abort, since its timeout has passed when the fixture is opened."""
        producer = self.producer({"transactional.id": "unfinished", "transaction.timeout.ms": 900_000})
        producer.init_transactions(SECONDS)
        self.written["aborted"] += self._begin_transaction(producer, "open", [TopicPartition("orders", 0, 15, "open")])
        self.write_singly("payments", ["behind the open transaction"])
        self.log("payments")["end_offset"] += 1

        (described,) = self.rows("transaction describe unfinished")
        assert described["state"] == "Ongoing", described
        self.written["open_transaction"] = {key: described[key] for key in ("transactional_id", "producer_id")}

    def _write_orders(self, config: dict) -> None:
        self.create_topic("orders", {"internal.segment.bytes": 700, "index.interval.bytes": 1, **config}, partitions=2)
        for codec in CODECS:
            # The client sends a batch uncompressed unless that makes it smaller.
            records = [(f"{codec} {number}", "order " * 20) for number in range(3)]
            self.write(self.producer({"compression.type": codec}), "orders", records)

        unusual = [(None, "no key"), ("no value", None), ("", ""), ("binary", bytes(range(256)))]
        self.write(self.producer(), "orders", unusual, partition=1)
        # That is within the first batch.
        self.delete_records("orders", 2)

    def _write_prices(self, config: dict) -> None:
        compaction = {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": 0.01,
                      "delete.retention.ms": CENTURY_MS}
        self.create_topic("prices", {"internal.segment.bytes": 300, **compaction, **config})

        producer = self.producer()
        for price in "123":
            self.write(producer, "prices", [("tea", price), ("rum", price)])
        self.write(producer, "prices", [("tea", "4"), ("rum", None)])
        # These close the segments of the others, and leave nothing for a later compaction to remove.
        for key in "ale", "gin", "oil":
            self.write(producer, "prices", [(key, "5")])

        wait_for("the compaction", lambda: self.rows("consume prices --from earliest --exit-at-end")[0]["offset"] == 6)
        self._drop_records("prices", 6)

    def _begin_transaction(self, producer: Producer, value: str, offsets: list[TopicPartition]) -> list[dict]:
        producer.begin_transaction()
        rows = self.write(producer, "payments", [("debit", value), ("credit", value)])
        with closing(Consumer(self.config | {"group.id": "ledger"})) as consumer:
            producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata(), SECONDS)
        return rows

    def _await_marker(self) -> None:
        log = self.log("payments")
        log["end_offset"] += 1

        def end_offset() -> int:
            return self.rows("topic describe payments")[0]["partitions"][0]["end_offset"]

        wait_for("the transaction's marker", lambda: end_offset() == log["end_offset"])

    def _note_offsets(self, group: str, offsets: list[TopicPartition]) -> None:
        # This client sends the metadata with its terminating NUL.
        rows = [[each.topic, each.partition, each.offset, f"{each.metadata}\0"] for each in offsets]
        self.written["consumer_groups"].append({"group": group, "offsets": rows})

    def _drop_records(self, topic: str, before: int) -> None:
        def is_dropped(row: dict) -> bool:
            return row["topic"] == topic and row["partition"] == 0 and row["offset"] < before

        self.written["records"] = [row for row in self.written["records"] if not is_dropped(row)]
