"""The changes of a SQL server, while the broker that holds their attempts restarts."""

import base64
import contextlib
import http.client
import json
import os
import socket
import unittest

from brokers import PASSWORD, TOPIC, AuditedBroker, replicas
from harness import Server, wait_for

STATEMENT = {"sql": "DROP CONNECTOR `slow`;"}


class SqlServer(Server):
    def __init__(self, brokers, connect_port):
        super().__init__()
        login = (brokers[0].dir / "root.properties").read_text()
        (self.dir / "sql.properties").write_text(
            f"{login}bootstrap.servers={','.join(broker.bootstrap for broker in brokers)}\n"
            f"listeners=http://127.0.0.1:{self.port}\nksql.connect.url=http://127.0.0.1:{connect_port}\n")

    def command(self):
        return [os.environ["HIGHWATER"], "sql", "serve", "sql.properties"]

    def send(self, body):
        """Returns the connection, without waiting for the response."""
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=60)
        credentials = base64.b64encode(f"root:{PASSWORD}".encode()).decode()
        headers = {"Authorization": f"Basic {credentials}", "Content-Type": "application/json"}
        connection.request("POST", "/ksql", json.dumps(body), headers)
        return connection


def holds_attempt(broker):
    stored = dict(json.loads(line) for line in (broker.data / ".audit").read_text().splitlines() if line.endswith("]"))
    return any(record and record["interface"] == "sql" for record in stored.values())


def outcomes(broker):
    return [record["outcome"] for record in broker.records("--resource slow")]


class LostHolder(unittest.TestCase):
    def test_a_change_has_one_record_although_its_broker_is_lost(self):
        """A change began before any broker had its attempt, and one that had ended was also recorded as unknown."""
        first = self.enterContext(AuditedBroker())
        first.add_user("root", f"Write --topic {TOPIC}")
        brokers = [first, *(self.enterContext(AuditedBroker(node, first)) for node in (2, 3))]
        wait_for("three replicas", lambda: replicas(first) == (1, 2, 3))

        connect = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        connect.settimeout(60)
        server = self.enterContext(SqlServer(brokers, connect.getsockname()[1]))

        @contextlib.contextmanager
        def change():
            with contextlib.closing(server.send(STATEMENT)) as request, connect.accept()[0] as deletion:
                yield
                deletion.sendall(b"HTTP/1.1 204 No Content\r\n\r\n")
                self.assertEqual(request.getresponse().status, 200)

        with change():
            (holder,) = wait_for("the attempt", lambda: list(filter(holds_attempt, brokers)))
            holder.kill()

        other = next(broker for broker in brokers if broker is not holder)
        wait_for("the outcome", lambda: outcomes(other))

        # The service has stopped before the holder returns, so only the topic can tell.
        server.stop()
        holder.start()
        server.start()
        wait_for("the end of the attempt", lambda: not holds_attempt(holder), seconds=120)
        self.assertEqual(outcomes(holder), ["succeeded"])

        with change():
            (holder,) = wait_for("the attempt", lambda: list(filter(holds_attempt, brokers)))
        wait_for("its end", lambda: not holds_attempt(holder))
        holder.pause()
        with change():
            self.assertTrue(any(map(holds_attempt, brokers)))
        holder.resume()
