//! SQL's dates, times and timestamps as milliseconds and as ISO 8601.

use std::fmt;

pub(crate) use highwater_calendar::DAY_MS;
use highwater_sql_syntax::{Error, Result, Type};
use jiff::civil::DateTime;
use jiff::fmt::temporal::Pieces;
use jiff::tz::Offset;

use crate::Value;

const EPOCH: DateTime = DateTime::constant(1970, 1, 1, 0, 0, 0, 0);

/// The milliseconds of a date, a time or a timestamp.
pub(crate) fn milliseconds(value: &Value) -> Option<i64> {
    crate::value::integer(value).map(|number| if matches!(value, Value::Date(_)) { number * DAY_MS } else { number })
}

/// The date, time or timestamp at some milliseconds.
pub(crate) fn at(ms: i64, ty: &Type) -> Result<Value> {
    Ok(match ty {
        Type::Date => {
            Value::Date(ms.div_euclid(DAY_MS).try_into().map_err(|_| Error::new("the date is out of range"))?)
        }
        Type::Time => Value::Time(ms.rem_euclid(DAY_MS) as i32),
        Type::Timestamp => Value::Timestamp(ms),
        _ => Value::Int64(ms),
    })
}

/// Reads ISO 8601, also with a space for the `T`, or only a year or a month.
pub(crate) fn parse_iso(text: &str, ty: &Type) -> Option<Value> {
    let text = match text.len() {
        _ if *ty == Type::Time => format!("1970-01-01T{text}"),
        4 => format!("{text}-01-01"),
        7 => format!("{text}-01"),
        _ => text.to_owned(),
    };

    let pieces = Pieces::parse(&text).ok()?;
    let local = DateTime::from_parts(pieces.date(), pieces.time().unwrap_or_default());
    let offset = pieces.to_numeric_offset().filter(|_| *ty == Type::Timestamp).unwrap_or(Offset::UTC);
    let ms = local.duration_since(EPOCH).as_nanos().div_euclid(1_000_000) as i64;
    at(ms - i64::from(offset.seconds()) * 1000, ty).ok()
}

/// A value beyond the year 9999 is printed as its number.
pub(crate) fn print(value: &Value, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    let ms = milliseconds(value).unwrap_or(0);
    let format = match value {
        Value::Date(_) => "%Y-%m-%d",
        Value::Time(_) if ms % 1000 == 0 => "%H:%M:%S",
        Value::Time(_) => "%H:%M:%S%.3f",
        _ => "%Y-%m-%dT%H:%M:%S%.3f",
    };

    match EPOCH.checked_add(jiff::SignedDuration::from_millis(ms)) {
        Ok(time) => write!(f, "{}", time.strftime(format)),
        Err(_) => write!(f, "{}", crate::value::integer(value).unwrap_or(0)),
    }
}
