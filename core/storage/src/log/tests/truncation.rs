//! Truncating a log.

use std::collections::BTreeSet;

use super::*;
use crate::log::checkpoint::SegmentMark;

/// Batches of two records in five epochs, from two producers.
fn followed() -> (Log, MemoryDisk) {
    let mut disk = MemoryDisk::new();
    let mut log = Log::create(&mut disk, dir(), small()).unwrap();
    for at in 0..20 {
        let records = produced(1 + i64::from(at % 2), 0, at / 2 * 2, 2);
        log.append_as_leader(&mut disk, &mut Codecs::default(), LeaderEpoch(at / 4), &records, now(2000)).unwrap();
    }
    (log, disk)
}

/// The same log as if it had never been longer.
fn never_longer(end: i64) -> Log {
    let (whole, source) = followed();
    let mut disk = MemoryDisk::new();
    let mut log = Log::create(&mut disk, dir(), small()).unwrap();
    let read = whole.read(&source, Offset(0), Offset(end), u64::MAX, true).unwrap();
    let bytes = resolve(&read);
    if !bytes.is_empty() {
        log.append_as_follower(&mut disk, &bytes).unwrap();
    }
    log.check();
    log
}

#[test]
fn a_follower_holds_what_its_leader_has() {
    let (leader, disk) = followed();
    let mut copy_disk = MemoryDisk::new();
    let mut copy = Log::create(&mut copy_disk, dir(), small()).unwrap();
    while copy.end_offset() < leader.end_offset() {
        let read = leader.read(&disk, copy.end_offset(), leader.end_offset(), 500, true).unwrap();
        copy.append_as_follower(&mut copy_disk, &resolve(&read)).unwrap();
        copy.check();
    }
    assert_eq!(read_all(&copy, &copy_disk), read_all(&leader, &disk));
    assert_eq!((copy.producers.state(), &copy.epochs), (leader.producers.state(), &leader.epochs));
    let again = resolve(&leader.read(&disk, Offset(0), Offset(4), 500, true).unwrap());
    assert!(matches!(copy.append_as_follower(&mut copy_disk, &again), Err(AppendError::CorruptMessage(_))));
}

/// A follower with disk space for its new epoch, but not for the batch after a gap, must not keep an epoch beyond its
/// end.
#[test]
fn an_epoch_without_room_for_its_first_batch_is_forgotten() {
    let (leader, disk) = followed();
    let last = resolve(&leader.read(&disk, Offset(38), Offset(40), 500, true).unwrap());
    let mut ends = BTreeSet::new();
    for room in 0..1000 {
        let mut disk = MemoryDisk::new();
        let mut copy = Log::create(&mut disk, dir(), small()).unwrap();
        disk.set_capacity(room);
        let appended = copy.append_as_follower(&mut disk, &last);
        copy.check();
        assert_eq!(
            (appended.is_ok(), copy.latest_epoch().is_some()),
            (copy.end_offset() == Offset(40), appended.is_ok())
        );
        ends.insert(copy.end_offset());
    }
    assert_eq!(ends.len(), 2, "there was room for the batch, and there was not");
}

/// What a log knows of producers, but for how long they have been idle.
fn producers(log: &Log) -> producers::Producers {
    let mut producers = log.producers.state().clone();
    producers.expire(WallMs(0), 0, i64::MAX);
    producers
}

#[test]
fn a_truncated_log_is_as_if_it_had_never_been_longer() {
    for offset in 0..=40 {
        for checkpointed in [false, true] {
            let (mut log, mut disk) = followed();
            if checkpointed {
                sync(&mut log, &disk);
                log.checkpoint(&mut disk, now(2000)).unwrap();
                assert!(log.may_truncate_to(Offset(40)) && !log.may_truncate_to(Offset(39)));
                log.prepare_truncation(&mut disk, Offset(offset)).unwrap();
                assert!(
                    offset == 40 || !log.may_truncate_to(Offset(offset)),
                    "the lower checkpoint is not durable yet"
                );
                let mut crashed = disk.clone();
                let (between, _) = reopen(&mut crashed, small(), Offset(offset));
                assert_eq!(read_all(&between, &crashed), read_all(&log, &disk), "a crash in between loses nothing");
            }
            sync(&mut log, &disk);
            log.truncate_to(&mut disk, Offset(offset)).unwrap();
            log.check();
            let end = offset / 2 * 2;
            let expected = never_longer(end);
            assert_eq!(log.end_offset(), Offset(end), "cut to {offset}");
            assert!(log.synced_offset() <= log.end_offset());
            assert_eq!((producers(&log), &log.epochs), (producers(&expected), &expected.epochs), "cut to {offset}");
            let mut crashed = disk.clone();
            let (again, _) = reopen(&mut crashed, small(), Offset(0));
            assert_eq!(read_all(&again, &crashed), read_all(&log, &disk));
            assert_eq!((producers(&again), &again.epochs), (producers(&expected), &expected.epochs), "cut to {offset}");
            append(&mut log, &mut disk, &batch(3, 1000));
            assert_eq!(log.end_offset(), Offset(end + 3));
        }
    }
}

