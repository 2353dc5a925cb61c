//! The normal form of `jsonb`, and the operators that only it has.
//!
//! In the normal form, keys are unique and sorted by length and then by bytes, numbers have no exponent, strings have
//! only the necessary escapes, and one space follows each comma and colon.

use std::collections::{BTreeMap, HashSet};

use datafusion::arrow::array::AsArray as _;

use super::json::{Json, Kind, check_depth, document, quote};
use super::row::Row;
use super::value::{Value, check_size};
use super::{DeclaredStructs, Definition, strict};
use crate::{Result, SqlState};

pub(super) const FUNCTIONS: &[Definition] = &[
    strict("_to_jsonb(text) jsonb", |row| Ok(normalize(row.text(0))?.into())),
    strict("_to_jsonb(json) jsonb", |row| Ok(normalize(row.text(0))?.into())),
    strict("_sort_key(jsonb) bytea", sort_key),
    strict("@>(jsonb, jsonb) bool", |row| contains(document(row, 0), document(row, 1), row.structs())),
    strict("<@(jsonb, jsonb) bool", |row| contains(document(row, 1), document(row, 0), row.structs())),
    strict("? jsonb_exists(jsonb, text) bool", has_key),
    strict("?|(jsonb, text[]) bool", |row| count_keys(row).map(|(found, _)| (found > 0).into())),
    strict("?&(jsonb, text[]) bool", |row| count_keys(row).map(|(_, missing)| (missing == 0).into())),
    strict("||(jsonb, jsonb) jsonb", concatenate),
    strict("-(jsonb, text) jsonb", |row| remove_keys(row, &[quoted_key(row)?].into())),
    strict("-(jsonb, text[]) jsonb", |row| remove_keys(row, &quoted_keys(row)?)),
    strict("-(jsonb, int4) jsonb", remove_element),
    strict("jsonb_pretty(jsonb) text", |row| Writer { indents: true, ..Writer::default() }.render(row)),
    strict("jsonb_strip_nulls(jsonb) jsonb", |row| Writer { strips_nulls: true, ..Writer::default() }.render(row)),
];

/// The memory for a key in a map, beside its text.
const ENTRY_BYTES: usize = 64;
/// The bytes that one test of containment may read. It can be quadratic, and cannot be cancelled.
const COMPARED_BYTES_MAX: usize = 256 << 20;

#[derive(Default)]
struct Writer {
    text: String,
    indents: bool,
    strips_nulls: bool,
}

impl Writer {
    fn render<'a>(mut self, row: &Row<'a>) -> Result<Value<'a>> {
        self.value(document(row, 0), 0)?;
        Ok(self.text.into())
    }

    fn value(&mut self, json: Json<'_>, depth: usize) -> Result<()> {
        check_depth(depth)?;
        match json.kind() {
            Kind::String if json.0.contains('\\') => self.push(&quote(&json.string()?)?),
            Kind::Null | Kind::Boolean | Kind::String => self.push(json.0),
            Kind::Number => self.push(&plain_number(json.0)?),
            Kind::Array => self.array(json, depth),
            Kind::Object => self.object(json, depth),
        }
    }

    fn array(&mut self, json: Json<'_>, depth: usize) -> Result<()> {
        self.push("[")?;
        for (index, element) in json.items().enumerate() {
            self.separate(index, depth + 1)?;
            self.value(element, depth + 1)?;
        }
        self.separate(0, depth)?;
        self.push("]")
    }

    fn object(&mut self, json: Json<'_>, depth: usize) -> Result<()> {
        let mut members = BTreeMap::new();
        for (key, value) in json.members() {
            check_size(members.len() * ENTRY_BYTES)?;
            let name = key.string()?;
            members.insert((name.len(), name), (key, value));
        }
        if self.strips_nulls {
            members.retain(|_, (_, value)| value.kind() != Kind::Null);
        }

        self.push("{")?;
        for (index, (key, value)) in members.into_values().enumerate() {
            self.separate(index, depth + 1)?;
            self.value(key, depth + 1)?;
            self.push(": ")?;
            self.value(value, depth + 1)?;
        }
        self.separate(0, depth)?;
        self.push("}")
    }

    /// Writes what precedes the item with this index.
    fn separate(&mut self, index: usize, depth: usize) -> Result<()> {
        let comma = if index > 0 { ", " } else { "" };
        if self.indents {
            return self.push(&format!("{}\n{}", comma.trim_end(), "    ".repeat(depth)));
        }
        self.push(comma)
    }

    fn push(&mut self, text: &str) -> Result<()> {
        check_size(self.text.len() + text.len())?;
        self.text.push_str(text);
        Ok(())
    }
}

