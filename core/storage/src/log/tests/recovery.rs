//! What a crash, a lost file or a flipped bit does to a log.

use proptest::prelude::*;

use super::super::names::{Generation, Kind};
use super::*;

/// Batches of 1 to 3 records, half of them synced and checkpointed.
struct Written {
    disk: MemoryDisk,
    batches: Vec<BatchHeader>,
    all: Bytes,
    synced: Offset,
}

fn written(config: &LogConfig, checkpoint: bool) -> Written {
    let mut disk = MemoryDisk::new();
    let mut log = Log::create(&mut disk, dir(), config.clone()).unwrap();
    for at in 0..6 {
        append(&mut log, &mut disk, &batch(1 + at % 3, 1000));
    }
    sync(&mut log, &disk);
    if checkpoint {
        log.checkpoint(&mut disk, now(2000)).unwrap();
    }
    let synced = log.synced_offset();
    for at in 0..6 {
        append(&mut log, &mut disk, &batch(1 + at % 3, 1000));
    }
    let all = read_all(&log, &disk);
    Written { disk, batches: headers(all.clone()), all, synced }
}

/// The end offset that remains when the log is torn at byte `at` of all its bytes.
fn end_at(batches: &[BatchHeader], at: usize) -> Offset {
    let mut left = at;
    let whole = batches.iter().take_while(|header| {
        let fits = header.size_in_bytes() <= left;
        left = left.saturating_sub(header.size_in_bytes());
        fits
    });
    Offset(whole.last().map_or(0, BatchHeader::next_offset))
}

fn open(disk: &mut MemoryDisk, recovery_point: Offset) -> Result<(Log, Recovery), OpenLogError> {
    Log::open(disk, dir(), LogConfig::default(), recovery_point, now(3000)).inspect(|(log, _)| log.check())
}

fn segment(base: i64) -> LogPath {
    names::log(&dir(), Offset(base), Generation::ORIGINAL)
}

#[test]
fn a_log_torn_at_any_byte_keeps_its_whole_batches_or_is_damaged_below_the_recovery_point() {
    for checkpoint in [false, true] {
        let written = written(&LogConfig::default(), checkpoint);
        for at in 0..=written.all.len() {
            let mut disk = written.disk.clone();
            disk.bytes_mut(&segment(0)).unwrap().truncate(at);
            let end = end_at(&written.batches, at);
            match open(&mut disk, written.synced) {
                Ok((log, recovery)) => {
                    assert!(end >= written.synced, "cut at {at}");
                    assert_eq!(log.end_offset(), end);
                    assert_eq!(log.synced_offset(), written.synced);
                    assert_eq!(read_all(&log, &disk), written.all[..usize::try_from(log.size_bytes()).unwrap()]);
                    assert_eq!(recovery.bytes_truncated, at as u64 - log.size_bytes());
                }
                Err(OpenLogError::Damaged { file, position, offset, .. }) => {
                    assert!(end < written.synced, "cut at {at}");
                    assert_eq!(file, segment(0));
                    // A file shorter than its checkpoint is not read: only that it is short is known.
                    assert!(checkpoint || offset == end && position <= at as u64);
                }
                Err(error) => panic!("cut at {at}: {error}"),
            }
        }
    }
}

#[test]
fn a_bit_flipped_anywhere_is_found_and_truncates_only_above_the_recovery_point() {
    let written = written(&LogConfig::default(), false);
    for at in 0..written.all.len() {
        // Base offset and epoch lie outside the checksum. One that rose leaves a gap, as compaction does, or makes the
        // batches that follow look like an old leader's.
        let in_batch = at - written.all[..at].len().min(batch_start(&written.batches, at));
        let mut disk = written.disk.clone();
        disk.bytes_mut(&segment(0)).unwrap()[at] ^= 0x40;
        let end = end_at(&written.batches, at);
        match open(&mut disk, written.synced) {
            Ok((log, _)) if in_batch < 8 || (12..16).contains(&in_batch) => {
                assert!(log.end_offset() >= written.synced.max(end), "flipped at {at}");
            }
            Ok((log, _)) => {
                assert!(end >= written.synced, "flipped at {at}");
                assert_eq!(log.end_offset(), end, "flipped at {at}");
            }
            Err(OpenLogError::Damaged { offset, .. }) => {
                assert!(end < written.synced, "flipped at {at}");
                assert!(offset == end || (12..16).contains(&in_batch) && offset > end, "flipped at {at}");
            }
            Err(error) => panic!("flipped at {at}: {error}"),
        }
    }
}

