//! Joins of two streams within a time.
//!
//! Each side keeps its records in a store, and looks its partners up in the other's. In a left or an outer join, a third
//! store has the records without a partner until their window closes.

use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_serdes::Data;

use super::closing::Closing;
use super::stores::{discard_expired, put_timed};
use super::{Either, Stream, millis};
use crate::context::Context;
use crate::state::{Entry, Shape, Slot, join, split_stamp};
use crate::topology::{Graph, NodeId, StoreId};
use crate::{Bug, RawRecord, Record, Result};

/// The first byte of a key in the store of unmatched records.
const RIGHT: u8 = 0;
const LEFT: u8 = 1;

/// How far apart the timestamps of two joined records may be.
///
/// # Examples
/// ```
/// # use std::time::Duration;
/// # use highwater_streams_engine::{Builder, JoinWindow, Record, TestDriver};
/// # let builder = Builder::new();
/// let orders = builder.stream::<String, i64>("orders");
/// let payments = builder.stream::<String, i64>("payments");
/// // A payment follows its order within a minute.
/// let window = JoinWindow::between(Duration::ZERO, Duration::from_secs(60));
/// orders.join("paid", &payments, window, |due, paid| paid - due).to("tips");
///
/// let mut driver = TestDriver::new(&builder.build()?)?;
/// driver.pipe("orders", "ann", 250_i64, 1_000)?;
/// driver.pipe("payments", "ann", 300_i64, 20_000)?;
/// driver.pipe("payments", "ann", 900_i64, 90_000)?;
/// assert_eq!(driver.read("tips")?, [Record::new("ann".to_owned(), 50_i64, 20_000)]);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Copy, Debug)]
#[must_use]
pub struct JoinWindow {
    before: i64,
    after: i64,
    grace: i64,
    /// How late a record may be, and still find its partners. At least the grace period counts.
    lateness: i64,
}

/// The left and the right value. A single record has only that of its side.
type Pair<L, R> = (Option<L>, Option<R>);
type Joiner<L, R, W> = Box<dyn Fn(Option<L>, Option<R>) -> Option<W> + Send + Sync>;

struct Join<K, L, R, W> {
    name: String,
    window: JoinWindow,
    /// Indexed by `RIGHT` and `LEFT`, so the right side comes first.
    stores: [StoreId; 2],
    /// By side: whether a record without a partner has a result.
    preserved: [bool; 2],
    unmatched: Option<StoreId>,
    join: Joiner<L, R, W>,
    key: PhantomData<fn(K)>,
}

impl JoinWindow {
    /// At most this far apart in either direction, without a grace period.
    pub fn within(difference: Duration) -> Self {
        Self::between(difference, difference)
    }

    /// The right record is at most `before` earlier and at most `after` later than the left one.
    pub fn between(before: Duration, after: Duration) -> Self {
        Self { before: millis(before), after: millis(after), grace: 0, lateness: 0 }
    }

    /// Sets the grace period for records that are out of order.
    pub fn grace(self, grace: Duration) -> Self {
        Self { grace: millis(grace), ..self }
    }

    /// For SQL: keeps records for partners that are this late, although unmatched ones wait only for the grace period.
    #[doc(hidden)]
    pub fn allowing_lateness(self, lateness: Duration) -> Self {
        Self { lateness: millis(lateness), ..self }
    }

    /// How much earlier and later than a record of this side its partners may be.
    fn reach(self, side: u8) -> (i64, i64) {
        if side == LEFT { (self.before, self.after) } else { (self.after, self.before) }
    }

    /// At this stream time of a side's store, its earlier records have expired.
    fn first_kept(self, time: i64) -> i64 {
        // Kafka Streams' retention alone would lose a partner exactly on the bound of a one-sided window.
        let retention = (self.before + self.after + self.grace.max(self.lateness) - 1).max(self.before.max(self.after));
        time - retention
    }
}

