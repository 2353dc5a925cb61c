//! The operator that combines records into partial aggregates, in a cache.
//!
//! A *pane* is a span of time whose records are all in the same windows. A partial aggregate has records of one key,
//! and of one pane or session.
//!
//! Invariants, which give the windows the results and the late records that they would have without combining:
//! * A partial aggregate takes the place of its first record in the stream, with the stream time of that place.
//! * A later record joins it only if that record is not late, and so has the same effect at the earlier place.
//! * A record that may be late stays alone, and keeps its input record for a dead letter.
//! * Before a repartition, a partial aggregate has the place of the source record of each of its records, or of none.
//! * A flush ends at the stream time of the last record, if necessary with an empty partial aggregate.

use std::time::Duration;

use highwater_serdes::Data;
use highwater_wire::records::Record as Fetched;

use super::Partial;
use super::panes::{Pane, Panes};
use crate::cache::{Cache, Cached, encoded_len};
use crate::context::{Context, SourcePlace, SourcePlaces};
use crate::dsl::grouped::Fold;
use crate::topology::{NodeId, TopicId};
use crate::{Bug, Record, Result, Sessions, Stream};

/// A partial aggregate that is larger, with its key, takes no more records. If it then fails for its size, few are lost.
const PARTIAL_BYTES_MAX: usize = 4 << 10;
/// The most places in a partial aggregate. They are copied for each record that may have to be undone.
const SOURCES_MAX: usize = 256;
/// What a partial aggregate takes in a store or in the output, besides its key and its value.
const COPY_BYTES: usize = 100;

/// Adds values `V`, which may be partial aggregates themselves, to partial aggregates `A`.
pub(super) struct Combiner<K, V, A> {
    pub windowing: Windowing,
    pub is_final: bool,
    /// How many entries or records a flush writes for each partial aggregate.
    pub copies: usize,
    /// Whether the partial aggregates pass a repartition, behind which any of them may be late.
    pub keeps_sources: bool,
    pub add: Fold<K, V, A>,
}

/// Which records can be combined.
#[derive(Clone, Copy)]
pub(super) enum Windowing {
    Panes(Panes),
    Sessions(Sessions),
}

#[derive(Clone)]
struct Accumulator<A> {
    partial: Partial<A>,
    /// The time of the cache after its first record.
    time: i64,
    /// The size of the key and the aggregate, when it was last measured.
    bytes: usize,
    copies: usize,
    may_be_late: bool,
    /// The input record of one that may be late.
    origin: Option<Box<(TopicId, Fetched)>>,
    sources: SourcePlaces,
}

impl<K: Data, V: 'static, A: Data> Combiner<K, V, A> {
    /// Adds the operator to a stream. `as_partial` gets each value with its timestamp.
    pub fn attach<I: Clone + 'static>(
        self,
        name: &str,
        input: &Stream<K, I>,
        as_partial: impl Fn(I, i64) -> Partial<V> + Send + Sync + 'static,
    ) -> Stream<K, Partial<A>> {
        let partials =
            input.then(&format!("combine {name}"), &[], move |cx, node, Record { key, value, timestamp }| {
                if cx.lacks_group(node, key.is_null(), false)? {
                    return Ok(());
                }

                let input = as_partial(value, timestamp);
                // Later partial aggregates would inherit a timestamp that is ahead of the wall clock.
                if cx.may_cache(node) && timestamp <= cx.state.time_max {
                    return self.cache(cx, node, Record::new(key, input, timestamp));
                }
                let partial = input.map(|value| (self.add)(&key, value, None));
                cx.forward(node, Record::new(key, partial, timestamp))
            });
        input.builder.edit(partials.node, |node| node.timing.caches = true);
        partials
    }

    fn cache(&self, cx: &mut Context<'_>, node: NodeId, record: Record<K, Partial<V>>) -> Result<()> {
        let Record { key, value: input, timestamp } = record;
        let pane = self.windowing.pane_of(input.first);
        let source = if self.keeps_sources { cx.source() } else { None };
        let id = &mut cx.out.scratch;
        id.clear();
        id.extend_from_slice(&pane.start.to_be_bytes());
        key.encode_in_form(cx.shared.settings.key_form(), id)?;

        let mut cache = cx.state.caches.writer::<K, Accumulator<A>>(node, cx.shared.settings.may_skip());
        let time = cache.time().max(timestamp);
        // A pane that has ended gets few more records, and its windows may be due.
        if self.is_final && (0..pane.start).contains(&cache.time()) {
            cache.request_flush();
        }

        // The task's stream time also covers the records of earlier flushes.
        let stream_time = cx.stream_time.max(time);
        let joined = cache.find(id).filter(|(_, earlier)| {
            stream_time < pane.late_from
                && !earlier.may_be_late
                && earlier.has_space_for(&input)
                && earlier.sources.is_empty() == source.is_none()
                && self.windowing.continues(&earlier.partial, input.first, stream_time)
        });
        if let Some((place, _)) = joined {
            return cache.update(place, time, |accumulator| {
                accumulator.sources.extend(source);
                self.add_to(accumulator, &key, input, id)
            });
        }

        let may_be_late = self.windowing.may_be_late(input.first, stream_time);
        let origin = cx.origin.filter(|_| may_be_late).map(|(topic, record)| Box::new((topic, record.clone())));
        let partial = input.map(|value| (self.add)(&key, value, None));
        let bytes = id.len() + encoded_len(partial.aggregate.as_ref(), id)?;
        let sources = source.into_iter().collect();
        let accumulator = Accumulator { partial, time, bytes, copies: self.copies, may_be_late, origin, sources };
        cache.push(id, key, accumulator, time);
        Ok(())
    }

    fn add_to(&self, accumulator: &mut Accumulator<A>, key: &K, input: Partial<V>, id: &mut Vec<u8>) -> Result<()> {
        let Some(value) = input.aggregate else { return Ok(()) };
        let partial = &mut accumulator.partial;
        let records_before = partial.records;

        partial.aggregate = Some((self.add)(key, value, partial.aggregate.take()));
        partial.first = partial.first.min(input.first);
        partial.last = partial.last.max(input.last);
        partial.records += input.records;

        // Only its encoding shows the size of an aggregate, so it is measured whenever its records have doubled.
        if partial.records.ilog2() > records_before.ilog2() {
            accumulator.bytes = id.len() + encoded_len(partial.aggregate.as_ref(), id)?;
        }
        Ok(())
    }
}