fn batch_start(batches: &[BatchHeader], at: usize) -> usize {
    let mut start = 0;
    for header in batches {
        if start + header.size_in_bytes() > at {
            break;
        }
        start += header.size_in_bytes();
    }
    start
}

#[test]
fn zeros_and_garbage_after_the_last_batch_are_truncated() {
    let written = written(&LogConfig::default(), true);
    for tail in [vec![0; 10_000], vec![0xff; 100], vec![2; 61], written.all[..200].to_vec()] {
        let mut disk = written.disk.clone();
        disk.bytes_mut(&segment(0)).unwrap().extend_from_slice(&tail);
        let (log, recovery) = open(&mut disk, written.synced).unwrap();
        assert_eq!(read_all(&log, &disk), written.all);
        assert_eq!(recovery.bytes_truncated, tail.len() as u64);
        assert_eq!(disk.bytes(&segment(0)).unwrap(), &written.all[..]);
    }
}

/// Regression: every crash under direct I/O was logged as a torn tail, which hid the real ones.
#[test]
fn preallocated_zeros_are_a_torn_tail_only_after_part_of_a_batch() {
    const FILE_BYTES: usize = 64 * 1024;
    let written = written(&LogConfig::default(), true);
    let rest = (FILE_BYTES - written.all.len()) as u64;
    for (tail, expected) in [(&[][..], (0, rest)), (&written.all[..30], (rest, 0))] {
        let mut disk = written.disk.clone();
        let bytes = disk.bytes_mut(&segment(0)).unwrap();
        bytes.extend_from_slice(tail);
        bytes.resize(FILE_BYTES, 0);

        let (_, recovery) = open(&mut disk, written.synced).unwrap();
        assert_eq!((recovery.bytes_truncated, recovery.bytes_padding), expected);
        assert_eq!(disk.bytes(&segment(0)).unwrap(), &written.all[..]);
    }
}

#[test]
fn nothing_that_was_recovered_counts_as_synced_until_it_is() {
    let written = written(&LogConfig::default(), false);
    let mut disk = written.disk;
    let (mut log, _) = open(&mut disk, Offset(3)).unwrap();
    assert_eq!(log.synced_offset(), Offset(3));
    assert!(log.end_offset() > Offset(3));
    let dirty = log.dirty(&disk).unwrap();
    assert_eq!(dirty.upto, log.end_offset());
    assert_eq!(dirty.files.len(), 1);
    assert_eq!(dirty.directories, [dir(), LogPath::root()]);
    log.mark_synced(dirty.upto);
    assert_eq!(log.synced_offset(), log.end_offset());
    let end = log.end_offset();
    let (mut log, _) = open(&mut disk, end).unwrap();
    assert!(log.dirty(&disk).is_none(), "what is durable needs no sync");
}

/// A torn write is truncated exactly at the recovery point, and the next batch opens a new segment. Unless the
/// truncation is synced, power loss restores the torn bytes in front of synced records.
#[test]
fn a_truncation_at_the_recovery_point_is_in_the_first_sync() {
    let mut disk = MemoryDisk::new();
    let mut log = Log::create(&mut disk, dir(), LogConfig::default()).unwrap();
    append(&mut log, &mut disk, &batch(2, 1000));
    disk.bytes_mut(&segment(0)).unwrap().extend_from_slice(&[2; 61]);
    let (mut log, recovery) = open(&mut disk, Offset(2)).unwrap();
    assert_eq!(recovery.bytes_truncated, 61);
    assert_eq!(log.dirty(&disk).unwrap().files.len(), 1);
}

