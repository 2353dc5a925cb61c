//! Replication of compacted logs. Each broker compacts its own replica.

use std::sync::Arc;

use highwater_wire::records::{ControlType, Marker};

use super::*;
use crate::leaps::Leaps;

/// A cluster whose topic is compacted as early as possible, with the given `delete.retention.ms`.
fn cluster(delete_retention_ms: u64) -> Cluster {
    let mut cluster = Cluster::new(3, 1);
    let retention = delete_retention_ms.to_string();
    for (key, value) in [
        ("cleanup.policy", "compact"),
        ("internal.segment.bytes", "1024"),
        ("min.cleanable.dirty.ratio", "0"),
        ("delete.retention.ms", &retention),
    ] {
        cluster.controller.configure(key, value);
    }
    cluster.publish();
    cluster.settle();
    cluster
}

impl Cluster {
    /// Produces a record with a key at the leader; an empty value deletes.
    fn put(&mut self, key: &str, value: &str) {
        let (now, leader) = (self.now, self.controller.leader().expect("the partition has a leader"));
        self.node(leader).produce_keyed(now, key, value, Acks::All);
        self.collect();
        self.settle();
    }

    /// Writes enough of another key for all earlier records to be compacted, and lets `time` pass, a minute by the wall
    /// clock.
    fn compact(&mut self, time: Duration) {
        for at in 0..60 {
            self.put("busy", &format!("busy {at}"));
        }
        self.now.wall.0 += 60_000;
        self.pass(time);
    }

    /// What a broker has of other keys than that, oldest first.
    fn rest(&mut self, id: i32) -> Vec<String> {
        self.log(id).into_iter().filter(|value| !value.starts_with("busy")).collect()
    }

    pub(super) fn has_started_over(&mut self, id: i32) -> bool {
        self.node(id).events.iter().any(|event| matches!(event, Event::ReplicaStartedOver { .. }))
    }
}

/// Regression: a former leader returned with a record that no other replica had. The current leader had replicated the
/// log after compaction, and placed the start of the new epoch too late, so no divergence was detected. When the first
/// leader led again, compaction dropped the acknowledged record in favour of the other one.
#[test]
fn a_replica_of_a_compacted_log_knows_where_epochs_began() {
    let mut cluster = cluster(1000);
    cluster.put("x", "x");
    cluster.put("k", "acknowledged");
    cluster.partitioned = vec![1];
    cluster.put("k", "never acknowledged");
    assert_eq!(cluster.acknowledged(), ["x", "acknowledged"]);
    cluster.kill(1, false);
    cluster.fence(1);
    cluster.partitioned.clear();
    cluster.settle();
    assert_eq!(cluster.controller.leader(), Some(2));
    cluster.compact(Duration::from_secs(120));
    cluster.kill(3, true);
    cluster.fence(3);
    cluster.node(3).lose_disk();
    cluster.start(3);
    cluster.pass(Duration::from_secs(2));
    assert_eq!(cluster.isr(), [2, 3]);
    cluster.elect(3);
    cluster.settle();
    cluster.start(1);
    cluster.pass(Duration::from_secs(5));
    assert_eq!(cluster.isr(), [1, 2, 3]);
    for id in [1, 2, 3] {
        assert_eq!(cluster.rest(id), ["x", "acknowledged"], "broker {id}");
    }
}

/// Regression: a record was deleted while a replica was down for longer than the tombstone was kept. The replica
/// returned with the record, and became leader.
#[test]
fn what_was_deleted_while_a_replica_was_down_does_not_come_back() {
    let mut cluster = cluster(1000);
    cluster.put("k", "to be deleted");
    cluster.kill(1, false);
    cluster.fence(1);
    cluster.settle();
    cluster.put("k", "");
    (0..4).for_each(|_| cluster.compact(Duration::from_secs(60)));
    assert_eq!([cluster.rest(2), cluster.rest(3)], [[""; 0]; 2], "nobody has waited for so long");
    cluster.start(1);
    cluster.pass(Duration::from_secs(5));
    assert_eq!(cluster.isr(), [1, 2, 3]);
    assert_eq!(cluster.rest(1), [""; 0]);
    assert!(cluster.has_started_over(1));
}

