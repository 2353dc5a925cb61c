//! Rows and internal keys, and their bytes in stores and internal topics.
//!
//! An internal key is Java's bytes for a single number, string or bytes, so that a topic in the format KAFKA needs no
//! repartition. Any other is the stored form of its parts. A table's row whose parts are all NULL has [`NULL_KEY`].

use highwater_serdes::{Data, SerdeError};
use highwater_sql_expr::Value;
use highwater_sql_expr::value::{self, is_null};
use highwater_sql_syntax::Type;
use serde::{Deserialize, Serialize};

use crate::codec::{NULL_KEY, is_native, read_native, write_native};

pub(crate) type Key = Option<Vec<u8>>;

#[derive(Clone, Default)]
pub(crate) struct Row(pub Vec<Value>);

/// How a query encodes the doubles in its keys. A query keeps its encoding, since its stores have the keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum KeyEncoding {
    /// A lone NaN and the doubles inside arrays, maps and structs keep their bits. For plans that name no encoding.
    #[default]
    Bitwise,
    /// Equal keys have equal bytes.
    Canonical,
}

impl Row {
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        self.encode(&mut bytes).expect("every row has an encoding");
        bytes
    }
}

impl Data for Row {
    fn encode(&self, out: &mut Vec<u8>) -> Result<(), SerdeError> {
        for column in &self.0 {
            value::encode(column, out);
        }
        Ok(())
    }

    fn decode(bytes: &[u8]) -> Result<Self, SerdeError> {
        value::decode_all(bytes).map(Self).map_err(SerdeError::new)
    }
}

impl KeyEncoding {
    /// The key is null if all parts are, and without `keeps_nulls` if any is.
    pub fn key_of(self, parts: &[Value], keeps_nulls: bool) -> Key {
        if parts.iter().all(is_null) || !keeps_nulls && parts.iter().any(is_null) {
            return None;
        }

        let mut bytes = Vec::with_capacity(16 * parts.len());
        match parts {
            [Value::Float64(number)] => {
                // Adding zero turns -0.0 into 0.0.
                let number = if number.is_nan() && self == Self::Canonical { f64::NAN } else { number + 0.0 };
                write_native(&Value::Float64(number), &mut bytes);
            }
            // Bytes can be anything, so those that could be taken for NULL get a further one.
            [Value::Bytes(single)] if single.starts_with(NULL_KEY) => bytes = [&single[..], &[0]].concat(),
            [single @ (Value::Int32(_) | Value::Int64(_) | Value::String(_) | Value::Bytes(_))] => {
                write_native(single, &mut bytes);
            }
            _ => {
                for part in parts {
                    if self == Self::Canonical || matches!(part, Value::Float64(_)) {
                        value::encode_key(part, &mut bytes);
                    } else {
                        value::encode(part, &mut bytes);
                    }
                }
            }
        }
        Some(bytes)
    }

    /// The key of a group or of a table's row, in which NULL is a value like any other.
    pub fn row_key_of(self, parts: &[Value]) -> Key {
        self.key_of(parts, true).or_else(|| Some(NULL_KEY.to_vec()))
    }
}

/// The parts of a key of these types. Those of a null key are NULL.
pub(crate) fn parts_of(key: &Key, types: &[Type]) -> Vec<Value> {
    let parts = key.as_ref().and_then(|bytes| match types {
        _ if bytes == NULL_KEY => None,
        [Type::Bytes] if bytes.starts_with(NULL_KEY) => {
            Some(vec![Value::Bytes(bytes[..bytes.len() - 1].to_vec().into())])
        }
        [single] if is_native(single) => read_native(bytes, single).ok().map(|part| vec![part]),
        _ => value::decode_all(bytes).ok(),
    });
    parts.filter(|parts| parts.len() == types.len()).unwrap_or_else(|| vec![Value::Null; types.len()])
}

/// Whether a part of a key with `width` parts is NULL.
pub(crate) fn has_null_part(key: &Key, width: usize) -> bool {
    let Some(bytes) = key else { return true };
    bytes == NULL_KEY || width > 1 && value::decode_all(bytes).is_ok_and(|parts| parts.iter().any(is_null))
}

/// The rows of `EXPLODE`: the `kept` columns with the first element of each array, then with the second, and so on.
/// Shorter arrays are padded with NULL.
pub(crate) fn explode(arrays: Vec<Value>, row: &[Value], kept: &[usize]) -> impl Iterator<Item = Vec<Value>> + use<> {
    let kept: Vec<_> = kept.iter().filter_map(|at| row.get(*at).cloned()).collect();
    let elements = |array| if let Value::Array(parts) = array { parts.into_iter() } else { Default::default() };
    let mut arrays: Vec<_> = arrays.into_iter().map(elements).collect();

    let longest = arrays.iter().map(ExactSizeIterator::len).max().unwrap_or(0);
    (0..longest).map(move |_| {
        let elements = arrays.iter_mut().map(|array| array.next().unwrap_or(Value::Null));
        kept.iter().cloned().chain(elements).collect()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nested(number: f64) -> Value {
        Value::Struct(vec![Value::Map(vec![(Value::Int32(1), Value::Array(vec![Value::Float64(number)]))])])
    }

    #[test]
    fn equal_keys_have_equal_bytes() {
        let map = |keys: [i32; 2]| Value::Map(keys.map(|key| (Value::Int32(key), Value::Null)).into());
        let pairs = [
            (map([1, 2]), map([2, 1])),
            (Value::Float64(0.0), Value::Float64(-0.0)),
            (Value::Float64(f64::NAN), Value::Float64(-f64::NAN)),
            (nested(0.0), nested(-0.0)),
            (nested(f64::NAN), nested(-f64::NAN)),
        ];
        for (one, other) in pairs {
            assert_eq!(KeyEncoding::Canonical.key_of(&[one], true), KeyEncoding::Canonical.key_of(&[other], true));
        }
    }

    #[test]
    fn no_bytes_are_taken_for_null() {
        let bytes = |suffix: &[u8]| Value::Bytes([NULL_KEY, suffix].concat().into());
        for part in [Value::Null, bytes(b""), bytes(b"\0")] {
            let key = KeyEncoding::Canonical.row_key_of(std::slice::from_ref(&part));
            assert_eq!(parts_of(&key, &[Type::Bytes]), [part]);
        }
    }

    #[test]
    fn a_plan_without_an_encoding_finds_its_stored_keys() {
        let key = KeyEncoding::default().key_of(&[nested(-0.0)], true);
        assert_eq!(key.unwrap(), b"\x0d\x02\x0e\x02\x03\x02\x0c\x02\x05\x80\x02");
    }

    #[test]
    fn a_row_keeps_every_bit_of_a_double() {
        for number in [-0.0, -f64::NAN, f64::INFINITY, f64::NEG_INFINITY, f64::MIN_POSITIVE] {
            let row = Row::decode(&Row(vec![Value::Float64(number)]).to_bytes()).unwrap();
            assert!(matches!(row.0[..], [Value::Float64(read)] if read.to_bits() == number.to_bits()));
        }
    }
}