impl<K: Data, V: Data> Stream<K, V> {
    /// Joins each pair of records that have the same key and are within the window. `name` starts the stores' names.
    /// [`JoinWindow`] has an example.
    pub fn join<R: Data, W: Clone + 'static>(
        &self,
        name: &str,
        other: &Stream<K, R>,
        window: JoinWindow,
        join: impl Fn(V, R) -> W + Send + Sync + 'static,
    ) -> Stream<K, W> {
        self.joined(name, other, window, [false, false], Box::new(move |left, right| Some(join(left?, right?))))
    }

    /// Like [`join`](Self::join). A record of this stream without a partner is emitted when its window has closed.
    ///
    /// # Examples
    /// ```
    /// # use std::time::Duration;
    /// # use highwater_streams_engine::{Builder, JoinWindow, Record, TestDriver};
    /// # let builder = Builder::new();
    /// let orders = builder.stream::<String, i64>("orders");
    /// let payments = builder.stream::<String, i64>("payments");
    /// let window = JoinWindow::within(Duration::from_secs(60));
    /// orders.left_join("paid", &payments, window, |due, paid| due - paid.unwrap_or(0)).to("debts");
    ///
    /// let mut driver = TestDriver::new(&builder.build()?)?;
    /// driver.pipe("orders", "ann", 250_i64, 0)?;
    /// assert!(driver.read::<String, i64>("debts")?.is_empty());
    ///
    /// // A later record of any key closes the window.
    /// driver.pipe("orders", "bob", 100_i64, 90_000)?;
    /// assert_eq!(driver.read("debts")?, [Record::new("ann".to_owned(), 250_i64, 0)]);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn left_join<R: Data, W: Clone + 'static>(
        &self,
        name: &str,
        other: &Stream<K, R>,
        window: JoinWindow,
        join: impl Fn(V, Option<R>) -> W + Send + Sync + 'static,
    ) -> Stream<K, W> {
        self.joined(name, other, window, [false, true], Box::new(move |left, right| Some(join(left?, right))))
    }

    /// Like [`left_join`](Self::left_join), for both streams.
    pub fn outer_join<R: Data, W: Clone + 'static>(
        &self,
        name: &str,
        other: &Stream<K, R>,
        window: JoinWindow,
        join: impl Fn(Option<V>, Option<R>) -> W + Send + Sync + 'static,
    ) -> Stream<K, W> {
        self.joined(name, other, window, [true, true], Box::new(move |left, right| Some(join(left, right))))
    }

    fn joined<R: Data, W: Clone + 'static>(
        &self,
        name: &str,
        other: &Stream<K, R>,
        window: JoinWindow,
        preserved: [bool; 2],
        join: Joiner<V, R, W>,
    ) -> Stream<K, W> {
        let store_name = |suffix: &str| format!("{name}-{suffix}-join-store");
        let store = |suffix: &str| self.builder.store(&store_name(suffix), Shape::Window, "join");
        let (kind, shared) = match preserved {
            [false, false] => ("", None),
            [false, true] => ("outer-", Some("left-shared")),
            [true, _] => ("outer-", Some("outer-shared")),
        };
        self.builder.require(!name.is_empty(), || "a join of two streams has state, and needs a name".to_owned());
        let left_suffix = if preserved[0] { "outer-this" } else { "this" };
        let stores = [
            self.builder.typed_store::<K, R>(&store_name(&format!("{kind}other")), Shape::Window, "join"),
            self.builder.typed_store::<K, V>(&store_name(left_suffix), Shape::Window, "join"),
        ];
        let join = Arc::new(Join {
            name: name.to_owned(),
            window,
            stores,
            preserved,
            unmatched: shared.map(store),
            join,
            key: PhantomData,
        });

        let left = self.keyed(&format!("{name}-left")).map_values(|_, value| Either::Left(value));
        let both = left.merge(&other.keyed(&format!("{name}-right")).map_values(|_, value| Either::Right(value)));
        let closing = Arc::clone(&join);
        let all: Vec<_> = stores.into_iter().chain(join.unmatched).collect();
        let joined = both.then(&format!("join {name}"), &all, move |cx, node, record| join.add(cx, node, record));

        self.builder.edit(joined.node, |node| {
            node.timing.holds = closing.unmatched;
            node.timing.delay = closing.unmatched.map_or(0, |_| window.before.max(window.after) + window.grace);
            node.timing.overtakes = closing.unmatched.is_some();
        });
        self.builder.on_advance(joined.node, move |cx, node, time| {
            closing.close(cx, node, time, |_| Ok(true))?;
            // Records of this very time may still come, and need all their partners.
            for store in closing.stores {
                closing.expire(cx, store, time - 1)?;
            }
            Ok(())
        });
        joined
    }
}

