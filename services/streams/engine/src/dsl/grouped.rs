//! Aggregations of a stream without windows.

mod regrouped;
mod table;

use std::rc::Rc;
use std::sync::Arc;

use highwater_serdes::Data;

pub use self::table::GroupedTable;
use super::table::{Change, OldValues};
use super::{Builder, SessionGrouped, Sessions, Stream, Table, WindowGrouped, Windows};
use crate::Record;
use crate::state::Shape;

/// Adds a value to an aggregate, or makes the first.
pub(super) type Fold<K, V, A> = Arc<dyn Fn(&K, V, Option<A>) -> A + Send + Sync>;
type Keyed<K, V> = Rc<dyn Fn(&str) -> Stream<K, V>>;

/// A stream that is grouped by key. An aggregation's name is that of its store, and of its repartition if one is needed.
/// A record with a null key fails.
///
/// # Examples
/// ```
/// # use highwater_streams_engine::{Builder, TestDriver};
/// # let builder = Builder::new();
/// let orders = builder.stream::<String, i64>("orders");
/// orders.group_by_key().reduce("totals", |total, cents| total + cents);
///
/// let mut driver = TestDriver::new(&builder.build()?)?;
/// driver.pipe("orders", "ann", 250_i64, 0)?;
/// driver.pipe("orders", "ann", 100_i64, 1)?;
/// assert_eq!(driver.get("totals", &"ann".to_owned())?, Some(350_i64));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone)]
#[must_use]
pub struct Grouped<K, V> {
    pub(super) builder: Builder,
    /// The records in their keys' partitions, given the name of the state.
    pub(super) keyed: Keyed<K, V>,
    /// The records before their repartition, if they need one and are not cogrouped.
    pub(super) unplaced: Option<Stream<K, V>>,
    is_null: Arc<dyn Fn(&V) -> bool + Send + Sync>,
    /// How many streams are cogrouped. Their numbers are in the names of their repartitions.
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

impl<K: Data, V: Data> Grouped<K, V> {
    pub(super) fn of(stream: &Stream<K, V>) -> Self {
        let builder = stream.builder.clone();
        let unplaced = stream.is_key_changed.then(|| stream.clone());
        let stream = stream.clone();
        let keyed = move |name: &str| {
            if !stream.is_key_changed {
                return stream.clone();
            }
            let with_keys: Stream<K, V> = stream.then(&format!("group {name}"), &[], |cx, node, record| {
                if cx.lacks_group(node, record.key.is_null(), false)? { Ok(()) } else { cx.forward(node, record) }
            });
            with_keys.repartition(name, None)
        };
        Self { builder, keyed: Rc::new(keyed), unplaced, is_null: Arc::new(V::is_null), streams: 1 }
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
    ///
    /// # Examples
    /// ```
    /// # use highwater_streams_engine::{Builder, TestDriver};
    /// # let builder = Builder::new();
    /// let orders = builder.stream::<String, i64>("orders");
    /// orders.group_by_key().aggregate("credit", 1_000_i64, |_, cents, credit| credit - cents);
    ///
    /// let mut driver = TestDriver::new(&builder.build()?)?;
    /// driver.pipe("orders", "ann", 250_i64, 0)?;
    /// assert_eq!(driver.get("credit", &"ann".to_owned())?, Some(750_i64));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn aggregate<A: Data>(
        &self,
        name: &str,
        initial: A,
        add: impl Fn(&K, V, A) -> A + Send + Sync + 'static,
    ) -> Table<K, A> {
        self.fold(name, "aggregate", aggregating(initial, add))
    }

    /// Groups two streams together, so that one aggregate takes the values of both.
    ///
    /// # Examples
    /// ```
    /// # use highwater_streams_engine::{Builder, Either, TestDriver};
    /// # let builder = Builder::new();
    /// let deposits = builder.stream::<String, i64>("deposits").group_by_key();
    /// let orders = builder.stream::<String, i64>("orders").group_by_key();
    /// deposits.cogroup(&orders).aggregate("balances", 0_i64, |_, change, balance| match change {
    ///     Either::Left(deposited) => balance + deposited,
    ///     Either::Right(spent) => balance - spent,
    /// });
    ///
    /// let mut driver = TestDriver::new(&builder.build()?)?;
    /// driver.pipe("deposits", "ann", 1_000_i64, 0)?;
    /// driver.pipe("orders", "ann", 250_i64, 1)?;
    /// assert_eq!(driver.get("balances", &"ann".to_owned())?, Some(750_i64));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn cogroup<W: Clone + 'static>(&self, other: &Grouped<K, W>) -> Grouped<K, Either<V, W>> {
        let number = self.streams + 1;
        let left_keyed = Rc::clone(&self.keyed);
        let right_keyed = Rc::clone(&other.keyed);
        let keyed = move |name: &str| {
            let left = left_keyed(name).map_values(|_, value| Either::Left(value));
            let right = right_keyed(&format!("{name}-{number}")).map_values(|_, value| Either::Right(value));
            left.merge(&right)
        };

