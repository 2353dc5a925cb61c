//! Operators whose function returns a future.
//!
//! Such an operator only queues its record. The task stores the queue, runs the calls, and forwards each result in a
//! step of its own: see `task::calls`.

use std::any::Any;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use highwater_serdes::Data;
use highwater_wire::records::Record as Fetched;
use serde::{Deserialize, Serialize};

use super::Stream;
use crate::context::{Context, catching};
use crate::error::fail;
use crate::state::{Blob, Shape, split_stamp};
use crate::topology::{NodeId, StoreId};
use crate::{Record, Result};

/// The most calls of one operator in one task.
const CONCURRENCY_MAX: usize = 10_000;

/// One call of an asynchronous operator's function. It does not panic.
pub type Call = Pin<Box<dyn Future<Output = Result<Box<dyn Any + Send>>> + Send>>;

/// Runs the calls of an asynchronous operator. `highwater_streams::Calls` does so on Tokio.
pub trait Executor: Send + Sync + 'static {
    /// The most calls that one task runs at once.
    fn concurrency(&self) -> usize;
    /// The time after which it cancels a call.
    fn timeout(&self) -> Duration;
    /// Starts a call, and wakes `waker` when that has ended.
    fn spawn(&self, call: Call, waker: Option<Waker>) -> Box<dyn RunningCall>;
}

/// A call that was started. Dropping it cancels the call.
pub trait RunningCall {
    /// The outcome, if the call has ended.
    fn try_finish(&mut self) -> Option<CallOutcome>;
    /// Blocks until the call has ended.
    fn finish(&mut self) -> CallOutcome;
}

/// How a [`Call`] has ended.
pub enum CallOutcome {
    /// With its output.
    Returned(Result<Box<dyn Any + Send>>),
    /// It was cancelled at its timeout.
    TimedOut,
}

