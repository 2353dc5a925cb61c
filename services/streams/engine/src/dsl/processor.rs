//! Operators that the application writes itself.

use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_serdes::Data;

use super::{Store, Stream};
use crate::context::{Context, TIME_MAX};
use crate::error::fail;
use crate::topology::{NodeId, StoreId};
use crate::{Record, Result};

/// An operator with stores and a schedule. All tasks share one value of it, so whatever it remembers is in its stores, where
/// it is committed and restored.
///
/// # Examples
/// ```
/// # use highwater_streams_engine::{Builder, KeyValueStore, Processor, ProcessorContext};
/// # use highwater_streams_engine::{Record, Result, Store, TestDriver};
/// /// Forwards a value only if it differs from its key's last one.
/// struct Changes {
///     last: KeyValueStore<String, i64>,
/// }
///
/// impl Processor<String, i64> for Changes {
///     type Key = String;
///     type Value = i64;
///
///     fn process(&self, context: &mut ProcessorContext<String, i64>, record: Record<String, i64>) -> Result<()> {
///         if self.last.get(context, &record.key)? == Some(record.value) {
///             return Ok(());
///         }
///         self.last.put(context, &record.key, Some(&record.value))?;
///         context.forward(record)
///     }
/// }
///
/// let builder = Builder::new();
/// let last = builder.key_value_store("last-prices");
/// let prices = builder.stream::<String, i64>("prices");
/// prices.process("changes", &[Store::from(last)], Changes { last }).to("price-changes");
///
/// let mut driver = TestDriver::new(&builder.build()?)?;
/// driver.pipe("prices", "tea", 250_i64, 0)?;
/// driver.pipe("prices", "tea", 250_i64, 1)?;
/// assert_eq!(driver.read::<String, i64>("price-changes")?.len(), 1);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub trait Processor<K, V>: Send + Sync + 'static {
    /// The keys that it forwards.
    type Key: Clone + 'static;
    /// The values that it forwards.
    type Value: Clone + 'static;

    /// Handles a record.
    ///
    /// # Errors
    /// An [`Error::record`](crate::Error::record) goes to `processing.exception.handler`.
    fn process(
        &self,
        context: &mut ProcessorContext<'_, '_, Self::Key, Self::Value>,
        record: Record<K, V>,
    ) -> Result<()>;

    /// When [`punctuate`](Self::punctuate) is called.
    fn schedule(&self) -> Option<Schedule> {
        None
    }

    /// Is called in each task by the schedule, with the stream time or the wall clock's time.
    ///
    /// # Errors
    /// An [`Error::record`](crate::Error::record) goes to `processing.exception.handler`. Skipping it undoes this call.
    fn punctuate(&self, _context: &mut ProcessorContext<'_, '_, Self::Key, Self::Value>, _time: i64) -> Result<()> {
        Ok(())
    }
}

/// When a [`Processor`] is punctuated. Calls that were missed are skipped.
///
/// # Examples
/// ```
/// # use std::time::Duration;
/// # use highwater_streams_engine::{Builder, Processor, ProcessorContext, Record, Result, Schedule, TestDriver};
/// # let builder = Builder::new();
/// struct Heartbeat;
///
/// impl Processor<String, i64> for Heartbeat {
///     type Key = String;
///     type Value = i64;
///
///     fn process(&self, _: &mut ProcessorContext<String, i64>, _: Record<String, i64>) -> Result<()> {
///         Ok(())
///     }
///
///     fn schedule(&self) -> Option<Schedule> {
///         Some(Schedule::WallClock(Duration::from_secs(10)))
///     }
///
///     fn punctuate(&self, context: &mut ProcessorContext<String, i64>, time: i64) -> Result<()> {
///         context.forward(Record::new("stream-time".to_owned(), context.stream_time(), time))
///     }
/// }
///
/// builder.stream::<String, i64>("orders").process("heartbeat", &[], Heartbeat).to("heartbeats");
///
/// let mut driver = TestDriver::new(&builder.build()?)?;
/// driver.pipe("orders", "ann", 250_i64, 1_000)?;
/// driver.advance_wall_clock(Duration::from_secs(10))?;
/// assert_eq!(driver.read::<String, i64>("heartbeats")?[0].value, 1_000);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Schedule {
    /// After a task's first record, and whenever its stream time has reached another multiple of this.
    StreamTime(Duration),
    /// At this interval from the task's start. Unlike all else, it differs between a run and its replay.
    WallClock(Duration),
}

