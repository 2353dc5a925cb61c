//! The order, size, text and stored form of values.

use std::cmp::Ordering;
use std::fmt::{self, Write as _};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use highwater_sql_syntax::{DEPTH_MAX, Error, Result, Type};

use crate::{Value, decimal, time};

/// Prints a value as `CAST(value AS STRING)` does.
pub struct Text<'a>(pub &'a Value, pub &'a Type);

/// Whether it is NULL.
#[inline]
pub fn is_null(value: &Value) -> bool {
    matches!(value, Value::Null)
}

/// The total order of the values of one type. NULL is the greatest, and NaN the greatest number.
pub fn compare(one: &Value, other: &Value) -> Ordering {
    use Value as V;
    match (one, other) {
        (V::Int64(a), V::Int64(b)) | (V::Timestamp(a), V::Timestamp(b)) => a.cmp(b),
        (V::Int32(a), V::Int32(b)) | (V::Date(a), V::Date(b)) | (V::Time(a), V::Time(b)) => a.cmp(b),
        (V::String(a), V::String(b)) => a.cmp(b),
        (V::Float64(a), V::Float64(b)) => a.partial_cmp(b).unwrap_or_else(|| a.is_nan().cmp(&b.is_nan())),
        (V::Boolean(a), V::Boolean(b)) => a.cmp(b),
        (V::Bytes(a), V::Bytes(b)) => a.cmp(b),
        (V::Decimal(a), V::Decimal(b)) => a.unscaled().cmp(&b.unscaled()),
        (V::Array(a), V::Array(b)) | (V::Struct(a), V::Struct(b)) => compare_all(a.iter(), b.iter()),
        (V::Map(a), V::Map(b)) => compare_all(by_key(a).into_iter(), by_key(b).into_iter()),
        _ => is_null(one).cmp(&is_null(other)),
    }
}

fn compare_all<'a>(
    one: impl ExactSizeIterator<Item = &'a Value>,
    other: impl ExactSizeIterator<Item = &'a Value>,
) -> Ordering {
    let lengths = one.len().cmp(&other.len());
    one.zip(other).map(|(a, b)| compare(a, b)).find(|order| order.is_ne()).unwrap_or(lengths)
}

/// Keys and values in turn.
pub(crate) fn by_key(entries: &[(Value, Value)]) -> Vec<&Value> {
    let mut sorted: Vec<_> = entries.iter().map(|(key, value)| [key, value]).collect();
    sorted.sort_by(|a, b| compare(a[0], b[0]));
    sorted.into_flattened()
}

/// A map in the order of its keys. Of equal keys the last stays.
pub fn map(mut entries: Vec<(Value, Value)>) -> Value {
    entries.reverse();
    entries.sort_by(|a, b| compare(&a.0, &b.0));
    entries.dedup_by(|a, b| compare(&a.0, &b.0).is_eq());
    Value::Map(entries)
}

/// A value's approximate size in memory, in bytes.
pub fn weight(value: &Value) -> usize {
    size_of::<Value>()
        + match value {
            Value::String(text) => text.len(),
            Value::Bytes(bytes) => bytes.len(),
            Value::Array(parts) | Value::Struct(parts) => parts.iter().map(weight).sum(),
            Value::Map(entries) => entries.iter().map(|(key, value)| weight(key) + weight(value)).sum(),
            _ => 0,
        }
}

/// The number in an integer, a date or a time.
#[inline]
pub fn integer(value: &Value) -> Option<i64> {
    match value {
        Value::Int32(number) | Value::Date(number) | Value::Time(number) => Some((*number).into()),
        Value::Int64(number) | Value::Timestamp(number) => Some(*number),
        _ => None,
    }
}

