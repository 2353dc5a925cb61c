//! The entries of the processing log that wait for the brokers.

use std::collections::BTreeMap;

use highwater_fair_pool::{FairPool, Holder, Share};
use highwater_sql_engine::{LogEntry, Owner};

const ENTRIES_MAX: usize = 1000;

/// A bounded queue with a share for each owner. What does not fit is counted by query, and becomes one entry for each.
pub(super) struct LogQueue {
    shares: FairPool,
    entries: Vec<(LogEntry, Share)>,
    omitted: BTreeMap<(String, Option<Owner>), u64>,
}

impl LogQueue {
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub fn extend(&mut self, entries: Vec<LogEntry>) {
        for entry in entries {
            let holder = match &entry.owner {
                Some(owner) => Holder { principal: owner.principal(), is_administrator: false },
                None => Holder::anonymous(),
            };
            match self.shares.try_take(&holder, 1) {
                Some(share) => self.entries.push((entry, share)),
                None => *self.omitted.entry((entry.query, entry.owner)).or_default() += 1,
            }
        }
    }

    pub fn take(&mut self) -> Vec<LogEntry> {
        let mut entries: Vec<_> = self.entries.drain(..).map(|(entry, _)| entry).collect();
        for ((query, owner), count) in std::mem::take(&mut self.omitted) {
            entries.push(LogEntry::omitted(&query, count).owned_by(owner.as_ref()));
        }
        entries
    }
}

impl Default for LogQueue {
    fn default() -> Self {
        Self { shares: FairPool::new(ENTRIES_MAX), entries: Vec::new(), omitted: BTreeMap::new() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_beyond_the_limit_are_summed_up_once() {
        let mut queue = LogQueue::default();
        queue.extend(vec![LogEntry::failure("Q", "bad"); ENTRIES_MAX + 5]);

        assert_eq!(queue.take()[ENTRIES_MAX].message, "5 further errors are not listed");
        assert!(queue.take().is_empty());
    }

    #[test]
    fn a_full_queue_still_takes_the_entries_of_another_owner() {
        let alice = Owner { name: "alice".to_owned(), is_first_administrator: false };
        let mut queue = LogQueue::default();
        queue.extend(vec![LogEntry::failure("Q", "bad"); 2 * ENTRIES_MAX]);
        queue.extend(vec![LogEntry::failure("R", "hers").owned_by(Some(&alice))]);

        assert_eq!(queue.take()[ENTRIES_MAX].message, "hers");
    }
}
