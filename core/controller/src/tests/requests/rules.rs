//! The rules for topics hold on every request that creates or alters one.

use highwater_metadata::rules::Violation;
use highwater_wire::alter_partition_reassignments::{
    AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic,
};
use highwater_wire::describe_topic_rules::RESOURCE_TYPE as RULES;

use super::*;

const TOPIC: i8 = 2;
const BROKER: i8 = 4;
const SET: i8 = 0;
const DELETE: i8 = 1;

impl Harness {
    fn of_three_brokers() -> Self {
        let mut harness = Self::new(&[]);
        harness.register(2, 2);
        harness.register(3, 3);
        harness
    }

    fn set(&mut self, kind: i8, name: &str, setting: &str) -> (ErrorCode, String) {
        let (key, value) = setting.split_once('=').unwrap();
        self.change(kind, name, &[(SET, key, Some(value))])
    }

    fn reassign(&mut self, name: &str, partition_index: i32, replicas: Option<&[i32]>) -> (ErrorCode, String) {
        let partitions = vec![ReassignablePartition { partition_index, replicas: replicas.map(<[i32]>::to_vec) }];
        let topics = vec![ReassignableTopic { name: name.into(), partitions }];
        let request = AlterPartitionReassignmentsRequest { topics, ..Default::default() };
        match self.ask(ControllerRequest::AlterPartitionReassignments(request)) {
            ControllerResponse::AlterPartitionReassignments(response) => {
                let row = &response.responses[0].partitions[0];
                outcome(row.error_code, row.error_message.as_deref())
            }
            other => panic!("{other:?}"),
        }
    }

    fn violations(&self) -> Vec<String> {
        Violation::all(self.image()).iter().map(ToString::to_string).collect()
    }
}

#[track_caller]
fn assert_breaks((code, message): (ErrorCode, String), rule: &str) {
    assert!(code == ErrorCode::PolicyViolation && message.contains(rule), "{rule}: {code:?}: {message}");
}

#[test]
fn a_setting_that_breaks_a_rule_is_rejected_on_every_path() {
    for (rule, setting) in [
        ("insync.replicas.min=2", "min.insync.replicas=1"),
        ("sync.required=true", "flush=page-cache"),
        ("clean.election.required=true", "unclean.leader.election.enable=true"),
        ("retention.ms.max=604800000", "retention.ms=604800001"),
        ("retention.ms.max=604800000", "retention.ms=-1"),
        ("retention.ms.max=604800000", "cleanup.policy=compact"),
        ("retention.ms.max=604800000", "cleanup.policy="),
        ("retention.ms.max=604800000", "segment.ms=999999999999"),
        ("retention.ms.max=604800000", "message.timestamp.after.max.ms=999999999999"),
    ] {
        let mut harness = Harness::of_three_brokers();
        assert_eq!(harness.set(RULES, "", rule), ok());
        assert_eq!(harness.create_one(topic("good", 1, 3)), ok());
        let records = harness.log.len();

        let (key, value) = setting.split_once('=').unwrap();
        let created = CreatableTopic { replication_factor: 3, ..configured("bad", &[(key, Some(value))]) };
        assert_breaks(harness.create_one(created), rule);
        assert_breaks(harness.set(TOPIC, "good", setting), rule);
        assert_breaks(harness.replace(TOPIC, "good", &[(key, Some(value))]), rule);
        assert_eq!(harness.log.len(), records, "{setting}");
    }
}

#[test]
fn no_topic_breaks_a_rule_through_its_defaults() {
    let mut harness = Harness::of_three_brokers();
    harness.set(RULES, "short-", "retention.ms.max=1000");
    assert_breaks(harness.create_one(topic("short-a", 1, 3)), "retention.ms.max=1000 for the prefix short-");
    assert_eq!(harness.create_one(configured("short-a", &[("retention.ms", Some("1000"))])), ok());
    assert_breaks(harness.change(TOPIC, "short-a", &[(DELETE, "retention.ms", None)]), "retention.ms is 604800000");
    assert_breaks(harness.replace(TOPIC, "short-a", &[]), "retention.ms.max");

    harness.set(RULES, "", "sync.required=true");
    assert_breaks(harness.set(BROKER, "", "log.flush=page-cache"), "topic short-a breaks the rule sync.required");
    assert_breaks(harness.set(BROKER, "2", "log.flush=page-cache"), "its flush is page-cache on broker 2");
    assert_breaks(harness.set(BROKER, "", "log.roll.ms=604800001"), "its segment.ms is 604800001");
}

