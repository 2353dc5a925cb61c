//! Retention and compaction of records that a group has not finished.

use highwater_wire::delete_share_group_offsets::DeleteShareGroupOffsetsRequestTopic;
use highwater_wire::list_offsets::{ListOffsetsPartition, ListOffsetsTopic};
use highwater_wire::{DeleteShareGroupOffsetsRequest, DeleteTopicsRequest, ListOffsetsRequest};

use super::*;
use crate::leaps::Leaps;

const DAY_MS: u32 = 24 * 3_600_000;

impl Group {
    /// A group whose member has left without a fetch. One job is older than the group, and two are newer.
    fn without_fetch(reset: &str) -> Self {
        let mut group = Self { world: groups::world(), name: "g", epochs: BTreeMap::new() };
        group.configure(&[&format!("share.auto.offset.reset={reset}")]);
        group.produce("-");
        group.wait(2000);
        group.heartbeat(0);
        group.heartbeat(-1);

        group.produce("--");
        group.wait(2000);
        group.restart()
    }

    /// A group that has begun to read, and whose one job has since waited for a member.
    fn with_waiting_job(topic_settings: &[&str]) -> Self {
        let mut group = Self::join(groups::world(), "g", &["share.delivery.count.limit=2"]);
        group.alter_configs(TOPIC_RESOURCE, "t", topic_settings);
        group.fetch("a", 1);
        group.produce("-");
        group.restart()
    }

    /// A group without members, whose topic was created again and has two jobs.
    fn with_recreated_topic() -> Self {
        let mut group = Self::with_waiting_job(&[]);
        group.heartbeat(0);
        group.heartbeat(-1);

        let request = DeleteTopicsRequest { topic_names: vec!["t".into()], timeout_ms: 1000, ..Default::default() };
        ask!(group.world, DeleteTopics, request, 5);
        group.world.create_topic("t", 1);
        group.produce("--");
        group
    }

    /// Waits for so many days and then for some retention checks. Returns the log start offset.
    fn log_start_after(&mut self, days: u32) -> i64 {
        for _ in 0..days {
            self.wait(DAY_MS);
        }
        for _ in 0..4 {
            self.wait(600_000);
        }
        self.log_start()
    }

    fn log_start(&mut self) -> i64 {
        let partitions = vec![ListOffsetsPartition { timestamp: -2, ..Default::default() }];
        let topics = vec![ListOffsetsTopic { name: "t".into(), partitions }];
        let request = ListOffsetsRequest { replica_id: -1, topics, ..Default::default() };
        ask!(self.world, ListOffsets, request, 7).topics[0].partitions[0].offset
    }
}

#[test]
fn the_default_retention_waits_until_a_job_is_finished_even_if_it_is_dead() {
    for (kind, log_start) in [(Accept, 1), (Release, 0)] {
        let mut group = Group::with_waiting_job(&[]);
        assert_eq!(group.log_start_after(10), 0);

        group.heartbeat(0);
        assert_eq!(group.fetch("a", 1), [(0, 1)]);
        group.acknowledge("a", &[(0, 0, Release)]);
        assert_eq!(group.fetch("a", 1), [(0, 2)]);
        group.acknowledge("a", &[(0, 0, kind)]);
        assert_eq!(group.log_start_after(0), log_start);
        assert_eq!(group.log_start_after(19), 1);
    }
}

/// A survey had released the records, and the next retention check deleted them although a reset had followed.
#[test]
fn a_record_that_is_there_at_a_reset_stays() {
    for minutes in 0..=10 {
        let mut group = Group::with_waiting_job(&[]);
        group.heartbeat(0);
        group.heartbeat(-1);
        assert_eq!(group.log_start_after(10), 0);
        assert_eq!(group.reset(1), ErrorCode::None);
        for _ in 0..minutes {
            group.wait(60_000);
        }

        let log_start = group.log_start();
        assert_eq!(group.reset(log_start), ErrorCode::None);
        assert_eq!(group.log_start_after(0), log_start, "after {minutes} minutes");
    }
}

#[test]
fn a_dead_letter_topic_keeps_its_records_for_28_days() {
    let mut group = Group::with_waiting_job(&["errors.deadletterqueue.group.enable=true"]);
    group.heartbeat(0);
    assert_eq!(group.fetch("a", 1), [(0, 1)]);
    group.acknowledge("a", &[(0, 0, Accept)]);

    assert_eq!(group.log_start_after(27), 0);
    assert_eq!(group.log_start_after(2), 1);
}

#[test]
fn jobs_from_before_the_first_fetch_are_counted_and_kept() {
    for (reset, first) in [("latest", 1), ("by_duration:PT1S", 1), ("earliest", 0)] {
        let mut group = Group::without_fetch(reset);
        assert_eq!(group.position(), (first, 3 - first), "{reset}");
        assert!(group.log_start_after(10) <= first, "{reset}");

        group.heartbeat(0);
        assert_eq!(group.fetch("a", 1), [(first, 1)], "{reset}");
    }
}

