//! Debezium's change events as the rows of a table. Only `after` and `op` are read, since the key names the row.

mod presence;

use std::ops::Range;

use highwater_serdes::SerdeError;
use highwater_sql_expr::Value;
use highwater_sql_expr::value::{self, Text};
use highwater_sql_syntax::Type;
use highwater_sql_syntax::ast::Role;
use highwater_streams_engine::{self as streams, CapturedChange, RawRecord};

pub(crate) use self::presence::{ColumnNames, LastEvents, Presence, check_newest_events};
use super::{Result, columns_to_read};
use crate::Source;
use crate::source::{Column, Format};
use crate::topology::Row;

/// What Debezium puts in the place of a large value that PostgreSQL has not repeated.
pub(crate) const PLACEHOLDER: &str = "__debezium_unavailable_value";
/// The same for bytes in base64 and in hex, and for an array of UUIDs.
const OTHER_PLACEHOLDERS: [&str; 3] = [
    "X19kZWJleml1bV91bmF2YWlsYWJsZV92YWx1ZQ==",
    "5f5f646562657a69756d5f756e617661696c61626c655f76616c7565",
    "b68a35a7-17ad-35b3-af2a-ae46edb4545a",
];

pub(crate) const UNAVAILABLE: &str = "the update does not repeat a large value, and no earlier event supplies it. Give \
    the table REPLICA IDENTITY FULL in PostgreSQL, and send its rows again with `highwater connect snapshot --repair`";
pub(crate) const UNORDERED: &str = "a truncation in one of several partitions does not say which rows of the others it \
    removes. Send the table again with `highwater connect snapshot --replace`";
/// For the persistent queries that earlier releases have started.
pub(crate) const NO_ROWS_KEPT: &str = "the change needs the table's earlier rows, which this query does not keep. \
    Create it anew, in a queries file with another name and topic, after SET 'highwater.debezium.keep.rows' = 'true'";

/// From the year 10001 to below PostgreSQL's `infinity`. Microseconds since 1978 end up here if no schema names the unit.
const IMPLAUSIBLE_MS: Range<u64> = 253_433_923_200_000..9_000_000_000_000_000;
/// The years 1700 to 2299. Microseconds end up here only within four months of the start of 1970.
const PLAUSIBLE_MS: Range<i64> = -8_520_336_000_000..10_413_792_000_000;

/// A change event, with the columns in use.
#[derive(Clone)]
pub(crate) enum Event {
    /// Without a row it is a deletion. With `is_refilling`, a replacement sends the whole row later if the table lacks it.
    Update {
        row: Option<Row>,
        is_refilling: bool,
        presence: Option<Presence>,
    },
    Truncation(Truncation),
}

/// What tells a reader which rows of the other partitions a truncation removes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Truncation {
    /// `snapshot --replace` sends one to each partition.
    OfReplacement,
    /// The notice of a repair follows.
    Announced,
    /// The same, and the topic may have rows that must stay, such as another connector's.
    Doubted,
    /// Nothing does.
    Plain,
}

impl Event {
    /// What it does to the rows of its partition, of which its topic has `partitions`. For `earlier_columns`, see
    /// [`Presence::follow`].
    pub fn change(
        self,
        previous: &dyn Fn() -> streams::Result<Option<Row>>,
        partitions: i32,
        earlier_columns: &mut Vec<u8>,
    ) -> streams::Result<CapturedChange<Row>> {
        if let Self::Update { row: Some(_), presence: Some(presence), .. } = &self {
            presence.follow(earlier_columns)?;
        }

        match self {
            Self::Truncation(Truncation::Plain) if partitions > 1 => Err(streams::Error::record(UNORDERED)),
            Self::Truncation(truncation) if truncation.clears(partitions) => Ok(CapturedChange::Clear),
            Self::Truncation(_) => Ok(CapturedChange::Nothing),
            Self::Update { row: Some(row), is_refilling, .. } if row.0.iter().any(is_placeholder) => {
                let row = filled(row, previous()?);
                let is_complete = !row.0.iter().any(is_placeholder);
                if !is_complete && !is_refilling {
                    return Err(streams::Error::record(UNAVAILABLE));
                }
                Ok(CapturedChange::Row(is_complete.then_some(row)))
            }
            Self::Update { row, .. } => Ok(CapturedChange::Row(row)),
        }
    }
}

impl Truncation {
    pub fn of(record: &RawRecord) -> Self {
        if has_header(record, "__highwater.doubt") {
            Self::Doubted
        } else if has_header(record, "__highwater.replace") {
            Self::OfReplacement
        } else if has_header(record, "__highwater.announced") {
            Self::Announced
        } else {
            Self::Plain
        }
    }

