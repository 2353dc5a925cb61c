//! Aggregations in session windows.
//!
//! In the store, an entry's `time` is its session's end, and `extra` is its start.

use std::sync::Arc;
use std::time::Duration;

use highwater_serdes::{Data, Form, SerdeError};

use super::closing::Closing;
use super::combined::Partial;
use super::elements::Folding;
use super::grouped::{aggregating, counting, reducing};
use super::stores::{expire, find_sessions, put_timed};
use super::table::{Change, Lookup, OldValues};
use super::{Grouped, Stream, Table, millis};
use crate::context::Context;
use crate::state::{Entry, Shape, Slot};
use crate::topology::{NodeId, StoreId};
use crate::{Record, Result};

/// Sessions: a key's records with at most a gap between them. One is closed once stream time is more than the
/// gap and the grace period past its end.
///
/// # Examples
/// ```
/// # use std::time::Duration;
/// # use highwater_streams_engine::{Builder, Session, Sessions, TestDriver};
/// # let builder = Builder::new();
/// let visits = Sessions::with_gap(Duration::from_secs(30));
/// builder.stream::<String, i64>("orders").group_by_key().sessions(visits).count("counts");
///
/// let mut driver = TestDriver::new(&builder.build()?)?;
/// driver.pipe("orders", "ann", 250_i64, 1_000)?;
/// driver.pipe("orders", "ann", 100_i64, 20_000)?;
///
/// let visit = Session { key: "ann".to_owned(), start: 1_000, end: 20_000 };
/// assert_eq!(driver.sessions("counts", &"ann".to_owned())?, [(visit, 2_i64)]);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Copy, Debug)]
#[must_use]
pub struct Sessions {
    pub(super) gap: i64,
    grace: i64,
}

/// A key in a session. [`Sessions`] has an example.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Session<K> {
    /// The key.
    pub key: K,
    /// The time of the first record.
    pub start: i64,
    /// The time of the last record.
    pub end: i64,
}

/// A stream that is grouped by key and session. A session that grows emits a deletion of each one that it replaces, and
/// then itself.
///
/// # Examples
/// ```
/// # use std::time::Duration;
/// # use highwater_streams_engine::{Builder, Session, Sessions, TestDriver};
/// # let builder = Builder::new();
/// let visits = Sessions::with_gap(Duration::from_secs(30)).grace(Duration::from_secs(60));
/// let by_visit = builder.stream::<String, i64>("orders").group_by_key().sessions(visits);
/// by_visit.aggregate("totals", 0_i64, |_, cents, total| total + cents, |earlier, later| earlier + later);
///
/// let mut driver = TestDriver::new(&builder.build()?)?;
/// driver.pipe("orders", "ann", 250_i64, 0)?;
/// driver.pipe("orders", "ann", 100_i64, 50_000)?;
/// // This record is within the gap of both sessions, so they merge.
/// driver.pipe("orders", "ann", 50_i64, 25_000)?;
///
/// let visit = Session { key: "ann".to_owned(), start: 0, end: 50_000 };
/// assert_eq!(driver.sessions("totals", &"ann".to_owned())?, [(visit, 400_i64)]);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone)]
#[must_use]
pub struct SessionGrouped<K, V> {
    pub(super) grouped: Grouped<K, V>,
    pub(super) sessions: Sessions,
    pub(super) is_final: bool,
}

struct Aggregation<K, V, A> {
    sessions: Sessions,
    store: StoreId,
    is_final: bool,
    fold: Folding<K, V, A>,
}

impl Sessions {
    /// Sessions with this gap, without a grace period.
    pub fn with_gap(gap: Duration) -> Self {
        Self { gap: millis(gap), grace: 0 }
    }

    /// Sets the grace period for records that are out of order.
    pub fn grace(self, grace: Duration) -> Self {
        Self { grace: millis(grace), ..self }
    }

    /// At this stream time, the sessions that end before the result are closed.
    pub(super) fn first_open(self, time: i64) -> i64 {
        time - self.gap - self.grace
    }
}

impl<K: Data> Data for Session<K> {
    const UNPARTITIONED_BYTES: usize = K::UNPARTITIONED_BYTES + 16;

    fn encode(&self, out: &mut Vec<u8>) -> Result<(), SerdeError> {
        self.encode_in_form(Form::Key, out)
    }

    fn encode_in_form(&self, form: Form, out: &mut Vec<u8>) -> Result<(), SerdeError> {
        self.key
            .encode_in_form(form.of_key(), out)
            .and_then(|()| self.end.encode(out))
            .and_then(|()| self.start.encode(out))
    }

