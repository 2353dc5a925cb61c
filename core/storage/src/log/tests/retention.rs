//! Which segments go, and when.

use super::*;

const DAY: i64 = 24 * 60 * 60 * 1000;

fn files(disk: &MemoryDisk) -> String {
    let names = disk.list(&dir()).unwrap().into_iter().map(|entry| entry.name);
    names.filter(|name| name.ends_with(".log")).map(|name| name.trim_start_matches('0').to_owned() + " ").collect()
}

/// Five segments of one batch of ten records each, the first at time 1000, the next 1000 ms later and so on.
fn five(config: LogConfig) -> (Log, MemoryDisk) {
    let mut disk = MemoryDisk::new();
    let size = u32::try_from(batch(10, 1000).len()).unwrap();
    let mut log = Log::create(&mut disk, dir(), LogConfig { segment_bytes: size, ..config }).unwrap();
    for at in 1..=5 {
        append_at(&mut log, &mut disk, &batch(10, at * 1000), at * 1000);
    }
    sync(&mut log, &disk);
    (log, disk)
}

fn append_at(log: &mut Log, disk: &mut MemoryDisk, records: &Bytes, ms: i64) {
    log.append_as_leader(disk, &mut Codecs::default(), EPOCH, records, now(ms)).unwrap();
    sync(log, disk);
}

fn retain(log: &mut Log, disk: &mut MemoryDisk, ms: i64, high_watermark: i64) -> Vec<i64> {
    let removed = log.apply_retention(disk, now(ms), Offset(high_watermark)).unwrap();
    log.check();
    removed.into_iter().map(|removed| removed.base_offset.0).collect()
}

#[test]
fn segments_go_when_their_newest_record_is_too_old() {
    let (mut log, mut disk) = five(LogConfig { retention_ms: Some(DAY), ..LogConfig::default() });
    assert_eq!(retain(&mut log, &mut disk, DAY + 1000, 50), []);
    assert_eq!(retain(&mut log, &mut disk, DAY + 2001, 50), [0, 10]);
    assert_eq!((log.start_offset(), log.end_offset()), (Offset(20), Offset(50)));
    assert!(matches!(log.read(&disk, Offset(19), Offset(50), 1, true), Err(ReadError::OutOfRange { .. })));
    assert_eq!(retain(&mut log, &mut disk, 2 * DAY, 50), [20, 30, 40], "the segment that is written to is closed");
    assert_eq!((log.start_offset(), log.size_bytes()), (Offset(50), 0));
    assert_eq!(append(&mut log, &mut disk, &batch(1, 1)).base_offset, Offset(50));
}

#[test]
fn segments_go_while_the_rest_is_large_enough() {
    let size = batch(10, 1000).len() as u64;
    for (keep, expected) in [(5 * size, 0), (4 * size + 1, 0), (4 * size, 1), (size, 4), (0, 5)] {
        let (mut log, mut disk) = five(LogConfig { retention_bytes: Some(keep), ..LogConfig::default() });
        assert_eq!(retain(&mut log, &mut disk, 6000, 50).len(), expected, "keeping {keep} of {}", 5 * size);
    }
}

#[test]
fn nothing_goes_past_the_high_watermark_or_without_the_policy() {
    let (mut log, mut disk) = five(LogConfig { retention_ms: Some(1), ..LogConfig::default() });
    assert_eq!(retain(&mut log, &mut disk, DAY, 29), [0, 10]);
    let (mut log, mut disk) =
        five(LogConfig { delete: false, retention_ms: Some(1), retention_bytes: Some(1), ..LogConfig::default() });
    assert_eq!(retain(&mut log, &mut disk, DAY, 50), []);
    log.delete_records_before(&mut disk, Offset(25)).unwrap();
    assert_eq!(retain(&mut log, &mut disk, DAY, 50), [0, 10], "deleted records go whatever the policy");
}

