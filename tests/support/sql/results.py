"""Compares topics of JSON with batch queries. The records go through files into DuckDB, so millions are cheap."""

import json
import time
from dataclasses import dataclass
from pathlib import Path

import confluent_kafka
import duckdb

# Longer than a partition takes to become idle, after which a query may write more.
QUIET_SECONDS = 2.5


@dataclass
class Expectation:
    # For DuckDB. The names of its columns, in capitals, are those of the values' fields. A last column
    # `record_key` has the key in hexadecimal.
    query: str
    # Only the last record of each key counts. Otherwise every row must be written exactly once.
    has_updates: bool = False


@dataclass
class Verdict:
    rows: int
    # Empty if the topic has the expected rows.
    difference: str


class Results:
    """The committed records of some topics, as far as they have been read."""

    def __init__(self, judge: duckdb.DuckDBPyConnection, bootstrap: str, folder: Path,
                 expectations: dict[str, Expectation]) -> None:
        self.judge = judge
        self.expectations = expectations
        self.files = {topic: (folder / f"{topic}.tsv").open("wb") for topic in expectations}
        self.consumer = confluent_kafka.Consumer({
            "bootstrap.servers": bootstrap, "group.id": "results", "enable.auto.commit": False,
            "isolation.level": "read_committed", "fetch.queue.backoff.ms": 20, "fetch.min.bytes": 1 << 18})

        topics = self.consumer.list_topics(timeout=60).topics
        self.consumer.assign([confluent_kafka.TopicPartition(topic, index, confluent_kafka.OFFSET_BEGINNING)
                              for topic in expectations for index in topics[topic].partitions])

    def __enter__(self) -> "Results":
        return self

    def __exit__(self, *_: object) -> None:
        self.consumer.close()
        for file in self.files.values():
            file.close()
            Path(file.name).unlink()

    def wait(self, patience_seconds: float) -> dict[str, Verdict]:
        """Reads until all topics are right and stay so, or until nothing has been written for that long."""
        verdicts: dict[str, Verdict] = {}
        changed = set(self.files)
        written_at = time.monotonic()
        while True:
            if topics := self.read():
                changed |= topics
                written_at = time.monotonic()

            quiet_seconds = time.monotonic() - written_at
            if quiet_seconds < QUIET_SECONDS:
                continue
            while changed:
                topic = changed.pop()
                verdicts[topic] = self.compare(topic)
            if quiet_seconds > patience_seconds or not any(verdict.difference for verdict in verdicts.values()):
                return verdicts

    def read(self) -> set[str]:
        """Returns the topics that had records."""
        topics = set()
        for message in self.consumer.consume(20_000, 0.3):
            assert not message.error(), message.error()
            topic = message.topic()
            topics.add(topic)
            key = (message.key() or b"").hex().encode()
            line = b"%d\t%d\t%b\t%b\n" % (message.partition(), message.offset(), key, message.value() or b"")
            self.files[topic].write(line)
        return topics

    def compare(self, topic: str) -> Verdict:
        self.judge.execute(f"CREATE OR REPLACE TABLE expected AS {self.expectations[topic].query}")
        self.load(topic)
        rows = self.judge.table("expected").shape[0]
        assert rows > 0, f"the input is too short to give {topic} a row"

        differences = []
        for label, left, right in (("missing", "expected", "found"), ("unexpected", "found", "expected")):
            extra = self.judge.sql(f"FROM {left} EXCEPT ALL FROM {right}")
            if count := extra.shape[0]:
                sample = dict(zip(extra.columns, extra.order("ALL").limit(1).fetchall()[0], strict=True))
                differences.append(f"{count:,} {label}, such as {sample}")
        return Verdict(rows, "; ".join(differences))

    def load(self, topic: str) -> None:
        """Fills the table `found`, with the columns of `expected`."""
        file = self.files[topic]
        file.flush()
        records = f"""read_csv('{file.name}', delim='\t', quote='', escape='', header=false, auto_detect=false,
                               columns={{part: 'INT', position: 'BIGINT', key: 'VARCHAR', value: 'VARCHAR'}})"""
        if self.expectations[topic].has_updates:
            records = f"""(SELECT key, latest AS value
                           FROM (SELECT key, arg_max_null(value, position) AS latest
                                 FROM {records} GROUP BY part, key)
                           WHERE latest IS NOT NULL)"""

        expected = self.judge.table("expected")
        fields = {name.upper(): str(kind) for name, kind in zip(expected.columns, expected.types, strict=True)}
        key = ", key" if fields.pop("RECORD_KEY", None) else ""
        self.judge.execute(f"""CREATE OR REPLACE TABLE found AS
                               SELECT unnest(from_json(value, '{json.dumps(fields)}')){key} FROM {records}""")
