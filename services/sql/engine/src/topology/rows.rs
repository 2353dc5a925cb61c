//! Rows and internal keys, and their bytes in stores and internal topics.

use highwater_serdes::{Data, SerdeError};
use highwater_sql_expr::Value;
use highwater_sql_expr::value::{self, is_null};
use highwater_sql_syntax::Type;

use crate::codec::{is_native, read_native, write_native};

pub(crate) type Key = Option<Vec<u8>>;

#[derive(Clone, Default)]
pub(crate) struct Row(pub Vec<Value>);

impl Data for Row {
    fn encode(&self, out: &mut Vec<u8>) -> Result<(), SerdeError> {
        self.0.iter().for_each(|it| value::encode(it, out));
        Ok(())
    }

    fn decode(bytes: &[u8]) -> Result<Self, SerdeError> {
        value::decode_all(bytes).map(Self).map_err(SerdeError::new)
    }
}

/// It is null if all parts are, and without `keeps_nulls` if any is.
pub(crate) fn key_of(parts: &[Value], keeps_nulls: bool) -> Key {
    let mut bytes = Vec::new();
    match parts {
        _ if parts.iter().all(is_null) || !keeps_nulls && parts.iter().any(is_null) => return None,
        [single @ (Value::Int32(_) | Value::Int64(_) | Value::Float64(_) | Value::String(_) | Value::Bytes(_))] => {
            write_native(single, &mut bytes);
        }
        _ => parts.iter().for_each(|part| value::encode_key(part, &mut bytes)),
    }
    Some(bytes)
}

pub(crate) fn parts_of(key: &Key, types: &[Type]) -> Vec<Value> {
    let parts = key.as_ref().and_then(|bytes| match types {
        [single] if is_native(single) => read_native(bytes, single).ok().map(|it| vec![it]),
        _ => value::decode_all(bytes).ok(),
    });
    parts.filter(|parts| parts.len() == types.len()).unwrap_or_else(|| vec![Value::Null; types.len()])
}

/// The `kept` columns of a row with the first element of each array, then with the second, and so on.
pub(crate) fn explode(arrays: Vec<Value>, row: &[Value], kept: &[usize]) -> impl Iterator<Item = Vec<Value>> + use<> {
    let row: Vec<_> = kept.iter().filter_map(|at| row.get(*at).cloned()).collect();
    let elements = |array| if let Value::Array(parts) = array { parts.into_iter() } else { Default::default() };
    let mut arrays: Vec<_> = arrays.into_iter().map(elements).collect();
    let count = arrays.iter().map(ExactSizeIterator::len).max().unwrap_or(0);
    (0..count)
        .map(move |_| row.iter().cloned().chain(arrays.iter_mut().map(|it| it.next().unwrap_or(Value::Null))).collect())
}
