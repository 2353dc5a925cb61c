//! The types of the columns that the sink creates, and when an existing column is too narrow for a value.

use highwater_connect_api::model::{Kind, Value};

use super::change::Change;
use super::datum::{Datum, Logical};
use super::literal::variable_decimal;
use crate::database::{Class, Column};
use crate::dialect::Dialect;

/// The characters that the text columns of a MySQL key share: an index has 3,072 bytes, and a character takes four.
const KEY_CHARACTERS: usize = 700;

/// The OIDs of PostgreSQL's `json` and `json[]`.
const JSON_OID: u32 = 114;
const JSON_ARRAY_OID: u32 = 199;

/// The type that keeps the text of a captured `json` column. Its schema is that of `jsonb`, so only the lineage tells
/// them apart. A key stays `jsonb`, since `json` cannot be indexed.
pub fn verbatim_json_type(dialect: Dialect, change: &Change<'_>, field: &str) -> Option<String> {
    let (oid, _) = change.hints.lineage.as_ref()?.types.get(field)?;
    let (_, datum) = change.values.iter().find(|(name, _)| *name == field)?;
    let ty = match (*oid, dialect, column_type(dialect, *datum)?.as_str()) {
        (JSON_OID, Dialect::Postgres, "jsonb") => "json",
        (JSON_ARRAY_OID, Dialect::Postgres, "jsonb[]") => "json[]",
        (JSON_OID, Dialect::MySql, "json") => "longtext",
        _ => return None,
    };
    Some(ty.to_owned())
}

/// The type of a column for this field. A null without a schema has none.
pub fn column_type(dialect: Dialect, datum: Datum<'_>) -> Option<String> {
    let (postgres, mysql) = match (datum.logical(), datum.ty().map(|ty| &ty.kind)) {
        (Some(logical), _) => of_logical(logical),
        (None, Some(Kind::Decimal { precision, scale })) => {
            let declared = || datum.ty()?.parameters.get("connect.decimal.precision")?.parse().ok();
            return Some(decimal(dialect, precision.or_else(declared), *scale));
        }
        (None, Some(Kind::Array(element))) if dialect == Dialect::Postgres => {
            let is_nested = matches!(element.kind, Kind::Array(_));
            let element = (!is_nested).then(|| column_type(dialect, datum.part(Some(element), &Value::Null)));
            match element.flatten() {
                Some(element) if element != JSON.0 || datum.inner(&Value::Null).logical().is_some() => {
                    return Some(element + "[]");
                }
                _ => JSON,
            }
        }
        (None, Some(kind)) => of_kind(kind),
        (None, None) => of_value(datum.value)?,
    };
    Some(if dialect == Dialect::Postgres { postgres } else { mysql }.to_owned())
}

/// A type that holds the values of both a column and a field, if the column's does not and can be converted to it.
pub fn widened(dialect: Dialect, column: &Class, datum: Datum<'_>) -> Option<String> {
    let kind = &datum.ty()?.kind;
    let is_wider = match (column, datum.logical(), kind) {
        (Class::Array(element), _, Kind::Array(_)) => {
            return Some(widened(dialect, element, datum.inner(&Value::Null))? + "[]");
        }
        (Class::Integer(_), None, Kind::Decimal { .. })
        | (Class::Decimal(Some(_)), None, Kind::Decimal { .. } | Kind::Int16 | Kind::Int32 | Kind::Int64) => {
            return widened_decimal(dialect, column, kind);
        }
        (Class::Integer(..16), None, Kind::Int16)
        | (Class::Integer(..32), None, Kind::Int32)
        | (Class::Integer(..64), None, Kind::Int64)
        | (Class::Integer(..=32) | Class::Float32, None, Kind::Float64)
        | (Class::Integer(_) | Class::Decimal(Some(_)), Some(Logical::VariableDecimal), _)
        | (Class::Date, Some(Logical::Local(_) | Logical::Instant(_) | Logical::ZonedTimestamp), _) => true,
        (Class::Timestamp { is_zoned: false, .. }, Some(Logical::ZonedTimestamp), _) => dialect == Dialect::Postgres,
        (_, None, Kind::String) => !matches!(column, Class::Text | Class::Bytes),
        _ => false,
    };
    if is_wider { column_type(dialect, datum) } else { None }
}

