//! Conversions between types.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use highwater_sql_syntax::{DECIMAL_DIGITS_MAX, Error, Result, Type};

use crate::value::{self, Text};
use crate::{Value, decimal, time};

/// The relative error that a few operations on doubles leave, and the digits of a number that it cannot reach.
const DOUBLE_ERROR_MAX: f64 = 1e-15;
const RELIABLE_DIGITS: usize = 12;

/// The narrowest type to which both convert without a cast.
pub fn common_type(one: &Type, other: &Type) -> Option<Type> {
    Some(match (one, other) {
        _ if one == other => one.clone(),
        (Type::Null, it) | (it, Type::Null) => it.clone(),
        (Type::Int, Type::BigInt) | (Type::BigInt, Type::Int) => Type::BigInt,
        (Type::Double, it) | (it, Type::Double) if it.is_number() => Type::Double,
        (Type::Date, Type::Timestamp) | (Type::Timestamp, Type::Date) => Type::Timestamp,
        (Type::Array(a), Type::Array(b)) => Type::Array(common_type(a, b)?.into()),
        (Type::Map(a, b), Type::Map(c, d)) => Type::Map(common_type(a, c)?.into(), common_type(b, d)?.into()),
        (Type::Struct(a), Type::Struct(b)) if a.len() == b.len() => {
            let field = |(name, ty): &(String, Type)| {
                Some((name.clone(), common_type(ty, &b.iter().find(|(other, _)| other == name)?.1)?))
            };
            Type::Struct(a.iter().map(field).collect::<Option<_>>()?)
        }
        _ => {
            let (precision, scale) = decimal::digits(one)?;
            let (other_precision, other_scale) = decimal::digits(other)?;
            decimal::ty((precision - scale).max(other_precision - other_scale), scale.max(other_scale))
        }
    })
}

/// Whether `CAST` takes these types.
pub(crate) fn is_castable(from: &Type, to: &Type) -> bool {
    match (from, to) {
        (Type::Null, _) | (_, Type::String) => true,
        (Type::String, _) => !to.is_nested(),
        (Type::Timestamp, Type::Date | Type::Time) | (Type::Date, Type::Timestamp) => true,
        (Type::Array(a), Type::Array(b)) => is_castable(a, b),
        (Type::Map(a, b), Type::Map(c, d)) => is_castable(a, c) && is_castable(b, d),
        (Type::Struct(a), Type::Struct(b)) => {
            b.iter().all(|(name, to)| position(a, name).is_none_or(|at| is_castable(&a[at].1, to)))
        }
        _ => from == to || from.is_number() && to.is_number(),
    }
}

/// Converts a value of one type to another. Fields of structs are matched by name, and integers are made by truncation.
///
/// # Errors
/// The value has no counterpart.
pub fn cast(value: Value, from: &Type, to: &Type) -> Result<Value> {
    match (value, from, to) {
        (value, ..) if from == to || value::is_null(&value) => Ok(value),
        (value, _, Type::String) => Ok(Value::String(Text(&value, from).to_string())),
        (Value::String(text), ..) => parse(&text, to),
        (Value::Array(parts), Type::Array(from), Type::Array(to)) => {
            parts.into_iter().map(|part| cast(part, from, to)).collect::<Result<_>>().map(Value::Array)
        }
        (Value::Map(entries), Type::Map(from_keys, from), Type::Map(to_keys, to)) => {
            let entry = |(key, value)| Ok((cast(key, from_keys, to_keys)?, cast(value, from, to)?));
            entries.into_iter().map(entry).collect::<Result<_>>().map(value::map)
        }
        (Value::Struct(parts), Type::Struct(from), Type::Struct(to)) => {
            let field = |(name, to): &(String, Type)| {
                let found = position(from, name).and_then(|at| Some((parts.get(at)?, &from[at].1)));
                found.map_or(Ok(Value::Null), |(value, from)| cast(value.clone(), from, to))
            };
            to.iter().map(field).collect::<Result<_>>().map(Value::Struct)
        }
        (value, ..) => convert(&value, to)?.ok_or_else(|| Error::new(format_args!("cannot convert {from} to {to}"))),
    }
}

