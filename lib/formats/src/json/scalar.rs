//! Values without parts as unquoted text: in JSON tokens, JSON keys and delimited fields.

use std::borrow::Cow;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use highwater_calendar::{DAY_MS, iso};

use super::excerpt;
use crate::model::{CodecError, Decimal, Kind, Value};

/// How dates, times and timestamps are written. Both forms are read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Times {
    Iso8601,
    /// In the units of the model.
    Numbers,
}

/// What a message calls the values of `kind`.
pub fn describe(kind: &Kind) -> &'static str {
    match kind {
        Kind::Any => "a value without a schema",
        Kind::Boolean => "a boolean",
        Kind::Int8 => "an int8",
        Kind::Int16 => "an int16",
        Kind::Int32 => "an int32",
        Kind::Int64 => "an int64",
        Kind::Float32 => "a float32",
        Kind::Float64 => "a float64",
        Kind::String => "a string",
        Kind::Bytes => "bytes in base64",
        Kind::Decimal { .. } => "a decimal",
        Kind::Date => "a date",
        Kind::Time => "a time in whole milliseconds",
        Kind::Timestamp => "a timestamp in whole milliseconds",
        Kind::Array(_) => "an array",
        Kind::Map(..) | Kind::Struct(_) => "an object",
        Kind::Enum(_) => "a symbol of the enum",
        Kind::Union(_) => "a value of the union",
    }
}

pub(super) fn unexpected(kind: &Kind, text: &str) -> CodecError {
    CodecError::new(format!("expected {}, found `{}`", describe(kind), excerpt(text)))
}

/// The value of `kind` that an unquoted text stands for.
pub fn parse(kind: &Kind, text: &str) -> Result<Value, CodecError> {
    // Rust reads a number that is too large as infinity.
    let in_range = |is_finite: bool| is_finite || matches!(text, "NaN" | "Infinity" | "-Infinity");
    let value = match kind {
        Kind::Boolean => text.to_ascii_lowercase().parse().ok().map(Value::Boolean),
        Kind::Int8 => integer(text).map(Value::Int8),
        Kind::Int16 => integer(text).map(Value::Int16),
        Kind::Int32 => integer(text).map(Value::Int32),
        Kind::Int64 => integer(text).map(Value::Int64),
        Kind::Float32 => text.parse().ok().filter(|float: &f32| in_range(float.is_finite())).map(Value::Float32),
        Kind::Float64 => text.parse().ok().filter(|float: &f64| in_range(float.is_finite())).map(Value::Float64),
        Kind::String | Kind::Any => Some(Value::String(text.to_owned())),
        Kind::Bytes => STANDARD.decode(text).ok().map(|bytes| Value::Bytes(bytes.into())),
        Kind::Decimal { precision, scale } => Some(Value::Decimal(text.parse::<Decimal>()?.fit(*precision, *scale)?)),
        Kind::Date => iso::parse_date(text).or_else(|| integer(text)).and_then(narrow).map(Value::Date),
        Kind::Time => {
            let ms = iso::parse_time(text).or_else(|| integer(text));
            ms.filter(|ms| (0..DAY_MS).contains(ms)).and_then(narrow).map(Value::Time)
        }
        Kind::Timestamp => iso::parse_timestamp(text).or_else(|| integer(text)).map(Value::Timestamp),
        Kind::Enum(symbols) => {
            let unnamed = || integer(text).filter(|_| symbols.is_open()).map(Value::Int32);
            symbols.position(text).map(Value::Enum).or_else(unnamed)
        }
        Kind::Array(_) | Kind::Map(..) | Kind::Struct(_) | Kind::Union(_) => None,
    };
    value.ok_or_else(|| unexpected(kind, text))
}

/// The value of `kind` that the content of a JSON string stands for.
///
/// Digits that may be ISO 8601 without separators, such as `20260131`, are not taken for a count since the epoch.
pub(crate) fn parse_string(kind: &Kind, text: &str) -> Result<Value, CodecError> {
    let iso_lengths: &[usize] = match kind {
        Kind::Date => &[4, 6, 7, 8],
        Kind::Time => &[2, 3, 4, 6],
        Kind::Timestamp => &[4, 6, 7, 8, 10, 12, 14, 17],
        _ => return parse(kind, text),
    };

    let whole = text.split_once('.').map_or(text, |(whole, _)| whole);
    if iso_lengths.contains(&whole.len()) && whole.bytes().all(|byte| byte.is_ascii_digit()) {
        let advice = "write ISO 8601 with its separators, or a number without quotes";
        return Err(CodecError::new(format!("{:?} is ambiguous as {}: {advice}", excerpt(text), describe(kind))));
    }
    parse(kind, text)
}