/// The controller checked only its own view, in which its override hid the default.
#[test]
fn an_override_on_one_broker_hides_no_violation_on_the_others() {
    let mut harness = Harness::of_three_brokers();
    assert_eq!(harness.create_one(topic("t", 1, 3)), ok());
    assert_eq!(harness.set(BROKER, "1", "log.flush=sync"), ok());
    assert_eq!(harness.set(BROKER, "", "log.retention.ms=-1"), ok());
    for broker in ["1", "2"] {
        assert_eq!(harness.set(BROKER, broker, "log.retention.ms=1000"), ok());
    }

    harness.set(RULES, "", "sync.required=true");
    assert_breaks(harness.set(BROKER, "", "log.flush=page-cache"), "its flush is page-cache on other brokers");

    harness.set(RULES, "", "retention.ms.max=1000");
    let expected =
        "topic t breaks the rule retention.ms.max=1000 for all topics: its retention.ms is -1 on other brokers";
    assert_eq!(harness.violations(), [expected]);
    assert_breaks(harness.create_one(topic("u", 1, 3)), "retention.ms.max");
}

#[test]
fn replicas_partitions_and_names_have_their_limits() {
    let mut harness = Harness::of_three_brokers();
    for rule in ["replication.factor.min=3", "partitions.max=4", r"name.pattern=[a-z]+\.[a-z]+"] {
        assert_eq!(harness.set(RULES, "", rule), ok());
    }
    assert_breaks(harness.create_one(topic("shop.orders", 1, 2)), "its replication factor is 2");
    assert_breaks(harness.create_one(assigned("shop.orders", &[(0, &[1])])), "replication.factor.min=3");
    assert_breaks(harness.create_one(topic("shop.orders", 5, 3)), "partitions.max=4");
    assert_breaks(harness.create_one(topic("shop.orders2", 1, 3)), "name.pattern");

    assert_eq!(harness.create_one(topic("shop.orders", 2, 3)), ok());
    assert_breaks(harness.add_partitions("shop.orders", 5, None), "partitions.max=4");
    assert_breaks(harness.reassign("shop.orders", 1, Some(&[1, 2])), "replication.factor.min=3");
    assert_eq!(harness.add_partitions("shop.orders", 4, None), ok());
    assert_eq!(harness.violations(), [""; 0]);
}

#[test]
fn the_longest_prefix_decides_and_the_brokers_topics_are_exempt() {
    let mut harness = Harness::of_three_brokers();
    harness.set(RULES, "", "replication.factor.min=3");
    harness.set(RULES, "", "retention.ms.max=604800000");
    harness.set(RULES, "tmp.", "replication.factor.min=1");
    harness.set(RULES, "tmp.state", "compacted.exempt=true");
    harness.set(RULES, "tmp.archive", "retention.ms.max=-1");

    let compacted = [("cleanup.policy", Some("compact"))];
    assert_eq!(harness.create_one(configured("tmp.state", &compacted)), ok());
    assert_eq!(harness.create_one(configured("tmp.archive", &[("retention.ms", Some("-1"))])), ok());
    assert_eq!(harness.create_one(configured("__consumer_offsets", &compacted)), ok());
    assert_breaks(harness.create_one(configured("tmp.other", &compacted)), "retention.ms.max=604800000 for all topics");
    assert_breaks(harness.create_one(topic("tmp", 1, 1)), "replication.factor.min=3");
}

