//! Aggregations without windows.

use std::rc::Rc;
use std::sync::Arc;

use highwater_serdes::{Data, SerdeError};

use super::table::{Change, OldValues, plain_lookup};
use super::{Builder, SessionGrouped, Sessions, Stream, Table, WindowGrouped, Windows};
use crate::state::Shape;
use crate::{DropReason, Record};

/// Adds a value to an aggregate, or makes the first.
pub(super) type Fold<K, V, A> = Arc<dyn Fn(&K, V, Option<A>) -> A + Send + Sync>;
type Keyed<K, V> = Rc<dyn Fn(&str) -> Stream<K, V>>;

/// A stream that is grouped by key. An aggregation's name is that of its store, and of its repartition if one is needed.
/// Records with a null key are dropped.
#[derive(Clone)]
#[must_use]
pub struct Grouped<K, V> {
    pub(super) builder: Builder,
    /// The records in their keys' partitions, given the name of the state.
    pub(super) keyed: Keyed<K, V>,
    is_null: Arc<dyn Fn(&V) -> bool + Send + Sync>,
    streams: usize,
}

/// A value of one of two [cogrouped](Grouped::cogroup) streams.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Either<L, R> {
    /// Of the first.
    Left(L),
    /// Of the second.
    Right(R),
}

/// A table that is grouped by a new key. See [`Table::group_by`].
#[derive(Clone)]
#[must_use]
pub struct GroupedTable<K, V>(pub(super) Stream<K, Regrouped<V>>);

/// The row that joins a group, and the one that leaves it. At least one is there.
#[derive(Clone)]
pub(super) struct Regrouped<V> {
    pub new: Option<V>,
    pub old: Option<V>,
}

impl<K: Data, V: Data> Grouped<K, V> {
    pub(super) fn of(stream: &Stream<K, V>) -> Self {
        let (builder, stream) = (stream.builder.clone(), stream.clone());
        let keyed = move |name: &str| {
            if !stream.is_key_changed {
                return stream.clone();
            }
            let with_keys: Stream<K, V> = stream.then(&format!("group {name}"), &[], |cx, node, record| {
                if cx.drops_null(node, record.key.is_null(), false)? { Ok(()) } else { cx.forward(node, record) }
            });
            with_keys.repartition(name, None)
        };
        Self { builder, keyed: Rc::new(keyed), is_null: Arc::new(V::is_null), streams: 1 }
    }

    /// Combines each key's values. Null values are dropped.
    pub fn reduce(&self, name: &str, reduce: impl Fn(V, V) -> V + Send + Sync + 'static) -> Table<K, V> {
        self.fold(name, "reduce", reducing(reduce))
    }
}

