//! Keeps what was built from a schema, so that a record costs neither a request nor a parse.

use std::collections::BTreeMap;

use super::{Closure, RegistryClient, RegistryError, Transport};
use crate::SchemaError;
use crate::framing::SchemaRef;

/// The least that an entry counts, so that the size limits the number of entries too.
const ENTRY_BYTES_MIN: usize = 4096;

/// Parsed schemas or codecs by id. An id never changes its schema, so entries do not expire. The least recently used
/// ones are evicted.
#[derive(Debug)]
pub struct SchemaCache<V> {
    entries: BTreeMap<SchemaRef, Entry<V>>,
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

impl<V> SchemaCache<V> {
    /// A cache for schemas with at most `bytes_max` of text in all. It always keeps the latest one.
    pub fn new(bytes_max: usize) -> Self {
        Self { entries: BTreeMap::new(), bytes: 0, bytes_max, uses: 0 }
    }

    /// The value for a schema. If it is missing, the schema is fetched and passed to `build`. Errors are not cached.
    pub fn get(
        &mut self,
        client: &RegistryClient<impl Transport>,
        schema: SchemaRef,
        build: impl FnOnce(&Closure) -> Result<V, SchemaError>,
    ) -> Result<&mut V, RegistryError> {
        if !self.entries.contains_key(&schema) {
            let closure = client.resolve(client.schema(schema)?)?;
            let entry = Entry { value: build(&closure)?, bytes: closure.bytes().max(ENTRY_BYTES_MIN), last_use: 0 };
            self.bytes += entry.bytes;
            self.evict();
            self.entries.insert(schema, entry);
        }
        self.uses += 1;
        let entry = self.entries.get_mut(&schema).expect("a missing entry has been inserted");
        entry.last_use = self.uses;
        Ok(&mut entry.value)
    }

    fn evict(&mut self) {
        while self.bytes > self.bytes_max
            && let Some((&schema, entry)) = self.entries.iter().min_by_key(|(_, entry)| entry.last_use)
        {
            self.bytes -= entry.bytes;
            self.entries.remove(&schema);
        }
    }
}
