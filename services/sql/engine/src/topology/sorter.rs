//! The partition and the position of a row under `OVER`, as bytes.

use highwater_sql_expr::{Value, encode_sortable, value};
use highwater_sql_syntax::Result;

use super::{Assembly, Evaluator, Key, Row};
use crate::plan::{SortKey, Step};

pub(super) struct Sorter {
    values: Evaluator,
    keys: Vec<SortKey>,
}

impl Assembly<'_> {
    pub(super) fn sorter(&self, step: &Step, keys: &[SortKey]) -> Result<Sorter> {
        let exprs: Vec<_> = keys.iter().map(|key| key.expr.clone()).collect();
        Ok(Sorter { values: self.evaluator(step, &exprs)?, keys: keys.to_vec() })
    }
}

impl Sorter {
    /// Bytes that sort as the rows do.
    pub fn position(&self, row: &Row) -> Vec<u8> {
        let mut bytes = Vec::new();
        for (value, key) in self.values.values(row).iter().zip(&self.keys) {
            encode_sortable(value, key.is_descending, key.has_nulls_first, &mut bytes);
        }
        bytes
    }

    /// Like [`position`](Self::position), and `ties` decide among equal rows.
    pub fn unique_position(&self, row: &Row, ties: &[Value]) -> Vec<u8> {
        let mut bytes = self.position(row);
        for value in ties {
            encode_sortable(value, false, false, &mut bytes);
        }
        bytes
    }
}

/// The key of a partition, as a struct. It is never null, since NULL is a partition like any other.
pub(super) fn partition_key(parts: Vec<Value>) -> Key {
    let mut bytes = Vec::new();
    value::encode_key(&Value::Struct(parts), &mut bytes);
    Some(bytes)
}

/// The reverse of [`partition_key`].
pub(super) fn partition_parts(key: &Key) -> Vec<Value> {
    let decoded = key.as_ref().and_then(|bytes| value::decode_all(bytes).ok()?.pop());
    if let Some(Value::Struct(parts)) = decoded { parts } else { Vec::new() }
}