impl<K: Data, V: Clone + 'static> Grouped<K, V> {
    /// Counts each key's records. Null values are dropped.
    pub fn count(&self, name: &str) -> Table<K, i64> {
        self.fold(name, "count", counting())
    }

    /// Adds each value to its key's aggregate, which starts as `initial`. Null values are dropped.
    pub fn aggregate<A: Data>(
        &self,
        name: &str,
        initial: A,
        add: impl Fn(&K, V, A) -> A + Send + Sync + 'static,
    ) -> Table<K, A> {
        self.fold(name, "aggregate", aggregating(initial, add))
    }

    /// Groups two streams together, so that one aggregate takes the values of both.
    pub fn cogroup<W: Clone + 'static>(&self, other: &Grouped<K, W>) -> Grouped<K, Either<V, W>> {
        let (left, right, number) = (Rc::clone(&self.keyed), Rc::clone(&other.keyed), self.streams + 1);
        let nulls = (Arc::clone(&self.is_null), Arc::clone(&other.is_null));
        let keyed = move |name: &str| {
            let left = left(name).map_values(|_, value| Either::Left(value));
            left.merge(&right(&format!("{name}-{number}")).map_values(|_, value| Either::Right(value)))
        };
        let is_null = move |value: &Either<V, W>| match value {
            Either::Left(value) => nulls.0(value),
            Either::Right(value) => nulls.1(value),
        };
        Grouped { builder: self.builder.clone(), keyed: Rc::new(keyed), is_null: Arc::new(is_null), streams: number }
    }

    /// Aggregates in tumbling, hopping or sliding windows.
    pub fn windowed_by(&self, windows: Windows) -> WindowGrouped<K, V> {
        WindowGrouped { grouped: self.clone(), is_null: Arc::clone(&self.is_null), windows, is_final: false }
    }

    /// Aggregates in sessions.
    pub fn sessions(&self, sessions: Sessions) -> SessionGrouped<K, V> {
        SessionGrouped { grouped: self.clone(), sessions, is_final: false }
    }

    fn fold<A: Data>(&self, name: &str, operator: &str, fold: Fold<K, V, A>) -> Table<K, A> {
        let (store, own) = (self.builder.store(name, Shape::Plain, "table"), OldValues::default());
        let (is_null, old_values) = (Arc::clone(&self.is_null), own.clone());
        let changes = (self.keyed)(name).then(
            &format!("{operator} {name}"),
            &[store],
            move |cx, node, Record { key, value, timestamp }| {
                if cx.drops_null(node, key.is_null(), is_null(&value))? {
                    return Ok(());
                }
                let bytes = cx.bytes(&key)?;
                let (current, time) = cx.get::<A>(store, &bytes)?.unzip();
                let old = old_values.are_wanted().then(|| current.clone()).flatten();
                let (new, timestamp) = (fold(&key, value, current), timestamp.max(time.unwrap_or(0)));
                cx.put(store, bytes, Some(&new), timestamp)?;
                cx.forward(node, Record::new(key, Change::new(Some(new), old), timestamp))
            },
        );
        Table::of_store(changes, store, plain_lookup(store), own)
    }
}

impl<K: Data, V: Data> GroupedTable<K, V> {
    /// Counts each group's rows. An emptied group stays, with 0.
    pub fn count(&self, name: &str) -> Table<K, i64> {
        self.fold(name, "count", counting(), |_, _, count| count - 1)
    }

    /// Combines each group's values. `subtract` gets the aggregate, and the value that leaves it.
    pub fn reduce(
        &self,
        name: &str,
        add: impl Fn(V, V) -> V + Send + Sync + 'static,
        subtract: impl Fn(V, V) -> V + Send + Sync + 'static,
    ) -> Table<K, V> {
        self.fold(name, "reduce", reducing(add), move |_, value, aggregate| subtract(aggregate, value))
    }

    /// Aggregates each group's values, from `initial`.
    pub fn aggregate<A: Data>(
        &self,
        name: &str,
        initial: A,
        add: impl Fn(&K, V, A) -> A + Send + Sync + 'static,
        subtract: impl Fn(&K, V, A) -> A + Send + Sync + 'static,
    ) -> Table<K, A> {
        self.fold(name, "aggregate", aggregating(initial, add), subtract)
    }

    /// A row that stays in its group is one update, and one that moves is two.
    pub(super) fn of<J: Data, U: Data>(
        changes: &Stream<J, Change<U>>,
        select: impl Fn(&J, U) -> (K, V) + Send + Sync + 'static,
    ) -> Self {
        Self(changes.then("group_by", &[], move |cx, node, Record { key, value: change, timestamp }| {
            if !change.is_latest {
                return cx.drop_record(node, DropReason::Late);
            }
            let is_whole = |(key, value): &(K, V)| !key.is_null() && !value.is_null();
            let [new, old] = [change.new, change.old].map(|value| Some(select(&key, value?)).filter(is_whole));
            let update = |key, new, old| Record::new(key, Regrouped { new, old }, timestamp);
            match (new, old) {
                (Some((key, new)), Some((old_key, old))) if cx.bytes(&key)? == cx.bytes(&old_key)? => {
                    cx.forward(node, update(key, Some(new), Some(old)))
                }
                (new, old) => {
                    old.map_or(Ok(()), |(key, old)| cx.forward(node, update(key, None, Some(old))))?;
                    new.map_or(Ok(()), |(key, new)| cx.forward(node, update(key, Some(new), None)))
                }
            }
        }))
    }

