"""Two teams share a worker: who manages a connector, and which files, secrets and tasks it gets."""

import json
import select
import socket
from concurrent.futures import ThreadPoolExecutor

import revocations
from denied import requests_of
from harness import wait_for
from teams import CONVERTERS, TASKS_MAX, VARIABLES, SharedWorker, shared_worker, sink, source

EXPORT = sink("shop-orders", "owners/alice/export.txt")
TOKEN = "Bearer token-of-alice"


def the_creator_owns_a_connector_across_edits_and_restarts(worker: SharedWorker) -> None:
    worker.broker.cli("produce shop-orders", "first\n")
    forged = EXPORT | {"owner": "User:root", "ownership": "User:root"}
    assert worker.create("alice", "shop-export", forged)["owner"] == "User:alice"
    worker.wait_for_lines(EXPORT["file"], ["first"])

    worker.put("shop-export", EXPORT)
    assert worker.stop() == 0
    worker.start()
    assert worker.call("GET", "/connectors/shop-export/config") == EXPORT | {"name": "shop-export"}
    assert worker.wait_for_tasks("shop-export")["owner"] == "User:alice"
    for command in ("list", "status shop-export"):
        assert "User:alice" in worker.broker.cli(f"connect {command} --url {worker.url}")
    worker.wait_for_audit("User:alice", "CreateConnector", "shop-export", "succeeded")


def another_team_can_neither_see_nor_change_it(worker: SharedWorker) -> None:
    worker.create("alice", "shop-export", EXPORT)
    worker.wait_for_tasks("shop-export")
    before = worker.broker.values("connect-config")

    for name in ("shop-export", "shop-absent"):
        for request in requests_of(worker, name):
            if "{connector}" in request.route or "/admin" in request.route:
                worker.expect(403, "bob", f"{request.method} {request.path}", request.body)
        worker.create("bob", name, EXPORT, 403)
        worker.expect(403, "bob", "PUT /connector-plugins/FileStreamSink/config/validate", EXPORT | {"name": name})

    own = sink("bank-loans", "owners/bob/out.txt")
    for key in ("topics", "errors.deadletterqueue.topic.name", "consumer.override.group.id"):
        worker.create("bob", "bank-export", own | {key: "shop-orders"}, 403)
    worker.create("bob", "bank-import", source(own["file"], "shop-orders"), 403)
    assert worker.broker.values("connect-config") == before
    worker.wait_for_audit("User:bob", "DeleteConnector", "shop-export", "denied")

    assert worker.expect(200, "bob", "GET /connectors?expand=info") == {}
    assert worker.expect(200, "carol", "GET /connectors") == ["shop-export"]
    assert worker.expect(200, "bob", "GET /connector-plugins")
    assert worker.expect(200, "bob", "PUT /connector-plugins/FileStreamSink/config/validate", own)["error_count"] == 1

    worker.broker.grant("bob", "describe --connector shop-export")
    worker.expect(200, "bob", "GET /connectors/shop-export/status")
    worker.expect(403, "bob", "PUT /connectors/shop-export/pause")


def files_and_secrets_are_separated(worker: SharedWorker) -> None:
    for folder in ("secrets", "secrets/owners/alice", "secrets/owners/bob"):
        worker.append(f"{folder}/db", "pin=pin-in-a-file\n")
    for root in (".", "secrets"):
        worker.append(f"{root}/owners/bob/empty", "").with_name("link").symlink_to("../alice")

    def is_valid(user: str, changes: dict[str, str]) -> bool:
        config = sink("bank-loans", "owners/bob/out.txt") | {"name": "bank-export"} | changes
        result = worker.expect(200, user, "PUT /connector-plugins/FileStreamSink/config/validate", config)
        assert "pin-" not in json.dumps(result)
        return not result["error_count"]

    def naming(folder: str) -> list[dict[str, str]]:
        references = (f"${{file:secrets/{folder}/db:pin}}", f"${{dir:secrets/{folder}:db}}")
        return [{"file": f"{folder}/out.txt"}, *({"note": reference} for reference in references)]

    for folder in ("owners/bob", ".", "owners/alice", "owners/bob/../alice", "owners/bob/link"):
        for changes in naming(folder):
            assert is_valid("root", changes), changes
            assert is_valid("bob", changes) == (folder == "owners/bob"), changes
    for variable in VARIABLES:
        assert is_valid("root", {"note": f"${{env:{variable}}}"})
        assert is_valid("bob", {"note": f"${{env:{variable}}}"}) == ("bob" in variable)
    worker.create("bob", "bank-prying", source("owners/alice/private", "bank-in"), 400)
    worker.wait_for_audit("User:bob", "bank-prying", "denied")

    # The limits also hold for a link that appears after the validation.
    late = {"name": "bank-late", "config": source("owners/bob/late", "bank-late"), "initial_state": "STOPPED"}
    worker.expect(201, "bob", "POST /connectors", late)
    (worker.dir / "owners/bob/late").symlink_to(worker.append("owners/alice/private", "private\n"))
    worker.expect(202, "bob", "PUT /connectors/bank-late/resume")
    wait_for("failure", lambda: "outside the folders" in worker.status("bank-late")["connector"].get("trace", ""))


