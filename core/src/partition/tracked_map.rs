//! A map of replicas that knows which of them may have changed. Every mutable access counts as a change.
//!
//! The simulator checks only those after a turn. Nothing is recorded for it before the first
//! [`TrackedMap::forget_changes`]. Idle readers ask about single entries, with [`TrackedMap::report_next_access`].

use std::ops::Deref;

use super::partition_map::PartitionMap;
use crate::ids::PartitionId;

/// The changes that are listed. Beyond that, all entries count as changed.
const CHANGES_MAX: usize = 16;

/// Which replicas of a shard to inspect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// All of them.
    All,
    /// At least those that have changed since [`Partitions::forget_changes`](super::Partitions::forget_changes).
    Changed,
}

/// A map by partition that records which entries were accessed mutably, and so may have changed.
pub(super) struct TrackedMap<V> {
    entries: PartitionMap<V>,
    changes: Changes,
    accessed: Vec<PartitionId>,
}

/// An entry of a [`TrackedMap`].
pub(super) trait Tracked {
    /// Whether its next access is reported. The entry holds the flag, so that an access needs only one lookup.
    fn is_reported(&mut self) -> &mut bool;
}

#[derive(Default)]
struct Changes {
    /// Sorted, and possibly with partitions that have been removed since.
    listed: Vec<PartitionId>,
    is_complete: bool,
}

impl<V: Tracked> TrackedMap<V> {
    pub(super) fn new() -> Self {
        Self { entries: PartitionMap::new(), changes: Changes::default(), accessed: Vec::new() }
    }

    pub(super) fn get_mut(&mut self, id: &PartitionId) -> Option<&mut V> {
        let value = self.entries.get_mut(id)?;
        self.changes.record(*id);
        if std::mem::take(value.is_reported()) {
            self.accessed.push(*id);
        }
        Some(value)
    }

    pub(super) fn insert(&mut self, id: PartitionId, value: V) {
        self.changes.record(id);
        self.entries.insert(id, value);
    }

    pub(super) fn remove(&mut self, id: &PartitionId) -> Option<V> {
        self.get_mut(id)?;
        self.entries.remove(id)
    }

    /// Makes [`Self::take_accessed`] return an entry once it has been accessed mutably, or removed.
    pub(super) fn report_next_access(&mut self, id: PartitionId) {
        if let Some(value) = self.entries.get_mut(&id) {
            *value.is_reported() = true;
        }
    }

    pub(super) fn take_accessed(&mut self) -> Vec<PartitionId> {
        std::mem::take(&mut self.accessed)
    }

    /// The entries in a scope, in order.
    pub(super) fn within(&self, scope: Scope) -> impl Iterator<Item = (&PartitionId, &V)> {
        let mut all = (scope == Scope::All || !self.changes.is_complete).then(|| self.entries.iter());
        let mut listed = self.changes.listed.iter();
        std::iter::from_fn(move || match &mut all {
            Some(all) => all.next(),
            None => listed.find_map(|id| Some((id, self.entries.get(id)?))),
        })
    }

    /// Whether any entry may have changed.
    pub(super) fn has_changes(&self) -> bool {
        !self.changes.is_complete || !self.changes.listed.is_empty()
    }

    /// Counts an entry as changed, because of something that is stored elsewhere.
    pub(super) fn mark_changed(&mut self, id: PartitionId) {
        self.changes.record(id);
    }

    /// Counts all entries as unchanged.
    pub(super) fn forget_changes(&mut self) {
        self.changes.listed.clear();
        self.changes.is_complete = true;
    }
}

impl<V> Deref for TrackedMap<V> {
    type Target = PartitionMap<V>;

    fn deref(&self) -> &Self::Target {
        &self.entries
    }
}

impl Changes {
    fn record(&mut self, id: PartitionId) {
        if self.is_complete
            && let Err(place) = self.listed.binary_search(&id)
        {
            self.listed.insert(place, id);
            self.is_complete = self.listed.len() < CHANGES_MAX;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::{PartitionIndex, TopicId};

    impl Tracked for bool {
        fn is_reported(&mut self) -> &mut bool {
            self
        }
    }

    fn id(index: i32) -> PartitionId {
        PartitionId { topic: TopicId(7), index: PartitionIndex(index) }
    }

    fn changed(map: &TrackedMap<bool>) -> Vec<i32> {
        map.within(Scope::Changed).map(|(id, _)| id.index.0).collect()
    }

    #[test]
    fn every_mutable_access_is_a_change() {
        let mut map = TrackedMap::new();
        for index in 0..4 {
            map.insert(id(index), false);
        }
        assert_eq!(changed(&map), [0, 1, 2, 3]);

        map.forget_changes();
        assert!(!map.has_changes());
        map.insert(id(5), false);
        for index in [2, 0, 2, 1] {
            map.get_mut(&id(index));
        }
        map.remove(&id(1));
        assert_eq!(changed(&map), [0, 2, 5]);
        assert_eq!(map.within(Scope::All).count(), 4);
    }

    #[test]
    fn no_change_is_lost_beyond_the_limit() {
        let mut map = TrackedMap::new();
        map.forget_changes();
        for index in 0..100 {
            map.insert(id(index), false);
        }
        assert_eq!(changed(&map).len(), 100);
        assert_eq!(map.changes.listed.len(), CHANGES_MAX);
    }
}
