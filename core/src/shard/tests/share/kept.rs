//! The letters that a group keeps without a dead-letter topic.

use highwater_wire::{RedriveRecordsRequest, RedriveRecordsResponse};

use super::*;

const TWO_DELIVERIES: &str = "share.delivery.count.limit=2";

impl Group {
    /// Releases a record until it reaches a limit of two deliveries.
    fn exhaust(&mut self, offset: i64) {
        for count in [1, 2] {
            assert_eq!(self.fetch("a", 1), [(offset, count)]);
            self.acknowledge("a", &[(offset, offset, Release)]);
        }
    }

    /// Returns the numbers of letters that were redriven, and of those whose records are deleted.
    pub(super) fn redrive_kept(&mut self, skips_deleted: bool) -> (i64, i64) {
        let request = RedriveRecordsRequest {
            group_id: self.name.into(),
            topic_id: self.topic_id(),
            kept_from: 0,
            skips_deleted,
            ..Default::default()
        };

        // The first request may only load the queue.
        let mut response: RedriveRecordsResponse = ask!(self.world, RedriveRecords, request.clone(), 0);
        if response.kept_next == 0 {
            self.world.sync_all();
            response = ask!(self.world, RedriveRecords, request, 0);
        }
        assert_eq!((response.error_code, response.kept_next), (0, -1));
        (response.kept_redriven, response.kept_deleted)
    }
}

/// An outage of 0.2 s used up the five deliveries of 20 jobs, which were then discarded.
#[test]
fn with_default_settings_a_job_outlasts_an_outage_of_any_length() {
    let mut group = Group::with_defaults();
    group.produce("-");
    for (count, backoff_ms) in [(1, 1000), (2, 2000), (3, 4000), (4, 8000), (5, 16_000)] {
        assert_eq!(group.fetch("a", 9), [(0, count)]);
        group.acknowledge("a", &[(0, 0, Release)]);
        group.wait(backoff_ms - 200);
        assert_eq!(group.fetch("a", 9), NOTHING);
        group.wait(201);
    }
    assert_eq!(group.fetch("a", 9), NOTHING);
    assert_eq!(group.offsets().pending_dead_letters, 1);

    let mut group = group.restart();
    assert_eq!(group.redrive_kept(false), (1, 0));
    assert_eq!(group.fetch("a", 9), [(0, 1)]);
    group.acknowledge("a", &[(0, 0, Accept)]);
    assert_eq!(group.position(), (1, 0));
}

#[test]
fn a_prefetched_record_that_reaches_the_limit_by_expired_locks_is_kept() {
    let mut group = Group::new(&[TWO_DELIVERIES]);
    group.produce("-");
    for count in [1, 2] {
        assert_eq!(group.fetch_patiently("a"), [(0, count)]);
        group.wait_with_heartbeats(1);
    }
    assert_eq!(group.redrive_kept(false), (1, 0));
}

#[test]
fn a_kept_letter_does_not_block_its_key_and_only_a_rejection_discards() {
    let mut group = Group::new(&[TWO_DELIVERIES, "share.ordering=key"]);
    group.produce("xx");
    group.exhaust(0);
    assert_eq!(group.fetch("a", 9), [(1, 1)]);
    group.acknowledge("a", &[(1, 1, Reject)]);
    assert_eq!(group.position(), (0, 1));
    assert_eq!(group.offsets().active_offset, 2);
}

#[test]
fn an_empty_topic_name_discards_as_in_kafka() {
    let mut group = Group::new(&[TWO_DELIVERIES, "errors.deadletterqueue.topic.name="]);
    group.produce("---");
    group.exhaust(0);
    group.delete_records_below(2);
    assert_eq!(group.fetch("a", 9), [(2, 1)]);
    assert_eq!(group.position(), (2, 1));
}

#[test]
fn a_queue_that_kept_letters_have_filled_continues_after_a_redrive() {
    let mut group = Group::new(&[TWO_DELIVERIES, "share.partition.max.unfinished.records=1"]);
    group.produce("--");
    group.exhaust(0);
    assert_eq!(group.fetch("a", 9), NOTHING);

    assert_eq!(group.redrive_kept(false), (1, 0));
    assert_eq!(group.fetch("a", 9), [(0, 1)]);
    group.acknowledge("a", &[(0, 0, Accept)]);
    assert_eq!(group.fetch("a", 9), [(1, 1)]);
}

#[test]
fn pending_letters_outlast_the_removal_of_their_topic_and_are_written_to_the_next() {
    let mut group = Group::new(&["errors.deadletterqueue.topic.name=dlq.missing"]);
    group.produce("-");
    group.fetch("a", 1);
    group.acknowledge("a", &[(0, 0, Reject)]);
    group.configure(&["errors.deadletterqueue.topic.name="]);
    group.wait(2000);
    assert_eq!(group.position(), (0, 1));

    group.create_letter_topic();
    group.configure(&["errors.deadletterqueue.topic.name=dlq.t"]);
    group.wait(2000);
    assert_eq!(group.letters().len(), 1);
    assert_eq!(group.position(), (1, 0));
}

#[test]
fn a_reset_may_deliver_the_record_of_a_letter_again_but_not_pass_it() {
    let mut group = Group::new(&[TWO_DELIVERIES]);
    group.produce("--");
    group.exhaust(0);
    group.heartbeat(-1);

    assert_eq!(group.reset(1), ErrorCode::PolicyViolation);
    assert_eq!(group.offsets().first_letter_offset, 0);
    assert_eq!(group.offsets().pending_dead_letters, 1);
    assert_eq!(group.reset(0), ErrorCode::None);
    assert_eq!([group.fetch("b", 9), group.fetch("b", 9)].concat(), [(0, 1), (1, 1)]);
}

#[test]
fn deleted_jobs_are_letters_that_take_one_place_and_stay_until_they_are_given_up() {
    let mut group = Group::new(&["share.partition.max.unfinished.records=2"]);
    group.fetch("a", 1);
    group.produce("------");
    group.delete_records_below(5);
    assert_eq!(group.offsets().pending_dead_letters, 5);
    assert_eq!([group.fetch("a", 9), group.fetch("a", 9)].concat(), [(5, 1)]);
    group.acknowledge("a", &[(5, 5, Accept)]);

    let mut group = group.restart();
    assert_eq!(group.redrive_kept(false), (0, 5));
    assert_eq!(group.position(), (0, 5));
    assert_eq!(group.redrive_kept(true), (0, 5));
    assert_eq!(group.position(), (6, 0));
}
