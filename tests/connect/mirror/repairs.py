"""The readers of a mirrored topic get the repairs of its table. Both clusters are Highwater's."""

import json
import time

import psycopg
from confluent_kafka import OFFSET_END, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic, OffsetSpec
from harness import Broker, wait_for
from servers import Postgres, Worker, consume, produce, wait_for_messages

NOTICES = "__connect-repairs"
TOPIC = "mall.public.wares"
COPY = f"east.{TOPIC}"
PARTITIONS = 4


def mirror_keys(source: Broker, topics: str) -> dict:
    return {"connector.class": "org.apache.kafka.connect.mirror.MirrorSourceConnector", "topics": topics,
            "source.cluster.alias": "east", "source.cluster.bootstrap.servers": source.bootstrap, "tasks.max": 3}


def notices(broker: Broker, topic: str) -> list[dict]:
    return [json.loads(it.value()) for it in consume(broker.bootstrap, NOTICES) if it.key() == topic.encode()]


def repaired_records(broker: Broker, topic: str) -> list[tuple]:
    """The records from the begin of the last repair on."""
    begins = notices(broker, topic)[-1]["begins"]
    found = [it for it in consume(broker.bootstrap, topic) if it.offset() >= begins[it.partition()]]
    return [(it.partition(), it.value()) for it in sorted(found, key=lambda it: (it.partition(), it.offset()))]


class Pipeline:
    """Capture into the source, a mirror, and a SQL sink in the target."""

    def __init__(self, database: Postgres, source: Broker, target: Broker, capture: Worker, worker: Worker) -> None:
        self.database = database
        self.source = source
        self.target = target
        self.worker = worker

        database.sql("CREATE TABLE wares (id int PRIMARY KEY); INSERT INTO wares SELECT generate_series(1, 600)")
        capture.put("wares", database.capture("mall") | {
            "table.include.list": "public.wares", "skipped.operations": "none",
            "topic.creation.default.partitions": PARTITIONS, "topic.creation.default.replication.factor": 1})
        wait_for_messages(source.bootstrap, TOPIC, 600)
        worker.put("mirror", mirror_keys(source, TOPIC))
        wait_for_messages(target.bootstrap, COPY, 600)
        worker.put("sink", {
            "connector.class": "io.confluent.connect.jdbc.JdbcSinkConnector", "topics": COPY, "auto.create": True,
            "connection.url": database.jdbc, "connection.user": "postgres", "connection.password": "secret",
            "table.name.format": "copy", "insert.mode": "upsert", "pk.mode": "record_key", "delete.enabled": True})
        self.expect_equal()

    def rows(self, table: str) -> list | None:
        try:
            return self.database.sql(f"SELECT id FROM {table} ORDER BY id")
        except psycopg.errors.UndefinedTable:
            return None

    def wait(self, what: str, condition) -> None:
        wait_for(lambda: f"{what}: {self.worker.status('mirror')} {self.worker.status('sink')}", condition,
                 interval=0.5)

    def expect_equal(self) -> None:
        self.wait("an equal copy", lambda: self.rows("copy") == self.rows("wares"))

    def expect_exact_begins(self) -> None:
        self.wait("the same records in both repairs",
                  lambda: repaired_records(self.target, COPY) == repaired_records(self.source, TOPIC))

    def stop_mirror(self) -> None:
        self.worker.call("PUT", "/connectors/mirror/stop")
        self.worker.wait_for_tasks("mirror", count=0)

    def resume_mirror(self) -> None:
        self.worker.call("PUT", "/connectors/mirror/resume")
        self.worker.wait_for_tasks("mirror", count=3)

    def announce(self, fields: dict) -> None:
        """Writes a notice in the source that differs from the last one in these fields."""
        last = notices(self.source, TOPIC)[-1]
        produce(self.source.bootstrap, NOTICES, [(TOPIC, json.dumps(last | {"id": last["id"] + 1} | fields))])


def a_copy_loses_the_rows_that_its_table_has_lost(it: Pipeline) -> None:
    for change in ("ALTER TABLE wares ALTER id TYPE int USING id + 1000",
                   "TRUNCATE wares; INSERT INTO wares SELECT generate_series(1, 300)"):
        it.database.sql(change)
        it.expect_equal()
        it.expect_exact_begins()


