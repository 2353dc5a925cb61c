"""The connectors that copy files, tables and topics. The release has copied the first of their numbered records."""

import json
from contextlib import closing

from confluent_kafka import Consumer, TopicPartition
from fixture import Fixture, expect
from harness import Broker, wait_for
from postgres import RebuiltPostgres
from servers import Worker, consume, produce

RECORDED, LATER, ALL = range(12), range(12, 20), range(20)
TEXT = {"value.converter": "org.apache.kafka.connect.storage.StringConverter"}
WITH_SCHEMAS = {"value.converter": "org.apache.kafka.connect.json.JsonConverter",
                "value.converter.schemas.enable": True}
SPOOL_CLASS = "com.github.jcustenborder.kafka.connect.spooldir.SpoolDirLineDelimitedSourceConnector"
# The object-store sink has only buffered the last of the recorded records.
OBJECT_RECORDS = 5


def expect_numbers(broker: Broker, topic: str, numbers: range) -> None:
    expect(topic, lambda: [int(message.value()) for message in consume(broker.bootstrap, topic)], list(numbers))


def rewind_sink(broker: Broker, name: str, topic: str) -> None:
    """Lets its group lag as after a crash before a commit, so that only the offset in its target prevents repeats."""
    command = ["group", "reset-offsets", f"connect-{name}", "--topic", topic, "--to", "earliest"]
    # The killed worker is a member until its session ends.
    wait_for(f"the reset of {name}", lambda: broker.run(*command, check=False).returncode == 0, interval=0.3)


