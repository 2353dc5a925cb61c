//! A stream, and its operators without windows.

use std::marker::PhantomData;
use std::sync::Arc;

use highwater_serdes::{Data, Topic, Writable};

use super::{Builder, GlobalTable, Grouped, Table, table};
use crate::context::{Context, Traced};
use crate::error::fail;
use crate::settings::is_topic_name;
use crate::topology::{NodeId, StoreId, TopicId};
use crate::{Record, Result};

/// An unbounded sequence of records. Every operator can be called more than once, and each call gets all records.
///
/// Functions must give the same result for the same arguments, since a record is processed again after a failure.
///
/// # Examples
/// ```
/// # use highwater_streams_engine::{Builder, Record, TestDriver};
/// # let builder = Builder::new();
/// let orders = builder.stream::<String, i64>("orders");
/// orders.to("archive");
/// orders.filter(|_, cents| *cents >= 1_000).map_values(|_, cents| cents / 100).to("bonus-points");
///
/// let mut driver = TestDriver::new(&builder.build()?)?;
/// driver.pipe("orders", "ann", 250_i64, 0)?;
/// driver.pipe("orders", "bob", 1_200_i64, 1)?;
/// assert_eq!(driver.read::<String, i64>("archive")?.len(), 2);
/// assert_eq!(driver.read("bonus-points")?, [Record::new("bob".to_owned(), 12_i64, 1)]);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone)]
#[must_use = "a stream has no effect until it reaches a topic or a store"]
pub struct Stream<K, V> {
    pub(super) builder: Builder,
    pub(super) node: NodeId,
    pub(super) is_key_changed: bool,
    pub(super) types: PhantomData<fn() -> (K, V)>,
}

impl<K: Clone + 'static, V: Clone + 'static> Stream<K, V> {
    /// The records that pass a test.
    pub fn filter(&self, keep: impl Fn(&K, &V) -> bool + Send + Sync + 'static) -> Self {
        self.then(
            "filter",
            &[],
            move |cx, node, record| {
                if keep(&record.key, &record.value) { cx.forward(node, record) } else { Ok(()) }
            },
        )
    }

