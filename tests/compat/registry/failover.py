"""Three brokers with a writer on each, while one after the other is killed: failover.py HIGHWATER KILLS.

No id may be given twice, every acknowledged schema must be on every broker, and a writer must read its own write
through another broker at once.
"""

import itertools
import json
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from confluent_kafka.schema_registry import Schema, SchemaRegistryClient
from confluent_kafka.schema_registry.error import SchemaRegistryError
from harness import Cluster, wait_for

BROKERS = [1, 2, 3]
WRITES_PER_PHASE = 10
DEADLINE_S = 90
POLL_S = 0.05


def connect(cluster):
    """A client with an empty cache for each broker."""
    config = {"max.retries": 0, "timeout": 30}
    return {broker: SchemaRegistryClient(config | {"url": cluster[broker].registry}) for broker in BROKERS}


def when_available(call, *arguments):
    """Repeats a call while the broker is down or answers 5xx. Any other error is a failure."""
    results = []
    errors = []

    def has_succeeded():
        try:
            results.append(call(*arguments))
        except Exception as error:
            if isinstance(error, SchemaRegistryError) and error.http_status_code < 500:
                raise
            errors.append(error)
        return results

    return wait_for(lambda: f"a response other than {errors[-1]!r}", has_succeeded, DEADLINE_S, POLL_S)[0]


def write(broker, clients, acknowledged, stop):
    """Registers new schemas in the subjects that all writers share."""
    for number in itertools.count():
        if stop.is_set():
            return
        subject = f"shared-{number // 10}-value"
        record = {"type": "record", "name": "R", "doc": f"{broker}/{number}", "fields": []}
        schema = Schema(json.dumps(record), "AVRO")
        schema_id = when_available(lambda *request: clients[broker].register_schema(*request), subject, schema)
        acknowledged.append((schema_id, subject, record))
        try:
            assert clients[broker % len(BROKERS) + 1].lookup_schema(subject, schema).schema_id == schema_id
        except SchemaRegistryError as error:
            assert error.http_status_code >= 500, f"broker {broker}'s write is missing on its neighbour: {error}"
        except AssertionError:
            raise
        except Exception:
            pass  # The neighbour is down.
        time.sleep(0.02)


def await_writes(writers, acknowledged, brokers):
    wanted = {broker: len(acknowledged[broker]) + WRITES_PER_PHASE for broker in brokers}

    def has_enough():
        for writer in writers:
            assert not writer.done(), writer.result()
        return all(len(acknowledged[broker]) >= count for broker, count in wanted.items())

    wait_for(f"writes on the brokers {brokers}", has_enough, WRITES_PER_PHASE * DEADLINE_S, POLL_S)


def verify(client, acknowledged):
    for schema_id, subject, record in acknowledged:
        assert json.loads(when_available(client.get_schema, schema_id).schema_str) == record, schema_id
        assert [version.subject for version in when_available(client.get_schema_versions, schema_id)] == [subject]
    versions = sum(len(client.get_versions(subject)) for subject in client.get_subjects())
    assert versions == len(acknowledged), f"{versions} versions for {len(acknowledged)} registrations"


def main(binary, kills):
    with Cluster(binary=binary) as cluster, ThreadPoolExecutor(len(BROKERS)) as pool:
        clients = connect(cluster)
        acknowledged, stop = {broker: [] for broker in BROKERS}, threading.Event()
        writers = [pool.submit(write, broker, clients, acknowledged[broker], stop) for broker in BROKERS]
        try:
            # Every broker takes its turn, so the leader of _schemas is among the victims.
            for victim in itertools.islice(itertools.cycle(BROKERS), kills):
                await_writes(writers, acknowledged, BROKERS)
                cluster.kill(victim)
                await_writes(writers, acknowledged, set(BROKERS) - {victim})
                cluster.start(victim)
                clients.update(connect(cluster))
            await_writes(writers, acknowledged, BROKERS)
        finally:
            stop.set()
        for writer in writers:
            writer.result()
        everything = [entry for entries in acknowledged.values() for entry in entries]
        assert len({schema_id for schema_id, _, _ in everything}) == len(everything), "an id was given twice"
        for client in connect(cluster).values():
            verify(client, everything)
        print(f"failover: {len(everything)} schemas with distinct ids on all brokers after {kills} kills")


main(sys.argv[1], int(sys.argv[2]))
