"""Follows docs/connect/migrating.md. Its blocks are run as they are, with other addresses."""

import json
import os
import re
import subprocess
import textwrap
import threading
import time
from collections import Counter
from pathlib import Path

import requests
from confluent_kafka import Consumer, ConsumerGroupTopicPartitions, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewPartitions, NewTopic
from harness import Broker, wait_for
from servers import Worker, consume, produce, wait_for_messages

KAFKA = os.environ["KAFKA"]
PAGE = Path(__file__).resolve().parents[3] / "docs/connect/migrating.md"
CONFIGS = {"orders": {"retention.ms": "864000000", "max.message.bytes": "4000000"},
           "orders.plain": {"segment.ms": "3600000"}, "customers": {"cleanup.policy": "compact"}}
LOADED = ["orders", "orders.plain"]
PARTITIONS = 3


class Page:
    """The page's code blocks, in order."""

    def __init__(self, broker, worker):
        text = PAGE.read_text().replace("kafka.example.com:9092", KAFKA).replace("localhost:8083", worker.id)
        text = text.replace("localhost:8081", broker.http).replace("localhost:9092", broker.bootstrap)
        text = text.replace("highwater connect", os.environ["HIGHWATER"] + " connect")
        self.dir = worker.dir
        self.blocks = {}
        for language, block in re.findall(r"```(\w+)\n(.*?)```", text, re.DOTALL):
            self.blocks.setdefault(language, []).append(textwrap.dedent(block).strip())
        for block in self.blocks["json"]:
            (self.dir / f"{json.loads(block)['name']}.json").write_text(block)
        self.consumer_keys = dict(line.split("=") for line in self.blocks["properties"][0].splitlines())

    def run(self, word):
        """Runs the one shell block that has this word, and parses its output."""
        (block,) = [block for block in self.blocks["sh"] if word in block]
        output = subprocess.check_output(["sh", "-ec", block], cwd=self.dir, env=os.environ | {"no_proxy": "*"})
        return json.loads(output or "null")


class Loop(threading.Thread):
    """Repeats `step` until it is stopped."""

    def __init__(self):
        super().__init__(daemon=True)
        self.stopping, self.has_ended_well = threading.Event(), False
        self.start()

    def run(self):
        while not self.stopping.is_set():
            self.step()
        self.has_ended_well = True

    def stop(self):
        self.stopping.set()
        self.join()
        assert self.has_ended_well


class Load(Loop):
    """Writes `orders` in transactions, of which every third aborts, and `orders.plain` without."""

    def __init__(self):
        self.plain = Producer({"bootstrap.servers": KAFKA, "enable.idempotence": True, "compression.type": "zstd"})
        self.transactional = transactional("load")
        self.committed, self.rounds = [], 0
        super().__init__()

    def step(self):
        self.rounds += 1
        self.transactional.begin_transaction()
        orders, plain = ([f"{topic} {self.rounds} {n}".encode() for n in range(90)] for topic in LOADED)
        for n, (order, other) in enumerate(zip(orders, plain, strict=True)):
            self.transactional.produce("orders", order, partition=n % PARTITIONS)
            self.plain.produce("orders.plain", other, partition=n % PARTITIONS)
        assert self.transactional.flush(60) == 0 and self.plain.flush(60) == 0
        if self.rounds % 3:
            self.transactional.commit_transaction(60)
            self.committed += orders
        else:
            self.transactional.abort_transaction(60)
        self.committed += plain
        self.stopping.wait(0.05)


class Group(Loop):
    """A consumer of the group `billing`."""

    def __init__(self, bootstrap, keys):
        self.consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": "billing",
                                  "auto.commit.interval.ms": 500} | keys)
        self.consumer.subscribe(LOADED)
        self.seen = []
        super().__init__()

    def step(self):
        for message in self.consumer.consume(500, 0.1):
            assert not message.error(), message.error()
            self.seen.append(message.value())

    def stop(self):
        super().stop()
        self.consumer.close()


def transactional(name):
    producer = Producer({"bootstrap.servers": KAFKA, "transactional.id": name, "transaction.timeout.ms": 600_000})
    producer.init_transactions(120)
    return producer


def done(futures):
    return [future.result(60) for future in futures.values()]


def own_config(admin, topic):
    (entries,) = done(admin.describe_configs([ConfigResource("topic", topic)]))
    return {name: entry.value for name, entry in entries.items() if entry.source == 1}


