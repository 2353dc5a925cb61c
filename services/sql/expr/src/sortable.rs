//! Bytes that sort as their values do. They are part of the keys of stores, so they are a stored format.
//!
//! Invariant: no value's bytes are a prefix of those of another value of its type, so they can be concatenated.

use crate::Value;
use crate::value::{by_key, integer, is_null};

const NULL_FIRST: u8 = 0;
const PRESENT: u8 = 1;
const NULL_LAST: u8 = 2;
/// Ends a list, and sorts before each of its parts.
const END: u8 = 0;

/// Appends bytes that have the order of [`compare`](crate::value::compare), or its reverse.
pub fn encode_sortable(value: &Value, is_descending: bool, has_nulls_first: bool, out: &mut Vec<u8>) {
    if is_null(value) {
        return out.push(if has_nulls_first { NULL_FIRST } else { NULL_LAST });
    }

    out.push(PRESENT);
    let start = out.len();
    put_ascending(value, out);
    if is_descending {
        for byte in &mut out[start..] {
            *byte = !*byte;
        }
    }
}

fn put_ascending(value: &Value, out: &mut Vec<u8>) {
    match value {
        Value::Boolean(truth) => out.push((*truth).into()),
        Value::Float64(number) => {
            let bits = if number.is_nan() { i64::MAX } else { (number + 0.0).to_bits().cast_signed() };
            out.extend(if bits < 0 { !bits } else { bits ^ i64::MIN }.to_be_bytes());
        }
        Value::Decimal(number) => out.extend((number.unscaled().unwrap_or(i128::MIN) ^ i128::MIN).to_be_bytes()),
        Value::String(text) => put_escaped(text.as_bytes(), out),
        Value::Bytes(bytes) => put_escaped(bytes, out),
        Value::Array(parts) | Value::Struct(parts) => put_list(parts.iter().collect(), out),
        Value::Map(entries) => put_list(by_key(entries), out),
        other => out.extend((integer(other).unwrap_or(0) ^ i64::MIN).to_be_bytes()),
    }
}

/// Two zeros end the bytes, so 0xff follows each zero within them.
fn put_escaped(bytes: &[u8], out: &mut Vec<u8>) {
    for byte in bytes {
        out.push(*byte);
        if *byte == 0 {
            out.push(0xff);
        }
    }
    out.extend([0, 0]);
}

fn put_list(parts: Vec<&Value>, out: &mut Vec<u8>) {
    for part in parts {
        encode_sortable(part, false, false, out);
    }
    out.push(END);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::value::compare;

    fn bytes(value: &Value, is_descending: bool) -> Vec<u8> {
        let mut bytes = Vec::new();
        encode_sortable(value, is_descending, is_descending, &mut bytes);
        bytes
    }

    #[test]
    fn bytes_sort_as_their_values() {
        let one = Value::Int32(1);
        let types: [Vec<Value>; 5] = [
            [i64::MIN, -1, 0, 256, i64::MAX].map(Value::Int64).into(),
            [f64::NEG_INFINITY, -1.5, -0.0, 0.0, 2.0, f64::INFINITY, f64::NAN, -f64::NAN].map(Value::Float64).into(),
            ["", "\0", "a", "a\0", "a\0b", "ab", "é"].map(|text| Value::String(text.to_owned())).into(),
            ["-2.5", "0.0", "30.1"].map(|text| Value::Decimal(text.parse().unwrap())).into(),
            [vec![], vec![one.clone()], vec![one, Value::Null], vec![Value::Null]].map(Value::Array).into(),
        ];
        for mut values in types {
            values.push(Value::Null);
            for left in &values {
                for right in &values {
                    assert_eq!(bytes(left, false).cmp(&bytes(right, false)), compare(left, right));
                    assert_eq!(bytes(left, true).cmp(&bytes(right, true)), compare(right, left));
                }
            }
        }
    }

    #[test]
    fn the_stored_form_is_fixed() {
        let value = Value::Struct(vec![Value::Int32(1), Value::Null, Value::String("a\0".to_owned())]);
        assert_eq!(bytes(&value, false), b"\x01\x01\x80\0\0\0\0\0\0\x01\x02\x01a\0\xff\0\0\0");
    }
}