/// Validates a text, and gives it the normal form of `jsonb`.
pub(crate) fn normalize(text: &str) -> Result<String> {
    let mut writer = Writer::default();
    writer.value(Json::parse(text)?, 0)?;
    Ok(writer.text)
}

fn plain_number(number: &str) -> Result<String> {
    let (mantissa, exponent) = number.split_once(['e', 'E']).unwrap_or((number, "0"));
    let too_large = |_| SqlState::NUMERIC_VALUE_OUT_OF_RANGE.error("the exponent of a JSON number is out of range");
    let exponent = isize::from(exponent.parse::<i16>().map_err(too_large)?);
    let (whole, fraction) = split_number(mantissa);

    let point = whole.len() as isize + exponent;
    let leading = "0".repeat((-point).max(0) as usize);
    let trailing = "0".repeat((exponent - fraction.len() as isize).max(0) as usize);
    let digits = [&leading, whole, fraction, &trailing].concat();
    let (whole, fraction) = digits.split_at(point.max(0) as usize);

    let sign = if number.starts_with('-') && digits.contains(|digit| digit != '0') { "-" } else { "" };
    let point = if fraction.is_empty() { "" } else { "." };
    Ok(format!("{sign}{:0>1}{point}{fraction}", whole.trim_start_matches('0')))
}

/// The digits before and after the point.
fn split_number(number: &str) -> (&str, &str) {
    let digits = number.trim_start_matches('-');
    digits.split_once('.').unwrap_or((digits, ""))
}

/// A scalar in a form that is the same for `1` and `1.0`.
fn significant(scalar: Json<'_>) -> &str {
    if scalar.kind() == Kind::Number && scalar.0.contains('.') {
        return scalar.0.trim_end_matches('0').trim_end_matches('.');
    }
    scalar.0
}

fn sort_key<'a>(row: &Row<'a>) -> Result<Value<'a>> {
    let mut key = Vec::new();
    // An empty array at the top sorts before everything else.
    if row.text(0) != "[]" {
        append_sort_key(&mut key, document(row, 0), 0)?;
    }
    Ok(Value::Bytes(key))
}

fn append_sort_key(key: &mut Vec<u8>, json: Json<'_>, depth: usize) -> Result<()> {
    check_depth(depth)?;
    check_size(key.len() + json.0.len())?;
    key.push(json.kind() as u8);
    match json.kind() {
        Kind::Null | Kind::Boolean => key.extend(json.0.bytes()),
        Kind::String => key.extend(json.string()?.bytes().chain([0])),
        Kind::Number => {
            let (whole, fraction) = split_number(significant(json));
            let length = (whole.len() as u32).to_be_bytes();
            let magnitude = [&[u8::MAX][..], &length, whole.as_bytes(), fraction.as_bytes(), &[0]].concat();
            key.extend(magnitude.into_iter().map(|byte| if json.0.starts_with('-') { !byte } else { byte }));
        }
        Kind::Array | Kind::Object => {
            key.extend((json.items().count() as u32).to_be_bytes());
            for item in json.items() {
                append_sort_key(key, item, depth + 1)?;
            }
        }
    }
    Ok(())
}

fn contains<'a>(outer: Json<'_>, inner: Json<'_>, structs: &DeclaredStructs) -> Result<Value<'a>> {
    // Only at the top does an array contain a bare scalar.
    if outer.kind() == Kind::Array && inner.is_scalar() {
        return Ok(any_contains(&mut outer.items(), inner, 0, &mut 0, structs)?.into());
    }
    Ok(contains_nested(outer, inner, 0, &mut 0, structs)?.into())
}

fn contains_nested(
    outer: Json<'_>,
    inner: Json<'_>,
    depth: usize,
    compared: &mut usize,
    structs: &DeclaredStructs,
) -> Result<bool> {
    check_depth(depth)?;
    charge(compared, inner)?;
    if outer.kind() != inner.kind() || inner.is_scalar() {
        return Ok(significant(outer) == significant(inner));
    }

    let mut wanted = inner.items();
    while let Some(item) = wanted.next() {
        charge(compared, outer)?;
        let is_found = if inner.kind() == Kind::Object
            && let Some(value) = wanted.next()
        {
            any_contains(&mut outer.member(&item.string()?, structs)?.into_iter(), value, depth, compared, structs)?
        } else {
            any_contains(&mut outer.items(), item, depth, compared, structs)?
        };
        if !is_found {
            return Ok(false);
        }
    }
    Ok(true)
}

