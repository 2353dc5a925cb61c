//! Reads the text format of values, for parameters and for casts from `text`.

use std::iter::Peekable;
use std::num::IntErrorKind;
use std::str::Chars;
use std::sync::Arc;

use datafusion::arrow::array::{ListArray, new_empty_array};
use datafusion::arrow::buffer::OffsetBuffer;
use datafusion::arrow::datatypes::{DataType, Field};
use datafusion::common::ScalarValue;

use super::interval::Interval;
use super::{BaseType, PgType, Storage, datetime, element_of, numeric};
use crate::{Error, Result, SqlState};

const NAME_BYTES_MAX: usize = 63;
const ELEMENTS_MAX: usize = 200_000;

/// A value of exactly the field's Arrow type. A `numeric` is rounded to its scale. A `timestamptz` without a zone is in
/// that of the field.
pub(crate) fn from_text(text: &str, field: &Field) -> Result<ScalarValue> {
    let base = PgType::of(field).base;
    let value = match element_of(field.data_type()) {
        None => scalar(text, base, field.data_type())?,
        Some(element) => {
            let value_of = |text: Option<String>| match text {
                Some(text) => convert(scalar(&text, base, element.data_type())?, element.data_type()),
                None => Ok(ScalarValue::try_new_null(element.data_type())?),
            };
            list(split_array(text)?.into_iter().map(value_of).collect::<Result<_>>()?, element)?
        }
    };
    convert(value, field.data_type())
}

/// A field that holds the text of a `numeric`, or of an array of them, without rounding.
pub(crate) fn exact_numeric(text: &str, is_array: bool) -> Result<Field> {
    if !is_array {
        return Ok(Field::new("", numeric::exact_type(&[text])?, true));
    }
    let elements = split_array(text)?;
    let texts: Vec<_> = elements.iter().flatten().map(String::as_str).collect();
    Ok(Field::new("", DataType::new_list(numeric::exact_type(&texts)?, true), true))
}

/// Any unambiguous start of `true`, `yes`, `on` or their opposites, or a digit.
pub(crate) fn parse_bool(text: &str) -> Option<bool> {
    let word = text.trim_ascii().to_ascii_lowercase();
    let starts = |words: [&str; 4]| words.iter().any(|full| full.starts_with(&word));
    let is_true = starts(["true", "yes", "on", "1"]);
    (is_true != starts(["false", "no", "off", "0"])).then_some(is_true)
}

fn list(values: Vec<ScalarValue>, element: &Field) -> Result<ScalarValue> {
    let offsets = OffsetBuffer::from_lengths([values.len()]);
    let values =
        if values.is_empty() { new_empty_array(element.data_type()) } else { ScalarValue::iter_to_array(values)? };
    Ok(ScalarValue::List(Arc::new(ListArray::try_new(Arc::new(element.clone()), offsets, values, None)?)))
}

pub(super) fn malformed(type_name: &str, text: &str) -> Error {
    SqlState::INVALID_TEXT_REPRESENTATION.error(format_args!("invalid input syntax for type {type_name}: \"{text}\""))
}

pub(super) fn unsupported_array() -> Error {
    SqlState::FEATURE_NOT_SUPPORTED.error("input of an array must have one dimension, which starts at 1")
}

fn convert(value: ScalarValue, data_type: &DataType) -> Result<ScalarValue> {
    Ok(if value.data_type() == *data_type { value } else { value.cast_to(data_type)? })
}

fn scalar(text: &str, base: &BaseType, data_type: &DataType) -> Result<ScalarValue> {
    let invalid = || malformed(base.sql_name, text);
    let overflow = |_| out_of_range(base, text);
    Ok(match base.storage {
        Storage::Boolean => parse_bool(text).ok_or_else(invalid)?.into(),
        Storage::Int16 => i16::try_from(integer(text, base)?).map_err(overflow)?.into(),
        Storage::Int32 => i32::try_from(integer(text, base)?).map_err(overflow)?.into(),
        Storage::Int64 => integer(text, base)?.into(),
        Storage::Oid => i64::from(u32::try_from(integer(text, base)?).map_err(overflow)?).into(),
        Storage::Float32 => (float(text.trim_ascii().parse::<f32>().ok().map(f64::from), text, base)? as f32).into(),
        Storage::Float64 => float(text.trim_ascii().parse().ok(), text, base)?.into(),
        Storage::Decimal => numeric::parse(text, data_type)?,
        Storage::Text => ScalarValue::Utf8(Some(string(text, base)?)),
        Storage::Bytes => ScalarValue::Binary(Some(bytes(text).ok_or_else(invalid)?)),
        Storage::Date => ScalarValue::Date32(Some(datetime::parse_date(text)?)),
        Storage::Time => ScalarValue::Time64Microsecond(Some(datetime::parse_time(text)?)),
        Storage::Timestamp | Storage::Instant => {
            let zone = if let DataType::Timestamp(_, zone) = data_type { zone.clone() } else { None };
            ScalarValue::TimestampMicrosecond(Some(datetime::parse_timestamp(text, zone.as_deref())?), zone)
        }
        Storage::Interval => Interval::parse(text)?.into_scalar()?,
        Storage::Record => return Err(SqlState::FEATURE_NOT_SUPPORTED.error("input of a record is not supported")),
    })
}

fn out_of_range(base: &BaseType, text: &str) -> Error {
    let message = format_args!("value \"{text}\" is out of range for type {}", base.sql_name);
    SqlState::NUMERIC_VALUE_OUT_OF_RANGE.error(message)
}

