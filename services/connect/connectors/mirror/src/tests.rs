//! What can be tested without a cluster. The suite `connect-mirror` does the rest.

use highwater_base::ids::PartitionIndex;
use highwater_connect_api::model::Value;
use highwater_connect_api::{Record, SourceOffset, SourcePartition, TopicPartition, Warnings};
use highwater_wire::Uuid;
use highwater_wire::describe_configs::DescribeConfigsResourceResult;
use highwater_wire::offset_fetch::{OffsetFetchResponse, OffsetFetchResponsePartition, OffsetFetchResponseTopic};
use serde_json::json;

use super::*;
use crate::client_keys::Role;
use crate::cluster::{Listing, Side};
use crate::format::StoredPosition;
use crate::keys::IDENTITY_POLICY;
use crate::naming::Naming;
use crate::replica::{Share, TopicIds};
use crate::settings::{ConfigRules, Settings};
use crate::translation::Translation;

fn config(mirror: Mirror, pairs: &[(&str, &str)]) -> Config {
    let usual = [("source.cluster.alias", "old"), ("source.cluster.bootstrap.servers", "localhost:1")];
    let properties = usual.iter().chain(pairs).map(|(key, value)| (key.to_string(), value.to_string()));
    Config::new(properties.collect(), mirror.description().keys).unwrap()
}

fn context(mirror: Mirror, pairs: &[(&str, &str)]) -> Context {
    Context {
        group: "connect".to_owned(),
        connector: "mirror".to_owned(),
        task: 0,
        config: config(mirror, pairs),
        access: Arc::new(Access::OPERATOR),
        cluster: Arc::default(),
        permit: Default::default(),
        is_trial: false,
        warnings: Warnings::default(),
    }
}

fn naming(pairs: &[(&str, &str)]) -> Naming {
    Naming::new(&config(Mirror::Source, pairs))
}

fn orders(index: i32) -> TopicPartition {
    TopicPartition::new("orders", PartitionIndex(index))
}

#[test]
fn copies_and_internal_topics_are_named_as_in_java() {
    let names = |pairs| {
        let naming = naming(pairs);
        [naming.remote("orders"), naming.remote("heartbeats"), naming.checkpoints(), naming.offset_syncs()].join(" ")
    };
    let internal = "old.checkpoints.internal mm2-offset-syncs.old.internal";
    assert_eq!(names(&[]), format!("old.orders old.heartbeats {internal}"));
    assert_eq!(names(&[("replication.policy.class", IDENTITY_POLICY)]), format!("orders old.heartbeats {internal}"));
    assert_eq!(
        names(&[("replication.policy.separator", "_")]),
        "old_orders old_heartbeats old_checkpoints_internal mm2-offset-syncs_old_internal"
    );
}

#[test]
fn internal_topics_and_copies_of_the_target_are_never_copied() {
    let default = naming(&[]);
    for topic in ["__x", ".x", "mm2-offsets.a.internal", "a.checkpoints.internal", "target.x", "third.target.x"] {
        assert!(default.is_excluded(topic), "{topic}");
    }
    for topic in ["x", "x.target", "mytarget.x", "x.internal", "third.x"] {
        assert!(!default.is_excluded(topic), "{topic}");
    }
    assert!(!naming(&[("replication.policy.class", IDENTITY_POLICY)]).is_excluded("target.x"));
}

#[test]
fn a_cluster_is_its_own_source_only_if_copies_can_be_told_by_their_names() {
    let listing = |id: &str| Listing { cluster_id: Some(id.to_owned()), ..Listing::default() };
    let check = |source, pairs| listing(source).is_also(&listing("a"), &naming(pairs)).ok();
    let (identity, joined) = ([("replication.policy.class", IDENTITY_POLICY)], [("replication.policy.separator", "")]);
    let verdicts = [check("b", &identity), check("a", &[]), check("a", &identity), check("a", &joined)];
    assert_eq!(verdicts, [Some(false), Some(true), None, None]);
}

#[test]
fn patterns_match_whole_names_and_exclusion_takes_precedence() {
    let config = config(Mirror::Source, &[("topics", r"^shop[\w]*, orders"), ("topics.blacklist", ".*_tmp")]);
    let filter = Filter::new(&config, "topics").unwrap();
    assert_eq!(["shop1", "orders", "orders2", "shop_tmp"].map(|it| filter.selects(it)), [true, true, false, false]);
}

#[test]
fn bad_patterns_and_aliases_are_named() {
    let config = config(Mirror::Checkpoint, &[("groups", "("), ("source.cluster.alias", "a/b")]);
    let problems = Mirror::Checkpoint.check(&config, &Access::OPERATOR);
    assert_eq!(problems.iter().map(|it| &it.key).collect::<Vec<_>>(), ["groups", "source.cluster.alias"]);
}

