//! The format of one WAL write.
//!
//! ```text
//! write   = salt u64, number u64, needed_from u64, body length u32, CRC-32 of the body,
//!           CRC-32 of the preceding 32 bytes, body
//! body    = entry*
//! entry   = 0, path                                        the log in this directory is released
//!         | 1, path, position u64, length u32, bytes       this segment has these bytes there
//!         | 0, path "overlaps/N"                           the N previous writes were in flight when this one began
//! path    = length u16, UTF-8
//! ```
//!
//! An overlap has the form of a release, which older versions pass over because no log has such a directory.
//!
//! Replay looks for a header at every block, and most blocks begin with bytes that a client chose. The salt is random,
//! is stored in the file's name and never leaves the machine, so no client can forge a WAL write in a record.

use bytes::{Buf, BufMut};

use super::BLOCK_BYTES;
use crate::disk::LogPath;

/// Bytes of a header.
pub(super) const HEADER_LEN: usize = 36;

const RELEASE: u8 = 0;
const BYTES: u8 = 1;
const OVERLAPS: &str = "overlaps";

/// The header of a WAL write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Header {
    /// Writes are numbered from 0.
    pub number: u64,
    /// All writes below this number are flushed to the segments.
    pub needed_from: u64,
    body_len: usize,
    body_checksum: u32,
}

/// One entry of a WAL write.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Entry<'a> {
    /// Earlier entries for the files in this directory are void.
    Release(LogPath),
    /// So many of the previous writes were in flight.
    Overlaps(u64),
    /// A segment has these bytes.
    Bytes { segment: LogPath, position: u64, bytes: &'a [u8] },
}

/// A WAL write under construction.
pub(super) struct Draft {
    bytes: Vec<u8>,
    len_max: usize,
    is_empty: bool,
}

impl Draft {
    /// An empty write of at most `len_max` bytes, which begins while `in_flight` others are.
    pub fn new(len_max: usize, in_flight: usize) -> Self {
        let mut draft = Self { bytes: vec![0; HEADER_LEN], len_max: usize::MAX, is_empty: true };
        if in_flight > 0 {
            draft.begin_entry(RELEASE, &LogPath::root().join(OVERLAPS).join(&in_flight.to_string()), 0);
        }
        Self { len_max, is_empty: true, ..draft }
    }

    /// Allocates whole blocks for so many more bytes, so that they are not moved as the write grows.
    pub fn allocate(&mut self, bytes: usize) {
        let capacity = (self.bytes.len() + bytes).min(self.len_max).next_multiple_of(BLOCK_BYTES as usize);
        self.bytes.reserve_exact(capacity.saturating_sub(self.bytes.len()));
    }

    /// The length of an entry with bytes of a segment.
    pub fn entry_len(segment: &LogPath, len: u32) -> usize {
        size_of::<u8>() + size_of::<u16>() + segment.as_str().len() + size_of::<u64>() + size_of::<u32>() + len as usize
    }

    /// Whether it has no entry for a log.
    pub fn is_empty(&self) -> bool {
        self.is_empty
    }

    /// Releases a log. False if the entry does not fit.
    pub fn release(&mut self, directory: &LogPath) -> bool {
        self.begin_entry(RELEASE, directory, 0)
    }

    /// Reserves space for bytes of a segment, which the caller fills in; `None` if they do not fit.
    pub fn reserve(&mut self, segment: &LogPath, position: u64, len: u32) -> Option<&mut [u8]> {
        if !self.begin_entry(BYTES, segment, size_of::<u64>() + size_of::<u32>() + len as usize) {
            return None;
        }
        self.bytes.put_u64(position);
        self.bytes.put_u32(len);
        let from = self.bytes.len();
        self.bytes.resize(from + len as usize, 0);
        Some(&mut self.bytes[from..])
    }

    fn begin_entry(&mut self, kind: u8, path: &LogPath, rest_len: usize) -> bool {
        let path = path.as_str().as_bytes();
        let fits = self.bytes.len() + size_of::<u8>() + size_of::<u16>() + path.len() + rest_len <= self.len_max;
        if fits {
            self.is_empty = false;
            self.bytes.put_u8(kind);
            self.bytes.put_u16(u16::try_from(path.len()).expect("a log's path is three names"));
            self.bytes.put_slice(path);
        }
        fits
    }

    /// The encoded write.
    pub fn finish(mut self, salt: u64, number: u64, needed_from: u64) -> Vec<u8> {
        let (header, body) = self.bytes.split_at_mut(HEADER_LEN);
        let (covered, mut checksum) = header.split_at_mut(HEADER_LEN - size_of::<u32>());
        let mut fields = &mut *covered;
        for field in [salt, number, needed_from] {
            fields.put_u64(field);
        }
        fields.put_u32(u32::try_from(body.len()).expect("a WAL is smaller than 4 GiB"));
        fields.put_u32(crc32fast::hash(body));
        checksum.put_u32(crc32fast::hash(covered));
        self.bytes
    }
}

impl Header {
    /// The header at the start of `write`, if it is valid and has this salt.
    pub fn parse(salt: u64, write: &[u8]) -> Option<Self> {
        let (mut fields, checksum) = write.get(..HEADER_LEN)?.split_last_chunk()?;
        let is_whole = fields.starts_with(&salt.to_be_bytes()) && crc32fast::hash(fields).to_be_bytes() == *checksum;
        fields.advance(size_of::<u64>());
        is_whole.then(|| Self {
            number: fields.get_u64(),
            needed_from: fields.get_u64(),
            body_len: fields.get_u32() as usize,
            body_checksum: fields.get_u32(),
        })
    }

    /// The entries of the write that begins with this header; `None` if it is incomplete.
    pub fn entries<'a>(&self, write: &'a [u8]) -> Option<Vec<Entry<'a>>> {
        let body = write[HEADER_LEN..].get(..self.body_len);
        let mut body = body.filter(|body| crc32fast::hash(body) == self.body_checksum)?;
        let mut entries = Vec::new();
        while !body.is_empty() {
            entries.push(Entry::take(&mut body)?);
        }
        Some(entries)
    }
}

impl<'a> Entry<'a> {
    fn take(body: &mut &'a [u8]) -> Option<Self> {
        let kind = body.try_get_u8().ok()?;
        let path_len = body.try_get_u16().ok()?;
        let path = LogPath::parse(str::from_utf8(body.split_off(..usize::from(path_len))?).ok()?)?;
        match kind {
            RELEASE if path.parent()?.as_str() == OVERLAPS => path.name().parse().ok().map(Self::Overlaps),
            RELEASE => Some(Self::Release(path)),
            BYTES => {
                let position = body.try_get_u64().ok()?;
                let len = body.try_get_u32().ok()?;
                Some(Self::Bytes { segment: path, position, bytes: body.split_off(..len as usize)? })
            }
            _ => None,
        }
    }
}