/// Appends the form in which stores and internal topics have a value. Equal values of one type have equal bytes, apart
/// from the sign of zero. The tags are part of the stored format.
pub fn encode(value: &Value, out: &mut Vec<u8>) {
    match value {
        Value::Boolean(truth) => out.push(1 + u8::from(*truth)),
        Value::Int32(number) => put(3, (*number).into(), out),
        Value::Int64(number) => put(4, *number, out),
        // The low bytes of a round number are zero, so swapping them to the top shortens the varint.
        Value::Float64(number) => put(5, number.to_bits().swap_bytes().cast_signed(), out),
        Value::String(text) => put_bytes(6, text.as_bytes(), out),
        Value::Bytes(bytes) => put_bytes(7, bytes, out),
        Value::Decimal(number) => {
            put(8, number.scale().into(), out);
            put_bytes(7, &number.to_be_bytes(), out);
        }
        Value::Date(days) => put(9, (*days).into(), out),
        Value::Time(ms) => put(10, (*ms).into(), out),
        Value::Timestamp(ms) => put(11, *ms, out),
        Value::Array(parts) | Value::Struct(parts) => {
            put(if matches!(value, Value::Array(_)) { 12 } else { 13 }, parts.len() as i64, out);
            for part in parts {
                encode(part, out);
            }
        }
        Value::Map(entries) => {
            put(14, entries.len() as i64, out);
            for part in by_key(entries) {
                encode(part, out);
            }
        }
        _ => out.push(0),
    }
}

/// Like [`encode`], with one form for both zeros and for every NaN, at any depth.
pub fn encode_key(value: &Value, out: &mut Vec<u8>) {
    match value {
        Value::Float64(number) => encode(&Value::Float64(if number.is_nan() { f64::NAN } else { number + 0.0 }), out),
        Value::Array(parts) | Value::Struct(parts) => {
            put(if matches!(value, Value::Array(_)) { 12 } else { 13 }, parts.len() as i64, out);
            for part in parts {
                encode_key(part, out);
            }
        }
        Value::Map(entries) => {
            put(14, entries.len() as i64, out);
            for part in by_key(entries) {
                encode_key(part, out);
            }
        }
        other => encode(other, out),
    }
}

/// Reads all values that [`encode`] has appended.
///
/// # Errors
/// The bytes are something else.
pub fn decode_all(mut bytes: &[u8]) -> Result<Vec<Value>> {
    // Few rows have more columns. A value takes at least a byte.
    let mut values = Vec::with_capacity(bytes.len().min(6));
    while !bytes.is_empty() {
        values.push(take(&mut bytes, 0).ok_or_else(|| Error::new("it is not a row of a query"))?);
    }
    Ok(values)
}

/// Appends a tag, and a number as a zigzag varint.
#[inline]
fn put(tag: u8, number: i64, out: &mut Vec<u8>) {
    out.push(tag);
    let mut rest = ((number << 1) ^ (number >> 63)).cast_unsigned();
    while rest >= 0x80 {
        out.push(rest as u8 | 0x80);
        rest >>= 7;
    }
    out.push(rest as u8);
}

fn put_bytes(tag: u8, bytes: &[u8], out: &mut Vec<u8>) {
    put(tag, bytes.len() as i64, out);
    out.extend_from_slice(bytes);
}

/// Keeps the recursion out of [`take`], so that a row's own values are decoded in place.
#[inline(never)]
fn take_part(bytes: &mut &[u8], depth: usize) -> Option<Value> {
    take(bytes, depth)
}

#[inline(always)]
fn take(bytes: &mut &[u8], depth: usize) -> Option<Value> {
    let tag = *bytes.split_off_first().filter(|_| depth <= 2 * DEPTH_MAX)?;
    if tag < 3 {
        return Some(if tag == 0 { Value::Null } else { Value::Boolean(tag == 2) });
    }

    // A zigzag varint follows every other tag: the value, a length or a scale.
    let last_digit = bytes.iter().take(10).position(|byte| *byte < 0x80)?;
    let digits = bytes.split_off(..=last_digit)?;
    let zigzag = digits.iter().rev().fold(0, |number, byte| number << 7 | u64::from(byte & 0x7f));
    let number = (zigzag >> 1).cast_signed() ^ -(zigzag & 1).cast_signed();
    let small = i32::try_from(number).ok();
    let len = usize::try_from(number).ok().filter(|len| *len <= bytes.len());

    let mut part = || take_part(bytes, depth + 1);
    Some(match tag {
        3 => Value::Int32(small?),
        4 => Value::Int64(number),
        5 => Value::Float64(f64::from_bits(number.cast_unsigned().swap_bytes())),
        6 => Value::String(str::from_utf8(bytes.split_off(..len?)?).ok()?.to_owned()),
        7 => Value::Bytes(bytes.split_off(..len?)?.to_vec().into()),
        8 if let Value::Bytes(unscaled) = part()? => {
            Value::Decimal(decimal::Decimal::from_be_bytes(&unscaled, small?).ok()?)
        }
        9 => Value::Date(small?),
        10 => Value::Time(small?),
        11 => Value::Timestamp(number),
        12 => Value::Array((0..len?).map(|_| part()).collect::<Option<_>>()?),
        13 => Value::Struct((0..len?).map(|_| part()).collect::<Option<_>>()?),
        14 => Value::Map((0..len?).map(|_| part().zip(part())).collect::<Option<_>>()?),
        _ => return None,
    })
}

