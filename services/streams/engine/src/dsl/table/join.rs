//! Joins of two tables by their keys. A change on one side looks up the row of the other.

use std::sync::Arc;

use highwater_serdes::Data;

use super::{Change, Lookup, OldValues, Table};
use crate::{Record, Stream};

type Joiner<L, R, W> = Arc<dyn Fn(Option<L>, Option<R>) -> Option<W> + Send + Sync>;

/// What happens to the rows of one side that have no partner.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Unmatched {
    Dropped,
    Kept,
}

impl<K: Data, V: Data> Table<K, V> {
    /// The keys that both tables have.
    ///
    /// # Examples
    /// ```
    /// # use highwater_streams_engine::{Builder, TestDriver};
    /// # let builder = Builder::new();
    /// let stock = builder.table::<String, i64>("stock");
    /// let prices = builder.table::<String, i64>("prices");
    /// stock.join(&prices, |quantity, price| quantity * price).materialize("worth").to("stock-worth");
    ///
    /// let mut driver = TestDriver::new(&builder.build()?)?;
    /// driver.pipe("stock", "tea", 4_i64, 0)?;
    /// driver.pipe("prices", "tea", 250_i64, 1)?;
    /// assert_eq!(driver.get("worth", &"tea".to_owned())?, Some(1_000_i64));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn join<R: Data, W: Data>(
        &self,
        other: &Table<K, R>,
        join: impl Fn(V, R) -> W + Send + Sync + 'static,
    ) -> Table<K, W> {
        self.joined(
            other,
            Unmatched::Dropped,
            Unmatched::Dropped,
            Arc::new(move |left, right| Some(join(left?, right?))),
        )
    }

    /// The keys that this table has.
    pub fn left_join<R: Data, W: Data>(
        &self,
        other: &Table<K, R>,
        join: impl Fn(V, Option<R>) -> W + Send + Sync + 'static,
    ) -> Table<K, W> {
        self.joined(other, Unmatched::Kept, Unmatched::Dropped, Arc::new(move |left, right| Some(join(left?, right))))
    }

    /// The keys that either table has.
    pub fn outer_join<R: Data, W: Data>(
        &self,
        other: &Table<K, R>,
        join: impl Fn(Option<V>, Option<R>) -> W + Send + Sync + 'static,
    ) -> Table<K, W> {
        let join =
            move |left: Option<V>, right: Option<R>| (left.is_some() || right.is_some()).then(|| join(left, right));
        self.joined(other, Unmatched::Kept, Unmatched::Kept, Arc::new(join))
    }

    fn joined<R: Data, W: Data>(
        &self,
        other: &Table<K, R>,
        left_unmatched: Unmatched,
        right_unmatched: Unmatched,
        join: Joiner<V, R, W>,
    ) -> Table<K, W> {
        self.changes.builder.assert_same(&other.changes.builder);
        let old_values = OldValues::default();
        let lookup = self.joined_lookup(other, Arc::clone(&join));

        let left = self.side(other, left_unmatched, old_values.clone(), Arc::clone(&join));
        let flipped = Arc::new(move |right, left| join(left, right));
        let right = other.side(self, right_unmatched, old_values.clone(), flipped);

        let stores = [&self.stores[..], &other.stores].concat();
        Table {
            changes: left.merge(&right),
            lookup,
            stores,
            row_store: None,
            old_values: vec![old_values],
            failures: super::Failures::OfRecord,
        }
    }

    fn joined_lookup<R: Data, W: Data>(&self, other: &Table<K, R>, join: Joiner<V, R, W>) -> Lookup<K, W> {
        let left_lookup = Arc::clone(&self.lookup);
        let right_lookup = Arc::clone(&other.lookup);
        Arc::new(move |cx, key, _| {
            let (left, left_time) = left_lookup(cx, key, None)?.unzip();
            let (right, right_time) = right_lookup(cx, key, None)?.unzip();
            let joined = join(left, right).filter(|row| !row.is_null());
            Ok(joined.zip(left_time.max(right_time)))
        })
    }

    /// The changes of the result that this table's changes cause.
    fn side<R: Data, W: Data>(
        &self,
        other: &Table<K, R>,
        unmatched: Unmatched,
        old_values: OldValues,
        join: Joiner<V, R, W>,
    ) -> Stream<K, Change<W>> {
        self.want_old_values();
        let lookup = Arc::clone(&other.lookup);
        self.changes.then("join", &other.stores, move |cx, node, Record { key, value: change, timestamp }| {
            if !change.is_latest {
                return Ok(());
            }

            let (partner, partner_time) = lookup(cx, &key, None)?.unzip();
            let is_empty = change.new.is_none() && change.old.is_none();
            if partner.is_none() && (unmatched == Unmatched::Dropped || is_empty) {
                return Ok(());
            }

            let old = if old_values.are_wanted() { cx.of_old_row(|| join(change.old, partner.clone())) } else { None };
            let new = join(change.new, partner);
            let timestamp = timestamp.max(partner_time.unwrap_or(0));
            cx.forward(node, Record::new(key, Change::new(new, old), timestamp))
        })
    }
}

#[cfg(test)]
mod tests {
    use crate::{Builder, TestDriver};

    #[test]
    fn each_kind_of_join_keeps_its_own_unmatched_rows() {
        let builder = Builder::new();
        let left = builder.table::<bool, i32>("a");
        let right = builder.table::<bool, i32>("b");
        left.join(&right, |left, right| left - right).to("inner");
        left.left_join(&right, |left, right| left - right.unwrap_or(0)).to("left");
        left.outer_join(&right, |left, right| left.unwrap_or(0) - right.unwrap_or(0)).to("outer");

        let mut driver = TestDriver::new(&builder.build().unwrap()).unwrap();
        for (topic, value) in [("a", None), ("a", Some(10)), ("b", Some(1)), ("a", None), ("b", None)] {
            driver.pipe(topic, true, value, 0).unwrap();
        }

        let mut results = |topic: &str| -> Vec<Option<i32>> {
            driver.read::<bool, _>(topic).unwrap().into_iter().map(|record| record.value).collect()
        };
        assert_eq!(results("inner"), [Some(9), None]);
        assert_eq!(results("left"), [Some(10), Some(9), None]);
        assert_eq!(results("outer"), [Some(10), Some(9), Some(-1), None]);
    }
}
