"""Faults that have shown where two parts of a secured platform meet. Each check takes the platform and two teams."""

import contextlib
import copy
import http.client
import json
import re

import psycopg
from harness import wait_for
from setting import file_sink, ok

ENCRYPTION_RULES = "has encryption rules"


def declare(user, name, topic):
    return user.sql(f"CREATE STREAM {name} (item STRING) WITH (KAFKA_TOPIC='{topic}', VALUE_FORMAT='JSON')")


def succeed(user, line, text=""):
    reply = user.command(line, text)
    assert reply.status == 0, f"{line}: {reply.text}"
    return reply.text


def a_stream_cannot_take_the_name_of_another_team(platform, own, other):
    """Such a stream replaced the rows that the other team and analysts got for that name."""
    topic = f"{other.name}-orders"
    for name in (topic, topic.upper(), f"{other.name}_orders", f"{other.name}_orders".upper()):
        reply = declare(own.owner, f"`{name}`", f"{own.name}-orders")
        assert reply.status in (400, 403), f"{name}: {reply}"

    later = f"{other.name}-later"
    ok(declare(own.owner, f"`{later}`", f"{own.name}-copy"))
    succeed(other.owner, f"topic create {later} --partitions 1")
    succeed(other.owner, f"produce {later}", '{"item": "genuine"}\n')
    analyst = platform.create_user("analyst", "Read --topic *")
    for user, expected in ((other.owner, "genuine"), (analyst, "ambiguous")):
        for reply in (user.sql(f"SELECT * FROM `{later}`"), user.postgres(f'SELECT * FROM "{later}"')):
            assert expected in reply.text and own.private not in reply.text, reply
    assert "ambiguous" in platform.operator.sql(f"INSERT INTO `{later}` (item) VALUES ('astray')").text

    # A reader's declaration over the topic itself applies to that reader alone.
    ok(own.owner.sql(f"DROP STREAM `{later}`"))
    ok(analyst.sql(f"CREATE STREAM `{later}` (id INT) WITH (KAFKA_TOPIC='{later}', VALUE_FORMAT='JSON')"))
    assert "genuine" in other.owner.sql(f"SELECT * FROM `{later}`").text
    copy = f"CREATE STREAM `{later}-copy` AS SELECT * FROM `{later}`"
    assert "another user's columns" in other.owner.sql(copy).text

    # A table stays a table when its owner has left.
    acl = f"All --topic {later}-table"
    leaver = platform.create_user("leaver", acl)
    ok(leaver.sql(f"CREATE TABLE `{later}-table` (id INT PRIMARY KEY, item STRING) WITH (FORMAT='JSON', PARTITIONS=1)"))
    ok(leaver.sql(f"INSERT INTO `{later}-table` VALUES (1, 'outdated'), (1, 'genuine')"))
    succeed(platform.operator, f"acl delete --principal leaver --operation {acl}")
    reply = analyst.sql(f"SELECT * FROM `{later}-table`")
    assert "genuine" in reply.text and "outdated" not in reply.text, reply


def sql_does_not_read_the_configurations_of_connectors(platform, own, other):
    """An analyst with Read on all topics found the connectors' passwords in any SQL tool."""
    analyst = platform.create_user("curious", "Read --topic *")
    replies = [analyst.sql("SELECT * FROM `connect-configs`"), analyst.postgres('SELECT * FROM "connect-configs"')]
    for name, execute in (("by_http", analyst.sql), ("by_postgres", analyst.postgres)):
        replies.append(execute("PRINT 'connect-configs' FROM BEGINNING LIMIT 2"))
        replies.append(
            execute(f"CREATE STREAM {name} (line STRING) WITH (KAFKA_TOPIC='connect-configs', VALUE_FORMAT='KAFKA')"))
    for reply in replies:
        assert "Connect's secrets" in reply.text and "FileStreamSink" not in reply.text, reply


