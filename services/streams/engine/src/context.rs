//! What an operator works with while it handles a record.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use highwater_base::ids::PartitionIndex;
use highwater_base::time::WallMs;
use highwater_client_machine::{OutgoingRecord, partition_of_key};
use highwater_serdes::{Data, Json, Topic};
use highwater_wire::records::Record as Fetched;
use serde::{Deserialize, Serialize};

use crate::error::fail;
use crate::layout::Layout;
use crate::progress::Authors;
use crate::state::{Blob, State};
use crate::topology::{Graph, Handler, NodeId, StoreId, TopicId};
use crate::{Result, Settings};

/// The end of the year 9999. No timestamp or duration is greater, so their sums cannot overflow.
pub(crate) const TIME_MAX: i64 = 253_402_300_799_999;
/// The most entries that an operator closes in one step. The rest waits for later steps, with commits in between.
pub(crate) const CLOSE_MAX: usize = 1000;
/// Outgoing keys and values are cut from buffers of this size.
const ARENA_BYTES: usize = 64 << 10;
/// How much of a dropped record's key and value is reported.
const DROPPED_BYTES_MAX: usize = 1024;

pub(crate) type Headers = Vec<(String, Option<Bytes>)>;

/// A key and a value at a time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record<K, V> {
    /// The key.
    pub key: K,
    /// The value.
    pub value: V,
    /// Milliseconds since the Unix epoch.
    pub timestamp: i64,
}

/// Why a record has no effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum DropReason {
    /// One of its windows has closed, or it is older than a store's history.
    Late,
    /// The operator needs a key.
    NullKey,
    /// The operator needs a value.
    NullValue,
    /// It cannot be read, and was skipped.
    Unreadable,
    /// An operator has failed on it, and it was skipped.
    Failed,
}

/// An input record that an operator has dropped. See [`Builder::dropped`](crate::Builder::dropped).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Dropped {
    /// The operator, as the topology prints it.
    pub operator: String,
    /// The reason.
    pub reason: DropReason,
    /// The record's topic, which may be an internal one.
    pub topic: String,
    /// Its partition.
    pub partition: i32,
    /// Its offset.
    pub offset: i64,
    /// The first KiB of its key, as text.
    pub key: Option<String>,
    /// The first KiB of its value, as text.
    pub value: Option<String>,
}

impl Json for Dropped {}

/// What is the same for all tasks of a thread.
#[derive(Clone, Copy)]
pub(crate) struct Shared<'a> {
    pub graph: &'a Graph,
    pub layout: &'a Layout,
    pub settings: &'a Settings,
    pub globals: Option<&'a State>,
}

/// What tasks have produced.
#[derive(Default)]
pub(crate) struct Output {
    pub records: Vec<OutgoingRecord>,
    /// Roughly the memory of `records`.
    pub bytes: usize,
    /// The lanes of those `records` that go to a channel.
    pub authors: Authors,
    /// The indexes of the current step's `records` that a join has emitted after later ones.
    pub overtaken: Vec<Range<usize>>,
    pub processed: u64,
    pub dropped: BTreeMap<(NodeId, DropReason), u64>,
    /// The error of the last record that was skipped.
    pub skipped: Option<String>,
    scratch: Vec<u8>,
    arena: BytesMut,
}

pub(crate) struct Context<'a> {
    pub shared: Shared<'a>,
    pub state: &'a mut State,
    pub out: &'a mut Output,
    pub partition: i32,
    pub stream_time: i64,
    /// The input record, if there is one.
    pub origin: Option<(TopicId, &'a Fetched)>,
    pub headers: Headers,
    /// Set by an operator that has more to close.
    pub has_backlog: bool,
}

impl<K, V> Record<K, V> {
    /// A record.
    pub fn new(key: K, value: V, timestamp: i64) -> Self {
        Self { key, value, timestamp }
    }
}

impl Output {
    pub fn push(&mut self, record: OutgoingRecord) {
        self.bytes += size_of::<OutgoingRecord>() + payload_bytes(&record);
        self.records.push(record);
    }

    pub fn take(&mut self) -> Vec<OutgoingRecord> {
        self.bytes = 0;
        self.authors = Authors::default();
        self.overtaken.clear();
        std::mem::take(&mut self.records)
    }

    pub fn copy(&mut self, parts: &[&[u8]]) -> Bytes {
        let len = parts.iter().map(|part| part.len()).sum::<usize>();
        if self.arena.capacity() < len {
            self.arena = BytesMut::with_capacity(len.max(ARENA_BYTES));
        }
        parts.iter().for_each(|part| self.arena.extend_from_slice(part));
        self.arena.split().freeze()
    }

    /// `write` returns false for null.
    fn write(&mut self, write: impl FnOnce(&mut Vec<u8>) -> Result<bool>) -> Result<Option<Bytes>> {
        let mut scratch = std::mem::take(&mut self.scratch);
        scratch.clear();
        let bytes = write(&mut scratch)?.then(|| self.copy(&[&scratch]));
        self.scratch = scratch;
        Ok(bytes)
    }
}