fn any_contains(
    candidates: &mut dyn Iterator<Item = Json<'_>>,
    inner: Json<'_>,
    depth: usize,
    compared: &mut usize,
    structs: &DeclaredStructs,
) -> Result<bool> {
    for candidate in candidates {
        if contains_nested(candidate, inner, depth + 1, compared, structs)? {
            return Ok(true);
        }
    }
    Ok(false)
}

fn charge(compared: &mut usize, json: Json<'_>) -> Result<()> {
    *compared += json.0.len();
    if *compared > COMPARED_BYTES_MAX {
        return Err(SqlState::PROGRAM_LIMIT_EXCEEDED.error("the JSON documents are too large to test containment"));
    }
    Ok(())
}

/// What `?` searches: the keys of an object, the elements of an array, or a scalar itself.
fn keys(json: Json<'_>) -> impl Iterator<Item = Json<'_>> {
    json.items().step_by(if json.kind() == Kind::Object { 2 } else { 1 })
}

fn quoted_key(row: &Row<'_>) -> Result<String> {
    row.structs().check_keys(document(row, 0), [row.text(1)])?;
    quote(row.text(1))
}

fn quoted_keys(row: &Row<'_>) -> Result<HashSet<String>> {
    let names = row.elements(1);
    check_size(names.len() * ENTRY_BYTES)?;
    row.structs().check_keys(document(row, 0), names.as_string::<i32>().iter().flatten())?;
    names.as_string::<i32>().iter().flatten().map(quote).collect()
}

fn has_key<'a>(row: &Row<'a>) -> Result<Value<'a>> {
    let wanted = quoted_key(row)?;
    Ok(keys(document(row, 0)).any(|key| key.0 == wanted).into())
}

/// How many of the keys in the second argument are found, and how many are missing.
fn count_keys(row: &Row<'_>) -> Result<(usize, usize)> {
    let mut missing = quoted_keys(row)?;
    let wanted = missing.len();
    for key in keys(document(row, 0)) {
        missing.remove(key.0);
    }
    Ok((wanted - missing.len(), missing.len()))
}

fn concatenate<'a>(row: &Row<'a>) -> Result<Value<'a>> {
    row.reserve(row.text(0).len() + row.text(1).len())?;
    let sides = [document(row, 0), document(row, 1)];
    if sides.iter().all(|side| side.kind() == Kind::Object) {
        return Ok(normalize(&object_of(&mut sides.into_iter().flat_map(Json::members)))?.into());
    }

    let elements = sides.map(|side| if side.kind() == Kind::Array { &side.0[1..side.0.len() - 1] } else { side.0 });
    Ok(array_of(&mut elements.into_iter().filter(|text| !text.is_empty())).into())
}

fn remove_keys<'a>(row: &Row<'a>, removed: &HashSet<String>) -> Result<Value<'a>> {
    let json = document(row, 0);
    if json.kind() == Kind::Array {
        return Ok(array_of(&mut json.items().map(|item| item.0).filter(|item| !removed.contains(*item))).into());
    }
    Ok(object_of(&mut json.require(Kind::Object)?.members().filter(|(key, _)| !removed.contains(key.0))).into())
}

fn remove_element<'a>(row: &Row<'a>) -> Result<Value<'a>> {
    let json = document(row, 0).require(Kind::Array)?;
    let removed = json.index(row.integer(1));
    let kept = json.items().enumerate().filter(|(index, _)| Some(*index) != removed);
    Ok(array_of(&mut kept.map(|(_, element)| element.0)).into())
}

fn array_of(elements: &mut dyn Iterator<Item = &str>) -> String {
    let content: String = elements.flat_map(|element| [", ", element]).skip(1).collect();
    format!("[{content}]")
}

fn object_of(members: &mut dyn Iterator<Item = (Json<'_>, Json<'_>)>) -> String {
    let content: String = members.flat_map(|(key, value)| [", ", key.0, ": ", value.0]).skip(1).collect();
    format!("{{{content}}}")
}
