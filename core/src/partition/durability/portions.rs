//! Limits how many logs a starting shard recovers between two syncs.
//!
//! Recovery writes to a log, and a file with unsynced writes cannot give up its descriptor. A broker may have more logs
//! than descriptors. After a clean shutdown there is nothing to recover, and all logs open at once.

use std::collections::BTreeSet;

use crate::ids::PartitionId;
use crate::limits::RECOVERY_PORTION_LOGS;
use crate::log::Recovery;

/// See the [module](self).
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

    /// Counts a log that was opened.
    pub(super) fn count(&mut self, recovery: Recovery) {
        self.logs += usize::from(recovery != Recovery::default());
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
        !self.deferred.is_empty()
    }

    /// The next deferred log, unless the portion is full.
    pub(in crate::partition) fn take_next(&mut self) -> Option<PartitionId> {
        (self.logs < self.logs_max).then(|| self.deferred.pop_first())?
    }
}