def dead_letters_stay_within_the_acls_of_their_configurer(platform, own, other):
    """AlterConfigs on a group was enough to write another team's topic, or to get copies of its records."""
    jobs = f"{own.name}-jobs"
    letters = f"{own.name}-letters"
    group = f"{own.name}-workers"
    platform.administer(f"topic create {jobs} {letters} {other.name}-letters --partitions 1"
                        " --config errors.deadletterqueue.group.enable=true")
    configure = (f"group alter {group} --config share.auto.offset.reset=earliest"
                 " --config errors.deadletterqueue.copy.record.enable=true --config errors.deadletterqueue.topic.name=")
    denied = own.owner.command(f"{configure}{other.name}-letters")
    assert denied.status == 1 and "needs Write" in denied.text, denied

    def health():
        return platform.operator.command("cluster health").text

    def is_written(job):
        return job in succeed(own.owner, f"consume {letters} --exit-at-end")

    def check_letter_waits_for(operation, topic):
        job = f"job-without-{operation}"
        succeed(own.owner, f"produce {jobs}", job + "\n")
        succeed(own.owner, f"consume {jobs} --share-group {group} --reject --count 1")
        warning = f"lacks {operation} on {topic}"
        wait_for(warning, lambda: warning in health(), interval=1)
        assert not is_written(job)

        platform.broker.grant("tuner", f"{operation} --topic {topic}")
        wait_for(f"the letter of {job}", lambda: is_written(job), interval=1)

    tuner = platform.create_user("tuner", f"AlterConfigs --group {group}", f"Write --topic {letters}")
    succeed(tuner, configure + letters)
    check_letter_waits_for("Read", jobs)
    platform.broker.revoke("tuner", f"Write --topic {letters}")
    check_letter_waits_for("Write", letters)


def describe_is_enough_to_describe_a_group(platform, own, other):
    """The command also asked for the group's settings, and failed without DescribeConfigs."""
    watcher = platform.create_user("watcher", f"Describe --group {own.name}-readers --topic {own.name}-orders")
    assert f"{own.name}-orders" in succeed(watcher, f"group describe {own.name}-readers")


def the_connections_of_a_deleted_user_end(platform, own, other):
    """They kept all of its permissions."""
    user = own.member()
    with contextlib.ExitStack() as held:
        kafka = held.enter_context(user.kafka_connection())
        session = held.enter_context(user.postgres_connection())
        session.execute(f"SELECT * FROM {own.name}_copy")
        connections = [
            user.send(platform.broker, f"GET /topics/{own.name}-orders/partitions/0/records?follow=true"),
            user.send(platform.sql, "POST /query-stream", {"sql": f"SELECT * FROM {own.name}_copy EMIT CHANGES;"}),
        ]
        streams = [held.enter_context(contextlib.closing(connection)).getresponse() for connection in connections]
        assert [stream.status for stream in streams] == [200, 200]

        platform.administer(f"user delete {user.name}")
        wait_for("the end of the Kafka connection", lambda: raises(OSError, kafka.call, "ApiVersions", 0), interval=1)
        for name, stream in zip(("REST stream", "push query"), streams, strict=True):
            wait_for(f"the end of the {name}", lambda stream=stream: has_ended(stream))
        assert raises(psycopg.Error, session.execute, f"SELECT * FROM {own.name}_copy")
        wait_for("a rejection of any statement", lambda: raises(psycopg.Error, session.execute, "SELECT 1"), interval=1)
        assert session.closed, "the PostgreSQL session is still open"


def raises(error_type, function, *arguments):
    try:
        function(*arguments)
    except error_type:
        return True
    return False


def has_ended(response):
    try:
        return not response.read1()
    except (http.client.IncompleteRead, ConnectionError):
        return True


def scrapers_get_the_series_of_all_queries(platform, own, other):
    """They got a 200 without these series, so their alerts never fired."""
    def scraped_queries(user):
        text = user.http(platform.sql, "GET /metrics").text
        return set(re.findall(r'highwater_sql_query_suspended\{\w+="(.*?)"', text))

    queries = scraped_queries(platform.create_user("monitor", "Describe --cluster"))
    assert queries >= {own.query_id, other.query_id}, queries
    hashed = scraped_queries(platform.create_user("scraper"))
    assert len(hashed) == len(queries) and hashed.isdisjoint(queries), hashed


