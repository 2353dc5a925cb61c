//! The value of one token.
//!
//! A token of another JSON type than the schema's is converted if nothing is lost, and is an error otherwise. Java
//! reads false, 0 or null for it, and keeps the low bits of an integer that is too large.

use std::str::FromStr;

use base64::Engine;
use base64::engine::{GeneralPurpose, GeneralPurposeConfig};
use highwater_calendar::DAY_MS;
use highwater_connect_api::model::{CodecError, Decimal, Kind, Value};

use super::lexer::Token;

const BASE64: GeneralPurpose =
    GeneralPurpose::new(&base64::alphabet::STANDARD, GeneralPurposeConfig::new().with_decode_allow_trailing_bits(true));

type Read<T> = Result<T, CodecError>;

/// A token that is not null, as a value of `kind`.
pub(super) fn typed(kind: &Kind, token: Token<'_>) -> Read<Value> {
    Ok(match (kind, token) {
        (Kind::String, Token::String(text)) => Value::String(text.into_owned()),
        (Kind::String, Token::Integer(text) | Token::Real(text)) => Value::String(text.to_owned()),
        (Kind::String, Token::Boolean(value)) => Value::String(value.to_string()),
        (Kind::String, _) => return Err(mismatch("a string")),
        (Kind::Bytes, Token::String(text)) => Value::Bytes(base64(&text)?.into()),
        (Kind::Bytes, _) => return Err(mismatch("bytes in Base64")),
        (Kind::Boolean, token) => Value::Boolean(boolean(&token).ok_or_else(|| mismatch("a boolean"))?),
        (Kind::Int8, token) => Value::Int8(integer(&token)?),
        (Kind::Int16, token) => Value::Int16(integer(&token)?),
        (Kind::Int32, token) => Value::Int32(integer(&token)?),
        (Kind::Int64, token) => Value::Int64(integer(&token)?),
        // Java reads a number as a decimal, which has no negative zero.
        (Kind::Float32, token) => Value::Float32(float::<f32>(&token)? + 0.0),
        (Kind::Float64, token) => Value::Float64(float::<f64>(&token)? + 0.0),
        (Kind::Decimal { .. }, Token::Integer(text) | Token::Real(text)) => Value::Decimal(text.parse()?),
        (Kind::Decimal { scale, .. }, Token::String(text)) if !text.trim().is_empty() => {
            Value::Decimal(Decimal::from_be_bytes(&base64(&text)?, *scale)?)
        }
        (Kind::Decimal { .. }, _) => return Err(mismatch("a decimal")),
        (Kind::Date, Token::Integer(text)) => Value::Date(text.parse().map_err(|_| mismatch("days in 32 bits"))?),
        (Kind::Time, Token::Integer(text)) => {
            let ms = text.parse().ok().filter(|&ms| (0..=DAY_MS).contains(&i64::from(ms)));
            Value::Time(ms.ok_or_else(|| mismatch("the milliseconds of one day"))?)
        }
        (Kind::Timestamp, token @ Token::Integer(_)) => Value::Timestamp(integer(&token)?),
        // A quoted number, such as "20300131", may be a date in any notation.
        (Kind::Date | Kind::Time | Kind::Timestamp, _) => return Err(mismatch("an integer")),
        (Kind::Array(_), _) => return Err(mismatch("an array")),
        (Kind::Map(key, _), _) if key.kind != Kind::String => return Err(mismatch("an array of pairs")),
        (Kind::Map(..) | Kind::Struct(_), _) => return Err(mismatch("an object")),
        (Kind::Any | Kind::Enum(_) | Kind::Union(_), _) => unreachable!("Connect's JSON schemas have no such type"),
    })
}

/// An integer without a schema: an `Int64` if that holds it, and otherwise a decimal.
pub(super) fn schemaless_integer(text: &str) -> Read<Value> {
    text.parse().map(Value::Int64).or_else(|_| text.parse().map(Value::Decimal))
}

