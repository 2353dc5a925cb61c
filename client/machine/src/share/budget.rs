//! Divides the record limit of a poll among the brokers, and decides how long each fetch may wait.
//!
//! A broker whose last fetch was empty is asked for one record, and the others share the rest. If the limit is below
//! the number of brokers, they take turns, and wait only briefly and only when all are idle.

use std::time::Duration;

/// The longest wait of a fetch that delays other requests.
pub(super) const SHORT_WAIT: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(super) struct Budget {
    pub records_max: usize,
    /// What the fetches in flight may acquire.
    pub reserved: usize,
    pub brokers: usize,
    /// The brokers whose last fetch had records.
    pub busy_brokers: usize,
}

/// The limits of one fetch.
#[derive(Clone, Copy, Debug)]
pub(super) struct Allowance {
    pub records: usize,
    pub wait: Duration,
}

impl Budget {
    pub fn allowance(&self, is_busy: bool) -> Option<Allowance> {
        let share = if self.brokers == 1 {
            self.records_max
        } else if is_busy {
            self.records_max.saturating_sub(self.brokers - self.busy_brokers) / self.busy_brokers.max(1)
        } else {
            1
        };
        let records = share.max(1).min(self.records_max.saturating_sub(self.reserved));

        // A large reservation must not wait, because the other brokers may need it.
        let takes_turns = self.records_max < self.brokers;
        let wait = if self.brokers > 1 && is_busy || takes_turns && self.busy_brokers > 0 {
            Duration::ZERO
        } else if takes_turns {
            SHORT_WAIT
        } else {
            Duration::MAX
        };
        (records > 0).then_some(Allowance { records, wait })
    }
}
