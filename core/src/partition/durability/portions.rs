//! Limits how many logs a starting shard recovers between two syncs.
//!
//! Recovery writes to a log, and a file with unsynced writes cannot give up its descriptor. A broker may have more logs
//! than descriptors. After a clean shutdown there is nothing to recover, and all logs open at once.

use std::collections::BTreeSet;

use crate::ids::PartitionId;
use crate::limits::RECOVERY_PORTION_LOGS;
use crate::log::{Log, Recovery};

/// Counts the logs recovered since the last sync, and defers the rest so that file descriptors do not run out.
pub(in crate::partition) struct RecoveryPortions {
    /// This shard's share of [`RECOVERY_PORTION_LOGS`].
    logs_max: usize,
    /// The logs of the current portion.
    logs: usize,
    /// The logs that wait for a later portion.
    deferred: BTreeSet<PartitionId>,
}

impl RecoveryPortions {
    pub(super) fn new(shards: u16) -> Self {
        Self { logs_max: RECOVERY_PORTION_LOGS.div_ceil(shards.into()), logs: 0, deferred: BTreeSet::new() }
    }

    /// Counts a log that was opened, if its recovery may have written to it.
    pub(super) fn count(&mut self, log: &Log, recovery: Recovery) {
        // Unsynced records are written again, and so are the indexes of closed segments.
        let has_rewritten =
            recovery.bytes_read > 0 && (log.synced_offset() < log.end_offset() || log.segment_count() > 1);
        self.logs += usize::from(has_rewritten || recovery.has_changed_files());
    }

    /// Whether any log waits for a later portion.
    pub(super) fn has_deferred(&self) -> bool {
        !self.deferred.is_empty()
    }

    /// Ends the portion early, because descriptors have run out. Returns false if its sync would free none.
    pub(in crate::partition) fn cut_short(&mut self) -> bool {
        if self.logs > 0 {
            self.logs = self.logs_max;
        }
        self.logs > 0
    }

    /// Defers a log if the portion is full. Returns whether it was deferred.
    pub(in crate::partition) fn maybe_defer(&mut self, id: PartitionId) -> bool {
        let is_full = self.logs >= self.logs_max;
        self.deferred.extend(is_full.then_some(id));
        is_full
    }

    /// Begins the next portion, after a sync. Returns whether any log is deferred.
    pub(in crate::partition) fn begin_next(&mut self) -> bool {
        self.logs = 0;
        self.has_deferred()
    }

    /// The next deferred log, unless the portion is full.
    pub(in crate::partition) fn take_next(&mut self) -> Option<PartitionId> {
        (self.logs < self.logs_max).then(|| self.deferred.pop_first())?
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::LogPath;
    use crate::disk::memory::MemoryDisk;
    use crate::log::LogConfig;

    /// Regression: a start after a clean shutdown waited for an fsync after every 128 logs without a checkpoint.
    #[test]
    fn logs_that_were_only_read_fill_no_portion() {
        let log = Log::create(&mut MemoryDisk::new(), LogPath::root().join("log"), LogConfig::default()).unwrap();
        let read = Recovery { bytes_read: 100, ..Recovery::default() };
        for (recovery, is_full) in [(read, false), (Recovery { bytes_truncated: 1, ..read }, true)] {
            let mut portions = RecoveryPortions::new(1);
            (0..RECOVERY_PORTION_LOGS).for_each(|_| portions.count(&log, recovery));
            assert_eq!(portions.maybe_defer(PartitionId::default()), is_full);
        }
    }
}