impl<K: Data, L: Data, R: Data, W: Clone + 'static> Join<K, L, R, W> {
    fn add(&self, cx: &mut Context<'_>, node: NodeId, record: Record<K, Either<L, R>>) -> Result<()> {
        let Record { key, value, timestamp: time } = record;
        let (side, single) = match value {
            Either::Left(value) => (LEFT, (Some(value), None)),
            Either::Right(value) => (RIGHT, (None, Some(value))),
        };
        let is_null = single.0.is_null() && single.1.is_null();

        // Also for a record that is dropped. What it leaves due would otherwise be emitted by the next restart.
        if self.unmatched.is_some_and(|store| cx.state.observe(store, time) <= time) {
            self.close(cx, node, time, |cx| self.has_no_result(cx, side, &key, time))?;
        }

        let is_preserved = self.preserved[usize::from(side)];
        if !key.is_null() {
            self.expire(cx, self.stores[usize::from(side)], time)?;
        } else if is_preserved && !is_null {
            return self.emit(cx, node, Record::new(key, single, time));
        }
        if cx.cannot_join(node, key.is_null() && !is_preserved, is_null)? {
            return Ok(());
        }
        self.join_and_keep(cx, node, side, Record::new(key, single, time))
    }

    fn join_and_keep(&self, cx: &mut Context<'_>, node: NodeId, side: u8, record: Record<K, Pair<L, R>>) -> Result<()> {
        let time = record.timestamp;
        let key = cx.bytes(&record.key)?;
        let is_too_late = self.has_closed_partner(cx, side, &key, time)?;
        let is_matched = self.emit_pairs(cx, node, side, &key, &record)?;

        let own = self.stores[usize::from(side)];
        let is_kept = time >= self.window.first_kept(cx.state.observe(own, time));
        if is_kept {
            keep(cx, own, &key, &record.value, time)?;
        }
        if !is_kept || is_too_late || self.may_miss_partners(cx, side, time) {
            cx.drop_as_late(node, time)?;
            // Its pairs are right, but it may have had partners that are gone.
            if !cx.skips_late() {
                return Ok(());
            }
        }

        let Some(store) = self.unmatched.filter(|_| self.preserved[usize::from(side)] && !is_matched) else {
            return Ok(());
        };
        // Unlike in Kafka Streams, a record that is out of order also waits for partners within the grace period.
        let grace = if cx.shared.settings.has(Bug::UnmatchedAtOnce) { 0 } else { self.window.grace };
        if time + self.window.reach(side).1 + grace >= cx.state.clocks[store].0 {
            keep(cx, store, &join(&[&[side], &key]), &record.value, time)
        } else {
            self.emit(cx, node, record)
        }
    }

    /// Joins a record with its partners, which no longer count as unmatched. Returns whether it has any.
    fn emit_pairs(
        &self,
        cx: &mut Context<'_>,
        node: NodeId,
        side: u8,
        key: &[u8],
        record: &Record<K, Pair<L, R>>,
    ) -> Result<bool> {
        let other = self.stores[usize::from(1 - side)];
        let (first, last) = self.partner_times(cx, side, record.timestamp);
        let partners = cx.state.fetch(other, key, first, last)?;

        if let Some(store) = self.unmatched.filter(|_| self.preserved[usize::from(1 - side)] && !partners.is_empty()) {
            for entry in cx.state.fetch(store, &join(&[&[1 - side], key]), first, last)? {
                cx.state.remove(store, entry.slot())?;
            }
        }

        for partner in &partners {
            let pair = if side == LEFT {
                (record.value.0.clone(), Some(cx.unstamp(other, &partner.value)?.0))
            } else {
                (Some(cx.unstamp(other, &partner.value)?.0), record.value.1.clone())
            };
            self.emit(cx, node, Record::new(record.key.clone(), pair, record.timestamp.max(partner.time)))?;
        }
        Ok(!partners.is_empty())
    }

    /// The first and the last time of those partners of a record that have not expired.
    fn partner_times(&self, cx: &Context<'_>, side: u8, time: i64) -> (i64, i64) {
        let (before, after) = self.window.reach(side);
        ((time - before).max(self.window.first_kept(self.other_time(cx, side))), time + after)
    }

    /// Whether a record is so far behind the other side that a part of its window has expired there.
    fn may_miss_partners(&self, cx: &Context<'_>, side: u8, time: i64) -> bool {
        let other_time = self.other_time(cx, side);
        other_time > time && self.window.first_kept(other_time) > (time - self.window.reach(side).0).max(0)
    }

    /// Whether the window of one of a record's partners has closed, so that it may have been emitted as unmatched.
    fn has_closed_partner(&self, cx: &mut Context<'_>, side: u8, key: &[u8], time: i64) -> Result<bool> {
        let Some(store) = self.unmatched.filter(|_| self.preserved[usize::from(1 - side)]) else { return Ok(false) };
        let last_closed = cx.state.clocks[store].0 - self.window.reach(1 - side).1 - self.window.grace - 1;

        let (first, last) = self.partner_times(cx, side, time);
        let other = self.stores[usize::from(1 - side)];
        Ok(first <= last_closed && !cx.state.fetch(other, key, first, last.min(last_closed))?.is_empty())
    }

    fn other_time(&self, cx: &Context<'_>, side: u8) -> i64 {
        cx.state.clocks[self.stores[usize::from(1 - side)]].0
    }

    /// Whether a record that is not late emits nothing on arrival.
    fn has_no_result(&self, cx: &mut Context<'_>, side: u8, key: &K, time: i64) -> Result<bool> {
        if key.is_null() {
            return Ok(false);
        }
        let key = cx.bytes(key)?;
        let (first, last) = self.partner_times(cx, side, time);
        Ok(cx.state.fetch(self.stores[usize::from(1 - side)], &key, first, last)?.is_empty())
    }

    /// Emits the unmatched records whose windows have closed, by time. One waits for those before it.
    fn close(
        &self,
        cx: &mut Context<'_>,
        node: NodeId,
        time: i64,
        is_last: impl FnOnce(&mut Context<'_>) -> Result<bool>,
    ) -> Result<()> {
        let Some(store) = self.unmatched else { return Ok(()) };
        let JoinWindow { before, after, grace, .. } = self.window;
        let reach = if self.preserved[usize::from(RIGHT)] { before.max(after) } else { after };
        let first_open = cx.state.observe(store, time) - reach - grace;

        let first_output = cx.out.records.len();
        self.close_before(cx, node, (store, first_open), is_last)?;
        cx.out.overtaken.push(first_output..cx.out.records.len());
        Ok(())
    }

    fn expire(&self, cx: &mut Context<'_>, store: StoreId, time: i64) -> Result<()> {
        let first_kept = self.window.first_kept(cx.state.observe(store, time));
        discard_expired(cx, store, first_kept)
    }

    fn emit(&self, cx: &mut Context<'_>, node: NodeId, record: Record<K, Pair<L, R>>) -> Result<()> {
        let Record { key, value: (left, right), timestamp } = record;
        (self.join)(left, right).map_or(Ok(()), |value| cx.forward(node, Record { key, value, timestamp }))
    }
}

