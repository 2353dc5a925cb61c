//! The WAL and its replay, over segments of plain bytes.

use highwater_base::ids::{FileId, PartitionId, PartitionIndex, ShardId, SyncToken, TopicId};

use super::*;
use crate::disk::memory::MemoryDisk;
use crate::disk::{Disk, OpenMode};
use crate::disk::{Overwrite, SyncRequest};
use crate::log::Tail;

const SALT: u64 = 0x5a17;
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
        preallocating.fill(&mut disk, &mut sync).unwrap();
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
        self.wal.end_write();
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
        self.disk.bytes_mut(self.wal.path()).unwrap()
    }

    /// The segment after a replay, if a power loss left these bytes of it.
    fn restore(&self, left: &[u8]) -> Result<Vec<u8>, String> {
        let mut disk = self.disk.clone();
        disk.put(&segment(), left.to_vec());
        Replayed::run(&mut disk).map_err(|halt| halt.to_string())?;
        Ok(disk.bytes(&segment()).unwrap().to_vec())
    }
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
        let mut restore_with_flip_in = |block: usize| {
            shard.wal_bytes()[block * BLOCK + in_write] ^= 1;
            let restored = shard.restore(b"");
            shard.wal_bytes()[block * BLOCK + in_write] ^= 1;
            restored
        };
        assert_eq!(restore_with_flip_in(2).unwrap(), b"ab");
        assert!(restore_with_flip_in(1).unwrap_err().contains("damaged: WAL write 1 is missing; move"));
        assert!(restore_with_flip_in(0).unwrap_err().contains("damaged: WAL write 0 is missing; move"));
    }
}

#[test]
fn a_full_wal_accepts_nothing_until_a_write_has_advanced_its_tail() {
    let mut shard = Shard::new(5);
    assert_eq!([b"a", b"b", b"c"].map(|bytes| shard.write(bytes)), [Some(0), Some(1), Some(2)]);
    assert!(shard.wal.is_filling_up());
    let flushed = shard.wal.head();
    assert_eq!([b"d", b"e"].map(|bytes| shard.write(bytes)), [Some(3), None], "the last block is spare");
    shard.wal.free_before(flushed);
    shard.write_news();
    assert!(shard.wal.holds(LOG));
    assert_eq!(shard.write(b"f"), Some(0));
    assert_eq!(shard.restore(b"abc\0e").unwrap(), b"abcdef");
    assert!(shard.restore(b"ab").unwrap_err().starts_with("t-0/0.log has 2 bytes instead of at least 3; restore t-0"));
    shard.wal.free_before(shard.wal.head());
    shard.write_news();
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
    assert!(shard.wal.is_releasing(LOG));
    shard.write_news();
    assert!(!shard.wal.is_releasing(LOG) && !shard.wal.holds(LOG));
    shard.disk.truncate(shard.file, 3).unwrap();
    shard.write(b"er");
    assert_eq!(shard.restore(b"old").unwrap(), b"older");
}

/// Without the salt, a record at the start of a block could make replay write anything into any segment.
#[test]
fn a_record_that_imitates_a_wal_write_is_ignored() {
    let mut forged = format::Draft::new(BLOCK);
    forged.reserve(&segment(), 0, 4).unwrap().copy_from_slice(b"evil");
    let mut shard = Shard::new(8);
    shard.write(b"good");
    let forged = forged.finish(SALT + 1, 1, 1);
    shard.wal_bytes()[BLOCK..][..forged.len()].copy_from_slice(&forged);
    assert_eq!(shard.restore(b"").unwrap(), b"good");
}

#[test]
fn wal_files_are_removed_after_the_segments_sync_and_before_logs_open() {
    let mut shard = Shard::new(4);
    shard.write(b"a");
    let mut replayed = Replayed::run(&mut shard.disk).unwrap();
    for (files_synced, wals_there) in [(1, 1), (0, 0)] {
        let (mut files, mut directories) = (Vec::new(), Vec::new());
        assert!(replayed.is_pending());
        replayed.add_dirty(&shard.disk, &mut files, &mut directories);
        assert_eq!((files.len(), directories), (files_synced, vec![directory()]));
        assert_eq!(shard.disk.list(&directory()).unwrap().len(), wals_there);
        replayed.handle_synced(&mut shard.disk).unwrap();
    }
    assert!(!replayed.is_pending());
}
