//! The WAL writes of a broker's latest process, which faults can damage.

use std::collections::BTreeMap;

use highwater_core::disk::LogPath;
use highwater_core::ids::ShardId;
use highwater_core::outbox::Overwrite;

use crate::clock::SimTime;

/// See the [module](self).
#[derive(Debug, Default)]
pub struct WalWrites {
    /// The completed writes that no other has overwritten, the oldest first.
    durable: Vec<WalWrite>,
    in_flight: BTreeMap<ShardId, WalWrite>,
}

/// One WAL write.
#[derive(Clone, Debug)]
pub struct WalWrite {
    /// The WAL file.
    pub path: LogPath,
    /// Where in it.
    pub position: u64,
    /// What was written.
    pub bytes: Vec<u8>,
    /// When the write began.
    pub at: SimTime,
}

impl WalWrites {
    /// A shard begins a write.
    pub fn begin(&mut self, shard: ShardId, write: &Overwrite, at: SimTime) {
        let write = WalWrite { path: write.path.clone(), position: write.position, bytes: write.bytes.clone(), at };
        self.durable.retain(|old| old.path != write.path || old.end() <= write.position || write.end() <= old.position);
        self.in_flight.insert(shard, write);
    }

    /// A shard's write has become durable.
    pub fn complete(&mut self, shard: ShardId) {
        self.durable.extend(self.in_flight.remove(&shard));
    }

    /// The durable writes.
    pub fn durable(&self) -> impl Iterator<Item = &WalWrite> {
        self.durable.iter()
    }

    /// Whether a later write to the same file is durable.
    pub fn has_successor(&self, write: &WalWrite) -> bool {
        let newest = self.durable.iter().rfind(|newest| newest.path == write.path);
        newest.is_some_and(|newest| newest.position != write.position)
    }
}

impl WalWrite {
    fn end(&self) -> u64 {
        self.position + self.bytes.len() as u64
    }
}