/// Whether `float` has every digit of the number that `text` is. It does if `text` is no number, such as `"NaN"`.
pub(super) fn is_exact(float: f64, text: &str) -> bool {
    let Ok(written) = text.trim_matches('"').parse::<Decimal>() else { return true };
    let printed = if float.fract() == 0.0 { format!("{float:.0}") } else { float.to_string() };
    printed.parse::<Decimal>().and_then(|kept| kept.fit(None, written.scale())).is_ok_and(|kept| kept == written)
}

/// Also `1.0` and `1e3`.
fn integer<T: TryFrom<i128>>(text: &str) -> Option<T> {
    let exact = || text.parse::<Decimal>().ok()?.fit(None, 0).ok()?.unscaled();
    text.parse().ok().or_else(exact)?.try_into().ok()
}

fn narrow(number: i64) -> Option<i32> {
    number.try_into().ok()
}

/// The text of a value, and whether JSON quotes it.
pub(crate) struct Printed<'a> {
    pub text: Cow<'a, str>,
    pub is_string: bool,
}

pub(crate) fn print<'a>(kind: &'a Kind, value: &'a Value, times: Times) -> Result<Printed<'a>, CodecError> {
    let bare = |text: &dyn ToString| Printed { text: text.to_string().into(), is_string: false };
    let string = |text: Cow<'a, str>| Printed { text, is_string: true };
    let time = |number: i64, print_iso: fn(i64) -> String| match times {
        Times::Iso8601 => string(print_iso(number).into()),
        Times::Numbers => bare(&number),
    };
    let float = |number: f64, shortest: String| match number.is_finite() {
        true => bare(&shortest),
        false => string(shortest.replace("inf", "Infinity").into()),
    };

    Ok(match (kind, value) {
        (Kind::Boolean | Kind::Any, Value::Boolean(value)) => bare(value),
        (Kind::Int8 | Kind::Any, Value::Int8(number)) => bare(number),
        (Kind::Int16 | Kind::Any, Value::Int16(number)) => bare(number),
        (Kind::Int32 | Kind::Any, Value::Int32(number)) => bare(number),
        (Kind::Int64 | Kind::Any, Value::Int64(number)) => bare(number),
        (Kind::Float32 | Kind::Any, Value::Float32(number)) => float(f64::from(*number), format!("{number:?}")),
        (Kind::Float64 | Kind::Any, Value::Float64(number)) => float(*number, format!("{number:?}")),
        (Kind::String | Kind::Any, Value::String(text)) => string(text.into()),
        (Kind::Bytes | Kind::Any, Value::Bytes(bytes)) => string(STANDARD.encode(bytes).into()),
        (Kind::Decimal { precision, scale }, Value::Decimal(number)) => bare(&number.fit(*precision, *scale)?),
        (Kind::Any, Value::Decimal(number)) => bare(number),
        (Kind::Date | Kind::Any, Value::Date(days)) => time(i64::from(*days), iso::print_date),
        (Kind::Time | Kind::Any, Value::Time(ms)) if (0..DAY_MS).contains(&i64::from(*ms)) => {
            time(i64::from(*ms), iso::print_time)
        }
        (Kind::Time, Value::Time(ms)) => return Err(CodecError::new(format!("{ms} ms is not a time of day"))),
        (Kind::Timestamp | Kind::Any, Value::Timestamp(ms)) => time(*ms, iso::print_timestamp),
        (Kind::Enum(symbols), Value::Enum(position)) if *position < symbols.symbols().len() => {
            string(symbols.symbols()[*position].as_str().into())
        }
        (Kind::Enum(symbols), Value::Int32(number)) if symbols.is_open() => bare(number),
        _ => return Err(CodecError::mismatch(describe(kind), value)),
    })
}
