//! An ordered map by partition that remembers its last lookup.
//!
//! A replicated write looks up its replica about 40 times. Among thousands of partitions, a search of a B-tree takes
//! up to 700 instructions, depending on the topic's random id, and the searches would add a fifth to the write's cost.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::ops::Index;

use crate::ids::PartitionId;

/// Iterates in the order of the ids, as a [`BTreeMap`] does. Repeating a lookup takes constant time.
pub(super) struct PartitionMap<V> {
    /// In no order. The values are boxed, so that growing the list does not copy them.
    entries: Vec<(PartitionId, Box<V>)>,
    /// The position of each entry in `entries`.
    positions: BTreeMap<PartitionId, usize>,
    /// Every insertion and removal clears it.
    last_lookup: Cell<Option<Lookup>>,
}

#[derive(Clone, Copy)]
struct Lookup {
    id: PartitionId,
    position: Option<usize>,
}

impl<V> PartitionMap<V> {
    pub(super) fn new() -> Self {
        Self { entries: Vec::new(), positions: BTreeMap::new(), last_lookup: Cell::new(None) }
    }

    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(super) fn contains_key(&self, id: &PartitionId) -> bool {
        self.position(id).is_some()
    }

    pub(super) fn get(&self, id: &PartitionId) -> Option<&V> {
        let position = self.position(id)?;
        Some(&self.entries[position].1)
    }

    pub(super) fn get_mut(&mut self, id: &PartitionId) -> Option<&mut V> {
        let position = self.position(id)?;
        Some(&mut self.entries[position].1)
    }

    pub(super) fn insert(&mut self, id: PartitionId, value: V) {
        if let Some(existing) = self.get_mut(&id) {
            *existing = value;
            return;
        }

        self.last_lookup.set(None);
        self.positions.insert(id, self.entries.len());
        self.entries.push((id, Box::new(value)));
    }

    pub(super) fn remove(&mut self, id: &PartitionId) -> Option<V> {
        let position = self.positions.remove(id)?;
        self.last_lookup.set(None);

        let (_, value) = self.entries.swap_remove(position);
        if let Some((moved, _)) = self.entries.get(position) {
            self.positions.insert(*moved, position);
        }
        Some(*value)
    }

    pub(super) fn iter(&self) -> impl ExactSizeIterator<Item = (&PartitionId, &V)> {
        self.positions.iter().map(|(id, &position)| (id, &*self.entries[position].1))
    }

    pub(super) fn keys(&self) -> impl ExactSizeIterator<Item = &PartitionId> {
        self.positions.keys()
    }

    pub(super) fn values(&self) -> impl ExactSizeIterator<Item = &V> {
        self.iter().map(|(_, value)| value)
    }

    fn position(&self, id: &PartitionId) -> Option<usize> {
        if let Some(last) = self.last_lookup.get()
            && last.id == *id
        {
            return last.position;
        }

        let position = self.positions.get(id).copied();
        self.last_lookup.set(Some(Lookup { id: *id, position }));
        position
    }
}

impl<V> Index<&PartitionId> for PartitionMap<V> {
    type Output = V;

    fn index(&self, id: &PartitionId) -> &V {
        self.get(id).expect("the partition is in the map")
    }
}

#[cfg(test)]
mod tests {
    use rand_chacha::ChaCha8Rng;
    use rand_chacha::rand_core::{Rng, SeedableRng};

    use super::*;
    use crate::ids::{PartitionIndex, TopicId};

    #[test]
    fn it_behaves_as_a_b_tree() {
        let mut random = ChaCha8Rng::seed_from_u64(1);
        let mut map = PartitionMap::new();
        let mut model = BTreeMap::new();

        for step in 0..10_000 {
            // With so few ids, a lookup often repeats across a change of the same entry or of another.
            let id = PartitionId { topic: TopicId((random.next_u32() % 5).into()), index: PartitionIndex(0) };
            match random.next_u32() % 4 {
                0 => {
                    map.insert(id, step);
                    model.insert(id, step);
                }
                1 => assert_eq!(map.remove(&id), model.remove(&id)),
                2 => assert_eq!(map.get_mut(&id), model.get_mut(&id)),
                _ => assert_eq!(map.get(&id), model.get(&id)),
            }

            assert_eq!(map.len(), model.len());
            assert!(map.iter().eq(&model));
        }
    }
}
