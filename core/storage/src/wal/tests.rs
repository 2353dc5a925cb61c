//! The WAL and its replay, over segments of plain bytes.

use highwater_base::ids::{FileId, PartitionId, PartitionIndex, ShardId, SyncToken, TopicId};
use highwater_base::limits::RECOVERY_PORTION_LOGS;

use super::*;
use crate::disk::memory::MemoryDisk;
use crate::disk::{Disk, OpenMode, reserve};
use crate::disk::{Overwrite, SyncRequest};
use crate::log::{RecoveryPoints, Tail};

const SALT: u64 = 0x5a17;
const NAME: WalName = WalName { shard: ShardId(1), salt: SALT };
const BLOCK: usize = BLOCK_BYTES as usize;
const LOG: PartitionId = PartitionId { topic: TopicId(1), index: PartitionIndex(0) };

struct Shard {
    disk: MemoryDisk,
    wal: WalFile,
    file: FileId,
}

fn segment() -> LogPath {
    LogPath::root().join("t-0").join("0.log")
}

impl Shard {
    fn new(blocks: u64) -> Self {
        let mut disk = MemoryDisk::new();
        let mut preallocating = PreallocatingWal::new(ShardId(1), SALT, blocks * BLOCK_BYTES);
        let mut sync = SyncRequest { token: SyncToken(0), files: Vec::new(), directories: Vec::new() };
        while !preallocating.is_whole() {
            preallocating.fill(&mut disk, 1, &mut sync).unwrap();
        }
        disk.create_dir(&segment().parent().unwrap()).unwrap();
        Self { file: disk.open(&segment(), OpenMode::New).unwrap(), wal: preallocating.into_wal(&mut disk), disk }
    }

    /// Appends, and begins a WAL write with those bytes; `None` if they do not fit.
    fn begin(&mut self, bytes: &[u8]) -> Option<Overwrite> {
        let position = self.disk.len(self.file).unwrap();
        self.disk.append(self.file, &[bytes]).unwrap();
        let tail = Tail::of(segment(), self.file, position, bytes.len() as u32);
        let write = self.wal.begin_write(&self.disk, &mut vec![(LOG, tail)]).unwrap();
        self.wal.check();
        write
    }

    /// Returns the block at which the write lies.
    fn end(&mut self, write: &Overwrite) -> usize {
        let position = write.position as usize;
        self.wal_bytes()[position..][..write.bytes.len()].copy_from_slice(&write.bytes);
        self.wal.end_write(write.position);
        self.wal.check();
        position / BLOCK
    }

    fn write(&mut self, bytes: &[u8]) -> Option<usize> {
        self.begin(bytes).map(|write| self.end(&write))
    }

    fn write_news(&mut self) {
        assert!(self.wal.has_metadata_to_write());
        let write = self.wal.begin_write(&self.disk, &mut Vec::new()).unwrap().unwrap();
        self.end(&write);
    }

    fn wal_bytes(&mut self) -> &mut Vec<u8> {
        self.disk.bytes_mut(&NAME.file()).unwrap()
    }

    /// The segment after a replay, and the findings, if a power loss left these bytes of it.
    fn replay(&self, left: &[u8]) -> Result<(Vec<u8>, Findings), String> {
        let mut disk = self.disk.clone();
        disk.put(&segment(), left.to_vec());
        let findings = replay(&mut disk).map_err(|halt| halt.to_string())?;
        Ok((disk.bytes(&segment()).unwrap().to_vec(), findings))
    }

    /// The segment after the replay of an undamaged WAL.
    fn restore(&self, left: &[u8]) -> Result<Vec<u8>, String> {
        let (restored, findings) = self.replay(left)?;
        assert_eq!(findings.damage, None);
        Ok(restored)
    }
}

fn replay(disk: &mut MemoryDisk) -> Result<Findings, crate::Halt> {
    let (mut replay, findings) = Replay::inspect(disk)?;
    replay.begin(disk)?;
    while replay.is_pending() {
        replay.handle_synced(disk)?;
    }
    Ok(findings)
}

#[test]
fn a_start_puts_back_what_is_lost_or_torn_and_leaves_what_follows() {
    let mut shard = Shard::new(8);
    assert_eq!([b"abc", b"def"].map(|bytes| shard.write(bytes)), [Some(0), Some(1)]);
    for (left, restored) in [("", "abcdef"), ("abcd", "abcdef"), ("a\0\0d\0", "abcdef"), ("a\0cdefgh", "abcdefgh")] {
        assert_eq!(shard.restore(left.as_bytes()).unwrap(), restored.as_bytes(), "{left:?}");
    }
}