#[test]
fn every_partition_has_one_task_and_a_topic_is_spread_evenly() {
    for (topic, count, tasks) in [("a", 10, 4), ("b", 1, 3), ("c", 7, 1), ("d", 2, 5)] {
        let share = |task| Share { task, count: tasks }.partitions(topic, count).map(|index| index.0).collect();
        let shares: Vec<Vec<i32>> = (0..tasks).map(share).collect();
        let mut all = shares.concat();
        all.sort_unstable();
        assert_eq!(all, (0..count as i32).collect::<Vec<_>>());
        assert!(shares.iter().all(|share| share.len() <= count.div_ceil(tasks)), "{shares:?}");

        for index in all {
            let partition = TopicPartition::new(topic, PartitionIndex(index));
            assert_eq!(Share { task: 0, count: tasks }.contains(&partition), shares[0].contains(&index));
        }
    }
}

#[tokio::test]
async fn tasks_pass_bytes_through_unless_a_converter_is_named() {
    let plan = async |mirror: Mirror, pairs| mirror.plan(&context(mirror, pairs), 3).await.unwrap();
    let tasks = plan(Mirror::Source, &[("value.converter", "StringConverter")]).await;
    assert_eq!(tasks.len(), 3);
    assert_eq!(tasks[0].keys().collect::<Vec<_>>(), ["header.converter", "key.converter", "task.count"]);
    assert_eq!(plan(Mirror::Checkpoint, &[]).await.len(), 1);
    assert_eq!(plan(Mirror::Heartbeat, &[("emit.heartbeats.enabled", "false")]).await.len(), 0);
}

