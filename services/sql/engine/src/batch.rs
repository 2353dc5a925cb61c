//! A plain SELECT. Each step pushes its rows to the next, up to the ends that its topics had when it began.
//!
//! Sorts, groups, joins and tables hold rows, which count against one limit of memory. An expression that fails ends
//! the statement, and so does an unreadable record unless the session skips those.

mod conditions;
mod ends;
mod events;
mod group;
mod join;
mod lookup;
mod memory;
mod ranges;
mod relation;
mod scan;

use std::cell::{Cell, RefCell};
use std::cmp::Ordering;
use std::collections::HashSet;
use std::ops::ControlFlow;

use highwater_sql_expr::value::{self, compare, is_null, weight};
use highwater_sql_expr::{Compiled, Context, Expr, Value};
use highwater_sql_syntax::{Result, fail};
use highwater_streams_engine::Stats;

pub use self::conditions::{Comparison, Restriction};
pub use self::ends::Ends;
pub use self::events::{ChangeEvents, CompletedRow};
use self::memory::{Held, Memory};
pub use self::ranges::{RangeReader, Ranges};
pub use self::relation::{Attribute, Decoder, Origin, Relation};
use crate::plan::{Operation, Step};
use crate::planner::{BatchPlan, Wanted};
use crate::topology::explode;
use crate::{Catalog, Counts, Observer, Output, Platform, Session};

/// What the processing log calls a plain SELECT.
const QUERY_ID: &str = "transient";
/// The rows or pairs of rows between two looks at the client.
const PROGRESS_ROWS: u32 = 4096;
/// What a row takes in a hash table or a vector, beyond its values.
const ROW_BYTES: usize = 64;

type Row = Vec<Value>;
/// `Break` means that no more rows are needed.
type Flow = Result<ControlFlow<()>>;
type Sink<'a> = &'a mut dyn FnMut(Row) -> Flow;

const MORE: Flow = Ok(ControlFlow::Continue(()));

/// Runs the steps of one batch plan, and accounts for their memory and progress.
struct Executor<'a> {
    platform: &'a dyn Platform,
    catalog: &'a Catalog,
    context: Context,
    observer: Observer,
    output: RefCell<&'a mut dyn Output>,
    memory: Memory,
    ends: Ends,
    /// A time before the ends were looked up.
    began_ms: i64,
    ticks: Cell<u32>,
    /// Of the present scan: the offsets that are read, and all.
    progress: Cell<(u64, u64)>,
}

pub(crate) fn run(
    plan: &BatchPlan,
    catalog: &Catalog,
    platform: &dyn Platform,
    session: &Session,
    output: &mut dyn Output,
) -> Result<Counts> {
    let mut observer = Observer::new(QUERY_ID, plan.root.id + 1);
    observer.skips_unreadable = session.error_handling()?.skips_unreadable();

    output.begin(&plan.columns, false)?;
    let mut executor = Executor {
        platform,
        catalog,
        context: platform.services().context(),
        observer,
        output: RefCell::new(output),
        memory: Memory::new(session.memory_bytes(), platform.reserve_memory()),
        ends: Ends::default(),
        began_ms: platform.services().environment.now_ms(),
        ticks: Cell::new(0),
        progress: Cell::new((0, 0)),
    };

    let steps = plan.subqueries.iter().map(|(step, _)| step).chain([&plan.root]);
    for source in steps.flat_map(Step::sources) {
        executor.ends.expect(&source.topic);
    }

    for (step, wanted) in &plan.subqueries {
        let result = executor.subquery(step, *wanted)?;
        executor.memory.charge(2 * weight(&result));
        executor.context.subqueries.push(result);
    }
    _ = executor.run(&plan.root, &mut |row| executor.output.borrow_mut().row(&row, false).and(MORE))?;

    if let Some(warning) = executor.observer.log_skipped(platform) {
        executor.output.borrow_mut().warn(&warning);
    }
    Ok(executor.observer.counts(&Stats::default()))
}

