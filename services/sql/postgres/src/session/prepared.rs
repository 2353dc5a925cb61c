//! Prepared statements, and the values of their parameters.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use datafusion::arrow::datatypes::FieldRef;
use datafusion::common::ScalarValue;
use highwater_sql_engine::Platform;

use super::command::Command;
use super::select::Select;
use super::{Column, Session, rows};
use crate::types::{PgType, binary_to_text, exact_numeric, from_text};
use crate::{Error, Query, Result, SqlState};

/// The oids with which a client leaves a parameter's type open.
const UNSPECIFIED: [u32; 2] = [0, 705];
/// PostgreSQL's limit. The protocol counts columns in 16 bits.
const COLUMNS_MAX: usize = 1664;
const PLAN_AGE_MAX: Duration = Duration::from_millis(100);

pub(super) struct Prepared {
    pub text: String,
    declared: Vec<Option<PgType>>,
    pub parameters: Vec<PgType>,
    pub columns: Option<Vec<Column>>,
    pub bytes: usize,
}

/// The plan of the statement that was just prepared, for a `Bind` that follows at once.
pub(super) struct LastPlan {
    name: String,
    query: Query,
    planned_at: Instant,
}

/// The values and formats of a `Bind` message.
#[derive(Default)]
pub struct Binding<'a> {
    /// One for each parameter.
    pub values: &'a [Option<Bytes>],
    /// The protocol's format codes for `values`.
    pub value_formats: &'a [i16],
    /// Those for the result. With `None`, it is text unless it comes from a binary cursor.
    pub result_formats: Option<&'a [i16]>,
}

impl Session {
    /// Checks a statement, and keeps it. `oids` are the types of its first parameters.
    ///
    /// # Errors
    /// It is invalid, or the name is in use.
    pub fn prepare(&mut self, name: &str, text: &str, oids: &[u32], platform: &dyn Platform) -> Result<()> {
        self.last_plan = None;
        if name.is_empty() {
            self.close_statement(name);
        } else if self.statements.contains_key(name) {
            let message = format_args!("prepared statement \"{name}\" already exists");
            return Err(SqlState::DUPLICATE_PREPARED_STATEMENT.error(message));
        }

        let command = self.parse(text)?;
        let declared = oids.iter().map(|oid| declared_type(*oid)).collect::<Result<Vec<_>>>()?;
        let query = match &command {
            Command::Select(select) | Command::Declare(_, select) | Command::Copy(_, select) => {
                Some(self.interruptibly(|session| session.plan(select, &session.fields(&declared), platform))?)
            }
            Command::Empty | Command::Fetch(_) | Command::Show(_) | Command::Control(_) => None,
        };
        let columns = match (&command, &query) {
            (Command::Select(select), Some(query)) => Some(columns_of(select, query)?),
            _ => self.columns_without_plan(&command)?,
        };

        let prepared = Prepared::new(text, declared, query.as_ref(), columns);
        self.reserve(name, prepared.bytes)?;
        self.statements.insert(name.to_owned(), Arc::new(prepared));
        self.last_plan = query.map(|query| LastPlan { name: name.to_owned(), query, planned_at: Instant::now() });
        Ok(())
    }

    /// The types of a statement's parameters, and its columns if it returns rows.
    ///
    /// # Errors
    /// It does not exist.
    pub fn describe_statement(&self, name: &str) -> Result<(&[PgType], Option<&[Column]>)> {
        let prepared = self.statement(name)?;
        Ok((&prepared.parameters, prepared.columns.as_deref()))
    }

    /// Drops a prepared statement, if it exists.
    pub fn close_statement(&mut self, name: &str) {
        self.statements.remove(name);
    }

    pub(super) fn deallocate(&mut self, name: Option<&str>) -> Result<&'static str> {
        let Some(name) = name else {
            self.statements.clear();
            return Ok("DEALLOCATE ALL");
        };
        self.statement(name)?;
        self.close_statement(name);
        Ok("DEALLOCATE")
    }

    pub(super) fn statement(&self, name: &str) -> Result<&Arc<Prepared>> {
        self.statements.get(name).ok_or_else(|| {
            SqlState::INVALID_SQL_STATEMENT_NAME.error(format_args!("prepared statement \"{name}\" does not exist"))
        })
    }

    pub(super) fn parse(&self, text: &str) -> Result<Command> {
        let command = Command::parse(text)?;
        if !command.may_recover() {
            self.transaction.check_not_failed()?;
        }
        Ok(command)
    }

    /// The columns of `SHOW` and `FETCH`.
    pub(super) fn columns_without_plan(&self, command: &Command) -> Result<Option<Vec<Column>>> {
        Ok(match command {
            Command::Show(name) => {
                let schema = rows::show(&self.settings, name.as_deref())?.schema();
                Some(schema.fields().iter().map(|field| Column::of(field)).collect())
            }
            Command::Fetch(fetch) if !fetch.is_move => self.describe_portal(&fetch.cursor)?.map(<[_]>::to_vec),
            Command::Empty
            | Command::Select(_)
            | Command::Declare(..)
            | Command::Copy(..)
            | Command::Fetch(_)
            | Command::Control(_) => None,
        })
    }

    /// Plans a prepared query for the texts of its parameters, and converts those.
    pub(super) fn plan_with_values(
        &mut self,
        name: &str,
        select: &Select,
        texts: &[Option<String>],
        platform: &dyn Platform,
    ) -> Result<(Query, Vec<ScalarValue>)> {
        let mut planned =
            self.last_plan.take().filter(|plan| plan.name == name && plan.planned_at.elapsed() < PLAN_AGE_MAX);
        let prepared = self.statement(name)?;
        let mut declared = self.fields(&prepared.declared);
        declared.resize(texts.len(), None);

        // Arrow's decimals have a fixed scale, so a `numeric` gets its type from its value.
        for ((field, ty), text) in declared.iter_mut().zip(&prepared.parameters).zip(texts) {
            if let ("numeric", Some(text)) = (ty.base.name, text) {
                *field = Some(Arc::new(exact_numeric(text, ty.is_array)?));
                planned = None;
            }
        }
        let query = match planned {
            Some(plan) => plan.query,
            None => self.plan(select, &declared, platform)?,
        };
        if parameter_types(&prepared.declared, query.parameters()) != prepared.parameters {
            return Err(changed_types());
        }

        let values = query.parameters().iter().zip(texts).map(|(field, text)| match text {
            Some(text) => from_text(text, field),
            None => Ok(ScalarValue::try_new_null(field.data_type())?),
        });
        let values = values.collect::<Result<_>>()?;
        Ok((query, values))
    }

    fn plan(&self, select: &Select, declared: &[Option<FieldRef>], platform: &dyn Platform) -> Result<Query> {
        Query::plan(&self.context(), platform, (*select.statement).clone(), declared)
    }

    fn fields(&self, types: &[Option<PgType>]) -> Vec<Option<FieldRef>> {
        let context = self.context();
        types.iter().map(|ty| ty.map(|ty| Arc::new(ty.field("", context.time_zone())))).collect()
    }
}

