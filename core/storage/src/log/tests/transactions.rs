//! What follows from transactions' batches and markers.

use highwater_base::ids::Producer;
use highwater_wire::records::ControlType::{self, Abort, Commit};
use highwater_wire::records::Marker;

use super::compaction::{compact_all, compacted, put};
use super::*;

fn write(log: &mut Log, disk: &mut MemoryDisk, producer: i64, sequence: i32) {
    let mut builder = BatchBuilder::new(Compression::None).producer(producer, 0, sequence).transactional();
    builder.push(&record(1000, "v"));
    append(log, disk, &builder.build());
}

fn end_of(producer: i64, control: ControlType, decision: i64) -> TransactionEnd {
    TransactionEnd {
        producer: Producer::new(producer, 0),
        marker: Marker { control, coordinator_epoch: 5 },
        bumps_epoch: false,
        decision: Some(Offset(decision)),
    }
}

/// Producer 1 writes 0, producer 2 writes 1, 1 commits at 2, 2 aborts at 3.
fn interleaved(config: LogConfig) -> (Log, MemoryDisk) {
    let mut disk = MemoryDisk::new();
    let mut log = Log::create(&mut disk, dir(), config).unwrap();
    write(&mut log, &mut disk, 1, 0);
    write(&mut log, &mut disk, 2, 0);
    for end in [end_of(1, Commit, 10), end_of(2, Abort, 11)] {
        log.append_marker(&mut disk, EPOCH, &end, now(2000)).unwrap();
    }
    (log, disk)
}

fn aborted(log: &Log, from: i64, end: i64) -> Vec<(i64, i64)> {
    log.aborted_between(Offset(from), Offset(end)).map(|one| (one.producer_id, one.first_offset)).collect()
}

#[test]
fn the_stable_offset_passes_a_transaction_when_its_marker_is_replicated() {
    let (log, _) = interleaved(small());
    assert_eq!([0, 1, 2, 3, 4].map(|high_watermark| log.last_stable_offset(Offset(high_watermark)).0), [0, 0, 0, 1, 4]);
    assert_eq!([aborted(&log, 0, 1), aborted(&log, 0, 2), aborted(&log, 4, 9)], [vec![], vec![(2, 1)], vec![]]);
}

#[test]
fn the_records_end_before_trailing_markers_and_aborted_records() {
    let (mut log, mut disk) = interleaved(small());
    write(&mut log, &mut disk, 2, 1);
    let ends = [0, 1, 2, 3, 4, 5].map(|high_watermark| log.records_end(&disk, Offset(high_watermark)).unwrap().0);
    assert_eq!(ends, [0, 1, 1, 1, 1, 5]);
}

#[test]
fn recovery_knows_what_is_aborted_what_is_open_and_who_coordinates() {
    for has_checkpoint in [false, true] {
        let (mut log, mut disk) = interleaved(small());
        write(&mut log, &mut disk, 1, 1);
        sync(&mut log, &disk);
        if has_checkpoint {
            log.checkpoint(&mut disk, now(2000)).unwrap();
        }
        let (mut log, _) = reopen(&mut disk, small(), Offset(0));
        assert_eq!((aborted(&log, 0, 5), log.last_stable_offset(Offset(5))), (vec![(2, 1)], Offset(4)));
        let deposed =
            TransactionEnd { marker: Marker { control: Abort, coordinator_epoch: 4 }, ..end_of(1, Abort, 12) };
        assert!(matches!(
            log.append_marker(&mut disk, EPOCH, &deposed, now(2000)),
            Err(AppendError::CoordinatorFenced(_))
        ));
    }
}