impl<K: Data, L: Data, R: Data, W: Clone + 'static> Closing for Join<K, L, R, W> {
    fn emit_closed(&self, cx: &mut Context<'_>, node: NodeId, entry: &Entry) -> Result<()> {
        let store = self.unmatched.expect("only unmatched records are emitted later");
        let single = match entry.key.first() {
            Some(&LEFT) => (Some(cx.unstamp(store, &entry.value)?.0), None),
            _ => (None, Some(cx.unstamp(store, &entry.value)?.0)),
        };
        let key = cx.stored(store, entry.key.get(1..).unwrap_or_default())?;
        self.emit(cx, node, Record::new(key, single, entry.time))
    }

    fn letter_key(entry: &Entry) -> Vec<u8> {
        entry.key.get(1..).unwrap_or_default().to_vec()
    }

    fn letter_value(&self, graph: &Graph, entry: &Entry) -> Bytes {
        let value = Bytes::copy_from_slice(split_stamp(&entry.value).1);
        let Some(format) = &graph.letter_format else { return value };

        let side = if entry.key.first() == Some(&LEFT) { "left" } else { "right" };
        let record = RawRecord { timestamp: entry.time, value: Some(value.clone()), ..RawRecord::default() };
        format.value_of(&format!("{}-{side}", self.name), &record).map_or(value, Bytes::from)
    }
}

/// Adds a single record to a store.
fn keep<L: Data, R: Data>(
    cx: &mut Context<'_>,
    store: StoreId,
    key: &[u8],
    single: &Pair<L, R>,
    time: i64,
) -> Result<()> {
    let slot = Slot { key, time, extra: cx.state.next_sequence(store) };
    match single {
        (Some(left), _) => put_timed(cx, store, slot, Some(left), time, true),
        (None, right) => put_timed(cx, store, slot, right.as_ref(), time, true),
    }
}