fn integer(text: &str, base: &BaseType) -> Result<i64> {
    text.trim_ascii().parse::<i64>().map_err(|error| match error.kind() {
        IntErrorKind::PosOverflow | IntErrorKind::NegOverflow => out_of_range(base, text),
        _ => malformed(base.sql_name, text),
    })
}

/// Rejects what Rust has rounded to zero or to infinity.
fn float(parsed: Option<f64>, text: &str, base: &BaseType) -> Result<f64> {
    let number = parsed.ok_or_else(|| malformed(base.sql_name, text))?;
    let mantissa = text.split(['e', 'E']).next().unwrap_or_default();
    if (number == 0.0 || number.is_infinite()) && mantissa.contains(|next| matches!(next, '1'..='9')) {
        return Err(out_of_range(base, text));
    }
    Ok(number)
}

fn string(text: &str, base: &BaseType) -> Result<String> {
    let invalid = || malformed(base.sql_name, text);
    Ok(match base.name {
        "name" => text[..text.floor_char_boundary(NAME_BYTES_MAX)].to_owned(),
        "char" => text.chars().take(1).collect(),
        "uuid" => {
            let digits = hex::encode(uuid_bytes(text).ok_or_else(invalid)?);
            [&digits[..8], &digits[8..12], &digits[12..16], &digits[16..20], &digits[20..]].join("-")
        }
        "jsonb" => crate::functions::normalize_jsonb(text)?,
        "json" => {
            serde_json::from_str::<serde::de::IgnoredAny>(text).map_err(|_| invalid())?;
            text.to_owned()
        }
        _ => text.to_owned(),
    })
}

pub(super) fn uuid_bytes(text: &str) -> Option<[u8; 16]> {
    let digits = text.strip_prefix('{').and_then(|rest| rest.strip_suffix('}')).unwrap_or(text);
    if digits.split('-').any(|group| group.is_empty() || !group.len().is_multiple_of(4)) {
        return None;
    }
    hex::decode(digits.replace('-', "")).ok()?.try_into().ok()
}

/// Reads both the hex and the escape format of `bytea`.
fn bytes(text: &str) -> Option<Vec<u8>> {
    if let Some(digits) = text.strip_prefix("\\x") {
        return hex::decode(digits.split_ascii_whitespace().collect::<String>()).ok();
    }

    let mut bytes = Vec::new();
    let mut rest = text.as_bytes();
    loop {
        let (byte, length) = match rest {
            [] => return Some(bytes),
            [b'\\', b'\\', ..] => (b'\\', 2),
            [b'\\', high @ b'0'..=b'3', middle @ b'0'..=b'7', low @ b'0'..=b'7', ..] => {
                ((high - b'0') * 64 + (middle - b'0') * 8 + (low - b'0'), 4)
            }
            [b'\\', ..] => return None,
            [byte, ..] => (*byte, 1),
        };
        bytes.push(byte);
        rest = &rest[length..];
    }
}

/// The texts of the elements of an array such as `{a,"b c",NULL}`.
fn split_array(text: &str) -> Result<Vec<Option<String>>> {
    let invalid = || SqlState::INVALID_TEXT_REPRESENTATION.error(format_args!("malformed array literal: \"{text}\""));
    let inner = text.trim_ascii().strip_prefix('{').and_then(|rest| rest.strip_suffix('}')).ok_or_else(invalid)?;
    if inner.trim_ascii().starts_with('{') {
        return Err(unsupported_array());
    }
    if inner.trim_ascii().is_empty() {
        return Ok(Vec::new());
    }

    let mut elements = Vec::new();
    let mut rest = inner.chars().peekable();
    loop {
        while rest.next_if(char::is_ascii_whitespace).is_some() {}
        let element = if rest.next_if_eq(&'"').is_some() { quoted(&mut rest).map(Some) } else { unquoted(&mut rest) };
        elements.push(element.ok_or_else(invalid)?);
        if elements.len() > ELEMENTS_MAX {
            let message = format_args!("input of an array has at most {ELEMENTS_MAX} elements");
            return Err(SqlState::PROGRAM_LIMIT_EXCEEDED.error(message));
        }

        match rest.find(|next| !next.is_ascii_whitespace()) {
            None => return Ok(elements),
            Some(',') => {}
            Some(_) => return Err(invalid()),
        }
    }
}

fn quoted(rest: &mut Peekable<Chars<'_>>) -> Option<String> {
    let mut text = String::new();
    loop {
        match rest.next()? {
            '"' => return Some(text),
            '\\' => text.push(rest.next()?),
            next => text.push(next),
        }
    }
}

/// `None` if the element is malformed, and `Some(None)` if it is NULL.
fn unquoted(rest: &mut Peekable<Chars<'_>>) -> Option<Option<String>> {
    let mut text = String::new();
    let mut escaped_end = 0;
    while let Some(next) = rest.next_if(|next| !matches!(next, ',' | '"' | '{' | '}')) {
        if next == '\\' {
            text.push(rest.next()?);
            escaped_end = text.len();
        } else {
            text.push(next);
        }
    }

    text.truncate(text.trim_ascii_end().len().max(escaped_end));
    let is_null = escaped_end == 0 && text.eq_ignore_ascii_case("null");
    (!text.is_empty()).then(|| (!is_null).then_some(text))
}
