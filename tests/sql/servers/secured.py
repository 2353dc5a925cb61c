"""secured.py BOOTSTRAP FOLDER, for the broker and the folder of `secure_start`. The servers run as alice."""

import os
import signal
import socket
import ssl
import struct
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

import psycopg
from harness import wait_for
from postgres_wire import message
from sql_server import SqlServer, declare, shell

BOOTSTRAP, FOLDER = sys.argv[1], Path(sys.argv[2])
CA, ALICE = os.environ["CLIENT_CA"], ("alice", os.environ["CLIENT_PASSWORD"])
CLIENT = dict(line.split("=", 1) for line in Path(os.environ["JAVA_CONFIG"]).read_text().splitlines())
LOOKUP = "SELECT n FROM totals WHERE id IN ('a', 'b', 'c', 'd');"
SSL_REQUEST = message(b"", struct.pack("!hh", 1234, 5679))
PROTOCOL_VERSION = struct.pack("!hh", 3, 0)


def https_server():
    server = SqlServer(SimpleNamespace(bootstrap=BOOTSTRAP, registry="http://127.0.0.1:1"), scheme="https",
                       settings=CLIENT | {"listeners.https.ssl.keystore.location": FOLDER / "broker.pem"})
    server.http.verify, server.http.auth = CA, ALICE
    return server


def as_root(*arguments):
    command = [os.environ["HIGHWATER"], *arguments, "-b", BOOTSTRAP, "--config", FOLDER / "root.properties"]
    return subprocess.check_output(command, text=True).strip()


def grant(operation, topic):
    as_root("acl", "create", "--principal", "bob", "--operation", operation, "--topic", topic)


def callers_need_credentials(server):
    for auth in (lambda request: request, ("alice", "not-her-password"), ("nobody", ALICE[1])):
        codes = [server.get(path, auth=auth).status_code for path in ("/info", "/metrics", "/ready")]
        assert codes == [401, 401, 200] and server.post("/query", "SELECT 1;", auth=auth).status_code == 401
    tls = {"user": "alice", "password": ALICE[1], "sslmode": "verify-full", "sslrootcert": CA}
    with server.connect(**tls) as connection:
        assert connection.execute(LOOKUP).fetchall() == [(1,)] * 4
    with server.connect(dbname="highwater_pg", **tls) as connection:
        # Between the statements of a script, the server checks whether its client has left.
        connection.execute("SELECT 1; SELECT 2")
        assert connection.execute(LOOKUP).fetchall() == [(1,)] * 4
    for wrong, cause in (({"password": "not-her-password"}, "credentials"), ({"sslmode": "disable"}, "TLS")):
        try:
            server.connect(**tls | wrong)
            raise AssertionError(wrong)
        except psycopg.OperationalError as error:
            assert cause in str(error), error
    done = shell("--server", server.url, "-u", "alice", "--config", os.environ["JAVA_CONFIG"], "-o", "csv",
                 "-e", LOOKUP, env=os.environ | {"HIGHWATER_PASSWORD": ALICE[1]})
    assert done.stdout.split() == ["N", "1", "1", "1", "1"], done


