//! What an operator works with while it handles a record.
//!
//! A *step* is a task's unit of work, such as one input record with all that it causes. Commits fall between steps.

mod failure;
mod late;
mod output;
mod pending;
mod sources;

use std::sync::Arc;

use bytes::Bytes;
use highwater_base::ids::PartitionIndex;
use highwater_base::time::WallMs;
use highwater_client_machine::{OutgoingRecord, PackedRecord, partition_of_key};
use highwater_serdes::{Data, Form, Topic, Writable};
use highwater_wire::records::{Record as Fetched, RecordParts};

pub(crate) use self::failure::catching;
pub use self::failure::{DropReason, Dropped};
pub use self::late::LetterFormat;
use self::output::parts_bytes;
pub(crate) use self::output::{Drops, Output, payload_bytes};
pub(crate) use self::pending::PendingLetter;
pub(crate) use self::sources::{SourceKey, SourcePlace, SourcePlaces, Traced};
use crate::error::fail;
use crate::layout::Layout;
use crate::state::{Blob, State};
use crate::topology::{Graph, Handler, NodeId, StoreId, TopicId};
use crate::{Policy, Result, Settings};

/// The end of the year 9999. No timestamp or duration is greater, so their sums cannot overflow.
pub(crate) const TIME_MAX: i64 = 253_402_300_799_999;
/// The most entries that an operator closes in one step. The rest waits for later steps, with commits in between.
pub(crate) const CLOSE_MAX: usize = 1000;
const NULL_VALUE: &str = "its value is null: give it one, or filter it out";

pub(crate) type Headers = Vec<(String, Option<Bytes>)>;

/// A key and a value at a time.
///
/// # Examples
/// ```
/// # use highwater_streams_engine::Record;
/// let order = Record::new("ann", 250, 1_000);
/// let discounted = Record { value: order.value - 50, ..order };
/// assert_eq!(discounted, Record::new("ann", 200, 1_000));
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record<K, V> {
    /// The key.
    pub key: K,
    /// The value.
    pub value: V,
    /// Milliseconds since the Unix epoch.
    pub timestamp: i64,
}

/// What is the same for all tasks of a thread.
#[derive(Clone, Copy)]
pub(crate) struct Shared<'a> {
    pub graph: &'a Graph,
    pub layout: &'a Layout,
    pub settings: &'a Settings,
    pub globals: Option<&'a State>,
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
    /// Set by an operator that has left expired entries for a later step.
    pub has_backlog: bool,
    /// Whether the input record has reached no operator that goes by its time.
    pub is_filtered: bool,
    /// The reason to count if the current error is skipped.
    pub failure: DropReason,
}

impl<K, V> Record<K, V> {
    /// A record.
    pub fn new(key: K, value: V, timestamp: i64) -> Self {
        Self { key, value, timestamp }
    }
}

