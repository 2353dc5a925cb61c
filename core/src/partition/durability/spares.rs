//! Divides a shard's share of `log.direct.io.spare.bytes` among its logs, first come first served.
//!
//! Invariant: the sync that makes the shard's first spare durable, or an earlier one, raises the data directory's
//! format. A spare is reused only after that sync.

use std::collections::BTreeMap;
use std::io;

use crate::controller::raise_format_for_recycling;
use crate::disk::reserve::DiskWithReserve;
use crate::disk::space::Purpose;
use crate::disk::{LogPath, is_resource_exhausted};
use crate::ids::PartitionId;

/// The disk space that a shard's logs may keep in spare segment files for direct I/O.
pub(super) struct SpareBudget {
    free: u64,
    /// The bytes of each log that had spares at its last sync.
    used: BTreeMap<PartitionId, u64>,
    is_format_raised: bool,
}

impl SpareBudget {
    pub(super) fn new(bytes: u64) -> Self {
        Self { free: bytes, used: BTreeMap::new(), is_format_raised: false }
    }

    /// Allows spares from the next sync on, which must cover `directories`. A full disk only postpones that.
    pub(super) fn maybe_enable(
        &mut self,
        disk: &mut DiskWithReserve,
        directories: &mut Vec<LogPath>,
    ) -> io::Result<()> {
        if self.is_format_raised || self.free == 0 {
            return Ok(());
        }
        match disk.for_purpose(Purpose::Optional, |disk| raise_format_for_recycling(disk)) {
            Err(error) if is_resource_exhausted(&error) => return Ok(()),
            raised => raised?,
        }
        self.is_format_raised = true;
        directories.push(LogPath::root());
        Ok(())
    }

    /// The most that a log may have.
    pub(super) fn allowance(&self, id: PartitionId) -> u64 {
        if self.is_format_raised { self.available(id) } else { 0 }
    }

    /// Records how much of its allowance a log uses.
    pub(super) fn record(&mut self, id: PartitionId, bytes: u64) {
        self.free = self.available(id) - bytes;
        match bytes {
            0 => self.used.remove(&id),
            _ => self.used.insert(id, bytes),
        };
    }

    fn available(&self, id: PartitionId) -> u64 {
        self.free + self.used.get(&id).unwrap_or(&0)
    }
}