type Starter = Box<dyn Fn(&Context<'_>, &Queued) -> Result<Call> + Send + Sync>;

pub(crate) struct AsyncOperator {
    pub store: StoreId,
    pub executor: Box<dyn Executor>,
    pub start: Starter,
    /// Forwards the output of a call.
    pub forward: fn(&mut Context<'_>, NodeId, Box<dyn Any + Send>) -> Result<()>,
}

/// A record whose result is not forwarded yet, with the context in which it has arrived.
#[derive(Serialize, Deserialize)]
pub(crate) struct Queued {
    pub timestamp: i64,
    pub stream_time: i64,
    /// The topic and the offset of its input record.
    pub origin: Option<(String, i64)>,
    key: Option<Vec<u8>>,
    value: Option<Vec<u8>>,
    headers: Vec<(String, Option<Vec<u8>>)>,
}

impl<K: Data, V: Data> Stream<K, V> {
    /// Replaces each value with the result of a future, such as a lookup in a database. Several calls run at once, and
    /// the results keep the order of the records.
    ///
    /// Records in flight are committed in a store of this name. Each result takes effect exactly once, but a call is
    /// repeated after a failure or a rebalance. An error, a panic or a timeout goes to `processing.exception.handler`.
    /// After an [`ErrorKind::Unavailable`](crate::ErrorKind::Unavailable) the call is repeated instead.
    ///
    /// # Examples
    /// ```no_run
    /// # use highwater_streams_engine::{Result, Stream};
    /// # use highwater_streams_engine::Executor;
    /// # async fn fetch_discount(_customer: &str) -> Result<i64> { Ok(50) }
    /// # fn example(orders: Stream<String, i64>, calls: impl Executor) {
    /// // `calls` is a `highwater_streams::Calls`, whose own example is complete.
    /// let invoices = orders.map_values_async("discounts", calls, |customer, cents| async move {
    ///     Ok(cents - fetch_discount(&customer).await?)
    /// });
    /// # }
    /// ```
    pub fn map_values_async<W, F>(
        &self,
        name: &str,
        calls: impl Executor,
        map: impl Fn(K, V) -> F + Send + Sync + 'static,
    ) -> Stream<K, W>
    where
        W: Clone + Send + 'static,
        F: Future<Output = Result<W>> + Send + 'static,
    {
        self.flat_map_values_async(name, calls, move |key, value| {
            let mapped = map(key, value);
            async { Ok([mapped.await?]) }
        })
    }

    /// The records that pass an asynchronous test. See [`map_values_async`](Self::map_values_async).
    pub fn filter_async<F>(
        &self,
        name: &str,
        calls: impl Executor,
        keep: impl Fn(K, V) -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = Result<bool>> + Send + 'static,
    {
        self.flat_map_values_async(name, calls, move |key, value: V| {
            let is_kept = keep(key, value.clone());
            async { Ok(is_kept.await?.then_some(value)) }
        })
    }

    /// Like [`map_values_async`](Self::map_values_async), with any number of values for each record.
    pub fn flat_map_values_async<W, I, F>(
        &self,
        name: &str,
        calls: impl Executor,
        map: impl Fn(K, V) -> F + Send + Sync + 'static,
    ) -> Stream<K, W>
    where
        W: Clone + Send + 'static,
        I: IntoIterator<Item = W>,
        F: Future<Output = Result<I>> + Send + 'static,
    {
        let is_valid = (1..=CONCURRENCY_MAX).contains(&calls.concurrency()) && !calls.timeout().is_zero();
        self.builder.require(is_valid, || format!("{name} needs 1 to {CONCURRENCY_MAX} calls at once, and a timeout"));

        let store = self.builder.typed_store::<K, V>(name, Shape::Plain, "calls");
        let results = self.then(&format!("call {name}"), &[store], move |cx, node, record| {
            let entry = Queued::new(cx, &record)?.encode();
            cx.check_entry(store, size_of::<u64>() + entry.len())?;
            cx.out.calls.push((node, entry));
            Ok(())
        });

        let map = Arc::new(map);
        let start: Starter = Box::new(move |cx, queued| {
            let Record { key, value, timestamp } = queued.record::<K, V>(cx, store)?;
            let map = Arc::clone(&map);
            Ok(into_call(async move {
                let values: Vec<W> = map(key.clone(), value).await?.into_iter().collect();
                Ok(Record::new(key, values, timestamp))
            }))
        });
        let operator = AsyncOperator { store, executor: Box::new(calls), start, forward: forward_results::<K, W> };
        self.builder.edit(results.node, |node| node.timing.calls = Some(operator));
        results
    }
}

impl Queued {
    pub fn decode(stamped: &[u8]) -> Result<Self> {
        postcard::from_bytes(split_stamp(stamped).1)
            .or_else(|error| fail!(State, "the store of an asynchronous operator has an unreadable entry: {error}"))
    }

    /// The record as a dead letter has it.
    pub fn into_raw(self) -> Fetched {
        Fetched {
            offset: self.origin.map_or(-1, |(_, offset)| offset),
            timestamp: self.timestamp,
            key: self.key.map(Bytes::from),
            value: self.value.map(Bytes::from),
            headers: self.headers.into_iter().map(|(name, value)| (name, value.map(Bytes::from))).collect(),
        }
    }

    fn new<K: Data, V: Data>(cx: &mut Context<'_>, record: &Record<K, V>) -> Result<Self> {
        Ok(Self {
            timestamp: record.timestamp,
            stream_time: cx.stream_time,
            origin: cx.origin.map(|(topic, input)| (cx.shared.layout.names[topic].to_string(), input.offset)),
            key: encode_nullable(cx, &record.key)?,
            value: encode_nullable(cx, &record.value)?,
            headers: cx.headers.iter().map(|(name, value)| (name.clone(), value.as_deref().map(Vec::from))).collect(),
        })
    }

    fn encode(&self) -> Blob {
        postcard::to_extend(self, self.timestamp.to_be_bytes().to_vec()).expect("all its lengths are known").into()
    }

    fn record<K: Data, V: Data>(&self, cx: &Context<'_>, store: StoreId) -> Result<Record<K, V>> {
        let key = decode_nullable(cx, store, self.key.as_deref())?;
        let value = decode_nullable(cx, store, self.value.as_deref())?;
        Ok(Record::new(key, value, self.timestamp))
    }
}

fn into_call<T: Send + 'static>(future: impl Future<Output = Result<T>> + Send + 'static) -> Call {
    Box::pin(async move {
        let mut future = pin!(future);
        let caught =
            poll_fn(|task| catching(|| Ok(future.as_mut().poll(task))).unwrap_or_else(|panic| Poll::Ready(Err(panic))));
        Ok(Box::new(caught.await?) as Box<dyn Any + Send>)
    })
}

fn forward_results<K: Data, W: Clone + 'static>(
    cx: &mut Context<'_>,
    node: NodeId,
    output: Box<dyn Any + Send>,
) -> Result<()> {
    let results = output.downcast::<Record<K, Vec<W>>>().expect("the operator's own call has returned it");
    for value in results.value {
        cx.forward(node, Record::new(results.key.clone(), value, results.timestamp))?;
    }
    Ok(())
}

fn encode_nullable<T: Data>(cx: &mut Context<'_>, data: &T) -> Result<Option<Vec<u8>>> {
    if data.is_null() {
        return Ok(None);
    }
    Ok(Some(split_stamp(&cx.stamped(data, 0)?).1.to_vec()))
}

fn decode_nullable<T: Data>(cx: &Context<'_>, store: StoreId, bytes: Option<&[u8]>) -> Result<T> {
    match (bytes, T::null()) {
        (Some(bytes), _) => cx.stored(store, bytes),
        (None, Some(null)) => Ok(null),
        (None, None) => fail!(State, "store {} has a null, and its type has none", cx.shared.graph.stores[store].name),
    }
}