def a_failed_sink_has_no_lag_of_zero(platform, own, other):
    """It kept the lag from before its failure, and an owner has no other way to see that records wait."""
    name = f"{own.name}-strict"
    succeed(own.owner, f"topic create {name} --partitions 1")
    succeed(own.owner, f"produce {name}", "{}\n")
    config = file_sink(name, f"owners/{own.owner.name}/strict.txt") | {
        "value.converter": "org.apache.kafka.connect.json.JsonConverter", "value.converter.schemas.enable": "false"}
    ok(own.owner.http(platform.connect, f"PUT /connectors/{name}/config", config))

    def task():
        return json.loads(own.owner.http(platform.connect, f"GET /connectors/{name}/tasks/0/status").text)

    wait_for("a lag of 0", lambda: task().get("lag", {}).get("records") == 0, interval=0.5)
    succeed(own.owner, f"produce {name}", "this is not JSON\n{}\n")
    failed = wait_for("the failure", lambda: (status := task())["state"] == "FAILED" and status, interval=0.5)
    assert failed["lag"]["records"] != 0, failed
    ok(own.owner.http(platform.connect, f"DELETE /connectors/{name}"))


def writers_refuse_encryption_rules(platform, own, other):
    """They wrote the fields in clear text."""
    user = own.owner
    topic = f"{own.name}-cards"
    schema = {"type": "record", "name": "Card", "fields": [{"name": "ITEM", "type": "string"}]}
    rule = {"name": "hide", "kind": "TRANSFORM", "mode": "WRITEREAD", "type": "ENCRYPT", "tags": ["PII"]}
    version = {"schema": json.dumps(schema), "ruleSet": {"domainRules": [rule]}}
    succeed(user, f"topic create {topic} --partitions 1")
    earlier = ok(user.http(platform.broker, f"POST /subjects/{topic}-value/versions", {"schema": json.dumps(schema)}))
    schema_id = ok(user.http(platform.broker, f"POST /subjects/{topic}-value/versions", version))["id"]

    for flags in (["--schema"], ["--value-schema", f"id:{earlier['id']}"]):
        produced = platform.broker.run("produce", topic, *flags, stdin='{"ITEM": "a"}\n', check=False)
        assert produced.returncode != 0 and ENCRYPTION_RULES in produced.stderr, produced

    for chosen in (schema_id, earlier["id"]):
        record = {"value": {"schema_id": chosen, "data": {"ITEM": "b"}}}
        assert ENCRYPTION_RULES in user.http(platform.broker, f"POST {platform.v3}/topics/{topic}/records", record).text

    create = (f"CREATE STREAM {own.name}_cards WITH (KAFKA_TOPIC='{topic}', VALUE_FORMAT='AVRO',"
              f" VALUE_SCHEMA_ID={earlier['id']})")
    assert ENCRYPTION_RULES in user.sql(f"{create} AS SELECT item FROM {own.name}_copy").text
    ok(user.sql(create))
    assert ENCRYPTION_RULES in user.sql(f"INSERT INTO {own.name}_cards VALUES ('c')").text
    ok(user.sql(f"INSERT INTO {own.name}_cards SELECT item FROM {own.name}_copy EMIT CHANGES"))
    ok(user.sql(f"INSERT INTO {own.name}_copy (item) VALUES ('d')"))
    wait_for("a query that waits", lambda: ENCRYPTION_RULES in user.sql("SHOW QUERIES").text, interval=0.5)

    ok(user.http(platform.connect, f"PUT /connectors/{topic}/config", {
        "connector.class": "FileStreamSource", "file": own.export, "topic": topic,
        "transforms": "hoist", "transforms.hoist.type": "org.apache.kafka.connect.transforms.HoistField$Value",
        "transforms.hoist.field": "ITEM", "value.converter": "io.confluent.connect.avro.AvroConverter",
        "value.converter.auto.register.schemas": "false", "value.converter.use.latest.version": "true"}))

    def status():
        return user.http(platform.connect, f"GET /connectors/{topic}/status").text

    wait_for(lambda: f"a failure in {status()}", lambda: ENCRYPTION_RULES in status(), interval=0.5)
    assert succeed(user, f"consume {topic} --from-beginning --exit-at-end").strip() == ""


