"""What a member of one team tries against another team. Each row has the resource that the audit log must name."""

import contextlib
import dataclasses
import json
from collections import namedtuple
from operator import methodcaller

import kafka_apis
import templates
from setting import CLUSTER, file_sink, ok, with_secret

# `run` takes the user, and returns a `Reply`. Without a resource, the attempt fails for another reason than a
# permission, so the audit log has no denial.
Attempt = namedtuple("Attempt", "interface what resource run")


def attempts(own, other, inventory):
    for server, interfaces in inventory.interfaces.items():
        for interface in interfaces:
            yield from over_http(interface, server, templates.requests(inventory.operations[interface], own, other))
    for table in (kafka, registry, rest, console, connect, sql_routes, sql):
        yield from table(own, other)


def kafka(own, other):
    for api, values, resource in kafka_apis.requests(own, other):
        yield Attempt("kafka", api, resource, methodcaller("kafka", api, **values))
    for api, fields, error_offset, resource in kafka_apis.encoded_requests(own, other):
        yield Attempt("kafka", api, resource, methodcaller("kafka_encoded", api, fields, error_offset))

    for line, resource in [
        (f"topic create {other.name}-next", f"{other.name}-next"),
        (f"consume {own.name}-orders --group connect-{other.name}-export --count 1", f"connect-{other.name}-export"),
        (f"user create {other.owner.name} --replace", CLUSTER),
        (f"quota set --user {other.owner.name} producer_byte_rate=1", CLUSTER),
        ("consume _schemas --exit-at-end", "_schemas"),
        ("consume connect-configs --exit-at-end", "connect-configs"),
        ("consume default_ksql_processing_log --exit-at-end", "default_ksql_processing_log"),
        ("audit", "__highwater_audit"),
    ]:
        yield Attempt("kafka", line, resource, methodcaller("command", line))


def over_http(interface, server, rows):
    for line, body, resource in rows:
        def run(user, line=line, body=body):
            return user.http(server, line, body(user) if callable(body) else body)
        yield Attempt(interface, line, resource, run)


def registry(own, other):
    topic = f"{other.name}-events"
    subject = f"{topic}-value"
    reference = {"name": "theirs", "subject": subject, "version": 1}
    return over_http("registry", own.platform.broker, [
        (f"POST /subjects/{own.name}-spy-value/versions", {"schema": '"int"', "references": [reference]}, topic),
        (f"PUT /config/{own.name}-spy-value", {"alias": subject}, topic),
    ])


def rest(own, other):
    topic = f"{other.name}-next"
    creation = f"POST {own.platform.v3}/topics"
    yield from over_http("rest", own.platform.broker, [(creation, {"topic_name": topic}, topic)])
    yield Attempt("rest", "join a group", f"{other.name}-web", lambda user: consume(user, other, own))
    yield Attempt("rest", "subscribe", f"{other.name}-orders", lambda user: consume(user, own, other))


def consume(user, team_of_group, team_of_topic):
    """Anybody can create a consumer instance. The denial comes when it subscribes."""
    broker = user.platform.broker
    group = f"/consumers/{team_of_group.name}-web"
    instance = f"{group}/instances/reader"
    created = user.http(broker, f"POST {group}", {"name": "reader"})
    subscribed = user.http(broker, f"POST {instance}/subscription", {"topics": [f"{team_of_topic.name}-orders"]})
    ok(user.http(broker, f"DELETE {instance}"))
    return dataclasses.replace(subscribed, request=created.request)


