//! The guard of `_schemas`.

use super::*;

const NAME: &str = "_schemas";
const POLICY: &str = "cleanup.policy";

#[test]
fn automatic_creation_ignores_the_defaults_of_the_brokers() {
    let mut harness = Harness::new(&[("num.partitions", "6")]);
    assert_eq!(harness.create_one(topic(NAME, -1, -1)), ok());
    assert_eq!(harness.image().topic(NAME).unwrap().partition_count(), 1);
    assert!(harness.topic_configs(NAME).starts_with("cleanup.policy=compact flush=sync"));
}

#[test]
fn a_topic_that_no_registry_could_use_is_not_created() {
    let mut harness = Harness::new(&[]);
    for wanted in
        [topic(NAME, 2, 1), assigned(NAME, &[(0, &[1]), (1, &[1])]), configured(NAME, &[(POLICY, Some("delete"))])]
    {
        assert_eq!(harness.create_one(wanted).0, ErrorCode::PolicyViolation);
    }
    assert!(harness.image().topic(NAME).is_none());
}

#[test]
fn the_topic_of_another_registry_takes_only_harmless_changes() {
    let mut harness = Harness::new(&[]);
    let wanted = configured(NAME, &[(POLICY, Some("compact"))]);
    assert_eq!(harness.create_one(wanted.clone()), ok());
    assert_eq!(harness.create_one(wanted).0, ErrorCode::TopicAlreadyExists);

    assert_eq!(harness.add_partitions(NAME, 3, None).0, ErrorCode::PolicyViolation);
    assert_eq!(harness.replace(TOPIC, NAME, &[("retention.ms", Some("1"))]).0, ErrorCode::PolicyViolation);
    for change in [
        (SET, POLICY, Some("delete")),
        (APPEND, POLICY, Some("delete")),
        (SUBTRACT, POLICY, Some("compact")),
        (DELETE, POLICY, None),
    ] {
        assert_eq!(harness.change(TOPIC, NAME, &[change]).0, ErrorCode::PolicyViolation, "{change:?}");
    }

    assert_eq!(harness.change(TOPIC, NAME, &[(SET, "retention.ms", Some("1"))]), ok());
    assert_eq!(harness.topic_configs(NAME), "cleanup.policy=compact retention.ms=1");
}

#[test]
fn the_topic_is_deleted_only_if_the_controller_allows_it() {
    let check = |settings: &[(&str, &str)], expected: ErrorCode| {
        let mut harness = Harness::new(settings);
        assert_eq!(harness.create_one(topic(NAME, -1, -1)), ok());
        assert_eq!(harness.delete(vec![by_name(NAME)])[0].0, expected);
        assert_eq!(harness.image().topic(NAME).is_none(), expected == ErrorCode::None);
    };
    check(&[], ErrorCode::PolicyViolation);
    check(&[("schema.topic.delete.enable", "true")], ErrorCode::None);
}
