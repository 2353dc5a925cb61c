"""The servers of the suite. A check uses one name for a topic, its connector and its collection."""

import json
import subprocess
from urllib.parse import quote

from harness import wait_for
from servers import consume, produce

PASSWORD = "p@ss/hunter2"
PACKAGE = "com.mongodb.kafka.connect.sink"
STRINGS = "org.apache.kafka.connect.storage.StringConverter"


def ids(name):
    return {"document.id.strategy": f"{PACKAGE}.processor.id.strategy.{name}Strategy"}


def writes(name):
    return {"writemodel.strategy": f"{PACKAGE}.writemodel.strategy.{name}Strategy"}


def tolerant(name):
    return {"errors.tolerance": "all", "errors.deadletterqueue.topic.name": f"{name}-dead",
            "errors.deadletterqueue.topic.replication.factor": 1, "errors.deadletterqueue.context.headers.enable": True}


def create_certificates(home):
    """Creates ca.pem, server.pem and client.pem, and returns the server's flags."""
    for name in ("ca", "server", "client"):
        command = f"req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -subj /O={name} -keyout -"
        if name != "ca":
            command += " -CA ca.pem -addext basicConstraints=CA:FALSE -addext subjectAltName=IP:127.0.0.1"
        created = subprocess.run(["openssl", *command.split()], cwd=home, check=True, capture_output=True)
        (home / f"{name}.pem").write_bytes(created.stdout)
    return ["--tlsMode", "allowTLS", "--tlsCertificateKeyFile", home / "server.pem", "--tlsCAFile", home / "ca.pem"]


class Setting:
    def __init__(self, broker, worker, server):
        self.broker = broker
        self.worker = worker
        self.server = server
        server.client().admin.command("createUser", "root", pwd="secret", roles=["root"])
        self.client = server.client(username="root", password="secret", uuidRepresentation="standard")
        self.shop = self.client.shop
        self.shop.command("createUser", "sink", pwd=PASSWORD, roles=["readWrite", {"role": "readWrite", "db": "other"}])
        self.uri = f"mongodb://sink:{quote(PASSWORD, safe='')}@127.0.0.1:{server.port}/shop"

    def produce(self, name, records):
        def encode(data):
            return json.dumps(data) if isinstance(data, dict) else data
        produce(self.broker.bootstrap, name, [(encode(key), encode(value)) for key, value in records])

    def put(self, name, keys=None):
        usual = {"connector.class": "com.mongodb.kafka.connect.MongoSinkConnector", "topics": name, "database": "shop",
                 "connection.uri": self.uri, "key.converter": STRINGS, "value.converter": STRINGS,
                 "consumer.override.session.timeout.ms": 6000}
        self.worker.put(name, usual | (keys or {}))

    def sink(self, name, records, keys=None):
        """The collection's documents after a new connector has written the records."""
        self.produce(name, records)
        self.put(name, keys)
        self.wait_for_offset(name, len(records))
        return list(self.shop[name].find())

    def committed(self, name):
        offsets = self.worker.call("GET", f"/connectors/{name}/offsets")["offsets"]
        return sum(entry["offset"]["kafka_offset"] for entry in offsets)

    def wait_for_offset(self, name, offset):
        wait_for(lambda: f"offset {offset} in {self.worker.status(name)}", lambda: self.committed(name) == offset)

    def wait_for_status(self, name, text):
        wait_for(lambda: f"{text} in {self.worker.status(name)}", lambda: text in str(self.worker.status(name)))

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

    def check_dead_letters(self, name, causes):
        letters = consume(self.broker.bootstrap, f"{name}-dead")
        found = [dict(letter.headers())["__connect.errors.exception.message"].decode() for letter in letters]
        assert len(found) == len(causes), found
        for cause, message in zip(causes, found, strict=True):
            assert cause in message, (cause, message)

    def delete_connectors(self):
        for name in self.worker.call("GET", "/connectors"):
            self.worker.call("DELETE", f"/connectors/{name}")
