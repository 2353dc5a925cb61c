//! Reads of committed state, as bytes that can be carried to another instance.

use std::ops::ControlFlow;

use highwater_serdes::{Data, Form, SerdeError};
use serde::{Deserialize, Serialize};

use crate::context::TIME_MAX;
use crate::error::fail;
use crate::state::{Blob, Shape, Slot, State, join};
use crate::topology::{Graph, StoreId, TopicId, TopicRole};
use crate::{Error, ErrorKind, Result, Session, Topology, Windowed};

/// The most bytes of one partition's result.
const RESULT_BYTES_MAX: usize = 4 << 20;

/// A range of a store's keys.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Query {
    /// The store's name.
    pub store: String,
    /// The key that determines the partition. Without it, all partitions are read.
    pub key: Option<Vec<u8>>,
    is_timed: bool,
    from: Vec<u8>,
    end: Option<Vec<u8>>,
}

/// The stored keys and values that a [`Query`] has found.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Rows(Vec<(Vec<u8>, Vec<u8>)>);

#[expect(clippy::missing_errors_doc, reason = "each fails if a key has no encoding")]
impl Query {
    /// One key of a table.
    pub fn key<K: Data>(store: &str, key: &K) -> Result<Self> {
        let mut hashed = bytes(key)?;
        hashed.truncate(hashed.len().saturating_sub(K::UNPARTITIONED_BYTES));
        Ok(Self { key: Some(hashed), ..Self::range(store, Some(key), Some(key))? })
    }

    /// The keys from `first` to `last`, in the order of their bytes.
    pub fn range<K: Data>(store: &str, first: Option<&K>, last: Option<&K>) -> Result<Self> {
        let end = last.map(bytes).transpose()?.map(|last| join(&[&last, &[0]]).to_vec());
        let from = first.map(bytes).transpose()?.unwrap_or_default();
        Ok(Self { store: store.to_owned(), key: None, is_timed: false, from, end })
    }

    /// A key's windows that start, or sessions that end, from `first` to `last`.
    pub fn times<K: Data>(store: &str, key: &K, first: i64, last: i64) -> Result<Self> {
        let key = bytes(key)?;
        let at = |time: i64| Slot { key: &key, time: time.clamp(0, TIME_MAX + 2), extra: 0 }.key().to_vec();
        let from = at(first);
        let end = Some(at(last.saturating_add(1)));
        Ok(Self { store: store.to_owned(), key: Some(key), is_timed: true, from, end })
    }

    /// The same query for all partitions, if producers have decided where its key is. They may not hash it as Java does.
    #[doc(hidden)]
    pub fn in_all_partitions(&self, topology: &Topology) -> Option<Self> {
        let graph = &*topology.0;
        let store = self.store_in(graph).ok().filter(|_| self.key.is_some())?;
        let feeders = graph.feeders().swap_remove(store);
        let is_external = |topic: &TopicId| graph.topics[*topic].role == TopicRole::External;
        (!feeders.is_empty() && feeders.iter().all(is_external)).then(|| Self { key: None, ..self.clone() })
    }

    pub(crate) fn store_in(&self, graph: &Graph) -> Result<StoreId> {
        let declared = || (0..graph.stores.len()).take_while(|id| !graph.is_buffer(*id)).map(|id| &graph.stores[id]);
        let Some(store) = declared().position(|spec| spec.name == self.store) else {
            let names: Vec<_> = declared().map(|spec| spec.name.as_str()).collect();
            fail!(Config, "there is no store {}; the topology has [{}]", self.store, names.join(", "))
        };

        let spec = &graph.stores[store];
        if self.is_timed != matches!(spec.shape, Shape::Window | Shape::Session) || spec.signature == "versioned" {
            fail!(Config, "store {} ({}) cannot be read with this kind of query", self.store, spec.signature);
        }
        Ok(store)
    }