def a_repair_in_a_backlog_begins_at_the_same_records(it: Pipeline) -> None:
    """One transaction of the mirror has records from before the repair, of the repair, and from after it."""
    it.stop_mirror()
    earlier = len(notices(it.source, TOPIC))
    it.database.sql("INSERT INTO wares SELECT generate_series(301, 400)")
    it.database.sql("ALTER TABLE wares ALTER id TYPE int USING id + 50")
    it.wait("the repair", lambda: len(notices(it.source, TOPIC)) > earlier)
    it.database.sql("DELETE FROM wares WHERE id % 7 = 0")

    it.resume_mirror()
    it.expect_equal()
    it.expect_exact_begins()


def a_reset_of_the_mirror_brings_no_lost_row_back(it: Pipeline) -> None:
    copied = len(consume(it.target.bootstrap, COPY))
    it.stop_mirror()
    it.worker.call("DELETE", "/connectors/mirror/offsets")
    it.resume_mirror()

    wait_for_messages(it.target.bootstrap, COPY, 2 * copied)
    it.expect_exact_begins()
    it.expect_equal()


def a_repair_in_a_new_source_topic_begins_after_the_old_records(it: Pipeline) -> None:
    it.stop_mirror()
    admin = AdminClient({"bootstrap.servers": it.source.bootstrap})
    admin.delete_topics([TOPIC])[TOPIC].result()
    it.wait("the deletion", lambda: TOPIC not in admin.list_topics().topics)
    admin.create_topics([NewTopic(TOPIC, PARTITIONS - 1, 1)])[TOPIC].result()

    # The new topic has fewer partitions. Some stay empty, and get no offset sync.
    earlier = len(notices(it.source, TOPIC))
    it.database.sql("INSERT INTO wares VALUES (1); TRUNCATE wares; INSERT INTO wares VALUES (2)")
    it.wait("the repair", lambda: len(notices(it.source, TOPIC)) > earlier)
    it.resume_mirror()
    it.expect_equal()
    it.expect_exact_begins()


def a_notice_is_relayed_once_and_after_all_its_records(it: Pipeline) -> None:
    earlier = len(notices(it.target, COPY))
    it.stop_mirror()
    it.resume_mirror()

    # The last partition is not copied by the task that has the first.
    last = [found for found in consume(it.source.bootstrap, TOPIC) if found.partition() == PARTITIONS - 1][-1]
    ends = notices(it.source, TOPIC)[-1]["ends"][:-1] + [last.offset() + 20]
    it.announce({"ends": ends, "doubt": "it is a test"})
    it.database.sql("INSERT INTO wares SELECT generate_series(2001, 2004)")
    it.expect_equal()
    # Nothing shows that the mirror has looked at the notice, which it does every 2 s.
    time.sleep(5)
    assert len(notices(it.target, COPY)) == earlier

    it.database.sql("INSERT INTO wares SELECT generate_series(3001, 3200)")
    it.wait("the notice", lambda: len(notices(it.target, COPY)) > earlier)
    assert notices(it.target, COPY)[earlier]["doubt"] == "it is a test"
    it.expect_equal()


def a_repair_whose_records_have_expired_stops_the_sink(it: Pipeline) -> None:
    """The mirror dropped its notice with a warning, and the sink kept its extra rows."""
    it.database.sql("INSERT INTO copy VALUES (-1)")
    admin = AdminClient({"bootstrap.servers": it.source.bootstrap})
    for deleted in admin.delete_records([TopicPartition(TOPIC, 0, OFFSET_END)]).values():
        deleted.result()
    it.announce({"doubt": None})
    it.wait("the sink's stop", lambda: "records are gone" in str(it.worker.status("sink")))
    assert it.rows("copy") == [(-1,), *it.rows("wares")]

    it.database.sql("ALTER TABLE wares ALTER id TYPE int USING id + 10000")
    it.expect_equal()