/// What a [`Processor`] works with. Its stores take it as their first argument.
///
/// # Examples
/// ```
/// # use highwater_streams_engine::{Builder, Processor, ProcessorContext, Record, Result, TestDriver};
/// # let builder = Builder::new();
/// # struct Example;
/// # impl Processor<String, i64> for Example {
/// # type Key = String;
/// # type Value = i64;
/// # fn process(&self, context: &mut ProcessorContext<String, i64>, record: Record<String, i64>) -> Result<()> {
/// // In `Processor::process`:
/// if let Some((topic, partition, offset)) = context.origin() {
///     let origin = format!("{topic}-{partition}@{offset}");
///     context.headers().push(("origin".to_owned(), Some(origin.into())));
/// }
/// context.forward(record)
/// # } }
/// # builder.stream::<String, i64>("in").process("example", &[], Example).to("out");
/// # let mut driver = TestDriver::new(&builder.build()?)?;
/// # driver.pipe("in", "ann", 250_i64, 0)?;
/// # assert_eq!(driver.read_all()["out"][0].headers, [("origin".to_owned(), Some("in-0@0".into()))]);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub struct ProcessorContext<'a, 'b, K, V> {
    pub(super) cx: &'a mut Context<'b>,
    node: NodeId,
    is_punctuation: bool,
    types: PhantomData<fn(K, V)>,
}

impl<K: Clone + 'static, V: Clone + 'static> ProcessorContext<'_, '_, K, V> {
    /// Passes a record to the next operators.
    ///
    /// # Errors
    /// The timestamp is negative or after the year 9999, or one of these operators fails. The error must be returned.
    /// In a punctuation, a record that `processing.exception.handler` skips is no error.
    pub fn forward(&mut self, record: Record<K, V>) -> Result<()> {
        let node = self.node;
        let forward = |cx: &mut Context<'_>| {
            check_time(record.timestamp)?;
            cx.forward(node, record)
        };
        if self.is_punctuation { self.cx.isolate(node, forward, || None) } else { forward(self.cx) }
    }

    /// Passes the error of a result to the handler, and keeps what the record has done so far.
    ///
    /// # Errors
    /// The handler does not skip it.
    #[doc(hidden)]
    pub fn skip_result(&mut self, error: crate::Error) -> Result<()> {
        self.cx.skip_result(self.node, error)
    }
}

impl<'b, K, V> ProcessorContext<'_, 'b, K, V> {
    /// The highest timestamp that the task has had.
    pub fn stream_time(&self) -> i64 {
        self.cx.stream_time
    }

    /// The topic, partition and offset of the input record. A punctuation has none.
    pub fn origin(&self) -> Option<(&str, i32, i64)> {
        self.cx.origin.map(|(topic, record)| (&*self.cx.shared.layout.names[topic], self.cx.partition, record.offset))
    }

    /// The input record's headers. Every record that it causes from now on is written with them.
    pub fn headers(&mut self) -> &mut Vec<(String, Option<Bytes>)> {
        &mut self.cx.headers
    }

    /// The context, if the processor was given this store.
    pub(super) fn with(&mut self, store: StoreId) -> Result<&mut Context<'b>> {
        let graph = self.cx.shared.graph;
        let node = &graph.nodes[self.node];
        if !node.stores.contains(&store) {
            let name = graph.stores.get(store).map_or("", |spec| &spec.name);
            fail!(Topology, "{} uses store {name}, which is not in its list", node.name);
        }
        Ok(self.cx)
    }
}

impl<K: Data, V: Data> Stream<K, V> {
    /// Passes the records through a processor that may use these stores. With stores, a changed key is repartitioned first.
    /// [`Processor`] has an example.
    pub fn process<P: Processor<K, V>>(&self, name: &str, stores: &[Store], processor: P) -> Stream<P::Key, P::Value> {
        let ids: Vec<_> = stores.iter().map(|store| store.id).collect();
        let input = if ids.is_empty() { self.clone() } else { self.keyed(name) };
        let expiring: Arc<[Store]> = stores.iter().filter(|store| store.retention.is_some()).copied().collect();
        let punctuated = Arc::new(processor);

        let processor = Arc::clone(&punctuated);
        let after_record = Arc::clone(&expiring);
        let output = input.then(&format!("process {name}"), &ids, move |cx, node, record| {
            processor.process(&mut ProcessorContext { cx, node, is_punctuation: false, types: PhantomData }, record)?;
            // The time -1 advances no store's clock, so entries expire by the times that the store has already seen.
            expire_all(&after_record, cx, -1)
        });
        self.builder.edit(output.node, |node| node.timing.retimes = true);

        if !expiring.is_empty() {
            self.builder.on_advance(output.node, move |cx, _, time| expire_all(&expiring, cx, time));
        }
        if let Some(schedule) = punctuated.schedule() {
            let punctuate = move |cx: &mut Context<'_>, node, time| {
                punctuated.punctuate(&mut ProcessorContext { cx, node, is_punctuation: true, types: PhantomData }, time)
            };
            self.builder.edit(output.node, |node| node.punctuation = Some((schedule, Box::new(punctuate))));
        }
        Stream { is_key_changed: true, ..output }
    }
}

fn expire_all(stores: &[Store], cx: &mut Context<'_>, time: i64) -> Result<()> {
    for store in stores {
        store.expire(cx, time)?;
    }
    Ok(())
}

pub(super) fn check_time(time: i64) -> Result<()> {
    if !(0..=TIME_MAX).contains(&time) {
        fail!(Record, "the timestamp {time} is negative or after the year 9999");
    }
    Ok(())
}