    /// Whether it removes the rows of its partition, of which its topic has `partitions`. Otherwise a repair decides.
    pub fn clears(self, partitions: i32) -> bool {
        match self {
            Self::OfReplacement | Self::Plain => true,
            Self::Announced => partitions == 1,
            Self::Doubted => false,
        }
    }
}

/// The source whose values are the events of `table`, with the value columns at the positions `used`.
pub(crate) fn events_of(table: &Source, used: &[usize]) -> Source {
    let after = Type::Struct(columns_to_read(&table.columns_in(&Role::Value), used));
    let column = |name: &str, ty| Column { name: name.to_owned(), ty, role: Role::Value };
    Source {
        columns: vec![column("after", after), column("op", Type::String)],
        value: Format { encoding: table.value.encoding.without_envelope(), ..table.value.clone() },
        ..table.clone()
    }
}

/// The first `width` columns after an event, or `None` for a deletion. With `has_units` the event has a schema.
pub(crate) fn row_after(mut event: Vec<Value>, width: usize, has_units: bool) -> Result<Option<Vec<Value>>> {
    let Some(Value::String(operation)) = event.pop() else {
        return Err(SerdeError::new("it has no field op, so it is no change event of Debezium"));
    };
    match (operation.as_str(), event.pop()) {
        ("d", _) => Ok(None),
        ("c" | "r" | "u", Some(Value::Struct(mut columns))) => {
            columns.truncate(width);
            if columns.iter().any(|column| seems_in_microseconds(column, has_units)) {
                return Err(SerdeError::new(
                    "a timestamp seems to be in microseconds: declare it as BIGINT, or write events with schemas",
                ));
            }
            Ok(Some(columns))
        }
        ("t", _) => Err(SerdeError::new(NO_ROWS_KEPT)),
        _ => Err(SerdeError::new(format!("the change event with op '{operation:.20}' has no row"))),
    }
}

pub(crate) fn is_truncation(event: &[Value]) -> bool {
    matches!(event.last(), Some(Value::String(operation)) if operation == "t")
}

/// Whether an update was captured while a replacement was sending the rows again.
pub(crate) fn is_refilling(record: &RawRecord) -> bool {
    has_header(record, "__highwater.refilling")
}

fn has_header(record: &RawRecord, wanted: &str) -> bool {
    record.headers.iter().any(|(name, _)| name == wanted)
}

/// Replaces the placeholders of a row with the values of the previous one, as far as that has them.
pub(crate) fn filled(mut row: Row, previous: Option<Row>) -> Row {
    for (column, previous) in row.0.iter_mut().zip(previous.unwrap_or_default().0) {
        // A large value is never NULL, but a row from before its column was renamed has that.
        if is_placeholder(column) && !value::is_null(&previous) {
            *column = previous;
        }
    }
    row
}

/// Whether a column is the [`PLACEHOLDER`]. An array or a map has it as its only element, or has a number for each byte.
pub(crate) fn is_placeholder(column: &Value) -> bool {
    match column {
        Value::String(text) => text == PLACEHOLDER || OTHER_PLACEHOLDERS.contains(&text.as_str()),
        Value::Bytes(bytes) => *bytes == PLACEHOLDER.as_bytes(),
        Value::Array(elements) => match &elements[..] {
            [only] => is_placeholder(only),
            all => all.iter().map(value::integer).eq(PLACEHOLDER.bytes().map(|byte| Some(i64::from(byte)))),
        },
        Value::Map(entries) => matches!(&entries[..], [(key, _)] if is_placeholder(key)),
        _ => false,
    }
}

fn seems_in_microseconds(column: &Value, has_units: bool) -> bool {
    match column {
        Value::Timestamp(ms) if ms.unsigned_abs() >= IMPLAUSIBLE_MS.start => {
            IMPLAUSIBLE_MS.contains(&ms.unsigned_abs())
        }
        Value::Timestamp(ms) if !has_units && !PLAUSIBLE_MS.contains(ms) => {
            // The first or the last day of a far year commonly stands for "always" or "never".
            let text = Text(column, &Type::Timestamp).to_string();
            !["-01-01T00:00:00", "-12-31T00:00:00", "-12-31T23:59:59"].iter().any(|bound| text.contains(bound))
        }
        Value::Array(parts) | Value::Struct(parts) => parts.iter().any(|part| seems_in_microseconds(part, has_units)),
        _ => false,
    }
}

#[cfg(test)]
mod tests;
