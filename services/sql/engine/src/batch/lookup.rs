//! A pull query: the rows of some keys, from the store of the query that writes their table.

use std::borrow::Cow;

use highwater_sql_expr::value::compare;
use highwater_sql_expr::{Compiled, Value};
use highwater_sql_syntax::ast::{Role, Shape};
use highwater_sql_syntax::{Error, Result};
use highwater_streams_engine::Query;

use super::scan::Conditions;
use super::{Execution, Row};
use crate::plan::{Aggregation, Operation, Step};
use crate::source::Slot;
use crate::topology::{self, Accumulators, Key, RESULT_STORE, key_of};
use crate::{Plan, Source};

/// With more keys, the topic is read instead.
const KEYS_MAX: usize = 1000;

impl Plan {
    /// The aggregation whose store has its result, and the steps after it. Sessions and final results are not kept.
    pub(crate) fn last_aggregation(&self) -> Option<(&Step, &Aggregation, Vec<&Step>)> {
        let (mut step, mut after) = (&self.root, Vec::new());
        while let (Operation::Filter(_) | Operation::Project(_), [input]) = (&step.operation, &step.inputs[..]) {
            after.insert(0, std::mem::replace(&mut step, input));
        }
        let Operation::Aggregate(aggregation) = &step.operation else { return None };
        let is_kept =
            !aggregation.is_final && aggregation.window.is_none_or(|it| matches!(it.shape, Shape::Hopping { .. }));
        is_kept.then_some((step, aggregation, after))
    }
}

impl Execution<'_> {
    /// `None` if the topic must be read: no store has the table, the whole key is not given, or a pseudocolumn is used.
    pub(super) fn look_up(
        &self,
        source: &Source,
        columns: &[usize],
        conditions: &Conditions<'_>,
    ) -> Result<Option<Vec<Row>>> {
        let (layout, key_width) = (source.layout(), source.columns_in(&Role::Key).len());
        let Some((query, keys)) =
            self.catalog.owner(&source.name).filter(|it| !it.is_paused).zip(keys(key_width, conditions))
        else {
            return Ok(None);
        };
        let is_stored = |at: &usize| matches!(layout[*at].2, Slot::Key(_) | Slot::Value(_));
        let Some(plan) = query.plan().ok().filter(|_| columns.iter().all(is_stored)) else { return Ok(None) };
        let Some(sink) = plan.sink.as_ref().filter(|it| it.is_materialized || plan.last_aggregation().is_some()) else {
            return Ok(None);
        };
        let mut rows = Vec::new();
        for parts in keys {
            let Some(key) = key_of(&parts, sink.is_materialized).map(Some) else { continue };
            for (key, row) in
                self.stored_rows(&query.id, &plan, (parts, &key), conditions.bounds(Slot::Key(key_width)))?
            {
                let value = |at: &usize| match layout[*at].2 {
                    Slot::Key(at) => key.get(at),
                    Slot::Value(at) => sink.values.get(at).and_then(|at| row.get(*at)),
                    _ => None,
                };
                rows.push(columns.iter().map(|at| value(at).cloned().unwrap_or(Value::Null)).collect());
            }
        }
        Ok(Some(rows))
    }

    /// The keys with the bounds of their windows, and the rows of the plan.
    fn stored_rows(
        &self,
        id: &str,
        plan: &Plan,
        (parts, key): (Row, &Key),
        [first, last]: [i64; 2],
    ) -> Result<Vec<(Row, Row)>> {
        let fetch =
            |query: highwater_streams_engine::Result<Query>| self.platform.look_up(id, &query.map_err(Error::new)?);
        let by_key = |store: &str| fetch(Query::key(store, key))?.pairs::<Key, topology::Row>().map_err(Error::new);
        let Some((step, aggregation, after)) = plan.last_aggregation() else {
            return Ok(by_key(RESULT_STORE)?.into_iter().map(|(_, row)| (parts.clone(), row.0)).collect());
        };
        let (store, calls) = (step.store_name(&plan.root), Accumulators::new(&aggregation.calls, &self.context)?);
        let states: Vec<_> = match aggregation.window.map(|it| it.shape) {
            Some(Shape::Hopping { size, .. }) => {
                let windows = fetch(Query::times(&store, key, first, last))?
                    .windows::<Key, topology::Row>()
                    .map_err(Error::new)?;
                windows.into_iter().map(|(it, states)| (Some([it.start, it.start + size]), states)).collect()
            }
            Some(Shape::Session { .. }) | None => {
                by_key(&store)?.into_iter().map(|(_, states)| (None, states)).collect()
            }
        };
        let finish = |(bounds, states): (_, topology::Row)| {
            (calls.finish(parts.clone(), bounds, &[]), calls.finish(parts.clone(), bounds, &states.0))
        };
        let mut rows: Vec<_> = states.into_iter().map(finish).collect();
        for step in after {
            if let Operation::Filter(test) = &step.operation {
                let test = Compiled::new(test, &self.context)?;
                rows.retain(|(_, row)| test.holds(row).unwrap_or(false));
            } else if let Operation::Project(columns) = &step.operation {
                // As in the persistent query, which has logged the error.
                let columns = Compiled::all(columns, &self.context)?;
                for (_, row) in &mut rows {
                    *row = columns.iter().map(|it| it.eval(row).map_or(Value::Null, Cow::into_owned)).collect();
                }
            }
        }
        Ok(rows)
    }
}

/// Every combination of the values that the key's parts may have.
fn keys(width: usize, conditions: &Conditions<'_>) -> Option<Vec<Row>> {
    (0..width).try_fold(vec![Vec::new()], |keys: Vec<Row>, at| {
        let mut values = conditions.values(Slot::Key(at)).filter(|it| it.len() * keys.len() <= KEYS_MAX)?.to_vec();
        values.sort_by(compare);
        values.dedup_by(|a, b| compare(a, b).is_eq());
        Some(
            keys.iter().flat_map(|key| values.iter().map(|it| [&key[..], std::slice::from_ref(it)].concat())).collect(),
        )
    })
}
