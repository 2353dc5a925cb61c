//! The state of `MIN` or `MAX` over a table: a struct of a collection's id and the result.
//!
//! The collection has each distinct value with its count, under a key by which the result sorts first. It is searched
//! only when the result leaves, and from there on.

use highwater_serdes::Data as _;
use highwater_sql_expr::value::{integer, is_null};
use highwater_sql_expr::{Value, encode_sortable};
use highwater_streams_engine::{CollectionId, Elements, Error, ErrorKind, Result};

use super::Row;

/// Adds a value that is not NULL, or with a `sign` of -1 takes it out.
pub(super) fn update(
    state: &mut Value,
    value: &Value,
    sign: i64,
    is_max: bool,
    store: &mut dyn Elements,
) -> Result<()> {
    let id = match field(state, 0).and_then(integer) {
        Some(id) => CollectionId(id),
        None => store.create()?,
    };

    let key = key_of(value, is_max);
    let count = decode(store.get(id, &key)?)?.0 + sign;
    store.put(id, &key, (count > 0).then(|| Row(vec![Value::Int64(count), value.clone()]).to_bytes()))?;

    let mut extreme = result(state);
    if is_null(&extreme) || key <= key_of(&extreme, is_max) {
        extreme = if count > 0 { value.clone() } else { decode(store.first_from(id, &key)?)?.1 };
    }
    *state = Value::Struct(vec![Value::Int64(id.0), extreme]);
    Ok(())
}

pub(super) fn result(state: &Value) -> Value {
    field(state, 1).cloned().unwrap_or(Value::Null)
}

fn field(state: &Value, at: usize) -> Option<&Value> {
    if let Value::Struct(fields) = state { fields.get(at) } else { None }
}

fn key_of(value: &Value, is_max: bool) -> Vec<u8> {
    let mut key = Vec::new();
    encode_sortable(value, is_max, false, &mut key);
    key
}

/// The count and the value of an entry. Without one, they are 0 and NULL.
fn decode(entry: Option<Vec<u8>>) -> Result<(i64, Value)> {
    let Some(bytes) = entry else { return Ok((0, Value::Null)) };
    match &Row::decode(&bytes).unwrap_or_default().0[..] {
        [Value::Int64(count), value] => Ok((*count, value.clone())),
        _ => Err(Error::new(ErrorKind::State, "an element of an aggregate is malformed")),
    }
}
