//! Runs a plan on Streams.
//!
//! A record's key inside a topology is its *internal key*: Java's bytes for a single number, string or bytes, so that a
//! topic in the format KAFKA needs no repartition, and otherwise the stored form of its parts. An expression that fails
//! is NULL, and is logged.

mod aggregate;
mod join;
mod rows;
mod sink;

use std::sync::Arc;
use std::time::Duration;

use highwater_sql_expr::{Compiled, Context, Expr, Value};
use highwater_sql_syntax::ast::SourceKind;
use highwater_sql_syntax::{Error, Result, Type, fail};
use highwater_streams_engine::{Builder, RawRecord, Record, Session, Stream, Table, Topology, Windowed};

pub(crate) use self::aggregate::Accumulators;
pub(crate) use self::rows::{Key, Row, explode, key_of, parts_of};
pub(crate) use self::sink::{RESULT_STORE, RESULT_TOPIC};
use crate::observer::Stage;
use crate::plan::{Operation, Step};
use crate::records::Reader;
use crate::{Observer, Plan, Services, Source};

/// `None` is a null value, which deletes the row of a table.
type Changes = Stream<Key, Option<Row>>;

/// The rows that leave a step.
enum Flow {
    /// A table gets a store only when a step needs one.
    Changes(Changes, SourceKind),
    Table(Table<Key, Row>),
    Windows(Table<Windowed<Key>, Row>),
    Sessions(Table<Session<Key>, Row>),
}

struct Assembly {
    builder: Builder,
    services: Services,
    context: Context,
    observer: Arc<Observer>,
    root: Step,
}

/// The expressions of one step.
#[derive(Clone)]
struct Evaluator {
    exprs: Arc<[Compiled]>,
    step: usize,
    observer: Arc<Observer>,
}

/// Applies one expression to each kind of table.
macro_rules! each_table {
    ($flow:expr, $table:ident => $result:expr, $changes:pat => $other:expr) => {
        match $flow {
            Flow::Table($table) => Flow::Table($result),
            Flow::Windows($table) => Flow::Windows($result),
            Flow::Sessions($table) => Flow::Sessions($result),
            $changes => $other,
        }
    };
}

impl Plan {
    /// The topology of a query with this id, and what it reports to. With `idle`, windows close on quiet partitions.
    ///
    /// # Errors
    /// The plan has a function or a format that this version lacks, or Streams refuses it.
    pub fn topology(&self, id: &str, services: &Services, idle: Option<Duration>) -> Result<(Topology, Arc<Observer>)> {
        let (builder, observer) = (Builder::new(), Arc::new(Observer::new(id, self.root.id + 1)));
        if !self.root.steps().iter().enumerate().all(|(at, step)| step.id == at) {
            fail!("the steps of the plan are malformed");
        }
        idle.into_iter().for_each(|idle| builder.advance_time_when_idle(idle));
        let assembly = Assembly {
            builder,
            services: services.clone(),
            context: services.context(),
            observer,
            root: self.root.clone(),
        };
        let (flow, key) = assembly.step(&self.root)?;
        assembly.sink(self, flow, key)?;
        let topology = assembly.builder.build().map_err(|error| match error.to_string() {
            message if message.contains("is read twice") => {
                Error::new("a persistent or push query can read each topic only once")
            }
            message => Error::new(message),
        })?;
        Ok((topology, assembly.observer))
    }
}

impl Step {
    /// The name of its state. It counts only the steps of its own kind, so a new filter or column does not change it.
    pub(crate) fn store_name(&self, root: &Self) -> String {
        let is_alike =
            |other: &&Self| std::mem::discriminant(&other.operation) == std::mem::discriminant(&self.operation);
        let number = root.steps().into_iter().filter(is_alike).position(|it| it.id == self.id).unwrap_or(0) + 1;
        let kind = match self.operation {
            Operation::Aggregate(_) => "aggregate",
            Operation::Join(_) => "join",
            Operation::Repartition => "partitioned",
            _ => "table",
        };
        format!("{kind}-{number}")
    }
}

impl Assembly {
    /// Also returns the types of the key's parts.
    fn step(&self, step: &Step) -> Result<(Flow, Vec<Type>)> {
        let (flow, key) = match (&step.operation, &step.inputs[..]) {
            (Operation::Scan(source, columns), []) => {
                return Ok((self.scan(step.id, source, columns)?, source.key_types()));
            }
            (Operation::Project(columns), [input]) => {
                return self
                    .step(input)
                    .and_then(|(flow, key)| Ok((project(flow, self.evaluator(step, columns)?), key)));
            }
            (Operation::Filter(test), [input]) => {
                self.filter(input, self.evaluator(step, std::slice::from_ref(test))?)?
            }
            (Operation::Explode { arrays, kept }, [input]) => {
                let ((flow, key), arrays, kept) = (self.step(input)?, self.evaluator(step, arrays)?, kept.clone());
                let rows = move |row: Row| explode(arrays.values(&row.0), &row.0, &kept).map(|it| Some(Row(it)));
                let exploded = flow.stream()?.flat_map_values(move |_, row| row.map(&rows).into_iter().flatten());
                (Flow::Changes(exploded, SourceKind::Stream), key)
            }
            (Operation::Rekey { key, keeps_nulls }, [input]) => {
                let (parts, keeps_nulls, types) = (self.evaluator(step, key)?, *keeps_nulls, types_of(key));
                let rekeyed = self
                    .step(input)?
                    .0
                    .stream()?
                    .flat_map(move |_, row| row.map(|row| (parts.key(&row, keeps_nulls), Some(row))));
                return Ok((Flow::Changes(rekeyed, SourceKind::Stream), types));
            }
            (Operation::Repartition, [input]) => {
                let (flow, key) = self.step(input)?;
                let moved = flow.changes(&key).select_key(|key, _| key.clone());
                return Ok((Flow::Table(moved.to_table(&step.store_name(&self.root))), key));
            }
            (Operation::Aggregate(aggregation), [input]) => self.aggregate(step, aggregation, input)?,
            (Operation::Join(join), [left, right]) => self.join(step, join, [left, right])?,
            _ => fail!("the plan has a step that a streaming query cannot have"),
        };
        Ok((self.counted(step.id, flow), key))
    }

