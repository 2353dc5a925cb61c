"""Brokers with authentication on loopback, and their clients. `root` is a super user."""

import base64
import http.client
import json
import os
import shlex
import socket
import struct
import subprocess
import time
from pathlib import Path

from ports import free_ports

HIGHWATER = os.environ["HIGHWATER"]
TOPIC = "__highwater_audit"
# The address from which HTTP and raw clients connect. It differs from the brokers' own.
CALLER = "127.0.0.7"
PASSWORD = "secret-of-everybody"


def until(what, condition):
    deadline = time.monotonic() + 60
    while not (result := condition()):
        assert time.monotonic() < deadline, f"timed out waiting for {what}"
        time.sleep(0.1)
    return result


class Broker:
    def __init__(self, folder, node=1, first=None):
        self.folder = Path(folder)
        self.log = self.folder / f"{node}.log"
        self.port, self.internal_port, self.http_port, self.metrics_port = free_ports(4)
        self.process = None
        self.keys = {
            "node.id": node,
            "log.dirs": self.folder / str(node),
            "listeners": f"CLIENT://127.0.0.1:{self.port},INTERNAL://127.0.0.1:{self.internal_port}",
            "listener.security.protocol.map": "CLIENT:SASL_PLAINTEXT,INTERNAL:PLAINTEXT",
            "unsafe.allow.unauthenticated.nodes": "true",
            "http.listeners": f"127.0.0.1:{self.http_port}",
            "metrics.listener": f"127.0.0.1:{self.metrics_port}",
            "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512",
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users": "User:root",
            "delegation.token.secret.key": PASSWORD * 2,
            "num.shards": 1,
            "offsets.topic.num.partitions": 1,
            "transaction.state.log.num.partitions": 1,
        }
        if first:
            self.keys["controller.quorum.bootstrap.servers"] = f"127.0.0.1:{first.internal_port}"

    def start(self):
        flags = [f"--set={key}={value}" for key, value in self.keys.items()]
        with self.log.open("w") as log:
            self.process = subprocess.Popen([HIGHWATER, "serve", *flags], stderr=log)

        until("the broker", lambda: "serving on" in self.log.read_text() or self.process.poll() is not None)
        assert self.process.poll() is None, self.log.read_text()
        until("the administrator", (self.folder / "1/admin.properties").exists)

    def stop(self):
        self.process.terminate()
        assert self.process.wait() == 0

    def kill(self):
        self.process.kill()
        self.process.wait()

    def command(self, line, user):
        config = self.folder / ("1/admin.properties" if user == "admin" else f"{user}.properties")
        return [HIGHWATER, *shlex.split(line), "--bootstrap", f"127.0.0.1:{self.port}", "--command-config", config]

    def cli(self, line, user="root", fails=False):
        """The output of a command, or its error if it must fail."""
        done = subprocess.run(
            self.command(line, user), input="a\n", capture_output=True, text=True, timeout=90, check=False
        )
        assert (done.returncode != 0) == fails, f"{line}: {done.stdout}{done.stderr}"
        return done.stderr if fails else done.stdout

    def add_user(self, name, *acls):
        (self.folder / "password").write_text(PASSWORD)
        (self.folder / f"{name}.properties").write_text(
            f"security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.username={name}\nsasl.password={PASSWORD}\n"
        )
        self.cli(f"user create {name} --password-file {self.folder}/password", "admin")
        for acl in acls:
            self.cli(f"acl create --principal {name} --operation {acl}", "admin")

    def http(self, method, path, body=None, user="root", password=PASSWORD):
        """The status and the JSON of a response."""
        credentials = base64.b64encode(f"{user}:{password}".encode()).decode()
        headers = {"Authorization": f"Basic {credentials}", "Content-Type": "application/json"}
        connection = http.client.HTTPConnection("127.0.0.1", self.http_port, timeout=60, source_address=(CALLER, 0))
        try:
            connection.request(method, path, None if body is None else json.dumps(body), headers)
            response = connection.getresponse()
            return response.status, json.loads(response.read() or "null")
        finally:
            connection.close()

    def metric(self, name):
        connection = http.client.HTTPConnection("127.0.0.1", self.metrics_port, timeout=60)
        connection.request("GET", "/metrics")
        lines = connection.getresponse().read().decode().splitlines()
        connection.close()
        return next(float(line.split()[1]) for line in lines if line.startswith(name))

    def records(self, flags=""):
        """The audit log, once this broker has written what it has."""
        until("the audit topic", lambda: self.metric("highwater_audit_records_pending") == 0)
        return [json.loads(line) for line in self.cli(f"audit --json {flags}").split("\n")[:-1]]


def string(text):
    return struct.pack(">h", len(text.encode())) + text.encode()


def array(items):
    return struct.pack(">i", len(items)) + b"".join(items)


class Connection:
    """Sends requests that no command sends. Its client id imitates the console's."""

    def __init__(self, broker, user, password=PASSWORD):
        self.socket = socket.create_connection(("127.0.0.1", broker.port), 60, (CALLER, 0))
        self.reader = self.socket.makefile("rb")
        self.call(17, 1, string("PLAIN"))
        message = f"\0{user}\0{password}".encode()
        self.call(36, 0, struct.pack(">i", len(message)) + message)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.reader.close()
        self.socket.close()

    def send(self, api, version, body):
        frame = struct.pack(">hhi", api, version, 0) + string("console") + body
        self.socket.sendall(struct.pack(">i", len(frame)) + frame)

    def call(self, api, version, body):
        self.send(api, version, body)
        return self.reader.read(int.from_bytes(self.reader.read(4), "big"))[4:]

    def describe(self, *topics, create=False):
        self.call(3, 4, array([string(topic) for topic in topics]) + bytes([create]))

    def commit(self, group, topic, offset):
        """Commits from outside the group, and returns whether that has succeeded."""
        topics = array([string(topic) + array([struct.pack(">iq", 0, offset) + string("")])])
        return self.call(8, 5, string(group) + struct.pack(">i", -1) + string("") + topics)[-2:] == b"\0\0"

    def begin_transaction(self, name, topic):
        """Returns whether the coordinator was ready."""
        self.call(10, 1, string(name) + b"\1")
        producer = self.call(22, 0, string(name) + struct.pack(">i", 600_000))[6:]
        topics = array([string(topic) + array([bytes(4)])])
        return self.call(24, 0, string(name) + producer + topics)[-2:] == b"\0\0"

    def report(self, record):
        """The error code of ReportAudit, for a record of 127 to 16,382 bytes."""
        text = json.dumps(record).encode()
        high, low = divmod(len(text) + 1, 128)
        response = self.call(10008, 0, bytes([0, 2, low | 128, high]) + text + b"\0")
        return int.from_bytes(response[1:3], "big")