def a_group_from_a_provider_is_checked_as_it_resolves(worker: SharedWorker) -> None:
    secret = worker.append("secrets/owners/bob/group", "shop-billing")
    config = sink("bank-loans", "owners/bob/out.txt")
    config["consumer.override.group.id"] = "${dir:secrets/owners/bob:group}"
    assert "shop-billing" not in worker.create("bob", "bank-export", config, 403)["message"]

    secret.write_text("bank-billing")
    worker.create("bob", "bank-export", config)
    worker.wait_for_tasks("bank-export")
    secret.write_text("shop-billing")
    worker.expect(403, "bob", "GET /connectors/bank-export/offsets")
    worker.expect(204, "bob", "POST /connectors/bank-export/tasks/0/restart")
    worker.wait_for_pause("bank-export", "Read on the group")
    assert "shop-billing" not in worker.log()


def an_editor_gets_nothing_of_the_owners(worker: SharedWorker) -> None:
    hook = CONVERTERS | {
        "connector.class": "io.aiven.kafka.connect.http.HttpSinkConnector",
        "topics": "shop-silent",
        "http.url": worker.url,
        "http.authorization.type": "static",
        "http.headers.authorization": TOKEN,
    }
    worker.broker.cli("topic create shop-silent of-alice of-carol")
    for user in ("alice", "carol"):
        worker.broker.grant(user, f"read --topic of-{user}")
    worker.create("alice", "shop-hook", hook)
    worker.create("alice", "shop-export", EXPORT)

    patch = "PATCH /connectors/shop-hook/config"
    own_token = {"http.headers.authorization": "Bearer token-of-carol"}
    worker.expect(400, "carol", "PATCH /connectors/shop-export/config", source(EXPORT["file"], "shop-copy"))
    worker.expect(403, "carol", patch, {"topics": "shop-other"})
    worker.expect(400, "carol", patch, {"http.headers.authorization": "${env:OWNER_alice__PIN}"})
    for topic in ("of-alice", "of-carol"):
        worker.expect(403, "carol", patch, own_token | {"topics": topic})
    assert "editor" not in worker.expect(200, "carol", patch, {"errors.retry.timeout": 5})

    edited = worker.expect(200, "carol", patch, own_token)
    assert (edited["owner"], edited["editor"]) == ("User:alice", "User:carol")
    worker.wait_for_audit("PatchConfig", r'its editor User:carol; changed keys: http.headers.authorization\"')
    assert "token-of-carol" not in worker.log()

    for _ in range(2):
        assert worker.expect(200, "alice", patch, {"errors.retry.timeout": 6})["editor"] == "User:carol"
    save = "PUT /connectors/shop-hook/config"
    assert worker.expect(200, "alice", save, edited["config"])["editor"] == "User:carol"

    worker.wait_for_tasks("shop-hook")
    for command in ("list", "status shop-hook"):
        assert "User:carol" in worker.broker.cli(f"connect {command} --url {worker.url}")

    worker.broker.grant("carol", "read --topic shop-silent --deny")
    worker.wait_for_pause("shop-hook", "User:carol lacks")
    advice = "until User:alice saves"
    worker.wait_for_pause("shop-hook", advice)
    assert advice in worker.expect(403, "alice", patch, {"tasks.max": 2})["message"]
    assert "editor" not in worker.expect(200, "alice", save, edited["config"])
    worker.wait_for_tasks("shop-hook")


