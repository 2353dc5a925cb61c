//! Divides a broker's memory for blocks among the shards that read from the bucket.

use std::collections::BTreeSet;

use highwater_base::ids::ShardId;
use highwater_base::time::Instant;

use super::Cache;
use crate::pool::ABANDONED;

/// One shard's share of the memory for blocks: an equal part while it reads, and none otherwise.
#[derive(Debug, Default)]
pub(super) struct MemoryShare {
    total_bytes: u64,
    /// When this shard last needed a block, unless that is long ago.
    read_at: Option<Instant>,
    /// Whether the other shards count it as reading.
    is_announced: bool,
    other_readers: BTreeSet<ShardId>,
}

impl MemoryShare {
    pub(super) fn of(total_bytes: u64) -> Self {
        Self { total_bytes, ..Self::default() }
    }

    fn bytes(&self) -> u64 {
        self.read_at.map_or(0, |_| self.total_bytes / (1 + self.other_readers.len() as u64))
    }
}

impl Cache {
    /// Whether this shard reads from the bucket, if that has changed since it last informed the other shards.
    pub fn take_announcement(&mut self, now: Instant) -> Option<bool> {
        if self.share.read_at.is_some_and(|at| at + ABANDONED <= now) {
            self.share.read_at = None;
        }
        self.blocks.resize(self.share.bytes());

        let is_reading = self.share.read_at.is_some();
        let has_changed = self.share.is_announced != is_reading;
        self.share.is_announced = is_reading;
        has_changed.then_some(is_reading)
    }

    /// Handles another shard's announcement.
    pub fn handle_announcement(&mut self, shard: ShardId, is_reading: bool) {
        if is_reading {
            self.share.other_readers.insert(shard);
        } else {
            self.share.other_readers.remove(&shard);
        }
        self.blocks.resize(self.share.bytes());
    }

    pub(super) fn note_read(&mut self, now: Instant) {
        self.share.read_at = Some(now);
        self.blocks.resize(self.share.bytes());
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    /// The only reader of a broker with 32 shards had memory for two requests.
    #[test]
    fn only_the_shards_that_read_share_the_memory() {
        let mut cache = Cache::new(16_000, 32, Duration::ZERO);
        let start = Instant(0);
        cache.note_read(start);
        assert_eq!((cache.take_announcement(start), cache.blocks.capacity()), (Some(true), 14_000));

        cache.handle_announcement(ShardId(2), true);
        assert_eq!((cache.take_announcement(start), cache.blocks.capacity()), (None, 7_000));
        assert_eq!((cache.take_announcement(start + ABANDONED), cache.blocks.capacity()), (Some(false), 0));
    }
}
