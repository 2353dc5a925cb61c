//! Blocks, the unit of reading, caching and checksums.
//!
//! A block of entries has their keys and values back to back, in the order of the keys. Then follow, for each entry,
//! the end of its key and the end of its value, and last the number of entries. Numbers are 32 bits, little-endian.

use std::ops::{Deref, Range};

use bytes::Bytes;

use super::{DiskError, DiskOptions};
use crate::state::key::compare;

pub(super) const CHECKSUM_BYTES: usize = 4;
const NUMBER_BYTES: usize = 4;
/// The two ends of an entry.
const ENDS_BYTES: usize = 2 * NUMBER_BYTES;
/// Marks the end of a value that is a tombstone.
const TOMBSTONE: usize = 1 << 31;

/// A region's id, and an offset in it. It is part of the checksum, which so reveals lost and misdirected writes too.
pub(super) type Address = (u64, usize);

/// A cursor shares its bytes with the cache, and a lookup borrows them.
#[derive(Default)]
pub(super) struct Block<B = Bytes> {
    bytes: B,
    /// Where the ends of the entries are listed.
    ends_at: usize,
    pub len: usize,
}

#[derive(Default)]
pub(super) struct BlockBuilder {
    entries: Vec<u8>,
    ends: Vec<u8>,
}

impl<B: Deref<Target = [u8]>> Block<B> {
    /// `bytes` are without their checksum.
    pub fn parse(bytes: B) -> Result<Self, DiskError> {
        let len = bytes.last_chunk().map_or(0, |count| u32::from_le_bytes(*count) as usize);
        match bytes.len().checked_sub(len * ENDS_BYTES + NUMBER_BYTES) {
            Some(ends_at) if len > 0 => Ok(Self { bytes, ends_at, len }),
            _ => Err(DiskError::damaged("a block has an invalid number of entries")),
        }
    }

    #[inline]
    pub fn key(&self, index: usize) -> &[u8] {
        let start = if index == 0 { 0 } else { self.end(2 * index - 1) & !TOMBSTONE };
        self.slice(start..self.end(2 * index))
    }

    /// `None` is a tombstone.
    #[inline]
    pub fn value(&self, index: usize) -> Option<&[u8]> {
        let end = self.end(2 * index + 1);
        (end & TOMBSTONE == 0).then(|| self.slice(self.end(2 * index)..end))
    }

    /// The index of the first entry that is not below `key`. The block's last key must not be below it.
    pub fn seek(&self, key: &[u8]) -> usize {
        let mut low = 0;
        let mut high = self.len - 1;
        while low < high {
            let middle = low.midpoint(high);
            if compare(self.key(middle), key).is_lt() {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        low
    }

    #[inline]
    fn end(&self, number: usize) -> usize {
        u32::from_le_bytes(self.bytes[self.ends_at..].as_chunks().0[number]) as usize
    }

    #[inline]
    fn slice(&self, range: Range<usize>) -> &[u8] {
        self.bytes.get(range).unwrap_or_default()
    }
}

impl BlockBuilder {
    pub fn bytes(&self) -> usize {
        self.entries.len() + self.ends.len()
    }

    pub fn add(&mut self, key: &[u8], value: Option<&[u8]>) {
        self.entries.extend_from_slice(key);
        push_number(&mut self.ends, self.entries.len());

        self.entries.extend_from_slice(value.unwrap_or_default());
        assert!(self.entries.len() < TOMBSTONE, "an entry fits into a record");
        push_number(&mut self.ends, self.entries.len() | if value.is_none() { TOMBSTONE } else { 0 });
    }

    /// Appends the block to `out`, and starts the next.
    pub fn finish(&mut self, out: &mut Vec<u8>) {
        let len = self.ends.len() / ENDS_BYTES;
        out.append(&mut self.entries);
        out.append(&mut self.ends);
        push_number(out, len);
    }
}

/// Ends the block that starts at `address` in the bytes of its region.
pub(super) fn append_checksum(region: &mut Vec<u8>, address: Address) {
    let checksum = checksum(&region[address.1..], address);
    region.extend_from_slice(&checksum);
}

/// Returns a block without its checksum.
pub(super) fn verify(block: &[u8], address: Address, options: DiskOptions) -> Result<&[u8], DiskError> {
    match block.split_last_chunk() {
        Some((bytes, stored)) if *stored == checksum(bytes, address) || !options.verifies_checksums => Ok(bytes),
        _ => Err(DiskError::damaged("a block has a wrong checksum")),
    }
}

pub(super) fn hash_address((id, offset): Address) -> u64 {
    xxhash_rust::xxh3::xxh3_64_with_seed(&(offset as u64).to_le_bytes(), id)
}

fn checksum(bytes: &[u8], address: Address) -> [u8; CHECKSUM_BYTES] {
    (crc32fast::hash(bytes) ^ hash_address(address) as u32).to_le_bytes()
}

fn push_number(out: &mut Vec<u8>, number: usize) {
    out.extend_from_slice(&(number as u32).to_le_bytes());
}
