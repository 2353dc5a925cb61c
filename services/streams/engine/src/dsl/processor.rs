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
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Schedule {
    /// After a task's first record, and whenever its stream time has reached another multiple of this.
    StreamTime(Duration),
    /// At this interval from the task's start. Unlike all else, it differs between a run and its replay.
    WallClock(Duration),
}

/// What a [`Processor`] works with. Its stores take it as their first argument.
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
    pub fn process<P: Processor<K, V>>(&self, name: &str, stores: &[Store], processor: P) -> Stream<P::Key, P::Value> {
        let ids: Vec<_> = stores.iter().map(|store| store.id).collect();
        let input = if ids.is_empty() { self.clone() } else { self.keyed(name) };
        let expiring: Arc<[Store]> = stores.iter().filter(|store| store.retention.is_some()).copied().collect();
        let punctuated = Arc::new(processor);

        let processor = Arc::clone(&punctuated);
        let after_record = Arc::clone(&expiring);
        let output = input.then(&format!("process {name}"), &ids, move |cx, node, record| {
            processor.process(&mut ProcessorContext { cx, node, is_punctuation: false, types: PhantomData }, record)?;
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