#[test]
fn a_tombstone_outlasts_a_leap_of_the_clock_that_is_ignored() {
    const HOUR_MS: i64 = 60 * 60 * 1000;
    for is_ignored in [false, true] {
        let mut cluster = cluster(HOUR_MS.unsigned_abs());
        cluster.put("k", "");
        cluster.compact(Duration::from_secs(60));

        let before = cluster.now.wall;
        cluster.now.wall.0 += 48 * HOUR_MS;
        if is_ignored {
            let now = cluster.now;
            let mut leaps = Leaps::default();
            leaps.observe(before, now.wall);
            cluster.node(1).data_mut().handle(now, DataInput::Leaps(Arc::new(leaps)), &mut Outbox::default());
        }

        cluster.compact(Duration::from_secs(60));
        cluster.compact(Duration::from_secs(60));
        assert_eq!(cluster.rest(1).len(), usize::from(is_ignored));
    }
}

/// Regression: all records were deleted during a transaction, and a replica was down until the marker was compacted
/// away. Its empty log counted as new, but its producer state had the transaction open, forever.
#[test]
fn a_replica_with_an_empty_log_does_not_wait_for_a_marker_that_is_gone() {
    let mut cluster = cluster(1000);
    let mut builder = BatchBuilder::new(Compression::None).producer(5, 0, 0).transactional();
    builder.push(&KafkaRecord { key: Some("k".into()), value: Some("open".into()), ..KafkaRecord::default() });
    let now = cluster.now;
    cluster.node(1).append_unchecked(now, &builder.build());
    cluster.pass(Duration::from_secs(2));
    cluster.node(1).delete_records(now, 1);
    cluster.pass(Duration::from_secs(2));
    assert_eq!(cluster.node(3).replica().log.start_offset(), Offset(1));
    cluster.kill(3, false);
    cluster.fence(3);
    cluster.put("x", "before the marker");
    let marker = Marker { control: ControlType::Commit, coordinator_epoch: 0 };
    cluster.node(1).append_unchecked(now, &marker.to_batch(5, 0, 1000));
    (0..4).for_each(|_| cluster.compact(Duration::from_secs(60)));
    assert!(cluster.node(1).replica().log.tombstones_from() > Offset(2), "the marker is gone");
    cluster.start(3);
    cluster.pass(Duration::from_secs(5));
    assert_eq!(cluster.isr(), [1, 2, 3]);
    let returned = cluster.node(3).replica();
    assert_eq!(returned.last_stable_offset(), returned.high_watermark);
}

#[test]
fn a_tombstone_waits_for_a_replica_that_is_away() {
    let mut cluster = cluster(10_000);
    cluster.put("k", "to be deleted");
    cluster.kill(1, false);
    cluster.fence(1);
    cluster.settle();
    cluster.put("k", "");
    (0..3).for_each(|_| cluster.compact(Duration::from_secs(20)));
    assert_eq!([cluster.rest(2), cluster.rest(3)], [[""]; 2], "its time is over by the clock");
    cluster.start(1);
    cluster.pass(Duration::from_secs(5));
    assert_eq!(cluster.isr(), [1, 2, 3]);
    assert_eq!(cluster.rest(1).last().map(String::as_str), Some(""));
    (0..4).for_each(|_| cluster.compact(Duration::from_secs(60)));
    for id in [1, 2, 3] {
        assert_eq!(cluster.rest(id), [""; 0], "broker {id}");
        assert!(!cluster.has_started_over(id), "broker {id} goes on from the log that it had");
    }
}

/// Regression: the checkpoint that compaction needs was written during the check and was not durable yet, so compaction
/// started a whole `log.cleaner.backoff.ms` late.
#[test]
fn compaction_begins_as_soon_as_its_checkpoint_is_durable() {
    let mut cluster = cluster(1000);
    cluster.compact(Duration::from_secs(16));
    let is_compacted = |event: &Event| matches!(event, Event::LogCompacted { .. });
    assert!(cluster.node(1).events.iter().any(is_compacted), "one look, after 15 s, is enough");
}