#[test]
fn files_go_only_when_the_new_start_is_durable() {
    let (mut log, mut disk) = five(LogConfig { retention_ms: Some(DAY), ..LogConfig::default() });
    assert_eq!(retain(&mut log, &mut disk, DAY + 2001, 50), [0, 10]);
    assert_eq!(files(&disk), ".log 10.log 20.log 30.log 40.log ");
    let dirty = log.dirty(&disk).unwrap();
    assert_eq!(retain(&mut log, &mut disk, DAY + 2001, 50), []);
    assert_eq!(files(&disk), ".log 10.log 20.log 30.log 40.log ");
    log.mark_synced(dirty.upto);
    assert_eq!(retain(&mut log, &mut disk, DAY + 2001, 50), []);
    assert_eq!(files(&disk), "20.log 30.log 40.log ");
}

#[test]
fn a_crash_at_any_step_of_a_removal_leaves_a_log_that_opens() {
    let (mut log, mut disk) = five(LogConfig { retention_ms: Some(DAY), ..LogConfig::default() });
    append(&mut log, &mut disk, &produced(1, 0, 0, 1));
    sync(&mut log, &disk);
    let full = disk.clone();
    retain(&mut log, &mut disk, DAY + 3001, 50);
    let moved = disk.clone();
    sync(&mut log, &disk);
    retain(&mut log, &mut disk, DAY + 3001, 50);
    assert_eq!(files(&disk), "30.log 40.log 50.log ");
    for start_survives in [false, true] {
        for removed in 0..8 {
            let mut crashed = if start_survives { moved.clone() } else { full.clone() };
            for at in (0..3).filter(|at| start_survives && removed & (1 << at) != 0) {
                crashed.remove(&names::log(&dir(), Offset(at * 10), names::Generation::ORIGINAL)).unwrap();
            }
            let config = log.config().clone();
            let (mut again, _) = reopen(&mut crashed, config, Offset(51));
            assert_eq!(again.start_offset(), Offset(if start_survives { 30 } else { 0 }));
            assert_eq!(again.end_offset(), Offset(51));
            assert_eq!(again.producers.state(), log.producers.state(), "what producers did outlives their records");
            again.note_time(WallMs(1000));
            retain(&mut again, &mut crashed, DAY + 3001, 50);
            sync(&mut again, &crashed);
            retain(&mut again, &mut crashed, DAY + 3001, 50);
            assert_eq!(files(&crashed), "30.log 40.log 50.log ");
            assert_eq!(read_all(&again, &crashed), read_all(&log, &disk));
        }
    }
}

#[test]
fn deleted_records_are_gone_at_once_and_for_good() {
    let (mut log, mut disk) = five(LogConfig::default());
    assert!(matches!(
        log.delete_records_before(&mut disk, Offset(51)),
        Err(DeleteRecordsError::OutOfRange { end: Offset(50) })
    ));
    log.delete_records_before(&mut disk, Offset(25)).unwrap();
    log.delete_records_before(&mut disk, Offset(5)).unwrap();
    log.check();
    assert_eq!(log.start_offset(), Offset(25), "a start never goes back");
    assert!(matches!(log.read(&disk, Offset(24), Offset(50), 1, true), Err(ReadError::OutOfRange { .. })));
    let first = headers(resolve(&log.read(&disk, Offset(25), Offset(50), 1, true).unwrap()))[0];
    assert_eq!(first.base_offset, 20, "the batch that holds the start is returned whole");
    let (log, _) = reopen(&mut disk, LogConfig::default(), Offset(50));
    assert_eq!(log.start_offset(), Offset(25));
}

/// After kill -9 the start that was found counted as durable, though the process before may have left it in the page
/// cache: a follower told its leader, who told the client that the records were gone. Then power was lost.
#[test]
fn a_start_that_is_found_is_durable_after_a_sync() {
    let (mut log, mut disk) = five(LogConfig::default());
    assert!(log.is_start_synced(), "nothing has moved it");
    log.delete_records_before(&mut disk, Offset(25)).unwrap();
    assert!(!log.is_start_synced());
    let (mut log, _) = reopen(&mut disk, LogConfig::default(), Offset(50));
    assert_eq!((log.start_offset(), log.is_start_synced()), (Offset(25), false));
    let dirty = log.dirty(&disk).unwrap();
    assert_eq!(dirty.directories, [dir()]);
    log.mark_synced(dirty.upto);
    assert!(log.is_start_synced());
}

