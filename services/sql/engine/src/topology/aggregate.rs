//! `GROUP BY` on Streams. A store has the states of the calls, and their results are computed from it.

use std::sync::Arc;
use std::time::Duration;

use highwater_sql_expr::{Aggregate, Compiled, Context, Value};
use highwater_sql_syntax::ast::{Shape, Window};
use highwater_sql_syntax::{Error, Result, Type, fail};
use highwater_streams_engine::{Sessions, Windows};
use smallvec::SmallVec;

use super::{Assembly, Flow, Key, Row, parts_of, types_of};
use crate::observer::Stage;
use crate::plan::{Aggregation, Call, Step};

/// That of ksqlDB.
pub(super) const DEFAULT_GRACE_MS: i64 = 86_400_000;

/// The calls of an aggregation.
pub(crate) struct Accumulators(Vec<(&'static Aggregate, Vec<Compiled>, Call)>);

impl Accumulators {
    pub fn new(calls: &[Call], context: &Context) -> Result<Self> {
        let compile = |call: &Call| {
            let Some(aggregate) = Aggregate::named(&call.name) else {
                fail!("this version has no aggregate {}", call.name)
            };
            Ok((aggregate, Compiled::all(&call.args, context)?, call.clone()))
        };
        calls.iter().map(compile).collect::<Result<_>>().map(Self)
    }

    pub fn initial(&self) -> Vec<Value> {
        vec![Value::Null; self.0.len()]
    }

    /// Adds a row, or with a `sign` of -1 takes it out. A call with DISTINCT asks `is_new` about its arguments. Returns
    /// the last error of a call, which has then ignored the row.
    pub fn update(
        &self,
        states: &mut [Value],
        row: &[Value],
        sign: i64,
        mut is_new: impl FnMut(usize, &[&Value]) -> bool,
    ) -> Result<()> {
        let mut outcome = Ok(());
        for (index, ((aggregate, args, call), state)) in self.0.iter().zip(states).enumerate() {
            let updated = args.iter().map(|it| it.eval(row)).collect::<Result<SmallVec<[_; 2]>>>().and_then(|args| {
                let counts =
                    !call.is_distinct || is_new(index, &args.iter().map(|it| &**it).collect::<SmallVec<[_; 2]>>());
                if counts { aggregate.update(state, &args, sign, &call.ty) } else { Ok(()) }
            });
            outcome = updated.map_err(|error| Error::new(format_args!("{call}: {error}"))).and(outcome);
        }
        outcome
    }

    pub fn merge(&self, states: &mut [Value], later: Vec<Value>) -> Result<()> {
        let merged = self
            .0
            .iter()
            .zip(states)
            .zip(later)
            .map(|(((aggregate, _, call), state), later)| aggregate.merge(state, later, &call.ty));
        merged.fold(Ok(()), Result::and)
    }

    /// The columns of the aggregation.
    pub fn finish(&self, mut group: Vec<Value>, bounds: Option<[i64; 2]>, states: &[Value]) -> Vec<Value> {
        group.reserve(2 + states.len());
        group.extend(bounds.into_iter().flatten().map(Value::Int64));
        group
            .extend(self.0.iter().zip(states).map(|((aggregate, _, call), state)| aggregate.finish(state, &call.args)));
        group
    }
}

impl Assembly {
    pub(super) fn aggregate(&self, step: &Step, aggregation: &Aggregation, input: &Step) -> Result<(Flow, Vec<Type>)> {
        let (calls, name) =
            (Arc::new(Accumulators::new(&aggregation.calls, &self.context)?), step.store_name(&self.root));
        let (initial, types, (id, observer)) =
            (Row(calls.initial()), types_of(&aggregation.group), (step.id, Arc::clone(&self.observer)));
        let report =
            move |outcome: Result<()>| outcome.unwrap_or_else(|error| observer.report(id, Stage::Processing, &error));
        let update = |sign| {
            let (calls, report) = (Arc::clone(&calls), report.clone());
            move |_: &Key, row: Option<Row>, mut states: Row| {
                row.into_iter().for_each(|row| report(calls.update(&mut states.0, &row.0, sign, |_, _| true)));
                states
            }
        };
        let (finishing, group) = (Arc::clone(&calls), types.clone());
        let finish =
            move |key: &Key, bounds, states: Row| Row(finishing.finish(parts_of(key, &group), bounds, &states.0));
        let flow = match (self.stored(input, self.step(input)?.0), aggregation.window) {
            (Flow::Table(table), None) => {
                let group = self.evaluator(step, &aggregation.group)?;
                let grouped = table.group_by(move |_, row| (group.key(&row, false), Some(row)));
                Flow::Table(
                    grouped
                        .aggregate(&name, initial, update(1), update(-1))
                        .map_values(move |key, it| finish(key, None, it)),
                )
            }
            (flow, None) => {
                let states = flow.stream()?.group_by_key().aggregate(&name, initial, update(1));
                Flow::Table(states.map_values(move |key, it| finish(key, None, it)))
            }
            (flow, Some(Window { shape, retention, grace })) => {
                let grouped = flow.stream()?.filter(|_, row| row.is_some()).group_by_key();
                // A final result would otherwise come a day late.
                let grace = duration(grace.unwrap_or(if aggregation.is_final { 0 } else { DEFAULT_GRACE_MS }));
                match shape {
                    Shape::Hopping { size, advance } => {
                        let windows = Windows::hopping(duration(size), duration(advance)).grace(grace);
                        let mut grouped = grouped.windowed_by(windows.retention(duration(retention.unwrap_or(0))));
                        if aggregation.is_final {
                            grouped = grouped.final_results();
                        }
                        let states = grouped.aggregate(&name, initial, update(1));
                        Flow::Windows(
                            states.map_values(move |it, states| {
                                finish(&it.key, Some([it.start, it.start + size]), states)
                            }),
                        )
                    }
                    Shape::Session { gap } => {
                        let (mut grouped, add) =
                            (grouped.sessions(Sessions::with_gap(duration(gap)).grace(grace)), update(1));
                        if aggregation.is_final {
                            grouped = grouped.final_results();
                        }
                        let merge =
                            move |mut states: Row, later: Row| (report(calls.merge(&mut states.0, later.0)), states).1;
                        let states = grouped.aggregate(&name, initial, add, merge);
                        Flow::Sessions(
                            states.map_values(move |it, states| finish(&it.key, Some([it.start, it.end]), states)),
                        )
                    }
                }
            }
        };
        Ok((
            flow,
            types.into_iter().chain(aggregation.window.iter().flat_map(|_| [Type::BigInt, Type::BigInt])).collect(),
        ))
    }
}

pub(super) fn duration(ms: i64) -> Duration {
    Duration::from_millis(ms.unsigned_abs())
}
