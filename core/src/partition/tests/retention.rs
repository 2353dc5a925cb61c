//! The time by which a leader deletes records.

use std::sync::Arc;

use super::*;
use crate::leaps::Leaps;

const MINUTE_MS: i64 = 60 * 1000;
const DAY_MS: i64 = 24 * 60 * MINUTE_MS;

/// Brokers of which only the first has a replica. It has one record, with an old timestamp and a retention of a day.
fn unreplicated(brokers: i32) -> Cluster {
    let mut cluster = Cluster::new(brokers, 1);
    cluster.partitioned = (2..=brokers).collect();
    cluster.controller.place(&[1]);
    cluster.controller.configure("retention.ms", &DAY_MS.to_string());
    cluster.now.wall = WallMs(100 * DAY_MS);

    // The restart discards the times that the followers have reported.
    cluster.kill(1, false);
    cluster.network.clear();
    cluster.start(1);
    cluster.settle();
    cluster.produce("a");
    cluster.settle();
    cluster
}

fn send(cluster: &mut Cluster, input: DataInput) {
    let now = cluster.now;
    cluster.node(1).data_mut().handle(now, input, &mut Outbox::default());
}

/// Lets both clocks advance by `ms`, and runs several checks of retention. Returns whether the record is deleted.
fn expires_after(cluster: &mut Cluster, ms: i64) -> bool {
    for step_ms in [ms, 5 * MINUTE_MS, 5 * MINUTE_MS] {
        cluster.now.mono = cluster.now.mono + Duration::from_millis(step_ms.unsigned_abs());
        cluster.now.wall.0 += step_ms;
        cluster.settle();
    }
    cluster.node(1).replica().log.start_offset() > Offset(0)
}

#[test]
fn a_record_with_an_old_timestamp_stays_for_the_retention_time() {
    let mut cluster = unreplicated(1);
    assert!(!expires_after(&mut cluster, DAY_MS - 20 * MINUTE_MS));
    assert!(expires_after(&mut cluster, 20 * MINUTE_MS));
}

/// Regression: a shard without followers applied no retention for an hour after each start.
#[test]
fn the_size_limit_needs_no_other_clock() {
    let mut cluster = unreplicated(3);
    cluster.controller.configure("retention.bytes", "0");
    cluster.publish();
    assert!(expires_after(&mut cluster, 5 * MINUTE_MS));
}

#[test]
fn a_time_from_the_controllers_shard_starts_retention_by_time() {
    let mut cluster = unreplicated(3);
    cluster.controller.configure("retention.ms", "1");
    cluster.publish();
    assert!(!expires_after(&mut cluster, 5 * MINUTE_MS));

    let wall = cluster.now.wall;
    send(&mut cluster, DataInput::Clock(BrokerId(2), wall));
    assert!(expires_after(&mut cluster, 5 * MINUTE_MS));
}

#[test]
fn a_record_keeps_the_time_that_it_had_left_before_a_leap() {
    let mut cluster = unreplicated(1);
    assert!(!expires_after(&mut cluster, DAY_MS / 2));
    cluster.pass(crate::limits::CHECKPOINT_INTERVAL);
    cluster.kill(1, false);

    let stopped_at = cluster.now.wall;
    cluster.now.wall.0 += 365 * DAY_MS;
    let mut leaps = Leaps::default();
    leaps.observe(stopped_at, cluster.now.wall);
    cluster.start(1);
    cluster.settle();
    send(&mut cluster, DataInput::Leaps(Arc::new(leaps)));

    assert!(!expires_after(&mut cluster, DAY_MS / 2 - 30 * MINUTE_MS));
    assert!(expires_after(&mut cluster, 20 * MINUTE_MS));
}