#[test]
fn only_the_last_wal_write_may_be_torn() {
    for in_write in [3, 12, format::HEADER_LEN + 2] {
        let mut shard = Shard::new(8);
        assert_eq!([b"a", b"b", b"c"].map(|bytes| shard.write(bytes)), [Some(0), Some(1), Some(2)]);
        let mut check = |block: usize, left: &str, restored: &str, missing: Option<u64>| {
            shard.wal_bytes()[block * BLOCK + in_write] ^= 1;
            let (segment, findings) = shard.replay(left.as_bytes()).unwrap();
            shard.wal_bytes()[block * BLOCK + in_write] ^= 1;
            assert_eq!(segment, restored.as_bytes());
            assert_eq!(findings.damage, missing.map(|number| Damage::WriteMissing { shard: ShardId(1), number }));
            assert_eq!(findings.is_torn, block == 2 && in_write > format::HEADER_LEN);
        };
        check(2, "", "ab", None);
        check(1, "", "a", Some(1));
        check(1, "\0b", "abc", Some(1));
        check(0, "", "", Some(0));
        check(0, "a", "abc", Some(0));
    }
}

#[test]
fn any_subset_of_overlapping_writes_may_survive() {
    for survivors in 0..8_u32 {
        let mut shard = Shard::new(8);
        shard.write(b"a");
        let writes = [b"b", b"c", b"d"].map(|bytes| shard.begin(bytes).unwrap());
        for (index, write) in writes.iter().enumerate() {
            if survivors & (1 << index) != 0 {
                shard.end(write);
            }
        }
        assert_eq!(shard.restore(b"").unwrap(), b"abcd"[..=survivors.trailing_ones() as usize]);
    }
}

#[test]
fn an_overlapping_write_confirms_those_that_were_durable_when_it_began() {
    let mut shard = Shard::new(8);
    let [first, _lost] = [b"a", b"b"].map(|bytes| shard.begin(bytes).unwrap());
    shard.end(&first);
    shard.write(b"c");
    shard.wal_bytes()[0] ^= 1;
    assert_eq!(shard.replay(b"").unwrap().1.damage, Some(Damage::WriteMissing { shard: ShardId(1), number: 0 }));
}

#[test]
fn overlapping_writes_count_in_order_and_none_after_a_failed_one() {
    let mut shard = Shard::new(8);
    let positions = [b"a", b"b", b"c", b"d"].map(|bytes| shard.begin(bytes).unwrap().position);
    shard.wal.abandon_write(positions[2]);
    assert_eq!([1, 0, 3].map(|index| shard.wal.end_write(positions[index]).len()), [0, 2, 0]);
    assert!(!shard.wal.is_writing());
}

#[test]
fn a_write_that_overlaps_a_release_does_not_confirm_it() {
    let mut shard = Shard::new(8);
    shard.write(b"a");
    shard.wal.release(LOG);
    for write in [(); 2].map(|()| shard.wal.begin_write(&shard.disk, &mut Vec::new()).unwrap().unwrap()) {
        shard.end(&write);
    }
    assert!(shard.wal.holds(LOG));
    shard.write_news();
    assert!(!shard.wal.holds(LOG));
}

#[test]
fn a_wal_that_is_missing_or_truncated_is_damaged() {
    let mut shard = Shard::new(4);
    [b"a", b"b"].into_iter().for_each(|bytes| _ = shard.write(bytes));
    shard.wal_bytes().truncate(BLOCK);
    let (segment, findings) = shard.replay(b"").unwrap();
    assert_eq!(segment, b"a");
    assert_eq!(findings.damage, Some(Damage::Truncated { shard: ShardId(1), len: BLOCK_BYTES, size: 4 * BLOCK_BYTES }));
    shard.disk.remove(&NAME.file()).unwrap();
    assert_eq!(shard.replay(b"").unwrap().1.damage, Some(Damage::Missing(ShardId(1))));
}

#[test]
fn once_all_is_flushed_damage_to_any_write_is_harmless() {
    let mut shard = Shard::new(8);
    [b"a", b"b"].into_iter().for_each(|bytes| _ = shard.write(bytes));
    shard.wal.free_before(shard.wal.head());
    (0..2).for_each(|_| shard.write_news());
    assert!(!shard.wal.has_metadata_to_write());
    for block in 0..4 {
        shard.wal_bytes()[block * BLOCK] ^= 1;
        assert_eq!(shard.restore(b"ab").unwrap(), b"ab");
        shard.wal_bytes()[block * BLOCK] ^= 1;
    }
}

/// After a power loss something else fills the disk. Without a replay the broker cannot start, and deletes nothing.
#[test]
fn a_replay_on_a_full_disk_uses_the_space_of_the_ballast() {
    let mut shard = Shard::new(8);
    shard.write(&[1; 6 * BLOCK]).unwrap();
    shard.disk.put(&segment(), Vec::new());
    shard.disk.set_capacity(shard.disk.used());
    assert_eq!(replay(&mut shard.disk).unwrap().lacking_bytes, 6 * BLOCK_BYTES);
    assert_eq!(shard.disk.used(), 6 * BLOCK_BYTES);
}