/// Regression: a checkpoint does not say which markers were replicated, so after a restart a compaction removed an aborted
/// record whose marker was above the high watermark.
#[test]
fn an_abort_in_a_checkpoint_is_stable_only_when_its_marker_is_replicated() {
    let (mut log, mut disk) = interleaved(small());
    sync(&mut log, &disk);
    log.checkpoint(&mut disk, now(2000)).unwrap();
    let (log, _) = reopen(&mut disk, small(), Offset(0));
    assert_eq!([3, 4].map(|high_watermark| log.last_stable_offset(Offset(high_watermark)).0), [1, 4]);
}

#[test]
fn a_truncated_marker_leaves_its_transaction_open() {
    let (mut log, mut disk) = interleaved(small());
    log.truncate_to(&mut disk, Offset(3)).unwrap();
    assert_eq!((aborted(&log, 0, 3), log.last_stable_offset(Offset(3))), (vec![], Offset(1)));
}

#[test]
fn a_marker_that_comes_twice_leaves_the_next_transaction_open() {
    let (mut log, mut disk) = interleaved(small());
    write(&mut log, &mut disk, 1, 1);
    assert!(log.append_marker(&mut disk, EPOCH, &end_of(1, Commit, 10), now(2000)).unwrap().duplicate);
    assert_eq!((log.end_offset(), log.last_stable_offset(Offset(5))), (Offset(5), Offset(4)));
}

#[test]
fn deleting_into_an_open_transaction_keeps_the_rest_of_it_unstable_and_then_aborted() {
    let (mut log, mut disk) = interleaved(small());
    (1..=2).for_each(|sequence| write(&mut log, &mut disk, 1, sequence));
    log.delete_records_before(&mut disk, Offset(5)).unwrap();
    assert_eq!(log.last_stable_offset(Offset(6)), Offset(5));
    log.append_marker(&mut disk, EPOCH, &end_of(1, Abort, 12), now(2000)).unwrap();
    sync(&mut log, &disk);
    log.forget_transactions(Offset(7));
    assert_eq!(aborted(&log, 0, 7), [(1, 4)]);
}

#[test]
fn compaction_drops_aborted_records_and_lets_them_supersede_nothing() {
    let (mut log, mut disk) = interleaved(LogConfig { compact: true, ..small() });
    log.roll(&mut disk).unwrap();
    compact_all(&mut log, &mut disk, 2000);
    let left =
        headers(read_all(&log, &disk)).into_iter().filter(|header| header.record_count > 0 && !header.is_control());
    assert_eq!(left.map(|header| header.base_offset).collect::<Vec<_>>(), [0]);
    assert_eq!(aborted(&log, 0, 4), []);
}

/// Regression: a rewritten segment with the size of the old one was discarded as unchanged. The aborted record stayed
/// while its transaction was forgotten, so `read_committed` consumers got it.
#[test]
fn an_aborted_record_goes_although_delete_horizons_make_up_for_its_size() {
    let mut has_cancelled_out = false;
    for (tombstones, value_len) in (0..8).flat_map(|tombstones| (0..8).map(move |len| (tombstones, len))) {
        let mut disk = MemoryDisk::new();
        let mut log = Log::create(&mut disk, dir(), LogConfig { segment_bytes: 4096, ..compacted() }).unwrap();
        let mut builder = BatchBuilder::new(Compression::None).producer(1, 0, 0).transactional();
        builder.push(&record(1000, &"x".repeat(value_len)));
        append(&mut log, &mut disk, &builder.build());
        log.append_marker(&mut disk, EPOCH, &end_of(1, Abort, 10), now(2000)).unwrap();
        (0..tombstones).for_each(|key| put(&mut log, &mut disk, &[(&format!("gone {key}"), None)]));
        let size = log.size_bytes();
        log.roll(&mut disk).unwrap();
        compact_all(&mut log, &mut disk, 2000);
        has_cancelled_out |= log.size_bytes() == size;
        let first = headers(read_all(&log, &disk))[0];
        assert_eq!(first.record_count, 0, "with {tombstones} tombstones and a value of {value_len} bytes");
    }
    assert!(has_cancelled_out, "one of the segments keeps its size");
}
