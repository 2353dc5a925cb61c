//! A table: a stream of changes, and a way to look up a key's current value.
//!
//! A filtered, mapped or joined table has no store. A lookup repeats its functions on the stores that it comes from.

mod expiring;
mod join;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use highwater_serdes::{Data, Topic};

use super::stores::{Version, Versions};
use super::{Builder, GroupedTable, Stream, millis};
use crate::context::Context;
use crate::state::Shape;
use crate::topology::StoreId;
use crate::{Record, Result};

/// Finds a key's value and its timestamp: the current one, or in a versioned table that of a time.
pub(super) type Lookup<K, V> = Arc<dyn Fn(&mut Context<'_>, &K, Option<i64>) -> Result<Option<(V, i64)>> + Send + Sync>;

/// The current value of each key.
///
/// # Examples
/// ```
/// # use highwater_streams_engine::{Builder, TestDriver};
/// # let builder = Builder::new();
/// let balances = builder.table::<String, i64>("balances");
/// balances.filter(|_, cents| *cents < 0).materialize("overdrawn").to("overdrafts");
///
/// let mut driver = TestDriver::new(&builder.build()?)?;
/// driver.pipe("balances", "ann", -250_i64, 0)?;
/// assert_eq!(driver.get("overdrawn", &"ann".to_owned())?, Some(-250_i64));
/// driver.pipe("balances", "ann", 100_i64, 1)?;
/// assert_eq!(driver.get("overdrawn", &"ann".to_owned())?, None::<i64>);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone)]
pub struct Table<K, V> {
    pub(super) changes: Stream<K, Change<V>>,
    pub(super) lookup: Lookup<K, V>,
    /// What `lookup` reads.
    pub(super) stores: Vec<StoreId>,
    /// The plain store that has the rows as they are, unless they are computed.
    pub(super) row_store: Option<StoreId>,
    /// The flags of this table and of the tables up to its stores.
    pub(super) old_values: Vec<OldValues>,
    /// What fails with a function that filters or maps its rows.
    pub(super) failures: Failures,
}

/// A table that every thread has in full. See [`Builder::global_table`].
///
/// # Examples
/// ```
/// # use highwater_streams_engine::{Builder, Record, TestDriver};
/// # let builder = Builder::new();
/// let prices = builder.global_table::<String, i64>("prices");
/// let purchases = builder.stream::<String, String>("purchases");
/// purchases.join_global(&prices, |_, item| item.clone(), |_, price| price).to("charges");
///
/// let mut driver = TestDriver::new(&builder.build()?)?;
/// driver.pipe("prices", "tea", 250_i64, 0)?;
/// driver.pipe("purchases", "ann", "tea", 1)?;
/// assert_eq!(driver.read("charges")?, [Record::new("ann".to_owned(), 250_i64, 1)]);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone)]
pub struct GlobalTable<K, V> {
    pub(super) builder: Builder,
    pub(super) store: StoreId,
    pub(super) topic: Topic<K, V>,
}

#[derive(Clone)]
pub(super) struct Change<V> {
    pub new: Option<V>,
    /// `None` unless an operator further down needs it.
    pub old: Option<V>,
    /// False for a version that is older than its key's current one.
    pub is_latest: bool,
}

/// Whether an operator's changes must have their old values. It is set while the topology is built.
#[derive(Clone, Default)]
pub(super) struct OldValues(Arc<AtomicBool>);

/// The unit of failure of a derived table's function.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Failures {
    OfRecord,
    /// See [`Table::with_failing_rows`].
    OfRow {
        has_accepted_failures: bool,
    },
}

/// What a derived table does with a change that has neither a new row nor an old one.
#[derive(Clone, Copy, PartialEq, Eq)]
enum EmptyChanges {
    Dropped,
    Forwarded,
}