impl Windowing {
    /// The most windows that one record is in.
    pub fn overlap(self) -> usize {
        match self {
            Self::Panes(panes) => panes.overlap(),
            Self::Sessions(_) => 1,
        }
    }

    /// For sessions, all time is one pane.
    #[inline]
    fn pane_of(self, time: i64) -> Pane {
        match self {
            Self::Panes(panes) => panes.at(time),
            Self::Sessions(_) => Pane { start: 0, late_from: i64::MAX },
        }
    }

    /// Whether a record at `time` may miss a window or a session that has closed.
    fn may_be_late(self, time: i64, stream_time: i64) -> bool {
        match self {
            Self::Panes(panes) => stream_time >= panes.at(time).late_from,
            Self::Sessions(sessions) => time - sessions.gap < sessions.first_open(stream_time),
        }
    }

    /// Whether a record at `time` ends up in the windows of a partial aggregate of its pane.
    fn continues<A>(self, earlier: &Partial<A>, time: i64, stream_time: i64) -> bool {
        match self {
            Self::Panes(_) => true,
            // A record before the first could reach a session that has closed meanwhile.
            Self::Sessions(sessions) => {
                earlier.last >= sessions.first_open(stream_time)
                    && (earlier.first..=earlier.last + sessions.gap).contains(&time)
            }
        }
    }
}

impl<A> Accumulator<A> {
    fn has_space_for<V>(&self, input: &Partial<V>) -> bool {
        (1..=u16::MAX - input.records).contains(&self.partial.records)
            && self.bytes <= PARTIAL_BYTES_MAX
            && self.sources.len() < SOURCES_MAX
    }
}

impl<K: Data, A: Data> Cached<K> for Accumulator<A> {
    fn bytes(&self) -> usize {
        self.copies * (COPY_BYTES + self.bytes) + self.sources.len() * size_of::<SourcePlace>()
    }

    fn flush(cache: Cache<K, Self>, cx: &mut Context<'_>, node: NodeId, start: Duration) -> Result<()> {
        let lagging = cache.entries.last().filter(|(_, last)| last.time < cache.time);
        let end = lagging.map(|(key, _)| Record::new(key.clone(), Partial::<A>::empty(cache.time), cache.time));

        // Behind a processor, the windows may be ahead of the task's stream time.
        let is_retimed = cx.shared.graph.lineages[node].is_retimed;
        let overtakes = cx.shared.settings.has(Bug::PartialsOvertake);
        for (key, Accumulator { partial, time, may_be_late, origin, sources, .. }) in cache.entries {
            let time = if overtakes { partial.last } else { time };
            let further_records = partial.records.saturating_sub(1);
            let record = Record::new(key, partial, time);

            cx.out.cached_input = origin;
            cx.out.cached_sources = sources;
            if !cx.flush_entry(node, record, |partial| partial.aggregate.as_ref(), may_be_late || is_retimed, start)? {
                cx.out.repeat_last_drop(further_records.into());
            }
        }
        if let Some(record) = end {
            cx.flush_entry(node, record, |partial| partial.aggregate.as_ref(), false, start)?;
        }
        Ok(())
    }
}