def contents(bootstrap, topic):
    """By partition, in order."""
    rows = [(it.partition(), it.key(), it.value(), it.headers(), it.timestamp()) for it in consume(bootstrap, topic)]
    return sorted(rows, key=lambda row: row[0])


def fill(kafka):
    """Creates the topics, with records whose parts are null, empty, binary or large."""
    topics = CONFIGS | {"unselected": {}}
    done(kafka.create_topics([NewTopic(name, PARTITIONS, config=config) for name, config in topics.items()]))
    producer = Producer({"bootstrap.servers": KAFKA, "enable.idempotence": True, "message.max.bytes": 4_000_000})
    headers = [("a", b"\xff\x00"), ("a", b""), ("null", None), ("名", b"1")]
    for key, value in [(b"1", b"\x00\xfe"), (b"2", b""), (b"3", None), (b"", b"x")]:
        producer.produce("customers", value, key, headers=headers, timestamp=1_600_000_000_000)
    large = os.urandom(3_000_000)
    producer.produce("orders", large, partition=0)
    assert producer.flush(60) == 0
    return large


def copied(worker):
    return sum(task["records"]["total"] for task in worker.status("topics").get("tasks", []))


def kill_during_a_transaction(worker, broker):
    """Returns the number of records that the worker has left uncommitted."""
    def uncommitted():
        keys = {"bootstrap.servers": broker.bootstrap, "group.id": "observer"}
        return ends(keys | {"isolation.level": "read_uncommitted"}) - ends(keys)

    def is_caught():
        worker.pause()
        # A commit that was sent already would end the transaction after all.
        if uncommitted() > 0 and (time.sleep(1) or (count := uncommitted()) > 0):
            return count
        worker.resume()
        return 0

    count = wait_for("open transaction", is_caught, 120)
    worker.kill()
    worker.start()
    return count


def ends(keys):
    consumer = Consumer(keys)
    partitions = [TopicPartition(topic, index) for topic in LOADED for index in range(PARTITIONS)]
    total = sum(consumer.get_watermark_offsets(partition, 30)[1] for partition in partitions)
    consumer.close()
    return total


def configurations_topics_and_partitions_follow(kafka, highwater, broker):
    for topic, config in CONFIGS.items():
        assert own_config(highwater, topic).items() >= ({"retention.ms": "-1"} | config).items()
    change = ConfigEntry("delete.retention.ms", "5000000", incremental_operation=AlterConfigOpType.SET)
    done(kafka.incremental_alter_configs([ConfigResource("topic", "customers", incremental_configs=[change])]))
    done(kafka.create_partitions([NewPartitions("customers", 5)]))
    done(kafka.create_topics([NewTopic("orders.late", 2)]))
    wait_for("partitions", lambda: len(kafka.list_topics(timeout=30).topics["customers"].partitions) == 5)
    for topic in ("customers", "orders.late"):
        produce(KAFKA, topic, [(f"new {n}", "v") for n in range(50)])
    wait_for_messages(broker.bootstrap, "orders.late", 50)
    wait_for_messages(broker.bootstrap, "customers", 54)
    wait_for("changed key", lambda: own_config(highwater, "customers")["delete.retention.ms"] == "5000000")
    assert "unselected" not in highwater.list_topics(timeout=30).topics


def register(broker, kind):
    return requests.post(f"{broker.registry}/subjects/{kind}/versions", json={"schema": f'"{kind}"'}, timeout=60).json()


def register_in_kafka(kind, schema_id):
    version = {"subject": kind, "version": 1}
    key = {"keytype": "SCHEMA"} | version | {"magic": 1}
    produce(KAFKA, "_schemas", [(json.dumps(key), json.dumps(version | {"id": schema_id, "schema": f'"{kind}"'}))])


def only_one_registry_gives_out_ids(kafka, broker, worker):
    assert register(broker, "bytes")["id"] == 1
    done(kafka.create_topics([NewTopic("_schemas", 1, config={"cleanup.policy": "compact"})]))
    register_in_kafka("int", 1)
    wait_for("warning", lambda: "has given out the id 1" in json.dumps(worker.status("topics")))

    for query in ("", "?permanent=true"):
        requests.delete(f"{broker.registry}/subjects/bytes{query}", timeout=60).raise_for_status()
    wait_for("schema", lambda: requests.get(f"{broker.registry}/subjects/int/versions/1", timeout=60).ok)
    assert register(broker, "int")["id"] == 1
    assert register(broker, "long")["error_code"] == 42205


def offsets_of(admin, group):
    (found,) = done(admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions(group)]))
    return {(it.topic, it.partition): it.offset for it in found.topic_partitions}