    fn decode(bytes: &[u8]) -> Result<Self, SerdeError> {
        let (key, times) = bytes.split_last_chunk::<16>().ok_or_else(|| SerdeError::new("it has no session"))?;
        Ok(Self { key: K::decode(key)?, end: i64::decode(&times[..8])?, start: i64::decode(&times[8..])? })
    }
}

impl<K: Data, V: Clone + 'static> SessionGrouped<K, V> {
    /// Emits each session once, when it closes, instead of every update.
    pub fn final_results(self) -> Self {
        Self { is_final: true, ..self }
    }

    /// Counts the records of each session.
    pub fn count(&self, name: &str) -> Table<Session<K>, i64> {
        self.fold(name, "count", Folding::merging(counting(), reducing(|one, other| one + other)))
    }

    /// Combines the values of each session, and the results of sessions that merge.
    pub fn reduce(&self, name: &str, reduce: impl Fn(V, V) -> V + Send + Sync + 'static) -> Table<Session<K>, V>
    where
        V: Data,
    {
        let fold = reducing(reduce);
        self.fold(name, "reduce", Folding::merging(Arc::clone(&fold), fold))
    }

    /// Adds each value to its session's aggregate, which starts as `initial`. `merge` combines the aggregates of an earlier
    /// and a later session.
    pub fn aggregate<A: Data>(
        &self,
        name: &str,
        initial: A,
        add: impl Fn(&K, V, A) -> A + Send + Sync + 'static,
        merge: impl Fn(A, A) -> A + Send + Sync + 'static,
    ) -> Table<Session<K>, A> {
        self.fold(name, "aggregate", Folding::merging(aggregating(initial, add), reducing(merge)))
    }

    pub(super) fn fold<A: Data>(&self, name: &str, operator: &str, fold: Folding<K, V, A>) -> Table<Session<K>, A> {
        let aggregation = self.aggregation(name, fold);
        let input = (self.grouped.keyed)(name);
        aggregation.attach(&format!("{operator} {name}"), &input, |aggregation, cx, node, record| {
            let Record { key, value, timestamp } = record;
            if cx.lacks_group(node, key.is_null(), false)? {
                return Ok(());
            }
            aggregation.add(cx, node, Record::new(key, Partial::of_record(value, timestamp), timestamp))?;
            aggregation.close(cx, node, timestamp)
        })
    }

    /// Like [`fold`](Self::fold), for partial aggregates.
    pub(super) fn merge_partials<A: Data>(
        &self,
        name: &str,
        operator: &str,
        partials: &Stream<K, Partial<A>>,
        merge: Folding<K, A, A>,
    ) -> Table<Session<K>, A> {
        self.aggregation(name, merge).attach(
            &format!("{operator} {name}"),
            partials,
            |aggregation, cx, node, record| {
                let time = record.timestamp;
                aggregation.add(cx, node, record)?;
                if cx.has_backlog { Ok(()) } else { aggregation.close(cx, node, time) }
            },
        )
    }

    fn aggregation<W, A: Data>(&self, name: &str, fold: Folding<K, W, A>) -> Aggregation<K, W, A> {
        let store = self.grouped.builder.typed_store::<K, A>(name, Shape::Session, "sessions");
        Aggregation { sessions: self.sessions, store, is_final: self.is_final, fold }
    }
}