impl OldValues {
    pub fn are_wanted(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

impl<V: Data> Change<V> {
    pub fn new(new: Option<V>, old: Option<V>) -> Self {
        Self { new: new.filter(|row| !row.is_null()), old: old.filter(|row| !row.is_null()), is_latest: true }
    }
}

impl<K: Data, V: Data> Table<K, V> {
    /// The rows that pass a test. An update that does not is a deletion, if the row has passed before.
    #[must_use]
    pub fn filter(&self, keep: impl Fn(&K, &V) -> bool + Send + Sync + 'static) -> Self {
        let filtered =
            self.derive("filter", EmptyChanges::Dropped, move |key, value| keep(key, &value).then_some(value));
        filtered.want_old_values();
        Self { row_store: self.row_store, ..filtered }
    }

    /// Replaces each value.
    pub fn map_values<W: Data>(&self, map: impl Fn(&K, V) -> W + Send + Sync + 'static) -> Table<K, W> {
        self.derive("map_values", EmptyChanges::Forwarded, move |key, value| {
            Some(map(key, value)).filter(|row| !row.is_null())
        })
    }

    /// For SQL: the same table, but if a later filter or map reports a failure, only that row fails. Skipping it deletes
    /// the row, and keeps what the record has done to this table.
    ///
    /// With `has_accepted_failures`, an earlier version may have passed failing rows on, so they are still taken back.
    #[doc(hidden)]
    #[must_use]
    pub fn with_failing_rows(&self, has_accepted_failures: bool) -> Self {
        Self { failures: Failures::OfRow { has_accepted_failures }, ..self.clone() }
    }

    /// Passes each new row to a function of SQL, which may report a failure as those of `filter` may.
    #[doc(hidden)]
    #[must_use]
    pub fn checked(&self, check: impl Fn(&V) + Send + Sync + 'static) -> Self {
        if self.failures != Failures::OfRecord {
            return self.filter(move |_, row| {
                check(row);
                true
            });
        }

        // The whole record fails, so old rows need no check.
        _ = self.to_stream().peek(move |_, row| {
            if let Some(row) = row {
                check(row);
            }
        });
        self.clone()
    }

    /// The updates. `None` is a deletion.
    pub fn to_stream(&self) -> Stream<K, Option<V>> {
        self.changes.then("to_stream", &[], |cx, node, Record { key, value, timestamp }| {
            cx.forward(node, Record::new(key, value.new, timestamp))
        })
    }

    /// Writes the updates to a topic, with a tombstone for each deletion.
    pub fn to(&self, topic: impl Into<Topic<K, Option<V>>>) {
        self.to_stream().to(topic);
    }

    /// The same table in a store of its own, which can be queried.
    #[must_use]
    pub fn materialize(&self, name: &str) -> Self {
        stored(&self.to_stream(), name)
    }

    /// Groups the rows by a new key. An update subtracts the old row from its group, and adds the new one.
    pub fn group_by<L: Data, W: Data>(
        &self,
        select: impl Fn(&K, V) -> (L, W) + Send + Sync + 'static,
    ) -> GroupedTable<L, W> {
        self.want_old_values();
        GroupedTable::of(&self.changes, select)
    }

    /// A table whose `changes` are those of a store.
    pub(super) fn of_store(
        changes: Stream<K, Change<V>>,
        store: StoreId,
        lookup: Lookup<K, V>,
        old: OldValues,
    ) -> Self {
        Self {
            changes,
            lookup,
            stores: vec![store],
            row_store: None,
            old_values: vec![old],
            failures: Failures::OfRecord,
        }
    }

    /// A table whose rows are the entries of a plain store.
    pub(super) fn of_plain_store(changes: Stream<K, Change<V>>, store: StoreId, old: OldValues) -> Self {
        Self { row_store: Some(store), ..Self::of_store(changes, store, plain_lookup(store), old) }
    }

    pub(super) fn want_old_values(&self) {
        for OldValues(are_wanted) in &self.old_values {
            are_wanted.store(true, Ordering::Relaxed);
        }
    }

    /// The table whose rows a function computes from those of this one. `None` leaves a row out.
    fn derive<W: Data>(
        &self,
        name: &str,
        empty_changes: EmptyChanges,
        map: impl Fn(&K, V) -> Option<W> + Send + Sync + 'static,
    ) -> Table<K, W> {
        let map = Arc::new(map);
        let source = Arc::clone(&self.lookup);
        let map_found = Arc::clone(&map);
        let lookup: Lookup<K, W> = Arc::new(move |cx, key, at| {
            let Some((row, time)) = source(cx, key, at)? else { return Ok(None) };
            Ok(map_found(key, row).map(|mapped| (mapped, time)))
        });

        let own_old_values = OldValues::default();
        let mut old_values = self.old_values.clone();
        old_values.push(own_old_values.clone());

        let failures = self.failures;
        let changes = self.changes.then(name, &[], move |cx, node, Record { key, value: change, timestamp }| {
            let map_new = || change.new.and_then(|row| map(&key, row));
            let new = match failures {
                Failures::OfRecord => map_new(),
                Failures::OfRow { .. } => cx.row_or_skip(node, map_new)?,
            };

            let map_old = || change.old.filter(|_| own_old_values.are_wanted()).and_then(|row| map(&key, row));
            let old = match failures {
                Failures::OfRecord | Failures::OfRow { has_accepted_failures: true } => cx.of_old_row(map_old),
                Failures::OfRow { has_accepted_failures: false } => cx.old_row_unless_skipped(map_old)?,
            };
            if empty_changes == EmptyChanges::Dropped && new.is_none() && old.is_none() {
                return Ok(());
            }
            cx.forward(node, Record::new(key, Change { new, old, is_latest: change.is_latest }, timestamp))
        });
        Table { changes, lookup, stores: self.stores.clone(), row_store: None, old_values, failures }
    }
}

/// Looks a key up in a plain store.
pub(super) fn plain_lookup<K: Data, V: Data>(store: StoreId) -> Lookup<K, V> {
    Arc::new(move |cx, key, _| {
        let key = cx.bytes(key)?;
        cx.get(store, &key)
    })
}

/// The table of each key's last update. `updates` must be in their keys' partitions.
pub(super) fn stored<K: Data, V: Data>(updates: &Stream<K, Option<V>>, name: &str) -> Table<K, V> {
    let store = updates.builder.typed_store::<K, V>(name, Shape::Plain, "table");
    let old_values = OldValues::default();
    let table_old_values = old_values.clone();

    let changes = updates.then(&format!("table {name}"), &[store], move |cx, node, record| {
        let Record { key, value, timestamp } = record;
        if key.is_null() {
            return cx.handle_keyless_row(node, value.is_null());
        }

        let store_key = cx.bytes(&key)?;
        let old = if old_values.are_wanted() { cx.get(store, &store_key)?.map(|(row, _)| row) } else { None };
        cx.put(store, store_key, value.as_ref(), timestamp)?;
        cx.forward(node, Record::new(key, Change::new(value, old), timestamp))
    });
    Table::of_plain_store(changes, store, table_old_values)
}

/// The table of each key's updates within `history`. Its changes always have their old values.
pub(super) fn versioned<K: Data, V: Data>(
    updates: &Stream<K, Option<V>>,
    name: &str,
    history: Duration,
) -> Table<K, V> {
    let updates = if updates.is_key_changed { updates.through(name, None, true) } else { updates.clone() };
    let store = updates.builder.typed_store::<K, V>(name, Shape::Plain, "versioned");
    let versions = Versions { store, history: millis(history) };

    let changes = updates.then(&format!("table {name}"), &[store], move |cx, node, record| {
        let Record { key, value, timestamp } = record;
        if key.is_null() {
            return cx.handle_keyless_row(node, value.is_null());
        }

        let old = versions.get(cx, &key, None)?.map(|(row, _)| row);
        let is_latest = match versions.put(cx, &key, value.as_ref(), timestamp)? {
            Version::Latest => true,
            Version::Superseded => false,
            Version::Expired => return cx.drop_as_late(node, timestamp),
        };
        cx.forward(node, Record::new(key, Change { is_latest, ..Change::new(value, old) }, timestamp))
    });

    let lookup: Lookup<K, V> = Arc::new(move |cx, key, at| versions.look_up(cx, key, at));
    Table::of_store(changes, store, lookup, OldValues::default())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::TestDriver;

    #[test]
    fn a_filter_deletes_only_rows_that_have_passed() {
        let builder = Builder::new();
        builder.table::<bool, i32>("in").map_values(|_, value| value * 2).filter(|_, value| *value > 0).to("out");

        let mut driver = TestDriver::new(&builder.build().unwrap()).unwrap();
        for (time, value) in (0..).zip([-1, 1, -2, -3]) {
            driver.pipe("in", true, value, time).unwrap();
        }
        assert_eq!(driver.read("out").unwrap(), [Record::new(true, Some(2), 1), Record::new(true, None, 2)]);
    }
}