impl Context<'_> {
    /// Passes a record to each child of an operator.
    pub fn forward<K: Clone + 'static, V: Clone + 'static>(
        &mut self,
        from: NodeId,
        record: Record<K, V>,
    ) -> Result<()> {
        let graph = self.shared.graph;
        let Some((last, others)) = graph.nodes[from].children.split_last() else { return Ok(()) };
        others.iter().try_for_each(|child| self.send(*child, record.clone()))?;
        self.send(*last, record)
    }

    pub fn send<K: 'static, V: 'static>(&mut self, to: NodeId, record: Record<K, V>) -> Result<()> {
        let graph = self.shared.graph;
        let handler = graph.nodes[to].handler.downcast_ref::<Handler<K, V>>();
        handler.expect("the DSL connects only operators of equal types")(self, to, record)
    }

    /// Writes a record to a topic of the topology.
    pub fn emit<K: Data, V: Data>(&mut self, id: TopicId, topic: &Topic<K, V>, record: &Record<K, V>) -> Result<()> {
        let mut outgoing = self.outgoing(&self.shared.layout.names[id], topic, record)?;
        let count = self.shared.layout.partitions[id];
        let partition = outgoing.key.as_ref().map_or(self.partition % count, |key| {
            let ignored = if topic.has_key_serde() { 0 } else { K::UNPARTITIONED_BYTES };
            partition_of_key(&key[..key.len().saturating_sub(ignored)], count as usize) as i32
        });
        outgoing.partition = Some(PartitionIndex(partition));
        self.out.push(outgoing);
        Ok(())
    }

    /// A record for a topic, without its partition.
    pub fn outgoing<K: Data, V: Data>(
        &mut self,
        name: &Arc<str>,
        topic: &Topic<K, V>,
        record: &Record<K, V>,
    ) -> Result<OutgoingRecord> {
        let outgoing = OutgoingRecord {
            topic: Arc::clone(name),
            partition: None,
            timestamp: Some(WallMs(record.timestamp)),
            key: self.out.write(|out| Ok(topic.encode_key(&record.key, out)?))?,
            value: self.out.write(|out| Ok(topic.encode_value(&record.value, out)?))?,
            headers: self.headers.clone(),
        };
        self.check_size(payload_bytes(&outgoing), name).map(|()| outgoing)
    }

    /// Counts the input record as dropped, and reports it if the topology asks for that.
    pub fn drop_record(&mut self, node: NodeId, reason: DropReason) -> Result<()> {
        *self.out.dropped.entry((node, reason)).or_default() += 1;
        let Shared { graph, layout, .. } = self.shared;
        // A report that is dropped is not reported again.
        let Some((reports, (topic, record))) = graph.dropped.zip(self.origin).filter(|(to, (from, _))| to != from)
        else {
            return Ok(());
        };
        let text = |bytes: &Bytes| String::from_utf8_lossy(&bytes[..bytes.len().min(DROPPED_BYTES_MAX)]).into_owned();
        let dropped = Dropped {
            operator: graph.nodes[node].name.clone(),
            reason,
            topic: layout.names[topic].to_string(),
            partition: self.partition,
            offset: record.offset,
            key: record.key.as_ref().map(text),
            value: record.value.as_ref().map(text),
        };
        self.emit(reports, &Topic::new(""), &Record::new((), dropped, self.stream_time.max(0)))
    }

    /// Drops a record whose key or value is null, and returns whether it has.
    pub fn drops_null(&mut self, node: NodeId, is_key_null: bool, is_value_null: bool) -> Result<bool> {
        let reason = if is_key_null { DropReason::NullKey } else { DropReason::NullValue };
        if is_key_null || is_value_null { self.drop_record(node, reason).map(|()| true) } else { Ok(false) }
    }

    /// The bytes of a key or a value that is not null.
    pub fn bytes<T: Data>(&mut self, data: &T) -> Result<Blob> {
        self.prefixed(&[], data)
    }

    /// A store's value: the timestamp, and then the bytes of `data`.
    pub fn stamped<T: Data>(&mut self, data: &T, timestamp: i64) -> Result<Blob> {
        self.prefixed(&timestamp.to_be_bytes(), data)
    }

    /// Reads a store's value and its timestamp.
    pub fn unstamp<T: Data>(&self, store: StoreId, stamped: &[u8]) -> Result<(T, i64)> {
        let (timestamp, bytes) = crate::state::split_stamp(stamped);
        Ok((self.stored(store, bytes)?, timestamp))
    }

    /// Reads what was written to a store. Skipping the record would not help if that fails.
    pub fn stored<T: Data>(&self, store: StoreId, bytes: &[u8]) -> Result<T> {
        T::decode(bytes).or_else(|error| {
            let (name, ty) = (&self.shared.graph.stores[store].name, std::any::type_name::<T>());
            fail!(State, "store {name} has an entry that is no {ty}: {error}")
        })
    }

    pub fn get<T: Data>(&self, store: StoreId, key: &[u8]) -> Result<Option<(T, i64)>> {
        self.state.get(store, key)?.map(|stamped| self.unstamp(store, &stamped)).transpose()
    }

    /// Sets an entry. `None` and null delete it.
    pub fn put<T: Data>(&mut self, store: StoreId, key: Blob, value: Option<&T>, timestamp: i64) -> Result<()> {
        let value = value.filter(|it| !it.is_null()).map(|value| self.stamped(value, timestamp)).transpose()?;
        self.check_size(key.len() + value.as_ref().map_or(0, Blob::len), &self.shared.graph.stores[store].name)?;
        self.state.put(store, key, value)
    }

    fn prefixed<T: Data>(&mut self, prefix: &[u8], data: &T) -> Result<Blob> {
        let scratch = &mut self.out.scratch;
        scratch.clear();
        scratch.extend_from_slice(prefix);
        data.encode(scratch)?;
        Ok(Blob::from_slice(scratch))
    }

    fn check_size(&self, bytes: usize, target: &str) -> Result<()> {
        if bytes > self.shared.settings.record_bytes_max {
            fail!(Record, "a record of {bytes} bytes for {target} exceeds max.record.bytes");
        }
        Ok(())
    }
}

fn payload_bytes(record: &OutgoingRecord) -> usize {
    let len = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
    len(&record.key) + len(&record.value) + record.headers.iter().map(|(name, it)| name.len() + len(it)).sum::<usize>()
}