    fn fold<A: Data>(
        &self,
        name: &str,
        operator: &str,
        add: Fold<K, V, A>,
        subtract: impl Fn(&K, V, A) -> A + Send + Sync + 'static,
    ) -> Table<K, A> {
        let (updates, own) = (self.0.through(name, None, true), OldValues::default());
        let (store, old_values) = (updates.builder.store(name, Shape::Plain, "table"), own.clone());
        let changes = updates.then(
            &format!("{operator} {name}"),
            &[store],
            move |cx, node, Record { key, value: update, timestamp }| {
                let bytes = cx.bytes(&key)?;
                let (mut aggregate, time) = cx.get::<A>(store, &bytes)?.unzip();
                let old = old_values.are_wanted().then(|| aggregate.clone()).flatten();
                if let Some(value) = update.old {
                    aggregate = aggregate.map(|it| subtract(&key, value, it)).filter(|it| !it.is_null());
                }
                if let Some(value) = update.new {
                    aggregate = Some(add(&key, value, aggregate));
                }
                let timestamp = timestamp.max(time.unwrap_or(0));
                cx.put(store, bytes, aggregate.as_ref(), timestamp)?;
                cx.forward(node, Record::new(key, Change::new(aggregate, old), timestamp))
            },
        );
        Table::of_store(changes, store, plain_lookup(store), own)
    }
}

/// Java's bytes: the old value and 0, the new value and 1, or the new value's length as a varint, both values and 2.
impl<V: Data> Data for Regrouped<V> {
    fn encode(&self, out: &mut Vec<u8>) -> Result<(), SerdeError> {
        let start = out.len();
        self.new.encode(out)?;
        if self.new.is_some() && self.old.is_some() {
            let (mut rest, mut varint) = ((out.len() - start) * 2, Vec::new());
            while rest >= 0x80 {
                varint.push(rest as u8 | 0x80);
                rest >>= 7;
            }
            out.splice(start..start, varint.into_iter().chain([rest as u8]));
        }
        self.old.encode(out)?;
        out.push(u8::from(self.new.is_some()) << u8::from(self.old.is_some()));
        Ok(())
    }

    fn decode(bytes: &[u8]) -> Result<Self, SerdeError> {
        let both = |bytes: &'_ [u8]| {
            let digits = bytes.iter().take(4).position(|byte| *byte < 0x80)? + 1;
            let len = bytes[..digits].iter().rev().fold(0, |len, byte| len << 7 | usize::from(byte & 0x7f)) / 2;
            Some((digits, digits + len)).filter(|(_, end)| *end <= bytes.len())
        };
        let (new, old) = match bytes {
            [old @ .., 0] => (None, Some(old)),
            [new @ .., 1] => (Some(new), None),
            [rest @ .., 2] if let Some((start, end)) = both(rest) => (Some(&rest[start..end]), Some(&rest[end..])),
            _ => return Err(SerdeError::new("it is no update of a group")),
        };
        Ok(Self { new: new.map(V::decode).transpose()?, old: old.map(V::decode).transpose()? })
    }
}

pub(super) fn counting<K, V>() -> Fold<K, V, i64> {
    Arc::new(|_, _, count| count.unwrap_or(0) + 1)
}

pub(super) fn reducing<K, V>(reduce: impl Fn(V, V) -> V + Send + Sync + 'static) -> Fold<K, V, V> {
    Arc::new(move |_, value, aggregate| match aggregate {
        Some(aggregate) => reduce(aggregate, value),
        None => value,
    })
}

pub(super) fn aggregating<K, V, A: Data>(
    initial: A,
    add: impl Fn(&K, V, A) -> A + Send + Sync + 'static,
) -> Fold<K, V, A> {
    Arc::new(move |key, value, aggregate| add(key, value, aggregate.unwrap_or_else(|| initial.clone())))
}
