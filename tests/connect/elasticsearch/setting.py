"""The servers of the suite, and what the tests do with them."""

import json
from dataclasses import dataclass

from confluent_kafka.admin import AdminClient, NewTopic
from databases import SearchServer
from harness import Broker, wait_for
from servers import Worker, produce, wait_for_messages


@dataclass
class Setting:
    """A connector has the name of its topic."""

    broker: Broker
    worker: Worker
    search: SearchServer

    def create_topic(self, name, partitions=1, *, again=False):
        admin = AdminClient({"bootstrap.servers": self.broker.bootstrap})
        if again:
            admin.delete_topics([name])[name].result()
        admin.create_topics([NewTopic(name, partitions)])[name].result()

    def write(self, topic, records):
        encoded = [(key, None if value is None else json.dumps(value)) for key, value in records]
        produce(self.broker.bootstrap, topic, encoded)

    def start(self, name, keys=None):
        usual = {"connector.class": "io.confluent.connect.elasticsearch.ElasticsearchSinkConnector", "topics": name,
                 "connection.url": self.search.url, "type.name": "_doc", "value.converter.schemas.enable": False,
                 "key.converter": "org.apache.kafka.connect.storage.StringConverter",
                 "value.converter": "org.apache.kafka.connect.json.JsonConverter"}
        self.worker.put(name, usual | (keys or {}))

    def wait_for_commit(self, name, count):
        def committed():
            offsets = self.worker.call("GET", f"/connectors/{name}/offsets")["offsets"]
            return sum(entry["offset"]["kafka_offset"] for entry in offsets)
        wait_for(lambda: f"{count} committed records in {self.worker.status(name)}", lambda: committed() == count, 90)

    def expect(self, name, count, documents, index=None):
        self.wait_for_commit(name, count)
        found = self.search.documents(index or name)
        assert found == documents, found

    def wait_for_status(self, name, text):
        wait_for(lambda: f"{text} in {self.worker.status(name)}", lambda: text in json.dumps(self.worker.status(name)))

    def lasting_warnings(self, name: str) -> list[str]:
        status = self.worker.status(name)
        warnings = [warning for job in [status["connector"], *status["tasks"]] for warning in job.get("warnings", [])]
        return [warning["message"] for warning in warnings if warning.get("until") == "acknowledged"]

    def wait_for_lasting(self, name: str, text: str) -> None:
        wait_for(lambda: f"a lasting {text} in {self.worker.status(name)}",
                 lambda: text in str(self.lasting_warnings(name)))

    def stop(self, name: str) -> None:
        self.worker.call("PUT", f"/connectors/{name}/stop")
        wait_for("the stop", lambda: not self.worker.status(name)["tasks"])

    def replay(self, name):
        self.stop(name)
        wait_for("the reset", lambda: self.worker.request("DELETE", f"/connectors/{name}/offsets").ok)
        self.worker.call("PUT", f"/connectors/{name}/resume")

    def dead_keys(self, name, count):
        return {letter.key() for letter in wait_for_messages(self.broker.bootstrap, f"{name}.dead", count)}


def tolerant(name):
    return {"errors.tolerance": "all", "errors.deadletterqueue.topic.name": f"{name}.dead"}
