"""A running connector stays within its owner's permissions. `owners.py` runs these cases."""


from harness import Broker, wait_for
from teams import SharedWorker, sink, source, transform

# What the manual promises.
PAUSE_SECONDS = 10
WORKERS_CONVERTER = {"value.converter": None}
# It names no registry, so the worker lends it its own credentials.
OWN_CONVERTER = {"value.converter": "io.confluent.connect.avro.AvroConverter"}


def a_revocation_pauses_and_a_grant_resumes_without_loss(worker: SharedWorker) -> None:
    broker = worker.broker
    broker.cli("topic create lent")
    for operation in ("read", "write"):
        broker.grant("alice", f"{operation} --topic lent")
    worker.append("owners/alice/in.txt", "1\n")
    worker.create("alice", "shop-in", source("owners/alice/in.txt", "lent"))
    worker.create("alice", "shop-out", sink("lent", "owners/alice/out.txt"))
    worker.wait_for_lines("owners/alice/out.txt", ["1"])

    broker.revoke("alice", "read --topic lent")
    worker.wait_for_pause("shop-out", "User:alice lacks the permission Read on the topic lent", PAUSE_SECONDS)
    worker.append("owners/alice/in.txt", "2\n")
    wait_for("the second record", lambda: broker.values("lent") == ["1", "2"])

    broker.revoke("alice", "write --topic lent")
    worker.wait_for_pause("shop-in", "Write on the topic lent", PAUSE_SECONDS)
    worker.append("owners/alice/in.txt", "3\n")
    assert worker.lines("owners/alice/out.txt") == ["1"]
    metric = 'highwater_connect_warnings{connector="shop-out",task="0",kind="missing_permission"}'
    assert f"{metric} 1" in worker.request("GET", "/metrics").text
    worker.wait_for_audit("User:alice", "RunConnector", "shop-out", "denied")

    broker.grant("alice", "read --topic lent")
    worker.wait_for_lines("owners/alice/out.txt", ["1", "2"])
    broker.grant("alice", "write --topic lent")
    worker.wait_for_lines("owners/alice/out.txt", ["1", "2", "3"])
    assert f"{metric} 0" in worker.request("GET", "/metrics").text
    assert [worker.status(name)["tasks"][0]["failures"] for name in ("shop-in", "shop-out")] == [0, 0]


def a_routed_topic_is_checked_before_its_schema_and_its_creation(worker: SharedWorker) -> None:
    broker = worker.broker
    worker.append("owners/bob/in.txt", "routed\n")
    router = transform("RegexRouter", regex=".*", replacement="elsewhere") | {"errors.tolerance": "all"}
    worker.create("bob", "bank-routed", source("owners/bob/in.txt", "bank-in") | router | WORKERS_CONVERTER)
    worker.wait_for_pause("bank-routed", "Write on the topic elsewhere")
    assert "elsewhere-value" not in broker.call_registry("GET", "/subjects")

    broker.grant("bob", "write --topic elsewhere")
    worker.wait_for_pause("bank-routed", "Create on the topic elsewhere")
    assert "elsewhere" not in broker.topics()
    broker.cli("topic create elsewhere")

    broker.grant("bob", "read --topic elsewhere")
    worker.create("bob", "bank-decoded", sink("elsewhere", "owners/bob/decoded.txt") | WORKERS_CONVERTER)
    worker.wait_for_lines("owners/bob/decoded.txt", ["routed"])


def the_workers_registry_credentials_reach_only_the_owners_subjects(worker: SharedWorker) -> None:
    broker = worker.broker
    schema_id = broker.call_registry("POST", "/subjects/shop-prices-value/versions", {"schema": '"long"'})["id"]
    broker.call_registry("PUT", "/config/bank-alias-value", {"alias": "shop-new-value"})
    broker.cli("produce bank-framed", f"\0\0\0\0{chr(schema_id)}\2\n")
    worker.append("owners/bob/aliased.txt", "line\n")

    worker.create("bob", "bank-alias", source("owners/bob/aliased.txt", "bank-alias") | WORKERS_CONVERTER)
    worker.create("bob", "bank-framed", sink("bank-framed", "owners/bob/framed.txt") | OWN_CONVERTER)
    worker.wait_for_pause("bank-alias", "Write on the topic shop-new")
    worker.wait_for_pause("bank-framed", f"Describe on the topic of the schema {schema_id}")
    assert "shop-new-value" not in broker.call_registry("GET", "/subjects")

    broker.grant("bob", "describe --topic shop-prices")
    worker.wait_for_lines("owners/bob/framed.txt", ["1"])

    # The manual's way to go on without a grant.
    schema_id = broker.call_registry("POST", "/subjects/shop-counts-value/versions", {"schema": '"int"'})["id"]
    broker.cli("produce bank-framed", f"\0\0\0\0{chr(schema_id)}\4\n")
    worker.wait_for_pause("bank-framed", f"Describe on the topic of the schema {schema_id}")
    broker.call_registry("POST", "/subjects/bank-foreign-value/versions", {"schema": '"int"'})
    worker.expect(202, "bob", "POST /connectors/bank-framed/restart?includeTasks=true")
    wait_for("the second record", lambda: "2" in worker.lines("owners/bob/framed.txt"))