    fn scan(&self, id: usize, source: &Source, columns: &[usize]) -> Result<Flow> {
        let reader = Reader::new(source, columns, true, &self.services.registry)?;
        let (observer, topic) = (Arc::clone(&self.observer), source.topic.clone());
        let decode = move |partition, record: &RawRecord| {
            let decoded = reader.read(partition, record).inspect_err(|error| {
                if !error.is_transient() {
                    let place = format_args!("offset {} of partition {partition}: {error}", record.offset);
                    observer.report(id, Stage::Reading(topic.clone()), &place);
                }
            })?;
            observer.count(id);
            Ok(Record::new(key_of(&decoded.key, true), decoded.row.map(Row), decoded.timestamp))
        };
        Ok(Flow::Changes(self.builder.decoded(&source.topic, source.kind == SourceKind::Table, decode), source.kind))
    }

    fn filter(&self, input: &Step, test: Evaluator) -> Result<(Flow, Vec<Type>)> {
        let (flow, key) = self.step(input)?;
        let filtered = each_table!(
            self.stored(input, flow),
            table => table.filter(move |_, row| test.holds(&row.0)),
            Flow::Changes(stream, kind) => Flow::Changes(stream.filter(move |_, row| row.as_ref().is_some_and(|it| test.holds(&it.0))), kind)
        );
        Ok((filtered, key))
    }

    /// Gives the changes of a table a store, which is named after the scan that they come from.
    fn stored(&self, step: &Step, flow: Flow) -> Flow {
        match flow {
            Flow::Changes(changes, SourceKind::Table) => {
                Flow::Table(changes.to_table(&step.steps()[0].store_name(&self.root)))
            }
            other => other,
        }
    }

    /// A table's functions are also called for old values and lookups, so its rows are counted on a branch.
    fn counted(&self, id: usize, flow: Flow) -> Flow {
        let observer = Arc::clone(&self.observer);
        each_table!(
            flow,
            table => (table.to_stream().peek(move |_, _| observer.count(id)), table).1,
            Flow::Changes(stream, kind) => Flow::Changes(stream.peek(move |_, _| observer.count(id)), kind)
        )
    }

    fn evaluator(&self, step: &Step, exprs: &[Expr]) -> Result<Evaluator> {
        Ok(Evaluator {
            exprs: Compiled::all(exprs, &self.context)?.into(),
            step: step.id,
            observer: Arc::clone(&self.observer),
        })
    }
}

fn project(flow: Flow, columns: Evaluator) -> Flow {
    each_table!(
        flow,
        table => table.map_values(move |_, row| Row(columns.values(&row.0))),
        Flow::Changes(stream, kind) => Flow::Changes(stream.map_values(move |_, row| row.map(|it| Row(columns.values(&it.0)))), kind)
    )
}

fn types_of(exprs: &[Expr]) -> Vec<Type> {
    exprs.iter().map(|it| it.ty.clone()).collect()
}

impl Flow {
    fn stream(self) -> Result<Changes> {
        let Self::Changes(stream, SourceKind::Stream) = self else {
            fail!("the plan has a table in the place of a stream")
        };
        Ok(stream)
    }

    /// The bounds of a window become the last parts of the key.
    fn changes(self, key: &[Type]) -> Changes {
        let own = key[..key.len().saturating_sub(2)].to_vec();
        let with_bounds = move |key: &Key, bounds: [i64; 2]| {
            key_of(&parts_of(key, &own).into_iter().chain(bounds.map(Value::Int64)).collect::<Vec<_>>(), true)
        };
        match self {
            Self::Changes(changes, _) => changes,
            Self::Table(table) => table.to_stream(),
            // The sink knows the size.
            Self::Windows(table) => {
                table.to_stream().select_key(move |it, _| with_bounds(&it.key, [it.start, it.start]))
            }
            Self::Sessions(table) => {
                table.to_stream().select_key(move |it, _| with_bounds(&it.key, [it.start, it.end]))
            }
        }
    }
}

impl Evaluator {
    fn values(&self, row: &[Value]) -> Vec<Value> {
        self.exprs.iter().map(|expr| self.or_null(expr.eval(row)).into_owned()).collect()
    }

    fn holds(&self, row: &[Value]) -> bool {
        self.exprs.iter().all(|test| matches!(*self.or_null(test.eval(row)), Value::Boolean(true)))
    }

    fn key(&self, row: &Row, keeps_nulls: bool) -> Key {
        key_of(&self.values(&row.0), keeps_nulls)
    }

    fn or_null<'a>(&self, outcome: Result<std::borrow::Cow<'a, Value>>) -> std::borrow::Cow<'a, Value> {
        outcome.unwrap_or_else(|error| {
            self.observer.report(self.step, Stage::Processing, &error);
            std::borrow::Cow::Owned(Value::Null)
        })
    }
}