#[test]
fn every_recovered_segment_beyond_the_recovery_point_is_in_the_first_sync() {
    let mut disk = written(&small(), false).disk;
    let (mut log, recovery) = reopen(&mut disk, small(), Offset(5));
    assert!(log.segment_count() > 1);
    assert_eq!(recovery.files_rebuilt, 0, "indexes beyond the checkpoint are expected to be made again");
    let dirty = log.dirty(&disk).unwrap();
    let beyond = log.segments.iter().filter(|segment| segment.next > Offset(5)).count();
    assert!(dirty.files.len() >= beyond, "{} files for {beyond} segments", dirty.files.len());
}

#[test]
fn a_checkpoint_waits_until_what_it_covers_is_synced() {
    let mut disk = MemoryDisk::new();
    let mut log = Log::create(&mut disk, dir(), small()).unwrap();
    append(&mut log, &mut disk, &batch(3, 1000));
    let dirty = log.dirty(&disk).unwrap();
    append(&mut log, &mut disk, &batch(3, 1000));
    log.checkpoint(&mut disk, now(2000)).unwrap();
    assert_eq!(disk.bytes(&dir().join(names::CHECKPOINT)), None);
    log.mark_synced(dirty.upto);
    log.checkpoint(&mut disk, now(2000)).unwrap();
    assert_eq!(disk.bytes(&dir().join(names::CHECKPOINT)), None, "it covers six records, three are synced");
    sync(&mut log, &disk);
    log.checkpoint(&mut disk, now(2000)).unwrap();
    let (log, recovery) = reopen(&mut disk, small(), Offset(0));
    assert_eq!((log.synced_offset(), recovery.bytes_read), (Offset(6), 0));
}

/// A batch opens a new segment and then finds the disk full. All records are durable but the segment's file is not, so
/// a checkpoint that names it could survive a power loss that the file does not.
#[test]
fn a_checkpoint_waits_until_an_empty_segment_is_synced() {
    let mut disk = MemoryDisk::new();
    let mut log = Log::create(&mut disk, dir(), small()).unwrap();
    append(&mut log, &mut disk, &batch(3, 1000));
    sync(&mut log, &disk);
    log.roll(&mut disk).unwrap();
    log.checkpoint(&mut disk, now(2000)).unwrap();
    assert_eq!(disk.bytes(&dir().join(names::CHECKPOINT)), None);
    sync(&mut log, &disk);
    log.checkpoint(&mut disk, now(2000)).unwrap();
    assert_eq!(reopen(&mut disk, small(), Offset(0)).0.segment_count(), 2);
}

#[test]
fn a_missing_or_damaged_index_is_made_again() {
    let mut disk = MemoryDisk::new();
    let mut log = Log::create(&mut disk, dir(), small()).unwrap();
    for _ in 0..30 {
        append(&mut log, &mut disk, &batch(2, 1000));
    }
    sync(&mut log, &disk);
    log.checkpoint(&mut disk, now(2000)).unwrap();
    let all = read_all(&log, &disk);
    let indexes: Vec<_> =
        log.segments.iter().map(|segment| names::index(&dir(), segment.base, Generation::ORIGINAL)).collect();
    for index in &indexes {
        let mut disk = disk.clone();
        disk.remove(index).unwrap();
        let (log, recovery) = reopen(&mut disk, small(), Offset(60));
        assert_eq!(recovery.files_rebuilt, 1, "without {index}");
        assert_eq!(read_all(&log, &disk), all);
    }
    for index in &indexes {
        let len = disk.bytes(index).unwrap().len();
        for at in 0..len {
            let mut disk = disk.clone();
            disk.bytes_mut(index).unwrap()[at] ^= 1;
            let (log, _) = reopen(&mut disk, small(), Offset(60));
            for from in 0..60 {
                let read = log.read(&disk, Offset(from), Offset(60), 1, true).unwrap();
                let found = headers(resolve(&read));
                assert_eq!(found.len(), 1);
                assert!(found[0].base_offset <= from && from < found[0].next_offset(), "{index} flipped at {at}");
            }
        }
    }
}