#[tokio::test]
async fn positions_have_javas_format_and_others_are_refused() {
    let ids = TopicIds { source: Uuid(1), target: Uuid(2) };
    let epoch = Some(highwater_base::ids::LeaderEpoch(7));
    let position = format::position(format::source_partition("old", &orders(2)), 41, ids, epoch);
    assert_eq!(position.partition.to_string(), r#"{"cluster":"old","partition":2,"topic":"orders"}"#);
    let parsed = format::parse_position(&position.partition, position.offset.as_ref().unwrap());
    assert_eq!(parsed, Some(("old".to_owned(), orders(2), StoredPosition { next: 42, ids, epoch })));
    let (.., of_java) =
        format::parse_position(&position.partition, json!({"offset": 41}).as_object().unwrap()).unwrap();
    assert_eq!(of_java, StoredPosition { next: 42, ids: TopicIds::default(), epoch: None });

    let is_accepted = async |partition: &SourcePartition, offset: serde_json::Value| {
        let offset = SourceOffset { partition: partition.clone(), offset: offset.as_object().cloned() };
        Mirror::Source.alter_offsets(&context(Mirror::Source, &[]), &OffsetChange::Source(vec![offset])).await.is_ok()
    };
    let other = SourcePartition::new([("topic", "orders")]);
    assert!(is_accepted(&position.partition, json!({"offset": -1})).await && is_accepted(&other, json!(null)).await);
    assert!(!is_accepted(&position.partition, json!({"offset": -2})).await);
    assert!(!is_accepted(&position.partition, json!({"offset": "7"})).await);
    assert!(!is_accepted(&other, json!({"offset": 7})).await);
}

#[test]
fn checkpoints_and_heartbeats_have_javas_format() {
    let check = |record: Record, key: &'static [u8], value: &'static [u8]| {
        assert_eq!([record.key.value, record.value.value], [key, value].map(|it| Value::Bytes(it.into())));
    };
    check(
        format::checkpoint(&"c".into(), ("g", &orders(2)), (5, 7), "m"),
        b"\0\x01g\0\x06orders\0\0\0\x02",
        b"\0\0\0\0\0\0\0\0\0\x05\0\0\0\0\0\0\0\x07\0\x01m",
    );
    check(format::heartbeat(&"h".into(), "a", "b", 9), b"\0\x01a\0\x01b", b"\0\0\0\0\0\0\0\0\0\x09");
}

fn row(name: &str, value: &str, config_source: i8) -> DescribeConfigsResourceResult {
    DescribeConfigsResourceResult {
        name: name.to_owned(),
        value: Some(value.to_owned()),
        config_source,
        ..Default::default()
    }
}

fn rules(pairs: &[(&str, &str)]) -> ConfigRules {
    ConfigRules::new(&config(Mirror::Source, pairs)).unwrap()
}

#[test]
fn a_new_copy_inherits_the_sources_retention_and_the_targets_encryption() {
    let source = [row("retention.ms", "-1", 4), row("encryption", "off", 5)];
    assert_eq!(rules(&[]).settings(&source), [("retention.ms".into(), Some("-1".into()))].into());
    assert_eq!(rules(&[("use.defaults.from", "target")]).settings(&source), Settings::new());
}

#[test]
fn an_inherited_value_never_makes_an_existing_copy_keep_less() {
    for (key, source, copy, changes_and_hazards) in [
        ("retention.ms", "-1", "5", (1, 0)),
        ("retention.ms", "5", "10", (0, 0)),
        ("retention.bytes", "5", "-1", (0, 0)),
        ("cleanup.policy", "compact", "compact,delete", (1, 0)),
        ("cleanup.policy", "compact", "delete", (0, 1)),
        ("message.timestamp.type", "LogAppendTime", "CreateTime", (0, 1)),
    ] {
        let rules = rules(&[]);
        let source = [row(key, source, 4)];
        let copy = [row(key, copy, 1)];
        let changes = rules.inherited_changes(&source, &copy);
        assert_eq!((changes.len(), rules.hazards(&source, &copy, &changes).len()), changes_and_hazards, "{source:?}");
        assert_eq!(rules.changes(&source, &copy), Settings::new());
    }
}

#[test]
fn only_keys_that_differ_are_changed_and_the_targets_own_are_kept() {
    let source = [
        row("retention.ms", "5", 1),
        row("segment.ms", "6", 1),
        row("flush.ms", "7", 5),
        row("min.insync.replicas", "3", 1),
    ];
    let target =
        [row("retention.ms", "5", 1), row("segment.ms", "6", 5), row("flush.ms", "1", 1), row("flush", "sync", 1)];
    let changes = |pairs| rules(pairs).changes(&source, &target);
    let expected = |flush: Option<&str>| {
        Settings::from([("flush.ms".into(), flush.map(String::from)), ("segment.ms".into(), Some("6".into()))])
    };
    assert_eq!(changes(&[]), expected(None));
    assert_eq!(changes(&[("use.defaults.from", "source")]), expected(Some("7")));
}

#[test]
fn an_offset_goes_back_only_with_the_group_and_never_over_a_consumers_own_commit() {
    let at = |upstream, downstream| Translation { upstream, downstream, target: Uuid(1), ..Default::default() };
    let previous = Translation::parse(&at(10, 12).stored());
    assert_eq!(at(10, 8).following(previous), at(10, 12), "the syncs have thinned out");
    assert_eq!(at(9, 8).following(previous), at(9, 8), "the group was rewound");
    assert_eq!(Translation { target: Uuid(2), ..at(10, 0) }.following(previous).downstream, 0, "another topic");

    let rewound = Translation { committed: Some(12), ..at(9, 8) };
    assert_eq!([None, Some(8), Some(12)].map(|current| rewound.replaces(current)), [true, false, true]);
    assert_eq!([7, 8, 10, 12, 13].map(|current| rewound.is_foreign(current)), [true, false, false, false, true]);
}

#[test]
fn a_translation_of_an_earlier_version_is_kept_and_checked_again() {
    let stored = json!({"offset": 0, "upstream": 10, "downstream": 12, "topic_id": "01"});
    let parsed = Translation::parse(stored.as_object().unwrap()).unwrap();
    assert_eq!((parsed.upstream, parsed.committed, parsed.is_exact()), (10, Some(12), false));

    let moved = Translation { has_moved: true, reached: 9, ..parsed };
    assert_eq!(Translation::parse(&moved.stored()), Some(moved));
}

#[test]
fn offsets_are_read_from_the_response_of_an_old_broker() {
    let row = |partition_index, committed_offset| OffsetFetchResponsePartition {
        partition_index,
        committed_offset,
        ..Default::default()
    };
    let topics = vec![OffsetFetchResponseTopic { name: "orders".to_owned(), partitions: vec![row(0, -1), row(1, 5)] }];
    let offsets = groups::offsets_in(OffsetFetchResponse { topics, ..Default::default() }, &Listing::default());
    assert_eq!(offsets.unwrap(), [(orders(1), (5, String::new()))].into());
}

#[test]
fn each_client_gets_the_keys_with_its_prefixes() {
    let keys = [
        ("source.cluster.sasl.username", "reader"),
        ("admin.sasl.username", "admin"),
        ("target.admin.sasl.username", "creator"),
    ];
    let config = config(Mirror::Source, &keys);
    let user = |side, role| client_keys::of(&config, side, role).remove("sasl.username");

    assert_eq!(user(Side::Source, Role::Consumer).unwrap(), "reader");
    assert_eq!(user(Side::Source, Role::Admin).unwrap(), "admin");
    assert_eq!(user(Side::Target, Role::Admin).unwrap(), "creator");
    assert_eq!(user(Side::Target, Role::Consumer), None);
}

#[test]
fn a_key_that_secures_or_selects_is_reported_until_it_has_an_effect() {
    let problems = |pairs: &[_]| {
        let config = config(Mirror::Source, pairs);
        Mirror::Source
            .check(&config, &Access::OPERATOR)
            .into_iter()
            .chain(client_keys::check(&config))
            .collect::<Vec<_>>()
    };
    for (ineffective, remedy) in [
        (("target.cluster.security.protocol", "SSL"), ("target.cluster.bootstrap.servers", "localhost:1")),
        (("target.producer.security.protocol", "SSL"), ("producer.override.security.protocol", "SSL")),
        (("old->target.topics", "orders"), ("topics", "orders")),
    ] {
        assert_eq!(problems(&[ineffective])[0].key, ineffective.0);
        assert_eq!(problems(&[ineffective, remedy]), []);
    }
}
