//! Restore points as backups: which ones stay, and that a restore of one lacks nothing.

use highwater_wire::alter_share_group_offsets::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use highwater_wire::describe_share_group_offsets::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestGroup,
};
use highwater_wire::{BrokerRegistrationRequest, UnregisterBrokerRequest, Uuid};

use super::*;
use crate::ids::Ticket;
use crate::metadata::features::CapabilityLevel;
use crate::restore::{check_complete, hold};

const NEW_KEY: Pairs = &[(KEY[0].0, "AgICAgICAgICAgICAgICAgICAgICAgICAgICAgICAgI=")];
const BOTH_KEYS: Pairs =
    &[(KEY[0].0, "AgICAgICAgICAgICAgICAgICAgICAgICAgICAgICAgI=,AQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQE=")];

impl Tiered {
    fn hold_newest(&mut self) -> RestorePoint {
        let point = self.point().unwrap();
        hold(self, &point).unwrap();
        point
    }

    fn delete_topic(&mut self) {
        ask!(self.world, DeleteTopics, DeleteTopicsRequest { topic_names: vec!["t".into()], ..Default::default() }, 5);
    }

    fn has_text(&self, text: &str) -> bool {
        self.objects.values().any(|bytes| String::from_utf8_lossy(bytes).contains(text))
    }
}

#[test]
fn a_deleted_topic_is_rescued_from_a_held_point() {
    let mut live = Tiered::filled(&[]);
    live.configure("local.retention.bytes", -2);
    live.produce(20..21);
    live.wait_s(3);
    live.configure("retention.ms", -1);
    live.wait_s(3);
    let point = live.hold_newest();
    live.delete_topic();
    live.wait_s(15);
    assert!(live.warnings().contains("is held"));
    assert_eq!(live.restored_from(&point, &[]).consume(0), Ok((0..21).collect()));

    live.objects.remove(&names::hold(point.id()));
    live.wait_s(20);
    assert_eq!(live.names(&names::generation_prefix(live.generation())).len(), 1);
}

#[test]
fn what_only_an_expired_hourly_point_had_is_deleted_also_after_a_restart() {
    let next_hour = |broker: &mut Tiered, offset| {
        broker.world.now.wall.0 += 3_600_000;
        broker.produce(offset..offset + 1);
        broker.wait_s(10);
    };
    let has_first_extent = |broker: &Tiered| broker.objects.values().any(|object| object.starts_with(&[0; 8]));

    let mut broker = Tiered::filled(&[]);
    broker.configure_cluster("remote.storage.restore.point.keep.hourly", 2);
    let first = broker.point().unwrap();
    broker.delete_records_below(20);
    broker.wait_s(5);
    next_hour(&mut broker, 20);
    check_complete(&mut broker, &first).unwrap();
    assert!(has_first_extent(&broker));

    let mut broker = broker.copied(&[]);
    broker.wait_s(5);
    next_hour(&mut broker, 21);
    assert!(!has_first_extent(&broker));
}

#[test]
fn a_held_point_survives_the_rotation_of_the_master_key() {
    let mut broker = Tiered::with_points(KEY, &[("cleanup.policy", "compact"), ("encryption", "on")]);
    broker.put("a", Some("1"));
    broker.wait_s(4);
    let number = Some(broker.hold_newest().number);

    let mut broker = broker.copied(BOTH_KEYS);
    broker.wait_s(4);
    let masters = broker.founder(NEW_KEY).config.encryption.master_keys.clone();
    let point = find_point(&mut broker, &masters, Selection { generation: None, number }).unwrap();
    assert_eq!(broker.restored_from(&point, NEW_KEY).keys(), ["a"]);
}

/// A broker that preferred the old key took over for a while. The point that it stored was never rewrapped.
#[test]
fn points_are_rewrapped_once_no_broker_prefers_the_old_key() {
    let mut broker = Tiered::filled(KEY);
    let held = broker.hold_newest();
    let name = names::point(held.id());
    let under_old_key = broker.objects[&name].clone();
    let mut broker = broker.copied(BOTH_KEYS);
    broker.wait_s(15);

    let old_keys = broker.founder(KEY).config.encryption.master_keys.clone();
    let request = ControllerRequest::BrokerRegistration(BrokerRegistrationRequest {
        broker_id: 2,
        cluster_id: "test".to_owned(),
        log_dirs: vec![Uuid(2)],
        capability_level: CapabilityLevel::OWN.0,
        master_keys: old_keys.iter().map(|key| key.id().0 as i64).collect(),
        ..Default::default()
    });
    let origin = Origin::client(SHARD, Ticket(0));
    broker.world.controller_decides(Request::Ask { origin, entropy: 0, seed: Default::default(), request });
    broker.world.publish();
    broker.objects.insert(name.clone(), under_old_key.clone());
    broker.wait_s(4);
    assert_eq!(broker.objects[&name], under_old_key);

    ask!(broker.world, UnregisterBroker, UnregisterBrokerRequest { broker_id: 2 }, 0);
    broker.wait_s(4);
    let new_keys = broker.founder(NEW_KEY).config.encryption.master_keys.clone();
    find_point(&mut broker, &new_keys, Selection { generation: None, number: Some(held.number) }).unwrap();
}

