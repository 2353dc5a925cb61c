"""An upgrade under load: `upgrade.py PART OLD NEW`. See `run`."""

import base64
import itertools
import os
import sys
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor, wait

from confluent_kafka import (
    AcknowledgeType,
    Consumer,
    KafkaError,
    KafkaException,
    Producer,
    ShareConsumer,
    TopicPartition,
)
from confluent_kafka.admin import AdminClient, NewTopic
from harness import Cluster, wait_for
from live import FINISH_S, READY_S
from share_groups import configure_group, total_lag

BROKERS = 1, 2, 3
PARTITIONS = 3
TOPICS = {"plain": {}, "encrypted": {"encryption": "on"}, "transactional": {"encryption": "on"}}
# Each stage lasts until every client has handled this many more records.
STAGE_RECORDS = 100
SHARE_GROUP = "queue"
# Its worker runs during a rolling upgrade.
LIVE_SHARE_GROUP = "workers"
LIVE_SETTINGS = {
    "share.auto.offset.reset": "earliest",
    "share.isolation.level": "read_committed",
    "share.retry.backoff.ms": 500,
}


class Load:
    """Producers for each topic, and a consumer group that reads all of them. A share group may read them too."""

    def __init__(self, bootstrap, has_worker):
        self.config = {"bootstrap.servers": bootstrap, "log_level": 0}
        self.stop_writing, self.stop_reading = threading.Event(), threading.Event()
        self.acknowledged = {topic: [] for topic in TOPICS}
        self.consumed = set()
        self.accepted = set()
        pool = ThreadPoolExecutor(5)
        self.writers = [pool.submit(self.produce, "plain"), pool.submit(self.produce, "encrypted"),
                        pool.submit(self.transact, "transactional")]
        self.readers = {pool.submit(self.consume): self.consumed}
        if has_worker:
            self.readers[pool.submit(self.work)] = self.accepted

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.stop_writing.set()
        self.stop_reading.set()
        # The clients must close while the brokers still run, or they keep the process from exiting.
        wait([*self.writers, *self.readers], FINISH_S)

    def numbers(self):
        return itertools.takewhile(lambda _: not self.stop_writing.is_set(), itertools.count())

    def produce(self, topic):
        producer, errors = Producer({**self.config, "enable.idempotence": True}), []

        def on_delivery(error, message):
            if error:
                errors.append(error)
            else:
                self.acknowledged[topic].append(message.value())

        for number in self.numbers():
            producer.produce(topic, b"%d" % number, partition=number % PARTITIONS, on_delivery=on_delivery)
            producer.poll(0)
            time.sleep(0.005)
        assert producer.flush(FINISH_S) == 0 and not errors, f"{topic}: {errors[:3]}"

    def transact(self, topic):
        producer = Producer({**self.config, "transactional.id": "upgrade"})
        producer.init_transactions(READY_S)
        for number in self.numbers():
            values = [b"%d.%d" % (number, partition) for partition in range(PARTITIONS)]
            producer.begin_transaction()
            for partition, value in enumerate(values):
                producer.produce(topic, value, partition=partition)
            producer.flush(FINISH_S)
            if number % 3 == 0:
                producer.abort_transaction(FINISH_S)
            else:
                producer.commit_transaction(FINISH_S)
                self.acknowledged[topic] += values
            time.sleep(0.02)

    def consume(self):
        consumer = Consumer({**self.config, "group.id": "upgrade", "auto.offset.reset": "earliest"})
        consumer.subscribe(list(TOPICS))
        while not self.stop_reading.is_set():
            messages = consumer.consume(1000, 0.2)
            self.consumed.update((each.topic(), each.value()) for each in messages if not each.error())
        consumer.close()

    def work(self):
        """Releases every tenth job once, so that each broker stops with records in backoff."""
        config = {"group.id": LIVE_SHARE_GROUP, "share.acknowledgement.mode": "explicit", "fetch.wait.max.ms": 50}
        with ShareConsumer(self.config | config) as consumer:
            consumer.subscribe(list(TOPICS))
            while not self.stop_reading.is_set():
                try:
                    for record in consumer.poll(0.2):
                        self.acknowledge(consumer, record)
                except KafkaException as failure:
                    # Leaders and coordinators move. The locks that this loses expire.
                    assert not failure.args[0].fatal(), failure

    def acknowledge(self, consumer, record):
        if record.offset() % 10 == 0 and record.delivery_count() == 1:
            consumer.acknowledge(record, AcknowledgeType.RELEASE)
        else:
            consumer.acknowledge(record, AcknowledgeType.ACCEPT)
            self.accepted.add((record.topic(), record.value()))

    def counts(self):
        for client in [*self.writers, *self.readers]:
            if client.done():
                client.result()
        return [*map(len, self.readers.values()), *map(len, self.acknowledged.values())]

    def wait_for_progress(self):
        before = self.counts()
        wait_for(lambda: f"every client makes progress: {before}, and now {self.counts()}",
                 lambda: all(now >= then + STAGE_RECORDS for now, then in zip(self.counts(), before, strict=True)),
                 FINISH_S)

    def finish(self):
        self.stop_writing.set()
        for writer in self.writers:
            writer.result()
        expected = {(topic, value) for topic, values in self.acknowledged.items() for value in values}
        wait_for("each group has every record", lambda: all(read >= expected for read in self.readers.values()),
                 FINISH_S)
        for read in self.readers.values():
            assert read == expected, f"a group read aborted records: {sorted(read - expected)[:5]}"


