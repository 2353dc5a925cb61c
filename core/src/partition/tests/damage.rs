//! Corruption in old batches: who finds it, and how the replica is replaced.

use super::scenarios::consumer;
use super::*;
use crate::limits::{SCRUB_START_DELAY, SCRUB_STEP_BYTES_MAX};

const BATCHES: usize = 100;

/// Where a batch has the last byte of its length, and a byte of its record.
const LENGTH: usize = 11;
const RECORD: usize = 68;

/// A cluster whose partition has [`BATCHES`] batches of one record.
fn cluster(brokers: i32, isr_min: usize) -> Cluster {
    let mut cluster = Cluster::new(brokers, isr_min);
    (0..BATCHES).for_each(|at| cluster.produce(&format!("{at:03}")));
    cluster.pass(Duration::from_secs(1));
    cluster
}

impl Cluster {
    fn flip(&mut self, id: i32, batch: usize, byte: usize) {
        self.node(id).flip(batch * batch_of(&["000"]).len() + byte);
    }

    fn read(&mut self, id: i32, offset: i64) -> ReadOutcome {
        let now = self.now;
        self.node(id).consume(now, consumer(offset))
    }

    fn is_damaged(&mut self, id: i32) -> bool {
        self.node(id).replica().damage().is_some()
    }
}

#[test]
fn a_sole_replica_is_offline_from_a_failed_read_until_the_damaged_records_are_deleted() {
    let mut cluster = cluster(1, 1);
    cluster.flip(1, 20, LENGTH);
    assert_eq!(cluster.read(1, 21).code, ErrorCode::KafkaStorageError);
    cluster.produce("rejected");
    cluster.pass(Duration::from_secs(1));
    assert_eq!(cluster.rejected, [("rejected".to_owned(), ErrorCode::KafkaStorageError)]);
    assert_eq!(cluster.read(1, 99).code, ErrorCode::KafkaStorageError);
    let located = cluster.node(1).events.iter().find_map(|event| match event {
        Event::Integrity { what: crate::event::IntegrityEvent::Damaged { offsets, .. }, .. } => offsets.clone(),
        _ => None,
    });
    let (now, located) = (cluster.now, located.expect("a scrub has located the damage"));
    assert_eq!(located.start, Offset(20));
    cluster.node(1).delete_records(now, located.end.0);
    cluster.produce("accepted");
    cluster.settle();
    assert_eq!(cluster.acknowledged().last(), Some(&"accepted"));
    assert!(cluster.read(1, located.end.0).bytes() > 0);
}

#[test]
fn what_the_scrub_has_found_is_not_sent_and_stops_nobody_else() {
    let mut cluster = cluster(1, 1);
    cluster.flip(1, 20, RECORD);
    cluster.pass(SCRUB_START_DELAY);
    assert!(cluster.is_damaged(1));
    cluster.produce("accepted");
    cluster.settle();
    assert_eq!(cluster.acknowledged().last(), Some(&"accepted"));
    assert_eq!(cluster.read(1, 0).bytes(), 20 * batch_of(&["000"]).len() as u64);
    assert!(cluster.read(1, 100).bytes() > 0);
    assert_eq!(cluster.read(1, 20).code, ErrorCode::KafkaStorageError);
}

#[test]
fn the_scrub_keeps_to_its_rate() {
    let mut cluster = Cluster::new(1, 1);
    (0..12).for_each(|_| cluster.produce(&"x".repeat(512 * 1024)));
    let rate = crate::config::BrokerConfig::default().scrub(1).bytes_per_second;
    cluster.pass(SCRUB_START_DELAY + Duration::from_millis(500));
    assert!((1..=rate / 2 + SCRUB_STEP_BYTES_MAX).contains(&cluster.node(1).scrubbed_bytes()));
    cluster.pass(Duration::from_secs(10));
    assert_eq!(cluster.node(1).scrubbed_bytes(), cluster.node(1).replica().log.size_bytes());
}

#[test]
fn a_damaged_leader_hands_over_and_is_fetched_again() {
    for (brokers, isr_min) in [(2, 1), (2, 2), (3, 2)] {
        let mut cluster = cluster(brokers, isr_min);
        cluster.flip(1, 20, LENGTH);
        assert_eq!(cluster.read(1, 21).code, ErrorCode::KafkaStorageError);
        cluster.pass(Duration::from_secs(5));
        assert_ne!(cluster.controller.leader(), Some(1));
        assert!(cluster.has_started_over(1) && !cluster.is_damaged(1));
        assert_eq!(cluster.isr(), (1..=brokers).collect::<Vec<_>>());
        cluster.check_converged();
    }
}

#[test]
fn two_damaged_followers_are_replaced_one_after_the_other() {
    let mut cluster = cluster(3, 2);
    cluster.flip(2, 20, RECORD);
    cluster.flip(3, 70, RECORD);
    for _ in 0..60 {
        cluster.pass(Duration::from_millis(250));
        assert!(cluster.isr().len() >= 2);
    }
    assert!(cluster.has_started_over(2) && cluster.has_started_over(3));
    assert_eq!(cluster.isr(), [1, 2, 3]);
    cluster.check_converged();
}

#[test]
fn a_follower_keeps_the_last_intact_copy_of_a_batch() {
    let mut cluster = cluster(2, 1);
    cluster.pass(SCRUB_START_DELAY);
    cluster.flip(1, 70, RECORD);
    cluster.flip(2, 20, LENGTH);
    assert_eq!(cluster.read(2, 21).code, ErrorCode::KafkaStorageError);
    cluster.pass(Duration::from_secs(5));
    assert!(cluster.is_damaged(1), "the leader has verified its own log first");
    assert!(!cluster.has_started_over(1) && !cluster.has_started_over(2));
    assert_eq!((cluster.controller.leader(), cluster.isr()), (Some(1), vec![1, 2]));
}

#[test]
fn a_damaged_follower_stays_while_the_isr_needs_it_and_another_replica_is_down() {
    let mut cluster = cluster(3, 2);
    cluster.kill(3, false);
    cluster.fence(3);
    cluster.flip(2, 20, RECORD);
    cluster.pass(2 * SCRUB_START_DELAY);
    assert!(cluster.is_damaged(2));
    assert_eq!(cluster.isr(), [1, 2]);
    cluster.start(3);
    cluster.pass(Duration::from_secs(5));
    assert!(!cluster.is_damaged(2));
    cluster.check_converged();
}

#[test]
fn a_leader_finds_the_damage_that_a_new_replica_rejects() {
    let mut cluster = cluster(3, 1);
    cluster.pass(SCRUB_START_DELAY);
    cluster.flip(1, 20, RECORD);
    cluster.kill(3, true);
    cluster.fence(3);
    cluster.node(3).lose_disk();
    cluster.start(3);
    cluster.pass(Duration::from_secs(8));
    assert_eq!(cluster.isr(), [1, 2, 3]);
    cluster.check_converged();
}