fn widened_decimal(dialect: Dialect, column: &Class, field: &Kind) -> Option<String> {
    // The digits before and after the point, of the column and of the field.
    let (held_whole, held_scale) = match *column {
        Class::Decimal(Some((precision, scale))) => (i64::from(precision) - i64::from(scale), scale),
        // A bit is about 0.3 decimal digits.
        Class::Integer(bits) => (i64::from(bits) * 3 / 10 + 1, 0),
        _ => return None,
    };
    let (needed_whole, needed_scale) = match *field {
        Kind::Decimal { precision, scale } => (i64::from(precision.unwrap_or(u32::MAX)) - i64::from(scale), scale),
        Kind::Int16 => (5, 0),
        Kind::Int32 => (10, 0),
        _ => (19, 0),
    };

    let scale = held_scale.max(needed_scale);
    let precision = u32::try_from(held_whole.max(needed_whole) + i64::from(scale)).ok();
    let is_wider = matches!(column, Class::Integer(_)) || needed_whole > held_whole || needed_scale > held_scale;
    is_wider.then(|| decimal(dialect, precision, scale))
}

/// Whether a column would round or reject a number, or one in an array.
pub fn overflows(column: &Class, datum: Datum<'_>) -> bool {
    let exact = || match datum.value {
        Value::Decimal(number) => Some(number.clone()),
        Value::Struct(_) => variable_decimal(datum).ok(),
        _ => datum.integer().map(|integer| i128::from(integer).into()),
    };
    match (column, datum.value) {
        (Class::Array(column), Value::Array(elements)) => {
            elements.iter().any(|element| overflows(column, datum.inner(element)))
        }
        (Class::Float32, Value::Float64(number)) => (*number as f32).to_string() != number.to_string(),
        (Class::Integer(_), Value::Float64(number)) => number.fract() != 0.0,
        (Class::Integer(bits), _) => exact().is_some_and(|number| {
            let whole = number.fit(None, 0).ok().and_then(|whole| whole.unscaled());
            // A number fits if only copies of its sign remain after the shift.
            whole.is_none_or(|whole| !matches!(whole >> (bits - 1), -1 | 0))
        }),
        (Class::Decimal(Some((precision, scale))), _) => {
            exact().is_some_and(|number| number.fit(Some(*precision), *scale).is_err())
        }
        _ => false,
    }
}

/// Whether a value has more characters, or more digits after the second, than a column of PostgreSQL declares.
pub fn is_too_long(column: &Column, datum: Datum<'_>) -> bool {
    let class = if let Class::Array(element) = &column.class { element } else { &column.class };
    match (class, datum.value, datum.logical()) {
        (_, Value::Array(elements), _) if *class != column.class => {
            elements.iter().any(|element| is_too_long(column, datum.inner(element)))
        }
        (Class::Text, Value::String(text), None) => {
            let length = column.type_name.strip_prefix("character varying(").and_then(|rest| rest.split_once(')'));
            length.and_then(|(length, _)| length.parse().ok()).is_some_and(|length| text.chars().count() > length)
        }
        (Class::Timestamp { digits: digits @ ..6, .. }, Value::String(text), Some(Logical::ZonedTimestamp)) => {
            text.split_once('.').is_some_and(|(_, rest)| rest.trim_end_matches(['0', 'Z']).len() > usize::from(*digits))
        }
        (
            Class::Time(digits @ ..6) | Class::Timestamp { digits: digits @ ..6, .. },
            _,
            Some(Logical::Time(unit) | Logical::Local(unit) | Logical::Instant(unit)),
        ) => {
            let nanoseconds = i128::from(datum.integer().unwrap_or(0)) * i128::from(unit);
            nanoseconds % 10_i128.pow(9 - u32::from(*digits)) != 0
        }
        _ => false,
    }
}

/// Whether the server would round a float or a time without an error.
pub fn is_rounded(column: &Column, datum: Datum<'_>) -> bool {
    match (&column.class, datum.value) {
        (Class::Time(_) | Class::Timestamp { .. }, _) => is_too_long(column, datum),
        (Class::Float32, _) => overflows(&column.class, datum),
        (Class::Decimal(Some((_, scale))), Value::Float64(number)) => {
            number.to_string().split_once('.').is_some_and(|(_, fraction)| fraction.len() as i32 > *scale)
        }
        _ => false,
    }
}

