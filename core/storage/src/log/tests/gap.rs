//! The gap that a restore leaves, through all that reads or rewrites a log.

use super::compaction::{compact_all, compacted, flush};
use super::*;
use crate::log::copy::{LogCopy, Transfer};

const FLOOR: i64 = 1 << 40;

fn keyed(key: u8) -> Bytes {
    let mut batch = BatchBuilder::new(Compression::None);
    batch.push(&Record { key: Some(vec![key].into()), ..record(1000, "value") });
    batch.build()
}

/// A log that was restored with 3 records, and has got 30 more.
fn restored(config: LogConfig) -> (Log, MemoryDisk) {
    let mut disk = MemoryDisk::new();
    let mut log = Log::create(&mut disk, dir(), config).unwrap();
    for key in 0..3 {
        append(&mut log, &mut disk, &keyed(key));
    }

    log.config.offset_floor = Offset(FLOOR);
    log.begin_epoch(LeaderEpoch(70_000)).unwrap();
    assert_eq!((log.end_offset(), log.next_offset()), (Offset(3), Offset(FLOOR)));
    for key in 3..33 {
        append(&mut log, &mut disk, &keyed(key));
    }
    (log, disk)
}

fn record_offsets(log: &Log, disk: &MemoryDisk, from: i64) -> Vec<i64> {
    let read = log.read_for_consumer(disk, Offset(from), log.end_offset(), u64::MAX, true).unwrap();
    let batches = headers(resolve(&read)).into_iter().filter(|header| !header.is_control() && header.record_count > 0);
    batches.map(|header| header.base_offset).collect()
}

#[track_caller]
fn assert_whole(log: &Log, disk: &MemoryDisk) {
    let new = Vec::from_iter(FLOOR..FLOOR + 30);
    assert_eq!(record_offsets(log, disk, 0), [&[0, 1, 2], &new[..]].concat());
    for lost_position in [3, 4, 20, FLOOR / 2, FLOOR - 1] {
        assert_eq!(record_offsets(log, disk, lost_position), new, "from {lost_position}");
    }
    assert_eq!(log.end_offset_for_epoch(EPOCH), Some((EPOCH, Offset(3))));

    let mut scrub = log.scrub(Offset(0)..log.end_offset());
    while let Some(step) = log.scrub_step(disk, &mut scrub, 1 << 20) {
        assert!(log.continue_scrub(disk, &mut scrub, step.run()).is_none());
    }
}

fn replica_of(batches: &Bytes) -> (Log, MemoryDisk) {
    let mut disk = MemoryDisk::new();
    let mut replica = Log::create(&mut disk, dir(), small()).unwrap();
    replica.append_as_follower(&mut disk, batches).unwrap();
    replica.check();
    (replica, disk)
}

#[test]
fn a_gap_survives_recovery_with_and_without_a_checkpoint() {
    let (mut log, mut disk) = restored(small());
    assert_whole(&log, &disk);
    for _ in 0..2 {
        let mut crashed = disk.clone();
        let (recovered, _) = reopen(&mut crashed, small(), log.end_offset());
        assert_whole(&recovered, &crashed);
        flush(&mut log, &mut disk);
    }
}

#[test]
fn a_gap_reaches_replicas_tiers_and_backups() {
    let (mut log, mut disk) = restored(small());
    flush(&mut log, &mut disk);

    let mut export = log.export(&disk, Offset(0)..log.end_offset(), u64::MAX).unwrap();
    let exported: Vec<_> = std::iter::from_fn(|| export.next_batches(1 << 20).unwrap()).collect();
    assert_eq!(exported.concat(), read_all(&log, &disk));
    let (replica, replicas_disk) = replica_of(&read_all(&log, &disk));
    assert_whole(&replica, &replicas_disk);

    let mut target = MemoryDisk::new();
    let mut transfer = Transfer { source: &mut disk, target: &mut target, observer: &mut |_| {} };
    LogCopy::new(dir()).advance(&mut transfer, log.end_offset()).unwrap();
    let (copy, _) = reopen(&mut target, small(), log.end_offset());
    assert_whole(&copy, &target);
}

#[test]
fn a_gap_outlives_its_markers_in_a_compacted_log() {
    let (mut log, mut disk) = restored(compacted());
    compact_all(&mut log, &mut disk, 5000);
    for key in 33..50 {
        append(&mut log, &mut disk, &keyed(key));
    }
    compact_all(&mut log, &mut disk, i64::from(i32::MAX));

    let (replica, mut replicas_disk) = replica_of(&read_all(&log, &disk));
    let (recovered, _) = reopen(&mut replicas_disk, small(), replica.end_offset());
    assert_eq!(record_offsets(&recovered, &replicas_disk, 20)[..30], Vec::from_iter(FLOOR..FLOOR + 30));
    assert_eq!(recovered.end_offset_for_epoch(EPOCH), Some((EPOCH, Offset(3))));
}
