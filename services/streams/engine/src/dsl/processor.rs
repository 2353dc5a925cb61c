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
    /// An error stops the application, since there is no record to skip.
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
    types: PhantomData<fn(K, V)>,
}

impl<K: Clone + 'static, V: Clone + 'static> ProcessorContext<'_, '_, K, V> {
    /// Passes a record to the next operators.
    ///
    /// # Errors
    /// The timestamp is negative or after the year 9999, or one of these operators fails. The error must be returned.
    pub fn forward(&mut self, record: Record<K, V>) -> Result<()> {
        check_time(record.timestamp)?;
        self.cx.forward(self.node, record)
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
        let (graph, node) = (self.cx.shared.graph, &self.cx.shared.graph.nodes[self.node]);
        if !node.stores.contains(&store) {
            fail!(
                Topology,
                "{} uses store {}, which is not in its list",
                node.name,
                graph.stores.get(store).map_or("", |it| &it.name)
            );
        }
        Ok(self.cx)
    }
}

impl<K: Data, V: Data> Stream<K, V> {
    /// Passes the records through a processor that may use these stores. With stores, a changed key is repartitioned first.
    pub fn process<P: Processor<K, V>>(&self, name: &str, stores: &[Store], processor: P) -> Stream<P::Key, P::Value> {
        let ids: Vec<_> = stores.iter().map(|store| store.id).collect();
        let (input, processor) = (if ids.is_empty() { self.clone() } else { self.keyed(name) }, Arc::new(processor));
        let (punctuated, expiring) = (Arc::clone(&processor), stores.iter().filter(|it| it.retention.is_some()));
        let expiring: Arc<[Store]> = expiring.copied().collect();
        let after_record = Arc::clone(&expiring);
        let output = input.then(&format!("process {name}"), &ids, move |cx, node, record| {
            processor.process(&mut ProcessorContext { cx, node, types: PhantomData }, record)?;
            after_record.iter().try_for_each(|store| store.expire(cx, -1))
        });
        self.builder.edit(output.node, |node| node.timing.retimes = true);
        if !expiring.is_empty() {
            self.builder
                .on_advance(output.node, move |cx, _, time| expiring.iter().try_for_each(|it| it.expire(cx, time)));
        }
        if let Some(schedule) = punctuated.schedule() {
            let punctuate = move |cx: &mut Context<'_>, node, time| {
                punctuated.punctuate(&mut ProcessorContext { cx, node, types: PhantomData }, time)
            };
            self.builder.edit(output.node, |node| node.punctuation = Some((schedule, Box::new(punctuate))));
        }
        Stream { is_key_changed: true, ..output }
    }
}

pub(super) fn check_time(time: i64) -> Result<()> {
    if !(0..=TIME_MAX).contains(&time) {
        fail!(Record, "the timestamp {time} is negative or after the year 9999");
    }
    Ok(())
}
