"""Datagen and Confluent's Filter through a worker."""

import io
import json
import re

import fastavro
import requests
from harness import Broker
from servers import Worker, consume, wait_for_messages

DATAGEN = {"connector.class": "io.confluent.kafka.connect.datagen.DatagenConnector", "max.interval": 0,
           "random.seed": 7, "key.converter": "org.apache.kafka.connect.storage.StringConverter"}
FILTER = "io.confluent.connect.transforms.Filter"
SCHEMA = json.dumps({"type": "record", "name": "Reading", "fields": [
    {"name": "n", "type": {"type": "long", "arg.properties": {"iteration": {"start": 0}}}},
    {"name": "site", "type": {"type": "string", "arg.properties": {"regex": "[a-d][0-9]"}}}]})


def start(worker: Worker, name: str, keys: dict) -> None:
    worker.put(name, DATAGEN | {"kafka.topic": name} | keys)


def readings(broker: Broker, topic: str, count: int) -> list:
    messages = wait_for_messages(broker.bootstrap, topic, count)
    return sorted((json.loads(message.value())["payload"] for message in messages), key=lambda row: row["n"])


def a_quickstart_is_readable_as_avro(broker: Broker, worker: Worker) -> None:
    start(worker, "users", {"quickstart": "Users", "iterations": 10, "tasks.max": 2,
                            "value.converter": "io.confluent.connect.avro.AvroConverter",
                            "value.converter.schema.registry.url": broker.registry})
    messages = wait_for_messages(broker.bootstrap, "users", 20)
    schema = requests.get(f"{broker.registry}/subjects/users-value/versions/1/schema", timeout=30).json()
    assert [field["name"] for field in schema["fields"]] == ["registertime", "userid", "regionid", "gender"]

    assert len({message.value() for message in messages}) == 20
    for message in messages:
        user = fastavro.schemaless_reader(io.BytesIO(message.value()[5:]), schema)
        assert user["userid"] == message.key().decode()


def filters_select_by_key_and_value(broker: Broker, worker: Worker) -> None:
    keys = {"schema.string": SCHEMA, "iterations": 200}
    start(worker, "all", keys)
    start(worker, "some", keys | {
        "transforms": "key,early,site", "transforms.key.type": "ValueToKey", "transforms.key.fields": "n",
        "transforms.early.type": f"{FILTER}$Key", "transforms.early.filter.type": "exclude",
        "transforms.early.filter.condition": "$[?(@.n < 50 || @.site)]",
        "transforms.site.type": f"{FILTER}$Value", "transforms.site.filter.type": "include",
        "transforms.site.filter.condition": "$[?(@.site =~ /[ab]./)]"})
    expected = [row for row in readings(broker, "all", 200) if row["n"] >= 50 and re.match("[ab]", row["site"])]
    assert readings(broker, "some", len(expected)) == expected


def a_killed_task_continues_its_sequence(broker: Broker, worker: Worker) -> None:
    (worker.dir / "reading.avsc").write_text("// Java's parser allows comments.\n" + SCHEMA)
    keys = {"schema.filename": "reading.avsc", "iterations": 300}
    start(worker, "whole", keys)
    expected = readings(broker, "whole", 300)
    assert [row["n"] for row in expected] == list(range(300))

    start(worker, "killed", keys | {"max.interval": 50})
    wait_for_messages(broker.bootstrap, "killed", 1)
    worker.kill()
    assert len(consume(broker.bootstrap, "killed")) < 300
    worker.start()
    assert readings(broker, "killed", 300) == expected
    assert readings(broker, "whole", 300) == expected


def rejections_name_a_remedy(broker: Broker, worker: Worker) -> None:
    cases = [
        ({"quickstart": "absent"}, "pageviews"),
        ({"quickstart": "", "schema.filename": str(broker.dir / "a.avsc")}, "connect.allowed.paths"),
        ({"connector.class": "io.debezium.connector.sqlserver.SqlServerConnector"}, "needs Java's connector"),
        ({"connector.class": "io.confluent.connect.sftp.SftpCsvSourceConnector"}, "SpoolDirCsvSourceConnector"),
        ({"connector.class": "io.confluent.connect.replicator.ReplicatorSourceConnector"}, "MirrorSourceConnector"),
        ({"connector.class": "io.confluent.connect.gcs.GcsSinkConnector"}, "S3SinkConnector"),
        ({"transforms": "a", "transforms.a.type": "io.debezium.transforms.Filter"}, f"{FILTER}$Value"),
        ({"value.converter": "io.apicurio.registry.utils.converter.AvroConverter"}, "io.confluent.connect.avro"),
    ]
    for keys, expected in cases:
        config = DATAGEN | {"kafka.topic": "rejected", "quickstart": "users"} | keys
        response = worker.request("PUT", "/connectors/rejected/config", config)
        assert response.status_code == 400 and expected in response.text, response.text


def main() -> None:
    with Broker() as broker, Worker(broker.bootstrap) as worker:
        for test in (a_quickstart_is_readable_as_avro, filters_select_by_key_and_value, rejections_name_a_remedy,
                     a_killed_task_continues_its_sequence):
            test(broker, worker)
            print(f"ok {test.__name__}", flush=True)


if __name__ == "__main__":
    main()
