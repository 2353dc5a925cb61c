//! Verifies the batches that come from the disk before a consumer gets them, since many clients check no checksum.
//!
//! A verification reads a copy, and the response is still sent with `sendfile`. Bytes need none while they are in the
//! memory of direct I/O, or for [`TRUSTED_FOR`] after they were verified or written through the page cache.
//!
//! Deliberately absent: encrypted batches, which their decryption authenticates.

use std::io;
use std::ops::Range;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use highwater_core::disk::FileSlice;
use highwater_wire::records::{BatchHeader, verify_crc};

use super::{OpenFile, Source, lock};

/// How long bytes are assumed to stay in the page cache.
const TRUSTED_FOR: Duration = Duration::from_secs(60);

/// A range has the age of its first byte, so it grows only for this long.
const GROWS_FOR: Duration = Duration::from_secs(10);

/// The ranges of one file. The oldest is forgotten first.
const RANGES_MAX: usize = 32;

/// Bytes that a verification reads at once, unless a batch is longer.
const READ_BYTES: u64 = 256 * 1024;

/// The parts of a file that were written or verified lately, the oldest first.
#[derive(Debug, Default)]
pub(super) struct TrustedRanges(Mutex<Vec<(Range<u64>, Instant)>>);

impl TrustedRanges {
    /// Trusts bytes that have just been written or verified.
    pub fn add(&self, added: Range<u64>, now: Instant) {
        let mut ranges = lock(&self.0);
        let young = ranges.iter_mut().rev().take_while(|(_, since)| now - *since < GROWS_FOR);
        if let Some(range) = young.map(|(range, _)| range).find(|range| range.end == added.start) {
            range.end = added.end;
            return;
        }

        ranges.retain(|(_, since)| now - *since < TRUSTED_FOR);
        if ranges.len() == RANGES_MAX {
            ranges.remove(0);
        }
        ranges.push((added, now));
    }

    /// Forgets all of a file that is truncated or recycled.
    pub fn clear(&self) {
        lock(&self.0).clear();
    }

    /// Where the trusted bytes from `pos` on end, but no further than necessary to reach `end`.
    fn reach(&self, mut pos: u64, end: u64, now: Instant) -> u64 {
        let ranges = lock(&self.0);
        let trusted = ranges.iter().rev().filter(|(_, since)| now - *since < TRUSTED_FOR);
        while pos < end
            && let Some((range, _)) = trusted.clone().find(|(range, _)| range.contains(&pos))
        {
            pos = range.end;
        }
        pos
    }
}

/// Whether a slice has batches of a log on this disk, and nothing else verifies them.
pub fn is_verifiable(slice: &FileSlice) -> bool {
    slice.origin.is_some() && slice.encrypted.is_none() && slice.bytes.as_any().is::<OpenFile>()
}

/// Whether all of a [verifiable](is_verifiable) slice was written or verified lately.
pub fn is_trusted(slice: &FileSlice) -> bool {
    let file = OpenFile::of(&slice.bytes);
    let now = Instant::now();
    let end = slice.pos + slice.len;

    let mut pos = file.trusted.reach(slice.pos, end, now);
    while pos < end {
        let in_memory = file.with_source(pos, (end - pos) as usize, |source| match source {
            Source::Memory(pieces) => pieces.iter().map(|piece| piece.len() as u64).sum(),
            Source::File(..) => 0,
        });
        let Ok(len @ 1..) = in_memory else { return false };
        pos = file.trusted.reach(pos + len, end, now);
    }
    true
}

/// Reads and checks the batches of a [verifiable](is_verifiable) slice, which is then trusted. This may block.
///
/// # Errors
/// The file cannot be read; [`io::ErrorKind::InvalidData`] if a batch is corrupt.
pub fn verify(slice: &FileSlice) -> io::Result<()> {
    let end = slice.pos + slice.len;
    let mut batches = Batches::at(slice.pos);
    let mut buffer = Vec::new();
    while batches.pos < end {
        if batches.missing > end - batches.pos {
            return Err(batches.corrupt("it reaches beyond the next batch or the end of its segment"));
        }
        buffer.resize(READ_BYTES.max(batches.missing).min(end - batches.pos) as usize, 0);
        slice.bytes.read_exact_at(batches.pos, &mut buffer)?;
        batches.pass(&buffer)?;
    }

    OpenFile::of(&slice.bytes).trusted.add(slice.pos..end, Instant::now());
    Ok(())
}

/// Whether `bytes`, which are all of a slice, are intact batches.
pub fn are_intact(bytes: &[u8]) -> bool {
    let mut batches = Batches::at(0);
    batches.pass(bytes).is_ok() && batches.pos == bytes.len() as u64
}

/// A walk over consecutive batches.
struct Batches {
    /// The end of the intact batches.
    pos: u64,
    /// The bytes from there on that the next step needs.
    missing: u64,
    /// No checksum covers a base offset, but it cannot be below this.
    next_offset: i64,
}

