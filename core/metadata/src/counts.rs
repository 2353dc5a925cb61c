//! A multiset that is cheap to clone, for the totals that are kept beside replicated state.

use std::borrow::Borrow;

use rpds::RedBlackTreeMapSync as Map;

/// How often each key occurs. No count is zero, so the order of changes does not affect equality.
#[derive(Clone, Debug, PartialEq)]
pub struct Counts<K: Ord>(Map<K, usize>);

impl<K: Ord + Clone> Counts<K> {
    /// Adds one occurrence of a key, or removes one.
    ///
    /// # Panics
    /// If there is none to remove.
    pub fn set(&mut self, key: K, is_added: bool) {
        let before = self.get(&key);
        match if is_added { before + 1 } else { before.checked_sub(1).expect("what is removed was added") } {
            0 => drop(self.0.remove_mut(&key)),
            count => self.0.insert_mut(key, count),
        }
    }

    /// How often a key occurs.
    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> usize
    where
        K: Borrow<Q>,
    {
        self.0.get(key).copied().unwrap_or(0)
    }

    /// The keys that occur, in order, with their counts.
    pub fn iter(&self) -> impl Iterator<Item = (&K, usize)> {
        self.0.iter().map(|(key, count)| (key, *count))
    }
}

impl<K: Ord> Default for Counts<K> {
    fn default() -> Self {
        Self(Map::new_sync())
    }
}