/// Gives a length to those types of a key that MySQL cannot index without one.
pub fn make_indexable(types: &mut [String]) {
    let is_unbounded = |ty: &String| ["longtext", "longblob", "json"].contains(&ty.as_str());
    let length = KEY_CHARACTERS / types.iter().filter(|ty| is_unbounded(ty)).count().max(1);
    for ty in types.iter_mut().filter(|ty| is_unbounded(ty)) {
        *ty = format!("{}({length})", if ty == "longblob" { "varbinary" } else { "varchar" });
    }
}

/// The name of a type in PostgreSQL and in MySQL.
type Names = (&'static str, &'static str);

const TEXT: Names = ("text", "longtext");
const JSON: Names = ("jsonb", "json");
const TIMESTAMP: Names = ("timestamp", "datetime(6)");
const ANY_DECIMAL: Names = ("numeric", "decimal(65,30)");

fn of_logical(logical: Logical) -> Names {
    match logical {
        Logical::Date | Logical::Iso("date") => ("date", "date"),
        Logical::Time(_) | Logical::Iso("time") => ("time", "time(6)"),
        Logical::Local(_) | Logical::Instant(_) | Logical::Iso(_) => TIMESTAMP,
        // MySQL's own zoned type ends in 2038.
        Logical::ZonedTimestamp => ("timestamptz", "datetime(6)"),
        Logical::ZonedTime => ("timetz", "time(6)"),
        Logical::Duration(_) => ("interval", "bigint"),
        Logical::Interval => ("interval", "longtext"),
        Logical::Json => JSON,
        Logical::Uuid => ("uuid", "char(36)"),
        Logical::Bits => ("varbit", "longblob"),
        Logical::VariableDecimal => ANY_DECIMAL,
        Logical::Point => ("point", "json"),
    }
}

fn of_kind(kind: &Kind) -> Names {
    match kind {
        Kind::Boolean => ("boolean", "boolean"),
        Kind::Int8 => ("smallint", "tinyint"),
        Kind::Int16 => ("smallint", "smallint"),
        Kind::Int32 => ("integer", "int"),
        Kind::Int64 => ("bigint", "bigint"),
        Kind::Float32 => ("real", "float"),
        Kind::Float64 => ("double precision", "double"),
        Kind::String | Kind::Enum(_) | Kind::Union(_) => TEXT,
        Kind::Bytes => ("bytea", "longblob"),
        Kind::Decimal { .. } => ANY_DECIMAL,
        Kind::Date => of_logical(Logical::Date),
        Kind::Time => of_logical(Logical::Time(1)),
        Kind::Timestamp => TIMESTAMP,
        Kind::Any | Kind::Array(_) | Kind::Map(..) | Kind::Struct(_) => JSON,
    }
}

/// The widest type of the value's kind, since the next value may be larger.
fn of_value(value: &Value) -> Option<Names> {
    Some(match value {
        Value::Null => return None,
        Value::Boolean(_) => of_kind(&Kind::Boolean),
        Value::Int8(_) | Value::Int16(_) | Value::Int32(_) | Value::Int64(_) => of_kind(&Kind::Int64),
        Value::Float32(_) | Value::Float64(_) => of_kind(&Kind::Float64),
        Value::String(_) => TEXT,
        Value::Bytes(_) => of_kind(&Kind::Bytes),
        Value::Decimal(_) => ANY_DECIMAL,
        _ => JSON,
    })
}

fn decimal(dialect: Dialect, precision: Option<u32>, scale: i32) -> String {
    let declared = precision.zip(u32::try_from(scale).ok()).filter(|(precision, scale)| *precision >= 1.max(*scale));
    match (dialect, declared) {
        (Dialect::Postgres, Some((precision @ ..=1000, scale))) => format!("numeric({precision},{scale})"),
        (Dialect::Postgres, _) => "numeric".to_owned(),
        (Dialect::MySql, Some((precision @ ..=65, scale @ ..=30))) => format!("decimal({precision},{scale})"),
        (Dialect::MySql, _) if scale <= 30 => format!("decimal(65,{})", scale.max(0)),
        // A decimal would round.
        (Dialect::MySql, _) => TEXT.1.to_owned(),
    }
}
