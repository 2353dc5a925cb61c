//! The text format of values, with `DateStyle` ISO, `IntervalStyle` postgres and `bytea_output` hex.

use datafusion::arrow::array::{Array, StructArray};

use super::{Datum, datetime, float};
use crate::Result;

/// The text of an array's element; `None` for NULL. A `timestamptz` is in the zone of its Arrow type. A boolean is `t`
/// or `f`, unlike in a cast to `text`.
pub(crate) fn to_text(array: &dyn Array, row: usize) -> Result<Option<String>> {
    Datum::at(array, row)?.map(Datum::into_text).transpose()
}

impl Datum<'_> {
    pub fn into_text(self) -> Result<String> {
        Ok(match self {
            Self::Boolean(truth) => if truth { "t" } else { "f" }.to_owned(),
            Self::Integer(number) => number.to_string(),
            Self::Float32(number) => float::single_text(number),
            Self::Float64(number) => float::double_text(number),
            Self::Numeric(text) => text,
            Self::Text(text) => text.to_owned(),
            Self::Bytes(bytes) => format!("\\x{}", hex::encode(bytes)),
            Self::Date(days) => datetime::date_text(days)?,
            Self::Time(micros) => datetime::time_text(micros.unsigned_abs()),
            Self::Timestamp(micros, zone) => datetime::timestamp_text(micros, zone)?,
            Self::Interval(interval) => interval.text(),
            Self::Array(elements) => array(&elements)?,
            Self::Record(fields, row) => record(fields, row)?,
        })
    }
}

fn array(elements: &dyn Array) -> Result<String> {
    let mut texts = Vec::with_capacity(elements.len());
    for row in 0..elements.len() {
        texts.push(match Datum::at(elements, row)? {
            None => "NULL".to_owned(),
            Some(Datum::Array(inner)) => array(&inner)?,
            Some(element) => quote_element(element.into_text()?),
        });
    }
    Ok(format!("{{{}}}", texts.join(",")))
}

pub(super) fn quote_element(text: String) -> String {
    if needs_quotes(&text, "{}") || text.eq_ignore_ascii_case("null") {
        format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""))
    } else {
        text
    }
}

fn record(fields: &StructArray, row: usize) -> Result<String> {
    let mut texts = Vec::new();
    for column in fields.columns() {
        texts.push(match to_text(column, row)? {
            Some(text) if needs_quotes(&text, "()") => {
                format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\"\""))
            }
            text => text.unwrap_or_default(),
        });
    }
    Ok(format!("({})", texts.join(",")))
}

fn needs_quotes(text: &str, brackets: &str) -> bool {
    text.is_empty()
        || text.contains(|next| matches!(next, '"' | '\\' | ',' | ' ' | '\t'..='\r') || brackets.contains(next))
}
