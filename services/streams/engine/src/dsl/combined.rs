//! Aggregations that first combine records into partial aggregates, and then merge those into their windows.
//!
//! The stores are those of an aggregation that does not combine. With final results, a repartition carries the partial
//! aggregates instead of the records, and has another name, so that no version reads the one as the other.

mod combiner;
mod panes;
mod partial;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use highwater_serdes::Data;

use self::combiner::{Combiner, Windowing};
use self::panes::Panes;
pub use self::partial::Partial;
use super::elements::Folding;
use super::grouped::{Fold, aggregating, counting, reducing};
use super::{Grouped, Session, SessionGrouped, Stream, Table, WindowGrouped, Windowed};

/// A stream that is grouped by key and window or session, for an aggregate that is small and does not depend on the
/// order of its records. Records are combined in memory, and their windows are updated once for all of them.
///
/// Final results are the same as without combining, but have no headers. Updates are [coalesced](Table::coalesced).
///
/// # Examples
/// ```
/// # use std::time::Duration;
/// # use highwater_streams_engine::{Builder, TestDriver, Windowed, Windows};
/// # let builder = Builder::new();
/// let by_name = builder.stream::<String, i64>("orders").group_by(|name, _| name.to_lowercase());
/// let by_minute = by_name.windowed_by(Windows::tumbling(Duration::from_secs(60))).final_results();
/// by_minute.combined().reduce("largest", i64::max).to("per-minute");
///
/// let mut driver = TestDriver::new(&builder.build()?)?;
/// driver.pipe("orders", "Ann", 250_i64, 1_000)?;
/// driver.pipe("orders", "ann", 100_i64, 2_000)?;
/// driver.pipe("orders", "bob", 300_i64, 61_000)?;
/// assert_eq!(driver.read::<Windowed<String>, i64>("per-minute")?[0].value, 250);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone)]
#[must_use]
pub struct Combined<G>(G);

/// How a value joins an aggregate, and how another aggregate does.
struct Merging<K, V, A> {
    add: Fold<K, V, A>,
    merge: Fold<K, A, A>,
}

impl<K, V> WindowGrouped<K, V> {
    /// Combines records before they reach their windows, which must be tumbling or hopping.
    pub fn combined(self) -> Combined<Self> {
        Combined(self)
    }
}

impl<K, V> SessionGrouped<K, V> {
    /// Combines records before they reach their sessions.
    pub fn combined(self) -> Combined<Self> {
        Combined(self)
    }
}

impl<K: Data, V: Clone + 'static> Combined<WindowGrouped<K, V>> {
    /// Counts the records of each key and window.
    pub fn count(&self, name: &str) -> Table<Windowed<K>, i64> {
        self.fold(name, "count", Merging::counting())
    }

    /// Combines the values of each key and window. The function must be associative and commutative.
    pub fn reduce(&self, name: &str, reduce: impl Fn(V, V) -> V + Send + Sync + 'static) -> Table<Windowed<K>, V>
    where
        V: Data,
    {
        self.fold(name, "reduce", Merging::reducing(reduce))
    }

    /// Adds each value to a partial aggregate, which starts as `initial`. `merge` combines two of them, and must give
    /// the same as adding all their values to one, in any order.
    pub fn aggregate<A: Data>(
        &self,
        name: &str,
        initial: A,
        add: impl Fn(&K, V, A) -> A + Send + Sync + 'static,
        merge: impl Fn(A, A) -> A + Send + Sync + 'static,
    ) -> Table<Windowed<K>, A> {
        self.fold(name, "aggregate", Merging { add: aggregating(initial, add), merge: reducing(merge) })
    }

    fn fold<A: Data>(&self, name: &str, operator: &str, merging: Merging<K, V, A>) -> Table<Windowed<K>, A> {
        let WindowGrouped { grouped, windows, is_final, .. } = &self.0;
        grouped
            .builder
            .require(windows.advance.is_some(), || format!("the sliding windows of {name} cannot be combined"));

        let partials = merging.partials(name, grouped, Windowing::Panes(Panes::of(*windows)), *is_final);
        let table = self.0.merge_partials(name, operator, &partials, merging.merge.into());
        if *is_final { table } else { table.coalesced() }
    }
}

impl<K: Data, V: Clone + 'static> Combined<SessionGrouped<K, V>> {
    /// Counts the records of each session.
    pub fn count(&self, name: &str) -> Table<Session<K>, i64> {
        self.fold(name, "count", Merging::counting())
    }

    /// Combines the values of each session. The function must be associative and commutative.
    pub fn reduce(&self, name: &str, reduce: impl Fn(V, V) -> V + Send + Sync + 'static) -> Table<Session<K>, V>
    where
        V: Data,
    {
        self.fold(name, "reduce", Merging::reducing(reduce))
    }

    /// Adds each value to a partial aggregate, which starts as `initial`. `merge` combines two of them, and must give
    /// the same as adding all their values to one, in any order.
    pub fn aggregate<A: Data>(
        &self,
        name: &str,
        initial: A,
        add: impl Fn(&K, V, A) -> A + Send + Sync + 'static,
        merge: impl Fn(A, A) -> A + Send + Sync + 'static,
    ) -> Table<Session<K>, A> {
        self.fold(name, "aggregate", Merging { add: aggregating(initial, add), merge: reducing(merge) })
    }

    fn fold<A: Data>(&self, name: &str, operator: &str, merging: Merging<K, V, A>) -> Table<Session<K>, A> {
        let SessionGrouped { grouped, sessions, is_final } = &self.0;
        let partials = merging.partials(name, grouped, Windowing::Sessions(*sessions), *is_final);
        let fold = Folding::merging(Arc::clone(&merging.merge), merging.merge);
        let table = self.0.merge_partials(name, operator, &partials, fold);
        if *is_final { table } else { table.coalesced() }
    }
}

impl<K, V> Merging<K, V, i64> {
    fn counting() -> Self {
        Self { add: counting(), merge: reducing(|one, other| one + other) }
    }
}

impl<K, V> Merging<K, V, V> {
    fn reducing(reduce: impl Fn(V, V) -> V + Send + Sync + 'static) -> Self {
        let merge = reducing(reduce);
        Self { add: Arc::clone(&merge), merge }
    }
}

impl<K: Data, V: Clone + 'static, A: Data> Merging<K, V, A> {
    /// The partial aggregates of a stream, in their keys' partitions.
    fn partials(
        &self,
        name: &str,
        grouped: &Grouped<K, V>,
        windowing: Windowing,
        is_final: bool,
    ) -> Stream<K, Partial<A>> {
        let copies = windowing.overlap();
        let of_records = Combiner { windowing, is_final, copies, keeps_sources: false, add: Arc::clone(&self.add) };
        let Some(unplaced) = grouped.unplaced.as_ref().filter(|_| is_final) else {
            return of_records.attach(name, &(grouped.keyed)(name), Partial::of_record);
        };

        let before_repartition = Combiner { copies: 1, keeps_sources: true, ..of_records };
        let partials = before_repartition.attach(name, unplaced, Partial::of_record);
        let placed = partials.repartition(&format!("{name}-partials"), None);

        // Each upstream task sends its own part of a pane or session.
        let of_partials = Combiner { windowing, is_final, copies, keeps_sources: false, add: Arc::clone(&self.merge) };
        of_partials.attach(name, &placed, |partial, _| partial)
    }
}
