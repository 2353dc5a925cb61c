"""MirrorMaker 2's connectors as they are configured for managed clusters: three replicas, mutual TLS with JKS stores on
both sides, keys without a meaning here, and a space before a class name."""

import json
import os
import shutil
import signal
import struct

from confluent_kafka import Consumer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from harness import Cluster, free_ports, wait_for
from servers import Worker, produce, wait_for_messages

KAFKA, STORES = os.environ["KAFKA"], os.environ["STORES"]
PACKAGE = "org.apache.kafka.connect"


def stores(folder):
    return {"ssl.truststore.location": f"{folder}/truststore.jks", "ssl.truststore.password": "trustsecret",
            "ssl.keystore.location": f"{folder}/keystore.jks", "ssl.keystore.password": "storesecret",
            "ssl.key.password": "keysecret"}


def connectors(worker, target):
    common = {"clusters": "old,new", "source.cluster.alias": "old", "target.cluster.alias": "new",
              "source.cluster.bootstrap.servers": os.environ["SECURE_KAFKA"],
              "target.cluster.bootstrap.servers": target,
              "key.converter": f" {PACKAGE}.converters.ByteArrayConverter",
              "value.converter": f"{PACKAGE}.converters.ByteArrayConverter", "replication.factor": "3"}
    for side in ("source", "target"):
        keys = stores(worker.dir) | {"security.protocol": "SSL"}
        common |= {f"{side}.cluster.{key}": value for key, value in keys.items()}
    periodic = ("sync.topic.acls", "sync.topic.configs", "refresh.topics", "refresh.groups")
    source = {"name": "records", "connector.class": f"{PACKAGE}.mirror.MirrorSourceConnector", "tasks.max": "4",
              "topics": r"^Clicks[\w]*", "offset-syncs.topic.replication.factor": "3", "consumer.group.id": "mirror",
              "producer.enable.idempotence": "true"} | {f"{work}.interval.seconds": "20" for work in periodic}
    checkpoint = {"name": "checkpoints", "connector.class": f"{PACKAGE}.mirror.MirrorCheckpointConnector",
                  "tasks.max": "1", "checkpoints.topic.replication.factor": "3",
                  "emit.checkpoints.interval.seconds": "20"}
    return common | source, common | checkpoint


def records_and_checkpoints_arrive(node, worker, source, checkpoint):
    kafka = AdminClient({"bootstrap.servers": KAFKA})
    kafka.create_topics([NewTopic("Clicks_eu", 1)])["Clicks_eu"].result(60)
    records = [(b"\xff%d" % n, b"\x00%d" % n) for n in range(100)]
    produce(KAFKA, "Clicks_eu", records)
    consumer = Consumer({"bootstrap.servers": KAFKA, "group.id": "stats"})
    consumer.commit(offsets=[TopicPartition("Clicks_eu", 0, 42)], asynchronous=False)
    consumer.close()

    worker.put("records", source)
    worker.wait_for_tasks("records", count=4)
    assert [(it.key(), it.value()) for it in wait_for_messages(node.bootstrap, "old.Clicks_eu", 100)] == records
    worker.put("checkpoints", checkpoint)
    (found,) = wait_for_messages(node.bootstrap, "old.checkpoints.internal", 1)
    assert found.key() == b"\0\x05stats\0\x0dold.Clicks_eu\0\0\0\0"
    assert found.value() == struct.pack(">hqqh", 0, 42, 42, 0)
    highwater = AdminClient({"bootstrap.servers": node.bootstrap})
    topics = highwater.list_topics(timeout=30).topics
    for topic in ("old.Clicks_eu", "old.checkpoints.internal", "mm2-offset-syncs.old.internal"):
        assert len(topics[topic].partitions[0].replicas) == 3, topic


def mistakes_are_named_in_the_status(worker, source):
    (closed,) = free_ports(1)
    mistakes = [({"source.cluster.ssl.keystore.password": "mistaken"}, "password"),
                ({"source.cluster.bootstrap.servers": f"127.0.0.1:{closed}"}, "Check that the brokers run"),
                ({"target.cluster.bootstrap.servers": os.environ["SECURE_KAFKA"]}, "is not the workers' cluster")]
    for number, (keys, _) in enumerate(mistakes):
        worker.put(f"bad{number}", source | keys | {"name": f"bad{number}", "tasks.max": "1"})
    for number, (_, cause) in enumerate(mistakes):
        wait_for(lambda name=f"bad{number}": f"cause in {worker.status(name)}",
                 lambda name=f"bad{number}", cause=cause: cause in json.dumps(worker.status(name)))


def a_source_that_goes_away_is_named_in_the_status(worker):
    os.kill(int(os.environ["SOURCE_PID"]), signal.SIGKILL)
    wait_for(lambda: f"cause in {worker.status('records')}",
             lambda: "source cluster" in json.dumps(worker.status("records")), 90)


def main():
    tls = [f"{key}={value}" for key, value in stores(STORES).items()]
    cluster = Cluster(*tls, "ssl.client.auth=required", "http.listeners=", "metrics.listener=")
    secure_addresses = [broker.add_listener("SSL") for broker in cluster]
    with cluster, Worker(cluster[1].bootstrap) as worker:
        for store in ("keystore.jks", "truststore.jks"):
            shutil.copy(f"{STORES}/{store}", worker.dir)
        source, checkpoint = connectors(worker, secure_addresses[0])
        records_and_checkpoints_arrive(cluster[1], worker, source, checkpoint)
        mistakes_are_named_in_the_status(worker, source)
        a_source_that_goes_away_is_named_in_the_status(worker)
    print("mirror: the pasted configurations run with TLS and JKS stores")


if __name__ == "__main__":
    main()
