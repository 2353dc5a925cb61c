//! The file `log-end`, which tells recovery where a log ends while its segments cannot.
//!
//! A recycled segment has old records after its end, and a torn write leaves some of them between the new ones. A
//! record may contain any bytes, so no check of a batch by itself shows that it was appended. Each sync therefore also
//! writes an entry with a digest of the headers that it adds, which include the batches' checksums. Recovery accepts
//! those batches if all are intact and have that digest, and none of them otherwise. The entry and the batches are
//! written concurrently, so the sync waits for the device only once.
//!
//! ```text
//! file  = block, block                  entries alternate between them, so a torn one leaves its predecessor
//! block = entry, entry                  two copies, each in its own half, so one bad sector loses nothing
//! entry = number u64, from i64, end i64, segment i64, generation u32, position u64, digest u128, framed
//! ```
//!
//! Invariants:
//! * An entry is written only when the sync of the previous one has completed. So no stale bytes precede its `from`.
//! * While the file exists, no offset counts as synced unless a durable entry reaches it.

use std::hash::Hasher as _;
use std::io;

use bytes::BufMut as _;
use highwater_base::ids::{FileId, Offset};
use highwater_base::planted::{self, Bug};
use highwater_wire::records::BatchHeader;
use siphasher::sip128::{Hasher128 as _, SipHasher24};

use super::names::{self, Generation};
use super::recovery::{OpenLogError, read_small};
use super::scan::{Scanned, Scanner};
use super::segment::Segment;
use super::small_file::{self, SmallFileError};
use crate::disk::{Block, Disk, LogPath, OpenMode, read_file};

const TAG: [u8; 4] = *b"HWen";
const VERSION: u16 = 1;
const ENTRY_LEN: usize = 70;
const BLOCK_LEN: usize = size_of::<Block>();
const BLOCKS: u64 = 2;

/// The open end file of a log.
#[derive(Debug)]
pub(super) struct EndFile {
    pub file: FileId,
    /// The entry for the next sync, without its digest.
    next: Entry,
    digest: SipHasher24,
}

/// The batches of one sync.
#[derive(Clone, Copy, Debug, Default)]
struct Entry {
    number: u64,
    from: Offset,
    end: Offset,
    /// Where the first batch is, if there is one.
    segment: (Offset, Generation),
    position: u64,
    digest: u128,
}

impl EndFile {
    /// Creates the file for a log that ends at `end`, and has no recycled segment. An error leaves none.
    pub fn create(disk: &mut dyn Disk, dir: &LogPath, end: Offset) -> io::Result<Self> {
        let path = dir.join(names::END);
        disk.replace(&path, &Entry::empty(0, end).to_block().repeat(BLOCKS as usize))?;
        Self::open(disk, &path, end).or_else(|error| disk.remove(&path).and(Err(error)))
    }

    /// Opens the file of a log that was recovered up to `end`, only to sync and remove it. It is written again, as the
    /// recovered batches are.
    pub fn inherit(disk: &mut dyn Disk, dir: &LogPath, end: Offset) -> io::Result<Self> {
        let path = dir.join(names::END);
        let bytes = read_file(disk, &path, BLOCKS * BLOCK_LEN as u64)?.unwrap_or_default();
        let opened = Self::open(disk, &path, end)?;
        disk.overwrite(opened.file, 0, &bytes).map(|()| opened)
    }

    fn open(disk: &mut dyn Disk, path: &LogPath, end: Offset) -> io::Result<Self> {
        Ok(Self { file: disk.open(path, OpenMode::Existing)?, next: Entry::empty(1, end), digest: SipHasher24::new() })
    }

    /// The offset that the last entry reaches.
    pub fn recorded_end(&self) -> Offset {
        self.next.from
    }

    /// Adds the last batch of `segment`, whose stored header this is, to the next entry.
    pub fn note(&mut self, segment: &Segment, header: &BatchHeader) {
        if self.next.end == self.next.from {
            self.next.segment = (segment.base, segment.generation);
            self.next.position = segment.size - header.size_in_bytes() as u64;
        }
        self.next.end = segment.next;
        self.digest.write(&header.to_bytes());
    }

    /// Writes the entry for the sync that is about to be submitted.
    pub fn record(&mut self, disk: &mut dyn Disk) -> io::Result<()> {
        let entry = Entry { digest: std::mem::take(&mut self.digest).finish128().as_u128(), ..self.next };
        self.next = Entry::empty(entry.number + 1, entry.end);
        disk.overwrite_direct(self.file, entry.number % BLOCKS * BLOCK_LEN as u64, &entry.to_block())
    }
}

