//! Aggregations of a table, which subtract a row's old value and add its new one.

use highwater_serdes::Data;

use super::regrouped::Regrouped;
use super::{Fold, aggregating, counting, reducing};
use crate::context::Context;
use crate::dsl::table::{Change, OldValues};
use crate::state::Shape;
use crate::topology::NodeId;
use crate::{Record, Result, Stream, Table};

/// A table that is grouped by a new key. See [`Table::group_by`].
///
/// # Examples
/// ```
/// # use highwater_streams_engine::{Builder, TestDriver};
/// # let builder = Builder::new();
/// let stock = builder.table::<String, i64>("stock");
/// let all_items = stock.group_by(|_, quantity| ("all".to_owned(), quantity));
/// all_items.reduce("totals", |total, added| total + added, |total, removed| total - removed);
///
/// let mut driver = TestDriver::new(&builder.build()?)?;
/// driver.pipe("stock", "tea", 4_i64, 0)?;
/// driver.pipe("stock", "milk", 2_i64, 1)?;
/// // This subtracts the 4, and adds the 3.
/// driver.pipe("stock", "tea", 3_i64, 2)?;
/// assert_eq!(driver.get("totals", &"all".to_owned())?, Some(5_i64));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone)]
#[must_use]
pub struct GroupedTable<K, V>(pub(in crate::dsl) Stream<K, Regrouped<V>>);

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

    pub(in crate::dsl) fn of<J: Data, U: Data>(
        changes: &Stream<J, Change<U>>,
        select: impl Fn(&J, U) -> (K, V) + Send + Sync + 'static,
    ) -> Self {
        Self(changes.then("group_by", &[], move |cx, node, Record { key, value: change, timestamp }| {
            if !change.is_latest {
                return Ok(());
            }

            let mut new = change.new.map(|row| select(&key, row)).filter(|(_, value)| !value.is_null());
            if cx.lacks_group(node, new.as_ref().is_some_and(|(group, _)| group.is_null()), false)? {
                new = None;
            }

            let regroup = |row| Some(select(&key, row)).filter(|(group, value)| !group.is_null() && !value.is_null());
            let old = cx.of_old_row(|| change.old.and_then(regroup));
            forward_updates(cx, node, new, old, timestamp)
        }))
    }

    fn fold<A: Data>(
        &self,
        name: &str,
        operator: &str,
        add: Fold<K, V, A>,
        subtract: impl Fn(&K, V, A) -> A + Send + Sync + 'static,
    ) -> Table<K, A> {
        let updates = self.0.through(name, None, true);
        let store = updates.builder.typed_store::<K, A>(name, Shape::Plain, "table");
        let old_values = OldValues::default();
        let table_old_values = old_values.clone();

        let changes = updates.then(&format!("{operator} {name}"), &[store], move |cx, node, record| {
            let Record { key, value: update, timestamp } = record;
            let store_key = cx.bytes(&key)?;
            let (mut aggregate, aggregate_time) = cx.get::<A>(store, &store_key)?.unzip();
            let old = if old_values.are_wanted() { aggregate.clone() } else { None };

            if let Some(value) = update.old {
                aggregate = aggregate.map(|whole| subtract(&key, value, whole)).filter(|rest| !rest.is_null());
            }
            if let Some(value) = update.new {
                aggregate = Some(add(&key, value, aggregate));
            }

            let timestamp = timestamp.max(aggregate_time.unwrap_or(0));
            cx.put(store, store_key, aggregate.as_ref(), timestamp)?;
            cx.forward(node, Record::new(key, Change::new(aggregate, old), timestamp))
        });
        Table::of_plain_store(changes, store, table_old_values)
    }
}

/// Forwards one update for a row that stays in its group, and two for a row that changes groups.
fn forward_updates<K: Data, V: Data>(
    cx: &mut Context<'_>,
    node: NodeId,
    new: Option<(K, V)>,
    old: Option<(K, V)>,
    timestamp: i64,
) -> Result<()> {
    let update = |group, new, old| Record::new(group, Regrouped { new, old }, timestamp);
    match (new, old) {
        (Some((group, new)), Some((old_group, old))) if cx.bytes(&group)? == cx.bytes(&old_group)? => {
            cx.forward(node, update(group, Some(new), Some(old)))
        }
        (new, old) => {
            if let Some((group, old)) = old {
                cx.forward(node, update(group, None, Some(old)))?;
            }
            if let Some((group, new)) = new {
                cx.forward(node, update(group, Some(new), None))?;
            }
            Ok(())
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::{Builder, Record, TestDriver};

    #[test]
    fn a_row_updates_its_group_once_and_leaves_it_before_it_joins_another() {
        let builder = Builder::new();
        let by_tens = builder.table::<bool, i32>("in").group_by(|_, value| (value / 10, value));
        by_tens.reduce("sums", |sum, value| sum + value, |sum, value| sum - value).to("out");

        let mut driver = TestDriver::new(&builder.build().unwrap()).unwrap();
        for value in [Some(11), Some(12), Some(25), None] {
            driver.pipe("in", true, value, 0).unwrap();
        }
        let expected = [(1, 11), (1, 12), (1, 0), (2, 25), (2, 0)].map(|(group, sum)| Record::new(group, sum, 0));
        assert_eq!(driver.read::<i32, i32>("out").unwrap(), expected);
    }
}