#[test]
fn an_index_that_was_made_again_with_another_interval_is_not_taken_for_the_one_of_the_checkpoint() {
    let every_batch = LogConfig { index_interval_bytes: 1, ..LogConfig::default() };
    let every_other = LogConfig { index_interval_bytes: 100, ..LogConfig::default() };
    let mut disk = MemoryDisk::new();
    let mut log = Log::create(&mut disk, dir(), every_batch).unwrap();
    let append_some = |log: &mut Log, disk: &mut MemoryDisk| {
        for _ in 0..6 {
            append(log, disk, &batch(1, 1000));
        }
    };
    append_some(&mut log, &mut disk);
    sync(&mut log, &disk);
    log.checkpoint(&mut disk, now(2000)).unwrap();
    disk.remove(&names::index(&dir(), Offset(0), Generation::ORIGINAL)).unwrap();

    let (mut log, _) = reopen(&mut disk, every_other.clone(), Offset(6));
    append_some(&mut log, &mut disk);
    append_some(&mut log, &mut disk);
    // Writes the index, and no checkpoint before the records are durable.
    log.checkpoint(&mut disk, now(2000)).unwrap();
    let all = read_all(&log, &disk);

    let (log, recovery) = reopen(&mut disk, every_other, Offset(6));
    assert_eq!(recovery.files_rebuilt, 1);
    assert_eq!(read_all(&log, &disk), all);
}

/// A follower that starts over begins with that batch.
#[test]
fn the_batch_that_holds_the_start_is_known_even_if_deleting_meets_a_full_disk() {
    let mut disk = MemoryDisk::new();
    let mut log = Log::create(&mut disk, dir(), small()).unwrap();
    for epoch in 0..2 {
        log.append_as_leader(&mut disk, &mut Codecs::default(), LeaderEpoch(epoch), &batch(2, 1000), now(2000))
            .unwrap();
    }
    sync(&mut log, &disk);
    log.checkpoint(&mut disk, now(2000)).unwrap();
    for room in 0..100 {
        let mut disk = disk.clone();
        let (mut log, _) = reopen(&mut disk, small(), Offset(4));
        disk.set_capacity(disk.used() + room);
        let _ = log.delete_records_before(&mut disk, Offset(3));
        let expected = if log.start_offset() == Offset(3) { Offset(2) } else { Offset(0) };
        assert_eq!(log.start_batch_offset(), expected, "with {room} bytes left");
    }
}

/// Leaves the directory as version 3 of checkpoints did, which had the leader epochs in a file of their own.
fn as_of_version_3(disk: &mut MemoryDisk, log: &Log) {
    const FRONT_LEN: usize = 6;
    const CHECKSUM_LEN: usize = 4;
    let path = dir().join(names::CHECKPOINT);
    let mut epochs = Vec::new();
    log.epochs.put(&mut epochs);

    // Later versions append the epochs, each segment's age, and the counts of markers and of aborts, which are 0 here.
    let appended_len = epochs.len() + log.segment_count() * size_of::<i64>() + 2 * size_of::<u32>();
    let bytes = disk.bytes(&path).unwrap();
    let contents = bytes[FRONT_LEN..bytes.len() - CHECKSUM_LEN - appended_len].to_vec();
    disk.put(&path, small_file::frame(*b"HWcp", 3, &contents));
    disk.put(&dir().join(names::LEADER_EPOCHS), small_file::frame(*b"HWle", 1, &epochs));
}