/// A log of one segment with 40,000 batches of two records, which is too long to read on a shard.
fn long() -> (Log, MemoryDisk) {
    let mut disk = MemoryDisk::new();
    let mut log = Log::create(&mut disk, dir(), LogConfig::default()).unwrap();
    (0..40_000).for_each(|at| _ = append(&mut log, &mut disk, &produced(1, 0, 2 * at, 2)));
    (log, disk)
}

/// Regression: the shard read the whole segment three times.
#[test]
fn a_truncation_reads_nothing_that_its_scan_has_read() {
    let ((mut log, mut disk), (mut expected, mut other)) = (long(), long());
    let offset = Offset(70_001);
    log.set_rollback_point(log.rollback_scan(&mut disk, offset).unwrap().unwrap().run().unwrap());
    expected.truncate_to(&mut other, offset).unwrap();
    disk.bytes_mut(&log.segments.active().path(&dir())).unwrap()[..expected.segments.active().size as usize].fill(0);
    assert_eq!(log.prepare_truncation(&mut disk, offset).unwrap(), Offset(70_000));
    log.truncate_to(&mut disk, offset).unwrap();
    log.check();
    assert_eq!(
        (SegmentMark::of(log.segments.active()), producers(&log)),
        (SegmentMark::of(expected.segments.active()), producers(&expected))
    );
}

/// With `flush=page-cache`, a new leader would acknowledge records in a segment that recovery removes after `kill -9`.
#[test]
fn a_log_depends_on_the_sync_of_a_large_truncation() {
    let (mut log, mut disk) = long();
    log.truncate_to(&mut disk, Offset(10)).unwrap();
    assert!(log.depends_on_sync());
    sync(&mut log, &disk);
    assert!(!log.depends_on_sync());
}

#[test]
fn a_scan_of_batches_that_were_replaced_meanwhile_is_ignored() {
    let (mut log, mut disk) = long();
    let point = log.rollback_scan(&mut disk, Offset(70_000)).unwrap().unwrap().run().unwrap();
    log.truncate_to(&mut disk, Offset(69_998)).unwrap();
    append(&mut log, &mut disk, &batch(5, 1000));
    log.set_rollback_point(point);
    log.truncate_to(&mut disk, Offset(70_000)).unwrap();
    assert_eq!(log.end_offset(), Offset(69_998));
}

#[test]
fn readers_keep_bytes_that_are_truncated_under_them() {
    let (mut log, mut disk) = followed();
    let read = log.read(&disk, Offset(30), Offset(40), u64::MAX, true).unwrap();
    let before = resolve(&read);
    log.truncate_to(&mut disk, Offset(31)).unwrap();
    append(&mut log, &mut disk, &batch(5, 1000));
    assert_eq!(resolve(&read), before);
}

#[test]
fn a_sync_that_was_under_way_does_not_vouch_for_what_replaced_its_records() {
    let (mut log, mut disk) = followed();
    let dirty = log.dirty(&disk).unwrap();
    log.truncate_to(&mut disk, Offset(20)).unwrap();
    append(&mut log, &mut disk, &batch(15, 1000));
    log.mark_synced(dirty.upto);
    assert_eq!(log.synced_offset(), Offset(20));
}

#[test]
fn epochs_end_where_the_next_one_begins() {
    let (mut log, mut disk) = followed();
    let end = |log: &Log, epoch| log.end_offset_for_epoch(LeaderEpoch(epoch)).map(|(epoch, end)| (epoch.0, end.0));
    assert_eq!([0, 1, 4, 5].map(|epoch| end(&log, epoch)), [Some((0, 8)), Some((1, 16)), Some((4, 40)), None]);
    log.begin_epoch(LeaderEpoch(7)).unwrap();
    assert!(log.begin_epoch(LeaderEpoch(6)).is_err(), "a leader whose epoch is over begins no other");
    assert_eq!(
        [4, 5, 6, 7].map(|epoch| end(&log, epoch)),
        [Some((4, 40)), Some((4, 40)), Some((4, 40)), Some((7, 40))]
    );
    log.begin_epoch(LeaderEpoch(9)).unwrap();
    assert_eq!([7, 8].map(|epoch| end(&log, epoch)), [Some((4, 40)), Some((4, 40))], "epoch 7 had no records");
    log.delete_records_before(&mut disk, Offset(18)).unwrap();
    assert_eq!(
        [0, 1, 2, 3].map(|epoch| end(&log, epoch)),
        [Some((0, 18)), Some((1, 18)), Some((2, 24)), Some((3, 32))]
    );
    assert_eq!(
        [17, 18, 23, 24].map(|at| log.epoch_at(Offset(at)).map(|epoch| epoch.0)),
        [None, Some(2), Some(2), Some(3)]
    );
    log.check();
}

