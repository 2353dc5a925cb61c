"""Every kind of reader gets the records that are only in the bucket, of a plain and of an encrypted topic."""

import base64

import requests
from confluent_kafka import ShareConsumer, TopicPartition
from confluent_kafka.admin import AdminClient, OffsetSpec
from harness import wait_for
from share_groups import configure_group
from tiered import (
    EVICTED,
    FIRST_TIMESTAMP,
    SMALL_EXTENTS,
    Node,
    Store,
    assert_readable,
    client_config,
    report,
    value,
    write,
)

COUNT = 5000
MIDDLE = 2345


def consumer(node, topic):
    assert_readable(node.bootstrap, topic, COUNT)


def timestamps(node, topic):
    admin = AdminClient(client_config(node.bootstrap))
    for spec, expected in [
        (OffsetSpec.for_timestamp(FIRST_TIMESTAMP + 1000 * MIDDLE - 1), MIDDLE),
        (OffsetSpec.for_timestamp(1), 0),
        (OffsetSpec.for_timestamp(FIRST_TIMESTAMP + 1000 * COUNT), -1),
        (OffsetSpec.max_timestamp(), COUNT - 1),
        (OffsetSpec.earliest(), 0),
    ]:
        (found,) = admin.list_offsets({TopicPartition(topic, 0): spec}).values()
        assert found.result().offset == expected, (found.result().offset, expected)


def share_group(node, topic):
    configure_group(AdminClient(client_config(node.bootstrap)), topic, {"share.auto.offset.reset": "earliest"})
    delivered = []
    with ShareConsumer(client_config(node.bootstrap) | {"group.id": topic}) as member:
        member.subscribe([topic])

        def is_drained():
            delivered.extend((record.offset(), record.value()) for record in member.poll(1))
            return len(delivered) >= COUNT

        wait_for("delivery of all records", is_drained)
    assert sorted(delivered) == [(number, value(number)) for number in range(COUNT)]


def command_line(node, topic):
    printed = node.run("consume", topic, "--exit-at-end", "--from", f"@{FIRST_TIMESTAMP + 1000 * MIDDLE}").stdout
    assert printed.encode().splitlines() == [value(number) for number in range(MIDDLE, COUNT)]


def rest_proxy(node, topic):
    response = requests.get(f"http://{node.http}/topics/{topic}/partitions/0/records", timeout=60,
                            params={"format": "binary", "count": COUNT})
    assert response.ok, response.text
    values = [base64.b64decode(record["value"]) for record in response.json()]
    assert values == [value(number) for number in range(COUNT)], len(values)


def console(node, topic):
    search = {"topic": topic, "partition": 0, "from": {"offset": MIDDLE}, "limit": 1, "is_whole": True}
    response = requests.post(f"http://{node.http}/console/api/search", json=search, timeout=60,
                             headers={"X-Requested-With": "console"})
    assert value(MIDDLE) in response.content, response.text


def check():
    master_key = {"encryption.master.keys": "01" * 32}
    with Store() as store, Node(store.settings() | SMALL_EXTENTS | master_key) as node:
        for topic, encryption in (("encrypted", "on"), ("plain", "off")):
            node.create(topic, *EVICTED, f"encryption={encryption}")
            write(node.bootstrap, topic, range(COUNT))
            node.await_evicted(topic, COUNT)
            has_plaintext = any(b"record-" in store.read(name) for name in store.sizes())
            assert has_plaintext == (encryption == "off")

            for reader in (consumer, timestamps, share_group, command_line, rest_proxy, console):
                node.restart()
                node.run("topic", "describe", topic)
                reader(node, topic)
                assert node.metric('highwater_store_bytes_total{operation="get"}') > 0
                report(f"{reader.__name__} reads the {topic} topic from the bucket")
