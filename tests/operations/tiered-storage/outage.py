"""The store hangs, and is then down until the disks are full. No broker is restarted."""


from confluent_kafka import KafkaError, Producer
from harness import wait_for
from tiered import (
    TIERED,
    Reader,
    Store,
    assert_local_traffic,
    assert_readable,
    await_in_sync,
    client_config,
    report,
    three_nodes,
    value,
    write,
)

DISK_BYTES = 300 << 20
# Each has about 500 kB.
RECORDS_BEFORE = 60
RECORDS_DURING_HANG = 60
RECORDS_IN_ALL = 800


def large_value(number):
    return value(number) * 500


def rejection(node):
    """The error for a write that is not retried."""
    errors = []
    producer = Producer(client_config(node.bootstrap) | {"retries": 0})
    producer.produce("probe", b"", on_delivery=lambda error, _: errors.append(error))
    producer.flush(30)
    return errors and errors[0] and errors[0].code()


def check():
    settings = {"remote.storage.request.timeout.ms": 3000}
    with Store() as store, three_nodes(store.settings() | settings, DISK_BYTES) as cluster:
        nodes = list(cluster)
        node = nodes[0]
        errors = []
        producer = Producer(client_config(node.bootstrap) | {"enable.idempotence": True, "message.timeout.ms": 0})

        def send(first, end):
            for number in range(first, end):
                producer.produce("events", large_value(number), on_delivery=lambda error, _: errors.append(error))

        node.create("events", *TIERED, "local.retention.ms=1000")
        node.create("local", "retention.ms=-1")
        node.create("probe")
        write(node.bootstrap, "local", range(1000))
        send(0, RECORDS_BEFORE)
        for each in nodes:
            each.await_evicted("events", RECORDS_BEFORE)
        stored = store.sizes()

        store.pause()
        with Reader(node.bootstrap, "events", large_value) as reader:
            send(RECORDS_BEFORE, RECORDS_BEFORE + RECORDS_DURING_HANG)
            assert producer.flush(60) == 0
            assert_local_traffic(node)
            node.await_problem("did not complete a put request")
            report("while the store hangs, writes and local reads continue")

            store.kill()
            send(RECORDS_BEFORE + RECORDS_DURING_HANG, RECORDS_IN_ALL)
            wait_for("full disks", lambda: sum(each.metric("highwater_disk_full") for each in nodes) >= 2, 120)
            rejections = (KafkaError.KAFKA_STORAGE_ERROR, KafkaError.NOT_ENOUGH_REPLICAS)
            wait_for("rejected write", lambda: rejection(node) in rejections)
            node.await_problem(f"cannot connect to 127.0.0.1:{store.port}")
            assert_readable(node.bootstrap, "local", 1000)
            assert reader.advance() == 0 and producer.flush(0) > 0
            assert all(each.first_local_offset("events") == RECORDS_BEFORE for each in nodes)
            report(f"the disks are full after {len(errors)} records; nothing is deleted, and local reads continue")

            store.start()
            assert producer.flush(180) == 0 and not any(errors), (len(errors), set(errors), node.health())
            reader.read_to(RECORDS_IN_ALL)

        await_in_sync(cluster)
        assert_local_traffic(node)
        assert store.sizes().keys() >= stored.keys()
        report("with the store back, the waiting producer and consumer finish")
