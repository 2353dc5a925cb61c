"""The REST proxy and schema validation on three brokers: cluster.py HIGHWATER.

Every request goes to broker 1, and the topics have a partition on each broker, so most of the work is another broker's.
"""

import json
import sys
import time
import urllib.error
import urllib.request

from confluent_kafka import KafkaError, Producer
from harness import AUTHORIZER, Cluster, wait_for

JSON_RECORDS = "application/vnd.kafka.json.v2+json"
PARTITIONS = range(3)
# Other brokers learn of a change a moment after the one that has acknowledged it.
PROPAGATION_S = 30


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


def acls_follow_the_caller(url, cluster):
    cluster.run("topic", "create", "guarded", "--partitions", "3")
    assert all(is_written(url, "guarded", partition) for partition in PARTITIONS)
    cluster.run("acl", "create", "--principal", "ANONYMOUS", "--operation", "Read", "--topic", "guarded")
    wait_for("the ACL", lambda: not any(is_written(url, "guarded", partition) for partition in PARTITIONS),
             PROPAGATION_S)
    for partition in PARTITIONS:
        status, records = call(f"{url}/topics/guarded/partitions/{partition}/records?count=1")
        assert (status, records[0]["value"]) == (200, 1), records


def quotas_follow_the_caller(url, cluster):
    """A quota lets a client use a second of it at once, and delays the request after one that has used more."""
    cluster.run("topic", "create", "limited", "--partitions", "3")
    cluster.run("quota", "set", "--user", "ANONYMOUS", "producer_byte_rate=100000")
    for partition in PARTITIONS:
        began = time.monotonic()
        assert all(is_written(url, "limited", partition, "x" * 100_000) for _ in range(5))
        assert time.monotonic() - began > 1.5, f"the leader of partition {partition} applies no quota"
    cluster.run("quota", "delete", "--user", "ANONYMOUS")


def a_new_schema_is_valid_everywhere_at_once(url, cluster):
    cluster.run("topic", "create", "typed", "--partitions", "3", "--config", "confluent.value.schema.validation=true")
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "retries": 0, "linger.ms": 0})

    def errors(schema_id):
        found = []
        for partition in PARTITIONS:
            value = b"\0" + schema_id.to_bytes(4, "big")
            producer.produce("typed", value, partition=partition, on_delivery=lambda error, _: found.append(error))
        assert producer.flush(60) == 0
        return {error and error.code() for error in found}

    wait_for("the validation", lambda: errors(1) == {KafkaError.INVALID_RECORD}, PROPAGATION_S)
    for number in range(30):
        schema = json.dumps({"type": "record", "name": "R", "doc": str(number), "fields": []})
        status, body = call(f"{url}/subjects/typed-value/versions", {"schema": schema})
        assert status == 200, body
        assert errors(body["id"]) == {None}
        assert errors(body["id"] + 1) == {KafkaError.INVALID_RECORD}


def main(binary):
    with Cluster(AUTHORIZER, "allow.everyone.if.no.acl.found=true", binary=binary) as cluster:
        url = cluster[1].registry
        acls_follow_the_caller(url, cluster)
        quotas_follow_the_caller(url, cluster)
        a_new_schema_is_valid_everywhere_at_once(url, cluster)


main(sys.argv[1])
