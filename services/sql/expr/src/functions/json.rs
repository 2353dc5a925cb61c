//! Functions on JSON in strings. A text that is not JSON gives NULL.

use std::collections::BTreeMap;

use highwater_sql_syntax::{Error, Result, Type};
use serde_json::value::RawValue;

use super::Body::Lenient;
use super::{Function, count, function, json_path, strict, string, strings};
use crate::Value;
use crate::compile::Args;
use crate::json::{self, Times, compact};
use crate::value::compare;

type Object<'a> = BTreeMap<String, &'a RawValue>;

pub(super) const TABLE: &[Function] = &[
    strict(
        "EXTRACTJSONFIELD",
        "STRING, STRING -> STRING",
        "The text at a path such as `'$.items[0].name'`. With `[*]`, a JSON array of all that the path selects.",
        json_path::extract,
    ),
    function(
        "IS_JSON_STRING",
        "STRING -> BOOLEAN",
        "Whether it is JSON.",
        Lenient(|a| Ok(Value::Boolean(serde_json::from_str::<&RawValue>(a.text(0)).is_ok()))),
    ),
    function(
        "TO_JSON_STRING",
        "ANY -> STRING",
        "A value as JSON.",
        Lenient(|a| string(json::to_string(a.get(0), &a.about.arg_types[0], Times::Text))),
    ),
    function("JSON_ARRAY_CONTAINS", "STRING, ANY -> BOOLEAN", "Whether an array has an element.", Lenient(contains)),
    strict("JSON_ARRAY_LENGTH", "STRING -> INT", "The length of an array.", |a| {
        items(a.text(0)).map_or(Ok(Value::Null), |items| count(items.len()))
    }),
    strict("JSON_ITEMS", "STRING -> ARRAY<STRING>", "The elements of an array, each as JSON.", |a| {
        items(a.text(0)).map_or(Ok(Value::Null), |items| strings(items.iter().map(|item| compact(item.get()))))
    }),
    strict("JSON_KEYS", "STRING -> ARRAY<STRING>", "The keys of an object, sorted.", |a| {
        object(a.text(0)).map_or(Ok(Value::Null), |object| strings(object.into_keys()))
    }),
    strict("JSON_RECORDS", "STRING -> MAP<STRING, STRING>", "The entries of an object, each value as JSON.", |a| {
        let entry =
            |(key, value): (_, &RawValue)| (Value::String(key), Value::String(compact(value.get()).into_owned()));
        Ok(object(a.text(0)).map_or(Value::Null, |object| Value::Map(object.into_iter().map(entry).collect())))
    }),
    strict("JSON_CONCAT", "STRING... -> STRING", "Merges objects. Anything else is joined into one array.", concat),
];

pub(super) fn items(text: &str) -> Option<Vec<&RawValue>> {
    serde_json::from_str(text).ok()
}

pub(super) fn object(text: &str) -> Option<Object<'_>> {
    serde_json::from_str(text).ok()
}

fn contains(args: &Args<'_>) -> Result<Value> {
    let ty = &args.about.arg_types[1];
    let read_as = if ty.is_number() { &Type::Double } else { ty };
    let wanted = crate::cast(args.get(1).clone(), ty, read_as)?;
    let is_equal = |item: &&RawValue| {
        // `json::read` converts between strings and numbers, but here `"1"` must not equal `1`.
        (item.get() == "null" || item.get().starts_with('"') == (*ty == Type::String))
            && json::read(item.get().as_bytes(), read_as).is_ok_and(|element| compare(&element, &wanted).is_eq())
    };
    Ok(Value::Boolean(items(args.text(0)).is_some_and(|items| items.iter().any(is_equal))))
}

fn concat(args: &Args<'_>) -> Result<Value> {
    let texts = (0..args.values.len()).map(|index| args.text(index));
    let elements = |text| items(text).or_else(|| serde_json::from_str(text).ok().map(|value| vec![value]));
    let joined = match texts.clone().map(object).collect::<Option<Vec<_>>>() {
        Some(objects) => serde_json::to_string(&objects.into_iter().flatten().collect::<Object<'_>>()),
        None if let Some(arrays) = texts.map(elements).collect::<Option<Vec<_>>>() => {
            serde_json::to_string(&arrays.concat())
        }
        None => return Ok(Value::Null),
    };
    string(compact(&joined.map_err(Error::new)?))
}
