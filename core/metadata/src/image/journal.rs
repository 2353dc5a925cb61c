//! What the latest records have touched, so that two images can be compared without visiting the rest.
//!
//! The journal is a list that each image shares with its predecessors. It starts over when it is full, so one in
//! [`IMAGE_JOURNAL_ENTRIES_MAX`] changes costs a comparison of all topics.

use std::fmt;

use highwater_base::ids::{PartitionId, TopicId};
use highwater_base::limits::IMAGE_JOURNAL_ENTRIES_MAX;
use rpds::ListSync;

/// The topics and partitions that records have touched, the newest first. Never empty.
#[derive(Clone)]
pub(super) struct Journal(ListSync<Touched>);

/// An entry of the journal.
#[derive(Clone, Copy)]
pub(super) enum Touched {
    /// Anything may have changed. Always the oldest entry.
    Everything,
    /// A topic was created or removed, or its configuration or keys have changed.
    Topic(TopicId),
    /// A partition was created or has changed.
    Partition(PartitionId),
}

impl Journal {
    /// A journal that continues no other.
    pub(super) fn new() -> Self {
        Self(ListSync::new_sync().push_front(Touched::Everything))
    }

    pub(super) fn push(&mut self, touched: Touched) {
        if self.0.len() < IMAGE_JOURNAL_ENTRIES_MAX {
            self.0.push_front_mut(touched);
        } else {
            *self = Self::new();
        }
    }

    /// What was touched since `before`. That is everything, unless this journal continues that one.
    pub(super) fn since(&self, before: &Self) -> Vec<Touched> {
        let mut entries = self.0.iter();
        let newer: Vec<_> = entries.by_ref().take(self.0.len().saturating_sub(before.0.len())).copied().collect();
        let is_continued = entries.next().zip(before.0.first()).is_some_and(|(ours, its)| std::ptr::eq(ours, its));
        if is_continued { newer } else { vec![Touched::Everything] }
    }
}

/// Images with the same content are equal, however they were built.
impl PartialEq for Journal {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl fmt::Debug for Journal {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Journal").finish_non_exhaustive()
    }
}
