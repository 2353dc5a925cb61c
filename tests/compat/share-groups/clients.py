"""The scenarios that several clients run."""

from collections import Counter

from queues import PARTITIONS, Queue, check_key_order, drain, numbered_keys, successive

SCRIPTS = ["a", "a", "ra", "x", "rrx", "a", "r"]
# The letters that the group keeps for each round of these scripts.
KEPT = PARTITIONS
# As in Members.java and tests/support/go/share.
RECORD_LIMIT = 7


def implicit(queue: Queue, client: str) -> None:
    """A poll accepts the records of the previous one, and new members continue where the group was."""
    queue.create()
    for _ in range(2):
        drain(queue, queue.produce(["a"] * 700), client, "implicit")


def acknowledgements(queue: Queue, client: str) -> None:
    """Only released records return, each time with the next count, up to the limit."""
    queue.create()
    drain(queue, queue.produce(SCRIPTS * 10, numbered_keys(5)), client, count=2, kept=10 * KEPT)


def record_limit(queue: Queue, client: str) -> None:
    """A fetch acquires only a part of a batch."""
    queue.create()
    deliveries = drain(queue, queue.produce(SCRIPTS * 4), client, "record_limit", count=2, kept=4 * KEPT)
    polls = Counter((delivery.member, delivery.received_us) for delivery in deliveries)
    assert max(polls.values()) == RECORD_LIMIT, polls


def renewal(queue: Queue, client: str) -> None:
    """A renewed lock outlasts its duration twice over, and no other member gets the record."""
    lock_ms = 4000
    queue.create({"share.record.lock.duration.ms": lock_ms})
    for delivery in drain(queue, queue.produce(["n"] * 3), client, count=2 * PARTITIONS):
        assert delivery.processed_us - delivery.received_us > 2 * lock_ms * 1000, delivery


def backoff(queue: Queue, client: str) -> None:
    """The wait doubles with each delivery, up to its maximum."""
    first_ms = 700
    max_ms = 1500
    queue.create({"share.retry.backoff.ms": first_ms, "share.retry.backoff.max.ms": max_ms})
    deliveries = drain(queue, queue.produce(SCRIPTS * 2), client, count=2, kept=2 * KEPT)

    waits_ms = []
    for earlier, later in successive(deliveries, "offset"):
        waited_ms = (later.received_us - earlier.processed_us) / 1000
        due_ms = min(first_ms * 2 ** (earlier.delivery_count - 1), max_ms)
        # The broker's clock has whole milliseconds.
        assert waited_ms >= due_ms - 1, f"{later} came after {waited_ms} ms, and was due after {due_ms} ms"
        if earlier.delivery_count == 4:
            waits_ms.append(waited_ms)
    assert min(waits_ms) < 8 * first_ms, f"the maximum does not limit the fourth wait: {waits_ms}"


def order_by_key(queue: Queue, client: str) -> None:
    """Members share a partition, and a key's next record waits for the retries of the previous one."""
    queue.create({"share.ordering": "key", "share.retry.backoff.ms": 100})
    records = queue.produce(SCRIPTS * 10, numbered_keys(10))
    deliveries = drain(queue, records, client, count=2 * PARTITIONS, kept=10 * KEPT)
    check_key_order(deliveries)
    assert any(earlier.member != later.member for earlier, later in successive(deliveries, "key")), "no key was shared"
