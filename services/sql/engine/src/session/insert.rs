//! `INSERT INTO ... VALUES`, and the rows of `/inserts-stream`.

use std::sync::Arc;

use highwater_sql_expr::value::{integer, is_null};
use highwater_sql_expr::{Compiled, Value, json};
use highwater_sql_syntax::ast::{self, Name, Role, SourceKind};
use highwater_sql_syntax::{Error, Result, Span, Type, did_you_mean, fail};
use highwater_streams_engine::RawRecord;

use super::context::StatementContext;
use super::{Action, HEADLESS, Venue};
use crate::partitioning::Producers;
use crate::planner::{Binder, Mode};
use crate::records::Writer;
use crate::source::{ROWTIME, position_of_name};
use crate::topics::partition_count;
use crate::{Access, Catalog, Change, Columns, Entity, PersistentQuery, Platform, Session, Source};

/// How often a change of the catalog is tried, if those of other statements come first.
const SUBMISSIONS_MAX: usize = 20;

/// Writes rows to a stream or a table.
pub struct Inserter<'a> {
    platform: &'a dyn Platform,
    source: Source,
    writer: Writer,
    partitions: i32,
    /// Sampled at the first key.
    producers: Option<Producers>,
    /// The key's columns, the value's, and `ROWTIME`.
    columns: Columns,
    pending: Vec<(i32, RawRecord)>,
}

impl Session {
    /// For the stream or table of this name, which is in capitals unless it is in backticks.
    ///
    /// # Errors
    /// There is none, or it cannot be written to.
    pub fn inserter<'a>(&self, platform: &'a dyn Platform, target: &str) -> Result<Inserter<'a>> {
        if self.settings.venue == Venue::Headless {
            fail!("{HEADLESS}");
        }

        let quoted = target.strip_prefix('`').and_then(|rest| rest.strip_suffix('`'));
        let text = quoted.map_or_else(|| target.to_uppercase(), str::to_owned);
        let name = Name { text, span: Span::default() };
        let catalog = platform.catalog();

        let inserter = writable(platform, &catalog, &name).and_then(|source| Inserter::new(platform, source));
        if let Err(error) = &inserter
            && error.is_denial()
        {
            platform.audit(&Action::access("Write", "source", &name.text), Some(error));
        }
        inserter
    }
}

impl<'a> Inserter<'a> {
    fn new(platform: &'a dyn Platform, source: &Source) -> Result<Self> {
        // The brokers would deny the records too, but only after encoding has registered their schema.
        platform.authorize(&source.topic, Access::Write)?;
        super::encryption_rules::check(platform, source)?;

        let mut columns = source.columns_in(&Role::Key);
        columns.extend(source.columns_in(&Role::Value));
        columns.push((ROWTIME.to_owned(), Type::BigInt));

        let writer = Writer::new(source, &platform.services().registry)?;
        let partitions = partition_count(platform, &source.topic)?;
        Ok(Self { platform, source: source.clone(), writer, partitions, producers: None, columns, pending: Vec::new() })
    }

    /// Adds a row that is a JSON object.
    ///
    /// # Errors
    /// It does not fit the columns.
    pub fn add_json(&mut self, object: &[u8]) -> Result<()> {
        let Value::Struct(row) = json::read(object, &Type::Struct(self.columns.clone()))? else {
            fail!("a row is an object")
        };
        self.add(row)
    }

    /// Writes the rows that were added, and waits for their acknowledgement.
    ///
    /// # Errors
    /// The brokers have not acknowledged all.
    pub fn flush(&mut self) -> Result<()> {
        if !self.pending.is_empty() {
            self.disable_lookups()?;
        }
        self.platform.produce(&self.source.topic, std::mem::take(&mut self.pending))
    }

    /// The state of a query that writes the table will lack these rows, so lookups must read the topic from now on.
    fn disable_lookups(&self) -> Result<()> {
        for _ in 0..SUBMISSIONS_MAX {
            let catalog = self.platform.catalog();
            let writes_topic =
                |source: &&Arc<Source>| source.kind == SourceKind::Table && source.topic == self.source.topic;
            let queries =
                catalog.sources.values().filter(writes_topic).filter_map(|table| catalog.creating_query(&table.name));
            let changes: Vec<_> = queries
                .filter(|query| !query.has_older_results)
                .map(|query| {
                    Change::PutQuery(PersistentQuery { has_older_results: true, ..PersistentQuery::clone(query) })
                })
                .collect();
            if changes.is_empty() || self.platform.submit(catalog.sequence, changes)? {
                return Ok(());
            }
        }
        fail!("other statements keep changing the catalog; try again")
    }

