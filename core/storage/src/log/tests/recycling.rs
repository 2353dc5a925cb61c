//! A log with an end file, on a disk that declines to recycle, as a real one does for a file that others refer to.

use super::*;
use crate::log::copy::{LogCopy, Transfer};
use crate::log::inspect;

fn sync_directly(log: &mut Log, disk: &mut MemoryDisk) {
    let context = SyncContext { now: Instant::default(), spare_bytes_max: u64::MAX, releases_space: false };
    log.prepare_sync(disk, context).unwrap();
    sync(log, disk);
}

/// A log of 21 records with spares, whose last sync has one batch.
fn recycling() -> (Log, MemoryDisk) {
    let mut disk = MemoryDisk::new();
    let mut log = Log::create(&mut disk, dir(), LogConfig { direct_bytes_min: Some(1), ..small() }).unwrap();
    for _ in 0..20 {
        append(&mut log, &mut disk, &batch(1, 1000));
    }
    sync_directly(&mut log, &mut disk);

    log.delete_records_before(&mut disk, Offset(15)).unwrap();
    log.remove_deleted(&mut disk, Offset(20)).unwrap();
    for _ in 0..2 {
        sync_directly(&mut log, &mut disk);
    }

    append(&mut log, &mut disk, &batch(1, 1000));
    sync_directly(&mut log, &mut disk);
    assert!(log.spare_bytes() > 0);
    (log, disk)
}

fn batch_at(offset: i64) -> Vec<u8> {
    [&offset.to_be_bytes(), &batch(1, 1000)[8..]].concat()
}

#[test]
fn a_spare_that_cannot_be_reused_is_unlinked_with_its_bytes() {
    let (mut log, mut disk) = recycling();
    let spare = names::spare(&dir(), Offset(0));
    let before = disk.bytes(&spare).unwrap().to_vec();
    let reader = disk.open(&spare, crate::disk::OpenMode::Existing).unwrap();

    log.roll(&mut disk).unwrap();
    assert_eq!((log.spare_bytes(), disk.bytes(&spare)), (0, None));

    let mut after = vec![0; before.len()];
    disk.read_at(reader, 0, &mut after).unwrap();
    assert_eq!(after, before);
}

#[test]
fn stale_records_are_a_torn_tail_only_after_an_incomplete_sync() {
    let len = batch_at(0).len() as u64;
    for (following, is_last_damaged, expected) in [(3, false, (0, len)), (21, false, (len, 0)), (3, true, (2 * len, 0))]
    {
        let (log, mut disk) = recycling();
        let bytes = disk.bytes_mut(&log.segments.active().path(&dir())).unwrap();
        *bytes.last_mut().unwrap() ^= u8::from(is_last_damaged);
        bytes.extend(batch_at(following));

        let (_, recovery) = reopen(&mut disk, small(), Offset(20));
        assert_eq!((recovery.bytes_truncated, recovery.bytes_padding), expected);
    }
}

/// Requires that verifying, copying and recovering the log's directory each find exactly its records.
fn assert_no_stale_batch_is_read(log: &Log, mut source: MemoryDisk) {
    let expected = read_all(log, &source);
    let verified = inspect::verify(&mut source, &dir(), Offset(20), None, |_| {}).unwrap();
    assert_eq!((verified.end_offset, verified.findings.len()), (log.end_offset(), 0));

    let mut target = MemoryDisk::new();
    let mut transfer = Transfer { source: &mut source, target: &mut target, observer: &mut |_| {} };
    LogCopy::new(dir()).advance(&mut transfer, Offset(20)).unwrap();
    assert!(target.bytes(&dir().join(names::END)).is_none());

    for mut disk in [source, target] {
        let (opened, _) = reopen(&mut disk, small(), Offset(20));
        assert_eq!(read_all(&opened, &disk), expected);
    }
}

#[test]
fn a_stale_batch_after_the_last_sync_is_not_read() {
    let (log, mut disk) = recycling();
    disk.bytes_mut(&log.segments.active().path(&dir())).unwrap().extend(batch_at(21));
    assert_no_stale_batch_is_read(&log, disk);
}

#[test]
fn a_stale_batch_in_a_closed_segment_whose_trim_was_lost_is_not_read() {
    let (mut log, mut disk) = recycling();
    let closed = log.segments.active().path(&dir());
    log.roll(&mut disk).unwrap();
    append(&mut log, &mut disk, &batch(1, 2000));
    sync_directly(&mut log, &mut disk);

    disk.bytes_mut(&closed).unwrap().extend(batch_at(21));
    assert_no_stale_batch_is_read(&log, disk);
}
