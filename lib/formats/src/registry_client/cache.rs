//! Keeps what was built from a schema, so that a record costs neither a request nor a parse.

use std::collections::BTreeMap;

use super::{Closure, RegistryClient, RegistryError, Transport};
use crate::SchemaError;
use crate::framing::SchemaRef;

/// The least that an entry counts, so that the size limits the number of entries too.
const ENTRY_BYTES_MIN: usize = 4096;

/// Parsed schemas or codecs, by id and subject unless another key is named. An id never changes its schema, so
/// entries do not expire. The least recently used ones are evicted.
#[derive(Debug)]
pub struct SchemaCache<V, K = (SchemaRef, String)> {
    entries: BTreeMap<K, Entry<V>>,
    bytes: usize,
    bytes_max: usize,
    uses: u64,
}

#[derive(Debug)]
struct Entry<V> {
    value: V,
    bytes: usize,
    last_use: u64,
}

impl<V, K: Ord> SchemaCache<V, K> {
    /// A cache for schemas with at most `bytes_max` of text in all. It always keeps the latest one.
    pub fn new(bytes_max: usize) -> Self {
        Self { entries: BTreeMap::new(), bytes: 0, bytes_max, uses: 0 }
    }

    /// The value for a key. If it is missing, `build` gives it with the size of its text. Errors are not cached.
    pub fn get_or_build<E>(&mut self, key: K, build: impl FnOnce(&K) -> Result<(V, usize), E>) -> Result<&mut V, E> {
        let mut built = None;
        if !self.entries.contains_key(&key) {
            let (value, bytes) = build(&key)?;
            let entry = built.insert(Entry { value, bytes: bytes.max(ENTRY_BYTES_MIN), last_use: 0 });
            self.bytes += entry.bytes;
            self.evict();
        }
        self.uses += 1;
        let entry = self.entries.entry(key).or_insert_with(|| built.expect("a missing entry has been built"));
        entry.last_use = self.uses;
        Ok(&mut entry.value)
    }

    fn evict(&mut self) {
        while self.bytes > self.bytes_max
            && let Some((last_use, bytes)) = self.entries.values().map(|entry| (entry.last_use, entry.bytes)).min()
        {
            self.bytes -= bytes;
            self.entries.retain(|_, entry| entry.last_use != last_use);
        }
    }
}

impl<V> SchemaCache<V> {
    /// The value for a schema. If it is missing, the schema is fetched and passed to `build`. Errors are not cached.
    pub fn get(
        &mut self,
        client: &RegistryClient<impl Transport>,
        schema: SchemaRef,
        subject: &str,
        build: impl FnOnce(&Closure) -> Result<V, SchemaError>,
    ) -> Result<&mut V, RegistryError> {
        self.get_or_build((schema, subject.to_owned()), |_| {
            let closure = client.closure(schema, subject)?;
            Ok((build(&closure)?, closure.bytes()))
        })
    }
}
