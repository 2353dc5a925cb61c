//! `GROUP BY` and windows in a plain SELECT. No record is late here.

use std::collections::{HashMap, HashSet};

use highwater_sql_expr::value::integer;
use highwater_sql_expr::{Compiled, Value};
use highwater_sql_syntax::Result;
use highwater_sql_syntax::ast::Shape;

use super::{Executor, Flow, Held, MORE, ROW_BYTES, Row, Sink, each, evaluate, identity, weight_of};
use crate::plan::{Aggregation, Step};
use crate::topology::Accumulators;

/// The growth of a group's states below which they are not measured again.
const UNMEASURED_BYTES_MIN: usize = 256;

/// The groups of one aggregation, in the order of their first rows.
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
    /// The memory of `states` when it was last measured, and that of the values since.
    bytes: usize,
    unmeasured_bytes: usize,
}

/// A row that waits for the bounds of its session.
struct TimedRow {
    identity: Vec<u8>,
    time: i64,
    key: Row,
    row: Row,
}

impl Executor<'_> {
    pub(super) fn group(&self, aggregation: &Aggregation, input: &Step, sink: Sink<'_>) -> Flow {
        let calls = Accumulators::new(&aggregation.calls, &self.context)?;
        let mut groups = Groups {
            calls,
            positions: HashMap::new(),
            groups: Vec::new(),
            seen: HashSet::new(),
            held: self.memory.hold(),
        };
        self.fill_groups(aggregation, input, &mut groups)?;

        // Without GROUP BY there is one group, also of no rows.
        let calls = &groups.calls;
        if groups.groups.is_empty() && aggregation.group.is_empty() && aggregation.window.is_none() {
            return sink(calls.finish(Vec::new(), None, &calls.initial()));
        }
        each(groups.groups, |group| sink(calls.finish(group.key, group.bounds, &group.states)))
    }

    fn fill_groups(&self, aggregation: &Aggregation, input: &Step, groups: &mut Groups<'_>) -> Result<()> {
        let key = Compiled::all(&aggregation.group, &self.context)?;
        let time = Compiled::all(aggregation.time.as_slice(), &self.context)?;
        let shape = aggregation.window.map(|window| window.shape);

        let mut waiting = Vec::new();
        let mut held = self.memory.hold();
        _ = self.run(input, &mut |row| {
            let key = evaluate(&key, &row)?;
            match (shape, evaluate(&time, &row)?.first().and_then(integer)) {
                (None, _) => groups.add(&key, None, &row)?,
                (Some(Shape::Hopping { size, advance }), Some(time)) => {
                    // The start of the earliest window that contains `time`. Windows start at multiples of `advance`.
                    let first = time.saturating_sub(size - advance).max(0) / advance * advance;
                    for start in (first..=time).step_by(advance as usize) {
                        self.tick()?;
                        groups.add(&key, Some([start, start.saturating_add(size)]), &row)?;
                    }
                }
                (Some(Shape::Session { .. }), Some(time)) => {
                    held.add(2 * weight_of(&key) + weight_of(&row))?;
                    waiting.push(TimedRow { identity: identity(&key), time, key, row });
                }
                (Some(_), None) => {}
            }
            MORE
        })?;

        if let Some(Shape::Session { gap }) = shape {
            groups.add_sessions(waiting, gap)?;
        }
        Ok(())
    }
}

impl Groups<'_> {
    fn add_sessions(&mut self, mut rows: Vec<TimedRow>, gap: i64) -> Result<()> {
        rows.sort_by(|one, other| one.identity.cmp(&other.identity).then(one.time.cmp(&other.time)));

        for session in
            rows.chunk_by(|one, next| one.identity == next.identity && next.time.saturating_sub(one.time) <= gap)
        {
            let bounds = [session[0].time, session[session.len() - 1].time];
            for TimedRow { key, row, .. } in session {
                self.add(key, Some(bounds), row)?;
            }
        }
        Ok(())
    }

    fn add(&mut self, key: &Row, bounds: Option<[i64; 2]>, row: &[Value]) -> Result<()> {
        let id = identity(key.iter().chain(&bounds.map(|[start, _]| Value::Int64(start))));
        let mut grown = 0;
        let position = *self.positions.entry(id).or_insert_with_key(|id| {
            grown += 2 * ROW_BYTES + id.len() + weight_of(key);
            self.groups.push(Group {
                key: key.clone(),
                bounds,
                states: self.calls.initial(),
                bytes: 0,
                unmeasured_bytes: 0,
            });
            self.groups.len() - 1
        });

        let group = &mut self.groups[position];
        group.unmeasured_bytes += self.calls.append(&mut group.states, row, |call, args| {
            let args = identity(args.iter().map(AsRef::as_ref));
            let bytes = ROW_BYTES + args.len();
            let is_new = self.seen.insert((position, call, args));
            grown += usize::from(is_new) * bytes;
            is_new
        })?;

        // Measuring a collected list for each row would take quadratic time.
        if group.bytes == 0 || group.unmeasured_bytes > (group.bytes / 8).max(UNMEASURED_BYTES_MIN) {
            let bytes = weight_of(&group.states).max(group.bytes);
            grown += bytes - group.bytes;
            group.bytes = bytes;
            group.unmeasured_bytes = 0;
        }
        self.held.add(grown)
    }
}
