//! Joins of two streams within a time.
//!
//! Each side keeps its records in a store, and looks its partners up in the other's. In a left or an outer join, a third
//! store has the records without a partner until their window closes.

use std::sync::Arc;
use std::time::Duration;

use highwater_serdes::Data;

use super::stores::{expire, put_timed};
use super::{Either, Stream, millis};
use crate::context::Context;
use crate::state::{Entry, Shape, Slot, join};
use crate::topology::{NodeId, StoreId};
use crate::{DropReason, Record, Result};

/// The first byte of a key in the store of unmatched records.
const RIGHT: u8 = 0;
const LEFT: u8 = 1;

/// How far apart the timestamps of two joined records may be.
#[derive(Clone, Copy, Debug)]
#[must_use]
pub struct JoinWindow {
    before: i64,
    after: i64,
    grace: i64,
}

type Joiner<L, R, W> = Box<dyn Fn(Option<L>, Option<R>) -> Option<W> + Send + Sync>;

struct Join<L, R, W> {
    window: JoinWindow,
    /// By side.
    stores: [StoreId; 2],
    /// By side: whether a record without a partner has a result.
    preserved: [bool; 2],
    unmatched: Option<StoreId>,
    join: Joiner<L, R, W>,
}

impl JoinWindow {
    /// At most this far apart in either direction, without a grace period.
    pub fn within(difference: Duration) -> Self {
        Self::between(difference, difference)
    }

    /// The right record is at most `before` earlier and at most `after` later than the left one.
    pub fn between(before: Duration, after: Duration) -> Self {
        Self { before: millis(before), after: millis(after), grace: 0 }
    }

    /// Sets the grace period for records that are out of order.
    pub fn grace(self, grace: Duration) -> Self {
        Self { grace: millis(grace), ..self }
    }

    /// How much earlier and later than a record of this side its partners may be.
    fn reach(self, side: u8) -> (i64, i64) {
        if side == LEFT { (self.before, self.after) } else { (self.after, self.before) }
    }

    /// At this stream time of a side's store, its earlier records have expired.
    fn first_kept(self, time: i64) -> i64 {
        time - (self.before + self.after + self.grace) + 1
    }
}

impl<K: Data, V: Data> Stream<K, V> {
    /// Joins each pair of records that have the same key and are within the window. `name` starts the stores' names.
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
        let join = Arc::new(Join { window, stores, preserved, unmatched: shared.map(store), join });
        let left = self.keyed(&format!("{name}-left")).map_values(|_, value| Either::Left(value));
        let both = left.merge(&other.keyed(&format!("{name}-right")).map_values(|_, value| Either::Right(value)));
        let (closing, all) = (Arc::clone(&join), stores.into_iter().chain(join.unmatched).collect::<Vec<_>>());
        let joined = both.then(&format!("join {name}"), &all, move |cx, node, record| join.add(cx, node, record));
        self.builder.edit(joined.node, |node| {
            node.timing.holds = closing.unmatched;
            node.timing.overtakes = closing.unmatched.is_some();
        });
        self.builder.on_advance(joined.node, move |cx, node, time| {
            closing.close::<K>(cx, node, time)?;
            // Records of this very time may still come, and need all their partners.
            closing.stores.iter().try_for_each(|store| closing.expire(cx, *store, time - 1))
        });
        joined
    }
}

