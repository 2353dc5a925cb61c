//! The changes of a share partition that the coordinator has not confirmed yet.
//!
//! They are sent in order, and sent again until they are confirmed. Applying a prefix twice is harmless.

use std::collections::VecDeque;

use highwater_wire::update_share_state::StateRange;

/// A place in a journal: the number of entries before it.
pub(super) type Mark = u64;

/// The state changes of a share partition that its group's coordinator has not confirmed yet.
#[derive(Debug, Default)]
pub(super) struct Journal {
    entries: VecDeque<Entry>,
    /// How many of the entries are in flight.
    sent: usize,
    confirmed: Mark,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Entry {
    /// A change that takes effect when it is confirmed. Its runs are [`Storing`](super::runs::State::Storing).
    Pending(StateRange),
    /// A change that has already taken effect in memory.
    Applied(StateRange),
    /// No change. Its confirmation shows that the state has not been reset.
    Probe,
}

impl Journal {
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// The mark after all entries so far.
    pub fn end(&self) -> Mark {
        self.confirmed + self.entries.len() as u64
    }

    pub fn is_confirmed(&self, mark: Mark) -> bool {
        mark <= self.confirmed
    }

    pub fn has_unsent(&self) -> bool {
        self.sent < self.entries.len()
    }

    /// Adds an entry, or merges it with the last one. Returns the mark after it.
    pub fn push(&mut self, entry: Entry) -> Mark {
        match (self.entries.range_mut(self.sent..).next_back(), entry) {
            (Some(_), Entry::Probe) => {}
            (Some(Entry::Pending(last)), Entry::Pending(next)) | (Some(Entry::Applied(last)), Entry::Applied(next))
                if last.is_continued_by(&next) =>
            {
                last.end = next.end;
            }
            (_, entry) => self.entries.push_back(entry),
        }
        self.end()
    }

    /// Marks the first entries as in flight, and returns their changes.
    pub fn send(&mut self, entries_max: usize) -> Vec<StateRange> {
        assert_eq!(self.sent, 0, "one request is in flight at a time");
        self.sent = self.entries.len().min(entries_max);
        let change = |entry: &Entry| match entry {
            Entry::Pending(change) | Entry::Applied(change) => Some(*change),
            Entry::Probe => None,
        };
        self.entries.range(..self.sent).filter_map(change).collect()
    }

    /// Removes the next of the entries in flight, which the coordinator has confirmed.
    pub fn take_confirmed(&mut self) -> Option<Entry> {
        self.sent = self.sent.checked_sub(1)?;
        self.confirmed += 1;
        self.entries.pop_front()
    }

    /// Has the entries in flight sent again.
    pub fn retry(&mut self) {
        self.sent = 0;
    }
}