#[test]
fn leader_epochs_are_found_where_earlier_versions_left_them() {
    let mut disk = MemoryDisk::new();
    let mut log = Log::create(&mut disk, dir(), small()).unwrap();
    for epoch in [1, 3, 4] {
        for _ in 0..5 {
            log.append_as_leader(&mut disk, &mut Codecs::default(), LeaderEpoch(epoch), &batch(2, 1000), now(2000))
                .unwrap();
        }
    }
    sync(&mut log, &disk);
    log.checkpoint(&mut disk, now(2000)).unwrap();
    as_of_version_3(&mut disk, &log);
    let file = dir().join(names::LEADER_EPOCHS);
    // Where the file is lost or damaged, the batches tell.
    for contents in [disk.bytes(&file).map(<[u8]>::to_vec), None, Some(vec![1, 2, 3])] {
        let mut disk = disk.clone();
        disk.remove(&file).unwrap();
        contents.into_iter().for_each(|bytes| disk.put(&file, bytes));
        for _ in 0..2 {
            let (mut again, _) = reopen(&mut disk, small(), Offset(30));
            assert_eq!(again.epochs, log.epochs);
            assert_eq!(again.producers.state(), log.producers.state());
            assert_eq!(again.end_offset_for_epoch(LeaderEpoch(2)), Some((LeaderEpoch(1), Offset(10))));
            sync(&mut again, &disk);
            again.checkpoint(&mut disk, now(2000)).unwrap();
        }
        assert_eq!(disk.bytes(&file), None, "the checkpoint holds them now");
    }
}

#[test]
fn a_damaged_checkpoint_is_an_error_that_says_what_to_do() {
    let mut disk = written(&LogConfig::default(), true).disk;
    let path = dir().join(names::CHECKPOINT);
    let len = disk.bytes(&path).unwrap().len();
    for at in 0..len {
        let mut disk = disk.clone();
        disk.bytes_mut(&path).unwrap()[at] ^= 0x10;
        let error = open(&mut disk, Offset(0)).unwrap_err();
        assert!(matches!(&error, OpenLogError::Damaged { file, .. } if *file == path), "{error}");
    }
    disk.bytes_mut(&path).unwrap()[7] ^= 0x10;
    let message = open(&mut disk, Offset(0)).unwrap_err().to_string();
    assert_eq!(
        message,
        "t-0/checkpoint is damaged at byte 0, which is offset 0: its checksum is wrong; restore t-0 from a backup, or \
         move it away and restart: the partition is then replicated from its other replicas, and loses its records \
         only if there are none"
    );
}

#[test]
fn a_missing_segment_is_damage_below_the_recovery_point_and_a_torn_end_above() {
    let written = written(&small(), true);
    let (log, _) = reopen(&mut written.disk.clone(), small(), Offset(0));
    let bases: Vec<_> = log.segments.iter().map(|segment| segment.base).collect();
    assert!(bases.len() > 2);
    for base in bases {
        let mut disk = written.disk.clone();
        disk.remove(&names::log(&dir(), base, Generation::ORIGINAL)).unwrap();
        let opened = Log::open(&mut disk, dir(), small(), written.synced, now(3000));
        if base < written.synced {
            assert!(matches!(opened, Err(OpenLogError::Damaged { offset, .. }) if offset <= base), "without {base}");
        } else {
            let (log, recovery) = opened.unwrap();
            log.check();
            assert_eq!(log.end_offset(), base);
            let kept = usize::try_from(log.size_bytes()).unwrap();
            assert_eq!(read_all(&log, &disk), written.all[..kept]);
            let later = disk.list(&dir()).unwrap().into_iter().map(|entry| names::parse(&entry.name));
            assert!(later.into_iter().all(|kind| !matches!(kind, Kind::Log(at, _) if at > base)), "{recovery:?}");
        }
    }
}

/// Power loss just after a torn segment was removed can restore the name of its index.
#[test]
fn an_index_without_its_segment_is_removed() {
    let mut disk = written(&small(), true).disk;
    let stray = names::index(&dir(), Offset(1 << 40), Generation::ORIGINAL);
    disk.put(&stray, vec![0; 20]);
    open(&mut disk, Offset(0)).unwrap();
    assert!(disk.bytes(&stray).is_none());
}

