"""What a secured platform does a minute after its cause."""

import contextlib
import json
import socket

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
        latest = ok(user.http(platform.broker, f"GET /subjects/{topic}-value/versions/latest"))
        version = {"schema": latest["schema"], "ruleSet": {"domainRules": [rule]}}
        ok(user.http(platform.broker, f"POST /subjects/{topic}-value/versions", version))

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
    with socket.create_server(("127.0.0.1", 0)) as silent:
        url = f"jdbc:postgresql://127.0.0.1:{silent.getsockname()[1]}/shop"
        statement = (f"CREATE SOURCE CONNECTOR `interrupted` WITH ('connector.class'='JdbcSourceConnector',"
                     f" 'connection.url'='{url}', 'connection.user'='reader', 'mode'='bulk', 'topic.prefix'='db-');")
        silent.settimeout(PATIENCE_S)
        with contextlib.closing(platform.operator.send(platform.sql, "POST /ksql", {"sql": statement})):
            # The worker validates the configuration.
            with silent.accept()[0]:
                platform.sql.kill()
                platform.connect.kill()

    def unknown():
        records = [record for record in platform.audit_log() if record["outcome"] == "unknown"]
        return sorted((record["interface"], record["principal"], record["resource"]) for record in records)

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
