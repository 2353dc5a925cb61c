//! Runs a plan on Streams.
//!
//! Invariant: the stores and internal topics of a plan have the same names and formats in every version, since a
//! persistent query continues from them.

mod accumulators;
mod aggregate;
mod collection;
mod evaluator;
mod exact_moments;
mod exact_sum;
mod extreme;
mod flow;
mod grouping;
mod join;
mod letters;
mod over;
mod oversized;
mod projection;
mod rows;
mod scan;
mod scattered;
mod sink;
mod sorter;
#[cfg(test)]
mod tests;
mod top_n;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use highwater_sql_expr::{Compiled, Context, Expr, Op, value};
use highwater_sql_syntax::ast::SourceKind;
use highwater_sql_syntax::{Error, Result, Type, fail};
use highwater_streams_engine::{Builder, Topology};

pub(crate) use self::accumulators::Accumulators;
use self::evaluator::Evaluator;
use self::flow::{Changes, Flow};
use self::letters::RowLetters;
use self::projection::Projection;
pub(crate) use self::rows::{Key, KeyEncoding, Row, explode, parts_of};
pub(crate) use self::scan::Scanner;
pub(crate) use self::scattered::change as scattered_change;
pub(crate) use self::sink::{RESULT_STORE, RESULT_TOPIC};
use crate::observer::StepObserver;
use crate::partitioning::Partitioning;
use crate::plan::{Operation, Step, WindowRows};
use crate::{Observer, Plan, Services};

/// The grace period of ksqlDB.
pub(crate) const DEFAULT_GRACE_MS: i64 = 86_400_000;

/// Builds the topology of one plan.
struct Assembly<'a> {
    plan: &'a Plan,
    builder: Builder,
    services: &'a Services,
    context: Context,
    observer: Arc<Observer>,
    /// The rows of each topic that has been scanned.
    decoded: RefCell<BTreeMap<String, Changes>>,
}

impl Plan {
    /// The topology of a query with this id, and what it reports to. With `idle`, windows close on quiet partitions.
    ///
    /// # Errors
    /// The plan has a function or a format that this version lacks, or Streams refuses it.
    pub fn topology(&self, id: &str, services: &Services, idle: Option<Duration>) -> Result<(Topology, Arc<Observer>)> {
        self.check()?;
        let mut topics = BTreeSet::new();
        if !self.root.sources().iter().all(|source| topics.insert(&source.topic)) {
            fail!("a persistent or push query can read a topic through only one stream or table");
        }

        let assembly = Assembly {
            plan: self,
            builder: Builder::new(),
            services,
            context: services.context(),
            observer: Arc::new(Observer::new(id, self.root.id + 1)),
            decoded: RefCell::default(),
        };
        assembly.builder.set_tally(Arc::clone(&assembly.observer.tally));
        if self.layout.partitionings.values().any(|partitioning| *partitioning == Partitioning::Trusted) {
            assembly.builder.trust_placement();
        }
        assembly.builder.set_letter_format(RowLetters::of(&self.root, &assembly.context)?);
        if self.layout.traces_sources {
            assembly.builder.trace_sources();
        }
        if let Some(idle) = idle {
            assembly.builder.advance_time_when_idle(idle);
        }
        assembly.sink(assembly.step(&self.root)?)?;

        let topology = assembly.builder.build().map_err(Error::new)?;
        Ok((topology, assembly.observer))
    }
}

impl Step {
    /// The name of its state. It counts only the steps of its own kind, so a new filter or column does not change it.
    pub(crate) fn store_name(&self, root: &Self) -> String {
        let is_alike =
            |other: &&Self| std::mem::discriminant(&other.operation) == std::mem::discriminant(&self.operation);
        let number = root.steps().into_iter().filter(is_alike).position(|step| step.id == self.id).unwrap_or(0) + 1;

        let kind = match self.operation {
            Operation::Aggregate(_) => "aggregate",
            Operation::Join(_) => "join",
            Operation::Repartition => "partitioned",
            Operation::UnionAll { .. } => "union",
            Operation::TopN(_) => "top",
            Operation::Over(_) => "over",
            Operation::WindowRows(_) => "windows",
            _ => "table",
        };
        format!("{kind}-{number}")
    }

    /// The types of the parts of its rows' key. The bounds of a window come last.
    fn key_types(&self) -> Vec<Type> {
        match &self.operation {
            Operation::Scan(source, _) => source.key_types(),
            Operation::Rekey { key, .. } => types_of(key),
            Operation::Aggregate(aggregation) => {
                let mut types = types_of(&aggregation.group);
                if aggregation.window.is_some() {
                    types.extend([Type::BigInt, Type::BigInt]);
                }
                types
            }
            Operation::TopN(top) => {
                let mut types = types_of(&top.ordering.partition);
                types.extend(top.has_number_in_key().then_some(Type::BigInt));
                types
            }
            Operation::WindowRows(WindowRows { size_ms: Some(_), .. }) => {
                let mut types = self.inputs[0].key_types();
                types.pop();
                types
            }
            _ => self.inputs[0].key_types(),
        }
    }
}