def writers_refuse_the_encryption_rules_of_a_configuration(platform, own, other):
    """They wrote clear text until the subject had a new version."""
    user = own.owner
    topic = f"{own.name}-overridden"
    schema = {"type": "record", "name": "Card", "fields": [{"name": "ITEM", "type": "string"}]}
    rule = {"name": "hide", "kind": "TRANSFORM", "mode": "WRITEREAD", "type": "ENCRYPT", "tags": ["PII"]}
    succeed(user, f"topic create {topic} --partitions 1")
    ok(user.http(platform.broker, f"POST /subjects/{topic}-value/versions", {"schema": json.dumps(schema)}))
    config = {"overrideRuleSet": {"domainRules": [rule]}}
    ok(platform.operator.http(platform.broker, f"PUT /config/{topic}-value", config))

    produced = platform.broker.run("produce", topic, "--schema", stdin='{"ITEM": "a"}\n', check=False)
    assert produced.returncode != 0 and ENCRYPTION_RULES in produced.stderr, produced

    borrower = f"{own.name}-borrower"
    succeed(user, f"topic create {borrower} --partitions 1")
    produced = platform.broker.run("produce", borrower, "--value-schema", f"subject:{topic}-value",
                                   stdin='{"ITEM": "a"}\n', check=False)
    assert produced.returncode != 0 and ENCRYPTION_RULES in produced.stderr, produced

    record = {"value": {"schema_version": 1, "data": {"ITEM": "b"}}}
    assert ENCRYPTION_RULES in user.http(platform.broker, f"POST {platform.v3}/topics/{topic}/records", record).text

    ok(user.sql(f"CREATE STREAM {own.name}_overridden WITH (KAFKA_TOPIC='{topic}', VALUE_FORMAT='AVRO')"))
    assert ENCRYPTION_RULES in user.sql(f"INSERT INTO {own.name}_overridden VALUES ('c')").text
    assert succeed(user, f"consume {topic} --from-beginning --exit-at-end").strip() == ""


def the_jobs_of_a_deleted_user_are_suspended(platform, own, other):
    """They ran for as long as its ACLs existed."""
    user = own.member()
    name = f"{own.name}-leaver"
    ok(user.http(platform.connect, f"PUT /connectors/{name}/config", {
        "connector.class": "FileStreamSink", "file": f"owners/{user.name}/out", "topics": f"{own.name}-orders",
        "value.converter": "org.apache.kafka.connect.converters.ByteArrayConverter"}))
    ok(user.sql(f"CREATE STREAM {own.name}_leaver WITH (KAFKA_TOPIC='{name}') AS SELECT * FROM {own.name}_copy"))

    def task():
        status = json.loads(own.owner.http(platform.connect, f"GET /connectors/{name}/status").text)
        return next(iter(status.get("tasks", [])), {})

    wait_for("a running task", lambda: task().get("state") == "RUNNING", interval=0.5)
    platform.administer(f"user delete {user.name}")
    wait_for(lambda: f"the reason in {task()}", lambda: f"User:{user.name} does not exist" in str(task()), interval=0.5)
    assert task()["state"] == "PAUSED"
    wait_for("a suspended query", lambda: f"User:{user.name} was deleted" in own.owner.sql("SHOW QUERIES").text)


def an_owners_connector_reaches_only_listed_hosts(platform, own, other):
    """It reached all that the worker did, such as a database that trusts loopback."""
    path = f"/connectors/{own.name}-caller"
    keys = {"connector.class": "io.confluent.connect.http.HttpSinkConnector", "topics": f"{own.name}-orders",
            "http.api.url": "http://127.0.0.1:1/"}
    response = own.owner.http(platform.connect, f"PUT {path}/config", keys)
    assert "connect.allowed.hosts" in response.text, response.text
    assert f"{own.name}-caller" not in own.owner.http(platform.connect, "GET /connectors").text