def a_denial_of_the_notices_stops_only_captured_tables(target: Broker, worker: Worker) -> None:
    """The mirror went on with a warning, and its readers kept their extra rows."""
    authorizer = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"
    with Broker(authorizer, "allow.everyone.if.no.acl.found=true") as source:
        source.run("topic", "create", NOTICES)
        source.run("acl", "create", "--principal", "other", "--operation", "Read", "--topic", NOTICES)
        producer = Producer({"bootstrap.servers": source.bootstrap})
        producer.produce("plain", b"1")
        producer.produce("captured", b"1", headers={"__highwater.columns": "{}", "__highwater.announced": "true"})
        assert producer.flush(60) == 0

        for topic in "plain", "captured":
            worker.put(topic, mirror_keys(source, topic) | {"tasks.max": 1})
        wait_for_messages(target.bootstrap, "east.plain", 1)
        assert "warnings" not in str(worker.status("plain")), worker.status("plain")
        wait_for(lambda: f"a stop in {worker.status('captured')}",
                 lambda: all(text in str(worker.status("captured")) for text in ("FAILED", NOTICES)))
        assert not consume(target.bootstrap, "east.captured")

        source.run("acl", "create", "--principal", "ANONYMOUS", "--operation", "Read", "--topic", NOTICES)
        worker.call("POST", "/connectors/captured/tasks/0/restart")
        [copy] = wait_for_messages(target.bootstrap, "east.captured", 1)
        assert "__highwater.announced" in dict(copy.headers())

        # The notice may follow the last record, so a task without new records has to stop too.
        worker.call("PUT", "/connectors/captured/stop")
        worker.wait_for_tasks("captured", count=0)
        source.run("acl", "create", "--deny", "--principal", "ANONYMOUS", "--operation", "Read", "--topic", NOTICES)
        worker.call("PUT", "/connectors/captured/resume")
        wait_for("another stop", lambda: "FAILED" in str(worker.status("captured")))


def a_new_key_epoch_is_copied_after_all_older_records(source: Broker, target: Broker, worker: Worker) -> None:
    """The short partition was ahead, so a sink wrote its row before the older one of the other partition."""
    epoch = "__highwater.key.epoch"
    for broker, topic in (source, "rekeyed"), (target, "east.rekeyed"):
        admin = AdminClient({"bootstrap.servers": broker.bootstrap})
        admin.create_topics([NewTopic(topic, 3)])[topic].result()

    producer = Producer({"bootstrap.servers": source.bootstrap})
    for _ in range(600):
        producer.produce("rekeyed", bytes(50_000), partition=1)
    for number in "57":
        producer.produce("rekeyed", number, partition=0, headers={epoch: number})
    producer.produce("rekeyed", "6", partition=1, headers={epoch: "6"})
    assert producer.flush(60) == 0

    def ends() -> list[int]:
        """Partition 0 is looked up first, so the other cannot seem to be behind it."""
        partitions = [TopicPartition("east.rekeyed", index) for index in (0, 1)]
        return [admin.list_offsets({it: OffsetSpec.latest()})[it].result().offset for it in partitions]

    def has_begun() -> bool:
        short, long = ends()
        assert short == 0 or long >= 600, (short, long)
        return short > 0

    worker.put("rekeyed", mirror_keys(source, "rekeyed") | {"tasks.max": 1})
    wait_for("the new epoch", has_begun, interval=0.01)
    wait_for_messages(target.bootstrap, "east.rekeyed", 603)
    worker.call("DELETE", "/connectors/rekeyed")


def main() -> None:
    with (Postgres() as database, Broker() as source, Broker() as target, Worker(source.bootstrap) as capture,
          Worker(target.bootstrap) as worker):
        pipeline = Pipeline(database, source, target, capture, worker)
        for check in (a_copy_loses_the_rows_that_its_table_has_lost, a_repair_in_a_backlog_begins_at_the_same_records,
                      a_reset_of_the_mirror_brings_no_lost_row_back, a_notice_is_relayed_once_and_after_all_its_records,
                      a_repair_whose_records_have_expired_stops_the_sink,
                      a_repair_in_a_new_source_topic_begins_after_the_old_records):
            check(pipeline)
            print(f"mirror: {check.__name__} passed", flush=True)
        a_new_key_epoch_is_copied_after_all_older_records(source, target, worker)
        print("mirror: a_new_key_epoch_is_copied_after_all_older_records passed", flush=True)
        a_denial_of_the_notices_stops_only_captured_tables(target, worker)
    print("mirror: a_denial_of_the_notices_stops_only_captured_tables passed")


if __name__ == "__main__":
    main()
