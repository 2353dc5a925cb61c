"""Share groups together with the broker's other features, and under faults."""

import time

from confluent_kafka import TopicPartition
from harness import wait_for
from live import FINISH_S, READY_S
from queues import (
    PARTITIONS,
    Config,
    Delivery,
    Members,
    Queue,
    check_deliveries,
    check_key_order,
    check_same,
    drain,
    identity,
    numbered_keys,
    to_record,
)

BY_KEY = {"share.ordering": "key"}
# Longer than any scenario.
LONG_BACKOFF = {"share.retry.backoff.ms": 600_000}
# How long a scenario watches for a delivery that must not happen.
QUIET_S = 2


def delay(queue: Queue) -> None:
    """Each record waits from its own timestamp."""
    delay_ms = 4000
    queue.create({"share.delivery.delay.ms": delay_ms})
    records = []
    with Members(queue) as members:
        for _ in range(4):
            records += queue.produce(["a", "ra"] * 3)
            time.sleep(1)
        members.finish(records)
    check_deliveries(members.deliveries, records)

    due_ms = {record.value: record.timestamp_ms + delay_ms for record in records}
    for delivery in members.deliveries:
        early_ms = due_ms[delivery.value] - delivery.received_us / 1000
        assert early_ms <= 0, f"{delivery} came {early_ms} ms early"


def read_committed(queue: Queue, group: Config) -> None:
    """By default, an open transaction holds back all later records, and an aborted one is never delivered."""
    queue.create(group)
    keys = numbered_keys(3)
    producer = queue.producer({"transactional.id": queue.name})
    producer.init_transactions(READY_S)
    records = queue.produce(["a"], keys)
    with Members(queue) as members:
        members.finish(records)
        for commits in False, True, False:
            producer.begin_transaction()
            transaction = queue.produce(["a", "ra"] * 3, keys, producer=producer)
            behind = queue.produce(["a"] * 3, keys)
            time.sleep(QUIET_S)
            check_deliveries(members.deliveries, records)

            if commits:
                producer.commit_transaction(READY_S)
                records += transaction
            else:
                producer.abort_transaction(READY_S)
            records += behind
            members.finish(records)
    check_deliveries(members.deliveries, records)


def compacted(queue: Queue, group: Config) -> None:
    """Compaction leaves gaps between batches, and at their start, middle and end."""
    queue.create(group, {"cleanup.policy": "compact", "max.compaction.lag.ms": 500})
    records = []
    for keys in "abcdefg", "adg", "hij", "h", "adgh":
        records += queue.produce(["ra"] * len(keys), keys)
    newest = sorted({(record.partition, record.key): record for record in records}.values())
    wait_for("the log is compacted", lambda: sorted(map(to_record, queue.read(queue.name))) == newest, FINISH_S)
    drain(queue, newest)


def compressed(queue: Queue, group: Config, topic: Config | None = None) -> None:
    queue.create(group, topic)
    records = []
    for codec in "none", "gzip", "snappy", "lz4", "zstd":
        producer = queue.producer({"compression.type": codec})
        records += queue.produce(["a", "ra", "x"] * 10, numbered_keys(10), padding=500, producer=producer)
    deliveries = drain(queue, records)
    if group == BY_KEY:
        check_key_order(deliveries)


def encrypted(queue: Queue, group: Config) -> None:
    compressed(queue, group, {"encryption": "on"})


def hot_key(queue: Queue) -> None:
    """Other keys overtake a key with more waiting records than the limit of locks, and so do null keys."""
    queue.create({**BY_KEY, **LONG_BACKOFF}, partitions=1)
    hot = queue.produce(["r"] + ["a"] * 10_000, ["hot"])
    null = queue.produce(["r"] + ["a"] * 10)
    others = queue.produce(["a"] * 200, numbered_keys(20))
    with Members(queue, count=3) as members:
        members.finish(null + others, lag=len(hot) + 1)
    check_same(map(identity, members.deliveries), map(identity, [hot[0], *null, *others]))
    check_key_order([delivery for delivery in members.deliveries if delivery.key])


def deleted_records(queue: Queue, group: Config) -> None:
    """The log's start passes records in backoff and unread records, and stops inside a batch."""
    queue.create({**group, **LONG_BACKOFF})
    keys = numbered_keys(10)
    with Members(queue) as members:
        members.finish(queue.produce(["r", "a"] * 5, keys), lag=5 * PARTITIONS)

    unread = queue.produce(["a"] * 30, keys)
    start = 25
    positions = [TopicPartition(queue.name, partition, start) for partition in range(PARTITIONS)]
    for deletion in queue.admin.delete_records(positions).values():
        deletion.result()
    drain(queue, [record for record in unread if record.offset >= start], kept=(start - 5) * PARTITIONS)

    queue.cluster.run("group", "redrive", queue.name, "--skip-deleted")
    assert queue.lag() == 0, "the letters of deleted records were not given up"