impl Batches {
    fn at(pos: u64) -> Self {
        Self { pos, missing: BatchHeader::LEN as u64, next_offset: 0 }
    }

    /// Checks the whole batches at the beginning of `bytes`, and moves behind them.
    fn pass(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        while bytes.len() >= BatchHeader::LEN {
            let header = BatchHeader::parse(bytes).map_err(|error| self.corrupt(error))?;
            let Some((batch, rest)) = bytes.split_at_checked(header.size_in_bytes()) else {
                self.missing = header.size_in_bytes() as u64;
                return Ok(());
            };

            verify_crc(batch).map_err(|error| self.corrupt(error))?;
            if header.base_offset < self.next_offset {
                return Err(self.corrupt(format_args!("it has the unexpected base offset {}", header.base_offset)));
            }
            self.next_offset = header.next_offset();
            self.pos += batch.len() as u64;
            bytes = rest;
        }
        self.missing = BatchHeader::LEN as u64;
        Ok(())
    }

    fn corrupt(&self, reason: impl std::fmt::Display) -> io::Error {
        io::Error::new(io::ErrorKind::InvalidData, format!("the batch at byte {} is corrupt: {reason}", self.pos))
    }
}

#[cfg(test)]
mod tests {
    use highwater_core::disk::{Disk as _, LogPath, OpenMode};
    use highwater_wire::records::{BatchBuilder, Compression, Record};

    use super::*;
    use crate::disk::{DirectoryDisk, FileIds};

    fn batch(base_offset: i64, value_len: usize) -> Vec<u8> {
        let mut builder = BatchBuilder::new(Compression::None);
        builder.push(&Record { value: Some(vec![7; value_len].into()), ..Record::default() });

        let mut batch = builder.build().to_vec();
        batch[..8].copy_from_slice(&base_offset.to_be_bytes());
        batch
    }

    /// Verifies a file with these bytes, which an earlier process has written.
    fn verify_stored(bytes: &[u8]) -> io::Result<()> {
        let root = tempfile::tempdir().unwrap();
        std::fs::write(root.path().join("log"), bytes).unwrap();
        let mut disk = DirectoryDisk::new(root.path().to_owned(), FileIds::default());
        let file = disk.open(&LogPath::root().join("log"), OpenMode::Existing).unwrap();
        let slice = FileSlice::new(disk.pin(file), 0, bytes.len() as u64);
        assert!(!is_trusted(&slice));

        let outcome = verify(&slice);
        assert_eq!(is_trusted(&slice), outcome.is_ok());
        assert_eq!(are_intact(bytes), outcome.is_ok());
        outcome
    }

    #[test]
    fn a_flipped_bit_is_found_in_batches_of_any_size() {
        let batches = [batch(0, 200_000), batch(1, 600_000), batch(2, 10)];
        let intact = batches.concat();
        verify_stored(&intact).unwrap();

        let last = intact.len() - batches[2].len();
        let [base_offset, length] = [last + 7, last + 11];
        for at in [9, 100_000, 700_000, base_offset, length, intact.len() - 1] {
            let mut damaged = intact.clone();
            damaged[at] ^= 2;
            assert_eq!(verify_stored(&damaged).unwrap_err().kind(), io::ErrorKind::InvalidData, "at {at}");
        }
    }

    #[test]
    fn appended_bytes_are_trusted_until_they_are_truncated() {
        let root = tempfile::tempdir().unwrap();
        let mut disk = DirectoryDisk::new(root.path().to_owned(), FileIds::default());
        let file = disk.open(&LogPath::root().join("log"), OpenMode::New).unwrap();
        disk.append(file, &[b"abc"]).unwrap();
        disk.append(file, &[b"def"]).unwrap();
        assert!(is_trusted(&FileSlice::new(disk.pin(file), 1, 5)));

        disk.truncate(file, 3).unwrap();
        assert!(!is_trusted(&FileSlice::new(disk.pin(file), 3, 3)));
    }

    #[test]
    fn trust_ends_with_age_and_at_gaps() {
        let ranges = TrustedRanges::default();
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        for second in 0..100 {
            ranges.add(second..second + 1, at(second));
        }
        ranges.add(101..102, at(99));

        assert_eq!(ranges.reach(40, u64::MAX, at(99)), 100);
        assert_eq!(ranges.reach(39, u64::MAX, at(99)), 39);
        assert_eq!(ranges.reach(99, u64::MAX, at(159)), 99);
    }

    #[test]
    fn scattered_readers_take_bounded_memory() {
        let ranges = TrustedRanges::default();
        for reader in 0..1000 {
            ranges.add(2 * reader..2 * reader + 1, Instant::now());
        }
        assert_eq!(lock(&ranges.0).len(), RANGES_MAX);
    }
}