def wait_for_translation(page, kafka, group):
    wanted = offsets_of(kafka, group)
    assert len(wanted) == len(LOADED) * PARTITIONS

    def translated():
        rows = [row for row in page.run("groups/offsets")["offsets"] if row["partition"]["group"] == group]
        return {(it["partition"]["topic"], it["partition"]["partition"]): it["offset"]["upstream"] for it in rows}
    wait_for(lambda: f"{wanted} in {translated()}", lambda: translated() == wanted)


def lag(page):
    tasks = page.run("topics/status")["tasks"]
    lags = [task["lag"]["records"] if task["state"] == "RUNNING" else None for task in tasks]
    return None if None in lags or not lags else sum(lags)


def an_open_transaction_counts_as_lag(page, load):
    """The committed records behind it cannot be copied yet. A lag of 0 would tell the operator to go on."""
    producer = transactional("slow")
    producer.begin_transaction()
    producer.produce("orders", b"open", partition=1)
    assert producer.flush(60) == 0
    rounds = load.rounds
    wait_for("records behind it", lambda: load.rounds > rounds + 3)
    load.stop()
    wait_for("lag", lambda: (lag(page) or 0) > 60)
    producer.abort_transaction(60)
    wait_for(lambda: f"end of the lag in {page.run('topics/status')}", lambda: lag(page) == 0)


def a_group_that_is_behind_skips_nothing(page, kafka, highwater, broker):
    """It stands at two thirds of its topics, inside the worker's transactions."""
    def unread(bootstrap, offsets):
        messages = [it for topic in LOADED for it in consume(bootstrap, topic)]
        return {it.value() for it in messages if it.offset() >= offsets[it.topic(), it.partition()]}

    rows = [TopicPartition(*key, offset * 2 // 3) for key, offset in offsets_of(kafka, "billing").items()]
    done(kafka.alter_consumer_group_offsets([ConsumerGroupTopicPartitions("archive", rows)]))
    wait_for_translation(page, kafka, "archive")
    due, given = unread(KAFKA, offsets_of(kafka, "archive")), unread(broker.bootstrap, offsets_of(highwater, "archive"))
    assert due and due <= given, f"{len(due - given)} records are skipped"
    assert given == due, f"{len(given - due)} records are repeated"


def commit(admin, group, topic, offset):
    done(admin.alter_consumer_group_offsets([ConsumerGroupTopicPartitions(group, [TopicPartition(topic, 0, offset)])]))


def a_group_waits_for_the_copy_and_is_left_alone_after_its_move(page, kafka, highwater, worker):
    def translation():
        rows = page.run("groups/offsets")["offsets"]
        return next((row["offset"] for row in rows if row["partition"]["group"] == "early"), {})

    worker.call("PUT", "/connectors/topics/pause")
    worker.wait_for_tasks("topics", "PAUSED", 2)
    produce(KAFKA, "orders.late", [(f"more {n}", "v") for n in range(50)])
    end = sum(message.partition() == 0 for message in consume(KAFKA, "orders.late"))
    commit(kafka, "early", "orders.late", end)
    wait_for("warning", lambda: "group early may repeat" in json.dumps(worker.status("groups")))
    assert wait_for("translation", translation)["upstream"] < end
    worker.call("PUT", "/connectors/topics/resume")
    wait_for("readiness", lambda: translation()["upstream"] == end)

    commit(highwater, "early", "orders.late", 0)
    wait_for("move", lambda: translation()["moved"])
    worker.call("POST", "/connectors/groups/tasks/0/restart")
    commit(kafka, "early", "orders.late", end - 1)
    wait_for("warning", lambda: "group early has moved" in json.dumps(worker.status("groups")))
    assert offsets_of(highwater, "early") == {("orders.late", 0): 0}

    done(highwater.delete_consumer_groups(["early"]))
    wait_for("return", lambda: translation()["upstream"] == end - 1)


def the_remedies_under_limits_work(page, kafka, highwater, broker, worker):
    done(kafka.create_topics([NewTopic("small", 1, config={"max.message.bytes": "100000"})]))
    producer = Producer({"bootstrap.servers": KAFKA, "enable.idempotence": True, "batch.size": 50_000})
    for _ in range(500):
        producer.produce("small", os.urandom(1000))
    assert producer.flush(60) == 0
    keys = {"topics": "small", "use.defaults.from": "source", "producer.override.batch.size": 50_000, "tasks.max": 1}
    worker.put("small", json.loads(page.blocks["json"][0])["config"] | keys)
    wait_for_messages(broker.bootstrap, "small", 500)
    assert own_config(highwater, "small")["retention.ms"] == "-1"


def differences(page):
    try:
        report = page.run("connect compare")
        assert report["can_switch_off"] and report["records_read"] > 6000, report
    except subprocess.CalledProcessError as failure:
        report = json.loads(failure.output)
        assert failure.returncode == 1 and report["differences"], report
    return {(found["area"], found["subject"]) for found in report["differences"]}


def the_comparison_notices_each_difference(page, kafka, highwater, broker):
    assert not (found := differences(page)), f"producers that have moved are no difference: {found}"

    for bootstrap, values in [(KAFKA, "abc"), (broker.bootstrap, "ac")]:
        producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True})
        for value in values:
            for topic in ("orders.plain", "customers"):
                producer.produce(topic, value, value, partition=1, timestamp=1_700_000_000_000)
        assert producer.flush(60) == 0
    change = ConfigEntry("retention.ms", "86400000", incremental_operation=AlterConfigOpType.SET)
    done(highwater.incremental_alter_configs([ConfigResource("topic", "orders", incremental_configs=[change])]))
    commit(highwater, "archive", "orders", 0)
    commit(kafka, "forgotten", "orders", 1)
    register_in_kafka("double", 2)

    expected = {("records", "orders.plain-1"), ("records", "customers-1"), ("records", "_schemas-0"),
                ("settings", "orders"), ("groups", "archive"), ("groups", "forgotten"),
                ("schemas", "double"), ("schemas", "id 2")}
    assert (found := differences(page)) == expected, found
    print("mirror: the comparison passes, and notices a missing record, a retention, two groups and a schema id")


