//! How many records a task has dropped, and why.
//!
//! The counts are part of the task's checkpoint. So they commit with the results, and survive restarts and rebalances.

#![expect(clippy::disallowed_types, reason = "the functions of a topology must be `Sync`")]

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard, PoisonError};

use serde::{Deserialize, Serialize};

use crate::checkpoint::Checkpoint;
use crate::{DropReason, Error, Result};

/// The records that some tasks have dropped since the application's first start.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deviations {
    /// By operator and reason.
    pub dropped: BTreeMap<String, BTreeMap<DropReason, u64>>,
    /// Members of version 0.1.6 cannot read a checkpoint without this field. What they have counted in it is ignored.
    #[serde(skip_deserializing)]
    altered: BTreeMap<String, u64>,
}

/// For SQL, whose functions have no context: takes their counts and failures to the task that runs them. Each thread
/// needs its own.
#[derive(Default)]
pub struct Tally {
    /// Saves the lock after each record.
    is_used: AtomicBool,
    /// Whether a failure is pending.
    has_failed: AtomicBool,
    pending: Mutex<Pending>,
}

#[derive(Default)]
struct Pending {
    counts: Deviations,
    /// The first failure of the current record.
    failure: Option<Error>,
}

impl Deviations {
    /// Those of a whole application, from the metadata of all offsets of its group.
    pub fn of_offsets<'a>(metadata: impl IntoIterator<Item = &'a str>) -> Self {
        let mut total = Self::default();
        for checkpoint in metadata.into_iter().filter_map(Checkpoint::parse) {
            total.add(&checkpoint.deviations);
        }
        total
    }

    /// Whether no record was dropped.
    pub fn is_empty(&self) -> bool {
        self.dropped.is_empty()
    }

    /// The dropped records of all operators.
    pub fn dropped_by_reason(&self) -> BTreeMap<DropReason, u64> {
        let mut totals = BTreeMap::new();
        for counts in self.dropped.values() {
            combine(&mut totals, counts, u64::saturating_add);
        }
        totals
    }

    /// Adds those of other tasks.
    pub fn add(&mut self, other: &Self) {
        self.combine(other, u64::saturating_add);
    }

    /// Takes the higher of each two counts, which are about the same tasks.
    pub fn raise_to(&mut self, other: &Self) {
        self.combine(other, u64::max);
    }

    pub(crate) fn count_dropped(&mut self, operator: &str, reason: DropReason) {
        let count = self.dropped.entry(operator.to_owned()).or_default().entry(reason).or_default();
        *count = count.saturating_add(1);
    }

    fn combine(&mut self, other: &Self, operation: fn(u64, u64) -> u64) {
        for (operator, counts) in &other.dropped {
            combine(self.dropped.entry(operator.clone()).or_default(), counts, operation);
        }
    }
}

impl Tally {
    /// Counts a dropped record.
    pub fn count_dropped(&self, operator: &str, reason: DropReason) {
        self.pending().counts.count_dropped(operator, reason);
        self.is_used.store(true, Relaxed);
    }

    /// Lets the current record fail once its operators have returned.
    pub fn fail(&self, error: &dyn Display) {
        self.pending().failure.get_or_insert_with(|| Error::record(error));
        self.has_failed.store(true, Relaxed);
    }

    /// Returns the first failure since the last call.
    #[inline]
    pub(crate) fn take_failure(&self) -> Result<()> {
        if !self.has_failed.load(Relaxed) {
            return Ok(());
        }
        self.has_failed.store(false, Relaxed);
        self.pending().failure.take().map_or(Ok(()), Err)
    }

    /// Calls a function whose failures do not count.
    #[inline]
    pub(crate) fn ignoring_failures<T>(&self, compute: impl FnOnce() -> T) -> T {
        let had_failed = self.has_failed.load(Relaxed);
        let result = compute();
        if !had_failed {
            _ = self.take_failure();
        }
        result
    }

    /// Moves its counts to those of a task.
    #[inline]
    pub(crate) fn drain_into(&self, totals: &mut Deviations) {
        if self.is_used.load(Relaxed) {
            totals.add(&std::mem::take(&mut self.pending().counts));
            self.is_used.store(false, Relaxed);
        }
    }

    fn pending(&self) -> MutexGuard<'_, Pending> {
        self.pending.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn combine<K: Clone + Ord>(counts: &mut BTreeMap<K, u64>, others: &BTreeMap<K, u64>, operation: fn(u64, u64) -> u64) {
    for (key, other) in others {
        let count = counts.entry(key.clone()).or_default();
        *count = operation(*count, *other);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_counts_of_the_last_release_can_be_read_and_that_release_can_read_these() {
        let stored = r#"{"dropped":{"source":{"unreadable":2}},"altered":{"overflow":3}}"#;
        let counts: Deviations = serde_json::from_str(stored).unwrap();
        assert_eq!(serde_json::to_string(&counts).unwrap(), r#"{"dropped":{"source":{"unreadable":2}},"altered":{}}"#);
    }
}