    /// Replaces each value.
    pub fn map_values<W: Clone + 'static>(&self, map: impl Fn(&K, V) -> W + Send + Sync + 'static) -> Stream<K, W> {
        self.then("map_values", &[], move |cx, node, Record { key, value, timestamp }| {
            let value = map(&key, value);
            cx.forward(node, Record { key, value, timestamp })
        })
    }

    /// Replaces each value, or fails. An error goes to `processing.exception.handler`.
    ///
    /// # Examples
    /// ```
    /// # use highwater_streams_engine::{Builder, Error, ErrorKind, TestDriver};
    /// # let builder = Builder::new();
    /// let forms = builder.stream::<String, String>("forms");
    /// forms.try_map_values(|_, text| text.parse::<i64>().map_err(Error::record)).to("orders");
    ///
    /// let mut driver = TestDriver::new(&builder.build()?)?;
    /// let error = driver.pipe("forms", "ann", "plenty", 0).unwrap_err();
    /// assert_eq!(error.kind(), ErrorKind::Record);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn try_map_values<W: Clone + 'static>(
        &self,
        map: impl Fn(&K, V) -> Result<W> + Send + Sync + 'static,
    ) -> Stream<K, W> {
        self.then("try_map_values", &[], move |cx, node, Record { key, value, timestamp }| {
            let value = map(&key, value)?;
            cx.forward(node, Record { key, value, timestamp })
        })
    }

    /// Replaces each value with any number of values.
    pub fn flat_map_values<W: Clone + 'static, I: IntoIterator<Item = W>>(
        &self,
        map: impl Fn(&K, V) -> I + Send + Sync + 'static,
    ) -> Stream<K, W> {
        self.then("flat_map_values", &[], move |cx, node, Record { key, value, timestamp }| {
            for value in map(&key, value) {
                cx.forward(node, Record::new(key.clone(), value, timestamp))?;
            }
            Ok(())
        })
    }

    /// Replaces each key and value.
    pub fn map<L: Clone + 'static, W: Clone + 'static>(
        &self,
        map: impl Fn(K, V) -> (L, W) + Send + Sync + 'static,
    ) -> Stream<L, W> {
        self.rekeying("map", move |key, value| [map(key, value)])
    }

    /// Replaces each record with any number of records.
    ///
    /// # Examples
    /// ```
    /// # use highwater_streams_engine::{Builder, Record, TestDriver};
    /// # let builder = Builder::new();
    /// let orders = builder.stream::<String, i64>("orders");
    /// orders.flat_map(|customer, cents| [(customer, -cents), ("shop".to_owned(), cents)]).to("ledger");
    ///
    /// let mut driver = TestDriver::new(&builder.build()?)?;
    /// driver.pipe("orders", "ann", 250_i64, 0)?;
    /// let entries = driver.read::<String, i64>("ledger")?;
    /// assert_eq!(entries, [Record::new("ann".to_owned(), -250, 0), Record::new("shop".to_owned(), 250, 0)]);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn flat_map<L: Clone + 'static, W: Clone + 'static, I: IntoIterator<Item = (L, W)>>(
        &self,
        map: impl Fn(K, V) -> I + Send + Sync + 'static,
    ) -> Stream<L, W> {
        self.rekeying("flat_map", map)
    }

    /// Replaces each key.
    pub fn select_key<L: Clone + 'static>(&self, select: impl Fn(&K, &V) -> L + Send + Sync + 'static) -> Stream<L, V> {
        self.rekeying("select_key", move |key, value| [(select(&key, &value), value)])
    }

    /// Calls a function for each record, and passes it on. The call is not part of the transaction, and is repeated
    /// after a failure.
    pub fn peek(&self, look: impl Fn(&K, &V) + Send + Sync + 'static) -> Self {
        self.then("peek", &[], move |cx, node, record| {
            look(&record.key, &record.value);
            cx.forward(node, record)
        })
    }

    /// The records that pass a test, and the others.
    ///
    /// # Examples
    /// ```
    /// # use highwater_streams_engine::{Builder, TestDriver};
    /// # let builder = Builder::new();
    /// let (large, small) = builder.stream::<String, i64>("orders").split(|_, cents| *cents >= 1_000);
    /// large.to("to-review");
    /// small.to("approved");
    ///
    /// let mut driver = TestDriver::new(&builder.build()?)?;
    /// driver.pipe("orders", "ann", 250_i64, 0)?;
    /// assert_eq!(driver.read::<String, i64>("approved")?.len(), 1);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn split(&self, test: impl Fn(&K, &V) -> bool + Send + Sync + 'static) -> (Self, Self) {
        let split: Self = self.then("split", &[], move |cx, node, record| {
            let branch = cx.shared.graph.nodes[node].children[usize::from(!test(&record.key, &record.value))];
            cx.send(branch, record)
        });
        let branch = |name| split.then(name, &[], |cx, node, record| cx.forward(node, record));
        (branch("passed"), branch("rest"))
    }

    /// The records of both streams, by their timestamps as far as each partition's order allows.
    pub fn merge(&self, other: &Self) -> Self {
        self.builder.assert_same(&other.builder);
        let node = self
            .builder
            .node("merge", &[self.node, other.node], &[], |cx, node, record: Record<K, V>| cx.forward(node, record));
        Self::new(&self.builder, node, self.is_key_changed || other.is_key_changed)
    }

    /// Groups the records by a new key, for an aggregation.
    pub fn group_by<L: Data>(&self, select: impl Fn(&K, &V) -> L + Send + Sync + 'static) -> Grouped<L, V>
    where
        V: Data,
    {
        self.select_key(select).group_by_key()
    }

    pub(super) fn new(builder: &Builder, node: NodeId, is_key_changed: bool) -> Self {
        Self { builder: builder.clone(), node, is_key_changed, types: PhantomData }
    }

    /// Adds an operator that forwards records with an `L` and a `W`.
    pub(super) fn then<L: Clone + 'static, W: Clone + 'static>(
        &self,
        name: &str,
        stores: &[StoreId],
        handler: impl Fn(&mut Context<'_>, NodeId, Record<K, V>) -> Result<()> + Send + Sync + 'static,
    ) -> Stream<L, W> {
        Stream::new(&self.builder, self.builder.node(name, &[self.node], stores, handler), self.is_key_changed)
    }

    /// Adds an operator that writes to a topic.
    pub(super) fn sink(
        &self,
        topic: TopicId,
        stores: &[StoreId],
        write: impl Fn(&mut Context<'_>, NodeId, Record<K, V>) -> Result<()> + Send + Sync + 'static,
    ) {
        self.builder.edit(self.builder.node("sink", &[self.node], stores, write), |node| node.sink = Some(topic));
    }

    fn rekeying<L: Clone + 'static, W: Clone + 'static, I: IntoIterator<Item = (L, W)>>(
        &self,
        name: &str,
        map: impl Fn(K, V) -> I + Send + Sync + 'static,
    ) -> Stream<L, W> {
        let mapped = self.then(name, &[], move |cx, node, Record { key, value, timestamp }| {
            for (key, value) in map(key, value) {
                cx.forward(node, Record { key, value, timestamp })?;
            }
            Ok(())
        });
        Stream { is_key_changed: true, ..mapped }
    }
}

impl<K: Writable + Clone + 'static, V: Writable + Clone + 'static> Stream<K, V> {
    /// Writes the records to a topic, which is created if it is missing. A key's partition is that of Java's producer.
    pub fn to(&self, topic: impl Into<Topic<K, V>>) {
        let topic = topic.into();
        let id = self.builder.external(topic.name());
        self.sink(id, &[], move |cx, _, record| cx.emit(id, &topic, &record));
    }

    /// Writes each record to the topic that a function names. A missing topic is an error of the record, unless the
    /// brokers create topics automatically.
    ///
    /// # Examples
    /// ```
    /// # use highwater_streams_engine::{Builder, TestDriver};
    /// # let builder = Builder::new();
    /// builder.stream::<String, i64>("orders").to_computed(|region, _| format!("orders-{region}"));
    ///
    /// let mut driver = TestDriver::new(&builder.build()?)?;
    /// driver.pipe("orders", "north", 250_i64, 0)?;
    /// assert_eq!(driver.read::<String, i64>("orders-north")?.len(), 1);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn to_computed(&self, name: impl Fn(&K, &V) -> String + Send + Sync + 'static) {
        let topic = Topic::new("");
        _ = self.then::<K, V>("computed sink", &[], move |cx, _, record| {
            let name: Arc<str> = name(&record.key, &record.value).into();
            if !is_topic_name(&name) {
                fail!(Record, "{name:.300?} is no valid name for a topic");
            }

            cx.emit_to(&name, &topic, &record, |_| None)?;
            cx.out.note_destination(&name);
            Ok(())
        });
    }
}

impl<K: Data, V: Data> Stream<K, V> {
    /// Sends the records through the topic `APPLICATION-NAME-repartition`, to the partitions of their keys. Without a
    /// number of partitions, it has that of the topics that it is joined with, or else that of its input.
    ///
    /// # Examples
    /// ```
    /// # use highwater_streams_engine::{Builder, TestDriver};
    /// # let builder = Builder::new();
    /// let orders = builder.stream::<String, i64>("orders");
    /// // The two aggregations share one repartition topic.
    /// let by_name = orders.select_key(|name, _| name.to_lowercase()).repartition("by-name", None);
    /// by_name.group_by_key().count("counts");
    /// by_name.group_by_key().reduce("largest", i64::max);
    ///
    /// let mut driver = TestDriver::new(&builder.build()?)?;
    /// driver.pipe("orders", "Ann", 250_i64, 0)?;
    /// assert_eq!(driver.get("largest", &"ann".to_owned())?, Some(250_i64));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn repartition(&self, name: &str, partitions: Option<i32>) -> Self {
        self.through(name, partitions, false)
    }

    /// Groups the records by their keys, for an aggregation.
    pub fn group_by_key(&self) -> Grouped<K, V> {
        Grouped::of(self)
    }

    /// Joins each record with its key's value in a table, and drops those without one. Only the stream triggers a
    /// result. `name` is for the repartition, if one is needed.
    ///
    /// # Examples
    /// ```
    /// # use highwater_streams_engine::{Builder, Record, TestDriver};
    /// # let builder = Builder::new();
    /// let prices = builder.table::<String, i64>("prices");
    /// let sales = builder.stream::<String, i64>("sales");
    /// sales.join_table("priced", &prices, |quantity, price| quantity * price).to("revenue");
    ///
    /// let mut driver = TestDriver::new(&builder.build()?)?;
    /// driver.pipe("prices", "tea", 250_i64, 0)?;
    /// driver.pipe("sales", "tea", 2_i64, 1)?;
    /// driver.pipe("sales", "milk", 1_i64, 2)?;
    /// assert_eq!(driver.read("revenue")?, [Record::new("tea".to_owned(), 500_i64, 1)]);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn join_table<T: Data, W: Clone + 'static>(
        &self,
        name: &str,
        table: &Table<K, T>,
        join: impl Fn(V, T) -> W + Send + Sync + 'static,
    ) -> Stream<K, W> {
        self.looking_up(name, table, false, move |value, found| found.map(|found| join(value, found)))
    }

    /// Like [`join_table`](Self::join_table), and keeps the records without a partner.
    pub fn left_join_table<T: Data, W: Clone + 'static>(
        &self,
        name: &str,
        table: &Table<K, T>,
        join: impl Fn(V, Option<T>) -> W + Send + Sync + 'static,
    ) -> Stream<K, W> {
        self.looking_up(name, table, true, move |value, found| Some(join(value, found)))
    }

    /// Joins each record with the value of any key in a global table, and drops those without one.
    pub fn join_global<G: Data, T: Data, W: Clone + 'static>(
        &self,
        table: &GlobalTable<G, T>,
        key: impl Fn(&K, &V) -> G + Send + Sync + 'static,
        join: impl Fn(V, T) -> W + Send + Sync + 'static,
    ) -> Stream<K, W> {
        self.looking_up_globally(table, key, move |value, found| found.map(|found| join(value, found)))
    }

    /// Like [`join_global`](Self::join_global), and keeps the records without a partner.
    pub fn left_join_global<G: Data, T: Data, W: Clone + 'static>(
        &self,
        table: &GlobalTable<G, T>,
        key: impl Fn(&K, &V) -> G + Send + Sync + 'static,
        join: impl Fn(V, Option<T>) -> W + Send + Sync + 'static,
    ) -> Stream<K, W> {
        self.looking_up_globally(table, key, move |value, found| Some(join(value, found)))
    }

    /// The stream with each record in its key's partition.
    pub(super) fn keyed(&self, name: &str) -> Self {
        if self.is_key_changed { self.repartition(name, None) } else { self.clone() }
    }

    pub(super) fn through(&self, name: &str, partitions: Option<i32>, is_table: bool) -> Self {
        let id = self.builder.typed_repartition::<K, V>(name, partitions);
        if self.builder.0.borrow().graph.is_traced {
            return self.through_traced(id, is_table);
        }

        let topic = Topic::internal();
        self.sink(id, &[], move |cx, _, record| cx.emit(id, &topic, &record));
        self.builder.source(id, Topic::internal(), is_table)
    }

    /// Passes each record through a repartition with the places of its source records.
    fn through_traced(&self, id: TopicId, is_table: bool) -> Self {
        let written = Topic::<K, Traced<V>>::internal();
        let read = written.clone();
        self.sink(id, &[], move |cx, _, Record { key, value, timestamp }| {
            let value = Traced { sources: cx.sources(), value };
            cx.emit(id, &written, &Record { key, value, timestamp })
        });

        self.builder.decoding(id, is_table, move |_, record| {
            let key = read.decode_key(record.key.as_deref())?;
            let traced = read.decode_value(record.value.as_deref())?;
            Ok(Record::new(key, traced.value, record.timestamp))
        })
    }

    fn looking_up<T: Data, W: Clone + 'static>(
        &self,
        name: &str,
        table: &Table<K, T>,
        is_left: bool,
        join: impl Fn(V, Option<T>) -> Option<W> + Send + Sync + 'static,
    ) -> Stream<K, W> {
        self.builder.assert_same(&table.changes.builder);
        let lookup = Arc::clone(&table.lookup);
        let joined = self.keyed(name).then(
            &format!("join {name}"),
            &table.stores,
            move |cx, node, Record { key, value, timestamp }| {
                if cx.cannot_join(node, key.is_null() && !is_left, value.is_null())? {
                    return Ok(());
                }
                let found = if key.is_null() { None } else { lookup(cx, &key, Some(timestamp))? };
                join(value, found.map(|(found, _)| found))
                    .map_or(Ok(()), |value| cx.forward(node, Record { key, value, timestamp }))
            },
        );
        self.builder.edit(joined.node, |node| node.timing.needs_order = true);
        joined
    }

    fn looking_up_globally<G: Data, T: Data, W: Clone + 'static>(
        &self,
        table: &GlobalTable<G, T>,
        select: impl Fn(&K, &V) -> G + Send + Sync + 'static,
        join: impl Fn(V, Option<T>) -> Option<W> + Send + Sync + 'static,
    ) -> Stream<K, W> {
        self.builder.assert_same(&table.builder);
        let (store, topic) = (table.store, table.topic.clone());
        self.then(&format!("join {}", topic.name()), &[], move |cx, node, Record { key, value, timestamp }| {
            if cx.cannot_join(node, false, value.is_null())? {
                return Ok(());
            }

            let globals = cx.shared.globals.expect("tasks wait for the global tables");
            let mut wanted = Vec::new();
            let found =
                if topic.encode_key_in_form(&select(&key, &value), cx.shared.settings.key_form(), &mut wanted)? {
                    globals.get(store, &wanted)?
                } else {
                    None
                };
            let found = found.map(|stamped| topic.decode_value(Some(crate::state::split_stamp(&stamped).1)));
            let found = found.transpose().map_err(|error| crate::Error::from(error).about(topic.name()))?;
            join(value, found).map_or(Ok(()), |value| cx.forward(node, Record { key, value, timestamp }))
        })
    }
}

impl<K: Data, V: Data> Stream<K, Option<V>> {
    /// The last value of each key, in a store of this name. `None` deletes a key.
    ///
    /// # Examples
    /// ```
    /// # use highwater_streams_engine::{Builder, TestDriver};
    /// # let builder = Builder::new();
    /// let levels = builder.stream::<String, i64>("stock-levels");
    /// levels.map_values(|_, level| (level > 0).then_some(level)).to_table("in-stock");
    ///
    /// let mut driver = TestDriver::new(&builder.build()?)?;
    /// driver.pipe("stock-levels", "tea", 3_i64, 0)?;
    /// assert_eq!(driver.get("in-stock", &"tea".to_owned())?, Some(3_i64));
    /// driver.pipe("stock-levels", "tea", 0_i64, 1)?;
    /// assert_eq!(driver.get("in-stock", &"tea".to_owned())?, None::<i64>);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn to_table(&self, name: &str) -> Table<K, V> {
        table::stored(&if self.is_key_changed { self.through(name, None, true) } else { self.clone() }, name)
    }
}
