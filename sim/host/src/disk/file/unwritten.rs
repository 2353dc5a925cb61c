//! What a failed sync leaves of a file on Linux: pages that are readable and marked as clean, but were never written.
//!
//! No later sync writes them, unless the process writes to them again.

use std::collections::BTreeMap;
use std::ops::Range;

use super::SECTOR;
use crate::rng::Stream;

/// The sectors in which the medium differs from the page cache, with the bytes that the medium has.
#[derive(Clone, Debug, Default)]
pub(super) struct Unwritten(BTreeMap<usize, Vec<u8>>);

impl Unwritten {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// A sync from the state `medium` to the state `cache` has failed. Some or all of the changed sectors stay behind.
    pub(super) fn add(&mut self, medium: &[u8], cache: &[u8], rng: &mut Stream) {
        let lost_per_mille = *rng.pick(&[300, 1000]);
        for (number, new) in cache.chunks(SECTOR).enumerate() {
            let old: Vec<u8> =
                (0..new.len()).map(|at| medium.get(number * SECTOR + at).map_or(0, |old| *old)).collect();
            if old != new && (self.0.contains_key(&number) || rng.chance(lost_per_mille)) {
                self.0.insert(number, old);
            }
        }
    }

    /// A write to these bytes has become durable, and with it the whole of their sectors.
    pub(super) fn written(&mut self, bytes: Range<usize>) {
        let sectors = bytes.start / SECTOR..bytes.end.div_ceil(SECTOR);
        self.0.retain(|number, _| bytes.is_empty() || !sectors.contains(number));
    }

    /// A truncation to `len` has become durable.
    pub(super) fn truncated(&mut self, len: usize) {
        self.0.retain(|number, old| {
            old.truncate(len.saturating_sub(number * SECTOR));
            !old.is_empty()
        });
    }

    /// The bytes that the medium has, if the page cache has these.
    pub(super) fn on_medium(&self, mut bytes: Vec<u8>) -> Vec<u8> {
        for (number, old) in &self.0 {
            bytes.iter_mut().skip(number * SECTOR).zip(old).for_each(|(byte, old)| *byte = *old);
        }
        bytes
    }
}