#[test]
fn totals_count_all_topics_of_a_prefix_and_of_one_request() {
    let mut harness = Harness::of_three_brokers();
    harness.set(RULES, "shop-", "partitions.total.max=5");
    let results = harness.create(["shop-a", "shop-b", "shop-c", "bank-a"].map(|name| topic(name, 2, 1)).into(), false);
    let codes: Vec<_> = results.iter().map(|result| result.error_code).collect();
    assert_eq!(codes, [0, 0, ErrorCode::PolicyViolation.code(), 0]);
    assert_breaks(harness.add_partitions("shop-a", 4, None), "the total is 6 partitions");

    // Each of these replicas counts with 3 MiB.
    harness.set(RULES, "logs-", "bytes.total.max=7340032");
    let sized = [("retention.bytes", Some("2097152")), ("segment.bytes", Some("1048576"))];
    assert_breaks(harness.create_one(topic("logs-a", 1, 1)), "its retention.bytes is -1");
    assert_eq!(harness.create_one(configured("logs-a", &sized)), ok());
    assert_eq!(harness.create_one(configured("logs-b", &sized)), ok());
    assert_breaks(harness.create_one(configured("logs-c", &sized)), "the total is 9437184 bytes");
    assert_breaks(harness.add_partitions("logs-a", 2, None), "bytes.total.max");
    assert_breaks(harness.reassign("logs-a", 0, Some(&[1, 2])), "bytes.total.max");
    assert_breaks(harness.set(TOPIC, "logs-a", "segment.bytes=4194304"), "bytes.total.max");
    assert_eq!(harness.set(TOPIC, "logs-a", "retention.bytes=3145728"), ok());

    // An exempt topic counted for nothing, and then passed for one that was older than the rule.
    harness.set(RULES, "logs-", "compacted.exempt=true");
    assert_eq!(harness.create_one(configured("logs-c", &[("cleanup.policy", Some("compact"))])), ok());
    let deleting = [("cleanup.policy", Some("delete")), sized[0]];
    assert_breaks(harness.replace(TOPIC, "logs-c", &deleting), "bytes.total.max");
}

#[test]
fn an_older_topic_is_listed_and_may_change_unless_that_makes_it_worse() {
    let mut harness = Harness::of_three_brokers();
    harness.create_one(assigned("old", &[(0, &[1, 2]), (1, &[1, 2])]));
    harness.set(RULES, "", "replication.factor.min=3");
    harness.set(RULES, "", "retention.ms.max=1000");
    assert_eq!(
        harness.violations(),
        [
            "topic old breaks the rule replication.factor.min=3 for all topics: its replication factor is 2",
            "topic old breaks the rule retention.ms.max=1000 for all topics: its retention.ms is 604800000",
        ]
    );

    assert_eq!(harness.set(TOPIC, "old", "max.message.bytes=1000"), ok());
    assert_eq!(harness.set(TOPIC, "old", "retention.ms=5000"), ok());
    assert_breaks(harness.set(TOPIC, "old", "retention.ms=5001"), "retention.ms.max");
    assert_eq!(harness.reassign("old", 0, Some(&[1, 2, 3])), ok());
    assert_eq!(harness.reassign("old", 0, None), ok());
    assert_eq!(harness.reassign("old", 0, Some(&[2, 3])), ok());
    assert_breaks(harness.reassign("old", 1, Some(&[1])), "replication.factor.min");
}

#[test]
fn rules_are_validated_and_survive_a_snapshot() {
    let mut harness = Harness::new(&[]);
    for (prefix, rule) in
        [("", "replicas.min=3"), ("", "name.pattern=("), ("", "partitions.max=x"), ("a*", "sync.required=true")]
    {
        assert_ne!(harness.set(RULES, prefix, rule).0, ErrorCode::None, "{prefix} {rule}");
    }
    assert!(harness.image().rules().is_empty());

    harness.set(RULES, "", "name.pattern=a.*");
    harness.set(RULES, "a-", "partitions.max=1");
    let image = harness.image();
    let restored = Image::from_snapshot(Arc::clone(image.broker_config()), image.offset(), &image.to_records());
    assert_eq!((restored.rules(), restored.rules().iter().count()), (image.rules(), 2));

    harness.change(RULES, "", &[(DELETE, "name.pattern", None)]);
    assert_eq!(harness.create_one(topic("b", 2, 1)), ok());
}
