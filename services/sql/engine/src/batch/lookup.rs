//! A pull query: the rows of some keys, from the store of the query that writes their table.
//!
//! The store of an aggregation has a *state* for each aggregate call, so the lookup computes the results and repeats
//! the later filters and projections. A large state, such as a collected list, has its *elements* in a second store.

use std::borrow::Cow;

use highwater_sql_expr::value::{compare, is_null};
use highwater_sql_expr::{Compiled, Context, Expr, Function, Op, Value};
use highwater_sql_syntax::ast::{Role, Shape};
use highwater_sql_syntax::{Error, Result};
use highwater_streams_engine::{self as streams, Query, Rows};

use super::Row;
use super::conditions::Conditions;
use crate::plan::{Aggregation, Operation, Step};
use crate::source::Slot;
use crate::topology::{self, Accumulators, Key, RESULT_STORE};
use crate::{Catalog, FAIL_ON_UNWRITABLE, ON_ERROR, PersistentQuery, Plan, Platform, Source};

/// With more keys, the topic is read instead.
const KEYS_MAX: usize = 1000;
/// How often a group and its elements are read, if commits come in between.
const ATTEMPTS_MAX: usize = 3;

/// A key with the bounds of its window, and its row of the plan's columns.
type Found = (Row, Row);

/// What a store has for a key, or for one of its windows.
struct Entry {
    bounds: Option<[i64; 2]>,
    row: topology::Row,
}

/// Reads the stores of one persistent query.
struct Lookup<'a> {
    platform: &'a dyn Platform,
    context: &'a Context,
    query: &'a str,
    plan: &'a Plan,
    /// The first and the last start of the windows that are wanted.
    starts: [i64; 2],
}

impl Plan {
    /// The aggregation whose store has its result, and the steps after it. Sessions and final results are not kept.
    pub(crate) fn last_aggregation(&self) -> Option<(&Step, &Aggregation, Vec<&Step>)> {
        let mut step = &self.root;
        let mut after = Vec::new();
        while let (Operation::Filter(_) | Operation::Project(_), [input]) = (&step.operation, &step.inputs[..]) {
            after.insert(0, step);
            step = input;
        }

        let Operation::Aggregate(aggregation) = &step.operation else { return None };
        let is_kept = !aggregation.is_final
            && aggregation.time_zone.is_none()
            && aggregation.window.is_none_or(|window| matches!(window.shape, Shape::Hopping { .. }));
        is_kept.then_some((step, aggregation, after))
    }
}

/// Whether the state of a table's query gives the rows that the query has left in its topic.
fn agrees_with_topic(platform: &dyn Platform, query: &PersistentQuery, plan: &Plan) -> bool {
    // A result that could not be written is deleted from the topic, and stays in the state.
    // Even `stop` may have followed another choice.
    let has_chosen = [ON_ERROR, FAIL_ON_UNWRITABLE].into_iter().any(|key| query.properties.contains_key(key));
    let may_have_skipped = has_chosen || platform.skips_results() || !query.skipped_records.is_empty();
    if query.has_older_results || may_have_skipped && plan.root.has_retractions() {
        return false;
    }

    plan.last_aggregation().is_none_or(|(_, _, after)| after.iter().all(|step| is_repeatable(&step.operation)))
}

/// Whether a filter or a projection has the same result each time that a lookup evaluates it.
fn is_repeatable(operation: &Operation) -> bool {
    let mut varies = |expr: &Expr| {
        let Op::Call(name) = &expr.op else { return false };
        Function::is_volatile(name) || (expr.args.is_empty() && Function::reads_clock(name))
    };

    if let Operation::Project(columns) = operation {
        return !columns.iter().any(|column| column.any(&mut varies));
    }
    matches!(operation, Operation::Filter(test) if !test.any(&mut varies))
}

