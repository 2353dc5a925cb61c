//! The typed interface that builds a topology.
//!
//! A stream's key is *changed* if its records may be in other partitions than their keys belong to. The next operator
//! with state then repartitions it, through a topic that has the state's name.

mod asynchronous;
mod captured;
mod closing;
mod coalesced;
mod combined;
mod elements;
mod foreign_key;
mod grouped;
mod groups;
mod placement;
mod processor;
mod sessions;
mod store_types;
mod stores;
mod stream;
mod stream_join;
mod table;
mod windows;

use std::any::Any;
use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use highwater_serdes::{Data, Topic};
use highwater_wire::records::Record as Fetched;

pub(crate) use self::asynchronous::{AsyncOperator, Queued};
pub use self::asynchronous::{Call, CallOutcome, Executor, RunningCall};
pub use self::captured::{CapturedChange, Repair, SourcePosition};
pub use self::combined::{Combined, Partial};
pub use self::elements::{CollectionId, ElementAggregate, Elements};
pub use self::grouped::{Either, Grouped, GroupedTable};
pub use self::groups::{Group, GroupOperator, RowChange};
pub use self::processor::{Processor, ProcessorContext, Schedule};
pub use self::sessions::{Session, SessionGrouped, Sessions};
pub use self::stores::{KeyValueStore, SessionStore, Store, VersionedStore, WindowStore};
pub use self::stream::Stream;
pub use self::stream_join::JoinWindow;
pub use self::table::{GlobalTable, Table};
pub use self::windows::{Calendar, WindowGrouped, Windowed, Windows};
use crate::context::{Context, TIME_MAX};
use crate::progress::Timing;
use crate::state::Shape;
use crate::topology::{Graph, Handler, Node, NodeId, Source, StoreId, StoreSpec, TopicId, TopicRole};
use crate::{Dropped, Error, ErrorKind, Record, Result, Topology};

/// Builds a [`Topology`]. Mistakes are reported by [`build`](Self::build).
///
/// # Examples
/// ```
/// # use highwater_streams_engine::Builder;
/// let builder = Builder::new();
/// let orders = builder.stream::<String, i64>("orders");
/// orders.group_by_key().count("counts").to("order-counts");
///
/// let topology = builder.build()?;
/// assert!(topology.to_string().contains("order-counts"));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Default)]
pub struct Builder(Rc<RefCell<Draft>>);

#[derive(Default)]
struct Draft {
    graph: Graph,
    mistakes: Vec<String>,
}

impl Builder {
    /// An empty topology.
    pub fn new() -> Self {
        Self::default()
    }

    /// The records of a topic. Use `Option` for keys or values that can be null, and `()` to ignore them.
    pub fn stream<K: Data, V: Data>(&self, topic: impl Into<Topic<K, V>>) -> Stream<K, V> {
        let topic = topic.into();
        self.source(self.external(topic.name()), topic, false)
    }

    /// The last value of each key of a topic, in a store with the topic's name. A null value deletes its key.
    pub fn table<K: Data, V: Data>(&self, topic: impl Into<Topic<K, V>>) -> Table<K, V> {
        let topic = topic.into();
        self.updates(topic.clone()).to_table(topic.name())
    }

