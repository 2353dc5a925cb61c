//! The choice of a dialect, and the results of PostgreSQL's for the shell and the REST API.
//!
//! Those two have ksqlDB's types. Numbers and booleans keep their kind, and any other value is a string with
//! PostgreSQL's text.

use std::any::Any;

use highwater_sql_engine::{Columns, Error, Output, Platform, Type, Value};
use highwater_sql_expr::cast;
use highwater_sql_postgres::{self as postgres, Client, Column, DATABASE, Session, SqlState};
use highwater_sql_syntax::{DECIMAL_DIGITS_MAX, ErrorKind};

/// The language of statements.
#[derive(Clone, Copy, Default, PartialEq, Eq, clap::ValueEnum, serde::Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Dialect {
    #[default]
    Ksql,
    Postgres,
}

/// Passes a session's rows to an [`Output`].
struct Converter<'a> {
    platform: &'a dyn Platform,
    output: &'a mut dyn Output,
    columns: Columns,
}

/// Runs one statement in PostgreSQL's dialect.
pub(crate) fn run(
    session: &mut Session,
    text: &str,
    platform: &dyn Platform,
    output: &mut dyn Output,
) -> postgres::Result<()> {
    let outcome = session.run(text, &mut Converter { platform, output, columns: Vec::new() });
    if outcome.is_err() {
        session.fail();
    }
    session.sync();
    outcome.map(drop)
}

/// An error of PostgreSQL's dialect, without its code.
pub(crate) fn plain_error(error: postgres::Error) -> Error {
    let kind = match error.state {
        SqlState::CONNECTION_FAILURE => ErrorKind::OutputClosed,
        SqlState::INSUFFICIENT_PRIVILEGE => ErrorKind::Denied,
        _ => ErrorKind::Failed,
    };
    Error { kind, ..Error::new(error) }
}

/// Adds a pointer to PostgreSQL's dialect to an error of ksqlDB's, if the statement is a plain SELECT.
pub(crate) fn with_hint(mut error: Error, statement: &str) -> Error {
    if error.kind == ErrorKind::Failed && is_plain_select(statement) {
        error.message += &format!(
            "\nPostgreSQL's dialect has more of SQL, and spills to disk: use the database {DATABASE}, \
             --dialect postgres, or the console's switch"
        );
    }
    error
}

impl Client for Converter<'_> {
    fn platform(&self) -> &dyn Platform {
        self.platform
    }

    /// A request has only one query, and a shell has no shares.
    fn admit(&self) -> postgres::Result<Box<dyn Any>> {
        Ok(Box::new(()))
    }

    fn begin(&mut self, columns: &[Column]) -> postgres::Result<()> {
        if columns.is_empty() || columns.iter().any(|column| column.is_binary) {
            let message = "a binary cursor or a result without columns needs PostgreSQL's protocol";
            return Err(SqlState::FEATURE_NOT_SUPPORTED.error(message));
        }
        self.columns = columns.iter().map(|column| (column.name.clone(), type_of(column))).collect();
        Ok(self.output.begin(&self.columns, false)?)
    }

    fn row(&mut self, values: Vec<Option<Vec<u8>>>) -> postgres::Result<()> {
        let mut row = Vec::with_capacity(values.len());
        for (value, (_, ty)) in values.into_iter().zip(&self.columns) {
            row.push(match (value, ty) {
                (None, _) => Value::Null,
                (Some(text), Type::Boolean) => Value::Boolean(text == b"t"),
                (Some(text), _) => cast(Value::String(String::from_utf8_lossy(&text).into_owned()), &Type::String, ty)?,
            });
        }
        Ok(self.output.row(&row, false)?)
    }

    fn progress(&mut self, done: u64, total: u64) -> postgres::Result<()> {
        Ok(self.output.progress(done, total)?)
    }

    fn warn(&mut self, message: &str) {
        self.output.warn(message);
    }
}

/// The statement may be malformed, so only its words count.
fn is_plain_select(statement: &str) -> bool {
    let text = postgres::split(statement).next().unwrap_or_default().to_ascii_uppercase();
    let mut words = text.split(|next: char| !next.is_alphanumeric() && next != '_').filter(|word| !word.is_empty());
    matches!(words.next(), Some("SELECT" | "WITH")) && words.all(|word| word != "EMIT")
}

fn type_of(column: &Column) -> Type {
    match (&*column.ty.sql_name(), column.digits) {
        ("boolean", _) => Type::Boolean,
        ("smallint" | "integer", _) => Type::Int,
        ("bigint" | "oid", _) => Type::BigInt,
        ("real" | "double precision", _) => Type::Double,
        (_, Some((_, scale))) => Type::Decimal(DECIMAL_DIGITS_MAX, scale),
        (_, None) => Type::String,
    }
}
