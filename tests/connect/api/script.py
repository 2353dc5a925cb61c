"""The script of requests. It does not know which worker it talks to, and records each response under a name."""

import json
from typing import NamedTuple
from urllib.parse import urlsplit

import requests
from harness import wait_for
from servers import produce, wait_for_messages

SOURCE_CLASS = "org.apache.kafka.connect.file.FileStreamSourceConnector"
SINK_CLASS = "org.apache.kafka.connect.file.FileStreamSinkConnector"
ROUTER_CLASS = "org.apache.kafka.connect.transforms.RegexRouter"
SOURCE = {"connector.class": SOURCE_CLASS, "file": "in.txt", "topic": "lines", "tasks.max": 1}
SINK = {"connector.class": SINK_CLASS, "file": "out.txt", "topics": "words",
        "value.converter": "org.apache.kafka.connect.storage.StringConverter"}
FILE = {"filename": "in.txt"}
PARTITION = {"kafka_topic": "words", "kafka_partition": 0}
VALIDATE = f"/connector-plugins/{SOURCE_CLASS}/config/validate"


class Response(NamedTuple):
    status: int
    content: dict


def without_tombstones(body):
    """Java lists the partitions before it reads its offsets topic to the end, so a deleted one may still be there."""
    return body | {"offsets": [entry for entry in body["offsets"] if entry["offset"] is not None]}


