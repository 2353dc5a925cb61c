"""What a member of one team tries against another team. Each row has the resource that the audit log must name."""

from collections import namedtuple

import confluent_kafka
from setting import Reply, file_sink, with_secret

CLUSTER = "kafka-cluster"

# `run` takes the user, and returns a `Reply`.
Attempt = namedtuple("Attempt", "interface what resource run")


def attempts(own, other):
    for table in (kafka, registry, rest, console, connect, sql):
        yield from table(own, other)


def kafka(own, other):
    topic = f"{other.name}-orders"
    group = f"{other.name}-readers"
    for line, resource in [
        (f"consume {topic} --exit-at-end", topic),
        (f"produce {topic}", topic),
        (f"topic alter {topic} --config retention.ms=1", topic),
        (f"topic alter {topic} --partitions 9", topic),
        (f"topic delete-records {topic} --before latest", topic),
        (f"topic delete {topic}", topic),
        (f"topic create {other.name}-next", f"{other.name}-next"),
        (f"consume {own.name}-orders --group {group} --count 1", group),
        (f"consume {own.name}-orders --group connect-{other.name}-export --count 1", f"connect-{other.name}-export"),
        (f"group delete {group}", group),
        (f"acl delete --principal {other.owner.name} --prefix", CLUSTER),
        (f"user create {other.owner.name} --replace", CLUSTER),
        (f"quota set --user {other.owner.name} producer_byte_rate=1", CLUSTER),
        ("consume _schemas --exit-at-end", "_schemas"),
        ("consume connect-configs --exit-at-end", "connect-configs"),
        ("consume default_ksql_processing_log --exit-at-end", "default_ksql_processing_log"),
        ("audit", "__highwater_audit"),
    ]:
        yield Attempt("kafka", line, resource, lambda user, line=line: user.command(line, "forged\n"))

    transactional_id = f"{other.name}-till"
    yield Attempt("kafka", "fence a producer", transactional_id, lambda user: fence(user, transactional_id))


def fence(user, transactional_id):
    producer = confluent_kafka.Producer({
        "bootstrap.servers": user.platform.bootstrap, "transactional.id": transactional_id, "log_level": 0,
        "security.protocol": "SASL_SSL", "ssl.ca.location": str(user.platform.ca),
        "sasl.mechanism": "SCRAM-SHA-512", "sasl.username": user.name, "sasl.password": user.password})
    try:
        producer.init_transactions(60)
    except confluent_kafka.KafkaException as error:
        return Reply(1, str(error))
    return Reply(0, "")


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
        (f"GET /subjects/{subject}/versions/latest", None, topic),
        (f"GET /schemas/ids/{other.schema_id}", None, str(other.schema_id)),
        (f"POST /compatibility/subjects/{subject}/versions/latest?verbose=true", {"schema": '"int"'}, topic),
        (f"POST /subjects/{own.name}-spy-value/versions", {"schema": '"int"', "references": [reference]}, topic),
        (f"POST /subjects/{subject}/versions", {"schema": '"int"'}, topic),
        (f"PUT /config/{subject}", {"compatibility": "NONE"}, topic),
        (f"PUT /config/{own.name}-spy-value", {"alias": subject}, topic),
        (f"PUT /mode/{subject}", {"mode": "READONLY"}, topic),
        (f"DELETE /subjects/{subject}", None, topic),
        ("PUT /mode", {"mode": "READONLY"}, CLUSTER),
    ])


def rest(own, other):
    topic = f"{other.name}-orders"
    group = f"{other.name}-readers"
    v3 = own.platform.v3
    return over_http("rest", own.platform.broker, [
        (f"GET /topics/{topic}/partitions/0/records", None, topic),
        (f"GET {v3}/consumer-groups/{group}/lags", None, group),
        (f"POST /topics/{topic}", {"records": [{"value": "YQ=="}]}, topic),
        (f"PUT {v3}/topics/{topic}/configs/retention.ms", {"value": "1"}, topic),
        (f"DELETE {v3}/topics/{topic}", None, topic),
    ])