class Files:
    """The file source, the folder source and the object-store sink. One file source is paused, and one deleted."""

    def __init__(self, worker: Worker, broker: Broker, fixture: Fixture) -> None:
        self.worker = worker
        self.broker = broker
        self.has_spool = not fixture.is_from_0_1_0
        self.topics = ["lines", "spool"] if self.has_spool else ["lines"]
        self.folder = worker.dir / "files"
        worker.environment["FIXTURE_LAKE"] = (self.folder / "lake").as_uri()

    def record(self) -> None:
        for name in "in", "lake", "failed":
            (self.folder / name).mkdir()
        self._append(RECORDED)
        self._create_connectors()
        for topic in *self.topics, "paused", "deleted":
            expect_numbers(self.broker, topic, RECORDED)
        expect("the objects", self._stored_numbers, list(range(len(RECORDED) // OBJECT_RECORDS * OBJECT_RECORDS)))

        self.worker.call("PUT", "/connectors/paused/pause")
        self.worker.wait_for_tasks("paused", "PAUSED")
        self.worker.call("DELETE", "/connectors/deleted")

    def repeat_recorded_input(self) -> None:
        """The fixture has the files."""

    def add_input(self) -> None:
        self._append(LATER)
        rewind_sink(self.broker, "lake", "lines")

    def expect_results(self) -> None:
        for topic in self.topics:
            expect_numbers(self.broker, topic, ALL)
        expect("the objects", self._stored_numbers, list(ALL))
        assert "deleted" not in self.worker.call("GET", "/connectors")

        # Only the status topic knows where this connector has written.
        self.worker.wait_for_tasks("paused", "PAUSED")
        assert self.worker.call("GET", "/connectors/paused/topics") == {"paused": {"topics": ["paused"]}}
        expect_numbers(self.broker, "paused", RECORDED)
        self.worker.call("PUT", "/connectors/paused/resume")
        expect_numbers(self.broker, "paused", ALL)

    def _create_connectors(self) -> None:
        for name in "lines", "paused", "deleted":
            self.worker.put(name, TEXT | {"connector.class": "FileStreamSource", "file": "files/in/numbers.txt",
                                          "topic": name})
        self.worker.put("lake", {"connector.class": "io.confluent.connect.s3.S3SinkConnector", "topics": "lines",
                                 "store.url": "${env:FIXTURE_LAKE}", "flush.size": OBJECT_RECORDS,
                                 "rotate.schedule.interval.ms": 86_400_000,
                                 "format.class": "io.confluent.connect.s3.format.json.JsonFormat"})
        if self.has_spool:
            self.worker.put("spool", TEXT | {"connector.class": SPOOL_CLASS, "topic": "spool", "input.path": "files/in",
                                             "error.path": "files/failed", "input.file.pattern": ".*",
                                             "cleanup.policy": "NONE", "file.minimum.age.ms": 0})

    def _append(self, numbers: range) -> None:
        with (self.folder / "in/numbers.txt").open("a") as file:
            file.writelines(f"{number}\n" for number in numbers)

    def _stored_numbers(self) -> list[int]:
        objects = sorted(self.folder.glob("lake/topics/lines/*/*.json"))
        return [json.loads(line) for path in objects for line in path.read_text().splitlines()]


class Tables:
    """The SQL source, and a SQL sink whose table has no key, so that it would show a repeated row."""

    def __init__(self, worker: Worker, broker: Broker, postgres: RebuiltPostgres) -> None:
        self.worker = worker
        self.broker = broker
        self.postgres = postgres
        worker.environment["FIXTURE_JDBC"] = postgres.jdbc
        postgres.create_table("orders", "id int PRIMARY KEY")

    def record(self) -> None:
        self.repeat_recorded_input()
        keys = WITH_SCHEMAS | {"connection.url": "${env:FIXTURE_JDBC}", "connection.user": "postgres",
                               "connection.password": "secret"}
        self.worker.put("orders-in", keys | {"connector.class": "io.confluent.connect.jdbc.JdbcSourceConnector",
                                             "table.whitelist": "shop.orders", "mode": "incrementing",
                                             "topic.prefix": "polled-", "poll.interval.ms": 200})
        self.worker.put("orders-out", keys | {"connector.class": "io.confluent.connect.jdbc.JdbcSinkConnector",
                                              "topics": "polled-orders", "table.name.format": "order_copies",
                                              "auto.create": True})
        expect("the sink's table", self._copied_ids, list(RECORDED))

    def repeat_recorded_input(self) -> None:
        self._insert(RECORDED)

    def add_input(self) -> None:
        self._insert(LATER)
        rewind_sink(self.broker, "orders-out", "polled-orders")

    def expect_results(self) -> None:
        expect("the sink's table", self._copied_ids, list(ALL))

    def _insert(self, ids: range) -> None:
        self.postgres.sql(f"INSERT INTO shop.orders SELECT generate_series({ids[0]}, {ids[-1]})")

    def _copied_ids(self) -> list[int]:
        if self.postgres.sql("SELECT to_regclass('order_copies')") == [(None,)]:
            return []
        return [id for (id,) in self.postgres.sql("SELECT id FROM order_copies ORDER BY id")]


class Mirror:
    """A topic of another broker, and the offset of a group in it."""

    def __init__(self, worker: Worker, broker: Broker, origin: Broker) -> None:
        self.worker = worker
        self.broker = broker
        self.origin = origin
        worker.environment["FIXTURE_ORIGIN"] = origin.bootstrap

    def record(self) -> None:
        self._write(RECORDED)
        keys = {"source.cluster.alias": "origin", "source.cluster.bootstrap.servers": "${env:FIXTURE_ORIGIN}"}
        self.worker.put("mirror", keys | {"connector.class": "org.apache.kafka.connect.mirror.MirrorSourceConnector",
                                          "topics": "notes", "replication.factor": 1})
        expect_numbers(self.broker, "origin.notes", RECORDED)

        self._commit(len(RECORDED))
        self.worker.put("groups", keys | {
            "connector.class": "org.apache.kafka.connect.mirror.MirrorCheckpointConnector", "groups": "readers",
            "sync.group.offsets.enabled": True, "sync.group.offsets.interval.seconds": 1})
        expect("the group's unread records", self._unread_numbers, [])

    def repeat_recorded_input(self) -> None:
        """The fixture has the other broker."""

    def add_input(self) -> None:
        self._write(LATER)

    def expect_results(self) -> None:
        expect_numbers(self.broker, "origin.notes", ALL)
        assert self._unread_numbers() == list(LATER)
        self._commit(len(ALL))
        expect("the group's unread records", self._unread_numbers, [])

    def _write(self, numbers: range) -> None:
        produce(self.origin.bootstrap, "notes", [(None, str(number)) for number in numbers])

    def _commit(self, offset: int) -> None:
        with closing(_reader(self.origin)) as reader:
            reader.commit(offsets=[TopicPartition("notes", 0, offset)], asynchronous=False)

    def _unread_numbers(self) -> list[int]:
        with closing(_reader(self.broker)) as reader:
            (committed,) = reader.committed([TopicPartition("origin.notes", 0)], 60)
        copies = consume(self.broker.bootstrap, "origin.notes")
        return [int(message.value()) for message in copies if message.offset() >= committed.offset]


def _reader(broker: Broker) -> Consumer:
    return Consumer({"bootstrap.servers": broker.bootstrap, "group.id": "readers", "enable.auto.commit": False})
