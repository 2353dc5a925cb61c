"""Brokers with authentication on loopback, and their clients. `root` is a super user."""

import base64
import http.client
import json
import shlex
import socket
import struct

from harness import SaslBroker, wait_for

TOPIC = "__highwater_audit"
# The address from which HTTP and raw clients connect. It differs from the brokers' own.
CALLER = "127.0.0.7"
PASSWORD = "secret-of-everybody"


class AuditedBroker(SaslBroker):
    """The first node of a cluster, or one that joins `first`. The users' files are in the first node's folder."""

    start_seconds = 60
    command_seconds = 90

    def __init__(self, node=1, first=None):
        super().__init__()
        self.first = first or self
        self.settings |= {
            "node.id": node,
            "listeners": f"CLIENT://{self.bootstrap},INTERNAL://{self.internal}",
            "listener.security.protocol.map": "CLIENT:SASL_PLAINTEXT,INTERNAL:PLAINTEXT",
            "unsafe.allow.unauthenticated.nodes": "true",
            "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512",
            "super.users": "User:root",
            "delegation.token.secret.key": PASSWORD * 2,
            "num.shards": 1,
            "offsets.topic.num.partitions": 1,
            "transaction.state.log.num.partitions": 1,
        }
        if first:
            self.settings["controller.quorum.bootstrap.servers"] = first.internal

    @property
    def admin_file(self):
        return self.first.data / "admin.properties"

    def words(self, line, user):
        """The arguments that run a command as a user."""
        config = self.admin_file if user == "admin" else self.first.dir / f"{user}.properties"
        return [*shlex.split(line), "--bootstrap", self.bootstrap, "--command-config", config]

    def ask(self, line, user="root", fails=False):
        """The output of a command, or its error if it must fail."""
        done = self.run(*self.words(line, user), stdin="a\n", check=False)
        assert (done.returncode != 0) == fails, f"{line}: {done.stdout}{done.stderr}"
        return done.stderr if fails else done.stdout

    def add_user(self, name, *acls):
        (self.first.dir / "password").write_text(PASSWORD)
        (self.first.dir / f"{name}.properties").write_text(
            f"security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.username={name}\nsasl.password={PASSWORD}\n"
        )
        self.ask(f"user create {name} --password-file {self.first.dir}/password", "admin")
        for acl in acls:
            self.grant(name, acl)

    def request(self, method, path, body=None, user="root", password=PASSWORD):
        """The status and the JSON of a response."""
        credentials = base64.b64encode(f"{user}:{password}".encode()).decode()
        headers = {"Authorization": f"Basic {credentials}", "Content-Type": "application/json"}
        connection = http.client.HTTPConnection(self.http, timeout=60, source_address=(CALLER, 0))
        try:
            connection.request(method, path, None if body is None else json.dumps(body), headers)
            response = connection.getresponse()
            return response.status, json.loads(response.read() or "null")
        finally:
            connection.close()

    def records(self, flags=""):
        """The audit log, once this broker has written what it has."""
        wait_for("the audit topic", lambda: self.metric("highwater_audit_records_pending") == 0)
        return [json.loads(line) for line in self.ask(f"audit --json {flags}").split("\n")[:-1]]


def replicas(broker):
    """The replicas of the topic's partitions, if all are the same and in sync."""
    partitions = json.loads(broker.ask(f"topic describe {TOPIC} --json"))["partitions"]
    sets = {tuple(sorted(partition[key])) for partition in partitions for key in ("replicas", "isr")}
    return sets.pop() if len(sets) == 1 else None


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
