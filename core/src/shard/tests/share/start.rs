//! Where a new group starts. Each job is older by its timestamp than the group.

use super::*;
use crate::metadata::features::{CapabilityLevel, METADATA_FEATURE};
use crate::metadata::record::{FeatureRecord, Id, PartitionRecord, Record as MetadataRecord};

impl Group {
    /// A group that has yet to subscribe to a topic with one job.
    fn unsubscribed() -> Self {
        let mut group = Self { world: groups::world(), name: "g", epochs: BTreeMap::new() };
        group.backfill(1);
        group
    }

    fn backfill(&mut self, jobs: usize) {
        self.produce_records(&vec![Record { timestamp: 1, ..Default::default() }; jobs]);
    }

    fn change_metadata(&mut self, record: &MetadataRecord) {
        self.world.controller.apply(Offset(self.world.next_offset), record);
        self.world.next_offset += 1;
        self.world.publish();
        self.world.sync_all();
    }

    /// Gives partition 0 a leader, or none for -1.
    fn elect(&mut self, leader: i32, epoch: i32) {
        let own = self.world.controller.image().broker_config().node_id.0;
        self.change_metadata(&MetadataRecord::Partition(PartitionRecord {
            topic_id: Id::new(self.topic_id().0),
            replicas: vec![own],
            isr: if leader < 0 { Vec::new() } else { vec![leader] },
            leader,
            leader_epoch: epoch,
            partition_epoch: epoch,
            ..Default::default()
        }));
    }

    fn set_capability_level(&mut self, level: i32) {
        self.change_metadata(&MetadataRecord::Feature(FeatureRecord { name: METADATA_FEATURE.into(), level }));
    }
}

#[test]
fn jobs_from_before_the_first_fetch_are_delivered_whatever_their_timestamps() {
    for (reset, first) in [("latest", 1), ("by_duration:PT1S", 1), ("earliest", 0)] {
        let mut group = Group::unsubscribed();
        group.configure(&[&format!("share.auto.offset.reset={reset}")]);
        group.heartbeat(0);
        group.backfill(2);

        let mut group = group.restart();
        assert_eq!(group.position(), (first, 3 - first), "{reset}");
        assert_eq!(group.fetch("a", 1), [(first, 1)], "{reset}");
    }
}

#[test]
fn a_job_that_is_deleted_before_the_first_fetch_gets_a_letter() {
    let mut group = Group::unsubscribed();
    group.create_letter_topic();
    group.configure(&["errors.deadletterqueue.topic.name=dlq.t"]);
    group.heartbeat(0);
    group.backfill(2);
    group.delete_records_below(2);

    let mut group = group.restart();
    assert_eq!(group.fetch("a", 9), [(2, 1)]);
    let [letter] = &group.letters()[..] else { panic!("not one letter") };
    assert_eq!(header(letter, "offset"), Some("1"));
}

#[test]
fn a_partition_without_a_leader_starts_with_the_first_record_of_its_next_leader() {
    let mut group = Group::unsubscribed();
    group.elect(-1, 1);
    group.heartbeat(0);
    group.heartbeat(-1);

    group.elect(group.world.controller.image().broker_config().node_id.0, 2);
    group.backfill(2);
    group.wait(1000);
    assert_eq!(group.position(), (1, 2));
}

#[test]
fn a_group_from_before_the_upgrade_gets_its_start_without_members() {
    let own_level = i32::from(CapabilityLevel::OWN.0);
    let mut group = Group::unsubscribed();
    group.set_capability_level(own_level - 1);
    group.heartbeat(0);
    group.heartbeat(-1);
    group.wait(1000);
    assert_eq!(group.position(), (-1, -1));

    group.set_capability_level(own_level);
    group.wait(1000);
    group.backfill(2);
    assert_eq!(group.position(), (1, 2));
}

/// The leader still has the queue from before the reset, which has a start offset.
#[test]
fn a_group_that_begins_again_gets_a_new_start() {
    let mut group = Group::unsubscribed();
    group.heartbeat(0);
    group.heartbeat(-1);
    group.backfill(1);
    assert_eq!(group.reset(-1), ErrorCode::None);

    group.backfill(1);
    group.heartbeat(0);
    assert_eq!(group.fetch("a", 9), [(2, 1)]);
}