/// The field of this name, or else of this name in another case.
#[inline]
pub(crate) fn position(fields: &[(String, Type)], name: &str) -> Option<usize> {
    let uppercase = (!name.is_ascii()).then(|| name.to_uppercase());
    let mut alike = None;
    for (at, (other, _)) in fields.iter().enumerate() {
        let is_alike = match &uppercase {
            Some(uppercase) => other.to_uppercase() == *uppercase,
            None => other.eq_ignore_ascii_case(name),
        };
        if is_alike && is_same_name(other, name) {
            return Some(at);
        }
        alike = alike.or(is_alike.then_some(at));
    }
    alike
}

/// Like `==`, without a call of `memcmp` for the usual names, which differ in the case of their first letter.
#[inline]
pub(crate) fn is_same_name(one: &str, other: &str) -> bool {
    one.as_bytes().first() == other.as_bytes().first() && one == other
}

/// Converts between numeric, date and time types. `None` if there is no such conversion.
fn convert(value: &Value, to: &Type) -> Result<Option<Value>> {
    let whole = match (value, to) {
        (Value::Float64(_) | Value::Decimal(_), Type::Decimal(..)) => {
            return decimal::parse(&Text(value, to).to_string(), to).map(Some);
        }
        (Value::Int32(_) | Value::Int64(_), Type::Decimal(..)) => {
            return decimal::fit(decimal::parts(value)?, to).map(Some);
        }
        (Value::Decimal(number), Type::Double) => return parse(&number.to_string(), to).map(Some),
        (Value::Date(_) | Value::Timestamp(_), Type::Date | Type::Time | Type::Timestamp) => {
            return time::milliseconds(value).map(|ms| time::at(ms, to)).transpose();
        }
        (Value::Float64(number), _) => {
            Some(*number as i128).filter(|_| number.is_finite()).ok_or_else(decimal::overflow)?
        }
        (Value::Decimal(_), _) => {
            let (unscaled, scale) = decimal::parts(value)?;
            10_i128.checked_pow(scale.unsigned_abs()).map_or(0, |factor| unscaled / factor)
        }
        (other, _) if let Some(number) = value::integer(other) => number.into(),
        _ => return Ok(None),
    };
    from_integer(whole, to)
}

fn from_integer(number: i128, to: &Type) -> Result<Option<Value>> {
    let out_of_range = |_| Error::new(format_args!("{number} does not fit {to}"));
    Ok(Some(match to {
        Type::Int => Value::Int32(number.try_into().map_err(out_of_range)?),
        Type::BigInt => Value::Int64(number.try_into().map_err(out_of_range)?),
        Type::Double => Value::Float64(number as f64),
        Type::Date => Value::Date(number.try_into().map_err(out_of_range)?),
        Type::Time if (0..time::DAY_MS.into()).contains(&number) => Value::Time(number as i32),
        Type::Timestamp => Value::Timestamp(number.try_into().map_err(out_of_range)?),
        _ => return Ok(None),
    }))
}

/// Parses the text of a scalar: any value but an array, a map or a struct.
pub(crate) fn parse(text: &str, to: &Type) -> Result<Value> {
    let trimmed = text.trim();
    let parsed = match to {
        Type::String => Some(Value::String(text.to_owned())),
        Type::Boolean => match trimmed.to_ascii_lowercase().as_str() {
            "true" | "t" | "yes" | "y" => Some(Value::Boolean(true)),
            "false" | "f" | "no" | "n" => Some(Value::Boolean(false)),
            _ => None,
        },
        Type::Int => trimmed.parse().ok().map(Value::Int32),
        Type::BigInt => trimmed.parse().ok().map(Value::Int64),
        Type::Double => trimmed.parse().ok().map(Value::Float64),
        Type::Decimal(..) => decimal::parse(trimmed, to).ok(),
        Type::Bytes => BASE64.decode(trimmed).ok().map(|bytes| Value::Bytes(bytes.into())),
        Type::Date | Type::Time | Type::Timestamp => time::parse_iso(trimmed, to),
        Type::Null | Type::Array(_) | Type::Map(..) | Type::Struct(_) | Type::Named(_) => None,
    };
    parsed.ok_or_else(|| Error::new(format_args!("'{text:.60}' is not a value of {to}")))
}

