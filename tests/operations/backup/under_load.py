"""A backup taken under load restores all that was acknowledged before it began, and a consistent state."""

import json
import sys
import tempfile
from contextlib import closing
from pathlib import Path

from confluent_kafka import OFFSET_BEGINNING, KafkaError, Message, TopicPartition
from harness import wait_for
from load import KEYS, LEDGER, NUMBERED, TELLERS, Load, copy_ledger, send, value_at
from secure_node import POLL_S, TIMEOUT, Node, highwater

TOPICS = {
    "plain": "",
    "secret": "-c encryption=on",
    "table": "-c cleanup.policy=compact",
    "bulk": "-c retention.bytes=4194304",
    "typed": "",
    "unfinished": "",
    "ledger": "--partitions 3",
    "copies": "--partitions 3",
}
COPIES = [TopicPartition("copies", index) for index in range(3)]
PARTITIONS = [TopicPartition(topic, 0) for topic in [*NUMBERED, "typed", "unfinished"]] + LEDGER + COPIES

# Slow listings let transactions, retention and compaction happen between the reads of two logs, as on a large node.
SLOWLY = "strace -f --seccomp-bpf --output=/dev/null --trace=getdents64 --inject=getdents64:delay_exit=2ms".split()

Records = dict[tuple[str, int], list[Message]]


def read_committed(node: Node, partitions: list[TopicPartition]) -> Records:
    """Reads the partitions once no transaction is open in them."""
    with (
        closing(node.consumer("check", enable_partition_eof=True)) as consumer,
        closing(node.consumer("check", isolation_level="read_uncommitted")) as uncommitted,
    ):

        def is_stable(partition: TopicPartition) -> bool:
            return consumer.get_watermark_offsets(partition) == uncommitted.get_watermark_offsets(partition)

        wait_for("no transaction is open", lambda: all(map(is_stable, partitions)), TIMEOUT, POLL_S)

        consumer.assign([TopicPartition(it.topic, it.partition, OFFSET_BEGINNING) for it in partitions])
        records: Records = {(it.topic, it.partition): [] for it in partitions}
        unread = set(records)
        while unread:
            record = consumer.poll(TIMEOUT)
            if record.error():
                assert record.error().code() == KafkaError._PARTITION_EOF, record.error()
                unread.discard((record.topic(), record.partition()))
            else:
                records[record.topic(), record.partition()].append(record)
        return records


def positions(node: Node, group: str, partitions: list[TopicPartition]) -> list[int]:
    with closing(node.consumer(group)) as consumer:
        return [max(partition.offset, 0) for partition in consumer.committed(partitions, TIMEOUT)]


def check_prefixes(records: Records, acknowledged: dict[str, int]) -> None:
    for topic in NUMBERED:
        assert all(record.value() == value_at(topic, record.offset()) for record in records[topic, 0]), topic
        offsets = [record.offset() for record in records[topic, 0]]
        end = offsets[-1] + 1
        assert end >= acknowledged[topic], f"{topic} ends at {end}, but {acknowledged[topic]} were acknowledged"

        # Compaction keeps the last record of each key, and retention at least 4 MiB.
        kept = {"table": min(KEYS, end), "bulk": max(len(offsets), 128)}.get(topic, end)
        assert offsets[-kept:] == list(range(end - kept, end)), f"{topic} has a gap"


def check_transfers(records: Records, acknowledged: dict[str, int]) -> None:
    ledger = [record for index in range(3) for record in records["ledger", index]]
    for teller in {*TELLERS, "java"} & set(acknowledged):
        numbers = sorted(int(record.value()) for record in ledger if record.key() == teller.encode())
        count = max(acknowledged[teller], numbers[-1] + 1)
        assert numbers == sorted(2 * list(range(count))), f"{teller} has partial or missing transfers: {numbers[-9:]}"
    assert not records["unfinished", 0]


def check_copies(node: Node, records: Records) -> int:
    """The copies are exactly the ledger's records before the group's positions. Returns their number."""
    for index, position in enumerate(positions(node, "copier", LEDGER)):
        consumed = [record.offset() for record in records["ledger", index] if record.offset() < position]
        assert [int(record.value()) for record in records["copies", index]] == consumed, f"copies-{index} differs"
        assert position == max(consumed, default=-1) + 1, f"the copier is ahead of ledger-{index}"
    return sum(len(records["copies", index]) for index in range(3))


def check_copier_continues(node: Node, records: Records, acknowledged: int) -> None:
    copied = check_copies(node, records)
    assert copied >= acknowledged

    total = sum(len(records["ledger", index]) for index in range(3))
    with closing(copy_ledger(node)) as copier:
        wait_for("the copier has caught up", lambda: copied + next(copier) >= total, TIMEOUT, POLL_S)
    assert check_copies(node, records | read_committed(node, COPIES)) == total


def check_gap(node: Node, restored_end: int) -> None:
    """A position that the lost node has handed out skips no new record."""
    with closing(node.consumer("check", auto_offset_reset="error")) as consumer:
        consumer.assign([TopicPartition("plain", 0, restored_end + 1000)])
        assert consumer.poll(TIMEOUT).value() == b"after the restore"


def check_restored(node: Node, acknowledged: dict[str, int], password: str) -> None:
    records = read_committed(node, PARTITIONS)
    check_prefixes(records, acknowledged)
    check_transfers(records, acknowledged)
    check_copier_continues(node, records, acknowledged["copier"])

    [position] = positions(node, "reader", [TopicPartition("plain", 0)])
    assert acknowledged["reader"] <= position <= len(records["plain", 0])

    typed = records["typed", 0]
    assert len(typed) >= acknowledged["typed"]
    newest = node.call_registry(f"/schemas/ids/{int(typed[-1].value())}")
    assert json.loads(newest["schema"])["size"] == len(typed)

    alice = node.producer(sasl_username="alice", sasl_password=password)
    send(alice, "plain", value="after the restore")
    assert list(alice.list_topics(timeout=TIMEOUT).topics) == ["plain"]
    check_gap(node, len(records["plain", 0]))
    assert "torn tail" not in node.log_since_start()


def main(work: Path, count: int, java_teller: list[str]) -> None:
    backups = {}
    with Node(work / "source") as node:
        for topic, flags in TOPICS.items():
            node.cli(f"topic create {topic} {flags}")
        password = json.loads(node.cli("user create alice --json"))["password"]
        node.cli("acl create --principal alice --operation Write --topic plain")

        unfinished = node.transactional("unfinished")
        unfinished.begin_transaction()
        send(unfinished, "unfinished", value="never committed")

        with Load(node, java_teller) as load:
            wait_for("retention has begun", lambda: load.acknowledged["bulk"] > 300, TIMEOUT, POLL_S)
            for backup in (work / f"backup-{number}" for number in range(count)):
                backups[backup] = load.await_progress()
                print(highwater("backup", backup, "--data", node.data, under=SLOWLY), end="", flush=True)
        unfinished.commit_transaction(TIMEOUT)

    for backup, acknowledged in backups.items():
        data = backup.with_name(f"restored-{backup.name}")
        highwater("restore", backup, "--data", data)
        with Node(data, "log.retention.check.interval.ms=3600000") as node:
            check_restored(node, acknowledged, password)
        print(f"ok: {backup.name} has at least {acknowledged}", flush=True)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory(prefix="highwater-backup-") as folder:
        main(Path(folder), int(sys.argv[1]), sys.argv[2:])
