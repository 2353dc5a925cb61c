"""A denied request changes nothing, on every route that /openapi.json lists. A new route fails this test until it has
values for its parameters and a body."""

from collections.abc import Callable
from typing import Any, NamedTuple

from harness import wait_for

Login = tuple[str, str]
SINK = {"connector.class": "FileStreamSink", "file": "ledger.txt", "topics": "ledger"}
OFFSETS = {"offsets": [{"partition": {"kafka_topic": "ledger", "kafka_partition": 0}, "offset": {"kafka_offset": 0}}]}
CHANGES = {"topics": "absent", "errors.deadletterqueue.topic.name": "absent-letters"}
BODIES = {
    "POST /connectors": {"name": "new", "config": SINK | CHANGES},
    "PUT /connectors/{connector}/config": SINK | CHANGES,
    "PATCH /connectors/{connector}/config": CHANGES,
    "PATCH /connectors/{connector}/offsets": OFFSETS,
    "PUT /connectors/{connector}/owner": {"owner": "User:alice"},
    "PUT /connector-plugins/{plugin}/config/validate": SINK,
    "PUT /admin/loggers/{logger}": {"level": "TRACE"},
}
WITHOUT_PERMISSION = {"GET /", "GET /health", "GET /openapi.json"}
WITH_TOPIC_PERMISSIONS = {
    "POST /connectors",
    "PUT /connectors/{connector}/config",
    "PATCH /connectors/{connector}/config",
    "PATCH /connectors/{connector}/offsets",
    "PUT /connectors/{connector}/owner",
    "DELETE /connectors/{connector}/offsets",
}
DELETION = "DELETE /connectors/{connector}"
CONNECTORS = ("running", "stopped")


class Request(NamedTuple):
    route: str
    method: str
    path: str
    body: object


def requests_of(worker: Any, connector: str) -> list[Request]:
    found = []
    for template, operations in worker.call("GET", "/openapi.json")["paths"].items():
        path = template.format(connector=connector, task=0, plugin="FileStreamSink", logger="root")
        for method, operation in operations.items():
            route = f"{method.upper()} {template}"
            found.append(Request(route, method.upper(), path, BODIES[route] if "requestBody" in operation else None))
    assert {request.route for request in found} >= {*BODIES, *WITHOUT_PERMISSION, *WITH_TOPIC_PERMISSIONS}
    return found


def start_sink(worker: Any, name: str) -> None:
    worker.put(name, SINK | {"file": f"{name}.txt"})
    wait_for("committed offset", lambda: worker.call("GET", f"/connectors/{name}/offsets")["offsets"])
    wait_for("used topic", lambda: worker.call("GET", f"/connectors/{name}/topics")[name]["topics"])


def state(worker: Any, as_root: Callable[..., str]) -> dict[str, object]:
    paths = [f"/connectors/{name}/{part}" for name in CONNECTORS for part in ("offsets", "topics")]
    return {path: worker.call("GET", path) for path in ("/connectors?expand=info", "/admin/loggers", *paths)} | {
        "configuration topic": as_root("consume", "connect-config", "--from", "earliest", "--exit-at-end", "--json"),
        "topics": [line.split()[0] for line in as_root("topic", "list").splitlines()],
        "files": sorted(worker.dir.iterdir()),
    }


def denied_requests_change_nothing(worker: Any, as_root: Callable[..., str]) -> None:
    def user(name: str, *operations: str) -> Login:
        for operation in operations:
            as_root("acl", "create", "--principal", name, "--operation", operation, "--cluster")
        return name, as_root("user", "create", name)

    callers: list[tuple[Login | None, int, Callable[[Request], bool]]] = [
        (None, 401, lambda request: request.route != "GET /health"),
        (user("guest"), 403, lambda request: request.route not in WITHOUT_PERMISSION),
        (user("viewer", "describe-configs"), 403, lambda request: request.method != "GET"),
        (user("operator", "alter-configs"), 403, lambda request: request.route in WITH_TOPIC_PERMISSIONS),
    ]
    as_root("produce", "ledger", stdin='{"schema": null, "payload": 1}\n')
    for name in CONNECTORS:
        start_sink(worker, name)
    worker.call("PUT", "/connectors/stopped/stop")
    wait_for("stop", lambda: worker.status("stopped")["connector"]["state"] == "STOPPED")

    before = state(worker, as_root)
    requests = [request for name in CONNECTORS for request in requests_of(worker, name)]
    for login, expected, is_denied in callers:
        for request in filter(is_denied, requests):
            response = worker.request(request.method, request.path, request.body, login)
            assert response.status_code == expected, (request, response.status_code, response.text)
        assert state(worker, as_root) == before, login and login[0]

    # The requests are valid, so only the permissions have kept them from taking effect.
    for name in CONNECTORS:
        fitting = [it for it in requests_of(worker, name) if it.route.endswith("offsets") == (name == "stopped")]
        for request in sorted(fitting, key=lambda it: (it.route == DELETION, "{task}" not in it.route)):
            worker.call(request.method, request.path, request.body)
