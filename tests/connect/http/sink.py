"""The HTTP sink through a worker."""

import json
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import NamedTuple

from harness import Broker, wait_for
from servers import Worker, produce, wait_for_messages

SCHEMA = {"type": "struct", "fields": [{"field": "n", "type": "int32"}]}


class Received(NamedTuple):
    path: str
    key: str
    body: str
    status: int
    at: float


class Endpoint(ThreadingHTTPServer):
    """Keeps its requests. `status_of` decides about a body."""

    def __init__(self):
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.requests = []
        self.status_of = lambda _: 200
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def received(self, path, status=200):
        return [request for request in self.requests if (request.path, request.status) == (path, status)]

    def numbers(self, path):
        return [json.loads(line)["n"] for request in self.received(path) for line in request.body.splitlines()]


class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"])).decode()
        status = self.server.status_of(body)
        key = self.headers["Idempotency-Key"]
        self.server.requests.append(Received(self.path, key, body, status, time.monotonic()))
        self.send_response(status)
        self.send_header("Retry-After", "1")
        self.send_header("Content-Length", "0")
        self.send_header("Connection", "close")
        self.end_headers()

    def log_message(self, *_):
        pass


def write(broker, topic, numbers):
    produce(broker.bootstrap, topic, [("k", json.dumps({"schema": SCHEMA, "payload": {"n": n}})) for n in numbers])


def pasted(endpoint, name):
    return {"connector.class": "io.aiven.kafka.connect.http.HttpSinkConnector", "topics.regex": f"{name}.*",
            "http.authorization.type": "none", "http.url": f"{endpoint.url}/{name}", "batching.enabled": True,
            "batch.max.size": 2, "tasks.max": "1", "key.converter": "org.apache.kafka.connect.storage.StringConverter",
            "value.converter": "org.apache.kafka.connect.json.JsonConverter"}


def a_topic_that_appears_later_is_sent(broker, worker, endpoint):
    write(broker, "shop.orders", range(3))
    worker.call("POST", "/connectors", {"name": "shop", "config": pasted(endpoint, "shop")})
    wait_for("the first topic", lambda: len(endpoint.numbers("/shop")) >= 3)
    write(broker, "other", [99])
    write(broker, "shop.returns", [3, 4])
    wait_for("the second topic", lambda: len(endpoint.numbers("/shop")) >= 5)
    assert [it.body for it in endpoint.received("/shop")] == ['{"n":0}\n{"n":1}\n', '{"n":2}\n', '{"n":3}\n{"n":4}\n']


def a_rejected_record_stops_the_task_until_it_is_tolerated(broker, worker, endpoint):
    endpoint.status_of = lambda body: 400 if '"n":3' in body else 200
    write(broker, "strict", range(6))
    worker.put("strict", pasted(endpoint, "strict"))
    wait_for("a restart", lambda: len(endpoint.received("/strict", 400)) >= 3)
    wait_for("the cause in the status", lambda: "400 Bad Request" in json.dumps(worker.status("strict")))
    assert endpoint.numbers("/strict") == [0, 1, 2]
    worker.call("PATCH", "/connectors/strict/config",
                {"errors.tolerance": "all", "errors.deadletterqueue.topic.name": "dead"})
    (letter,) = wait_for_messages(broker.bootstrap, "dead", 1)
    wait_for("the rest", lambda: 5 in endpoint.numbers("/strict"))
    assert endpoint.numbers("/strict") == [0, 1, 2, 4, 5] and json.loads(letter.value())["payload"] == {"n": 3}


def repetitions_after_a_crash_have_the_same_keys(broker, worker, endpoint):
    endpoint.status_of = lambda body: 429 if '"n":50' in body else 200
    write(broker, "busy", range(100))
    worker.put("busy", pasted(endpoint, "busy") | {"retry.backoff.ms": 1, "max.retries": 100,
                                                   "consumer.override.session.timeout.ms": 6000})
    first, second, *_ = wait_for("a retry", lambda: len(found := endpoint.received("/busy", 429)) >= 2 and found)
    assert second.at - first.at >= 1 and first.key == second.key
    worker.kill()
    endpoint.status_of = lambda _: 200
    worker.start()
    wait_for("the last record", lambda: 99 in endpoint.numbers("/busy"))
    accepted = endpoint.received("/busy")
    by_key = {request.key: request.body for request in accepted}
    assert len(accepted) > len(by_key) and first.key in by_key
    assert [json.loads(line)["n"] for body in by_key.values() for line in body.splitlines()] == list(range(100))


def main():
    with Broker() as broker, Worker(broker.bootstrap) as worker, Endpoint() as endpoint:
        for check in (a_topic_that_appears_later_is_sent, a_rejected_record_stops_the_task_until_it_is_tolerated,
                      repetitions_after_a_crash_have_the_same_keys):
            check(broker, worker, endpoint)
            print(f"http: {check.__name__} passed")


if __name__ == "__main__":
    main()
