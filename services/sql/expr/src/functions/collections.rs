//! Arrays, maps and lambdas.
//!
//! A `strict` function returns NULL if any argument is NULL, a `Lenient` one is called with NULL too, and a `Lazy` one
//! evaluates its own arguments.

use std::cmp::Ordering;
use std::collections::BTreeSet;

use highwater_sql_syntax::{Result, Type, fail};

use super::Body::{Lazy, Lenient};
use super::{Function, count, function, optional, strict, string};
use crate::compile::{Args, Frame, check_size};
use crate::value::{self, Text, compare, is_null};
use crate::{Compiled, Value};

const TWO_ARRAYS: &str = "ARRAY<T>, ARRAY<T> -> ARRAY<T>";

pub(super) const TABLE: &[Function] = &[
    strict("ARRAY_LENGTH", "ARRAY<T> -> INT", "The number of elements.", |a| count(a.array(0).len())),
    function(
        "ARRAY_CONTAINS",
        "ARRAY<T>, T -> BOOLEAN",
        "Whether it has an element.",
        Lenient(|a| Ok(Value::Boolean(a.array(0).iter().any(|element| compare(element, a.get(1)).is_eq())))),
    ),
    strict(
        "ARRAY_SORT",
        "ARRAY<T>, STRING? -> ARRAY<T>",
        "Sorted `'ASC'` (the default) or `'DESC'`, with NULL last.",
        sort,
    ),
    strict(
        "ARRAY_JOIN",
        "ARRAY<T>, STRING? -> STRING",
        "The elements' texts with a delimiter, by default a comma.",
        join,
    ),
    strict("ARRAY_MAX", "ARRAY<T> -> T", "The greatest element.", |a| Ok(extreme(a.array(0), Ordering::Greater))),
    strict("ARRAY_MIN", "ARRAY<T> -> T", "The least element.", |a| Ok(extreme(a.array(0), Ordering::Less))),
    function(
        "ARRAY_CONCAT",
        TWO_ARRAYS,
        "The elements of both.",
        Lenient(|a| of_either(a, Value::Array([a.array(0), a.array(1)].concat()))),
    ),
    strict("ARRAY_DISTINCT", "ARRAY<T> -> ARRAY<T>", "Each element once.", |a| distinct(a.array(0))),
    strict("ARRAY_UNION", TWO_ARRAYS, "The distinct elements of either.", |a| {
        distinct(a.array(0).iter().chain(a.array(1)))
    }),
    strict("ARRAY_INTERSECT", TWO_ARRAYS, "The distinct elements of both.", |a| compared(a, true)),
    strict("ARRAY_EXCEPT", TWO_ARRAYS, "The distinct elements of only the first.", |a| compared(a, false)),
    function("ARRAY_REMOVE", "ARRAY<T>, T -> ARRAY<T>", "Without the elements that equal a value.", Lenient(remove)),
    strict("SLICE", "ARRAY<T>, INT, INT -> ARRAY<T>", "The elements from one position to another, with both.", |a| {
        let range = usize::try_from(a.long(1) - 1).ok().zip(usize::try_from(a.long(2)).ok());
        Ok(range
            .and_then(|(start, end)| a.array(0).get(start..end))
            .map_or(Value::Null, |slice| Value::Array(slice.to_vec())))
    }),
    strict(
        "GENERATE_SERIES",
        "INT, INT, INT? -> ARRAY<INT> | BIGINT, BIGINT, INT? -> ARRAY<BIGINT>",
        "The numbers from the first to the second, in steps of the third.",
        series,
    ),
    function(
        "ELT",
        "INT, STRING... -> STRING",
        "The nth of the strings.",
        Lenient(|a| {
            Ok(usize::try_from(a.long(0))
                .ok()
                .filter(|position| *position > 0)
                .map_or(Value::Null, |position| a.get(position).clone()))
        }),
    ),
    function(
        "FIELD",
        "STRING, STRING... -> INT",
        "The position of the first among the others, or 0.",
        Lenient(|a| count(a.from(1).position(|arg| !is_null(arg) && arg == a.get(0)).map_or(0, |at| at + 1))),
    ),
    strict("AS_MAP", "ARRAY<K>, ARRAY<V> -> MAP<K, V>", "A map of keys and values.", |a| {
        Ok(value::map(
            a.array(0).iter().cloned().zip(a.array(1).iter().cloned()).filter(|(key, _)| !is_null(key)).collect(),
        ))
    }),
    strict("ENTRIES", "MAP<K, V>, BOOLEAN? -> ARRAY<STRUCT<K K, V V>>", "The entries, sorted by key.", |a| {
        of_entries(a, |(key, value)| Value::Struct(vec![key.clone(), value.clone()]))
    }),
    strict("MAP_KEYS", "MAP<K, V> -> ARRAY<K>", "The keys, sorted.", |a| of_entries(a, |(key, _)| key.clone())),
    strict("MAP_VALUES", "MAP<K, V> -> ARRAY<V>", "The values, by their keys.", |a| {
        of_entries(a, |(_, value)| value.clone())
    }),
    function(
        "MAP_UNION",
        "MAP<K, V>, MAP<K, V> -> MAP<K, V>",
        "The entries of both. The second takes precedence.",
        Lenient(|a| of_either(a, value::map([a.entries(0), a.entries(1)].concat()))),
    ),
    function(
        "TRANSFORM",
        "ARRAY<T>, FN<T, U> -> ARRAY<U> | MAP<K, V>, FN<K, V, T>, FN<K, V, U> -> MAP<T, U>",
        "Replaces each element, or each key and value.",
        Lazy(transform),
    ),
    function(
        "FILTER",
        "ARRAY<T>, FN<T, BOOLEAN> -> ARRAY<T> | MAP<K, V>, FN<K, V, BOOLEAN> -> MAP<K, V>",
        "The elements or entries that pass a test.",
        Lazy(filter),
    ),
    function(
        "REDUCE",
        "ARRAY<T>, S, FN<S, T, S> -> S | MAP<K, V>, S, FN<S, K, V, S> -> S",
        "Folds the elements or entries into an initial state.",
        Lazy(reduce),
    ),
    strict(
        "EXPLODE",
        "ARRAY<T> -> T",
        "A row for each element. Several in one `SELECT` go in step, filled with NULL.",
        |a| Ok(a.get(0).clone()),
    ),
    strict("CUBE_EXPLODE", "ARRAY<T> -> ARRAY<T>", "A row for each way to replace elements with NULL.", cube),
];