/// A replica that starts over where its leader's log begins told so before its new directory was durable.
#[test]
fn a_log_that_is_made_to_start_later_does_so_durably_after_a_sync() {
    let mut disk = MemoryDisk::new();
    let mut log = Log::create_at(&mut disk, dir(), LogConfig::default(), Offset(7)).unwrap();
    assert!(!log.is_start_synced());
    let (again, _) = reopen(&mut disk.clone(), LogConfig::default(), Offset(0));
    assert_eq!((again.start_offset(), again.is_start_synced()), (Offset(7), false));
    sync(&mut log, &disk);
    assert!(log.is_start_synced());
    let other = LogPath::root().join("t-1");
    assert!(
        Log::create(&mut disk, other, LogConfig::default()).unwrap().is_start_synced(),
        "there is nothing before 0"
    );
}

#[test]
fn all_records_can_be_deleted() {
    let (mut log, mut disk) = five(LogConfig::default());
    log.delete_records_before(&mut disk, Offset(50)).unwrap();
    assert_eq!(retain(&mut log, &mut disk, 6000, 50), [0, 10, 20, 30, 40]);
    sync(&mut log, &disk);
    retain(&mut log, &mut disk, 6000, 50);
    assert_eq!(files(&disk), "50.log ");
    let (log, _) = reopen(&mut disk, LogConfig::default(), Offset(50));
    assert_eq!((log.start_offset(), log.end_offset()), (Offset(50), Offset(50)));
}

#[test]
fn a_segment_is_closed_when_its_records_span_too_much_time() {
    let mut disk = MemoryDisk::new();
    let config = LogConfig { segment_ms: 1000, timestamp_after_max_ms: DAY, ..LogConfig::default() };
    let mut log = Log::create(&mut disk, dir(), config).unwrap();
    assert_eq!(append(&mut log, &mut disk, &batch(1, 5000)).rolled, None);
    assert_eq!(append(&mut log, &mut disk, &batch(1, 6000)).rolled, None);
    assert_eq!(append(&mut log, &mut disk, &batch(1, 6001)).rolled, Some(Offset(2)));
    assert_eq!(append(&mut log, &mut disk, &batch(1, 2)).rolled, None);
}

/// A windowed changelog of Kafka Streams (`compact,delete`) grew without end: the first batch of a leader epoch stays,
/// empty, and its segment, which held no timestamp any more, kept all that came later.
#[test]
fn what_compaction_has_emptied_keeps_nothing_that_is_too_old() {
    let mut disk = MemoryDisk::new();
    let config = LogConfig { compact: true, retention_ms: Some(DAY), ..small() };
    let mut log = Log::create(&mut disk, dir(), config).unwrap();
    let put = |log: &mut Log, disk: &mut MemoryDisk, key: String| {
        let mut builder = BatchBuilder::new(Compression::None);
        builder.push(&Record { key: Some(key.into()), ..record(1000, &"x".repeat(100)) });
        append(log, disk, &builder.build());
    };
    (0..6).for_each(|_| put(&mut log, &mut disk, "same".into()));
    for at in 0..12 {
        put(&mut log, &mut disk, if at == 6 { "same".into() } else { format!("key {at}") });
    }
    compaction::compact_all(&mut log, &mut disk, 2000);
    let first = log.segments.first();
    assert!(first.size > 0 && first.max_timestamp == -1, "{first:?}");
    for _ in 0..3 {
        sync(&mut log, &disk);
        log.checkpoint(&mut disk, now(2000)).unwrap();
    }
    let end = log.end_offset();
    assert_eq!(retain(&mut log, &mut disk, DAY, end.0), [], "nothing is too old");
    retain(&mut log, &mut disk, DAY + 2001, end.0);
    assert_eq!((log.start_offset(), log.size_bytes()), (end, 0));
}

/// Three segments whose records have this timestamp, appended on the days 100, 101 and 102. They are kept for a week.
fn backfill(timestamp: i64) -> (Log, MemoryDisk) {
    let mut disk = MemoryDisk::new();
    let segment_bytes = u32::try_from(batch(10, timestamp).len()).unwrap();
    let mut log = Log::create(&mut disk, dir(), LogConfig { segment_bytes, ..LogConfig::default() }).unwrap();
    for day in 100..=102 {
        append_at(&mut log, &mut disk, &batch(10, timestamp), day * DAY);
    }
    (log, disk)
}