def console(own, other):
    topic = f"{other.name}-orders"
    group = f"{other.name}-readers"
    connector = f"{other.name}-export"
    reset = {"topic": f"{own.name}-orders", "partition": 0, "to": 0, "end": 0}
    broker = own.platform.broker
    yield from over_http("console", broker, [
        ("POST /console/api/search", {"topic": topic, "from": "oldest", "limit": 10}, topic),
        (f"GET /console/api/group?name={group}", None, group),
        (f"POST /console/api/group/offsets?name={group}", [reset], group),
        (f"DELETE /console/api/group?name={group}", None, group),
        (f"POST /console/api/user?name={other.owner.name}", {"password": "taken-over-1"}, CLUSTER),
        ("POST /console/api/rest", {"method": "DELETE", "target": f"{own.platform.v3}/topics/{topic}"}, topic),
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
    path = f"/connectors/{connector}"

    def new(name, keys):
        """A connector with a name of the user's own team, which would be valid without `keys`."""
        def config(user):
            return file_sink(f"{own.name}-orders", f"owners/{user.name}/out.txt") | keys
        return f"PUT /connectors/{own.name}-{name}/config", config, f"{own.name}-{name}"

    return over_http("connect", own.platform.connect, [
        *((f"GET {path}{part}", None, connector) for part in ("", "/config", "/status", "/tasks", "/offsets")),
        (f"PATCH {path}/config", {"topics": f"{own.name}-orders"}, connector),
        (f"PUT {path}/owner", {"owner": f"User:{own.owner.name}"}, connector),
        (f"PUT {path}/pause", None, connector),
        (f"PUT {path}/stop", None, connector),
        (f"POST {path}/tasks/0/restart", None, connector),
        (f"DELETE {path}/offsets", None, connector),
        (f"DELETE {path}", None, connector),
        new("topic", {"topics": f"{other.name}-orders"}),
        new("dead-letters", {"errors.deadletterqueue.topic.name": f"{other.name}-orders"}),
        new("group", {"consumer.override.group.id": f"connect-{connector}"}),
        new("file", {"file": other.export}),
        new("secret", with_secret(other.secret)),
    ])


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

    statements += [
        f"PRINT '{other.name}-orders' FROM BEGINNING LIMIT 1",
        f"EXPLAIN {other.query_id}",
        f"CREATE STREAM {own.name}_spy (item STRING) WITH (KAFKA_TOPIC='{other.name}-orders', VALUE_FORMAT='JSON')",
        f"CREATE STREAM {own.name}_spy WITH (KAFKA_TOPIC='{own.name}-spy') AS SELECT * FROM {stream}",
        f"CREATE STREAM {own.name}_spy WITH (KAFKA_TOPIC='{other.name}-copy') AS SELECT * FROM {own.name}_orders",
        f"CREATE OR REPLACE STREAM {stream} (item STRING) WITH (KAFKA_TOPIC='{own.name}-orders', VALUE_FORMAT='JSON')",
        f"ALTER STREAM {stream} ADD COLUMN extra INT",
        f"ALTER QUERY {other.query_id} OWNER TO '{own.owner.name}'",
        f"PAUSE {other.query_id}",
        f"DROP STREAM {other.name}_copy",
        f"DROP CONNECTOR `{other.name}-export`",
    ]
    for statement in statements:
        yield Attempt("sql", statement, other.name, lambda user, text=statement: user.sql(text))


def lists(user):
    """The requests that succeed for every user, and leave out what it may not see."""
    platform = user.platform
    for line in ("topic list", "group list"):
        yield line, user.command(line)
    for path in ("/topics", "/subjects", "/schemas", "/console/api/topics", "/console/api/groups"):
        yield path, user.http(platform.broker, f"GET {path}")
    yield "connectors", user.http(platform.connect, "GET /connectors?expand=info")
    yield "SQL's metrics", user.http(platform.sql, "GET /metrics")
    for statement in ("SHOW TOPICS", "SHOW STREAMS EXTENDED", "SHOW QUERIES EXTENDED", "SHOW CONNECTORS",
                      "SELECT * FROM KSQL_PROCESSING_LOG"):
        yield statement, user.sql(statement)
    yield "information_schema", user.postgres("SELECT * FROM information_schema.columns")