#[test]
fn a_directory_without_a_single_file_is_an_empty_log_unless_something_was_synced() {
    let mut disk = MemoryDisk::new();
    disk.create_dir(&dir()).unwrap();
    let (mut log, _) = open(&mut disk, Offset(0)).unwrap();
    append(&mut log, &mut disk, &batch(2, 1000));
    assert!(log.dirty(&disk).unwrap().directories.contains(&dir()));
    let mut disk = MemoryDisk::new();
    disk.create_dir(&dir()).unwrap();
    assert!(matches!(open(&mut disk, Offset(1)), Err(OpenLogError::Damaged { .. })));
}

#[test]
fn a_start_beyond_the_recovered_end_goes_back_for_good() {
    let mut disk = MemoryDisk::new();
    let mut log = Log::create(&mut disk, dir(), LogConfig::default()).unwrap();
    append(&mut log, &mut disk, &batch(4, 1000));
    sync(&mut log, &disk);
    let durable = disk.bytes(&segment(0)).unwrap().len();
    append(&mut log, &mut disk, &batch(4, 1000));
    log.delete_records_before(&mut disk, Offset(7)).unwrap();
    disk.bytes_mut(&segment(0)).unwrap().truncate(durable);
    let (mut log, _) = open(&mut disk, Offset(4)).unwrap();
    assert_eq!((log.start_offset(), log.end_offset()), (Offset(4), Offset(4)));
    append(&mut log, &mut disk, &batch(1, 1000));
    let (log, _) = open(&mut disk, Offset(4)).unwrap();
    assert_eq!(
        (log.start_offset(), log.end_offset()),
        (Offset(4), Offset(5)),
        "the new record is not taken for deleted"
    );
}

#[test]
fn an_epoch_is_saved_with_its_first_record() {
    let Written { mut disk, .. } = written(&LogConfig::default(), true);
    let (mut log, _) = open(&mut disk, Offset(0)).unwrap();
    sync(&mut log, &disk);
    log.checkpoint(&mut disk, now(2000)).unwrap();
    sync(&mut log, &disk);
    drop(log);

    let end = {
        let (mut log, _) = open(&mut disk, Offset(0)).unwrap();
        log.begin_epoch(LeaderEpoch(8)).unwrap();
        assert!(log.dirty(&disk).is_none(), "nothing needs a sync if nobody writes");
        log.end_offset()
    };
    let (mut log, _) = open(&mut disk, Offset(0)).unwrap();
    assert_eq!(log.latest_epoch(), Some(EPOCH), "an epoch without a record is forgotten");
    log.begin_epoch(LeaderEpoch(9)).unwrap();
    log.append_as_leader(&mut disk, &mut Codecs::default(), LeaderEpoch(9), &batch(1, 1000), now(2000)).unwrap();
    sync(&mut log, &disk);
    log.checkpoint(&mut disk, now(2000)).unwrap();
    drop(log);
    let (log, recovery) = open(&mut disk, Offset(0)).unwrap();
    assert_eq!(recovery.bytes_read, 0, "the checkpoint knows everything");
    assert_eq!(log.end_offset_for_epoch(EPOCH), Some((EPOCH, end)));
    assert_eq!(log.epoch_at(end), Some(LeaderEpoch(9)));
}

/// Opens a log that was damaged; if that succeeds, it takes a record and opens again as it was.
fn open_twice(disk: &mut MemoryDisk, recovery_point: Offset, story: &str) {
    let Ok((mut log, _)) = Log::open(disk, dir(), small(), recovery_point, now(3000)) else { return };
    log.check();
    let epoch = LeaderEpoch(9);
    if log.begin_epoch(epoch).is_err() {
        return;
    }
    log.append_as_leader(disk, &mut Codecs::default(), epoch, &batch(1, 1000), now(2000)).unwrap();
    let held = (log.start_offset(), log.end_offset());
    drop(log);
    let again = Log::open(disk, dir(), small(), recovery_point, now(3000));
    let (again, _) = again.unwrap_or_else(|error| panic!("{story}: {error}"));
    assert_eq!((again.start_offset(), again.end_offset()), held, "{story}");
}

