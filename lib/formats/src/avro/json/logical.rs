//! Logical types as their values: a decimal is a JSON number, and dates and times are strings in ISO 8601.
//!
//! In the specification's encoding a decimal is a string and a time is a number, so the two forms cannot be confused.

use crate::avro::graph::{Logical, Node};
use crate::json::scalar::{self, Times};
use crate::json::{Json, logical_time};
use crate::model::{CodecError, Kind, Value};

/// The value of `json`, or `None` if it is not in this form.
pub(super) fn read(node: &Node, json: &Json) -> Option<Result<Value, CodecError>> {
    Some(match node.logical? {
        Logical::Decimal { .. } => node.decimal().and(json.as_number())?.as_str().parse().map(Value::Decimal),
        Logical::Date => scalar::parse_string(&Kind::Date, json.as_str()?),
        Logical::TimeMillis => scalar::parse_string(&Kind::Time, json.as_str()?),
        Logical::TimestampMillis => scalar::parse_string(&Kind::Timestamp, json.as_str()?),
        Logical::Other(name) => Ok(Value::Int64(logical_time::parse(name, json.as_str()?)?)),
    })
}

/// A date, time or timestamp in ISO 8601.
pub(super) fn print_time(node: &Node, value: &Value) -> Option<String> {
    if let (Logical::Other(name), &Value::Int64(number)) = (node.logical?, value) {
        return logical_time::print(name, number);
    }
    Some(scalar::print(&Kind::Any, value, Times::Iso8601).ok()?.text.into_owned())
}