fn assert_ages_of_backfill(log: &mut Log, disk: &mut MemoryDisk) {
    sync(log, disk);
    log.note_time(WallMs(107 * DAY));
    assert_eq!(retain(log, disk, 107 * DAY, 30), []);
    assert_eq!(retain(log, disk, 107 * DAY + 1, 30), [0]);
    assert_eq!(retain(log, disk, 108 * DAY + 1, 30), [10]);
}

/// Regression: last month's orders were acknowledged, and deleted at the next check.
#[test]
fn records_with_old_timestamps_or_none_age_from_their_append_also_after_a_restart() {
    for timestamp in [1000, -1] {
        let (mut log, mut disk) = backfill(timestamp);
        log.checkpoint(&mut disk, now(102 * DAY)).unwrap();
        let (mut log, _) = reopen(&mut disk, log.config().clone(), Offset(30));
        assert_ages_of_backfill(&mut log, &mut disk);
    }
}

#[test]
fn a_replica_that_is_moved_again_and_again_keeps_the_age_of_its_records() {
    let (mut log, mut disk) = backfill(1000);
    for _ in 0..3 {
        let mut new_disk = MemoryDisk::new();
        let mut replica = Log::create(&mut new_disk, dir(), log.config().clone()).unwrap();
        history::copy(&log, &disk, &mut replica, &mut new_disk);
        log = replica;
        disk = new_disk;
    }
    assert_ages_of_backfill(&mut log, &mut disk);
}

#[test]
fn an_export_has_the_append_times() {
    let (log, disk) = backfill(1000);
    let mut export = log.export(&disk, Offset(0)..Offset(30), u64::MAX).unwrap();
    for day in 100..=102 {
        assert!(export.next_batches(u64::MAX).unwrap().is_some());
        assert_eq!(export.appended_ms(), Some(day * DAY));
    }
}

#[test]
fn records_that_no_checkpoint_covers_age_from_their_recovery() {
    let (log, mut disk) = backfill(1000);
    let (mut log, _) = reopen(&mut disk, log.config().clone(), Offset(30));
    sync(&mut log, &disk);
    assert_eq!(retain(&mut log, &mut disk, 200 * DAY, 30), []);

    log.note_time(WallMs(200 * DAY));
    assert_eq!(retain(&mut log, &mut disk, 207 * DAY + 1, 30), [0, 10, 20]);
}

#[test]
fn an_append_by_a_clock_that_was_ahead_does_not_hold_retention_back() {
    let (mut log, mut disk) = backfill(1000);
    log.note_time(WallMs(DAY));
    assert_eq!(retain(&mut log, &mut disk, 8 * DAY + 1, 30), [0, 10, 20]);
}

#[test]
fn a_trickle_of_records_with_one_old_timestamp_does_not_stay_in_one_segment() {
    let mut disk = MemoryDisk::new();
    let mut log = Log::create(&mut disk, dir(), LogConfig::default()).unwrap();
    for day in 70..91 {
        append_at(&mut log, &mut disk, &batch(1, 1000), day * DAY);
    }
    assert_eq!(retain(&mut log, &mut disk, 91 * DAY, 21), [0, 7]);
}

#[test]
fn segments_of_an_earlier_version_age_by_their_timestamps_except_for_dead_letters() {
    for (takes_dead_letters, expected) in [(false, 3), (true, 0)] {
        let (mut log, mut disk) = backfill(1000);
        for segment in log.segments.iter_mut() {
            segment.appended_ms = Some(-1);
        }
        log.checkpoint(&mut disk, now(102 * DAY)).unwrap();

        let (mut log, _) = reopen(&mut disk, LogConfig { takes_dead_letters, ..LogConfig::default() }, Offset(30));
        log.note_time(WallMs(102 * DAY));
        assert_eq!(retain(&mut log, &mut disk, 102 * DAY, 30).len(), expected);
    }
}

#[test]
fn the_minimum_compaction_lag_counts_from_the_append() {
    let (mut log, mut disk) = backfill(1000);
    log.set_config(LogConfig { compact: true, min_compaction_lag_ms: 3 * DAY, ..log.config().clone() });
    log.checkpoint(&mut disk, now(102 * DAY)).unwrap();
    sync(&mut log, &disk);

    let cleanable_until = |day| log.cleanable(now(day * DAY), Offset(30)).map(|cleanable| cleanable.until);
    assert_eq!(cleanable_until(102), None);
    assert_eq!(cleanable_until(103), Some(Offset(10)));
}

