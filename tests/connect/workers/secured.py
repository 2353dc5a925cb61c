"""secured.py BOOTSTRAP FOLDER, for the broker and the folder of `secure_start`. The worker runs as alice."""

import os
import subprocess
import sys
from pathlib import Path

import requests
from denied import denied_requests_change_nothing
from harness import wait_for
from servers import Worker

BOOTSTRAP, FOLDER = sys.argv[1], Path(sys.argv[2])
HIGHWATER, CA = os.environ["HIGHWATER"], os.environ["CLIENT_CA"]
CLIENT = dict(line.split("=", 1) for line in Path(os.environ["JAVA_CONFIG"]).read_text().splitlines())
ALICE = ("alice", os.environ["CLIENT_PASSWORD"])
SOURCE = {"connector.class": "FileStreamSource", "file": "in.txt", "topic": "orders"}
SINK = {"connector.class": "FileStreamSink", "file": "out.txt", "topics": "orders"}


class HttpsWorker(Worker):
    def __init__(self):
        super().__init__(BOOTSTRAP, CLIENT | {"listeners.https.ssl.keystore.location": FOLDER / "broker.pem"})
        self.url = f"https://{self.id}"

    def command(self):
        return [*super().command(), "--set", f"listeners={self.url}"]

    def request(self, method, path, body=None, auth=ALICE, **options):
        return requests.request(method, self.url + path, json=body, auth=auth, verify=CA, timeout=120, **options)

    def code(self, auth, path, body=None):
        return self.request("PUT" if body else "GET", path, body, auth).status_code


def as_root(*arguments, stdin=""):
    command = [HIGHWATER, *arguments, "-b", BOOTSTRAP, "--config", FOLDER / "root.properties"]
    return subprocess.check_output(command, input=stdin, text=True).strip()


def grant(operation, *resource):
    as_root("acl", "create", "--principal", "bob", "--operation", operation, *resource)


def callers_need_credentials(worker):
    for auth in (None, ("alice", "not-her-password"), ("nobody", ALICE[1])):
        assert [worker.code(auth, path) for path in ("/", "/connectors", "/metrics")] == [401] * 3, auth
    assert worker.request("GET", "/", auth=None, headers={"Authorization": "Bearer a.b.c"}).status_code == 401
    assert [worker.code(None, path) for path in ("/ready", "/health")] == [200, 200]
    assert "highwater_connect_ready 1" in worker.request("GET", "/metrics").text
    command = [HIGHWATER, "connect", "list", "--url", worker.url, "--config", os.environ["JAVA_CONFIG"]]
    assert subprocess.check_output(command, text=True).startswith("NAME")


def callers_need_their_own_permissions(worker, bob):
    def put(config):
        return worker.code(bob, f"/connectors/{config['connector.class']}/config", config)
    assert [worker.code(bob, path) for path in ("/", "/connectors", "/metrics")] == [200, 403, 403]
    grant("describe-configs", "--cluster")
    grant("read", "--topic", "orders")
    wait_for("permission to list", lambda: worker.code(bob, "/connectors") == 200)
    assert put(SINK) == 403
    grant("alter-configs", "--cluster")
    wait_for("permission to create", lambda: put(SINK) == 201)
    with_group = SINK | {"consumer.override.group.id": "billing"}
    for config in (SINK | {"topics": "orders,salaries"}, with_group,
                   SINK | {"errors.deadletterqueue.topic.name": "rejected"}, SOURCE):
        assert put(config) == 403, config
    # In another user's connector, nothing would limit a pattern to bob's topics.
    worker.put("of-alice", SINK | {"file": "of-alice.txt"})
    assert worker.code(bob, "/connectors/of-alice/config", SINK | {"topics": "", "topics.regex": "o.*"}) == 403
    worker.call("DELETE", "/connectors/of-alice")
    grant("read", "--group", "billing")
    grant("write", "--topic", "*")
    wait_for("permission for the group", lambda: put(with_group) == 200)
    wait_for("permission for a source", lambda: put(SOURCE) == 201)
    (worker.dir / "in.txt").write_text("over TLS\n")
    output = worker.dir / "out.txt"
    wait_for("line in the sink's file", lambda: output.exists() and output.read_text() == "over TLS\n")
    as_root("user", "delete", "bob")
    wait_for("rejection of a deleted user", lambda: worker.code(bob, "/connectors") == 401)


def no_listener_is_open_on_a_secured_cluster():
    keys = ["security.protocol=SSL", f"ssl.ca.location={CA}", "listeners=http://127.0.0.1:0",
            "unsafe.allow.unauthenticated.rest=true"]
    done = subprocess.run([HIGHWATER, "connect", "run", "-b", BOOTSTRAP, *(f"--set={key}" for key in keys)],
                          capture_output=True, text=True, timeout=60)
    assert done.returncode == 2 and "the cluster is secured" in done.stderr, done


def a_standalone_worker_runs_its_files_without_a_configuration_topic():
    password = as_root("user", "create", "carol")
    for resource in (["--topic", "solo-offset"], ["--topic", "solo"], ["--transactional-id", "*"]):
        as_root("acl", "create", "--principal", "carol", "--operation", "all", *resource)
    login = CLIENT["sasl.jaas.config"].replace(ALICE[1], password).replace("alice", "carol")

    class StandaloneWorker(Worker):
        def command(self):
            return [*super().command(), "solo.properties"]

    worker = StandaloneWorker(BOOTSTRAP, CLIENT | {"sasl.jaas.config": login, "group.id": None}, "solo")
    (worker.dir / "solo.properties").write_text("connector.class=FileStreamSource\nfile=in.txt\ntopic=solo\n")
    (worker.dir / "in.txt").write_text("alone\n")
    with worker:
        assert "changes over REST are rejected" in worker.log()
        wait_for("topic", lambda: "solo" in as_root("topic", "list").split())
        wait_for("line", lambda: "alone" in as_root("consume", "solo", "--from", "earliest", "--exit-at-end"))


def main():
    no_listener_is_open_on_a_secured_cluster()
    a_standalone_worker_runs_its_files_without_a_configuration_topic()
    bob = ("bob", as_root("user", "create", "bob"))
    with HttpsWorker() as worker:
        callers_need_credentials(worker)
        callers_need_their_own_permissions(worker, bob)
        denied_requests_change_nothing(worker, as_root)
        assert worker.stop() == 0
        log = worker.log()
        assert "HTTP authentication failed" in log
        assert not any(secret in log for secret in (ALICE[1], bob[1], "not-her-password", "a.b.c"))
    print("callers over HTTPS needed their Kafka credentials and their own permissions")


if __name__ == "__main__":
    main()