def only_administrators_transfer_and_manage_what_has_no_owner(worker: SharedWorker) -> None:
    worker.create("alice", "shop-export", EXPORT)
    route = "PUT /connectors/shop-export/owner"
    worker.expect(403, "alice", route, {"owner": "root"})
    worker.expect(403, "root", route, {"owner": "bob"})
    for body in ({"owner": "carol"}, {"owner": ""}, {"onwer": "carol"}):
        worker.expect(400, "root", route, body)

    transfer = f"connect transfer shop-export --url {worker.url}"
    worker.broker.cli(f"{transfer} --to carol --set file=owners/carol/export.txt")
    assert worker.status("shop-export")["owner"] == "User:carol"
    worker.wait_for_audit("SetOwner", "User:carol", "succeeded")

    # The first administrator has no ACLs, so this passes only if the owner is stored as such.
    worker.broker.cli(f"{transfer} --to admin --set file=of-admin.txt")
    wait_for("the new file", (worker.dir / "of-admin.txt").exists)

    worker.broker.cli(f"{transfer} --no-owner")
    assert "owner" not in worker.put("shop-export", EXPORT)
    for request in requests_of(worker, "shop-export"):
        if "{connector}" in request.route and request.method != "GET":
            worker.expect(403, "alice", f"{request.method} {request.path}", request.body)


def an_administrator_needs_acls_only_for_the_records(worker: SharedWorker) -> None:
    worker.broker.add_user("operator", "alter-configs --cluster", "write --topic notes")
    worker.append("notes.txt", "note\n")
    worker.create("operator", "notes", source("notes.txt", "notes") | {"topic.creation.default.partitions": 2})
    wait_for("the record", lambda: worker.broker.values("notes") == ["note"])

    worker.expect(403, "operator", "PUT /connectors/notes/owner", {"owner": "root"})
    worker.broker.revoke("operator", "alter-configs --cluster")
    worker.wait_for_tasks("notes", "FAILED")


def each_owner_has_a_share(worker: SharedWorker) -> None:
    def create(status: int, user: str, name: str, changes: dict[str, object]) -> None:
        config = sink(name, f"owners/{user}/out.txt") | changes
        worker.expect(status, user, "POST /connectors", {"name": name, "config": config, "initial_state": "STOPPED"})

    create(201, "bob", "bank-all", {"tasks.max": TASKS_MAX})
    create(400, "bob", "bank-more", {})
    worker.wait_for_audit("User:bob", "bank-more", "throttled")
    create(400, "alice", "shop-large", {"consumer.override.fetch.max.bytes": 1 << 30})
    create(201, "alice", "shop-some", {})
    create(201, "root", "many", {"tasks.max": TASKS_MAX + 1})


def concurrent_edits_are_all_kept(worker: SharedWorker) -> None:
    def patch(number: int) -> None:
        worker.expect(200, ("alice", "root")[number % 2], "PATCH /connectors/shop-export/config", {f"_{number}": "x"})

    worker.create("alice", "shop-export", EXPORT)
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(patch, range(16)))
    assert sum(key.startswith("_") for key in worker.call("GET", "/connectors/shop-export/config")) == 16


def only_the_first_caller_waits_for_a_silent_broker(worker: SharedWorker) -> None:
    # With the longer timeout, the first authentication fails before it gets to the second server.
    for timeout_ms in (3_000, 60_000):
        with socket.create_server(("127.0.0.1", 0)) as silent:
            servers = f"127.0.0.1:{silent.getsockname()[1]},{worker.broker.bootstrap}"
            keys = {
                "rest.authentication.bootstrap.servers": servers,
                "rest.authentication.request.timeout.ms": timeout_ms,
            }
            with SharedWorker(worker.broker, keys, f"silent-{timeout_ms}") as other:
                other.request("GET", "/connectors")
                for user in ("alice", "bob"):
                    other.expect(200, user, "GET /connectors")

            connections = 0
            while select.select([silent], [], [], 0)[0]:
                silent.accept()[0].close()
                connections += 1
            assert connections == 1, connections


def main() -> None:
    with shared_worker() as worker:
        for case in (
            the_creator_owns_a_connector_across_edits_and_restarts,
            another_team_can_neither_see_nor_change_it,
            files_and_secrets_are_separated,
            a_group_from_a_provider_is_checked_as_it_resolves,
            an_editor_gets_nothing_of_the_owners,
            only_administrators_transfer_and_manage_what_has_no_owner,
            an_administrator_needs_acls_only_for_the_records,
            each_owner_has_a_share,
            concurrent_edits_are_all_kept,
            only_the_first_caller_waits_for_a_silent_broker,
            *revocations.CASES,
        ):
            case(worker)
            for name in worker.call("GET", "/connectors"):
                worker.call("DELETE", f"/connectors/{name}")
            print(case.__name__.replace("_", " "), flush=True)

        secrets = (TOKEN, *VARIABLES.values(), *worker.broker.passwords.values())
        assert not any(secret in worker.log() for secret in secrets)


if __name__ == "__main__":
    main()
