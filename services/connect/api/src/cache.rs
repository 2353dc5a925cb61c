//! Work that is done once for each schema.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::convert::Infallible;
use std::sync::{Arc, Weak};

use crate::model::Schema;
use crate::{Error, Result};

/// The most entries of a cache. A task that captures a database sees one schema for each table.
const ENTRIES_MAX: usize = 4096;

/// Values that depend on a schema and on a variant `K`, found by the address of the schema's `Arc`.
#[derive(Debug)]
pub struct SchemaCache<V, K = ()> {
    /// The weak reference keeps the address from being reused, and lets the schema itself be freed.
    entries: BTreeMap<(usize, K), (Weak<Schema>, V)>,
}

impl<V> SchemaCache<V> {
    /// The value for `schema`, which `derive` computes the first time.
    ///
    /// # Errors
    /// That of `derive`, which is not cached.
    pub fn get(&mut self, schema: &Arc<Schema>, derive: impl FnOnce() -> Result<V>) -> Result<&V> {
        self.variant(schema, (), |()| derive())
    }

    /// Like [`get`](Self::get), for a `derive` that cannot fail.
    pub fn entry(&mut self, schema: &Arc<Schema>, derive: impl FnOnce() -> V) -> &mut V {
        let Ok(value) = self.find_or_derive::<Infallible>(schema, (), |()| Ok(derive()));
        value
    }

    /// The value for `schema`, if it has one.
    pub fn peek(&self, schema: &Arc<Schema>) -> Option<&V> {
        self.entries.get(&(Arc::as_ptr(schema).addr(), ())).map(|(_, value)| value)
    }
}

impl<V, K: Ord> SchemaCache<V, K> {
    /// The value for `schema` and `variant`, which `derive` computes the first time.
    ///
    /// # Errors
    /// That of `derive`, which is not cached.
    pub fn variant(&mut self, schema: &Arc<Schema>, variant: K, derive: impl FnOnce(&K) -> Result<V>) -> Result<&V> {
        Ok(self.find_or_derive::<Error>(schema, variant, derive)?)
    }

    fn find_or_derive<E>(
        &mut self,
        schema: &Arc<Schema>,
        variant: K,
        derive: impl FnOnce(&K) -> std::result::Result<V, E>,
    ) -> std::result::Result<&mut V, E> {
        let key = (Arc::as_ptr(schema).addr(), variant);
        if self.entries.len() >= ENTRIES_MAX && !self.entries.contains_key(&key) {
            self.evict();
        }

        let (_, value) = match self.entries.entry(key) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => {
                let derived = derive(&entry.key().1)?;
                entry.insert((Arc::downgrade(schema), derived))
            }
        };
        Ok(value)
    }

    /// Frees at least a quarter of the entries, so that the cost for each insertion is constant.
    fn evict(&mut self) {
        self.entries.retain(|_, (schema, _)| schema.strong_count() > 0);
        while self.entries.len() > ENTRIES_MAX / 4 * 3 {
            self.entries.pop_first();
        }
    }
}

impl<V, K> Default for SchemaCache<V, K> {
    fn default() -> Self {
        Self { entries: BTreeMap::new() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::Kind;

    #[test]
    fn schemas_that_are_gone_are_evicted_first_and_never_mistaken_for_new_ones() {
        let mut cache = SchemaCache::default();
        let kept = Arc::new(Schema::new(Kind::Int8));
        cache.get(&kept, || Ok(0)).unwrap();
        for number in 1..3 * ENTRIES_MAX {
            assert_eq!(cache.get(&Arc::new(Schema::new(Kind::Int8)), || Ok(number)), Ok(&number));
            assert!(cache.entries.len() <= ENTRIES_MAX);
        }
        assert_eq!(cache.peek(&kept), Some(&0));
        assert_eq!(*cache.entry(&kept, || 1), 0);
    }

    #[test]
    fn the_variants_of_a_live_schema_are_bounded() {
        let mut cache = SchemaCache::default();
        let schema = Arc::new(Schema::new(Kind::Int8));
        for number in 0..2 * ENTRIES_MAX {
            assert_eq!(cache.variant(&schema, number, |number| Ok(*number)), Ok(&number));
            assert!(cache.entries.len() <= ENTRIES_MAX);
        }
    }
}