    pub(crate) fn run(&self, state: &State, store: StoreId) -> Result<Rows> {
        let mut rows = Vec::new();
        let mut bytes = 0;
        state.visit(store, (&self.from, self.end.as_deref()), true, |key, value| {
            if let Some(value) = value {
                bytes += key.len() + value.len() + size_of::<(Blob, Blob)>();
                rows.push((key.to_vec(), value.to_vec()));
            }
            if bytes > RESULT_BYTES_MAX { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;

        if bytes > RESULT_BYTES_MAX {
            fail!(Config, "the result from store {} exceeds 4 MiB in one partition: narrow the range", self.store);
        }
        Ok(Rows(rows))
    }
}

#[expect(clippy::missing_errors_doc, reason = "each fails if the store has other types")]
impl Rows {
    /// Whether the query has found nothing.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds the rows of another partition.
    pub fn merge(&mut self, other: Self) {
        self.0.extend(other.0);
        self.0.sort();
    }

    /// As the rows of a table.
    pub fn pairs<K: Data, V: Data>(&self) -> Result<Vec<(K, V)>> {
        self.0.iter().map(|(key, value)| Ok((decode(key)?, unstamp(value)?))).collect()
    }

    /// As windows.
    pub fn windows<K: Data, V: Data>(&self) -> Result<Vec<(Windowed<K>, V)>> {
        self.timed(|key, slot| Windowed { key, start: slot.time })
    }

    /// As sessions.
    pub fn sessions<K: Data, V: Data>(&self) -> Result<Vec<(Session<K>, V)>> {
        self.timed(|key, slot| Session { key, start: slot.extra, end: slot.time })
    }

    fn timed<K: Data, V: Data, W>(&self, window: impl Fn(K, Slot<'_>) -> W) -> Result<Vec<(W, V)>> {
        let row = |(key, value): &(Vec<u8>, Vec<u8>)| {
            if key.len() < Slot::KEY_BYTES_MIN {
                return Err(malformed());
            }
            let slot = Slot::of_key(key);
            Ok((window(decode(slot.key)?, slot), unstamp(value)?))
        };
        self.0.iter().map(row).collect()
    }
}

/// A key with the bytes that an application's stores have for it.
#[derive(Clone)]
pub struct StoredKey<K> {
    key: K,
    form: Form,
}

impl<K: Data> StoredKey<K> {
    /// The key for an application that has the keys of version 0.1.0, or not.
    pub fn new(key: &K, is_legacy: bool) -> Self {
        Self { key: key.clone(), form: if is_legacy { Form::LegacyKey } else { Form::Key } }
    }

    /// Whether that makes a difference, which is rare.
    pub fn depends_on_version(key: &K) -> bool {
        bytes(key).ok() != bytes(&Self::new(key, true)).ok()
    }
}

impl<K: Data> Data for StoredKey<K> {
    const UNPARTITIONED_BYTES: usize = K::UNPARTITIONED_BYTES;

    fn encode(&self, out: &mut Vec<u8>) -> std::result::Result<(), SerdeError> {
        self.key.encode_in_form(self.form, out)
    }

    fn decode(bytes: &[u8]) -> std::result::Result<Self, SerdeError> {
        Ok(Self { key: K::decode(bytes)?, form: Form::Key })
    }
}

fn bytes<K: Data>(key: &K) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    key.encode(&mut bytes)?;
    Ok(bytes)
}

fn unstamp<V: Data>(value: &[u8]) -> Result<V> {
    decode(value.get(size_of::<i64>()..).ok_or_else(malformed)?)
}

fn decode<T: Data>(bytes: &[u8]) -> Result<T> {
    T::decode_internal_form(bytes)
        .or_else(|error| fail!(Config, "the store has no {}: {error}", std::any::type_name::<T>()))
}

fn malformed() -> Error {
    Error::new(ErrorKind::Unavailable, "another instance has sent a malformed row")
}