def a_pattern_selects_only_what_the_owner_may_read(worker: SharedWorker) -> None:
    broker = worker.broker
    for team in ("shop", "bank"):
        broker.cli(f"produce {team}-log", f"{team}\n")
    worker.create("bob", "bank-logs", sink("", "owners/bob/logs.txt") | {"topics.regex": ".*-log"})
    worker.wait_for_lines("owners/bob/logs.txt", ["bank"])

    for team in ("shop", "bank"):
        broker.cli(f"produce {team}-new-log", f"new {team}\n")
    worker.wait_for_lines("owners/bob/logs.txt", ["bank", "new bank"])
    assert "left out" in worker.status("bank-logs")["tasks"][0]["warnings"][0]["message"]

    broker.grant("bob", "read --topic bank-log --deny")
    worker.wait_for_pause("bank-logs", "Read on the topic bank-log", PAUSE_SECONDS)


def a_mirror_changes_only_the_owners_topics_and_groups(worker: SharedWorker) -> None:
    broker = worker.broker
    with Broker("metrics.listener=", "num.shards=1", "offsets.topic.num.partitions=1") as other:
        on_other = f"-b {other.bootstrap} --config /dev/null"
        broker.cli(f"produce events {on_other}", "copied\n")
        broker.cli(f"group reset-offsets shop-readers --topic events --to latest {on_other}")
        broker.grant("bob", "all --prefix --topic mm2-")

        def mirror(kind: str, alias: str) -> dict[str, str]:
            keys = {"source.cluster.bootstrap.servers": other.bootstrap, "source.cluster.alias": alias}
            return keys | {"connector.class": f"Mirror{kind}Connector", "topics": "events"}

        worker.create("bob", "bank-foreign", mirror("Source", "shop"))
        worker.create("bob", "bank-mirror", mirror("Source", "bank"))
        worker.wait_for_pause("bank-foreign", "Write on the topic shop.events")
        wait_for("the copy", lambda: broker.values("bank.events") == ["copied"])
        assert "shop.events" not in broker.topics()

        worker.create("bob", "bank-groups", mirror("Checkpoint", "bank") | {"sync.group.offsets.enabled": "true"})
        worker.wait_for_pause("bank-groups", "on the group shop-readers")
        assert "shop-readers" not in broker.cli("group list")
        broker.grant("bob", "read --group shop-readers")
        wait_for("the group", lambda: "shop-readers" in broker.cli("group list"))


def without_verdicts_only_connectors_without_an_owner_run(worker: SharedWorker) -> None:
    broker = worker.broker
    broker.cli("produce shop-kept", "kept\n")
    worker.create("alice", "shop-kept", sink("shop-kept", "owners/alice/kept.txt"))
    worker.wait_for_tasks("shop-kept")

    broker.revoke("worker", "describe --cluster")
    worker.wait_for_pause("shop-kept", "Describe on the cluster", PAUSE_SECONDS)
    worker.create("alice", "shop-more", sink("shop-kept", "owners/alice/more.txt"), 403)
    assert "owner" not in worker.create("root", "ownerless", sink("shop-kept", "ownerless.txt"))
    worker.wait_for_lines("ownerless.txt", ["kept"])
    assert "new connectors get no owner" in worker.log()

    broker.add_user("author", "alter-configs --cluster", "write --topic shop-kept")
    assert "Write on all topics" in worker.create("author", "new", source("in.txt", "shop-kept"), 403)["message"]
    broker.grant("worker", "describe --cluster")
    worker.wait_for_tasks("shop-kept")


def verdicts_expire_when_the_brokers_do_not_respond(worker: SharedWorker) -> None:
    worker.create("alice", "shop-silent", sink("shop-kept", "owners/alice/silent.txt"))
    worker.wait_for_tasks("shop-silent")

    worker.broker.pause()
    wait_for("the pause", lambda: "connector shop-silent is paused" in worker.log(), PAUSE_SECONDS)
    worker.broker.resume()
    worker.broker.cli("produce shop-kept", "later\n")
    wait_for("the next record", lambda: "later" in worker.lines("owners/alice/silent.txt"))


CASES = (
    a_revocation_pauses_and_a_grant_resumes_without_loss,
    a_routed_topic_is_checked_before_its_schema_and_its_creation,
    the_workers_registry_credentials_reach_only_the_owners_subjects,
    a_pattern_selects_only_what_the_owner_may_read,
    a_mirror_changes_only_the_owners_topics_and_groups,
    without_verdicts_only_connectors_without_an_owner_run,
    verdicts_expire_when_the_brokers_do_not_respond,
)