#[test]
fn one_sync_of_a_replay_covers_a_bounded_number_of_segments() {
    let mut shard = Shard::new(8);
    let mut tails = Vec::new();
    for index in 0..=RECOVERY_PORTION_LOGS {
        let path = segment().parent().unwrap().join(&format!("{index}.1.log"));
        let file = shard.disk.open(&path, OpenMode::New).unwrap();
        tails.push((LOG, Tail::of(path, file, 0, shard.disk.append(file, &[b"a"]).unwrap() as u32)));
    }
    let write = shard.wal.begin_write(&shard.disk, &mut tails).unwrap().unwrap();
    shard.end(&write);
    let (mut replay, mut synced) = (Replay::inspect(&mut shard.disk).unwrap().0, Vec::new());
    while replay.is_pending() {
        let mut files = Vec::new();
        replay.add_dirty(&shard.disk, &mut files, &mut Vec::new());
        synced.push(files.len());
        replay.handle_synced(&mut shard.disk).unwrap();
    }
    assert_eq!(synced, [0, RECOVERY_PORTION_LOGS, 1, 0, 0]);
}

#[test]
fn a_full_wal_accepts_nothing_until_a_write_has_advanced_its_tail() {
    let mut shard = Shard::new(5);
    assert_eq!([b"a", b"b", b"c"].map(|bytes| shard.write(bytes)), [Some(0), Some(1), Some(2)]);
    assert!(shard.wal.used_percent() >= 50);
    let flushed = shard.wal.head();
    assert_eq!([b"d", b"e"].map(|bytes| shard.write(bytes)), [Some(3), None], "the last block is spare");
    shard.wal.free_before(flushed);
    shard.write_news();
    assert!(shard.wal.holds(LOG));
    assert_eq!(shard.write(b"f"), Some(0));
    assert_eq!(shard.restore(b"abc\0e").unwrap(), b"abcdef");
    assert!(shard.restore(b"ab").unwrap_err().starts_with("t-0/0.log has 2 bytes instead of at least 3; restore t-0"));
    shard.wal.free_before(shard.wal.head());
    (0..2).for_each(|_| shard.write_news());
    assert!(!shard.wal.holds(LOG));
    assert_eq!(shard.restore(b"x").unwrap(), b"x");
}

#[test]
fn a_wal_write_that_would_cross_the_end_wraps_to_the_start() {
    let mut shard = Shard::new(8);
    assert_eq!(shard.write(&[1; 5 * BLOCK]), Some(0));
    shard.wal.free_before(shard.wal.head());
    shard.write_news();
    assert_eq!(shard.write(&[2; BLOCK]), Some(0));
    assert!(shard.restore(&[1; 5 * BLOCK]).unwrap() == [&[1; 5 * BLOCK][..], &[2; BLOCK]].concat());
}

#[test]
fn what_was_released_does_not_come_back_over_what_took_its_place() {
    let mut shard = Shard::new(8);
    shard.write(b"old records");
    shard.wal.release(LOG);
    for _ in 0..2 {
        assert!(shard.wal.is_releasing(LOG), "the last write may be lost unnoticed");
        shard.write_news();
    }
    assert!(!shard.wal.is_releasing(LOG) && !shard.wal.holds(LOG));
    shard.disk.truncate(shard.file, 3).unwrap();
    shard.write(b"er");
    assert_eq!(shard.restore(b"old").unwrap(), b"older");
    shard.wal_bytes()[BLOCK..3 * BLOCK].fill(0);
    assert_eq!(shard.replay(b"OLD").unwrap().0, b"OLDer", "nor if the writes that released it are missing");
}

/// Without the salt, a record at the start of a block could make replay write anything into any segment.
#[test]
fn a_record_that_imitates_a_wal_write_is_ignored() {
    let mut forged = format::Draft::new(BLOCK, 0);
    forged.reserve(&segment(), 0, 4).unwrap().copy_from_slice(b"evil");
    let mut shard = Shard::new(8);
    shard.write(b"good");
    let forged = forged.finish(SALT + 1, 1, 1);
    shard.wal_bytes()[BLOCK..][..forged.len()].copy_from_slice(&forged);
    assert_eq!(shard.restore(b"").unwrap(), b"good");
}

#[test]
fn the_marker_is_removed_after_the_segments_sync_and_the_wal_after_its_marker() {
    let mut shard = Shard::new(4);
    shard.write(b"a");
    let (mut replay, _) = Replay::inspect(&mut shard.disk).unwrap();
    replay.begin(&mut shard.disk).unwrap();
    assert_eq!(shard.disk.list(&reserve::directory()).unwrap(), []);
    for expected in [(0, 1, 1), (1, 1, 1), (0, 0, 1), (0, 0, 0)] {
        let (mut files, mut directories) = (Vec::new(), Vec::new());
        assert!(replay.is_pending());
        replay.add_dirty(&shard.disk, &mut files, &mut directories);
        assert_eq!(directories, [directory(), RecoveryPoints::directory()]);
        let count = |directory| shard.disk.list(&directory).unwrap().len();
        assert_eq!((files.len(), count(RecoveryPoints::directory()), count(directory())), expected);
        replay.handle_synced(&mut shard.disk).unwrap();
    }
    assert!(!replay.is_pending());
}