def read_committed(bootstrap, topic):
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": "check", "enable.partition.eof": True,
                         "enable.auto.commit": False, "check.crcs": True, "log_level": 0})
    consumer.assign([TopicPartition(topic, partition, 0) for partition in range(PARTITIONS)])
    values, finished, end = [], set(), time.monotonic() + FINISH_S
    while len(finished) < PARTITIONS:
        assert time.monotonic() < end, f"timed out reading {topic}"
        for message in consumer.consume(1000, 0.2):
            if not message.error():
                values.append(message.value())
            elif message.error().code() == KafkaError._PARTITION_EOF:
                finished.add(message.partition())
            else:
                raise KafkaException(message.error())
    consumer.close()
    return values


def create_topic(admin, name, config):
    admin.create_topics([NewTopic(name, PARTITIONS, len(BROKERS), config=config)])[name].result()


def check_records(cluster, load):
    for topic, acknowledged in load.acknowledged.items():
        found, expected = Counter(read_committed(cluster.bootstrap, topic)), Counter(acknowledged)
        assert found == expected, f"{topic}: lost {expected - found}, unexpected {found - expected}"


def check_share_group(cluster: Cluster, admin: AdminClient, load: Load) -> None:
    configure_group(admin, SHARE_GROUP, {"share.auto.offset.reset": "earliest"})
    delivered = set()
    with ShareConsumer({**load.config, "group.id": SHARE_GROUP}) as consumer:
        consumer.subscribe(list(TOPICS))

        def is_drained() -> bool:
            delivered.update((record.topic(), record.value()) for record in consumer.poll(0.2))
            return delivered >= load.consumed and total_lag(cluster.bootstrap, SHARE_GROUP) == 0

        wait_for("the share group has accepted every record", is_drained, FINISH_S)
    assert delivered == load.consumed, f"the share group read aborted records: {sorted(delivered - load.consumed)[:5]}"


def upgrade_node_by_node(cluster: Cluster, admin: AdminClient, load: Load, new: str) -> None:
    # The controller goes second, so that both versions are active controller of a mixed cluster if possible.
    controller = cluster.controller()
    first, last = (broker for broker in BROKERS if broker != controller)

    # SIGKILL leaves a WAL of the old version for the new one to replay.
    for broker, end in (first, cluster.kill), (controller, cluster.stop), (last, cluster.stop):
        end(broker)
        cluster[broker].binary = new
        cluster.start(broker)
        assert os.path.samefile(f"/proc/{cluster[broker].process.pid}/exe", new)

        cluster.wait_until_in_sync(FINISH_S)
        create_topic(admin, f"after-{broker}", {"encryption": "on"})
        load.wait_for_progress()
        assert cluster.running() == list(BROKERS), "a broker has exited"
        print(f"broker {broker} upgraded after a {end.__name__}; controller {cluster.controller()}", flush=True)


def upgrade_with_stop(cluster: Cluster, admin: AdminClient, load: Load, new: str) -> None:
    check_rejection(cluster, load, new)

    cluster.stop(*cluster.running())
    for broker in cluster:
        broker.binary = new
    cluster.start()

    cluster.wait_until_in_sync(FINISH_S)
    create_topic(admin, "after", {"encryption": "on"})
    load.wait_for_progress()
    assert cluster.running() == list(BROKERS), "a broker has exited"


def check_rejection(cluster: Cluster, load: Load, new: str) -> None:
    """An operator begins a rolling upgrade. The new node exits with the remedy, and the old ones serve on."""
    first, *others = BROKERS
    cluster.stop(first)
    cluster[first].binary = new
    cluster[first].launch()

    wait_for("the exit of the new node", lambda: not cluster[first].is_running(), FINISH_S)
    assert cluster[first].process.returncode > 0, f"the new node has exited with {cluster[first].process.returncode}"
    assert "stop all nodes" in cluster[first].log_since_start(), "the new node has not named the remedy"

    load.wait_for_progress()
    assert cluster.running() == others, "an old broker has exited"


PARTS = {"rolling": upgrade_node_by_node, "stop": upgrade_with_stop}


def main(part: str, old: str, new: str) -> None:
    os.environ["HIGHWATER_ENCRYPTION_MASTER_KEYS"] = base64.b64encode(os.urandom(32)).decode()
    with Cluster(binary=old) as cluster:
        admin = AdminClient({"bootstrap.servers": cluster.bootstrap, "log_level": 0})
        for topic, config in TOPICS.items():
            create_topic(admin, topic, config)

        # The release of the other part has no share groups.
        has_worker = part == "rolling"
        if has_worker:
            configure_group(admin, LIVE_SHARE_GROUP, LIVE_SETTINGS)

        with Load(cluster.bootstrap, has_worker) as load:
            load.wait_for_progress()
            PARTS[part](cluster, admin, load, os.path.abspath(new))
            load.finish()
            if has_worker:
                wait_for("the workers' lag is 0", lambda: total_lag(cluster.bootstrap, LIVE_SHARE_GROUP) == 0, FINISH_S)
        check_records(cluster, load)
        check_share_group(cluster, admin, load)

        cluster.kill(*BROKERS)
        cluster.start()
        cluster.wait_until_in_sync(FINISH_S)
        check_records(cluster, load)
        wait_for("the share group has its state again", lambda: total_lag(cluster.bootstrap, SHARE_GROUP) == 0,
                 FINISH_S)
        print(f"upgrade, {part}: {len(load.consumed)} acknowledged records, none lost, duplicated or aborted")


if __name__ == "__main__":
    main(*sys.argv[1:])