impl<K: Data, V: 'static, A: Data> Aggregation<K, V, A> {
    /// Adds the operator, which passes the records of `input` to `handle`.
    fn attach<I: Clone + 'static>(
        self,
        name: &str,
        input: &Stream<K, I>,
        handle: impl Fn(&Self, &mut Context<'_>, NodeId, Record<K, I>) -> Result<()> + Send + Sync + 'static,
    ) -> Table<Session<K>, A> {
        let Self { sessions, store, is_final, .. } = self;
        let aggregation = Arc::new(self);
        let closing = Arc::clone(&aggregation);

        let changes: Stream<_, _> =
            input.then(name, &[store], move |cx, node, record| handle(&aggregation, cx, node, record));
        if is_final {
            input.builder.edit(changes.node, |node| {
                node.timing.holds = Some(store);
                node.timing.delay = sessions.gap + sessions.grace;
                node.timing.grace = sessions.grace;
                node.timing.open_end = Some(Box::new(move |state| state.clocks[store].0 - sessions.grace));
            });
        }
        input.builder.on_advance(changes.node, move |cx, node, time| closing.close(cx, node, time));

        let lookup: Lookup<Session<K>, A> = Arc::new(move |cx, session, _| {
            let key = cx.bytes(&session.key)?;
            cx.get(store, &Slot { key: &key, time: session.end, extra: session.start }.key())
        });
        Table::of_store(changes, store, lookup, OldValues::default())
    }

    fn add(&self, cx: &mut Context<'_>, node: NodeId, record: Record<K, Partial<V>>) -> Result<()> {
        let Record { key, value: mut partial, timestamp } = record;
        let first_open = self.first_open(cx, timestamp);
        let Some(value) = partial.aggregate.take() else { return Ok(()) };

        let bytes = cx.bytes(&key)?;
        let gap = self.sessions.gap;
        let near = find_sessions(cx, self.store, &bytes, first_open.max(partial.first - gap), partial.last + gap)?;
        let start = near.iter().map(|session| session.extra).fold(partial.first, i64::min);
        let end = near.iter().map(|session| session.time).fold(partial.last, i64::max);
        let extends_back = near.iter().all(|session| session.extra > partial.first);
        if end < first_open || extends_back && self.may_reach_closed(cx, &bytes, partial.first, first_open)? {
            return partial.drop_as_late(cx, node);
        }

        let mut merged = None;
        let mut old = None;
        for entry in &near {
            let (aggregate, _) = cx.unstamp::<A>(self.store, &entry.value)?;
            let replaced = self.fold.load(cx, (!self.is_final).then(|| aggregate.clone()))?;
            merged = Some(self.fold.merge(cx, &key, aggregate, merged)?);
            // A session of a single instant keeps its bounds, so it is updated without a deletion.
            if start == end {
                old = replaced;
            } else {
                cx.state.remove(self.store, entry.slot())?;
                let session = Session { key: key.clone(), start: entry.extra, end: entry.time };
                self.update(cx, node, session, Change::new(None, replaced))?;
            }
        }

        let new = self.fold.add(cx, &key, value, merged)?;
        put_timed(cx, self.store, Slot { key: &bytes, time: end, extra: start }, Some(&new), end, true)?;
        self.update(cx, node, Session { key, start, end }, Change::new(Some(new), old))
    }

    /// Whether a record is within the gap of a closed session, or of one that may have been forgotten.
    fn may_reach_closed(&self, cx: &Context<'_>, key: &[u8], time: i64, first_open: i64) -> Result<bool> {
        let reach = (time - self.sessions.gap).max(0);
        if cx.skips_late() || reach >= first_open {
            return Ok(false);
        }
        if reach < first_open - self.retention(cx) {
            return Ok(true);
        }
        Ok(find_sessions(cx, self.store, key, reach, time)?.iter().any(|session| session.time < first_open))
    }

    /// How long a closed session is kept. Without a grace period, each record that is out of order could otherwise
    /// belong to a forgotten one. The store of final results can only have those that are not yet emitted.
    fn retention(&self, cx: &Context<'_>) -> i64 {
        if self.sessions.grace > 0 || self.is_final || cx.skips_late() { 0 } else { self.sessions.gap }
    }

    fn update(&self, cx: &mut Context<'_>, node: NodeId, session: Session<K>, change: Change<A>) -> Result<()> {
        let end = session.end;
        if self.is_final { Ok(()) } else { cx.forward(node, Record::new(session, change, end)) }
    }

    fn close(&self, cx: &mut Context<'_>, node: NodeId, time: i64) -> Result<()> {
        let first_open = self.first_open(cx, time);
        let closed = if self.is_final {
            self.close_before(cx, node, (self.store, first_open), |_| Ok(true))?
        } else {
            let first_kept = first_open - self.retention(cx);
            expire(cx, self.store, first_kept)?
        };
        self.fold.release(cx, self.store, &closed)
    }

    /// The sessions that end before this are closed.
    fn first_open(&self, cx: &mut Context<'_>, time: i64) -> i64 {
        self.sessions.first_open(cx.state.observe(self.store, time))
    }
}

impl<K: Data, V, A: Data> Closing for Aggregation<K, V, A> {
    fn emit_closed(&self, cx: &mut Context<'_>, node: NodeId, entry: &Entry) -> Result<()> {
        let session = Session { key: cx.stored::<K>(self.store, &entry.key)?, start: entry.extra, end: entry.time };
        let (value, _) = cx.unstamp::<A>(self.store, &entry.value)?;
        cx.forward(node, Record::new(session, Change::new(Some(value), None), entry.time))
    }

    fn letter_key(entry: &Entry) -> Vec<u8> {
        [&entry.key[..], &entry.time.to_be_bytes(), &entry.extra.to_be_bytes()].concat()
    }
}
