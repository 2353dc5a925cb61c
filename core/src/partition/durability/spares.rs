//! Divides a shard's share of `log.direct.io.spare.bytes` among its logs, first come first served.

use std::collections::BTreeMap;

use crate::ids::PartitionId;

/// The disk space that a shard's logs may keep in spare segment files for direct I/O.
pub(super) struct SpareBudget {
    free: u64,
    /// The bytes of each log that had spares at its last sync.
    used: BTreeMap<PartitionId, u64>,
}

impl SpareBudget {
    pub(super) fn new(bytes: u64) -> Self {
        Self { free: bytes, used: BTreeMap::new() }
    }

    /// The most that a log may have.
    pub(super) fn allowance(&self, id: PartitionId) -> u64 {
        self.free + self.used.get(&id).unwrap_or(&0)
    }

    /// Records how much of its allowance a log uses.
    pub(super) fn record(&mut self, id: PartitionId, bytes: u64) {
        self.free = self.allowance(id) - bytes;
        match bytes {
            0 => self.used.remove(&id),
            _ => self.used.insert(id, bytes),
        };
    }
}