        let is_left_null = Arc::clone(&self.is_null);
        let is_right_null = Arc::clone(&other.is_null);
        let is_null = move |value: &Either<V, W>| match value {
            Either::Left(value) => is_left_null(value),
            Either::Right(value) => is_right_null(value),
        };
        Grouped {
            builder: self.builder.clone(),
            keyed: Rc::new(keyed),
            unplaced: None,
            is_null: Arc::new(is_null),
            streams: number,
        }
    }

    /// Aggregates in tumbling, hopping or sliding windows.
    pub fn windowed_by(&self, windows: Windows) -> WindowGrouped<K, V> {
        WindowGrouped {
            grouped: self.clone(),
            is_null: Arc::clone(&self.is_null),
            windows,
            is_final: false,
            calendar: None,
        }
    }

    /// Aggregates in sessions.
    pub fn sessions(&self, sessions: Sessions) -> SessionGrouped<K, V> {
        SessionGrouped { grouped: self.clone(), sessions, is_final: false }
    }

    fn fold<A: Data>(&self, name: &str, operator: &str, fold: Fold<K, V, A>) -> Table<K, A> {
        let store = self.builder.typed_store::<K, A>(name, Shape::Plain, "table");
        let is_null = Arc::clone(&self.is_null);
        let old_values = OldValues::default();
        let table_old_values = old_values.clone();

        let changes = (self.keyed)(name).then(&format!("{operator} {name}"), &[store], move |cx, node, record| {
            let Record { key, value, timestamp } = record;
            if cx.lacks_group(node, key.is_null(), is_null(&value))? {
                return Ok(());
            }

            let store_key = cx.bytes(&key)?;
            let (current, current_time) = cx.get::<A>(store, &store_key)?.unzip();
            let old = if old_values.are_wanted() { current.clone() } else { None };

            let new = fold(&key, value, current);
            let timestamp = timestamp.max(current_time.unwrap_or(0));
            cx.put(store, store_key, Some(&new), timestamp)?;
            cx.forward(node, Record::new(key, Change::new(Some(new), old), timestamp))
        });
        Table::of_plain_store(changes, store, table_old_values)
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

#[cfg(test)]
#[expect(clippy::disallowed_types, reason = "applications have hash sets in their keys")]
mod tests {
    use std::collections::HashSet;

    use super::*;
    use crate::TestDriver;

    fn run(builder: Builder, values: [f64; 3]) -> TestDriver {
        let mut driver = TestDriver::new(&builder.build().unwrap()).unwrap();
        for value in values {
            driver.pipe("in", true, value, 0).unwrap();
        }
        driver
    }

    #[test]
    fn equal_keys_with_hash_sets_are_one_group() {
        let key = || (0..20).collect::<HashSet<i32>>();
        let builder = Builder::new();
        builder.stream::<bool, f64>("in").group_by(move |_, _| key()).count("counts");
        assert_eq!(run(builder, [0.0; 3]).get("counts", &key()), Ok(Some(3_i64)));
    }

    /// Such a float was stored as null, and the next record of its key stopped the task at every start.
    #[test]
    fn an_aggregate_keeps_infinite_floats() {
        let builder = Builder::new();
        builder.stream::<bool, f64>("in").group_by_key().aggregate("inverses", Vec::new(), |_, value, mut inverses| {
            inverses.push(1.0 / value);
            inverses
        });
        let expected = vec![f64::INFINITY, f64::NEG_INFINITY, 0.5];
        assert_eq!(run(builder, [0.0, -0.0, 2.0]).get("inverses", &true), Ok(Some(expected)));
    }
}