def a_denied_address_is_denied_by_every_service(platform, own, other):
    """The brokers saw only the service's address."""
    user = own.member()
    administrator = platform.create_user("roamer", "All --cluster --topic * --group *")
    remote, remote_administrator = map(copy.copy, (user, administrator))
    remote.address = remote_administrator.address = "127.0.0.2"

    instance = f"/consumers/{own.name}-roaming/instances/reader"
    ok(user.http(platform.broker, f"POST /consumers/{own.name}-roaming", {"name": "reader"}))
    connectors = {"method": "GET", "target": "/connectors"}
    attempts = {
        "instance": lambda who: who.http(platform.broker, f"GET {instance}/subscription").status == 200,
        "topics": lambda who: f"{own.name}-orders" in who.sql("SHOW TOPICS").text,
        "rows": lambda who: own.private in who.sql(f"SELECT * FROM {own.name}_copy").text,
        "connectors by SQL": lambda who: f"{own.name}-" in who.sql("SHOW CONNECTORS").text,
        "connectors": lambda who: f"{own.name}-" in who.http(platform.connect, "GET /connectors").text,
        "connectors by console":
            lambda who: f"{own.name}-" in who.http(platform.broker, "POST /console/api/connect", connectors).text,
    }

    def passed(who):
        return [name for name, attempt in attempts.items() if attempt(who)]

    def administers(who):
        return who.http(platform.connect, "GET /admin/loggers").status == 200

    assert passed(remote) == list(attempts) and administers(remote_administrator), passed(remote)
    query = {"sql": f"SELECT * FROM {own.name}_copy EMIT CHANGES;"}
    with contextlib.closing(remote.send(platform.sql, "POST /query-stream", query)) as connection:
        stream = connection.getresponse()
        assert stream.status == 200
        for name in (user.name, administrator.name):
            platform.administer(f"acl create --deny --principal {name} --host 127.0.0.2/31 --operation All"
                                " --cluster --topic * --group *")
        wait_for("the end of the push query", lambda: has_ended(stream))

    wait_for(lambda: f"a denial of {passed(remote)}", lambda: not passed(remote), interval=1)
    wait_for("a denial of the administrator", lambda: not administers(remote_administrator), interval=1)
    assert passed(user) == list(attempts) and administers(administrator), passed(user)


def no_connector_does_what_its_creators_address_may_not(platform, own, other):
    """A pattern or a transform reached a topic that its configuration did not name."""
    user = own.member()
    platform.administer(f"acl create --deny --principal {user.name} --host 127.0.0.2 --operation All"
                        f" --prefix --topic {own.name}-ord")
    path = f"/connectors/{own.name}-roamer"
    sink = file_sink(f"{own.name}-copy", f"owners/{user.name}/out")
    by_pattern = {key: value for key, value in sink.items() if key != "topics"} | {"topics.regex": f"{own.name}-o.*"}
    source = {"connector.class": "FileStreamSource", "file": f"owners/{user.name}/out", "topic": f"{own.name}-free"}

    behind_proxy = copy.copy(user)
    behind_proxy.headers = lambda *kind: user.headers(*kind) | {"X-Forwarded-For": "127.0.0.2:51234"}
    user.address = "127.0.0.2"
    for who in (user, behind_proxy):
        for config in (by_pattern, source):
            reply = who.http(platform.connect, f"PUT {path}/config", config)
            assert reply.status == 403 and "from this address" in reply.text, reply

    ok(user.http(platform.connect, f"PUT {path}/config", sink))
    ok(user.http(platform.connect, f"DELETE {path}"))


def a_revoked_sql_server_is_not_ready(platform, own, other):
    """A load balancer kept sending statements to it."""
    assert platform.probe(platform.sql) == 200
    service = re.search(r"sql-\S+", platform.administer("cluster services"))[0]
    platform.administer(f"cluster revoke {service}")
    wait_for("503 from /ready", lambda: platform.probe(platform.sql) == 503, interval=1)


REGRESSIONS = [
    a_stream_cannot_take_the_name_of_another_team,
    sql_does_not_read_the_configurations_of_connectors,
    dead_letters_stay_within_the_acls_of_their_configurer,
    describe_is_enough_to_describe_a_group,
    the_connections_of_a_deleted_user_end,
    scrapers_get_the_series_of_all_queries,
    a_failed_sink_has_no_lag_of_zero,
    writers_refuse_encryption_rules,
    writers_refuse_the_encryption_rules_of_a_configuration,
    the_jobs_of_a_deleted_user_are_suspended,
    an_owners_connector_reaches_only_listed_hosts,
    a_denied_address_is_denied_by_every_service,
    no_connector_does_what_its_creators_address_may_not,
    # It leaves the platform without SQL.
    a_revoked_sql_server_is_not_ready,
]