def migrate(broker, worker):
    page = Page(broker, worker)
    kafka, highwater = (AdminClient({"bootstrap.servers": it}) for it in (KAFKA, broker.bootstrap))
    large, load = fill(kafka), Load()
    old = Group(KAFKA, {"auto.offset.reset": "earliest"})
    wait_for("backlog", lambda: len(old.seen) > 3000, 120)
    page.run("@topics.json")
    page.run("@groups.json")
    wait_for(lambda: f"copy in {worker.status('topics')}", lambda: copied(worker) > 3000)
    uncommitted = kill_during_a_transaction(worker, broker)
    configurations_topics_and_partitions_follow(kafka, highwater, broker)
    only_one_registry_gives_out_ids(kafka, broker, worker)
    assert ("groups", "billing") in differences(page)

    old.stop()
    wait_for_translation(page, kafka, "billing")
    new = Group(broker.bootstrap, page.consumer_keys)
    wait_for("records after the move", lambda: len(new.seen) > 3000)

    an_open_transaction_counts_as_lag(page, load)
    a_group_that_is_behind_skips_nothing(page, kafka, highwater, broker)
    a_group_waits_for_the_copy_and_is_left_alone_after_its_move(page, kafka, highwater, worker)
    assert not (found := differences(page)), found
    page.run(f"DELETE {worker.id}")
    assert register(broker, "long")["id"] == 2
    the_remedies_under_limits_work(page, kafka, highwater, broker, worker)
    topics = [*CONFIGS, "orders.late"]
    copies = {topic: contents(broker.bootstrap, topic) for topic in topics}
    for topic in topics:
        assert copies[topic] == contents(KAFKA, topic), f"{topic} differs"
    produce(broker.bootstrap, "orders", [(None, b"direct")])
    expected = {large, b"direct", *load.committed}
    wait_for(lambda: f"end: {len(expected - {*old.seen, *new.seen})} records are skipped",
             lambda: expected <= {*old.seen, *new.seen})
    new.stop()
    seen = Counter(old.seen + new.seen)
    twice = Counter(value.split()[0].decode(errors="replace") for value, count in seen.items() if count > 1)
    assert set(seen) == expected and len(set(new.seen)) == len(new.seen)
    assert not twice, f"the group has gone too far back: {twice}"
    print(f"mirror: {sum(map(len, copies.values()))} records arrived once and in order, without those of "
          f"{load.rounds // 3} aborted transactions and {uncommitted} that the killed worker left uncommitted")
    print(f"mirror: the group read {len(old.seen)} records in Kafka and {len(new.seen)} in Highwater, each once")
    the_comparison_notices_each_difference(page, kafka, highwater, broker)


if __name__ == "__main__":
    with Broker() as target, Worker(target.bootstrap) as mirror:
        migrate(target, mirror)
