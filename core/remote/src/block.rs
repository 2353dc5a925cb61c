//! A block of an extent in memory: verified, decrypted, and with an index of its batches.

use std::any::Any;
use std::io;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use highwater_base::planted::{self, Bug};
use highwater_storage::disk::{FileBytes, FileSlice};
use highwater_storage::encryption::{Decryptor, PartitionKeys};
use highwater_wire::records::Batches;

use crate::extent::Block;

/// The verified and decrypted batches of one block, from which fetches are served.
#[derive(Debug)]
pub(crate) struct LoadedBlock {
    bytes: Bytes,
    /// The offset and the position at which each batch ends.
    ends: Vec<(i64, u64)>,
}

impl LoadedBlock {
    /// Checks what the store has returned for `block`.
    pub fn new(block: &Block, mut bytes: Bytes, keys: Option<PartitionKeys>) -> Result<Self, String> {
        if let Err(error) = block.verify(&bytes)
            && !planted::is(Bug::TierBlockUnverified)
        {
            return Err(format!("the block at byte {} is corrupt: {error}", block.position));
        }
        if let Some(keys) = keys {
            let mut plain = Vec::from(bytes);
            Decryptor::new(keys).decrypt_front(&mut plain).map_err(|error| error.to_string())?;
            bytes = plain.into();
        }

        let mut ends = Vec::new();
        let mut position = 0;
        for (header, batch) in Batches(bytes.clone()).flatten() {
            position += batch.len() as u64;
            ends.push((header.next_offset(), position));
        }
        Ok(Self { bytes, ends })
    }

    pub fn memory_bytes(&self) -> u64 {
        (self.bytes.len() + size_of_val(&self.ends[..])) as u64
    }

    /// The batches that end within `offsets` and fit into `bytes_max`, and the offset after them.
    pub fn slice(
        self: &Arc<Self>,
        offsets: &Range<i64>,
        bytes_max: u64,
        at_least_one: bool,
    ) -> Option<(FileSlice, i64)> {
        let (before, rest) = self.ends.split_at(self.ends.partition_point(|(end, _)| *end <= offsets.start));
        let from = before.last().map_or(0, |(_, position)| *position);
        let visible = &rest[..rest.partition_point(|(end, _)| *end <= offsets.end)];

        let count = visible.partition_point(|(_, position)| position - from <= bytes_max).max(at_least_one.into());
        let &(end, to) = visible.get(count.checked_sub(1)?)?;
        Some((FileSlice::new(Arc::<Self>::clone(self), from, to - from), end))
    }
}

impl FileBytes for LoadedBlock {
    fn read_exact_at(&self, pos: u64, out: &mut [u8]) -> io::Result<()> {
        let rest = usize::try_from(pos).ok().and_then(|pos| self.bytes.get(pos..));
        io::Read::read_exact(&mut rest.unwrap_or_default(), out)
    }

    fn as_any(&self) -> &dyn Any {
        &self.bytes
    }
}
