//! Gives things numbers, so that a history of millions of operations holds each name and value once.

use std::hash::{BuildHasher, Hash};

use hashbrown::hash_table::{Entry, HashTable};
use hashbrown::{DefaultHashBuilder, HashMap};

/// A table that numbers distinct items in the order of their first appearance.
#[derive(Clone, Debug)]
pub struct Interner<T> {
    items: Vec<T>,
    numbers: HashTable<u32>,
    hasher: DefaultHashBuilder,
}

impl<T> Default for Interner<T> {
    fn default() -> Self {
        let hasher = HashMap::<(), ()>::new().hasher().clone();
        Self { items: Vec::new(), numbers: HashTable::new(), hasher }
    }
}

impl<T: Hash> Interner<T> {
    /// The number of what `is_same` recognises, which must hash as `wanted` does.
    pub fn number<Q: Hash + ?Sized>(
        &mut self,
        wanted: &Q,
        is_same: impl Fn(&T) -> bool,
        make: impl FnOnce() -> T,
    ) -> u32 {
        let Self { items, numbers, hasher } = self;
        let hash = hasher.hash_one(wanted);
        let place = numbers.entry(
            hash,
            |number| is_same(&items[*number as usize]),
            |number| hasher.hash_one(&items[*number as usize]),
        );
        match place {
            Entry::Occupied(known) => *known.get(),
            Entry::Vacant(free) => {
                let number = u32::try_from(items.len()).expect("a history is rejected before it has so many names");
                free.insert(number);
                items.push(make());
                number
            }
        }
    }

    /// What has this number.
    pub fn item(&self, number: u32) -> &T {
        &self.items[number as usize]
    }

    /// How many things have one.
    pub fn len(&self) -> usize {
        self.items.len()
    }
}

impl Interner<Box<str>> {
    /// The number of a name.
    pub fn name(&mut self, name: &str) -> u32 {
        self.number(name, |known| **known == *name, || name.into())
    }
}