impl fmt::Display for Text<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut list = |open, close, parts: &mut dyn Iterator<Item = String>| {
            write!(f, "{open}{}{close}", parts.collect::<Vec<_>>().join(if open == "Struct{" { "," } else { ", " }))
        };
        match *self {
            Self(Value::Array(parts), Type::Array(ty)) => {
                list("[", "]", &mut parts.iter().map(|part| Text(part, ty).to_string()))
            }
            Self(Value::Map(entries), Type::Map(keys, values)) => list(
                "{",
                "}",
                &mut entries.iter().map(|(key, value)| format!("{}={}", Text(key, keys), Text(value, values))),
            ),
            Self(Value::Struct(parts), Type::Struct(fields)) => {
                let present = fields.iter().zip(parts).filter(|(_, value)| !is_null(value));
                list("Struct{", "}", &mut present.map(|((name, ty), value)| format!("{name}={}", Text(value, ty))))
            }
            Self(Value::Boolean(truth), _) => truth.fmt(f),
            Self(Value::Int32(number), _) => number.fmt(f),
            Self(Value::Int64(number), _) => number.fmt(f),
            Self(Value::Float64(number), _) => print_double(*number, f),
            Self(Value::Decimal(number), _) => number.fmt(f),
            Self(Value::String(text), _) => f.write_str(text),
            Self(Value::Bytes(bytes), _) => f.write_str(&BASE64.encode(bytes)),
            Self(value @ (Value::Date(_) | Value::Time(_) | Value::Timestamp(_)), _) => time::print(value, f),
            _ => f.write_str("null"),
        }
    }
}

/// As Java's `Double.toString`.
fn print_double(number: f64, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    if number.is_infinite() {
        return f.write_str(if number > 0.0 { "Infinity" } else { "-Infinity" });
    }
    if number == 0.0 || number.is_nan() || (1e-3..1e7).contains(&number.abs()) {
        return write!(f, "{number:?}");
    }
    let text = format!("{number:E}");
    for next in text.chars() {
        if next == 'E' && !text.contains('.') {
            f.write_str(".0E")?;
        } else {
            f.write_char(next)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_form_is_fixed_and_damage_is_an_error() {
        let map = Value::Map(vec![(Value::String("é".to_owned()), Value::Float64(2.0))]);
        let values = [
            Value::Struct(vec![Value::Null, Value::Boolean(true), Value::Int32(-1), Value::Int64(64), map]),
            Value::Array(vec![
                Value::Decimal("-1.5".parse().unwrap()),
                Value::Date(1),
                Value::Time(2),
                Value::Timestamp(3),
            ]),
        ];
        let mut bytes = Vec::new();
        for value in &values {
            encode(value, &mut bytes);
        }
        let expected = b"\r\n\0\x02\x03\x01\x04\x80\x01\x0e\x02\x06\x04\xc3\xa9\x05\x80\x01\x0c\x08\x08\x02\x07\x02\xf1\t\x02\n\x04\x0b\x06";
        assert_eq!((&bytes[..], decode_all(&bytes).unwrap()), (&expected[..], values.to_vec()));
        assert!((1..18).all(|len| decode_all(&bytes[..len]).is_err()));
        assert!(decode_all(&b"\x0c\x02".repeat(100_000)).is_err());
    }
}
