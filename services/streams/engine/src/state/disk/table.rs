//! Tables: immutable, sorted entries in one region of the file.
//!
//! A table is a tree of three levels: a root block, index blocks, and data blocks. An entry of the upper two has the
//! last key of a block below, and its span. The blocks of the Bloom filter come last.

use std::ops::Range;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::block::{self, Address};
use super::filter::Probe;
use super::space::Region;
use super::{Disk, DiskError};
use crate::state::key::Key;

pub(super) const LEVELS: usize = 3;
pub(super) const DATA_LEVEL: usize = LEVELS - 1;

/// What the manifest has of a table.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Table {
    pub region: Region,
    pub first_key: Key,
    pub last_key: Key,
    pub values: usize,
    pub tombstones: usize,
    pub root: Span,
    pub first_filter_block: Span,
    pub filter_blocks: usize,
}

/// The place of a block and its checksum within a table.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct Span {
    pub start: u32,
    pub len: u32,
}

impl Table {
    pub fn address(&self, span: Span) -> Address {
        (self.region.id, span.start as usize)
    }

    pub fn filter_block(&self, probe: Probe) -> Span {
        let Span { start, len } = self.first_filter_block;
        Span { start: start + len * probe.block(self.filter_blocks) as u32, len }
    }

    /// Reads and verifies a block.
    pub fn read(&self, disk: &Disk, span: Span) -> Result<Bytes, DiskError> {
        self.verify(disk, span, self.region.read(&*disk.file, span.range())?.into())
    }

    /// Returns a block without its checksum.
    pub fn verify(&self, disk: &Disk, span: Span, bytes: Bytes) -> Result<Bytes, DiskError> {
        Ok(bytes.slice_ref(block::verify(&bytes, self.address(span), disk.options)?))
    }
}

impl Span {
    pub fn range(self) -> Range<usize> {
        self.start as usize..self.start as usize + self.len as usize
    }

    pub fn encode(self) -> [[u8; 4]; 2] {
        [self.start, self.len].map(u32::to_le_bytes)
    }

    pub fn decode(value: Option<&[u8]>) -> Result<Self, DiskError> {
        match value.unwrap_or_default().as_chunks() {
            ([start, len], []) => Ok(Self { start: u32::from_le_bytes(*start), len: u32::from_le_bytes(*len) }),
            _ => Err(DiskError::damaged("an index entry is invalid")),
        }
    }
}
