//! A member's partitions and its positions in them.

use std::collections::{BTreeMap, BTreeSet};

use crate::oracle::{GroupHistory, Place};

/// The partitions that a group member owns, and its positions in them.
#[derive(Debug, Default)]
pub struct Holding {
    owned: BTreeSet<Place>,
    /// Partitions whose committed offset has not been fetched yet.
    pub unknown: BTreeSet<Place>,
    /// Partitions without a valid committed offset, which are read from the start.
    pub lost: BTreeSet<Place>,
    processed: BTreeMap<Place, i64>,
    /// The offsets known to be committed.
    pub committed: BTreeMap<Place, i64>,
}

impl Holding {
    /// The owned partitions.
    pub fn owned(&self) -> &BTreeSet<Place> {
        &self.owned
    }

    /// Releases a partition.
    pub fn let_go(&mut self, place: Place) {
        self.owned.remove(&place);
        self.unknown.remove(&place);
        self.lost.remove(&place);
        self.processed.remove(&place);
        self.committed.remove(&place);
    }

    /// Takes over partitions whose offsets are not known yet.
    pub fn take_over(&mut self, places: &BTreeSet<Place>) {
        self.owned.extend(places);
        self.unknown.extend(places);
    }

    /// Sets or resets the position in a partition; returns the previous one.
    pub fn begin(&mut self, place: Place, offset: i64) -> i64 {
        self.lost.remove(&place);
        self.processed.insert(place, offset).unwrap_or(0)
    }

    /// Marks all records up to these positions as processed.
    pub fn process(&mut self, positions: &BTreeMap<Place, i64>, group: &mut GroupHistory) {
        for (place, position) in positions {
            let processed = self.processed.get_mut(place).expect("a partition is initialised before it is read");
            group.delivered(*place, *processed, *position);
            *processed = *position;
        }
    }

    /// The processed positions that are not known to be committed.
    pub fn uncommitted(&self) -> Vec<(Place, i64)> {
        let processed = self.processed.iter().map(|(place, offset)| (*place, *offset));
        processed.filter(|(place, offset)| self.committed.get(place) != Some(offset)).collect()
    }
}