    /// Like [`table`](Self::table), and keeps the values of the last `history` of stream time. A stream that joins it
    /// sees it as of each record's timestamp.
    ///
    /// # Examples
    /// ```
    /// # use std::time::Duration;
    /// # use highwater_streams_engine::{Builder, TestDriver};
    /// # let builder = Builder::new();
    /// let prices = builder.versioned_table::<String, i64>("prices", Duration::from_secs(3_600));
    /// let sales = builder.stream::<String, i64>("sales");
    /// sales.join_table("priced", &prices, |quantity, price| quantity * price).to("revenue");
    ///
    /// let mut driver = TestDriver::new(&builder.build()?)?;
    /// driver.pipe("prices", "tea", 250_i64, 1_000)?;
    /// driver.pipe("prices", "tea", 300_i64, 3_000)?;
    /// // This sale arrives late, and gets the price of its own time.
    /// driver.pipe("sales", "tea", 2_i64, 2_000)?;
    /// assert_eq!(driver.read::<String, i64>("revenue")?[0].value, 500);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn versioned_table<K: Data, V: Data>(&self, topic: impl Into<Topic<K, V>>, history: Duration) -> Table<K, V> {
        let topic = topic.into();
        table::versioned(&self.updates(topic.clone()), topic.name(), history)
    }

    /// A table of which every thread has all partitions, so that a stream can look up any key. It is loaded before
    /// processing starts, and has no order in time with other topics.
    pub fn global_table<K: Data, V: Data>(&self, topic: impl Into<Topic<K, V>>) -> GlobalTable<K, V> {
        let topic = topic.into();
        let (name, signature) = (topic.name().to_string(), "global".to_owned());
        let spec = StoreSpec { topic: self.external(&name), name, shape: Shape::Global, signature };
        GlobalTable { builder: self.clone(), store: self.add_store(spec), topic }
    }

    /// The input records that any operator drops or that are skipped, with the reasons. They pass through the topic
    /// `APPLICATION-dropped-repartition`, in the transaction that drops them.
    pub fn dropped(&self) -> Stream<(), Dropped> {
        let topic = self.internal("dropped-repartition".to_owned(), Some(1));
        self.0.borrow_mut().graph.dropped = Some(topic);
        self.source(topic, Topic::new(""), false)
    }

    /// Lets stream time follow the wall clock in a task that has had no record for `idle`, so that its windows close.
    /// Each advance is written to a topic, and a replay advances at the same places.
    ///
    /// # Examples
    /// ```
    /// # use std::time::Duration;
    /// # use highwater_streams_engine::{Builder, TestDriver, Windowed, Windows};
    /// # let builder = Builder::new();
    /// builder.advance_time_when_idle(Duration::from_secs(10));
    /// let orders = builder.stream::<String, i64>("orders");
    /// let minutes = Windows::tumbling(Duration::from_secs(60));
    /// orders.group_by_key().windowed_by(minutes).final_results().count("counts").to("per-minute");
    ///
    /// let mut driver = TestDriver::new(&builder.build()?)?;
    /// driver.pipe("orders", "ann", 250_i64, 0)?;
    /// driver.advance_wall_clock(Duration::from_secs(120))?;
    /// assert_eq!(driver.read::<Windowed<String>, i64>("per-minute")?.len(), 1);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn advance_time_when_idle(&self, idle: Duration) {
        self.0.borrow_mut().graph.idle_ms = Some(millis(idle).max(1));
    }

    /// Checks and finishes the topology. Streams and tables of this builder cannot be used afterwards.
    ///
    /// # Errors
    /// A mistake, with the names of what it is about.
    pub fn build(self) -> Result<Topology> {
        let Draft { graph, mistakes } = self.0.take();
        if mistakes.is_empty() { graph.finish() } else { Err(Error::new(ErrorKind::Topology, mistakes.join("; "))) }
    }

    /// For SQL: sets where its functions count the records that they drop or alter.
    #[doc(hidden)]
    pub fn set_tally(&self, tally: std::sync::Arc<crate::Tally>) {
        self.0.borrow_mut().graph.tally = tally;
    }

    /// For SQL, whose repartitions have rows in their stored form.
    #[doc(hidden)]
    pub fn set_letter_format(&self, format: impl crate::LetterFormat + 'static) {
        self.0.borrow_mut().graph.letter_format = Some(Box::new(format));
    }

    /// For SQL: the dead letter of a row behind a repartition is its source record. This changes the format of the
    /// repartitions, and must precede them.
    #[doc(hidden)]
    pub fn trace_sources(&self) {
        self.0.borrow_mut().graph.is_traced = true;
    }

    /// For SQL, whose rows are made of all parts of a record and its partition. The keys count as unchanged.
    #[doc(hidden)]
    pub fn decoded<K: Data, V: Clone + 'static>(
        &self,
        topic: &str,
        is_table: bool,
        decode: impl Fn(i32, &Fetched) -> Result<Record<K, V>> + Send + Sync + 'static,
    ) -> Stream<K, V> {
        self.decoding(self.external(topic), is_table, decode)
    }

    /// For SQL, which creates its sinks with their configuration: a missing output topic is an error.
    #[doc(hidden)]
    pub fn require_outputs(&self) {
        self.0.borrow_mut().graph.requires_outputs = true;
    }

    /// For SQL: an output holds a table, so the application stops if that topic is deleted and created again.
    #[doc(hidden)]
    pub fn require_same_output(&self, topic: &str) {
        let topic = self.external(topic);
        self.0.borrow_mut().graph.table_outputs.insert(topic);
    }

    fn updates<K: Data, V: Data>(&self, topic: Topic<K, V>) -> Stream<K, Option<V>> {
        let (id, has_key_serde) = (self.external(topic.name()), topic.has_key_serde());
        let updates = self.decoding(id, true, move |_, record| {
            let key = topic.decode_key(record.key.as_deref())?;
            let value = record.value.as_deref().map(|bytes| topic.decode_value(Some(bytes))).transpose()?;
            let timestamp = value.as_ref().and_then(|value| topic.timestamp_of(&key, value));
            Ok(Record::new(key, value, timestamp.unwrap_or(record.timestamp)))
        });
        Stream { is_key_changed: has_key_serde, ..updates }
    }

    /// Adds a source. With a custom key serde the key counts as changed, since its bytes in the topic may hash to
    /// another partition than its `Data` encoding.
    fn source<K: Data, V: Data>(&self, id: TopicId, topic: Topic<K, V>, is_table: bool) -> Stream<K, V> {
        let has_key_serde = topic.has_key_serde();
        let stream = self.decoding(id, is_table, move |_, record| {
            let (key, value) = (topic.decode_key(record.key.as_deref())?, topic.decode_value(record.value.as_deref())?);
            let timestamp = topic.timestamp_of(&key, &value).unwrap_or(record.timestamp);
            Ok(Record::new(key, value, timestamp))
        });
        Stream { is_key_changed: has_key_serde, ..stream }
    }

    fn decoding<K: Data, V: Clone + 'static>(
        &self,
        topic: TopicId,
        is_table: bool,
        decode: impl Fn(i32, &Fetched) -> Result<Record<K, V>> + Send + Sync + 'static,
    ) -> Stream<K, V> {
        let node = self.node("source", &[], &[], |cx, node, record: Record<K, V>| cx.forward(node, record));
        let source = Source {
            topic,
            is_table,
            unpartitioned_bytes: K::UNPARTITIONED_BYTES,
            on_skip: None,
            find_repair: None,
            delete_stale: None,
            decode: Box::new(move |partition, record| {
                decode(partition, record).map(|it| (it.timestamp, Box::new(it) as Box<dyn Any>))
            }),
            forward: |cx, node, decoded| {
                cx.forward(node, *decoded.downcast::<Record<K, V>>().expect("it was decoded so"))
            },
        };
        self.edit(node, |node| node.source = Some(source));
        Stream::new(self, node, false)
    }

    fn node<K: 'static, V: 'static>(
        &self,
        name: &str,
        parents: &[NodeId],
        stores: &[StoreId],
        handler: impl Fn(&mut Context<'_>, NodeId, Record<K, V>) -> Result<()> + Send + Sync + 'static,
    ) -> NodeId {
        let nodes = &mut self.0.borrow_mut().graph.nodes;
        let id = nodes.len();
        for parent in parents {
            nodes.get_mut(*parent).expect("the topology is already built").children.push(id);
        }
        nodes.push(Node {
            name: name.to_owned(),
            children: Vec::new(),
            stores: stores.to_vec(),
            handler: Box::new(Box::new(handler) as Handler<K, V>),
            source: None,
            sink: None,
            advance: None,
            punctuation: None,
            timing: Timing::default(),
        });
        id
    }

    fn edit(&self, node: NodeId, change: impl FnOnce(&mut Node)) {
        change(&mut self.0.borrow_mut().graph.nodes[node]);
    }

    fn on_advance(
        &self,
        node: NodeId,
        advance: impl Fn(&mut Context<'_>, NodeId, i64) -> Result<()> + Send + Sync + 'static,
    ) {
        self.edit(node, |node| node.advance = Some(Box::new(advance)));
    }

    fn store(&self, name: &str, shape: Shape, signature: impl Into<String>) -> StoreId {
        let topic = self.0.borrow_mut().graph.topic(format!("{name}-changelog"), TopicRole::Changelog);
        self.add_store(StoreSpec { name: name.to_owned(), shape, signature: signature.into(), topic })
    }

    fn add_store(&self, spec: StoreSpec) -> StoreId {
        let stores = &mut self.0.borrow_mut().graph.stores;
        stores.push(spec);
        stores.len() - 1
    }

    fn external(&self, name: &str) -> TopicId {
        self.0.borrow_mut().graph.topic(name.to_owned(), TopicRole::External)
    }

    fn internal(&self, name: String, partitions: Option<i32>) -> TopicId {
        self.0.borrow_mut().graph.topic(name, TopicRole::Repartition(partitions))
    }

    fn require(&self, holds: bool, mistake: impl FnOnce() -> String) {
        if !holds {
            self.0.borrow_mut().mistakes.push(mistake());
        }
    }

    /// Ids mean nothing in another topology, so nothing can be built from them.
    #[track_caller]
    fn assert_same(&self, other: &Self) {
        assert!(Rc::ptr_eq(&self.0, &other.0), "streams, tables and stores of different builders cannot be combined");
    }
}

pub(crate) fn millis(duration: Duration) -> i64 {
    i64::try_from(duration.as_millis()).map_or(TIME_MAX, |ms| ms.min(TIME_MAX))
}