/// A leader epoch is outside its batch's checksum. If it is overwritten with a high one, recovery would mistake all
/// later appends for an older leader's leftovers.
#[test]
fn a_leader_epoch_overwritten_anywhere_is_refused_or_opens_twice() {
    let written = written(&LogConfig::default(), false);
    let starts: Vec<_> = (0..written.all.len()).filter(|at| batch_start(&written.batches, *at) == *at).collect();
    assert_eq!(starts.len(), written.batches.len());
    for at in starts.iter().flat_map(|start| start + 12..start + 16) {
        for byte in 0..=255 {
            let mut disk = written.disk.clone();
            disk.bytes_mut(&segment(0)).unwrap()[at] = byte;
            open_twice(&mut disk, Offset(0), &format!("byte {at} is {byte}"));
        }
    }
    let mut disk = written.disk.clone();
    disk.bytes_mut(&segment(0)).unwrap()[13] = 1;
    let (mut log, _) = open(&mut disk, Offset(0)).unwrap();
    assert_eq!(
        log.begin_epoch(LeaderEpoch(7)).unwrap_err().to_string(),
        "t-0 has records of leader epoch 65536, but the cluster has only reached epoch 7: the log is damaged or \
         belongs to another cluster; restore t-0 from a backup, or move it away and restart: the partition is then \
         replicated from its other replicas, and loses its records only if there are none"
    );
}

/// One file replaces the leader epochs, so everything is read again, and another replaces a checkpointed segment. If
/// its contents reach the floor, the rest of the log is removed as torn, and the next start finds a segment whose
/// length differs from the checkpoint's.
#[test]
fn a_log_with_exchanged_files_is_refused_or_opens_twice() {
    for (checkpoint, recovery_point) in [(true, Offset(0)), (false, Offset(0)), (false, Offset(6))] {
        let disk = written(&small(), checkpoint).disk;
        let names: Vec<_> = disk.list(&dir()).unwrap().into_iter().map(|entry| dir().join(&entry.name)).collect();
        let pairs = || names.iter().flat_map(|to| names.iter().map(move |from| (to, from)));
        let exchange = |disk: &mut MemoryDisk, (to, from): (&LogPath, &LogPath)| {
            let bytes = disk.bytes(from).unwrap().to_vec();
            disk.put(to, bytes);
        };
        for first in pairs() {
            for second in pairs() {
                let mut disk = disk.clone();
                exchange(&mut disk, first);
                exchange(&mut disk, second);
                open_twice(&mut disk, recovery_point, &format!("{first:?}, then {second:?}"));
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2000))]

    #[test]
    fn arbitrary_files_open_or_are_refused_but_never_panic(
        files in proptest::collection::vec(
            (proptest::sample::select(vec![
                "00000000000000000000.log", "00000000000000000003.log", "00000000000000000000.index",
                "checkpoint", "leader-epoch-checkpoint", "log-start-offset", "00000000000000000003.snapshot",
                "99999999999999999999.log", "0.log", "-0000000000000000001.log",
            ]), proptest::collection::vec(any::<u8>(), 0..200)),
            0..6,
        ),
        recovery_point in 0..5_i64,
    ) {
        let mut disk = MemoryDisk::new();
        disk.create_dir(&dir()).unwrap();
        for (name, bytes) in files {
            disk.put(&dir().join(name), bytes);
        }
        if let Ok((log, _)) = open(&mut disk, Offset(recovery_point)) {
            prop_assert!(log.end_offset() >= Offset(recovery_point));
        }
    }
}

/// A broker repeats the attempt until there is space, and every attempt used to keep its files open.
#[test]
fn a_failed_recovery_closes_its_files() {
    let mut disk = MemoryDisk::new();
    let mut log = Log::create(&mut disk, dir(), small()).unwrap();
    for _ in 0..20 {
        append(&mut log, &mut disk, &batch(1, 1000));
    }
    log.close(&mut disk);

    disk.set_capacity(0);
    let opened = Log::open(&mut disk, dir(), small(), Offset(0), now(3000));
    assert!(matches!(opened, Err(OpenLogError::Io { .. })));
    assert_eq!(disk.open_files(), 0);
}