impl Executor<'_> {
    fn run(&self, step: &Step, sink: Sink<'_>) -> Flow {
        let sink = &mut |row| {
            self.observer.count(step.id);
            self.tick().and_then(|()| sink(row))
        };

        let input = || &step.inputs[0];
        match &step.operation {
            Operation::Scan(source, columns) => self.scan(step.id, source, columns, None, sink),
            Operation::Filter(test) => self.filter(test, input(), sink),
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
            Operation::Distinct => self.distinct(input(), sink),
            Operation::Union => each(&step.inputs, |input| self.run(input, sink)),
            Operation::Rekey { .. }
            | Operation::Repartition
            | Operation::UnionAll { .. }
            | Operation::TopN(_)
            | Operation::Over(_)
            | Operation::WindowRows(_) => unreachable!("only a streaming query has keys"),
        }
    }

    fn filter(&self, test: &Expr, input: &Step, sink: Sink<'_>) -> Flow {
        let compiled = Compiled::new(test, &self.context)?;
        let sink = &mut |row: Row| if compiled.holds(&row)? { sink(row) } else { MORE };

        // A scan gets the test too, to fetch less.
        let Operation::Scan(source, columns) = &input.operation else { return self.run(input, sink) };
        self.scan(input.id, source, columns, Some(test), &mut |row| {
            self.observer.count(input.id);
            sink(row)
        })
    }

    fn distinct(&self, input: &Step, sink: Sink<'_>) -> Flow {
        let mut seen = HashSet::new();
        let mut held = self.memory.hold();
        self.run(input, &mut |row| {
            let key = identity(&row);
            if seen.contains(&key) {
                return MORE;
            }

            held.add(ROW_BYTES + key.len())?;
            seen.insert(key);
            sink(row)
        })
    }

    fn subquery(&self, step: &Step, wanted: Wanted) -> Result<Value> {
        let mut values = Vec::new();
        let mut held = self.memory.hold();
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

        // `IN (SELECT ...)` expects a sorted array.
        values.sort_by(compare);
        Ok(match wanted {
            Wanted::Exists => Value::Boolean(!values.is_empty()),
            Wanted::One => values.pop().unwrap_or(Value::Null),
            Wanted::All => Value::Array(values),
        })
    }

    /// Each key is a column, whether it is descending, and whether NULL comes first. With a limit of `kept` rows, the
    /// sort holds about twice as many, or about 1024 if that is more.
    fn sort(&self, keys: &[(usize, bool, bool)], kept: Option<u64>, input: &Step, sink: Sink<'_>) -> Flow {
        let order = |one: &Row, other: &Row| compare_rows(one, other, keys);
        let kept = kept.and_then(|kept| kept.try_into().ok()).unwrap_or(usize::MAX);

        let mut rows = Vec::new();
        let mut held = self.memory.hold();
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
        let end = offset.saturating_add(count);
        let mut seen = 0;
        // Reaching the limit ends the input, but not the steps after this one.
        let mut outcome = ControlFlow::Continue(());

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
}

fn each<T>(items: impl IntoIterator<Item = T>, mut visit: impl FnMut(T) -> Flow) -> Flow {
    for item in items {
        if visit(item)?.is_break() {
            return Ok(ControlFlow::Break(()));
        }
    }
    MORE
}

fn compare_rows(one: &Row, other: &Row, keys: &[(usize, bool, bool)]) -> Ordering {
    for &(at, is_descending, has_nulls_first) in keys {
        let order = compare(&one[at], &other[at]);
        if order.is_ne() {
            // `compare` puts NULL last, and the place of NULL does not depend on the direction.
            let is_reversed = if is_null(&one[at]) || is_null(&other[at]) { has_nulls_first } else { is_descending };
            return if is_reversed { order.reverse() } else { order };
        }
    }
    Ordering::Equal
}

fn evaluate(exprs: &[Compiled], row: &[Value]) -> Result<Row> {
    exprs.iter().map(|expr| Ok(expr.eval(row)?.into_owned())).collect()
}

fn weight_of(row: &[Value]) -> usize {
    ROW_BYTES + row.iter().map(weight).sum::<usize>()
}

/// A hash key: bytes that are equal for equal rows, where NULL equals NULL.
fn identity<'a>(values: impl IntoIterator<Item = &'a Value>) -> Vec<u8> {
    let mut bytes = Vec::new();
    for part in values {
        value::encode_key(part, &mut bytes);
    }
    bytes
}
