//! Debezium's dates and timestamps, in the forms that a field of the type `date` takes.
//!
//! The server reads a number as milliseconds, and text as ISO 8601 with a year of four digits. Text keeps digits below
//! a millisecond in the document.
//!
//! Deliberately absent: times of day and durations, for which the server has no type.

use highwater_calendar::{DAY_MS, iso};
use highwater_connect_api::model::{Kind, Type, Value};

/// The numbers that Debezium's `Timestamp` has for `infinity` and `-infinity`.
const INFINITY_MS: i64 = 9_223_372_036_825_200_000;
const MINUS_INFINITY_MS: i64 = -9_223_372_036_832_400_000;
const MS_NS: i64 = 1_000_000;

/// How a type of Debezium holds a point in time.
#[derive(Clone, Copy)]
pub(crate) enum DateType {
    Days,
    /// A number of units, of which a millisecond has this many.
    Ticks(i64),
    Text,
}

impl DateType {
    /// `None` for any other type.
    pub(crate) fn of(ty: &Type) -> Option<Self> {
        match (ty.name.as_deref()?.strip_prefix("io.debezium.time.")?, &ty.kind) {
            ("Date", Kind::Int32) => Some(Self::Days),
            ("Timestamp", Kind::Int64) => Some(Self::Ticks(1)),
            ("MicroTimestamp", Kind::Int64) => Some(Self::Ticks(1000)),
            ("NanoTimestamp", Kind::Int64) => Some(Self::Ticks(MS_NS)),
            ("IsoDate" | "IsoTimestamp" | "ZonedTimestamp", Kind::String) => Some(Self::Text),
            _ => None,
        }
    }

    /// What the document has for a value; `None` if that is the value itself.
    pub(crate) fn convert(self, value: &Value) -> Option<Value> {
        match (self, value) {
            (Self::Days, Value::Int32(days)) => from_text(&iso::print_date(i64::from(*days))),
            (Self::Ticks(per_ms @ 2..), Value::Int64(ticks)) => {
                let nanos = ticks.rem_euclid(per_ms) * (MS_NS / per_ms);
                from_text(&iso::with_nanos(iso::print_timestamp(ticks.div_euclid(per_ms)), nanos))
            }
            (Self::Text, Value::String(text)) => from_text(text),
            (Self::Days | Self::Ticks(_) | Self::Text, _) => None,
        }
    }
}

/// A year that has a sign becomes milliseconds, and a date loses the zone that `IsoDate` adds.
fn from_text(text: &str) -> Option<Value> {
    let date = (!text.contains('T')).then(|| text.trim_end_matches('Z'));
    let ms = match (text, date) {
        ("infinity", _) => INFINITY_MS,
        ("-infinity", _) => MINUS_INFINITY_MS,
        _ if !text.starts_with(['+', '-']) => return Some(Value::String(date.unwrap_or(text).to_owned())),
        (_, Some(date)) => iso::parse_date(date)?.checked_mul(DAY_MS)?,
        (_, None) => iso::parse_timestamp_ns(text)?.div_euclid(MS_NS.into()).try_into().ok()?,
    };
    Some(Value::Int64(ms))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_date_becomes_text_or_milliseconds() {
        let text = |text: &str| Value::String(text.to_owned());
        for (date_type, value, expected) in [
            (DateType::Days, Value::Int32(19_000), Some(text("2022-01-08"))),
            (DateType::Days, Value::Int32(i32::MAX), Some(Value::Int64(i64::from(i32::MAX) * DAY_MS))),
            (DateType::Days, Value::Null, None),
            (DateType::Ticks(1), Value::Int64(5), None),
            (DateType::Ticks(1000), Value::Int64(-1), Some(text("1969-12-31T23:59:59.999999Z"))),
            (DateType::Ticks(1000), Value::Int64(i64::MAX), Some(Value::Int64(i64::MAX / 1000))),
            (DateType::Ticks(MS_NS), Value::Int64(1), Some(text("1970-01-01T00:00:00.000000001Z"))),
            (DateType::Text, text("2024-02-29Z"), Some(text("2024-02-29"))),
            (DateType::Text, text("2024-02-29T10:00:00.5Z"), Some(text("2024-02-29T10:00:00.5Z"))),
            (DateType::Text, text("+10000-01-01T00:00:00Z"), Some(Value::Int64(253_402_300_800_000))),
            (DateType::Text, text("-infinity"), Some(Value::Int64(MINUS_INFINITY_MS))),
        ] {
            assert_eq!(date_type.convert(&value), expected, "{value:?}");
        }
    }
}