/// Regression: recovery truncated a torn tail at the recovery point, and the process was killed before its first sync.
/// The next one found the segment whole and never synced it, so a power loss restored the tail before a newer segment.
#[test]
fn a_truncation_by_a_killed_process_is_in_the_first_sync() {
    let mut disk = MemoryDisk::new();
    let mut log = Log::create(&mut disk, dir(), LogConfig::default()).unwrap();
    append(&mut log, &mut disk, &batch(2, 1000));
    log.roll(&mut disk).unwrap();
    let whole = disk.bytes(&segment(0)).unwrap().to_vec();
    disk.bytes_mut(&segment(0)).unwrap().extend_from_slice(&[2; 61]);
    let torn = disk.open(&segment(0), crate::disk::OpenMode::Existing).unwrap();
    let point = disk.begin_sync(&[disk.pin(torn)], &[dir(), LogPath::root()]);
    disk.end_sync(point);

    let (killed, recovery) = open(&mut disk, Offset(2)).unwrap();
    assert_eq!(recovery.bytes_truncated, 61);
    killed.close(&mut disk);

    let (mut log, _) = open(&mut disk, Offset(2)).unwrap();
    append(&mut log, &mut disk, &batch(1, 1000));
    let dirty = log.dirty(&disk).unwrap();
    let point = disk.begin_sync(&dirty.files, &dirty.directories);
    disk.end_sync(point);
    assert_eq!(disk.lose_power(|| false).bytes(&segment(0)), Some(&whole[..]));
}

/// A checkpoint counts the entries of the rebuilt index, and a power loss could restore the old one in its place.
#[test]
fn a_checkpoint_waits_until_a_stale_index_is_durably_removed() {
    let config = LogConfig { index_interval_bytes: 1, ..LogConfig::default() };
    let mut disk = MemoryDisk::new();
    let mut log = Log::create(&mut disk, dir(), config.clone()).unwrap();
    for _ in 0..6 {
        append(&mut log, &mut disk, &batch(1, 1000));
    }
    sync(&mut log, &disk);
    log.checkpoint(&mut disk, now(2000)).unwrap();
    append(&mut log, &mut disk, &batch(1, 1000));
    disk.bytes_mut(&names::index(&dir(), Offset(0), Generation::ORIGINAL)).unwrap()[0] ^= 1;

    let (mut log, recovery) = reopen(&mut disk, config, Offset(7));
    assert_eq!(recovery.files_rebuilt, 1);
    log.checkpoint(&mut disk, now(3000)).unwrap();
    assert_eq!(log.checkpointed(), Offset(6));

    sync(&mut log, &disk);
    log.checkpoint(&mut disk, now(3000)).unwrap();
    assert_eq!(log.checkpointed(), Offset(7));
}

/// Regression: a log whose records were all deleted continued with the older epoch of an uncleanly elected leader. Its
/// checkpoint still had the newer epoch, so recovery took the new batches for stale ones and truncated them.
#[test]
fn batches_of_an_older_epoch_are_recovered_after_deleted_records() {
    let mut disk = MemoryDisk::new();
    let mut log = Log::create(&mut disk, dir(), small()).unwrap();
    log.append_as_leader(&mut disk, &mut Codecs::default(), LeaderEpoch(5), &batch(2, 1000), now(2000)).unwrap();
    sync(&mut log, &disk);
    log.checkpoint(&mut disk, now(2000)).unwrap();
    log.delete_records_before(&mut disk, Offset(2)).unwrap();
    log.end_epoch();
    log.append_as_leader(&mut disk, &mut Codecs::default(), LeaderEpoch(3), &batch(1, 1000), now(2000)).unwrap();
    sync(&mut log, &disk);

    let (log, _) = reopen(&mut disk, small(), Offset(2));
    assert_eq!((log.end_offset(), log.latest_epoch()), (Offset(3), Some(LeaderEpoch(3))));
}
