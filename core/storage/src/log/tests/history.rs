//! The state that a replica cannot derive from its batches.

use highwater_base::limits::EPOCHS_PER_RESPONSE_MAX;

use super::*;

/// A log that was compacted before the first batch of each epoch had to stay: of the epochs given by where they began,
/// none has a record before offset `left`, where one of the newest stands.
fn emptied(disk: &mut MemoryDisk, epochs: &[(i32, i64)], left: i64) -> Log {
    let mut log = Log::create(disk, dir(), small()).unwrap();
    append(&mut log, disk, &batch(3, 1000));
    for &(epoch, start) in epochs {
        assert!(log.epochs.assign(LeaderEpoch(epoch), Offset(start)));
    }
    let newest = epochs.last().unwrap().0;
    let mut batch = BatchBuilder::new(Compression::None).base_offset(left).leader_epoch(newest);
    batch.push(&record(1000, "what is left"));
    log.append_as_follower(disk, &batch.build()).unwrap();
    log.check();
    log
}

/// Copies as a replica does, fetch by fetch. Returns how many it took.
pub(super) fn copy(log: &Log, disk: &MemoryDisk, copy: &mut Log, copys_disk: &mut MemoryDisk) -> usize {
    for fetches in 0.. {
        let from = copy.end_offset();
        if from == log.end_offset() {
            return fetches;
        }
        let read = log.read(disk, from, log.end_offset(), u64::MAX, true).unwrap();
        let history = History::from_wire(log.history(from, copy.latest_epoch(), &read).into_wire());
        copy.append_replicated(copys_disk, &resolve(&read), &history).unwrap();
        copy.check();
        assert!(copy.end_offset() > from, "each fetch brings something");
    }
    unreachable!("it ends with the log");
}

fn epoch_ends(log: &Log) -> Vec<Option<(LeaderEpoch, Offset)>> {
    let newest = log.latest_epoch().unwrap();
    (0..=newest.0).map(|epoch| log.end_offset_for_epoch(LeaderEpoch(epoch))).collect()
}

#[test]
fn a_replica_learns_where_epochs_began_whose_first_batches_are_gone() {
    let (mut disk, mut copys_disk) = (MemoryDisk::new(), MemoryDisk::new());
    let log = emptied(&mut disk, &[(1, 3), (2, 5), (4, 9)], 20);
    let mut copied = Log::create(&mut copys_disk, dir(), small()).unwrap();
    assert_eq!(copy(&log, &disk, &mut copied, &mut copys_disk), 1);
    assert_eq!(epoch_ends(&copied), epoch_ends(&log));
    assert_eq!(copied.end_offset_for_epoch(LeaderEpoch(0)), Some((LeaderEpoch(0), Offset(3))));
    let records = |log: &Log, disk: &MemoryDisk| {
        let headers = headers(read_all(log, disk)).into_iter().filter(|header| header.record_count > 0);
        headers.map(|header| header.base_offset).collect::<Vec<_>>()
    };
    assert_eq!(records(&copied, &copys_disk), records(&log, &disk), "what it writes down for that is no record");
    // Its batches tell by themselves from then on.
    let (again, _) = reopen(&mut copys_disk, small(), Offset(0));
    assert_eq!(epoch_ends(&again), epoch_ends(&log));
}

#[test]
fn a_replica_with_a_partial_epoch_history_appends_nothing_beyond_it() {
    let (mut disk, mut copys_disk) = (MemoryDisk::new(), MemoryDisk::new());
    let epochs: Vec<(i32, i64)> =
        (1..=2 * EPOCHS_PER_RESPONSE_MAX as i32 + 1).map(|epoch| (epoch, i64::from(epoch) * 3)).collect();
    let log = emptied(&mut disk, &epochs, 10_000);
    let mut copied = Log::create(&mut copys_disk, dir(), small()).unwrap();
    assert_eq!(copy(&log, &disk, &mut copied, &mut copys_disk), 3);
    assert_eq!(epoch_ends(&copied), epoch_ends(&log));
}

#[test]
fn compaction_leaves_the_first_batch_of_each_epoch() {
    let mut disk = MemoryDisk::new();
    let config = LogConfig { compact: true, delete: false, ..small() };
    let mut log = Log::create(&mut disk, dir(), config.clone()).unwrap();
    for epoch in [0, 1, 2, 5] {
        log.begin_epoch(LeaderEpoch(epoch)).unwrap();
        for _ in 0..20 {
            append(&mut log, &mut disk, &batch(1, 1000));
        }
    }
    compaction::compact_all(&mut log, &mut disk, 5000);
    let left = headers(read_all(&log, &disk));
    assert!(left.len() < 20, "the others go");
    let mut copys_disk = MemoryDisk::new();
    let mut copied = Log::create(&mut copys_disk, dir(), config).unwrap();
    // From a leader that tells nothing but its batches.
    copied.append_as_follower(&mut copys_disk, &read_all(&log, &disk)).unwrap();
    assert_eq!(epoch_ends(&copied), epoch_ends(&log));
}

#[test]
fn a_replica_does_not_revive_expired_producers() {
    let (mut disk, mut copys_disk) = (MemoryDisk::new(), MemoryDisk::new());
    let config = LogConfig { producer_id_expiration_ms: 5000, ..small() };
    let at = |seconds: u64| Now { mono: Instant(seconds * 1_000_000_000), ..now(2000) };
    let mut log = Log::create(&mut disk, dir(), config.clone()).unwrap();
    for id in 1..=9 {
        append(&mut log, &mut disk, &produced(id, 0, 0, 1));
    }
    log.checkpoint(&mut disk, at(0)).unwrap();
    for id in 8..=9 {
        append(&mut log, &mut disk, &produced(id, 0, 1, 1));
    }
    log.checkpoint(&mut disk, at(5)).unwrap();
    let mut copied = Log::create(&mut copys_disk, dir(), config).unwrap();
    copy(&log, &disk, &mut copied, &mut copys_disk);
    for (id, is_known) in [(1, false), (7, false), (8, true), (9, true)] {
        let header = BatchHeader::parse(&produced(id, 0, 0, 1)).unwrap();
        assert_eq!(copied.producers.state().duplicate_of(&header).is_some(), is_known, "producer {id}");
    }
}
