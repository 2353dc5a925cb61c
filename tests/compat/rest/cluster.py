"""The REST proxy and schema validation on three brokers: cluster.py HIGHWATER.

Every request goes to broker 1, and the topics have a partition on each broker, so most of the work is another broker's.
"""

import json
import subprocess
import sys
import time
import urllib.error
import urllib.request

from confluent_kafka import KafkaError, Producer
from local_cluster import LocalCluster

AUTHORIZER = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
JSON_RECORDS = "application/vnd.kafka.json.v2+json"
PARTITIONS = range(3)


def call(url, body=None, media_type="application/json"):
    """The status and the body of the response."""
    data = None if body is None else json.dumps(body).encode()
    try:
        with urllib.request.urlopen(urllib.request.Request(url, data, {"Content-Type": media_type}), timeout=60) as it:
            return it.status, json.load(it)
    except urllib.error.HTTPError as error:
        return error.code, json.load(error)


def is_written(url, topic, partition, value=1):
    status, body = call(f"{url}/topics/{topic}/partitions/{partition}", {"records": [{"value": value}]}, JSON_RECORDS)
    assert status in (200, 403), body
    return status == 200 and body["offsets"][0]["error_code"] is None


def eventually(condition):
    """Other brokers learn of a change a moment after the one that has acknowledged it."""
    deadline = time.monotonic() + 30
    while not condition():
        assert time.monotonic() < deadline, "timed out"


def acls_follow_the_caller(url, highwater):
    highwater("topic", "create", "guarded", "--partitions", "3")
    assert all(is_written(url, "guarded", partition) for partition in PARTITIONS)
    highwater("acl", "create", "--principal", "ANONYMOUS", "--operation", "Read", "--topic", "guarded")
    eventually(lambda: not any(is_written(url, "guarded", partition) for partition in PARTITIONS))
    for partition in PARTITIONS:
        status, records = call(f"{url}/topics/guarded/partitions/{partition}/records?count=1")
        assert (status, records[0]["value"]) == (200, 1), records


def quotas_follow_the_caller(url, highwater):
    """A quota lets a client use a second of it at once, and delays the request after one that has used more."""
    highwater("topic", "create", "limited", "--partitions", "3")
    highwater("quota", "set", "--user", "ANONYMOUS", "producer_byte_rate=100000")
    for partition in PARTITIONS:
        began = time.monotonic()
        assert all(is_written(url, "limited", partition, "x" * 100_000) for _ in range(5))
        assert time.monotonic() - began > 1.5, f"the leader of partition {partition} applies no quota"
    highwater("quota", "delete", "--user", "ANONYMOUS")


def a_new_schema_is_valid_everywhere_at_once(url, highwater, bootstrap):
    highwater("topic", "create", "typed", "--partitions", "3", "--config", "confluent.value.schema.validation=true")
    producer = Producer({"bootstrap.servers": bootstrap, "retries": 0, "linger.ms": 0})

    def errors(schema_id):
        found = []
        for partition in PARTITIONS:
            value = b"\0" + schema_id.to_bytes(4, "big")
            producer.produce("typed", value, partition=partition, on_delivery=lambda error, _: found.append(error))
        assert producer.flush(60) == 0
        return {error and error.code() for error in found}

    eventually(lambda: errors(1) == {KafkaError.INVALID_RECORD})
    for number in range(30):
        schema = json.dumps({"type": "record", "name": "R", "doc": str(number), "fields": []})
        status, body = call(f"{url}/subjects/typed-value/versions", {"schema": schema})
        assert status == 200, body
        assert errors(body["id"]) == {None}
        assert errors(body["id"] + 1) == {KafkaError.INVALID_RECORD}


def main(binary):
    settings = [f"authorizer.class.name={AUTHORIZER}", "allow.everyone.if.no.acl.found=true"]
    with LocalCluster(binary, settings=settings) as cluster:

        def highwater(*arguments):
            command = [binary, *arguments, "--bootstrap", cluster.bootstrap]
            subprocess.run(command, check=True, stdout=subprocess.DEVNULL)

        url = f"http://{cluster.status()[0]['http']}"
        acls_follow_the_caller(url, highwater)
        quotas_follow_the_caller(url, highwater)
        a_new_schema_is_valid_everywhere_at_once(url, highwater, cluster.bootstrap)


main(sys.argv[1])
