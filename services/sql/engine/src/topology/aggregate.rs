//! `GROUP BY` on Streams. A store has the states of the calls, and their results are computed from it.
//!
//! A *call* is one aggregate, such as `SUM(x)`. It *can grow* if its state collects values, which are its *elements*.

use std::sync::Arc;

use highwater_serdes::Data;
use highwater_sql_expr::ZonedWindows;
use highwater_sql_syntax::ast::{Shape, Window};
use highwater_sql_syntax::{Result, Type};
use highwater_streams_engine::{ElementAggregate as _, Grouped, Sessions, Table, Windows};

use super::accumulators::{Accumulators, StoredAccumulators};
use super::grouping::Grouping;
use super::oversized::without_oversized;
use super::{Assembly, DEFAULT_GRACE_MS, Flow, Key, Row, duration, parts_of, types_of};
use crate::plan::{Aggregation, Operation, Step};

/// Builds the operators of one aggregation. Only one with a call that can grow gets a store for elements.
struct Aggregator {
    store: String,
    group_types: Vec<Type>,
    stored: Arc<StoredAccumulators>,
    /// Whether rows are combined before they reach their windows. That coalesces updates too.
    combines: bool,
    coalesces: bool,
    /// Whether an earlier version may have passed on results that fail.
    has_accepted_failures: bool,
    zoned: Option<Arc<ZonedWindows>>,
}

impl Assembly<'_> {
    pub(super) fn aggregate(&self, step: &Step, aggregation: &Aggregation, input: &Step) -> Result<Flow> {
        let rows = self.with_checked_arguments(step, aggregation, input)?;
        let stored = StoredAccumulators {
            calls: Accumulators::new(&aggregation.calls, &self.context)?,
            is_over_table: matches!(rows, Flow::Table(_)),
            observer: self.observer_of(step),
            is_final: aggregation.is_final,
        };
        let zoned = match (aggregation.window, &aggregation.time_zone) {
            (Some(window), Some(zone)) => Some(Arc::new(ZonedWindows::new(window.shape, zone)?)),
            _ => None,
        };
        let has_accepted_failures = !self.plan.layout.has_no_failed_rows;
        let aggregator = Aggregator {
            zoned,
            has_accepted_failures,
            store: step.store_name(&self.plan.root),
            group_types: types_of(&aggregation.group),
            stored: Arc::new(stored),
            combines: self.plan.combines(aggregation),
            coalesces: self.plan.coalesces_updates && !aggregation.is_final,
        };

        let grouping = self.grouping(step, &aggregation.group)?;
        let results = match (rows, aggregation.window) {
            (Flow::Table(table), None) => aggregator.over_table(table, grouping),
            (rows, window) => {
                let grouped = grouping.with_null_groups(&self.rows_of(step, rows)?).group_by_key();
                match window {
                    Some(window) => aggregator.windowed(&grouped, window),
                    None => aggregator.over_stream(&grouped),
                }
            }
        };

        // A record is not at fault for an expression over its group's results, so it must stay in the state. A final
        // result fails alone anyway, and has no earlier row to delete.
        Ok(if aggregation.is_final { results } else { results.with_failing_rows(has_accepted_failures) })
    }
}

impl Assembly<'_> {
    /// The input of an aggregation. Computed arguments are also evaluated before a repartition, so that the source's own
    /// record fails: it can be named, kept whole as a dead letter, and skipped before a table has taken it.
    fn with_checked_arguments(&self, step: &Step, aggregation: &Aggregation, input: &Step) -> Result<Flow> {
        let rows = self.stored(input)?;
        let arguments = aggregation.calls.iter().flat_map(|call| &call.args);
        let computed: Vec<_> = arguments.filter(|argument| super::is_computed(argument)).cloned().collect();
        if computed.is_empty() {
            return Ok(rows);
        }

        let evaluator = self.evaluator(step, &computed)?;
        Ok(match rows {
            Flow::Table(table) => Flow::Table(table.checked(move |row| _ = evaluator.values(row))),
            Flow::Changes(changes, kind) if matches!(input.operation, Operation::Rekey { .. }) => {
                let check = move |_: &Key, row: &Option<Row>| {
                    if let Some(row) = row {
                        evaluator.values(row);
                    }
                };
                Flow::Changes(changes.peek(check), kind)
            }
            rows => rows,
        })
    }
}