impl<L: Data, R: Data, W: Clone + 'static> Join<L, R, W> {
    fn add<K: Data>(&self, cx: &mut Context<'_>, node: NodeId, record: Record<K, Either<L, R>>) -> Result<()> {
        let Record { key, value, timestamp: time } = record;
        let (side, left, right) = match value {
            Either::Left(value) => (LEFT, Some(value), None),
            Either::Right(value) => (RIGHT, None, Some(value)),
        };
        let (own, is_preserved) = (self.stores[usize::from(side)], self.preserved[usize::from(side)]);
        let (is_null, stream_time) =
            (left.is_null() && right.is_null(), self.unmatched.map(|it| cx.state.observe(it, time)));
        // Also for a record that is dropped. What it leaves due would otherwise be emitted by the next restart.
        if stream_time == Some(time) {
            self.close::<K>(cx, node, time)?;
        }
        if key.is_null() && is_preserved && !is_null {
            return self.emit(cx, node, Record::new(key, (left, right), time));
        }
        if !key.is_null() {
            self.expire(cx, own, time)?;
        }
        if cx.drops_null(node, key.is_null(), is_null)? {
            return Ok(());
        }
        let bytes = cx.bytes(&key)?;
        let partners = self.partners(cx, side, &bytes, time)?;
        for partner in &partners {
            let (other, pair) = (self.stores[usize::from(1 - side)], (left.clone(), right.clone()));
            let pair = if side == LEFT {
                (pair.0, Some(cx.unstamp(other, &partner.value)?.0))
            } else {
                (Some(cx.unstamp(other, &partner.value)?.0), pair.1)
            };
            self.emit(cx, node, Record::new(key.clone(), pair, time.max(partner.time)))?;
        }
        let keep = |cx: &mut Context<'_>, store, key: &[u8]| {
            let slot = Slot { key, time, extra: cx.state.next_sequence(store) };
            if side == LEFT {
                put_timed(cx, store, slot, left.as_ref(), time, true)
            } else {
                put_timed(cx, store, slot, right.as_ref(), time, true)
            }
        };
        if time >= self.window.first_kept(cx.state.observe(own, time)) {
            keep(cx, own, &bytes)?;
        } else {
            cx.drop_record(node, DropReason::Late)?;
        }
        match self.unmatched.zip(stream_time).filter(|_| is_preserved && partners.is_empty()) {
            Some((store, now)) if time + self.window.reach(side).1 >= now => keep(cx, store, &join(&[&[side], &bytes])),
            Some(_) => self.emit(cx, node, Record::new(key, (left, right), time)),
            None => Ok(()),
        }
    }

    /// The other side's records within the window, which no longer count as unmatched.
    fn partners(&self, cx: &mut Context<'_>, side: u8, key: &[u8], time: i64) -> Result<Vec<Entry>> {
        let ((before, after), other) = (self.window.reach(side), self.stores[usize::from(1 - side)]);
        let first = (time - before).max(self.window.first_kept(cx.state.clocks[other].0));
        let partners = cx.state.fetch(other, key, first, time + after)?;
        if let Some(store) = self.unmatched.filter(|_| self.preserved[usize::from(1 - side)] && !partners.is_empty()) {
            for entry in cx.state.fetch(store, &join(&[&[1 - side], key]), first, time + after)? {
                cx.state.remove(store, entry.slot())?;
            }
        }
        Ok(partners)
    }

    /// Emits the unmatched records whose windows have closed, by time. One waits for those before it.
    fn close<K: Data>(&self, cx: &mut Context<'_>, node: NodeId, time: i64) -> Result<()> {
        let Some(store) = self.unmatched else { return Ok(()) };
        let JoinWindow { before, after, grace } = self.window;
        let reach = if self.preserved[usize::from(RIGHT)] { before.max(after) } else { after };
        let first_open = cx.state.observe(store, time) - reach - grace;
        let first_output = cx.out.records.len();
        for entry in expire(cx, store, first_open)? {
            let pair = match entry.key.first() {
                Some(&LEFT) => (Some(cx.unstamp(store, &entry.value)?.0), None),
                _ => (None, Some(cx.unstamp(store, &entry.value)?.0)),
            };
            let key: K = cx.stored(store, entry.key.get(1..).unwrap_or_default())?;
            self.emit(cx, node, Record::new(key, pair, entry.time))?;
        }
        cx.out.overtaken.push(first_output..cx.out.records.len());
        Ok(())
    }

    fn expire(&self, cx: &mut Context<'_>, store: StoreId, time: i64) -> Result<()> {
        let first_kept = self.window.first_kept(cx.state.observe(store, time));
        expire(cx, store, first_kept).map(drop)
    }

    fn emit<K: Data>(
        &self,
        cx: &mut Context<'_>,
        node: NodeId,
        record: Record<K, (Option<L>, Option<R>)>,
    ) -> Result<()> {
        let Record { key, value: (left, right), timestamp } = record;
        (self.join)(left, right).map_or(Ok(()), |value| cx.forward(node, Record { key, value, timestamp }))
    }
}