#[test]
fn an_unreadable_point_prevents_a_prune_only_while_it_is_held() {
    let mut old = Tiered::filled(&[]);
    let mut new = old.restored(&[]);
    new.wait_s(8);
    let held = new.hold_newest().id();
    new.delete_topic();
    new.wait_s(8);

    new.objects.insert(names::point(held), Bytes::new());
    assert_fails(new.prune(old.generation()), "a kept point");
    new.objects.remove(&names::hold(held));
    new.prune(old.generation()).unwrap();
}

#[test]
fn health_names_a_corrupt_point_that_stops_the_expiry() {
    let mut broker = Tiered::filled(&[]);
    let name = names::point(broker.hold_newest().id());
    broker.objects.insert(name.clone(), Bytes::new());
    broker.produce(20..21);
    broker.wait_s(6);
    assert!(broker.warnings().contains(&name));

    broker.objects.remove(&name);
    broker.wait_s(6);
    assert_eq!(broker.warnings(), "");
}

/// The retention was in the lost brokers' file, so 900 of 1,000 records expired at once.
#[test]
fn a_restored_topic_keeps_the_retention_that_it_had_inherited() {
    for is_recorded in [true, false] {
        let mut old = Tiered::filled(&[("log.retention.hours", "-1")]);
        let mut point = old.point().unwrap();
        point.cluster.inherited.retain(|_, _| is_recorded);

        let mut new = old.restored_from(&point, &[("log.retention.ms", "1000")]);
        new.wait_s(5);
        assert_eq!(new.consume(0), Ok((0..20).collect()));
    }
}

#[test]
fn a_paused_topic_is_restored_with_its_uploads_and_no_group_is_ahead_of_them() {
    let mut old = Tiered::filled(&[]);
    old.configure("local.retention.bytes", -2);
    old.configure("remote.log.copy.disable", true);
    old.produce(20..25);
    ask!(old.world, OffsetCommit, groups::commit("g", 25), 5);
    let partitions = vec![AlterShareGroupOffsetsRequestPartition { partition_index: 0, start_offset: 25 }];
    let topics = vec![AlterShareGroupOffsetsRequestTopic { topic_name: "t".into(), partitions }];
    ask!(old.world, AlterShareGroupOffsets, AlterShareGroupOffsetsRequest { group_id: "queue".into(), topics }, 0);
    old.wait_s(4);
    assert_eq!(old.plan().truncated, ["t"]);

    let mut new = old.restored(&[]);
    assert_eq!(new.consume(0), Ok((0..20).collect()));
    assert_eq!(groups::fetched(&mut new.world, "g"), Ok(20));

    new.produce(20..30);
    let groups = vec![DescribeShareGroupOffsetsRequestGroup { group_id: "queue".into(), topics: None }];
    let described = ask!(new.world, DescribeShareGroupOffsets, DescribeShareGroupOffsetsRequest { groups }, 1);
    assert_eq!(described.groups[0].topics[0].partitions[0].start_offset, 20);
}

#[test]
fn the_offsets_in_an_old_point_do_not_expire_at_the_start() {
    let mut old = Tiered::filled(&[]);
    ask!(old.world, OffsetCommit, groups::commit("g", 5), 5);
    old.wait_s(4);
    old.world.now.wall.0 += 30 * 24 * 3_600_000;

    let mut new =
        old.restored(&[("offsets.retention.minutes", "10080"), ("offsets.retention.check.interval.ms", "1000")]);
    new.wait_s(4);
    assert_eq!(groups::fetched(&mut new.world, "g"), Ok(5));
}

#[test]
fn a_restore_fails_without_any_one_of_the_tiered_objects() {
    let mut old = Tiered::filled(&[]);
    old.wait_s(8);
    for name in old.names("/logs/") {
        let object = old.objects.remove(&name).unwrap();
        assert_fails(old.restore_to_disk(), &name);
        old.objects.insert(name, object);
    }
    old.restore_to_disk().unwrap();
}

#[test]
fn a_master_key_hides_the_passwords_of_an_existing_topic_and_the_warning_stays() {
    let mut broker = Tiered::with_points(&[], TIERED);
    broker.world.create_configured_topic("connect-configs", 1, COMPACTED);
    let mut batch = BatchBuilder::new(Compression::None);
    batch.push(&Record { key: Some("a-password".into()), value: Some("1".into()), ..Record::default() });
    ask!(broker.world, Produce, produce(-1, "connect-configs", 0, batch.build()), 12);
    broker.wait_s(4);
    assert!(broker.has_text("a-password"));

    let mut broker = broker.copied(KEY);
    broker.wait_s(10);
    assert!(!broker.has_text("a-password") && broker.warnings().contains("in clear text"));
    broker.configure_cluster("remote.storage.secrets.warning.enable", false);
    assert_eq!(broker.warnings(), "");
    broker.restored(KEY);
}

#[test]
fn a_broker_without_a_master_key_takes_no_part_in_an_encrypted_point() {
    let report = Tiered::filled(&[]).step(Step::Prepare(Plan { has_master_key: Some(true), ..Plan::default() }));
    assert!(report.failure.unwrap().contains("lacks encryption.master.keys"));
}
