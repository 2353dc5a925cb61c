"""What Java does not have: masked secrets, warnings about keys, and limits on what a configuration may name."""

import json
import os
import tempfile
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from harness import wait_for
from script import SINK, SOURCE, VALIDATE

HTTP_CLASS = "io.aiven.kafka.connect.http.HttpSinkConnector"
SECRET = "Bearer correct-horse"


class Endpoint(ThreadingHTTPServer):
    """Keeps the Authorization header of the last request with each media type."""

    def __init__(self):
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.authorizations = {}
        threading.Thread(target=self.serve_forever, daemon=True).start()


class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        self.rfile.read(int(self.headers["Content-Length"]))
        self.server.authorizations[self.headers["Content-Type"]] = self.headers["Authorization"]
        self.send_response(204)
        self.end_headers()

    def log_message(self, *_):
        pass


def secrets_are_masked_and_survive_a_round_trip(worker):
    with Endpoint() as endpoint:
        config = {"connector.class": HTTP_CLASS, "topics": "words", "value.converter": "StringConverter",
                  "http.url": endpoint.url, "http.authorization.type": "static", "http.headers.authorization": SECRET,
                  "http.headers.content.type": "text/first", "legacy.password": "correct-horse",
                  "legacy.dsn": "postgresql://me:correct-horse@db/shop"}
        responses = [worker.call("POST", "/connectors", {"name": "masked", "config": config})]
        worker.wait_for_tasks("masked")
        paths = ["?expand=info&expand=status", "/masked", "/masked/tasks", "/masked/status", "/masked/config"]
        responses += [worker.call("GET", f"/connectors{path}") for path in paths]
        shown = responses[-1]
        assert [shown[key] for key in ("http.headers.authorization", "legacy.password", "legacy.dsn")] == [
            "[hidden]", "[hidden]", "postgresql://me:[hidden]@db/shop"], shown
        for sent in (config, shown):
            responses.append(worker.call("PUT", f"/connector-plugins/{HTTP_CLASS}/config/validate",
                                         sent | {"name": "masked"}))
            assert responses[-1]["error_count"] == 0

        for media_type, method, base in (("text/put", "PUT", shown), ("text/patch", "PATCH", {})):
            # A new group reads the topic again.
            change = {"http.headers.content.type": media_type, "consumer.override.group.id": media_type}
            responses.append(worker.call(method, "/connectors/masked/config", base | change))
            assert wait_for("a request", lambda key=media_type: endpoint.authorizations.get(key)) == SECRET

        moved = worker.request("PATCH", "/connectors/masked/config", {"http.url": f"{endpoint.url}/other"})
        assert moved.status_code == 400 and "http.url changes where it goes" in moved.text, moved.text
        copied = worker.request("PUT", "/connectors/copy/config", shown | {"name": "copy"})
        assert copied.status_code == 400 and "none is stored" in copied.text, copied.text
        assert "correct-horse" not in json.dumps(responses) + moved.text + copied.text + worker.log()
        worker.call("DELETE", "/connectors/masked")


def a_mistyped_key_is_a_warning_that_names_the_nearest(worker):
    config = SOURCE | {"name": "typo", "file": "absent.txt", "task.max": 2, "BATCH_SIZE": 5, "owner": "me"}
    expected = [{"key": "BATCH_SIZE", "message": "is unknown; did you mean batch.size?"},
                {"key": "owner", "message": "is unknown"},
                {"key": "task.max", "message": "is unknown; did you mean tasks.max?"}]
    validation = worker.call("PUT", VALIDATE, config)
    assert (validation["error_count"], validation["warnings"]) == (0, expected), validation["warnings"]
    created = worker.put("typo", config)
    assert created["warnings"] == expected and created["config"]["owner"] == "me"
    assert "warnings" not in worker.put("typo", SOURCE | {"file": "absent.txt"})


def an_absent_class_gets_advice(worker):
    config = {"connector.class": "com.wepay.kafka.connect.bigquery.BigQuerySinkConnector", "topics": "words"}
    for path in ("/connector-plugins/BigQuerySinkConnector/config/validate", "/connectors/absent/config"):
        response = worker.request("PUT", path, config)
        assert response.status_code == 400 and "S3SinkConnector" in response.text, (path, response.text)


def only_files_in_the_workers_folder_can_be_named(worker):
    with tempfile.NamedTemporaryFile() as outside:
        (worker.dir / "link").symlink_to(outside.name)
        for file in (outside.name, os.path.relpath(outside.name, worker.dir), "link", "worker.properties"):
            for config in (SOURCE, SINK):
                response = worker.request("PUT", "/connectors/outside/config", config | {"file": file})
                assert response.status_code == 400 and "connect.allowed.paths" in response.text, (file, response.text)


CHECKS = [secrets_are_masked_and_survive_a_round_trip, a_mistyped_key_is_a_warning_that_names_the_nearest,
          an_absent_class_gets_advice, only_files_in_the_workers_folder_can_be_named]
