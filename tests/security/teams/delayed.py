"""What a secured platform does a minute after its cause."""

import contextlib
import json
import re

from harness import wait_for
from regressions import ENCRYPTION_RULES
from setting import Platform, Team, ok

PATIENCE_S = 120


def running_writers_stop_at_new_encryption_rules(platform, team):
    """They had looked at their subject once, and went on writing clear text."""
    user = team.owner
    queried, copied = f"{team.name}-queried", f"{team.name}-copied"
    ok(user.sql(f"CREATE STREAM {team.name}_cards WITH (KAFKA_TOPIC='{queried}', VALUE_FORMAT='AVRO')"
                f" AS SELECT item FROM {team.name}_copy"))
    ok(user.http(platform.connect, f"PUT /connectors/{copied}/config", {
        "connector.class": "FileStreamSource", "file": team.export, "topic": copied,
        "transforms": "hoist", "transforms.hoist.type": "org.apache.kafka.connect.transforms.HoistField$Value",
        "transforms.hoist.field": "ITEM", "value.converter": "io.confluent.connect.avro.AvroConverter"}))

    def records(topic):
        return user.command(f"consume {topic} --exit-at-end --decode --registry {platform.broker.registry}").text

    def after_an_order(read, *arguments):
        team.check_flow()
        return read(*arguments)

    rule = {"name": "hide", "kind": "TRANSFORM", "mode": "WRITEREAD", "type": "ENCRYPT", "tags": ["PII"]}
    for topic in (queried, copied):
        wait_for(f"a record in {topic}", lambda topic=topic: team.private in after_an_order(records, topic), interval=1)

    rules = {"domainRules": [rule]}
    ok(user.http(platform.broker, f"POST /subjects/{queried}-value/versions", {"ruleSet": rules}))
    ok(platform.operator.http(platform.broker, f"PUT /config/{copied}-value", {"overrideRuleSet": rules}))

    def have_stopped():
        states = [user.sql("SHOW QUERIES"), user.http(platform.connect, f"GET /connectors/{copied}/status")]
        return all(ENCRYPTION_RULES in state.text for state in states)

    wait_for("two writers that stop", lambda: after_an_order(have_stopped), seconds=PATIENCE_S, interval=2)

    team.check_flow()
    for topic in (queried, copied):
        written = records(topic)
        assert team.private in written and f"{team.private}-{team.orders}" not in written, written


def a_change_is_recorded_if_its_service_crashes(platform, team):
    """Its record was only in the service's memory."""
    def create(name):
        return (f"CREATE SINK CONNECTOR `{name}` WITH ('connector.class'='FileStreamSink', 'topics'='{team.name}-copy',"
                f" 'file'='{name}.txt');")

    # After one write above its quota, the worker cannot store a configuration for long.
    worker = re.search(r"connect-\S+", platform.administer("cluster services"))[0]
    platform.administer(f"quota set producer_byte_rate=1 --user {worker}")
    with contextlib.ExitStack() as requests:
        for name in ("throttled", "interrupted"):
            request = platform.operator.send(platform.sql, "POST /ksql", {"sql": create(name)})
            requests.enter_context(contextlib.closing(request))
            spool = next(platform.broker.dir.rglob(".audit"))
            wait_for("two attempts", lambda name=name, spool=spool: spool.read_bytes().count(name.encode()) >= 2)
        platform.sql.kill()
        platform.connect.kill()

    def unknown():
        records = [record for record in platform.audit_log() if record["outcome"] == "unknown"]
        others = [record for record in records if record["resource"] != "throttled"]
        return sorted((record["interface"], record["principal"], record["resource"]) for record in others)

    # No change that has ended is among them.
    expected = [(interface, "User:operator", "interrupted") for interface in ("connect", "sql")]
    wait_for(lambda: json.dumps(unknown()), lambda: unknown() == expected, seconds=PATIENCE_S, interval=2)


def main():
    with Platform() as platform:
        platform.start()
        team = Team(platform, "shop")
        for check in (running_writers_stop_at_new_encryption_rules, a_change_is_recorded_if_its_service_crashes):
            check(platform, team)
            print(f"ok: {check.__name__.replace('_', ' ')}")


main()
