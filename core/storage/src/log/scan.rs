//! Reading batches out of a segment's file, one after the other.

use std::io;

use highwater_base::ids::{FileId, Offset};
use highwater_base::planted::{self, Bug};
use highwater_wire::records::{BatchError, BatchHeader, Marker, crc32c, verify_crc};

use crate::disk::{Disk, Pin};
use crate::encryption::marker_of;
use crate::wal::BLOCK_BYTES;

/// Bytes that a walk over headers reads at once.
const HEADERS_CHUNK_BYTES: usize = 4096;

/// Bytes that a scan over whole batches reads at once, unless one batch is longer.
const SCAN_CHUNK_BYTES: usize = 1024 * 1024;

/// Reads headers at growing positions; neighbours share a read.
pub(super) struct Headers<'a> {
    file: Source<'a>,
    /// The position after the last batch that may be read.
    end: u64,
    chunk: Vec<u8>,
    chunk_at: u64,
}

enum Source<'a> {
    Open(&'a dyn Disk, FileId),
    Pinned(&'a Pin),
}

impl<'a> Headers<'a> {
    pub fn new(disk: &'a dyn Disk, file: FileId, end: u64) -> Self {
        Self { file: Source::Open(disk, file), end, chunk: Vec::new(), chunk_at: 0 }
    }

    /// Reads from a pinned file, for a job that has no access to the disk.
    pub fn pinned(bytes: &'a Pin, end: u64) -> Self {
        Self { file: Source::Pinned(bytes), end, chunk: Vec::new(), chunk_at: 0 }
    }

    /// The header at `position`, where a batch must start; none at the end.
    ///
    /// # Errors
    /// An I/O error; [`io::ErrorKind::InvalidData`] where no whole batch is, although the file was good when it was
    /// written.
    pub fn at(&mut self, position: u64) -> io::Result<Option<BatchHeader>> {
        if position >= self.end {
            return Ok(None);
        }
        let missing = || io::Error::new(io::ErrorKind::InvalidData, format!("no batch starts at byte {position}"));
        self.maybe_at(position)?.ok_or_else(missing).map(Some)
    }

    /// The header at `position`, if a whole batch starts there.
    pub fn maybe_at(&mut self, position: u64) -> io::Result<Option<BatchHeader>> {
        let header = BatchHeader::parse(self.bytes(position, BatchHeader::LEN)?).ok();
        Ok(header.filter(|header| position.checked_add(header.size_in_bytes() as u64).is_some_and(|to| to <= self.end)))
    }

    /// The marker in the batch at `position`, if it is one.
    pub fn marker_at(&self, position: u64, header: &BatchHeader) -> io::Result<Option<Marker>> {
        if !header.is_control() {
            return Ok(None);
        }
        let mut batch = vec![0; header.size_in_bytes()];
        self.file.read_at(position, &mut batch)?;
        Ok(marker_of(header, &batch))
    }

    /// Checks the checksum of the batch at `position`.
    pub fn verify(&mut self, position: u64, header: &BatchHeader) -> io::Result<()> {
        let len = header.size_in_bytes();
        let bytes = self.bytes(position, len)?;
        verify_crc(&bytes[..len.min(bytes.len())]).map_err(|error| {
            io::Error::new(io::ErrorKind::InvalidData, format!("the batch at byte {position} is corrupt: {error}"))
        })
    }

    /// Checks the checksum of a batch that is small enough to be read along with its header.
    pub fn verify_if_small(&mut self, position: u64, header: &BatchHeader) -> io::Result<()> {
        if header.size_in_bytes() <= HEADERS_CHUNK_BYTES { self.verify(position, header) } else { Ok(()) }
    }

    /// The bytes from `position` on: at least `len`, unless the file ends.
    fn bytes(&mut self, position: u64, len: usize) -> io::Result<&[u8]> {
        let buffered = |chunk: &[u8], chunk_at: u64| {
            let from = usize::try_from(position.checked_sub(chunk_at)?).ok()?;
            (from + len <= chunk.len()).then_some(from)
        };
        if let Some(from) = buffered(&self.chunk, self.chunk_at) {
            return Ok(&self.chunk[from..]);
        }

        let want = self.end.saturating_sub(position).min(HEADERS_CHUNK_BYTES.max(len) as u64);
        self.chunk.resize(usize::try_from(want).expect("it is at most `len`"), 0);
        self.chunk_at = position;
        let read = self.file.read_at(position, &mut self.chunk)?;
        self.chunk.truncate(read);
        Ok(&self.chunk)
    }
}

impl Source<'_> {
    fn read_at(&self, position: u64, out: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::Open(disk, file) => disk.read_at(*file, position, out),
            Self::Pinned(bytes) => bytes.read_exact_at(position, out).map(|()| out.len()),
        }
    }
}

