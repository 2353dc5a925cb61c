//! Debezium's transforms of change events.
//!
//! A change event is a struct whose name ends in `.Envelope`. Other records, such as heartbeats, keep their values.

mod new_record_state;
mod outbox;
mod payload;
mod table_router;

use std::sync::Arc;

use highwater_connect_api::model::{Kind, Schema, Value};
use highwater_connect_api::{Error, Result};

pub(crate) use self::new_record_state::{EXTRACT_NEW_RECORD_STATE, UNWRAP_FROM_ENVELOPE};
pub(crate) use self::outbox::EVENT_ROUTER;
pub(crate) use self::table_router::BY_LOGICAL_TABLE_ROUTER;
use crate::fields::{Layout, Nulls, Row};

/// The layout of a change event, if `schema` is that of one.
fn envelope(schema: Option<&Arc<Schema>>) -> Option<Layout<'_>> {
    schema.and_then(|schema| Layout::new(schema, schema.root())).filter(|layout| layout.name().ends_with(".Envelope"))
}

/// The text in the field `name`, unless it is null. As in Java, a default does not count.
fn string(row: &Row<'_>, name: &str) -> Result<Option<String>> {
    let position = row.layout.position(name)?;
    match (row.copy(position, Nulls::Null), &row.layout.fields()[position].ty.kind) {
        (Value::String(text), _) => Ok(Some(text)),
        (Value::Enum(symbol), Kind::Enum(symbols)) => Ok(symbols.symbols().get(symbol).cloned()),
        (Value::Null, Kind::String | Kind::Enum(_)) => Ok(None),
        _ => Err(Error::data(format_args!("the field '{name}' is not a string"))),
    }
}

/// Whether Java's `trim` leaves nothing.
fn is_blank(text: &str) -> bool {
    text.chars().all(|character| character <= ' ')
}