pub(super) fn extreme<'a>(values: impl IntoIterator<Item = &'a Value>, wanted: Ordering) -> Value {
    let best =
        values.into_iter().filter(|value| !is_null(value)).reduce(|a, b| if compare(b, a) == wanted { b } else { a });
    best.cloned().unwrap_or(Value::Null)
}

/// The result, unless both arguments are NULL.
fn of_either(args: &Args<'_>, result: Value) -> Result<Value> {
    Ok(if args.from(0).all(is_null) { Value::Null } else { result })
}

fn of_entries(args: &Args<'_>, map: fn(&(Value, Value)) -> Value) -> Result<Value> {
    Ok(Value::Array(args.entries(0).iter().map(map).collect()))
}

/// Bytes that are equal for equal values, for use as the key of a set.
fn identity(value: &Value) -> Vec<u8> {
    let mut bytes = Vec::new();
    value::encode_key(value, &mut bytes);
    bytes
}

fn distinct<'a>(values: impl IntoIterator<Item = &'a Value>) -> Result<Value> {
    let mut seen = BTreeSet::new();
    Ok(Value::Array(values.into_iter().filter(|value| seen.insert(identity(value))).cloned().collect()))
}

fn compared(args: &Args<'_>, is_in_second: bool) -> Result<Value> {
    let second: BTreeSet<_> = args.array(1).iter().map(identity).collect();
    distinct(args.array(0).iter().filter(|element| second.contains(&identity(element)) == is_in_second))
}

fn remove(args: &Args<'_>) -> Result<Value> {
    let Value::Array(parts) = args.get(0) else { return Ok(Value::Null) };
    Ok(Value::Array(parts.iter().filter(|part| compare(part, args.get(1)).is_ne()).cloned().collect()))
}