/// `None` if the topic must be read: no store has its rows, the whole key is not given, or a pseudocolumn is used.
pub(super) fn look_up(
    platform: &dyn Platform,
    catalog: &Catalog,
    source: &Source,
    slots: &[Slot<'_>],
    conditions: &Conditions<'_>,
) -> Result<Option<Vec<Row>>> {
    let key_width = source.columns_in(&Role::Key).len();
    let Some(keys) = keys(key_width, conditions) else { return Ok(None) };

    let Some(query) = catalog.creating_query(&source.name).filter(|query| !query.is_paused) else {
        return Ok(None);
    };
    if platform.is_suspended(&query.id) {
        return Ok(None);
    }

    let Ok(plan) = query.plan() else { return Ok(None) };
    let Some(sink) = &plan.sink else { return Ok(None) };
    let has_store = sink.is_materialized || plan.last_aggregation().is_some();
    if !has_store
        || !agrees_with_topic(platform, query, &plan)
        || !slots.iter().all(|slot| matches!(slot, Slot::Key(_) | Slot::Value(_)))
    {
        return Ok(None);
    }

    // `WINDOWSTART` follows the key's own columns.
    let starts = conditions.bounds(Slot::Key(key_width));
    let lookup = Lookup { platform, context: &platform.services().context(), query: &query.id, plan: &plan, starts };
    let mut rows = Vec::new();
    for parts in keys {
        let key = plan.layout.key_encoding.key_of(&parts, sink.is_materialized);
        if key.is_none() {
            continue;
        }

        let mut found = match lookup.find(&parts, &key) {
            Ok(Some(found)) => found,
            Ok(None) => return Ok(None),
            // A query that has stopped before a record runs no task, and its topic has all that it has committed.
            Err(_) if platform.status(&query.id).culprit.is_some() => return Ok(None),
            Err(error) => return Err(error),
        };
        if let [only] = sink.values[..]
            && !source.value.is_wrapped(1)
        {
            // In the topic, an unwrapped NULL is a deletion.
            found.retain(|(_, row)| !is_null(&row[only]));
        }
        rows.extend(found.iter().map(|found| select(found, slots, &sink.values)));
    }
    Ok(Some(rows))
}

impl Lookup<'_> {
    /// `None` if the elements of an aggregate cannot be read: they are too many for a lookup, or keep changing.
    /// Also if a result fails: only the topic tells whether it was skipped, or an earlier release has written NULL.
    fn find(&self, parts: &Row, key: &Key) -> Result<Option<Vec<Found>>> {
        let Some((step, aggregation, after)) = self.plan.last_aggregation() else {
            let stored = self.read(RESULT_STORE, key, None)?;
            return Ok(Some(stored.into_iter().map(|entry| (parts.clone(), entry.row.0)).collect()));
        };

        let calls = Accumulators::new(&aggregation.calls, self.context)?;
        let shape = aggregation.window.map(|window| window.shape);
        let Some(groups) = self.read_with_elements(&step.store_name(&self.plan.root), key, shape, &calls)? else {
            return Ok(None);
        };

        let mut found = Vec::new();
        for Entry { bounds, row: states } in groups {
            if calls.has_overflowed(&states.0) {
                return Ok(None);
            }
            let key = calls.finish(parts.clone(), bounds, &[]);
            found.push((key, calls.finish(parts.clone(), bounds, &states.0)));
        }
        for step in after {
            let Some(results) = self.apply(&step.operation, found)? else { return Ok(None) };
            found = results;
        }
        Ok(Some(found))
    }

    /// Reads a key's states and their elements. A commit may come between the two reads, so the result counts only if
    /// the states are unchanged afterwards.
    fn read_with_elements(
        &self,
        store: &str,
        key: &Key,
        shape: Option<Shape>,
        calls: &Accumulators,
    ) -> Result<Option<Vec<Entry>>> {
        let bytes = |entries: &[Entry]| entries.iter().map(|entry| entry.row.to_bytes()).collect::<Vec<_>>();

        for _ in 0..ATTEMPTS_MAX {
            let mut entries = self.read(store, key, shape)?;
            let before = bytes(&entries);

            let mut has_elements = false;
            for entry in &mut entries {
                let loaded = calls.load(&mut entry.row.0, |collection| {
                    has_elements = true;
                    collection.entries(&self.fetch(collection.query(store, key)).map_err(streams::Error::record)?)
                });
                if loaded.is_err() {
                    return Ok(None);
                }
            }

            if !has_elements || bytes(&self.read(store, key, shape)?) == before {
                return Ok(Some(entries));
            }
        }
        Ok(None)
    }

    fn read(&self, store: &str, key: &Key, shape: Option<Shape>) -> Result<Vec<Entry>> {
        let Some(Shape::Hopping { size, .. }) = shape else {
            let pairs = self.fetch(Query::key(store, key))?.pairs::<Key, _>().map_err(Error::new)?;
            return Ok(pairs.into_iter().map(|(_, row)| Entry { bounds: None, row }).collect());
        };

        let [first, last] = self.starts;
        let windows = self.fetch(Query::times(store, key, first, last))?.windows::<Key, _>().map_err(Error::new)?;
        Ok(windows
            .into_iter()
            .map(|(window, row)| Entry { bounds: Some([window.start, window.start + size]), row })
            .collect())
    }

    fn fetch(&self, query: streams::Result<Query>) -> Result<Rows> {
        self.platform.look_up(self.query, &query.map_err(Error::new)?)
    }

    /// Repeats a filter or a projection. `None` if it fails for a row.
    fn apply(&self, operation: &Operation, found: Vec<Found>) -> Result<Option<Vec<Found>>> {
        let mut results = Vec::new();
        if let Operation::Filter(test) = operation {
            let test = Compiled::new(test, self.context)?;
            for (key, row) in found {
                let Ok(holds) = test.holds(&row) else { return Ok(None) };
                results.extend(holds.then_some((key, row)));
            }
        } else if let Operation::Project(columns) = operation {
            let columns = Compiled::all(columns, self.context)?;
            for (key, row) in found {
                let values = columns.iter().map(|column| column.eval(&row).map(Cow::into_owned));
                let Ok(values) = values.collect::<Result<Row>>() else { return Ok(None) };
                results.push((key, values));
            }
        }
        Ok(Some(results))
    }
}

/// The columns of a scan. `values` has the position in the plan's row of each value column.
fn select((key, row): &Found, slots: &[Slot<'_>], values: &[usize]) -> Row {
    let column = |slot: &Slot<'_>| match slot {
        Slot::Key(at) => key.get(*at),
        Slot::Value(at) => row.get(*values.get(*at)?),
        Slot::Headers | Slot::Header(_) | Slot::Time | Slot::Partition | Slot::Offset => None,
    };
    slots.iter().map(|slot| column(slot).cloned().unwrap_or(Value::Null)).collect()
}

/// Every combination of the values that the key's parts may have.
fn keys(width: usize, conditions: &Conditions<'_>) -> Option<Vec<Row>> {
    let mut keys = vec![Row::new()];
    for at in 0..width {
        let mut values = conditions.values(Slot::Key(at))?.to_vec();
        if values.len() * keys.len() > KEYS_MAX {
            return None;
        }
        values.sort_by(compare);
        values.dedup_by(|one, other| compare(one, other).is_eq());

        for prefix in std::mem::take(&mut keys) {
            keys.extend(values.iter().map(|value| [&prefix[..], std::slice::from_ref(value)].concat()));
        }
    }
    Some(keys)
}