impl Aggregator {
    fn over_table(self, mut table: Table<Key, Row>, grouping: Grouping) -> Flow {
        if self.stored.calls.has_extremes() {
            let stored = Arc::clone(&self.stored);
            table = without_oversized(&table, stored.observer.clone(), move |row| stored.calls.ranked_bytes(row));
        }

        let grouped = grouping.checked(&table).group_by(move |_, row| (grouping.key(&row), Some(row)));
        if self.stored.calls.can_grow() {
            let states = grouped.aggregate_elements(&self.store, self.stored.clone());
            return self.results_of_table(states);
        }

        // A state of `None` deletes its group.
        let updater = |sign| {
            let stored = Arc::clone(&self.stored);
            move |_: &Key, row: Option<Row>, states: Option<Row>| {
                Some(stored.update_inline(states?, row, sign)).filter(|states| !stored.is_emptied(states))
            }
        };
        let states = grouped.aggregate(&self.store, Some(self.initial()), updater(1), updater(-1));
        self.results_of_table(states.map_values(|_, states| states.unwrap_or_default()))
    }

    fn results_of_table(self, states: Table<Key, Row>) -> Flow {
        // Only the result fails for an overflow. If the update were skipped, the state would keep the old row for good.
        let states = self.maybe_coalesced(states).with_failing_rows(self.has_accepted_failures);
        Flow::Table(states.map_values(move |key, states| {
            self.stored.check_sums(&states);
            self.finish(key, None, &states)
        }))
    }

    fn over_stream(self, grouped: &Grouped<Key, Option<Row>>) -> Flow {
        let states = if self.stored.calls.can_grow() {
            grouped.aggregate_elements(&self.store, self.stored.clone())
        } else {
            grouped.aggregate(&self.store, self.initial(), self.adder())
        };
        Flow::Table(self.maybe_coalesced(states).map_values(move |key, states| self.finish(key, None, &states)))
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
        if let Some(zoned) = self.zoned.clone() {
            grouped = grouped.with_calendar(Arc::new(move |time| zoned.starts(time)));
        }
        if self.stored.is_final {
            grouped = grouped.final_results();
        }

        let states = if self.stored.calls.can_grow() {
            grouped.aggregate_elements(&self.store, self.stored.clone())
        } else if self.combines {
            grouped.combined().aggregate(&self.store, self.initial(), self.adder(), self.merger())
        } else {
            grouped.aggregate(&self.store, self.initial(), self.adder())
        };

        let zoned = self.zoned.clone();
        let rows = self.maybe_coalesced(states).map_values(move |window, states| {
            let end = self.zoned.as_ref().map_or(window.start + size, |zoned| zoned.end(window.start));
            self.finish(&window.key, Some([window.start, end]), &states)
        });
        Flow::Windows(rows, zoned)
    }

    fn in_sessions(self, grouped: &Grouped<Key, Option<Row>>, sessions: Sessions) -> Flow {
        let mut grouped = grouped.sessions(sessions);
        if self.stored.is_final {
            grouped = grouped.final_results();
        }

        let states = if self.stored.calls.can_grow() {
            grouped.aggregate_elements(&self.store, self.stored.clone())
        } else if self.combines {
            grouped.combined().aggregate(&self.store, self.initial(), self.adder(), self.merger())
        } else {
            grouped.aggregate(&self.store, self.initial(), self.adder(), self.merger())
        };
        Flow::Sessions(self.maybe_coalesced(states).map_values(move |session, states| {
            let bounds = [session.start, session.end];
            self.finish(&session.key, Some(bounds), &states)
        }))
    }

    fn maybe_coalesced<K: Data>(&self, states: Table<K, Row>) -> Table<K, Row> {
        if self.coalesces && !self.combines { states.coalesced() } else { states }
    }

    fn initial(&self) -> Row {
        self.stored.initial()
    }

    fn adder(&self) -> impl Fn(&Key, Option<Row>, Row) -> Row + use<> {
        let stored = Arc::clone(&self.stored);
        move |_, row, states| stored.update_inline(states, row, 1)
    }

    fn merger(&self) -> impl Fn(Row, Row) -> Row + use<> {
        let stored = Arc::clone(&self.stored);
        move |earlier, later| stored.merge_inline(earlier, later)
    }

