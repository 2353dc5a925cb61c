//! `GROUP BY` on Streams. A store has the states of the calls, and their results are computed from it.
//!
//! A *call* is one aggregate, such as `SUM(x)`. It *can grow* if its state collects values, which are its *elements*.

use std::sync::Arc;

use highwater_sql_syntax::ast::{Shape, Window};
use highwater_sql_syntax::{Result, Type};
use highwater_streams_engine::{DropReason, Grouped, Sessions, Table, Windows};

use super::accumulators::{Accumulators, StoredAccumulators};
use super::{Assembly, DEFAULT_GRACE_MS, Evaluator, Flow, Key, Row, duration, parts_of, types_of};
use crate::plan::{Aggregation, Step};

/// Builds the operators of one aggregation. Only one with a call that can grow gets a store for elements.
struct Aggregator {
    store: String,
    group_types: Vec<Type>,
    stored: Arc<StoredAccumulators>,
}

impl Assembly<'_> {
    pub(super) fn aggregate(&self, step: &Step, aggregation: &Aggregation, input: &Step) -> Result<Flow> {
        let rows = self.stored(input)?;
        let stored = StoredAccumulators {
            calls: Accumulators::new(&aggregation.calls, &self.context)?,
            observer: self.observer_of(step),
            is_over_table: matches!(rows, Flow::Table(_)),
            is_final: aggregation.is_final,
        };
        let aggregator = Aggregator {
            store: step.store_name(&self.plan.root),
            group_types: types_of(&aggregation.group),
            stored: Arc::new(stored),
        };

        Ok(match (rows, aggregation.window) {
            (Flow::Table(table), None) => aggregator.over_table(&table, self.evaluator(step, &aggregation.group)?),
            (rows, None) => aggregator.over_stream(&rows.into_stream()?.group_by_key()),
            (rows, Some(window)) => {
                let observer = self.observer_of(step);
                let rows = rows.into_stream()?.filter(move |_, row| observer.require_value(row.as_ref()).is_some());
                aggregator.windowed(&rows.group_by_key(), window)
            }
        })
    }
}

impl Aggregator {
    fn over_table(self, table: &Table<Key, Row>, group: Evaluator) -> Flow {
        // The function of `group_by` also gets old rows, so the dropped ones are counted on a branch.
        let parts = group.clone();
        _ = table.to_stream().peek(move |_, row| {
            if row.as_ref().is_some_and(|row| parts.is_any_null(row)) {
                parts.observer.count_dropped(DropReason::NullKey);
            }
        });

        let grouped = table.group_by(move |_, row| (group.key(&row, false), Some(row)));
        let states = if self.stored.calls.can_grow() {
            grouped.aggregate_elements(&self.store, self.stored.clone())
        } else {
            grouped.aggregate(&self.store, self.initial(), self.updater(1), self.updater(-1))
        };
        Flow::Table(states.map_values(move |key, states| self.finish(key, None, &states)))
    }

    fn over_stream(self, grouped: &Grouped<Key, Option<Row>>) -> Flow {
        let states = if self.stored.calls.can_grow() {
            grouped.aggregate_elements(&self.store, self.stored.clone())
        } else {
            grouped.aggregate(&self.store, self.initial(), self.updater(1))
        };
        Flow::Table(states.map_values(move |key, states| self.finish(key, None, &states)))
    }

    fn windowed(self, grouped: &Grouped<Key, Option<Row>>, window: Window) -> Flow {
        // A final result would otherwise come a day late.
        let default_grace = if self.stored.is_final { 0 } else { DEFAULT_GRACE_MS };
        let grace = duration(window.grace.unwrap_or(default_grace));

        match window.shape {
            Shape::Hopping { size, advance } => {
                let retention = duration(window.retention.unwrap_or(0));
                let windows = Windows::hopping(duration(size), duration(advance)).grace(grace).retention(retention);
                self.in_windows(grouped, windows, size)
            }
            Shape::Session { gap } => self.in_sessions(grouped, Sessions::with_gap(duration(gap)).grace(grace)),
        }
    }

    fn in_windows(self, grouped: &Grouped<Key, Option<Row>>, windows: Windows, size: i64) -> Flow {
        let mut grouped = grouped.windowed_by(windows);
        if self.stored.is_final {
            grouped = grouped.final_results();
        }

        let states = if self.stored.calls.can_grow() {
            grouped.aggregate_elements(&self.store, self.stored.clone())
        } else {
            grouped.aggregate(&self.store, self.initial(), self.updater(1))
        };
        Flow::Windows(states.map_values(move |window, states| {
            let bounds = [window.start, window.start + size];
            self.finish(&window.key, Some(bounds), &states)
        }))
    }

    fn in_sessions(self, grouped: &Grouped<Key, Option<Row>>, sessions: Sessions) -> Flow {
        let mut grouped = grouped.sessions(sessions);
        if self.stored.is_final {
            grouped = grouped.final_results();
        }

        let stored = Arc::clone(&self.stored);
        let states = if stored.calls.can_grow() {
            grouped.aggregate_elements(&self.store, stored)
        } else {
            let merge = move |earlier, later| stored.merge_inline(earlier, later);
            grouped.aggregate(&self.store, self.initial(), self.updater(1), merge)
        };
        Flow::Sessions(states.map_values(move |session, states| {
            let bounds = [session.start, session.end];
            self.finish(&session.key, Some(bounds), &states)
        }))
    }

    fn initial(&self) -> Row {
        Row(self.stored.calls.initial())
    }

    fn updater(&self, sign: i64) -> impl Fn(&Key, Option<Row>, Row) -> Row + use<> {
        let stored = Arc::clone(&self.stored);
        move |_, row, states| stored.update_inline(states, row, sign)
    }

    fn finish(&self, key: &Key, bounds: Option<[i64; 2]>, states: &Row) -> Row {
        Row(self.stored.calls.finish(parts_of(key, &self.group_types), bounds, &states.0))
    }
}