impl Assembly<'_> {
    /// Adds the operators of a step and of its inputs. A step that passes every row on does not count them.
    fn step(&self, step: &Step) -> Result<Flow> {
        let counted = |flow: Flow| flow.counted(self.observer_of(step));
        match (&step.operation, &step.inputs[..]) {
            (Operation::Scan(source, columns), []) => self.scan(step, source, columns),
            (Operation::Project(columns), [input]) => {
                Ok(self.step(input)?.project(self.projection(step, columns, input.width)?))
            }
            (Operation::Filter(test), [input]) => self.filter(step, test, input),
            (Operation::Explode { arrays, kept }, [input]) => self.explode(step, arrays, kept, input).map(counted),
            (Operation::Rekey { key, keeps_nulls }, [input]) => self.rekey(step, key, *keeps_nulls, input),
            (Operation::Repartition, [input]) => self.repartition(step, input),
            (Operation::Aggregate(aggregation), [input]) => self.aggregate(step, aggregation, input).map(counted),
            (Operation::Join(join), [left, right]) => self.join(step, join, left, right).map(counted),
            (Operation::UnionAll { repartitions }, [_, ..]) => self.union_all(step, *repartitions).map(counted),
            (Operation::TopN(top), [input]) => self.top_n(step, top, input).map(counted),
            (Operation::Over(over), [input]) => self.over(step, over, input).map(counted),
            (Operation::WindowRows(windows), [input]) => self.window_rows(step, *windows, input).map(counted),
            _ => fail!("the plan has a step that a streaming query cannot have"),
        }
    }

    fn filter(&self, step: &Step, test: &Expr, input: &Step) -> Result<Flow> {
        let test = self.evaluator(step, std::slice::from_ref(test))?;
        Ok(self.stored(input)?.filter(test))
    }

    fn explode(&self, step: &Step, arrays: &[Expr], kept: &[usize], input: &Step) -> Result<Flow> {
        let arrays = self.evaluator(step, arrays)?;
        let kept = kept.to_vec();

        let exploded = self.step(input)?.into_stream()?.flat_map_values(move |_, row| {
            let rows = arrays.observer.require_value(row).map(|row| explode(arrays.values(&row), &row.0, &kept));
            rows.into_iter().flatten().map(|columns| Some(Row(columns)))
        });
        Ok(Flow::stream(exploded))
    }

    fn rekey(&self, step: &Step, key: &[Expr], keeps_nulls: bool, input: &Step) -> Result<Flow> {
        let parts = self.evaluator(step, key)?;
        let rekeyed = self.step(input)?.into_stream()?.flat_map(move |_, row| {
            let row = parts.observer.require_value(row)?;
            Some((parts.key(&row, keeps_nulls), Some(row)))
        });
        Ok(Flow::stream(rekeyed))
    }

    fn repartition(&self, step: &Step, input: &Step) -> Result<Flow> {
        let changes = self.step(input)?.into_changes(&input.key_types(), self.plan.layout.key_encoding);

        // Streams repartitions a stream whose key may have changed.
        let moved = changes.select_key(|key, _| key.clone());
        Ok(Flow::Table(moved.to_table(&step.store_name(&self.plan.root))))
    }

    fn union_all(&self, step: &Step, repartitions: bool) -> Result<Flow> {
        let name = step.store_name(&self.plan.root);
        let mut streams = Vec::new();
        for (input, number) in step.inputs.iter().zip(1..) {
            let stream = self.step(input)?.into_stream()?;
            streams.push(if repartitions { stream.repartition(&format!("{name}-{number}"), None) } else { stream });
        }
        Ok(Flow::stream(streams.into_iter().reduce(|merged, next| merged.merge(&next)).expect("it has an input")))
    }

    fn window_rows(&self, step: &Step, windows: WindowRows, input: &Step) -> Result<Flow> {
        let encoding = self.plan.layout.key_encoding;
        let input_types = input.key_types();
        let types = step.key_types();
        let width = types.len();

        let changes = self.step(input)?.into_changes(&input_types, encoding);
        let keyed = changes.select_key(move |key, _| encoding.key_of(&parts_of(key, &input_types)[..width], true));

        let after_last_bound = windows.retention_ms.saturating_add(windows.size_ms.unwrap_or(0));
        Ok(Flow::Table(keyed.to_expiring_table(&step.store_name(&self.plan.root), move |key| {
            parts_of(key, &types).last().and_then(value::integer).unwrap_or(0).saturating_add(after_last_bound)
        })))
    }

    /// The records of a stream that have a value. The others are no rows, as in a plain SELECT, and Streams would fail them.
    fn rows_of(&self, step: &Step, input: Flow) -> Result<Changes> {
        let observer = self.observer_of(step);
        Ok(input.into_stream()?.filter(move |_, row| observer.require_value(row.as_ref()).is_some()))
    }

    /// Like [`step`](Self::step), and a table has a store.
    fn stored(&self, step: &Step) -> Result<Flow> {
        Ok(self.with_store(step, self.step(step)?))
    }

    /// Gives the changes of a table a store, which is named after the scan that they come from.
    fn with_store(&self, step: &Step, flow: Flow) -> Flow {
        let Flow::Changes(changes, SourceKind::Table) = &flow else { return flow };
        Flow::Table(changes.to_table(&step.steps()[0].store_name(&self.plan.root)))
    }

    fn evaluator(&self, step: &Step, exprs: &[Expr]) -> Result<Evaluator> {
        Ok(Evaluator {
            exprs: Compiled::all(exprs, &self.context)?.into(),
            key_encoding: self.plan.layout.key_encoding,
            observer: self.observer_of(step),
        })
    }

    fn observer_of(&self, step: &Step) -> StepObserver {
        self.observer.of_step(step.id)
    }
}

/// Whether evaluating an expression can fail.
fn is_computed(expr: &Expr) -> bool {
    !matches!(expr.op, Op::Column(..) | Op::Literal(..))
}

fn types_of(exprs: &[Expr]) -> Vec<Type> {
    exprs.iter().map(|expr| expr.ty.clone()).collect()
}

fn duration(ms: i64) -> Duration {
    Duration::from_millis(ms.unsigned_abs())
}
