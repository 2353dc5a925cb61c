//! A plain SELECT. Each step pushes its rows to the next, up to the ends that its topics had when their scans began.
//!
//! Sorts, groups, joins and tables hold rows, which count against one limit of memory. An expression that fails ends
//! the statement.

mod group;
mod join;
mod lookup;
mod scan;

use std::cell::{Cell, RefCell};
use std::cmp::Ordering;
use std::collections::HashSet;
use std::ops::ControlFlow;

use highwater_sql_expr::value::{self, compare, is_null, weight};
use highwater_sql_expr::{Compiled, Context, Value};
use highwater_sql_syntax::{Result, fail};
use highwater_streams_engine::Stats;

use crate::plan::{Operation, Step};
use crate::planner::{BatchPlan, Wanted};
use crate::topology::explode;
use crate::{Catalog, Counts, Observer, Output, Platform, Settings};

/// The rows or pairs of rows between two looks at the client.
const PROGRESS_ROWS: u32 = 4096;
/// What a row takes in a hash table or a vector, beyond its values.
const ROW_BYTES: usize = 64;

type Row = Vec<Value>;
/// `Break` means that no more rows are needed.
type Flow = Result<ControlFlow<()>>;
type Sink<'a> = &'a mut dyn FnMut(Row) -> Flow;

const MORE: Flow = Ok(ControlFlow::Continue(()));

struct Execution<'a> {
    platform: &'a dyn Platform,
    catalog: &'a Catalog,
    context: Context,
    observer: Observer,
    output: RefCell<&'a mut dyn Output>,
    memory: Memory,
    ticks: Cell<u32>,
    /// Of the present scan: the offsets that are read, and all.
    progress: Cell<(u64, u64)>,
}

/// Memory that is given back when this is dropped.
struct Held<'a>(&'a Memory, usize);

struct Memory {
    bytes: Cell<usize>,
    bytes_max: usize,
}

pub(crate) fn run(
    plan: &BatchPlan,
    catalog: &Catalog,
    platform: &dyn Platform,
    settings: &Settings,
    output: &mut dyn Output,
) -> Result<Counts> {
    output.begin(&plan.columns, false)?;
    let mut execution = Execution {
        platform,
        catalog,
        context: platform.services().context(),
        observer: Observer::new("transient", plan.root.id + 1),
        output: RefCell::new(output),
        memory: Memory { bytes: Cell::new(0), bytes_max: settings.memory_bytes },
        ticks: Cell::new(0),
        progress: Cell::new((0, 0)),
    };
    for (step, wanted) in &plan.subqueries {
        let result = execution.subquery(step, *wanted)?;
        execution.memory.bytes.update(|bytes| bytes + 2 * weight(&result));
        execution.context.subqueries.push(result);
    }
    _ = execution.run(&plan.root, &mut |row| execution.output.borrow_mut().row(&row, false).and(MORE))?;

    execution.observer.summarize(&Stats::default());
    let counts = execution.observer.counts(&Stats::default());
    let entries = execution.observer.take_entries();
    if let Some(first) = entries.first() {
        let message =
            format!("{} records could not be read, and were skipped. The first: {}", counts.errors(), first.message);
        execution.output.borrow_mut().warn(&message);
    }
    platform.log(entries);
    Ok(counts)
}