class Script:
    def __init__(self, broker, worker):
        self.broker, self.worker = broker, worker
        self.responses = {}

    def run(self):
        for part in (self.worker_and_plugins, self.validation, self.loggers, self.malformed_requests,
                     self.missing_connector, self.creation, self.changes, self.states, self.source_offsets,
                     self.sink_offsets, self.failure, self.names, self.deletion):
            part()
        return self.responses

    def send(self, name, request, body=None, select=None, media_type="application/json"):
        """Bytes are sent as they are. `select` picks the part of a successful response that is compared."""
        method, path = request.split(" ")
        data = body if body is None or isinstance(body, bytes) else json.dumps(body)

        def attempt():
            response = requests.request(method, self.worker.url + path, data=data, timeout=120,
                                        headers={"Content-Type": media_type} if data is not None else {})
            # Java rejects requests while its workers rebalance.
            is_early = response.status_code in (409, 500) and "rebalance" in response.text
            return not is_early and [response]
        (response,) = wait_for(f"response to {request}", attempt)
        content = {"body": response.json() if response.content else None}
        if select and response.ok:
            content["body"] = select(content["body"])
        if response.content:
            content["media type"] = response.headers.get("Content-Type")
        if "Location" in response.headers:
            content["location"] = urlsplit(response.headers["Location"]).path
        assert name not in self.responses, name
        self.responses[name] = Response(response.status_code, content)

    def wait(self, name, connector="RUNNING", tasks=("RUNNING",)):
        def is_reached():
            status = self.worker.status(name)
            return [it.get("state") for it in [status.get("connector", {}), *status.get("tasks", [])]] == [
                connector, *tasks]
        wait_for(lambda: f"{connector} {tasks} in {self.worker.status(name)}", is_reached)

    def wait_for_offset(self, name, field, value):
        def offsets():
            return self.worker.request("GET", f"/connectors/{name}/offsets").json().get("offsets", [])
        wait_for(lambda: f"{value} in {offsets()}", lambda: [it["offset"][field] for it in offsets()] == [value])

    def wait_for_lines(self, lines):
        file = self.worker.dir / "out.txt"
        wait_for(lambda: f"{lines} in {file.read_text()!r}", lambda: file.read_text().split() == lines.split())

    def worker_and_plugins(self):
        def classes(*names):
            return lambda plugins: {it["class"]: it for it in plugins if it["class"].endswith(names)}

        def keys(*names):
            return lambda definitions: {it["name"]: it for it in definitions if it["name"] in names}
        some = classes("FileStreamSourceConnector", "FileStreamSinkConnector", "MirrorSourceConnector", "Cast$Value",
                       "RecordIsTombstone", "SimpleHeaderConverter")
        self.send("worker", "GET /")
        self.send("health", "GET /health")
        self.send("no connectors", "GET /connectors")
        self.send("no connectors, expanded", "GET /connectors?expand=status")
        self.send("connector classes", "GET /connector-plugins", select=some)
        self.send("all classes", "GET /connector-plugins?connectorsOnly=false", select=some)
        self.send("classes, with a slash", "GET /connector-plugins/", select=some)
        self.send("keys of a connector", f"GET /connector-plugins/{SOURCE_CLASS}/config",
                  select=keys("topic", "batch.size"))
        self.send("keys by a short name", "GET /connector-plugins/FileStreamSink/config", select=keys("file"))
        self.send("keys of RegexRouter", f"GET /connector-plugins/{ROUTER_CLASS}/config",
                  select=keys("regex", "replacement"))
        self.send("keys of a converter", "GET /connector-plugins/org.apache.kafka.connect.json.JsonConverter/config",
                  select=keys("schemas.enable"))
        self.send("keys of an unknown class", "GET /connector-plugins/Nothing/config")

    def validation(self):
        def outcome(body):
            values = {it["value"]["name"]: it["value"] for it in body["configs"] if it["value"]}
            (topic,) = [it for it in body["configs"] if it["definition"] and it["definition"]["name"] == "topic"]
            return body | {"groups": "Common" in body["groups"], "configs": topic,
                           "invalid": sorted(name for name, value in values.items() if value["errors"])}
        valid = SOURCE | {"name": "checked"}
        router = {"transforms": "route", "transforms.route.type": ROUTER_CLASS}
        for name, config in {
            "valid": valid,
            "without a name": SOURCE,
            "without a required key": {key: value for key, value in valid.items() if key != "topic"},
            "with a word for a number": valid | {"batch.size": "many"},
            "with two errors": valid | {"tasks.max": 0, "errors.tolerance": "some"},
            "with an unknown converter": valid | {"value.converter": "Nothing"},
            "with an unknown transform": valid | router | {"transforms.route.type": "Nothing"},
            "of a router without a replacement": valid | router | {"transforms.route.regex": "a"},
            "without a class": {"name": "checked"},
            "of another class": SINK,
        }.items():
            self.send(f"validation {name}", f"PUT {VALIDATE}", config, outcome)
        self.send("validation by a short name", "PUT /connector-plugins/FileStreamSource/config/validate", valid,
                  outcome)
        self.send("validation of an unknown class", "PUT /connector-plugins/Nothing/config/validate",
                  {"connector.class": "Nothing"})

    def loggers(self):
        self.send("loggers", "GET /admin/loggers", select=lambda loggers: sorted(loggers.popitem()[1]))
        self.send("unknown logger", "GET /admin/loggers/nothing")
        self.send("new level", "PUT /admin/loggers/orders", {"level": "DEBUG"})
        self.send("logger", "GET /admin/loggers/orders")
        self.send("level in lower case", "PUT /admin/loggers/orders", {"level": "warn"})
        self.send("level on all workers", "PUT /admin/loggers/orders?scope=cluster", {"level": "TRACE"})
        wait_for("the level", lambda: self.worker.call("GET", "/admin/loggers/orders")["level"] == "TRACE")
        self.send("unknown log level", "PUT /admin/loggers/orders", {"level": "LOUD"})
        self.send("no level", "PUT /admin/loggers/orders", {})

    def malformed_requests(self):
        self.send("unknown path", "GET /nothing")
        self.send("unknown method", "DELETE /connectors")
        self.send("form instead of JSON", "POST /connectors", b"a=b", media_type="application/x-www-form-urlencoded")
        for name, body in {
            "broken JSON": b'{"name": ',
            "empty body": b"",
            "array as the body": [],
            "no name": {"config": SOURCE},
            "no config": {"name": "bad"},
            "two names": {"name": "bad", "config": SOURCE | {"name": "other"}},
            "control character in the name": {"name": "a\x01b", "config": SOURCE},
            "object as a value": {"name": "bad", "config": SOURCE | {"topic": {"a": 1}}},
            "unknown initial state": {"name": "bad", "config": SOURCE, "initial_state": "ASLEEP"},
            "no class": {"name": "bad", "config": {}},
            "unknown class": {"name": "bad", "config": {"connector.class": "Nothing"}},
            "invalid value": {"name": "bad", "config": SOURCE | {"tasks.max": "many"}},
            "sink without topics": {"name": "bad", "config": SINK | {"topics": ""}},
            "sink with topics and a pattern": {"name": "bad", "config": SINK | {"topics.regex": "l.*"}},
            "sink that reads its dead letters": {
                "name": "bad", "config": SINK | {"errors.deadletterqueue.topic.name": "words"}},
        }.items():
            self.send(name, "POST /connectors", body)
        self.send("nothing was created", "GET /connectors")

    def missing_connector(self):
        for request in ("GET ", "DELETE ", "GET /config", "GET /status", "GET /tasks", "GET /tasks/0/status",
                        "PUT /pause", "PUT /resume", "PUT /stop", "POST /restart", "POST /restart?includeTasks=true",
                        "POST /tasks/0/restart", "GET /topics", "PUT /topics/reset", "GET /offsets", "DELETE /offsets"):
            self.send(f"missing connector: {request.strip()}", request.replace(" ", " /connectors/nothing"))
        self.send("missing connector: PATCH /config", "PATCH /connectors/nothing/config", {"topic": "other"})
        self.send("missing connector: PATCH /offsets", "PATCH /connectors/nothing/offsets",
                  {"offsets": [{"partition": FILE, "offset": None}]})

    def creation(self):
        (self.worker.dir / "in.txt").write_text("one\ntwo\nthree\n")
        (self.worker.dir / "out.txt").touch()
        produce(self.broker.bootstrap, "words", [(None, word) for word in ("red", "green", "blue")])
        self.send("POST creates", "POST /connectors", {"name": "source", "config": SOURCE})
        self.wait("source")
        self.send("POST again", "POST /connectors", {"name": "source", "config": SOURCE})
        self.wait_for_offset("source", "position", 14)
        self.send("PUT creates", "PUT /connectors/sink/config", SINK)
        self.wait("sink")
        self.wait_for_lines("red green blue")
        self.send("names", "GET /connectors", select=sorted)
        for query in ("expand=status", "expand=info", "expand=status&expand=info", "expand=nothing"):
            self.send(f"list with {query}", f"GET /connectors?{query}")
        for name in ("source", "sink"):
            wait_for("a topic", lambda name=name: self.worker.call("GET", f"/connectors/{name}/topics")[name]["topics"])
            for path in ("", "/", "/config", "/status", "/tasks/0/status", "/topics"):
                self.send(f"GET {name}{path}", f"GET /connectors/{name}{path}")
        self.send("configurations of tasks", "GET /connectors/sink/tasks")
        self.send("missing task", "GET /connectors/source/tasks/7/status")
        self.send("word for a task", "GET /connectors/source/tasks/first/status")
        self.send("reset of topics", "PUT /connectors/source/topics/reset")
        wait_for("no topic", lambda: not self.worker.call("GET", "/connectors/source/topics")["source"]["topics"])

    def changes(self):
        path = "/connectors/source/config"
        self.send("PUT replaces", f"PUT {path}", SOURCE | {"batch.size": 10, "errors.log.enable": True})
        self.send("PUT with another name", f"PUT {path}", SOURCE | {"name": "other"})
        self.send("PUT of an invalid value", f"PUT {path}", SOURCE | {"batch.size": "many"})
        self.send("PATCH with an unknown key", f"PATCH {path}", {"batch.size": "20", "owner": "me"})
        self.send("PATCH removes", f"PATCH {path}", {"owner": None, "errors.log.enable": None})
        self.send("PATCH removes a required key", f"PATCH {path}", {"topic": None})
        self.send("changed configuration", f"GET {path}")
        self.send("PUT with null", f"PUT {path}", SOURCE | {"errors.log.enable": None})
        self.send("PUT with a charset", f"PUT {path}", SOURCE, media_type="application/json; charset=UTF-8")
        self.send("PUT with a byte order mark", f"PUT {path}", json.dumps(SOURCE).encode("utf-8-sig"))
        self.send("PUT in UTF-16", f"PUT {path}", json.dumps(SOURCE).encode("utf-16"))
        self.wait("source")

    def states(self):
        self.send("pause", "PUT /connectors/sink/pause")
        self.wait("sink", "PAUSED", ["PAUSED"])
        self.send("pause again", "PUT /connectors/sink/pause")
        self.send("paused", "GET /connectors/sink/status")
        self.send("resume", "PUT /connectors/sink/resume")
        for name, path in {
            "restart of what has failed": "restart?includeTasks=true&onlyFailed=true",
            "restart": "restart",
            "restart with tasks": "restart?includeTasks=true",
            "restart of a task": "tasks/0/restart",
            "restart of a missing task": "tasks/7/restart",
        }.items():
            self.wait("sink")
            self.send(name, f"POST /connectors/sink/{path}")
        self.wait("sink")
        for state, tasks in (("PAUSED", []), ("STOPPED", [])):
            config = SOURCE | {"file": "absent.txt"}
            self.send(f"created {state}", "POST /connectors", {"name": state, "config": config, "initial_state": state})
            self.wait(state, state, tasks)
            self.send(f"status if created {state}", f"GET /connectors/{state}/status")

    def alter(self, name, connector, partition, offset):
        self.send(name, f"PATCH /connectors/{connector}/offsets",
                  {"offsets": [{"partition": partition, "offset": offset}]})

    def source_offsets(self):
        path = "/connectors/source/offsets"
        self.send("source offsets", f"GET {path}")
        self.alter("change of a running source", "source", FILE, {"position": 8})
        self.send("reset of a running source", f"DELETE {path}")
        self.send("stop", "PUT /connectors/source/stop")
        self.wait("source", "STOPPED", [])
        for part in ("", "/status", "/tasks", "/tasks/0/status"):
            self.send(f"GET stopped{part}", f"GET /connectors/source{part}")
        self.send("no offsets in the body", f"PATCH {path}", {"offsets": []})
        self.send("empty object for offsets", f"PATCH {path}", {})
        self.alter("position that the source rejects", "source", FILE, {"position": -1})
        self.alter("nested source offset", "source", FILE, {"position": 8, "more": {"a": 1}})
        self.alter("change of a source offset", "source", FILE, {"position": 8})
        self.send("changed source offsets", f"GET {path}")
        self.send("resume after stop", "PUT /connectors/source/resume")
        lines = [json.loads(it.value())["payload"] for it in wait_for_messages(self.broker.bootstrap, "lines", 4)]
        assert lines == ["one", "two", "three", "three"], lines
        self.wait_for_offset("source", "position", 14)
        self.send("second stop", "PUT /connectors/source/stop")
        self.wait("source", "STOPPED", [])
        self.alter("deletion of a source offset", "source", FILE, None)
        self.send("deleted source offsets", f"GET {path}", select=without_tombstones)
        self.alter("new source offset", "source", FILE, {"position": 4})
        self.send("reset of a source", f"DELETE {path}")
        self.send("reset source offsets", f"GET {path}", select=without_tombstones)
        self.send("change of offsets without the field offset", f"PATCH {path}", {"offsets": [{"partition": FILE}]})

    def sink_offsets(self):
        path = "/connectors/sink/offsets"
        self.wait_for_offset("sink", "kafka_offset", 3)
        self.send("sink offsets", f"GET {path}")
        self.alter("change of a running sink", "sink", PARTITION, {"kafka_offset": 1})
        self.send("stop of the sink", "PUT /connectors/sink/stop")
        self.wait("sink", "STOPPED", [])
        self.alter("sink offset without a partition", "sink", {"kafka_topic": "words"}, {"kafka_offset": 1})
        self.alter("word for a sink offset", "sink", PARTITION, {"kafka_offset": "one"})
        self.alter("negative sink offset", "sink", PARTITION, {"kafka_offset": -5})
        self.alter("sink offset as text", "sink", PARTITION | {"kafka_partition": "0"}, {"kafka_offset": "2"})
        self.alter("change of a sink offset", "sink", PARTITION, {"kafka_offset": 1})
        self.send("changed sink offsets", f"GET {path}")
        self.send("resume of the sink", "PUT /connectors/sink/resume")
        self.wait_for_lines("red green blue green blue")
        self.send("second stop of the sink", "PUT /connectors/sink/stop")
        self.wait("sink", "STOPPED", [])
        self.alter("deletion of a sink offset", "sink", PARTITION, None)
        self.send("deleted sink offsets", f"GET {path}")
        self.alter("new sink offset", "sink", PARTITION, {"kafka_offset": 2})
        self.send("reset of a sink", f"DELETE {path}")
        self.send("reset sink offsets", f"GET {path}")
        self.send("second reset of a sink", f"DELETE {path}")

    def failure(self):
        self.send("sink that will fail", "PUT /connectors/failing/config", SINK | {"file": "absent/out.txt"})
        self.wait("failing", "RUNNING", ["FAILED"])

        def is_recorded():
            self.responses.pop("failed", None)
            self.send("failed", "GET /connectors/failing/status")
            return self.responses["failed"].content["body"]["tasks"][0]["state"] == "FAILED"
        # Ours restarts the task, so it is not failed all the time.
        wait_for("a failed task", is_recorded)

    def names(self):
        config = SOURCE | {"file": "absent.txt"}
        self.send("name with a plus sign", "POST /connectors", {"name": " a b+é ", "config": config})
        self.wait("a b+é")
        self.send("GET by an unusual name", "GET /connectors/a%20b%2B%C3%A9")
        self.send("GET with a plus sign", "GET /connectors/a%20b+%C3%A9")

    def deletion(self):
        self.send("deletion", "DELETE /connectors/source")
        self.send("deleted", "GET /connectors/source")
        wait_for("no status", lambda: self.worker.request("GET", "/connectors/source/status").status_code == 404)
        self.send("names at the end", "GET /connectors", select=sorted)