/// What a [`Scanner`] finds at its position.
pub(super) enum Scanned {
    /// A whole batch whose checksum is right.
    Batch(BatchHeader),
    /// The file ends here.
    End,
    /// A torn or corrupt batch, or bytes that are no batch.
    Bad(BatchError),
}

/// Reads and checks whole batches from a position on.
#[derive(Debug)]
pub(super) struct Scanner {
    file: FileId,
    position: u64,
    len: u64,
    buffer: Vec<u8>,
    taken: usize,
}

impl Scanner {
    pub fn new(disk: &dyn Disk, file: FileId, position: u64) -> io::Result<Self> {
        Ok(Self { file, position, len: disk.len(file)?, buffer: Vec::new(), taken: 0 })
    }

    /// Where the next batch starts.
    pub fn position(&self) -> u64 {
        self.position
    }

    /// The file's length.
    pub fn len(&self) -> u64 {
        self.len
    }

    /// Reads the next batch. The position advances only past a valid one.
    pub fn next(&mut self, disk: &dyn Disk) -> io::Result<Scanned> {
        if self.position >= self.len {
            return Ok(Scanned::End);
        }

        self.fill(disk, BatchHeader::LEN)?;
        let header = match BatchHeader::parse(self.available()) {
            Ok(header) => header,
            Err(error) => return Ok(Scanned::Bad(error)),
        };

        // The length may be corrupt, so it is checked before the buffer grows.
        let need = header.size_in_bytes();
        if need as u64 > self.len - self.position {
            let have = usize::try_from(self.len - self.position).unwrap_or(usize::MAX);
            return Ok(Scanned::Bad(BatchError::Truncated { have, need }));
        }

        self.fill(disk, need)?;
        let Some(body) = self.available().get(BatchHeader::CHECKSUMMED_FROM..need) else {
            return Ok(Scanned::Bad(BatchError::Truncated { have: self.available().len(), need }));
        };
        let computed = crc32c(&[body]);
        if computed != header.crc && !planted::is(Bug::RecoveryWithoutChecksum) {
            return Ok(Scanned::Bad(BatchError::Checksum { stored: header.crc, computed }));
        }

        self.taken += need;
        self.position += need as u64;
        Ok(Scanned::Batch(header))
    }

    /// Whether the rest of the file is what preallocation leaves: zeros up to a block boundary.
    pub fn is_at_padding(&self, disk: &dyn Disk) -> io::Result<bool> {
        let mut chunk = vec![0; self.len.saturating_sub(self.position).min(SCAN_CHUNK_BYTES as u64) as usize];
        for position in (self.position..self.len).step_by(SCAN_CHUNK_BYTES) {
            let read = disk.read_at(self.file, position, &mut chunk)?;
            if chunk[..read].iter().any(|byte| *byte != 0) {
                return Ok(false);
            }
        }
        Ok(self.len.is_multiple_of(BLOCK_BYTES))
    }

    /// Whether the next bytes are the base offset of a batch at `offset`, whatever follows them.
    pub fn is_at_offset(&self, disk: &dyn Disk, offset: Offset) -> io::Result<bool> {
        let mut found = [0; size_of::<i64>()];
        let read = disk.read_at(self.file, self.position, &mut found)?;
        Ok(found[..read] == offset.0.to_be_bytes())
    }

    /// The bytes of the batch that was read last.
    pub fn batch(&self, header: &BatchHeader) -> &[u8] {
        &self.buffer[self.taken - header.size_in_bytes()..self.taken]
    }

    /// Takes back the batch that was read last, which starts at `position`.
    pub fn back_to(&mut self, position: u64) {
        let back = usize::try_from(self.position - position).expect("a batch was in memory");
        self.position = position;
        self.taken -= back;
    }

    fn available(&self) -> &[u8] {
        &self.buffer[self.taken..]
    }

    /// Buffers at least `need` bytes, or the rest of the file.
    fn fill(&mut self, disk: &dyn Disk, need: usize) -> io::Result<()> {
        if self.available().len() >= need {
            return Ok(());
        }
        self.buffer.drain(..self.taken);
        self.taken = 0;

        let have = self.buffer.len();
        let left = usize::try_from(self.len - self.position).unwrap_or(usize::MAX);
        self.buffer.resize(need.max(SCAN_CHUNK_BYTES).min(left), 0);
        let read = disk.read_at(self.file, self.position + have as u64, &mut self.buffer[have..])?;
        self.buffer.truncate(have + read);
        Ok(())
    }
}