/// A leader that had begun an epoch and then followed took records of an earlier epoch for that one's, and told its own
/// followers of a divergence where there was none.
#[test]
fn an_epoch_that_was_begun_and_not_used_is_forgotten_when_it_ends() {
    let (mut leader, source) = followed();
    let mut disk = MemoryDisk::new();
    let mut log = Log::create(&mut disk, dir(), small()).unwrap();
    let mut copy = |log: &mut Log, from: i64, end: i64| {
        let read = leader.read(&source, Offset(from), Offset(end), u64::MAX, true).unwrap();
        log.append_as_follower(&mut disk, &resolve(&read)).unwrap();
    };
    copy(&mut log, 0, 38);
    log.begin_epoch(LeaderEpoch(6)).unwrap();
    log.end_epoch();
    copy(&mut log, 38, 40);
    assert_eq!(log.epochs, leader.epochs);
    leader.begin_epoch(LeaderEpoch(7)).unwrap();
    leader.end_epoch();
    assert_eq!(log.epochs, leader.epochs);
}

/// Corrupts the snapshot of the last segment, and returns where that segment begins.
fn corrupt_last_snapshot(log: &Log, disk: &mut MemoryDisk) -> Offset {
    let base = log.segments.active().base;
    disk.bytes_mut(&names::snapshot(&dir(), base)).unwrap()[10] ^= 1;
    base
}

#[test]
fn a_corrupt_snapshot_is_reported_and_made_up_for_by_older_batches() {
    let (mut log, mut disk) = followed();
    let base = corrupt_last_snapshot(&log, &mut disk);
    assert_eq!(log.truncate_to(&mut disk, base).unwrap(), Some(names::snapshot(&dir(), base)));
    assert_eq!(producers(&log), producers(&never_longer(base.0)));
}

/// Regression: truncation silently went on without the snapshot, and forgot the producers of the deleted records.
#[test]
fn a_log_whose_producer_state_cannot_be_rebuilt_is_not_truncated() {
    let (mut log, mut disk) = followed();
    let base = corrupt_last_snapshot(&log, &mut disk);
    log.delete_records_before(&mut disk, base).unwrap();
    sync(&mut log, &disk);
    assert!(!log.remove_deleted(&mut disk, Offset(40)).unwrap().is_empty());
    assert_eq!(log.prepare_truncation(&mut disk, base).unwrap_err().kind(), io::ErrorKind::InvalidData);
    log.check();
    assert_eq!(log.end_offset(), Offset(40));
}

/// Regression: a batch whose last offset was corrupt seemed to contain the truncation point, and went with all behind it.
#[test]
fn a_corrupt_batch_does_not_move_the_point_of_truncation() {
    let mut disk = MemoryDisk::new();
    let mut log = Log::create(&mut disk, dir(), LogConfig::default()).unwrap();
    (0..5).for_each(|_| _ = append(&mut log, &mut disk, &batch(2, 1000)));
    let file = log.segments.active().path(&dir());
    disk.bytes_mut(&file).unwrap()[25] ^= 1;
    assert_eq!(log.prepare_truncation(&mut disk, Offset(8)).unwrap_err().kind(), io::ErrorKind::InvalidData);
}

/// Regression: a checkpoint counted the entries of the new index, and a power loss restored the old one in its place.
#[test]
fn a_checkpoint_waits_until_the_index_of_a_truncated_segment_is_durably_removed() {
    let (mut log, mut disk) = followed();
    sync(&mut log, &disk);
    log.prepare_truncation(&mut disk, Offset(10)).unwrap();
    sync(&mut log, &disk);
    log.truncate_to(&mut disk, Offset(10)).unwrap();

    log.checkpoint(&mut disk, now(2000)).unwrap();
    assert_eq!(log.checkpointed(), Offset(0));

    sync(&mut log, &disk);
    log.checkpoint(&mut disk, now(2000)).unwrap();
    assert_eq!(log.checkpointed(), Offset(10));
}