#[test]
fn a_topic_that_is_created_just_before_its_subscriber_leaves_is_read_from_its_start() {
    let mut group = Group { world: groups::world(), name: "g", epochs: BTreeMap::new() };
    let request = DeleteTopicsRequest { topic_names: vec!["t".into()], timeout_ms: 1000, ..Default::default() };
    ask!(group.world, DeleteTopics, request, 5);
    group.heartbeat(0);

    group.world.create_topic("t", 1);
    group.produce("--");
    group.wait(2000);
    group.heartbeat(-1);

    group.heartbeat(0);
    assert_eq!(group.fetch("a", 9), [(0, 1), (1, 1)]);
}

#[test]
fn a_reset_without_an_offset_starts_at_its_own_time() {
    let mut group = Group::without_fetch("latest");
    assert_eq!(group.reset(-1), ErrorCode::None);
    group.produce("-");

    group.heartbeat(0);
    assert_eq!(group.fetch("a", 9), [(3, 1)]);
}

#[test]
fn the_jobs_of_a_recreated_topic_wait_for_absent_members_until_the_offsets_are_deleted() {
    let mut group = Group::with_recreated_topic();
    assert_eq!(group.position(), (0, 2));
    assert_eq!(group.log_start_after(10), 0);

    let topics = vec![DeleteShareGroupOffsetsRequestTopic { topic_name: "t".into() }];
    let request = DeleteShareGroupOffsetsRequest { group_id: group.name.into(), topics };
    assert_eq!(ask!(group.world, DeleteShareGroupOffsets, request, 0).error_code, 0);
    assert_eq!(group.log_start_after(0), 2);
}

#[test]
fn the_deleted_jobs_of_a_recreated_topic_can_be_given_up_without_members() {
    let mut group = Group::with_recreated_topic();
    group.delete_records_below(1);
    assert_eq!(group.redrive_kept(true), (0, 1));
    assert_eq!(group.position(), (1, 1));
}

#[test]
fn a_job_becomes_a_letter_after_28_days_or_a_retention_that_is_set() {
    for (settings, days) in [(&[][..], 28), (&["retention.ms=604800000"], 7)] {
        let mut group = Group::with_waiting_job(settings);
        assert_eq!(group.log_start_after(days - 1), 0);
        assert_eq!(group.log_start_after(2), 1);
        assert_eq!(group.offsets().pending_dead_letters, 1);

        group.create_letter_topic();
        group.configure(&["errors.deadletterqueue.topic.name=dlq.t"]);
        assert_eq!(group.fetch("a", 1), NOTHING);
        let [letter] = &group.letters()[..] else { panic!("not one letter") };
        assert_eq!(header(letter, "message"), Some("Offset removed from the log before it was processed."));
        assert_eq!(group.position(), (1, 0));
    }
}

#[test]
fn a_leap_of_the_clock_does_not_count_towards_the_28_days() {
    let mut group = Group::with_waiting_job(&[]);
    assert_eq!(group.log_start_after(1), 0);

    let stopped_at = group.world.now.wall;
    group.world.now.wall.0 += 30 * i64::from(DAY_MS);
    let mut leaps = Leaps::default();
    leaps.observe(stopped_at, group.world.now.wall);
    group.world.handle(Input::Shard(ShardId::CONTROLLER, ShardMessage::Leaps(leaps.into())));

    assert_eq!(group.log_start_after(26), 0);
    assert_eq!(group.log_start_after(2), 1);
}

#[test]
fn a_job_that_compaction_removes_during_its_backoff_becomes_a_letter() {
    let mut group = Group::new(&["share.retry.backoff.ms=600000"]);
    group.alter_configs(TOPIC_RESOURCE, "t", &["cleanup.policy=compact", "max.compaction.lag.ms=1000"]);
    group.produce("xx");
    group.fetch("a", 9);
    group.acknowledge("a", &[(0, 0, Release), (1, 1, Accept)]);
    group.wait_with_heartbeats(16);

    let mut group = group.restart();
    assert_eq!(group.fetch("a", 9), NOTHING);
    assert_eq!(group.warnings(), [ShareWarning::Compacted(0)]);
    assert_eq!(group.redrive_kept(false), (0, 1));
}

#[test]
fn a_long_range_of_deleted_jobs_gets_one_letter() {
    let mut group = Group::new(&["errors.deadletterqueue.topic.name=dlq.t"]);
    group.create_letter_topic();
    group.fetch("a", 1);
    for _ in 0..11 {
        group.produce(&"-".repeat(10_000));
    }
    group.delete_records_below(110_000);
    assert_eq!(group.fetch("a", 1), NOTHING);

    let [letter] = &group.letters()[..] else { panic!("not one letter") };
    assert_eq!(["offset", "offset.last"].map(|name| header(letter, name)), ["0", "109999"].map(Some));
}