def callers_need_their_own_permissions(server, bob):
    def succeeds(statement):
        response = server.post("/query-stream" if statement.startswith(("SELECT", "PRINT")) else "/ksql", statement,
                               auth=bob)
        return response.ok and "error_code" not in response.text
    copy, insert = "CREATE STREAM copies AS SELECT * FROM events;", "INSERT INTO events VALUES ('e', 1);"
    reads = ["SELECT * FROM events;", "PRINT events FROM BEGINNING LIMIT 1;"]
    never = ["INSERT INTO spare SELECT * FROM events;", "TERMINATE ALL;", "PAUSE ALL;", "DROP TABLE totals;",
             "DROP STREAM spare;", "ALTER STREAM spare ADD COLUMN x INT;",
             "CREATE STREAM copies AS SELECT * FROM ksql_processing_log;"]
    for statement in (*reads, LOOKUP, "SELECT * FROM events EMIT CHANGES;", copy, insert, *never):
        assert not succeeds(statement), statement
    grant("read", "events")
    wait_for("permission to read", lambda: all(map(succeeds, reads)))
    for statement in (LOOKUP, copy, insert, *never):
        assert not succeeds(statement), statement
    grant("read", "TOTALS")
    grant("write", "events")
    grant("all", "COPIES")
    for statement in (LOOKUP, copy, insert):
        wait_for(f"permission for {statement}", lambda statement=statement: succeeds(statement))
    # Bob has no permission on the progress topic.
    windows = "SELECT COUNT(*) FROM copies WINDOW TUMBLING (SIZE 1 DAY) GROUP BY id EMIT CHANGES LIMIT 1;"
    request = {"sql": windows, "properties": {"auto.offset.reset": "earliest"}}
    response = server.http.post(server.url + "/query-stream", json=request, auth=bob, timeout=60)
    assert response.text.split()[-1] == "[1]", response.text
    as_root("user", "delete", "bob")
    wait_for("rejection of a deleted user", lambda: not succeeds(LOOKUP))


def malformed_credentials_are_audited(server):
    response = server.get("/info", auth=lambda request: request, headers={"Authorization": "Basic no-base64!"})
    assert response.status_code == 401
    wait_for("the audit record", lambda: "the credentials are malformed" in server.log())


def rejection_code(server, user):
    """The SQLSTATE for a wrong password. libpq does not report the code of a failed connection."""
    with socket.create_connection(("127.0.0.1", server.postgres_port), 60) as plain:
        plain.sendall(SSL_REQUEST)
        assert plain.recv(1) == b"S"
        with ssl.create_default_context(cafile=CA).wrap_socket(plain, server_hostname="127.0.0.1") as tls:
            tls.sendall(message(b"", PROTOCOL_VERSION, "user", user, ""))
            assert tls.recv(9).startswith(b"R")

            tls.sendall(message(b"p", "not-her-password"))
            return tls.recv(4096).split(b"\0C")[1][:5].decode()


def an_outage_is_not_reported_as_a_wrong_password(server):
    assert rejection_code(server, "alice") == "28P01"
    broker = int(os.environ["BROKER_PID"])
    with server.connect(dbname="highwater_pg", autocommit=True, user="alice", password=ALICE[1]) as connection:
        os.kill(broker, signal.SIGSTOP)
        try:
            # This takes so long that the open connection's credentials are due for another check.
            assert rejection_code(server, "alice") == "57P03"
            try:
                connection.execute("SELECT 1")
                raise AssertionError("the credentials were not checked again")
            except psycopg.Error as error:
                assert error.sqlstate == "57P03", error.sqlstate
        finally:
            os.kill(broker, signal.SIGCONT)


def main():
    bob = ("bob", as_root("user", "create", "bob"))
    with https_server() as server, https_server() as other:
        server.run(declare("events", "id STRING KEY, n INT", 4) + declare("spare", "id STRING KEY, n INT") +
                   "CREATE TABLE totals AS SELECT id, COUNT(*) AS n FROM events GROUP BY id;" +
                   "".join(f"INSERT INTO events VALUES ('{key}', 1);" for key in "abcd"))
        other.wait_for_rows(LOOKUP, [[1]] * 4)
        callers_need_credentials(server)
        callers_need_their_own_permissions(server, bob)
        malformed_credentials_are_audited(server)
        shown = str(server.run("SHOW PROPERTIES;")) + server.log() + other.log()
        assert not any(secret in shown for secret in (ALICE[1], bob[1], "not-her-password"))
        an_outage_is_not_reported_as_a_wrong_password(server)
    print("callers over TLS needed their Kafka credentials and their own permissions")


if __name__ == "__main__":
    main()