impl Prepared {
    fn new(text: &str, declared: Vec<Option<PgType>>, query: Option<&Query>, columns: Option<Vec<Column>>) -> Self {
        let parameters = parameter_types(&declared, query.map(Query::parameters).unwrap_or_default());
        let column_bytes: usize = columns.iter().flatten().map(|column| size_of::<Column>() + column.name.len()).sum();
        let bytes = text.len() + size_of_val(&*declared) + size_of_val(&*parameters) + column_bytes;
        Self { text: text.to_owned(), declared, parameters, columns, bytes }
    }

    /// A client decodes the rows by the description that it got when it prepared the statement.
    pub fn check_columns(&self, columns: &[Column]) -> Result<()> {
        let described = self.columns.iter().flatten().map(|column| (&column.name, column.ty));
        if described.eq(columns.iter().map(|column| (&column.name, column.ty))) { Ok(()) } else { Err(changed_types()) }
    }
}

impl Binding<'_> {
    /// The values in the text format.
    pub(super) fn texts(&self, types: &[PgType]) -> Result<Vec<Option<String>>> {
        if self.values.len() != types.len() {
            let message =
                format_args!("the statement has {} parameters, and {} are given", types.len(), self.values.len());
            return Err(SqlState::PROTOCOL_VIOLATION.error(message));
        }

        let not_utf8 = |_| SqlState::CHARACTER_NOT_IN_REPERTOIRE.error("a parameter is not valid UTF-8");
        let mut texts = Vec::new();
        for ((value, ty), is_binary) in self.values.iter().zip(types).zip(are_binary(self.value_formats, types.len())?)
        {
            texts.push(match value {
                None => None,
                Some(bytes) if is_binary => Some(binary_to_text(bytes, *ty)?),
                Some(bytes) => Some(str::from_utf8(bytes).map_err(not_utf8)?.to_owned()),
            });
        }
        Ok(texts)
    }

    pub(super) fn set_formats(&self, columns: &mut [Column]) -> Result<()> {
        let Some(formats) = self.result_formats else { return Ok(()) };
        for (is_binary, column) in are_binary(formats, columns.len())?.into_iter().zip(columns) {
            column.is_binary = is_binary;
        }
        Ok(())
    }
}

pub(super) fn columns_of(select: &Select, query: &Query) -> Result<Vec<Column>> {
    let count = query.columns().len() - 2 * select.assignments.len();
    if count > COLUMNS_MAX {
        return Err(SqlState::PROGRAM_LIMIT_EXCEEDED.error(format_args!("a result has at most {COLUMNS_MAX} columns")));
    }
    Ok(query.columns()[..count].iter().map(|field| Column::of(field)).collect())
}

/// A parameter that is neither declared nor used is text.
fn parameter_types(declared: &[Option<PgType>], planned: &[FieldRef]) -> Vec<PgType> {
    let type_at = |position: usize| {
        let inferred = planned.get(position).map(|field| PgType::of(field));
        declared.get(position).copied().flatten().or(inferred).or(PgType::named("text"))
    };
    (0..declared.len().max(planned.len())).filter_map(type_at).collect()
}

fn declared_type(oid: u32) -> Result<Option<PgType>> {
    let ty = PgType::with_oid(oid);
    if ty.is_none() && !UNSPECIFIED.contains(&oid) {
        return Err(SqlState::FEATURE_NOT_SUPPORTED.error(format_args!("the type with the oid {oid} is not supported")));
    }
    Ok(ty)
}

fn are_binary(formats: &[i16], count: usize) -> Result<Vec<bool>> {
    match formats {
        [] | [0] => Ok(vec![false; count]),
        [1] => Ok(vec![true; count]),
        _ if formats.len() == count && formats.iter().all(|code| matches!(code, 0 | 1)) => {
            Ok(formats.iter().map(|code| *code == 1).collect())
        }
        _ => Err(SqlState::PROTOCOL_VIOLATION.error("the format codes do not fit the statement")),
    }
}

/// Drivers recognise this message, and prepare the statement again.
fn changed_types() -> Error {
    SqlState::FEATURE_NOT_SUPPORTED.error("cached plan must not change result type")
}