/// Where a log ends according to its end file.
#[derive(Clone, Copy, Debug)]
pub(super) struct VerifiedEnd {
    /// The offset from which on the segments may hold stale bytes.
    offset: Offset,
    /// The base offset of the segment in which the batches of the last sync begin, or 0 if it has none.
    first_segment: Offset,
    /// Whether the last sync had batches beyond `offset`, which are not all intact.
    pub is_torn: bool,
}

impl VerifiedEnd {
    /// The offset from which on the segment at `base` may hold stale bytes.
    ///
    /// A sync also trims the segment before its first one. If that was lost, no digest covers what follows there.
    pub fn ceiling(self, base: Offset) -> Offset {
        if base < self.first_segment && !planted::is(Bug::LostTrimIgnored) { self.first_segment } else { self.offset }
    }
}

/// Compares the end file of the log in `dir` with its segments. `None` if it has no end file.
pub(super) fn verified_end(disk: &mut dyn Disk, dir: &LogPath) -> Result<Option<VerifiedEnd>, OpenLogError> {
    let Some(entry) = read_small(disk, dir, names::END, Entry::newest)? else { return Ok(None) };
    let is_complete = entry.is_complete(disk, dir).map_err(|error| OpenLogError::Io { dir: dir.clone(), error })?;
    let offset = if is_complete || planted::is(Bug::EndDigestIgnored) { entry.end } else { entry.from };
    Ok(Some(VerifiedEnd { offset, first_segment: entry.segment.0, is_torn: !is_complete }))
}

impl Entry {
    fn empty(number: u64, end: Offset) -> Self {
        Self { number, from: end, end, ..Self::default() }
    }

    /// Whether the segments have exactly its batches.
    fn is_complete(&self, disk: &mut dyn Disk, dir: &LogPath) -> io::Result<bool> {
        let mut rest = *self;
        let mut digest = SipHasher24::new();
        while rest.from < self.end {
            let file = match disk.open(&names::log(dir, rest.segment.0, rest.segment.1), OpenMode::Existing) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
                opened => opened?,
            };
            let reached = rest.scan(disk, file, &mut digest);
            disk.close(file);

            // The batches of one sync may continue in the next segment.
            let Some(from) = reached?.filter(|reached| *reached > rest.from) else { return Ok(false) };
            rest = Self { from, segment: (from, Generation::ORIGINAL), position: 0, ..rest };
        }
        Ok(self.from == self.end || digest.finish128().as_u128() == self.digest)
    }

    /// Digests its batches in one segment. Returns the offset after them, unless something else comes first.
    fn scan(&self, disk: &dyn Disk, file: FileId, digest: &mut SipHasher24) -> io::Result<Option<Offset>> {
        let mut scanner = Scanner::new(disk, file, self.position)?;
        let mut reached = self.from;
        while reached < self.end {
            match scanner.next(disk)? {
                Scanned::Batch(header) if header.base_offset >= reached.0 => {
                    digest.write(&header.to_bytes());
                    reached = Offset(header.next_offset());
                }
                Scanned::End => break,
                Scanned::Batch(_) | Scanned::Bad(_) => return Ok(None),
            }
        }
        Ok(Some(reached))
    }

    fn to_block(self) -> Block {
        let mut contents = Vec::with_capacity(ENTRY_LEN);
        contents.put_u64(self.number);
        for offset in [self.from, self.end, self.segment.0] {
            contents.put_i64(offset.0);
        }
        contents.put_u32(self.segment.1.0);
        contents.put_u64(self.position);
        contents.put_u128(self.digest);

        let entry = small_file::frame(TAG, VERSION, &contents);
        let mut block = [0; BLOCK_LEN];
        for half in block.chunks_mut(BLOCK_LEN / 2) {
            half[..ENTRY_LEN].copy_from_slice(&entry);
        }
        block
    }

    fn newest(file: &[u8]) -> Result<Self, SmallFileError> {
        let entries = file.chunks_exact(BLOCK_LEN / 2).filter_map(|half| Self::parse(&half[..ENTRY_LEN]).ok());
        let is_whole = file.len() as u64 == BLOCKS * BLOCK_LEN as u64;
        entries.max_by_key(|entry| entry.number).filter(|_| is_whole).ok_or(SmallFileError::Damaged)
    }

    fn parse(bytes: &[u8]) -> Result<Self, SmallFileError> {
        let mut contents = small_file::unframe(TAG, VERSION, bytes)?;
        Ok(Self {
            number: contents.u64()?,
            from: Offset(contents.i64()?),
            end: Offset(contents.i64()?),
            segment: (Offset(contents.i64()?), Generation(contents.u32()?)),
            position: contents.u64()?,
            digest: u128::from(contents.u64()?) << 64 | u128::from(contents.u64()?),
        })
    }
}
