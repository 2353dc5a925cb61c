//! A table's Bloom filter, over its keys and their prefixes.
//!
//! All bits of a key are in one *line* of 64 bytes. The lines are divided evenly into blocks, so a probe needs only one
//! block of a filter that does not fit into the cache.

use serde::{Deserialize, Serialize};

use crate::state::{Shape, end_of_prefix};

const LINE_BYTES: usize = 64;
const LINE_BITS: usize = 8 * LINE_BYTES;
/// With these, about one probe in 200 is a false positive.
const BITS_PER_KEY: usize = 12;
const BITS_PER_PROBE: u32 = 6;
/// 2^64 divided by the golden ratio. It makes the bits within a line independent of the choice of the line.
const REMIX: u64 = 0x9e37_79b9_7f4a_7c15;

/// The hash of a key or a prefix.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Probe(u64);

/// Finds the *prefix* of a stored key: a record's key with its length, which all its windows, versions or subscriptions
/// start with. Other keys may seem to have one too, which does no harm.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct Prefixes {
    length_at: usize,
}

impl Probe {
    pub fn of(bytes: &[u8]) -> Self {
        Self(xxhash_rust::xxh3::xxh3_64(bytes))
    }

    /// Which of a filter's blocks has its line.
    pub fn block(self, blocks: usize) -> usize {
        scale((self.0 >> 32) as u32, blocks)
    }

    pub fn matches(self, block: &[u8]) -> bool {
        self.bits(block.len()).all(|(byte, mask)| block.get(byte).is_none_or(|bits| bits & mask != 0))
    }

    /// The byte and the mask of each of its bits in a block.
    fn bits(self, block_bytes: usize) -> impl Iterator<Item = (usize, u8)> {
        let line = scale(self.0 as u32, block_bytes / LINE_BYTES);
        let mixed = self.0.wrapping_mul(REMIX);
        (1..BITS_PER_PROBE + 1).map(move |number| {
            let bit = mixed.rotate_left(number * LINE_BITS.ilog2()) as usize % LINE_BITS;
            (line * LINE_BYTES + bit / 8, 1 << (bit % 8))
        })
    }
}

impl Prefixes {
    pub fn new(shape: Shape) -> Self {
        // The keys of windows and sessions start with a tag.
        Self { length_at: usize::from(shape.is_timed()) }
    }

    pub fn of_key(self, key: &[u8]) -> Option<&[u8]> {
        let length: &[u8; 4] = key.get(self.length_at..)?.first_chunk()?;
        key.get(..self.length_at + length.len() + u32::from_be_bytes(*length) as usize)
    }

    /// The prefix that all keys from `from` up to `end` have, if there is one.
    pub fn of_range<'a>(self, from: &'a [u8], end: &[u8]) -> Option<&'a [u8]> {
        self.of_key(from).filter(|prefix| end.starts_with(prefix) || end_of_prefix(prefix).as_deref() == Some(end))
    }
}

/// The blocks of a filter, which have equal lengths.
pub(super) fn build(probes: &[Probe], block_bytes: usize) -> Vec<Vec<u8>> {
    let lines = (probes.len() * BITS_PER_KEY).div_ceil(LINE_BITS);
    let count = lines.div_ceil(block_bytes.div_ceil(LINE_BYTES));
    let mut blocks = vec![vec![0; lines.div_ceil(count) * LINE_BYTES]; count];

    for probe in probes {
        let block = &mut blocks[probe.block(count)];
        for (byte, mask) in probe.bits(block.len()) {
            block[byte] |= mask;
        }
    }
    blocks
}

/// Maps a hash evenly to a number below `end`, without a division.
fn scale(hash: u32, end: usize) -> usize {
    ((u64::from(hash) * end as u64) >> 32) as usize
}