/// Another number without a schema: a `Float64` if that has all of its digits, and otherwise a decimal.
pub(super) fn schemaless_real(text: &str) -> Read<Value> {
    match text.parse() {
        Ok(number) if has_all_digits(number, text) => Ok(Value::Float64(number + 0.0)),
        _ => text.parse().map(Value::Decimal),
    }
}

pub(super) fn mismatch(expected: &str) -> CodecError {
    CodecError::new(format!("the schema requires {expected}"))
}

fn boolean(token: &Token<'_>) -> Option<bool> {
    let text = match token {
        Token::Boolean(value) => return Some(*value),
        Token::Integer(text) => *text,
        Token::String(text) => text,
        Token::Null | Token::Real(_) | Token::Array | Token::Object => return None,
    };
    let is_true = text == "1" || text.eq_ignore_ascii_case("true");
    (is_true || text == "0" || text.eq_ignore_ascii_case("false")).then_some(is_true)
}

/// The text of a number, which may be quoted.
fn number_text<'a>(token: &'a Token<'_>) -> Option<&'a str> {
    match token {
        Token::Integer(text) | Token::Real(text) => Some(text),
        Token::String(text) => Some(text),
        Token::Null | Token::Boolean(_) | Token::Array | Token::Object => None,
    }
}

fn integer<I: FromStr + TryFrom<i128>>(token: &Token<'_>) -> Read<I> {
    let whole_decimal = |text: &str| {
        let whole = text.parse::<Decimal>().ok()?.fit(None, 0).ok()?;
        I::try_from(whole.unscaled()?).ok()
    };
    let number = number_text(token).and_then(|text| text.parse().ok().or_else(|| whole_decimal(text)));
    number.ok_or_else(|| mismatch(&format!("an integer of {} bits", 8 * size_of::<I>())))
}

/// The nearest float, if the number is within its range. The strings that are written for the others are read too.
fn float<F: FromStr + Into<f64> + Copy>(token: &Token<'_>) -> Read<F> {
    let parse = |text: &str| {
        let number: F = text.parse().ok()?;
        let wide: f64 = number.into();
        let is_in_range = match wide == 0.0 {
            true => significant_digits(text).next().is_none(),
            false => wide.is_finite() || matches!(text, "NaN" | "Infinity" | "-Infinity"),
        };
        is_in_range.then_some(number)
    };
    let number = number_text(token).and_then(parse);
    number.ok_or_else(|| mismatch(&format!("a number that a float of {} bits holds", 8 * size_of::<F>())))
}

/// Whether `text` is how a program prints `number`, with as few digits as possible or with a fixed count of them.
fn has_all_digits(number: f64, text: &str) -> bool {
    // One of the characters is a point or an `e`.
    if number.is_normal() && text.len() <= f64::DIGITS as usize + 1 {
        return true;
    }
    if !number.is_finite() {
        return false;
    }

    let is_printed_as = |printed: &str| significant_digits(printed).eq(significant_digits(text));
    is_printed_as(zmij::Buffer::new().format_finite(number)) || {
        let places = significant_digits(text).count().saturating_sub(1);
        is_printed_as(&format!("{number:.places$e}"))
    }
}

/// The digits of a number's mantissa, from the first that is not 0 to the last.
fn significant_digits(text: &str) -> impl Iterator<Item = u8> {
    let mantissa = text.split(['e', 'E']).next().unwrap_or_default();
    mantissa.trim_matches(['-', '+', '0', '.']).bytes().filter(u8::is_ascii_digit)
}

/// White space may separate groups of four characters.
fn base64(text: &str) -> Read<Vec<u8>> {
    let mut bytes = Vec::new();
    for line in text.split(|character| character <= ' ') {
        BASE64.decode_vec(line, &mut bytes).map_err(|_| mismatch("bytes in Base64"))?;
    }
    Ok(bytes)
}
