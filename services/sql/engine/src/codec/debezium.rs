//! Debezium's change events as the rows of a table. Only `after` and `op` are read, since the key names the row.

use std::ops::Range;

use highwater_serdes::SerdeError;
use highwater_sql_expr::Value;
use highwater_sql_syntax::Type;
use highwater_sql_syntax::ast::Role;

use super::{Result, columns_to_read};
use crate::Source;
use crate::source::{Column, Format};

/// What Debezium puts in the place of a large value that PostgreSQL has not repeated.
pub(crate) const PLACEHOLDER: &str = "__debezium_unavailable_value";

/// From the year 10001 to below PostgreSQL's `infinity`. Microseconds since 1978 end up here if no schema names the unit.
const IMPLAUSIBLE_MS: Range<u64> = 253_433_923_200_000..9_000_000_000_000_000;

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

/// The first `width` columns after an event, or `None` for a deletion.
pub(crate) fn row_after(mut event: Vec<Value>, width: usize) -> Result<Option<Vec<Value>>> {
    let Some(Value::String(operation)) = event.pop() else {
        return Err(SerdeError::new("it has no field op, so it is no change event of Debezium"));
    };
    match (operation.as_str(), event.pop()) {
        ("d", _) => Ok(None),
        ("c" | "r" | "u", Some(Value::Struct(mut columns))) => {
            columns.truncate(width);
            if columns
                .iter()
                .any(|column| matches!(column, Value::Timestamp(ms) if IMPLAUSIBLE_MS.contains(&ms.unsigned_abs())))
            {
                return Err(SerdeError::new(
                    "a timestamp seems to be in microseconds: declare it as BIGINT, or write events with schemas",
                ));
            }
            Ok(Some(columns))
        }
        ("t", _) => Err(SerdeError::new(
            "a truncation is not applied, so the table keeps removed rows. Delete the topic's records, take a snapshot \
             without --replace, and create the table's queries again",
        )),
        _ => Err(SerdeError::new(format!("the change event with op '{operation:.20}' has no row"))),
    }
}

/// Whether a column is the [`PLACEHOLDER`]. An array or a map has it as its only element.
pub(crate) fn is_placeholder(column: &Value) -> bool {
    match column {
        Value::String(text) => text == PLACEHOLDER,
        Value::Bytes(bytes) => *bytes == PLACEHOLDER.as_bytes(),
        Value::Array(elements) => matches!(&elements[..], [only] if is_placeholder(only)),
        Value::Map(entries) => matches!(&entries[..], [(key, _)] if is_placeholder(key)),
        _ => false,
    }
}
