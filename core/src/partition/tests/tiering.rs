//! How a new leader compares its log with the pointer of a tiered partition.

use std::sync::Arc;

use super::*;
use crate::log::Log;
use crate::metadata::remote::RemoteLog;

/// A single broker whose log has one batch, with the offsets 0 to 2.
fn cluster() -> Cluster {
    let mut cluster = Cluster::new(1, 1);
    let now = cluster.now;
    cluster.node(1).produce_batch(now, &["a", "b", "c"]);
    cluster.settle();
    cluster
}

fn set_pointer(replica: &mut Replica, pointer: RemoteLog) {
    let mut controller = ToyController::new(1, 1);
    controller.configure("remote.storage.enable", "true");
    let config = controller.tier_config().unwrap();
    replica.state.tier = Some(Box::new(Tier { config, pointer: Some(Arc::new(pointer)) }));
}

/// Regression: a new leader raised its high watermark to the pointer's start, which `DeleteRecords` had put inside a
/// batch.
#[test]
fn a_high_watermark_that_follows_the_pointer_stays_between_batches() {
    let mut cluster = cluster();
    let (replica, disk) = cluster.node(1).partitions_mut().replicas.on_disk(PARTITION).unwrap();
    replica.high_watermark = Offset(0);
    set_pointer(replica, RemoteLog { start: 1, ..RemoteLog::default() });

    replica.commit_to_pointer(disk);
    assert_eq!(replica.high_watermark, Offset(3));
}

/// Regression: a crash undid an eviction, but the log had dropped the epochs of those records. The new leader took that
/// for a divergence from the bucket, and discarded committed records that were not uploaded yet.
#[test]
fn a_log_that_has_dropped_the_epoch_at_the_buckets_end_is_kept() {
    let mut cluster = cluster();
    cluster.elect(1);
    cluster.settle();
    cluster.produce("not uploaded");
    cluster.settle();

    let mut pointer = RemoteLog::default();
    pointer.manifest.total.end = 3;
    pointer.manifest.push_epoch(LeaderEpoch(0), Offset(0));

    // The checkpoint is durable, and the new log start offset is not.
    let now = cluster.now;
    let (replica, disk) = cluster.node(1).partitions_mut().replicas.on_disk(PARTITION).unwrap();
    let dir = replica.log.dir().clone();
    replica.log.delete_records_before(disk, Offset(3)).unwrap();
    replica.log.checkpoint(disk, now).unwrap();
    disk.remove(&dir.join("log-start-offset")).unwrap();
    let (log, _) = Log::open(disk, dir, replica.log.config().clone(), Offset(4), now).unwrap();
    assert_eq!((log.start_offset(), log.epoch_at(Offset(2))), (Offset(0), None));

    *replica.log = log;
    set_pointer(replica, pointer);
    assert!(replica.required_restart().is_none());
}