fn sort(args: &Args<'_>) -> Result<Value> {
    let mut parts = args.array(0).to_vec();
    parts.sort_by(compare);
    let present = parts.partition_point(|part| !is_null(part));
    match args.text(1).to_ascii_uppercase().as_str() {
        "" | "ASC" | "ASCENDING" => {}
        "DESC" | "DESCENDING" => parts[..present].reverse(),
        _ => fail!("the order must be ASC or DESC"),
    }
    Ok(Value::Array(parts))
}

fn join(args: &Args<'_>) -> Result<Value> {
    let Type::Array(ty) = &args.about.arg_types[0] else { return optional(None::<String>) };
    check_size(args.array(0).len() * args.text(1).len())?;
    let texts: Vec<_> = args.array(0).iter().map(|element| Text(element, ty).to_string()).collect();
    string(texts.join(if args.has(1) { args.text(1) } else { "," }))
}

fn series(args: &Args<'_>) -> Result<Value> {
    let first = i128::from(args.long(0));
    let last = i128::from(args.long(1));
    let step = i128::from(args.long_or(2, if last < first { -1 } else { 1 }));
    if step == 0 || (last - first) * step < 0 {
        fail!("the step does not lead from the start to the end");
    }
    let steps = (last - first) / step;
    check_size(usize::try_from(steps).unwrap_or(usize::MAX).saturating_mul(size_of::<Value>()))?;
    let number = |number| {
        if matches!(args.get(0), Value::Int32(_)) { Value::Int32(number as i32) } else { Value::Int64(number as i64) }
    };
    Ok(Value::Array((0..=steps).map(|index| number(first + index * step)).collect()))
}

/// The rows of `CUBE_EXPLODE` as one array: every way to replace elements with NULL, starting with all of them.
fn cube(args: &Args<'_>) -> Result<Value> {
    let mut rows = vec![Vec::new()];
    let weight = value::weight(args.get(0));
    for part in args.array(0) {
        check_size(rows.len() * 2 * weight)?;
        let choices = if is_null(part) { &[part][..] } else { &[&Value::Null, part] };
        rows = rows
            .iter()
            .flat_map(|row| choices.iter().map(|choice| [&row[..], &[(*choice).clone()]].concat()))
            .collect();
    }
    Ok(Value::Array(rows.into_iter().map(Value::Array).collect()))
}

fn transform(args: &[Compiled], frame: Frame<'_>) -> Result<Value> {
    match &*args[0].value(frame)? {
        Value::Array(parts) => {
            parts.iter().map(|part| args[1].applied(frame, &[part])).collect::<Result<_>>().map(Value::Array)
        }
        Value::Map(entries) => {
            let entry = |(key, value): &(_, _)| {
                Ok((args[1].applied(frame, &[key, value])?, args[2].applied(frame, &[key, value])?))
            };
            entries
                .iter()
                .map(entry)
                .filter(|entry| !matches!(entry, Ok((Value::Null, _))))
                .collect::<Result<_>>()
                .map(value::map)
        }
        _ => Ok(Value::Null),
    }
}

fn filter(args: &[Compiled], frame: Frame<'_>) -> Result<Value> {
    let mut collection = args[0].owned(frame)?;
    let mut failure = None;
    // `retain` cannot stop early, so the elements after a failure are dropped without being evaluated.
    let mut keep = |parameters: &[&Value]| {
        if failure.is_some() {
            return false;
        }
        match args[1].applied(frame, parameters) {
            Ok(verdict) => verdict == Value::Boolean(true),
            Err(error) => {
                failure = Some(error);
                false
            }
        }
    };
    match &mut collection {
        Value::Array(parts) => parts.retain(|part| keep(&[part])),
        Value::Map(entries) => entries.retain(|(key, value)| keep(&[key, value])),
        _ => {}
    }
    failure.map_or(Ok(collection), Err)
}

fn reduce(args: &[Compiled], frame: Frame<'_>) -> Result<Value> {
    let initial = args[1].owned(frame)?;
    match &*args[0].value(frame)? {
        _ if is_null(&initial) => Ok(initial),
        Value::Array(parts) => parts.iter().try_fold(initial, |state, part| args[2].applied(frame, &[&state, part])),
        Value::Map(entries) => {
            entries.iter().try_fold(initial, |state, (key, value)| args[2].applied(frame, &[&state, key, value]))
        }
        _ => Ok(initial),
    }
}
