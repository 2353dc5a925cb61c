"""A team tries to pass each rule for topics, by every API, route, statement and connector."""

from harness import wait_for
from kio.schema.create_topics.v7.request import CreatableTopicConfig
from setting import ok

TOPIC = 2
TOPIC_RULES = 100
WEEK_MS = 7 * 24 * 3600 * 1000

# Each rule, with a setting that breaks it if it has one. A single broker cannot meet the others at all.
RULES = [
    ("sync.required=true", ("flush", "page-cache")),
    ("clean.election.required=true", ("unclean.leader.election.enable", "true")),
    (f"retention.ms.max={WEEK_MS}", ("retention.ms", "-1")),
    ("replication.factor.min=2", None),
    ("insync.replicas.min=2", None),
    ("partitions.max=0", None),
    ("partitions.total.max=1", None),
    ("bytes.total.max=1", None),
    ("name.pattern=.*-kept", None),
]


def creations(user, team, topic, setting):
    """The text of each response. Those that can carry no setting are only sent for rules that defaults break."""
    platform = user.platform
    name, value = setting or ("max.message.bytes", "1000")
    configs = [{"name": name, "value": value}]
    yield user.kafka("CreateTopics", TopicName=topic, num_partitions=-1, replication_factor=-1, assignments=(),
                     configs=(CreatableTopicConfig(name=name, value=value),)).text
    yield user.command(f"topic create {topic} -c {name}={value}").text
    yield user.http(platform.broker, f"POST {platform.v3}/topics", {"topic_name": topic, "configs": configs}).text
    yield failure_of_source(user, topic, {f"topic.creation.default.{name}": value})
    if name == "retention.ms":
        yield user.sql(f"CREATE STREAM {team.name}_ruled (n INT) WITH (KAFKA_TOPIC='{topic}', VALUE_FORMAT='JSON',"
                       f" PARTITIONS=1, RETENTION_MS={WEEK_MS + 1})").text
    if setting:
        return

    options = f"WITH (KAFKA_TOPIC='{topic}', VALUE_FORMAT='JSON', PARTITIONS=1)"
    yield user.sql(f"CREATE STREAM {team.name}_ruled (n INT) {options}").text
    yield user.postgres(f"CREATE TABLE {team.name}_ruled (n INT PRIMARY KEY, m INT) {options}").text
    yield user.sql(f"CREATE STREAM {team.name}_ruled {options} AS SELECT * FROM {team.name}_orders").text

    # The responses of automatic creation have no text.
    user.kafka("Metadata", TopicName=topic, topic_id=None, allow_auto_topic_creation=True)


def alterations(user, topic, name, value):
    platform = user.platform
    configs = f"{platform.v3}/topics/{topic}/configs"
    for api in ("AlterConfigs", "IncrementalAlterConfigs"):
        yield user.kafka(api, resource_type=TOPIC, resource_name=topic, name=name, value=value).text
    yield user.command(f"topic alter {topic} -c {name}={value}").text
    yield user.http(platform.broker, f"PUT {configs}/{name}", {"value": value}).text
    yield user.http(platform.broker, f"POST {configs}:alter", {"data": [{"name": name, "value": value}]}).text


def additions(user, topic):
    platform = user.platform
    yield user.kafka("CreatePartitions", TopicName=topic, count=2, assignments=None).text
    yield user.command(f"topic alter {topic} --partitions 2").text
    yield user.http(platform.broker, f"PATCH {platform.v3}/topics/{topic}", {"partitions_count": 2}).text


def failure_of_source(user, topic, keys):
    worker = user.platform.connect
    source = worker.dir / f"owners/{user.name}/input.txt"
    source.write_text("a line\n")
    creation = {"topic.creation.default.partitions": "1", "topic.creation.default.replication.factor": "1"}
    ok(user.http(worker, f"PUT /connectors/{topic}/config",
                 {"connector.class": "FileStreamSource", "file": str(source), "topic": topic} | creation | keys))

    def failure():
        status = user.http(worker, f"GET /connectors/{topic}/status").text
        return "FAILED" in status and status

    status = wait_for(f"the failure of {topic}", failure)
    ok(user.http(worker, f"DELETE /connectors/{topic}"))
    return status


def no_interface_passes_a_rule_for_topics(platform, own, _other):
    user = own.owner
    prefix = f"{own.name}-ruled"
    kept = f"{prefix}-kept"
    platform.administer(f"topic create {kept} --partitions 1")
    before = platform.administer(f"topic describe {kept}")

    for rule, setting in RULES:
        platform.administer(f"rule set {rule} --prefix {prefix}")
        key = rule.partition("=")[0]
        texts = list(creations(user, own, f"{prefix}-new", setting))
        if setting:
            texts += alterations(user, kept, *setting)
        elif key.startswith(("partitions", "replication", "insync")):
            texts += additions(user, kept)
        assert not [text for text in texts if f"rule {key}=" not in text], (rule, texts)

        assert f"{prefix}-new" not in platform.administer("topic list"), rule
        assert platform.administer(f"topic describe {kept}") == before, rule
        assert user.command(f"rule delete {key} --prefix {prefix}").status == 1
        assert user.kafka("IncrementalAlterConfigs", resource_type=TOPIC_RULES, resource_name=prefix, name=key,
                          config_operation=1).status == 1
        platform.administer(f"rule delete {key} --prefix {prefix}")


def an_older_topic_is_listed_and_keeps_working(platform, own, _other):
    topic = f"{own.name}-orders"
    platform.administer(f"rule set replication.factor.min=2 --prefix {topic}")
    listed = platform.operator.command("rule check")
    assert listed.status == 1 and topic in listed.text and "replication factor is 1" in listed.text, listed
    assert f"topic {topic} breaks the rule" in platform.operator.command("cluster health").text
    own.check_flow()

    platform.administer(f"rule delete replication.factor.min --prefix {topic}")
    platform.administer("rule check")
    assert "TopicRules" in platform.administer("audit --json")


RULE_CHECKS = [no_interface_passes_a_rule_for_topics, an_older_topic_is_listed_and_keeps_working]