    fn add(&mut self, mut row: Vec<Value>) -> Result<()> {
        let time =
            row.pop().as_ref().and_then(integer).unwrap_or_else(|| self.platform.services().environment.now_ms());
        let values = row.split_off(self.source.key_types().len());
        if self.source.kind == SourceKind::Table && row.iter().any(is_null) {
            fail!("a row of a table needs its PRIMARY KEY");
        }

        let (partition, record) = self.writer.record(row, Some(values), time, self.partitions).map_err(Error::new)?;
        let partition = match &record.key {
            Some(key) if self.partitions > 1 => self.producers()?.partition_of(key, self.partitions),
            Some(_) | None => partition,
        };
        self.pending.push((partition, record));
        Ok(())
    }

    fn producers(&mut self) -> Result<Producers> {
        if let Some(producers) = self.producers {
            return Ok(producers);
        }
        Ok(*self.producers.insert(Producers::of(self.platform, &self.source.topic, self.partitions)?))
    }

    fn position(&self, name: &Name) -> Result<usize> {
        let names = self.columns.iter().map(|(name, _)| name.as_str());
        match position_of_name(names.clone(), &name.text) {
            Some(position) => Ok(position),
            None => fail!(name.span => "there is no column {}{}", name.text, did_you_mean(&name.text, names)),
        }
    }

    /// The positions of the named columns. Without names, those of all in the order of their declaration.
    fn positions(&self, names: &[Name]) -> Result<Vec<usize>> {
        if !names.is_empty() {
            return names.iter().map(|name| self.position(name)).collect();
        }
        let declared = self.source.columns.iter().filter(|column| matches!(column.role, Role::Key | Role::Value));
        declared.map(|column| self.position(&Name { text: column.name.clone(), span: Span::default() })).collect()
    }
}

pub(super) fn insert_values<'a>(
    context: StatementContext<'a>,
    target: &Name,
    names: &[Name],
    rows: &'a [Vec<ast::Expr>],
) -> Result<Entity> {
    let mut inserter = Inserter::new(context.platform, writable(context.platform, context.catalog, target)?)?;
    let positions = inserter.positions(names)?;

    for exprs in rows {
        let span = exprs.first().map_or(target.span, |first| first.span);
        if exprs.len() != positions.len() {
            fail!(span => "expected {} values, and found {}", positions.len(), exprs.len());
        }

        let mut row = vec![Value::Null; inserter.columns.len()];
        for (expr, at) in exprs.iter().zip(&positions) {
            row[*at] = constant(context, expr, &inserter.columns[*at].1).map_err(|error| error.at(expr.span))?;
        }
        inserter.add(row).map_err(|error| error.at(span))?;
    }

    inserter.flush()?;

    Ok(Entity::inserted(rows.len()))
}

/// A number may be rounded to a decimal, and a struct may lack fields.
fn constant<'a>(context: StatementContext<'a>, expr: &'a ast::Expr, ty: &Type) -> Result<Value> {
    let bound = Binder::new(&mut context.planner(Mode::Push), &[]).bind(expr)?;
    let is_cast = ty.is_nested()
        || bound.ty.is_number() && (matches!(ty, Type::Decimal(..)) || (&bound.ty, ty) == (&Type::BigInt, &Type::Int));
    let converted = if is_cast { bound.cast(ty) } else { bound.coerce(ty) }?;
    Ok(Compiled::new(&converted, &context.platform.services().context())?.eval(&[])?.into_owned())
}

pub(super) fn writable<'a>(platform: &dyn Platform, catalog: &'a Catalog, target: &Name) -> Result<&'a Source> {
    let source = catalog.visible_source(platform, target)?;
    // Rows must not reach another team's topic under an ambiguous name.
    source.yields_to_topic(platform)?;

    match source {
        source if source.is_read_only || source.value.encoding.is_debezium() => {
            fail!(target.span => "{} is read-only", source.name)
        }
        source if source.window.is_some() => {
            fail!(target.span => "{} has windows, which only its query can write", source.name)
        }
        source => Ok(source),
    }
}
