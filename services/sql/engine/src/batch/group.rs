//! `GROUP BY` and windows in a plain SELECT. No record is late here.

use std::collections::{HashMap, HashSet};

use highwater_sql_expr::value::integer;
use highwater_sql_expr::{Compiled, Value};
use highwater_sql_syntax::Result;
use highwater_sql_syntax::ast::Shape;

use super::{Execution, Flow, Held, MORE, ROW_BYTES, Row, Sink, each, evaluate, identity, weight_of};
use crate::plan::{Aggregation, Step};
use crate::topology::Accumulators;

/// In the order of their first rows.
struct Groups<'a> {
    calls: Accumulators,
    positions: HashMap<Vec<u8>, usize>,
    groups: Vec<Group>,
    /// The arguments of calls with DISTINCT, by group and call.
    seen: HashSet<(usize, usize, Vec<u8>)>,
    held: Held<'a>,
}

struct Group {
    key: Row,
    bounds: Option<[i64; 2]>,
    states: Row,
    /// The rows so far, and the memory of `states` when it was last measured.
    rows: u64,
    bytes: usize,
}

impl Execution<'_> {
    pub(super) fn group(&self, aggregation: &Aggregation, input: &Step, sink: Sink<'_>) -> Flow {
        let (key, calls) =
            (Compiled::all(&aggregation.group, &self.context)?, Accumulators::new(&aggregation.calls, &self.context)?);
        let time = aggregation.time.as_ref().map(|it| Compiled::new(it, &self.context)).transpose()?;
        let time_of = |row: &Row| time.as_ref().map_or(Ok(None), |time| time.eval(row).map(|it| integer(&it)));
        let mut groups =
            Groups { calls, positions: HashMap::new(), groups: Vec::new(), seen: HashSet::new(), held: self.hold() };
        let (mut timed, mut held) = (Vec::new(), self.hold());
        _ = self.run(input, &mut |row| {
            let key = evaluate(&key, &row)?;
            match (aggregation.window.map(|it| it.shape), time_of(&row)?) {
                (None, _) => groups.add(&key, None, &row)?,
                (Some(Shape::Hopping { size, advance }), Some(time)) => {
                    let first = time.saturating_sub(size - advance).max(0) / advance * advance;
                    for start in (first..=time).step_by(advance as usize) {
                        self.tick().and_then(|()| groups.add(&key, Some([start, start.saturating_add(size)]), &row))?;
                    }
                }
                (Some(Shape::Session { .. }), Some(time)) => {
                    held.add(2 * weight_of(&key) + weight_of(&row))?;
                    timed.push((identity(&key), time, key, row));
                }
                (Some(_), None) => {}
            }
            MORE
        })?;
        if let Some(Shape::Session { gap }) = aggregation.window.map(|it| it.shape) {
            timed.sort_by(|a, b| (&a.0, a.1).cmp(&(&b.0, b.1)));
            for session in timed.chunk_by(|a, b| a.0 == b.0 && b.1.saturating_sub(a.1) <= gap) {
                let bounds = Some([session[0].1, session[session.len() - 1].1]);
                session.iter().try_for_each(|(_, _, key, row)| groups.add(key, bounds, row))?;
            }
        }
        let Groups { calls, groups, held: _held, .. } = groups;
        if groups.is_empty() && key.is_empty() && aggregation.window.is_none() {
            return sink(calls.finish(Vec::new(), None, &calls.initial()));
        }
        each(groups, |group| sink(calls.finish(group.key, group.bounds, &group.states)))
    }
}

impl Groups<'_> {
    fn add(&mut self, key: &Row, bounds: Option<[i64; 2]>, row: &[Value]) -> Result<()> {
        let (id, mut grown) = (identity(key.iter().chain(&bounds.map(|it| Value::Int64(it[0])))), 0);
        let position = *self.positions.entry(id).or_insert_with_key(|id| {
            grown += 2 * ROW_BYTES + id.len() + weight_of(key);
            self.groups.push(Group { key: key.clone(), bounds, states: self.calls.initial(), rows: 0, bytes: 0 });
            self.groups.len() - 1
        });
        let group = &mut self.groups[position];
        self.calls.update(&mut group.states, row, 1, |call, args| {
            let args = identity(args.iter().map(AsRef::as_ref));
            let bytes = ROW_BYTES + args.len();
            let is_new = self.seen.insert((position, call, args));
            grown += usize::from(is_new) * bytes;
            is_new
        })?;
        group.rows += 1;
        // Measuring a collected list for each row would take quadratic time.
        if group.rows.is_power_of_two() || group.rows.is_multiple_of(64) {
            let bytes = weight_of(&group.states).max(group.bytes);
            grown += bytes - std::mem::replace(&mut group.bytes, bytes);
        }
        self.held.add(grown)
    }
}