def console(own, other):
    topic = f"{other.name}-orders"
    group = f"{other.name}-readers"
    connector = f"{other.name}-export"
    reset = {"topic": f"{own.name}-orders", "partition": 0, "to": 0, "end": 0}
    redrive = {"group": group, "from_beginning": True}
    quota = {"entity": {"user": other.owner.name}, "key": "producer_byte_rate", "value": 1}
    question = {"principal": f"User:{other.owner.name}", "host": "127.0.0.1", "operation": "Read",
                "resource_type": "Topic", "resource_name": topic}
    broker = own.platform.broker
    yield from over_http("console", broker, [
        ("GET /console/api/broker/configs?name=1", None, CLUSTER),
        (f"GET /console/api/topic?name={topic}", None, topic),
        (f"GET /console/api/topic/configs?name={topic}", None, topic),
        (f"POST /console/api/topic/empty?name={topic}", {}, topic),
        ("POST /console/api/search", {"topic": topic, "from": "oldest", "limit": 10}, topic),
        ("POST /console/api/search/uncommitted", {"topic": topic, "partition": 0, "offsets": [0]}, topic),
        (f"GET /console/api/group?name={group}", None, group),
        (f"POST /console/api/group/offsets?name={group}", [reset], group),
        (f"DELETE /console/api/group?name={group}", None, group),
        (f"POST /console/api/group/preview?name={group}", {"to": "earliest"}, group),
        (f"GET /console/api/group/configs?name={group}", None, group),
        (f"POST /console/api/group/config?name={group}", {"key": "share.auto.offset.reset", "value": "latest"}, group),
        ("POST /console/api/group/redrive/preview", redrive, group),
        ("POST /console/api/group/redrive", redrive, group),
        ("GET /console/api/quotas", None, CLUSTER),
        ("POST /console/api/quota", quota, CLUSTER),
        ("POST /console/api/explain", question, CLUSTER),
        ("POST /console/api/audit", {}, "__highwater_audit"),
        ("GET /console/api/users", None, CLUSTER),
        (f"DELETE /console/api/user?name={other.owner.name}", None, CLUSTER),
        (f"POST /console/api/user?name={other.owner.name}", {"password": "taken-over-1"}, CLUSTER),
        ("POST /console/api/rest", {"method": "DELETE", "target": f"{own.platform.v3}/topics/{topic}"}, topic),
    ])
    yield from over_http("registry", broker, [
        ("POST /console/api/registry", {"method": "DELETE", "target": f"/subjects/{other.name}-events-value"},
         f"{other.name}-events"),
    ])
    yield from over_http("connect", broker, [
        ("POST /console/api/connect", {"method": "DELETE", "target": f"/connectors/{connector}"}, connector),
    ])
    yield from over_http("sql", broker, [
        ("POST /console/api/sql", {"sql": f"TERMINATE {other.query_id};"}, other.name),
        ("POST /console/api/query", {"sql": f"SELECT * FROM {other.name}_orders;"}, other.name),
    ])


def connect(own, other):
    connector = f"{other.name}-export"
    copy = file_sink(f"{other.name}-copy", other.export) | with_secret(other.secret) | {"name": connector}

    def new(name, keys):
        """A connector with a name of the user's own team, which would be valid without `keys`."""
        def config(user):
            return file_sink(f"{own.name}-orders", f"owners/{user.name}/out.txt") | keys
        return f"PUT /connectors/{own.name}-{name}/config", config, f"{own.name}-{name}"

    return over_http("connect", own.platform.connect, [
        ("GET /metrics", None, "cluster"),
        ("POST /connectors", {"name": connector, "config": copy}, connector),
        ("PUT /connector-plugins/FileStreamSink/config/validate", copy, connector),
        new("topic", {"topics": f"{other.name}-orders"}),
        new("dead-letters", {"errors.deadletterqueue.topic.name": f"{other.name}-orders"}),
        new("group", {"consumer.override.group.id": f"connect-{connector}"}),
        new("file", {"file": other.export}),
        new("secret", with_secret(other.secret)),
    ])


def sql_routes(own, other):
    server = own.platform.sql
    stream = f"{other.name}_orders"
    yield Attempt("sql", "look up state", other.query_id, lambda user: look_up(user, other.query_id))

    push_query = other.owner.send(server, "POST /query-stream", {"sql": f"SELECT * FROM {stream} EMIT CHANGES;"})
    with contextlib.closing(push_query), push_query.getresponse() as response:
        query_id = json.loads(response.readline())["queryId"]
        yield from over_http("sql", server, [
            ("POST /close-query", {"queryId": query_id}, query_id),
            ("POST /query", {"ksql": f"SELECT * FROM {stream};"}, other.name),
            ("POST /inserts-stream", {"target": stream}, other.name),
            (f"GET /status/stream/{stream.upper()}/create", None, None),
        ])


def look_up(user, query_id):
    """The route between servers, which has its errors in a response with the status 200."""
    body = {"query": query_id, "partition": 0, "lookup": {"store": "", "is_timed": False, "from": []},
            "owner": {"instance": 0, "server": "", "thread": 0}}
    reply = user.http(user.platform.sql, "POST /lookup", body)
    return dataclasses.replace(reply, status=1) if "needs the permission" in reply.text else reply