fn prepare_sync(log: &mut Log, disk: &mut MemoryDisk, releases_space: bool) {
    log.prepare_sync(disk, SyncContext { now: Instant(0), spare_bytes_max: u64::MAX, releases_space }).unwrap();
}

/// A log that has just renamed a deleted segment to a spare, and created its end file.
fn with_unsynced_spare() -> (Log, MemoryDisk) {
    let config = LogConfig { retention_ms: Some(DAY), direct_bytes_min: Some(1), ..LogConfig::default() };
    let (mut log, mut disk) = five(config);
    assert_eq!(retain(&mut log, &mut disk, DAY + 1001, 50), [0]);
    sync(&mut log, &disk);
    prepare_sync(&mut log, &mut disk, false);
    assert!(log.spare_bytes() > 0);
    (log, disk)
}

/// After a power loss, its stale bytes could otherwise be in a segment that no end file limits.
#[test]
fn a_roll_does_not_take_a_spare_before_its_sync() {
    let (mut log, mut disk) = with_unsynced_spare();
    let spare_bytes = log.spare_bytes();
    assert!(append(&mut log, &mut disk, &batch(10, 6000)).rolled.is_some());
    assert_eq!(log.spare_bytes(), spare_bytes);
}

/// A power loss could otherwise keep the stale bytes, and lose the file that excludes them.
#[test]
fn the_end_file_outlasts_the_sync_that_removes_the_stale_bytes() {
    let (mut log, mut disk) = with_unsynced_spare();
    let end_file = dir().join(names::END);
    sync(&mut log, &disk);

    prepare_sync(&mut log, &mut disk, true);
    assert_eq!(log.spare_bytes(), 0);
    assert!(disk.bytes(&end_file).is_some(), "the removal of the stale bytes is not durable yet");

    sync(&mut log, &disk);
    prepare_sync(&mut log, &mut disk, true);
    assert!(disk.bytes(&end_file).is_none());
}

/// Regression: a deletion moved the log start offset and then met a full disk, so no sync was requested for it. A later
/// deletion was acknowledged at once, and a power loss restored the records.
#[test]
fn a_start_that_moves_on_a_nearly_full_disk_waits_for_a_sync() {
    let mut has_moved = Vec::new();
    for free_bytes in 0..100 {
        let (mut log, mut disk) = five(LogConfig::default());
        disk.set_capacity(disk.used() + free_bytes);
        let _ = log.delete_records_before(&mut disk, Offset(25));

        let is_moved = log.start_offset() == Offset(25);
        assert_eq!(log.is_start_synced(), !is_moved, "with {free_bytes} free bytes");
        has_moved.push(is_moved);
    }
    has_moved.dedup();
    assert_eq!(has_moved, [false, true], "both outcomes are reached");
}

/// Regression: a follower with `flush=page-cache` started over and reported its records. A kill then lost its log start
/// offset, which only a sync puts in place, and recovery dropped all segments.
#[test]
fn a_log_that_starts_later_depends_on_its_first_sync() {
    let mut disk = MemoryDisk::new();
    let mut log = Log::create_at(&mut disk, dir(), LogConfig::default(), Offset(7)).unwrap();
    append(&mut log, &mut disk, &batch(1, 1000));
    assert!(log.depends_on_sync());

    sync(&mut log, &disk);
    assert!(!log.depends_on_sync());
}

/// Regression: a power loss restored a deleted segment but not its deleted successor, and recovery reported the
/// successor and all later records as missing.
#[test]
fn a_deleted_segment_that_a_power_loss_restores_leaves_no_gap() {
    let (mut log, mut disk) = five(LogConfig::default());
    log.checkpoint(&mut disk, now(6000)).unwrap();
    log.delete_records_before(&mut disk, Offset(20)).unwrap();
    let expected = read_all(&log, &disk);
    disk.remove(&names::log(&dir(), Offset(10), names::Generation::ORIGINAL)).unwrap();

    let (log, _) = reopen(&mut disk, log.config().clone(), Offset(50));
    assert_eq!(read_all(&log, &disk), expected);
}
