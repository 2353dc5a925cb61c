//! Keeps what was built from a schema, so that a record costs neither a request nor a parse.

use std::hash::Hash;

use lru::LruCache;

use super::{Closure, RegistryClient, RegistryError, Transport};
use crate::SchemaError;
use crate::framing::SchemaRef;

/// The least that an entry counts, so that the size limits the number of entries too.
const ENTRY_BYTES_MIN: usize = 4096;

/// Parsed schemas or codecs, by id and subject unless another key is named. An id never changes its schema, so
/// entries do not expire. The least recently used ones are evicted.
#[derive(Debug)]
pub struct SchemaCache<V, K: Hash + Eq = (SchemaRef, String)> {
    entries: LruCache<K, Entry<V>>,
    bytes: usize,
    bytes_max: usize,
}

#[derive(Debug)]
struct Entry<V> {
    value: V,
    bytes: usize,
}

impl<V, K: Hash + Eq> SchemaCache<V, K> {
    /// A cache for schemas with at most `bytes_max` of text in all. It always keeps the latest one.
    pub fn new(bytes_max: usize) -> Self {
        Self { entries: LruCache::unbounded(), bytes: 0, bytes_max }
    }

    /// The value for a key. If it is missing, `build` gives it with the size of its text. Errors are not cached.
    pub fn get_or_build<E>(&mut self, key: K, build: impl FnOnce(&K) -> Result<(V, usize), E>) -> Result<&mut V, E> {
        if self.entries.contains(&key) {
            return Ok(&mut self.entries.get_mut(&key).expect("the key is present").value);
        }

        let (value, text_bytes) = build(&key)?;
        let bytes = text_bytes.max(ENTRY_BYTES_MIN);
        self.bytes += bytes;
        while self.bytes > self.bytes_max
            && let Some((_, evicted)) = self.entries.pop_lru()
        {
            self.bytes -= evicted.bytes;
        }
        Ok(&mut self.entries.get_or_insert_mut(key, || Entry { value, bytes }).value)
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