/// Like [`cast`], for a value that is read: a number must not lose digits.
///
/// # Errors
/// The value has no counterpart, or would be rounded.
pub fn cast_exactly(value: Value, from: &Type, to: &Type) -> Result<Value> {
    match &value {
        // Its own scale and digits may be others than those of its type.
        Value::Decimal(number) => parse_number(&number.to_string(), to),
        Value::Float64(number) if decimal::digits(to).is_some() => parse_number(&number.to_string(), to),
        Value::String(text) if *to != Type::String => parse_exactly(text, to),
        _ => cast(value, from, to),
    }
}

/// Like [`parse`], and a decimal must not lose digits.
pub(crate) fn parse_exactly(text: &str, to: &Type) -> Result<Value> {
    let value = parse(text, to)?;
    let Value::Decimal(number) = &value else { return Ok(value) };

    let places = text.split_once('.').map_or(0, |(_, fraction)| fraction.len());
    let has_all_places = places <= number.scale() as usize && !text.contains(['e', 'E']);
    if has_all_places || is_same_number(text.trim(), &number.to_string()) { Ok(value) } else { Err(inexact(text, to)) }
}

/// Reads a JSON number, which must not lose digits. It counts days or milliseconds for a date or a time.
pub(crate) fn parse_number(text: &str, to: &Type) -> Result<Value> {
    let converted = match to {
        Type::Date | Type::Time | Type::Timestamp => {
            text.parse().ok().map(|number| from_integer(number, to)).transpose()?.flatten()
        }
        Type::Int | Type::BigInt if text.contains(['.', 'e', 'E']) => {
            let whole = parse_exactly(text, &Type::Decimal(DECIMAL_DIGITS_MAX, 0)).map_err(|_| inexact(text, to))?;
            from_integer(decimal::parts(&whole)?.0, to)?
        }
        _ => return parse_exactly(text, to),
    };
    converted.ok_or_else(|| Error::new(format_args!("{text:.60} is not a value of {to}")))
}

/// Whether two numbers differ at most by the error of computing with doubles, as 0.30000000000000004 and 0.3 do.
fn is_same_number(written: &str, rounded: &str) -> bool {
    let significant = |text: &str| {
        let mantissa = text.split(['e', 'E']).next().unwrap_or_default();
        mantissa.replace(['+', '-', '.'], "").trim_matches('0').to_owned()
    };
    let kept = significant(rounded);
    let Some((exact, rounded)) = written.parse::<f64>().ok().zip(rounded.parse::<f64>().ok()) else { return false };

    let is_near = (exact - rounded).abs() <= DOUBLE_ERROR_MAX * exact.abs();
    is_near
        && (kept == significant(written)
            || kept.len() <= RELIABLE_DIGITS && rounded.abs().log10() < RELIABLE_DIGITS as f64)
}

fn inexact(text: &str, to: &Type) -> Error {
    Error::new(format_args!("{text:.60} does not fit {to} without rounding"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_integer_with_a_point_or_an_exponent_keeps_all_its_digits() {
        for (text, expected) in [
            ("1234567890123456789.00", Some(1_234_567_890_123_456_789)),
            ("9.007199254740993E+15", Some(9_007_199_254_740_993)),
            ("-9223372036854775808.0", Some(i64::MIN)),
            ("-9223372036854775808.1", None),
            ("-9223372036854775809.0", None),
            ("12e3", Some(12_000)),
            ("199e-2", None),
            ("1998.9999999999998", Some(1999)),
            ("-0.0", Some(0)),
            ("1e-99999999999999999999", None),
            ("1e99999999999999999999", None),
        ] {
            assert_eq!(parse_number(text, &Type::BigInt).ok(), expected.map(Value::Int64), "{text}");
        }
    }
}