def sql(own, other):
    stream = f"{other.name}_orders"
    statements = [
        f"SELECT * FROM {stream}",
        f"DESCRIBE {stream}",
        f"INSERT INTO {stream} (item) VALUES ('forged')",
        f"TERMINATE {other.query_id}",
    ]
    for statement in statements:
        yield Attempt("sql", f"psql: {statement}", other.name, lambda user, text=statement: user.postgres(text))
    for source in (stream, f"(SELECT * FROM {stream})"):
        yield Attempt("sql", f"psql: COPY {source}", other.name, lambda user, text=source: user.copy(text))

    statements += [
        f"PRINT '{other.name}-orders' FROM BEGINNING LIMIT 1",
        f"EXPLAIN {other.query_id}",
        f"CREATE STREAM {own.name}_spy (item STRING) WITH (KAFKA_TOPIC='{other.name}-orders', VALUE_FORMAT='JSON')",
        f"CREATE STREAM {own.name}_spy WITH (KAFKA_TOPIC='{own.name}-spy') AS SELECT * FROM {stream}",
        f"CREATE STREAM {own.name}_spy WITH (KAFKA_TOPIC='{other.name}-copy') AS SELECT * FROM {own.name}_orders",
        f"CREATE OR REPLACE STREAM {stream} (item STRING) WITH (KAFKA_TOPIC='{own.name}-orders', VALUE_FORMAT='JSON')",
        f"ALTER STREAM {stream} ADD COLUMN extra INT",
        f"ALTER QUERY {other.query_id} OWNER TO '{own.owner.name}'",
        f"ALTER QUERY {other.query_id} ON ERROR STOP",
        f"PAUSE {other.query_id}",
        f"DROP STREAM {other.name}_copy",
        f"RESUME {other.query_id}",
        f"INSERT INTO {stream} SELECT item FROM {own.name}_orders",
        f"INSERT INTO {own.name}_orders SELECT item, 1 AS {own.private} FROM {stream}",
        f"EXPLAIN SELECT * FROM {stream}",
        f"DROP TYPE {other.name}_price",
        f"CREATE SINK CONNECTOR `{other.name}-next`"
        f" WITH ('connector.class'='FileStreamSink', 'topics'='{own.name}-orders')",
        f"DROP CONNECTOR `{other.name}-export`",
    ]
    for statement in statements:
        yield Attempt("sql", statement, other.name, lambda user, text=statement: user.sql(text))

    # The server passes the first three on with the caller's credentials, so another interface records the denial.
    for interface, statement, resource in [
        ("kafka", f"ASSERT TOPIC '{other.name}-orders'", other.name),
        ("registry", f"ASSERT SCHEMA SUBJECT '{other.name}-events-value'", other.name),
        ("connect", f"DESCRIBE CONNECTOR `{other.name}-export`", other.name),
        ("sql", f"CREATE TYPE {other.name}_price AS STRING", None),
    ]:
        yield Attempt(interface, statement, resource, methodcaller("sql", statement))


def lists(user):
    """The requests that succeed for every user, and leave out what it may not see."""
    platform = user.platform
    yield from kafka_apis.lists(user)
    for server, prefix, paths in [
        (platform.broker, "", ["topics", "subjects", "schemas", "contexts"]),
        (platform.broker, platform.v3,
         ["topics", "topics/-/configs", "consumer-groups", "brokers/1/partition-replicas"]),
        (platform.broker, "/console/api", ["topics", "groups", "lags", "transactions", "broker/replicas?name=1"]),
        (platform.connect, "", ["connectors?expand=info"]),
        (platform.sql, "", ["metrics", "clusterStatus"]),
    ]:
        for path in paths:
            yield user.http(server, f"GET {prefix}/{path}")
    for statement in ("SHOW ALL TOPICS", "SHOW STREAMS", "DESCRIBE STREAMS EXTENDED", "SHOW QUERIES EXTENDED",
                      "SHOW CONNECTORS", "SELECT * FROM KSQL_PROCESSING_LOG"):
        yield user.sql(statement)
    yield user.postgres("SELECT * FROM information_schema.columns")