    fn finish(&self, key: &Key, bounds: Option<[i64; 2]>, states: &Row) -> Row {
        Row(self.stored.calls.finish(parts_of(key, &self.group_types), bounds, &states.0))
    }
}

#[cfg(test)]
mod tests {
    use crate::fixture::Fixture;
    use crate::{PersistentQuery, Platform as _, Venue};

    fn fixture(venue: Venue) -> Fixture {
        let mut fixture = Fixture::at(venue);
        fixture.run("CREATE STREAM s (g INT, n BIGINT, x DOUBLE) WITH (VALUE_FORMAT='JSON', PARTITIONS=2);");
        fixture
    }

    fn create(fixture: &mut Fixture, calls: &str, emit: &str) -> PersistentQuery {
        let select = format!("SELECT g, {calls} FROM s WINDOW TUMBLING (SIZE 1 SECOND) GROUP BY g EMIT {emit}");
        fixture.run(&format!("CREATE OR REPLACE TABLE t AS {select};"));
        fixture.query_of("T")
    }

    fn operators(fixture: &Fixture, query: &PersistentQuery) -> String {
        query.plan().unwrap().topology("T", fixture.sandbox.services(), None).unwrap().0.to_string()
    }

    /// Whether a query repartitions partial aggregates.
    #[track_caller]
    fn has_partials(fixture: &mut Fixture, calls: &str, emit: &str) -> bool {
        let query = create(fixture, calls, emit);
        operators(fixture, &query).contains("aggregate-1-partials-repartition")
    }

    #[test]
    fn a_new_query_combines_the_rows_of_final_results_that_merge_exactly() {
        for (calls, emit, expected) in [
            ("COUNT(*), COUNT(x), MIN(n), MAX(g)", "FINAL", true),
            ("COUNT(*)", "CHANGES", false),
            ("COUNT(*), SUM(x)", "FINAL", false),
            ("SUM(n)", "FINAL", false),
            ("LATEST_BY_OFFSET(n)", "FINAL", false),
            ("COUNT(DISTINCT n)", "FINAL", false),
        ] {
            assert_eq!(has_partials(&mut fixture(Venue::Interactive), calls, emit), expected, "{calls}");
        }
    }

    #[test]
    fn sums_of_integers_are_combined_on_request() {
        for (calls, expected) in [("SUM(g), SUM(n)", true), ("SUM(x)", false)] {
            let mut fixture = fixture(Venue::Interactive);
            fixture.run("SET 'highwater.combine.rows' = 'true';");
            assert_eq!(has_partials(&mut fixture, calls, "FINAL"), expected, "{calls}");
        }
    }

    #[test]
    fn a_replacement_keeps_the_layout() {
        for combines in [false, true] {
            let mut fixture = fixture(Venue::Interactive);
            for wanted in [combines, !combines] {
                fixture.run(&format!("SET 'highwater.combine.rows' = '{wanted}';"));
                assert_eq!(has_partials(&mut fixture, "COUNT(*)", "FINAL"), combines);
            }
        }
    }

    #[test]
    fn queries_files_and_older_plans_repartition_their_rows() {
        assert!(!has_partials(&mut fixture(Venue::QueriesFile), "COUNT(*)", "FINAL"));

        let mut fixture = fixture(Venue::Interactive);
        let mut query = create(&mut fixture, "COUNT(*)", "FINAL");
        query.plan["layout"].as_object_mut().unwrap().remove("combines_rows").unwrap();
        assert!(operators(&fixture, &query).contains("aggregate-1-repartition"));
    }

    #[test]
    fn a_replacement_can_coalesce_updates_on_the_same_state() {
        for calls in ["COUNT(*)", "COUNT_DISTINCT(n)"] {
            let mut fixture = fixture(Venue::Interactive);
            for (count, coalesces) in [(1, false), (2, true)] {
                fixture.run(&format!("SET 'highwater.coalesce.updates' = '{coalesces}';"));
                assert!(!has_partials(&mut fixture, &format!("{calls} AS c"), "CHANGES"));
                assert_eq!(operators(&fixture, &fixture.query_of("T")).contains("coalesce"), coalesces);

                fixture.produce_values("S", [format!(r#"{{"g":7,"n":{count}}}"#)]);
                assert_eq!(fixture.rows("SELECT c FROM t WHERE g = 7;"), [count.to_string()]);
            }
        }
    }
}