def deleted_topic(queue: Queue) -> None:
    """Running members consume a new topic of the same name from its start, without the old topic's state."""
    queue.create(LONG_BACKOFF)
    old = queue.produce(["a", "r"] * 5)
    with Members(queue, faults=True) as members:
        members.finish(old, lag=5 * PARTITIONS)
        queue.admin.delete_topics([queue.name])[queue.name].result()
        wait_for("the group has no offsets", lambda: queue.lag() is None, FINISH_S)

        queue.create()
        new = queue.produce(["a"] * 20)
        members.finish(new)
    check_same(map(identity, members.deliveries), map(identity, old + new))
    assert {delivery.delivery_count for delivery in members.deliveries} == {1}


def fetch_quota(queue: Queue) -> None:
    """The records are worth 20 s of the quota, of which a first burst may cover 11 s."""
    queue.cluster.run("quota", "set", "--client-id", queue.name, "consumer_byte_rate=100000")
    queue.create({"share.partition.max.record.locks": 100}, partitions=1)
    records = queue.produce(["a"] * 2000, padding=1000, producer=queue.producer({"batch.num.messages": 20}))
    deliveries = drain(queue, records)
    seconds = (deliveries[-1].received_us - deliveries[0].received_us) / 1e6
    assert seconds > 7, f"2 MB took {seconds} s at 100 kB/s"


def acls(queue: Queue) -> None:
    """A member needs Read on the group and on the topic, and a denied fetch counts no delivery."""
    queue.create()
    for kind in "group", "topic":
        acl = ["--principal", "ANONYMOUS", f"--{kind}", queue.name, "--operation"]
        records = queue.produce(["a", "ra"] * 5)
        # A resource is open to everybody until it has an ACL.
        queue.cluster.run("acl", "create", *acl, "Describe")
        time.sleep(QUIET_S)
        with Members(queue, faults=True) as members:
            wait_for(f"the {kind} is denied", lambda: members.errors, FINISH_S)
            time.sleep(QUIET_S)
        assert f"{kind} authorization failed" in members.errors[0].lower().replace("_", " "), members.errors[0]
        check_deliveries(members.deliveries, [])

        queue.cluster.run("acl", "create", *acl, "Read")
        time.sleep(QUIET_S)
        drain(queue, records)


def killed_leader(queue: Queue, client: str) -> None:
    """Each broker is killed in turn, and with them every leader and the coordinator.

    Every record is accepted, keys stay in order, and no record returns once the lag has shown it as finished.
    """
    queue.create({**BY_KEY, "share.delivery.count.limit": 100, "share.retry.backoff.ms": 300})
    kills_us = []
    with Members(queue, client, count=2 * PARTITIONS, faults=True) as members:
        for broker in 1, 2, 3:
            before = len(members.deliveries)
            records = queue.produce(["a", "ra", "a"] * 100, numbered_keys(10))
            members.wait_for([record for record in records if record.offset < records[0].offset + 10])
            queue.cluster.kill(broker)
            kills_us.append(time.time_ns() // 1000)
            assert len({each.value for each in members.deliveries[before:]}) < len(records), "the kill came too late"
            members.finish(records)

            queue.cluster.start(broker)
            queue.cluster.run("cluster", "health", "--wait", str(READY_S), "--disk-used-max", "100")
            deliveries = members.deliveries[before:]
            accepted = [each for each in deliveries if each.value.startswith("a") or each.delivery_count > 1]
            check_same(set(map(identity, deliveries)), map(identity, records))
            check_same(set(map(identity, accepted)), map(identity, records))
    check_order_across_kills(members.deliveries, kills_us)


def check_order_across_kills(deliveries: list[Delivery], kills_us: list[int]) -> None:
    """Keys stay in order, except for a second copy of the one record of a key that was in flight at a kill.

    A client may have fetched that record from the old leader, and poll it only after the new leader has moved on.
    """
    in_flight = set()
    for kill_us in kills_us:
        first_after = {(each.partition, each.key): each for each in reversed(deliveries) if each.received_us > kill_us}
        in_flight.update((each.partition, each.offset) for each in first_after.values())

    latest: dict[tuple[int, str], Delivery] = {}
    seen = set()
    for each in deliveries:
        record = each.partition, each.offset
        earlier = latest.get((each.partition, each.key), each)
        if earlier.offset <= each.offset:
            latest[each.partition, each.key] = each
        else:
            assert record in seen and record in in_flight, f"out of order: {earlier}, {each}"
            in_flight.remove(record)
        seen.add(record)