impl Context<'_> {
    /// Passes a record to each child of an operator.
    #[inline]
    pub fn forward<K: Clone + 'static, V: Clone + 'static>(
        &mut self,
        from: NodeId,
        record: Record<K, V>,
    ) -> Result<()> {
        let graph = self.shared.graph;
        match graph.nodes[from].children[..] {
            [only] => self.send(only, record),
            ref children => self.send_to_all(children, record),
        }
    }

    #[inline]
    pub fn send<K: 'static, V: 'static>(&mut self, to: NodeId, record: Record<K, V>) -> Result<()> {
        let graph = self.shared.graph;
        self.is_filtered = self.is_filtered && !graph.nodes[to].takes_time();
        let handler = graph.nodes[to].handler.downcast_ref::<Handler<K, V>>();
        handler.expect("the DSL connects only operators of equal types")(self, to, record)
    }

    /// Writes a record to a topic of the topology.
    pub fn emit<K: Writable, V: Writable>(
        &mut self,
        id: TopicId,
        topic: &Topic<K, V>,
        record: &Record<K, V>,
    ) -> Result<()> {
        let layout = self.shared.layout;
        let count = layout.partitions[id];
        let own = self.partition;
        let ignored = if topic.has_key_serde() { 0 } else { K::UNPARTITIONED_SUFFIX };

        self.emit_to(&layout.names[id], topic, record, |key| match key {
            Some(key) => Some(partition_of_key(&key[..key.len().saturating_sub(ignored)], count as usize) as i32),
            None => Some(own % count),
        })
    }

    /// Writes a record to any topic. `partition` gets the key's bytes, and may leave the choice to the producer.
    pub fn emit_to<K: Writable, V: Writable>(
        &mut self,
        name: &Arc<str>,
        topic: &Topic<K, V>,
        record: &Record<K, V>,
        partition: impl FnOnce(Option<&[u8]>) -> Option<i32>,
    ) -> Result<()> {
        let mut key_bytes = std::mem::take(&mut self.out.key_scratch);
        let mut value_bytes = std::mem::take(&mut self.out.scratch);
        key_bytes.clear();
        value_bytes.clear();

        let key = topic
            .encode_key_in_form(&record.key, self.shared.settings.key_form(), &mut key_bytes)?
            .then_some(&key_bytes[..]);
        let value = topic.encode_value(&record.value, &mut value_bytes)?.then_some(&value_bytes[..]);
        self.emit_bytes(name, partition(key), Record::new(key, value, record.timestamp))?;

        self.out.key_scratch = key_bytes;
        self.out.scratch = value_bytes;
        Ok(())
    }

    /// Whether an aggregation cannot take a record, which then fails.
    #[inline]
    pub fn lacks_group(&mut self, node: NodeId, is_key_null: bool, is_value_null: bool) -> Result<bool> {
        if is_key_null {
            self.fail_for_null(node, DropReason::NullKey, "its group is null: give it a key, or filter it out")?;
        } else if is_value_null {
            self.fail_for_null(node, DropReason::NullValue, NULL_VALUE)?;
        }
        Ok(is_key_null || is_value_null)
    }

    /// Whether a join cannot take a record. One without a key has no partner, so it has no result unless its side is
    /// preserved. Any other fails if it has no value.
    #[inline]
    pub fn cannot_join(&mut self, node: NodeId, has_no_result: bool, is_value_null: bool) -> Result<bool> {
        if has_no_result {
            self.drop_record(node, DropReason::NullKey)?;
        } else if is_value_null {
            self.fail_for_null(node, DropReason::NullValue, NULL_VALUE)?;
        }
        Ok(has_no_result || is_value_null)
    }

    /// Fails a table's record without a key. A deletion is only counted, since there is no such row.
    pub fn handle_keyless_row(&mut self, node: NodeId, is_deletion: bool) -> Result<()> {
        if is_deletion {
            return self.drop_record(node, DropReason::NullKey);
        }
        self.fail_for_null(node, DropReason::NullKey, "a table's row has no key: give it one, or filter it out")
    }

    /// If failures are skipped, only this operator drops the record, as in Kafka Streams.
    #[cold]
    fn fail_for_null(&mut self, node: NodeId, reason: DropReason, message: &str) -> Result<()> {
        if self.shared.settings.on_failure == Policy::Skip {
            return self.drop_record(node, reason);
        }
        self.failure = reason;
        fail!(Record, "{message}")
    }

    /// The bytes of a key that is not null.
    pub fn bytes<T: Data>(&mut self, key: &T) -> Result<Blob> {
        self.prefixed(&[], key, self.shared.settings.key_form())
    }

    /// The bytes of a row that is hashed.
    pub fn canonical_bytes<T: Data>(&mut self, data: &T) -> Result<Blob> {
        self.prefixed(&[], data, Form::Key)
    }

    /// A store's value: the timestamp, and then the bytes of `data`.
    pub fn stamped<T: Data>(&mut self, data: &T, timestamp: i64) -> Result<Blob> {
        self.prefixed(&timestamp.to_be_bytes(), data, Form::Internal)
    }

    /// Reads a store's value and its timestamp.
    pub fn unstamp<T: Data>(&self, store: StoreId, stamped: &[u8]) -> Result<(T, i64)> {
        let (timestamp, bytes) = crate::state::split_stamp(stamped);
        Ok((self.stored(store, bytes)?, timestamp))
    }

    /// Reads what was written to a store. Skipping the record would not help if that fails.
    pub fn stored<T: Data>(&self, store: StoreId, bytes: &[u8]) -> Result<T> {
        T::decode_internal_form(bytes).or_else(|error| {
            let name = &self.shared.graph.stores[store].name;
            let ty = std::any::type_name::<T>();
            fail!(State, "store {name} has an entry that is no {ty}: {error}")
        })
    }

    pub fn get<T: Data>(&self, store: StoreId, key: &[u8]) -> Result<Option<(T, i64)>> {
        self.state.get(store, key)?.map(|stamped| self.unstamp(store, &stamped)).transpose()
    }

    /// Sets an entry. `None` and null delete it.
    pub fn put<T: Data>(&mut self, store: StoreId, key: Blob, value: Option<&T>, timestamp: i64) -> Result<()> {
        let value = value.filter(|value| !value.is_null()).map(|value| self.stamped(value, timestamp)).transpose()?;
        self.check_entry(store, key.len() + value.as_ref().map_or(0, Blob::len))?;
        self.state.put(store, key, value)
    }

    /// Fails for an entry that is too large for its changelog.
    pub fn check_entry(&mut self, store: StoreId, bytes: usize) -> Result<()> {
        let spec = &self.shared.graph.stores[store];
        self.check_size(bytes, &spec.name)?;

        let changelog = &self.shared.layout.names[spec.topic];
        if self.out.rejections.is_active() && self.out.rejections.is_too_large(changelog, bytes) {
            self.failure = DropReason::Rejected;
            fail!(Record, "an entry of {bytes} bytes exceeds max.message.bytes of topic {changelog}");
        }
        Ok(())
    }

    #[inline(never)]
    fn send_to_all<K: Clone + 'static, V: Clone + 'static>(
        &mut self,
        nodes: &[NodeId],
        record: Record<K, V>,
    ) -> Result<()> {
        let Some((last, others)) = nodes.split_last() else { return Ok(()) };
        for node in others {
            self.send(*node, record.clone())?;
        }
        self.send(*last, record)
    }

    fn emit_bytes(
        &mut self,
        topic: &Arc<str>,
        partition: Option<i32>,
        Record { key, value, timestamp }: Record<Option<&[u8]>, Option<&[u8]>>,
    ) -> Result<()> {
        let parts = RecordParts { key, value, headers: &self.headers };
        if let Err(error) = self.check_size(parts_bytes(parts), topic) {
            if self.shared.settings.skips_unwritable {
                self.failure = DropReason::Rejected;
            }
            return Err(error);
        }
        let record =
            PackedRecord { topic, partition: partition.map(PartitionIndex), timestamp: Some(WallMs(timestamp)), parts };

        if self.out.rejections.is_active() {
            let origin = self.origin.map(|(input, fetched)| (input, self.partition, fetched.offset));
            if let Some(why) = self.out.rejections.screen(&OutgoingRecord::from(record), origin) {
                self.failure = DropReason::Rejected;
                fail!(Record, "the brokers reject its result for topic {topic}: {why}");
            }
        }
        self.out.push_copy(record);
        Ok(())
    }

    fn prefixed<T: Data>(&mut self, prefix: &[u8], data: &T, form: Form) -> Result<Blob> {
        let scratch = &mut self.out.scratch;
        scratch.clear();
        scratch.extend_from_slice(prefix);
        data.encode_in_form(form, scratch)?;
        Ok(Blob::from_slice(scratch))
    }

    fn check_size(&self, bytes: usize, target: &str) -> Result<()> {
        if bytes > self.shared.settings.record_bytes_max {
            fail!(Record, "a record of {bytes} bytes for {target} exceeds max.record.bytes");
        }
        Ok(())
    }
}
