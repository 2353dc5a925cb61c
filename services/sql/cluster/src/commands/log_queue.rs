//! The entries of the processing log that wait for the brokers.

use std::collections::BTreeMap;

use highwater_sql_engine::LogEntry;

const ENTRIES_MAX: usize = 1000;

/// A bounded queue. What does not fit is counted by query, and becomes one entry for each.
#[derive(Default)]
pub(super) struct LogQueue {
    entries: Vec<LogEntry>,
    omitted: BTreeMap<String, u64>,
}

impl LogQueue {
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub fn extend(&mut self, entries: Vec<LogEntry>) {
        for entry in entries {
            if self.entries.len() < ENTRIES_MAX {
                self.entries.push(entry);
            } else {
                *self.omitted.entry(entry.query).or_default() += 1;
            }
        }
    }

    pub fn take(&mut self) -> Vec<LogEntry> {
        let Self { mut entries, omitted } = std::mem::take(self);
        entries.extend(omitted.iter().map(|(query, count)| LogEntry::omitted(query, *count)));
        entries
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
}