impl Execution<'_> {
    fn run(&self, step: &Step, sink: Sink<'_>) -> Flow {
        let sink = &mut |row| {
            self.observer.count(step.id);
            self.tick().and_then(|()| sink(row))
        };
        let input = || &step.inputs[0];
        match &step.operation {
            Operation::Scan(source, columns) => self.scan(step.id, source, columns, None, sink),
            Operation::Filter(test) => {
                let compiled = Compiled::new(test, &self.context)?;
                let sink = &mut |row: Row| if compiled.holds(&row)? { sink(row) } else { MORE };
                let Operation::Scan(source, columns) = &input().operation else { return self.run(input(), sink) };
                self.scan(input().id, source, columns, Some(test), &mut |row| {
                    (self.observer.count(input().id), sink(row)).1
                })
            }
            Operation::Project(columns) => {
                let columns = Compiled::all(columns, &self.context)?;
                self.run(input(), &mut |row| sink(evaluate(&columns, &row)?))
            }
            Operation::Explode { arrays, kept } => {
                let arrays = Compiled::all(arrays, &self.context)?;
                self.run(input(), &mut |row| each(explode(evaluate(&arrays, &row)?, &row, kept), &mut *sink))
            }
            Operation::Values(rows) => each(rows, |row| sink(evaluate(&Compiled::all(row, &self.context)?, &[])?)),
            Operation::Aggregate(aggregation) => self.group(aggregation, input(), sink),
            Operation::Join(join) => self.join(join, &step.inputs, sink),
            Operation::Sort { keys, kept } => self.sort(keys, *kept, input(), sink),
            Operation::Limit { offset, count } => self.limit(*offset, count.unwrap_or(u64::MAX), input(), sink),
            Operation::Distinct => {
                let (mut seen, mut held) = (HashSet::new(), self.hold());
                self.run(input(), &mut |row| match identity(&row) {
                    key if seen.contains(&key) => MORE,
                    key => held.add(ROW_BYTES + key.len()).map(|()| seen.insert(key)).and_then(|_| sink(row)),
                })
            }
            Operation::Union => each(&step.inputs, |input| self.run(input, sink)),
            Operation::Rekey { .. } | Operation::Repartition => unreachable!("only a streaming query has keys"),
        }
    }

    fn subquery(&self, step: &Step, wanted: Wanted) -> Result<Value> {
        let (mut values, mut held) = (Vec::new(), self.hold());
        _ = self.run(step, &mut |mut row| {
            held.add(2 * weight_of(&row))?;
            values.push(row.pop().unwrap_or(Value::Null));
            match wanted {
                Wanted::Exists => Ok(ControlFlow::Break(())),
                Wanted::One if values.len() > 1 => {
                    fail!("a subquery in the place of a value has returned more than one row")
                }
                Wanted::One | Wanted::All => MORE,
            }
        })?;
        values.sort_by(compare);
        Ok(match wanted {
            Wanted::Exists => Value::Boolean(!values.is_empty()),
            Wanted::One => values.pop().unwrap_or(Value::Null),
            Wanted::All => Value::Array(values),
        })
    }

    /// With a limit it holds at most twice the rows that are kept.
    fn sort(&self, keys: &[(usize, bool, bool)], kept: Option<u64>, input: &Step, sink: Sink<'_>) -> Flow {
        let order = |a: &Row, b: &Row| {
            let by_key = |&(at, is_descending, has_nulls_first): &(usize, bool, bool)| {
                let is_reversed = if is_null(&a[at]) || is_null(&b[at]) { has_nulls_first } else { is_descending };
                if is_reversed { compare(&b[at], &a[at]) } else { compare(&a[at], &b[at]) }
            };
            keys.iter().map(by_key).find(|it| it.is_ne()).unwrap_or(Ordering::Equal)
        };
        let (kept, mut rows, mut held) =
            (kept.and_then(|it| it.try_into().ok()).unwrap_or(usize::MAX), Vec::new(), self.hold());
        _ = self.run(input, &mut |row| {
            held.add(weight_of(&row))?;
            rows.push(row);
            if rows.len() / 2 > kept.max(512) {
                rows.sort_by(order);
                held.release(rows.drain(kept..).map(|row| weight_of(&row)).sum());
            }
            MORE
        })?;
        rows.sort_by(order);
        each(rows, sink)
    }

    fn limit(&self, offset: u64, count: u64, input: &Step, sink: Sink<'_>) -> Flow {
        let (mut seen, end, mut outcome) = (0, offset.saturating_add(count), ControlFlow::Continue(()));
        if count > 0 {
            _ = self.run(input, &mut |row| {
                seen += 1;
                if seen > offset {
                    outcome = sink(row)?;
                }
                Ok(if seen == end { ControlFlow::Break(()) } else { outcome })
            })?;
        }
        Ok(outcome)
    }

    /// Lets the client see progress, and cancel.
    fn tick(&self) -> Result<()> {
        self.ticks.set((self.ticks.get() + 1) % PROGRESS_ROWS);
        if self.ticks.get() == 0 { self.report_progress() } else { Ok(()) }
    }

    fn report_progress(&self) -> Result<()> {
        let (done, total) = self.progress.get();
        self.output.borrow_mut().progress(done, total)
    }

    fn hold(&self) -> Held<'_> {
        Held(&self.memory, 0)
    }
}

impl Held<'_> {
    fn add(&mut self, bytes: usize) -> Result<()> {
        let Self(memory, own) = self;
        *own += bytes;
        memory.bytes.update(|all| all + bytes);
        if memory.bytes.get() > memory.bytes_max {
            let limit = memory.bytes_max >> 20;
            fail!(
                "the query needs more than {limit} MiB: narrow it with WHERE or LIMIT, or raise highwater.query.memory.bytes"
            );
        }
        Ok(())
    }

    fn release(&mut self, bytes: usize) {
        self.1 -= bytes;
        self.0.bytes.update(|all| all - bytes);
    }
}

impl Drop for Held<'_> {
    fn drop(&mut self) {
        self.release(self.1);
    }
}

fn each<T>(items: impl IntoIterator<Item = T>, mut visit: impl FnMut(T) -> Flow) -> Flow {
    items.into_iter().map(&mut visit).find(|it| !matches!(it, Ok(ControlFlow::Continue(())))).unwrap_or(MORE)
}

fn evaluate(exprs: &[Compiled], row: &[Value]) -> Result<Row> {
    exprs.iter().map(|expr| Ok(expr.eval(row)?.into_owned())).collect()
}

fn weight_of(row: &[Value]) -> usize {
    ROW_BYTES + row.iter().map(weight).sum::<usize>()
}

/// Equal for equal rows, where NULL equals NULL.
fn identity<'a>(values: impl IntoIterator<Item = &'a Value>) -> Vec<u8> {
    let mut bytes = Vec::new();
    values.into_iter().for_each(|it| value::encode_key(it, &mut bytes));
    bytes
}
