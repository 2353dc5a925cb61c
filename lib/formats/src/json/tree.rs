//! A JSON tree that keeps the order of keys and the digits of numbers.
//!
//! `serde_json` does the parsing. Its features `preserve_order` and `arbitrary_precision` would keep the same, but
//! they change `serde_json::Value` for every crate of a program.

use std::fmt::{self, Write};

use highwater_text::without_bom;
use serde::de::{self, DeserializeSeed, MapAccess, SeqAccess, Visitor};

use crate::{DEPTH_MAX, SchemaError};

/// A JSON value. `Display` prints it without white space. Equality ignores the order of keys, but not how a number
/// is spelled.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Json {
    /// `null`.
    Null,
    /// `true` or `false`.
    Bool(bool),
    /// A number, as it was written.
    Number(Number),
    /// A string, with its escapes resolved.
    String(String),
    /// An array.
    Array(Vec<Json>),
    /// An object.
    Object(Object),
}

impl Json {
    /// Parses one value. A byte order mark is skipped. A repeated key keeps its first position and its last value.
    ///
    /// # Errors
    /// Invalid JSON, a number beyond the range of `f64`, or more than [`DEPTH_MAX`] nested arrays and objects.
    pub fn parse(text: &str) -> Result<Self, JsonError> {
        let text = without_bom(text);
        let mut parser = serde_json::Deserializer::from_str(text);
        let json = Builder { numbers: &mut NumberTokens { rest: text }, depth: 0 }.deserialize(&mut parser)?;
        parser.end()?;
        Ok(json)
    }

    /// The value of `key`, if this is an object that has it.
    pub fn get(&self, key: &str) -> Option<&Json> {
        self.as_object()?.get(key)
    }

    /// The boolean, if this is one.
    pub fn as_bool(&self) -> Option<bool> {
        if let Self::Bool(value) = self { Some(*value) } else { None }
    }

    /// The number, if this is one.
    pub fn as_number(&self) -> Option<&Number> {
        if let Self::Number(number) = self { Some(number) } else { None }
    }

    /// The number, if this is one that is written without fraction or exponent and fits.
    pub fn as_i64(&self) -> Option<i64> {
        self.as_number()?.as_str().parse().ok()
    }

    /// The nearest `f64`, if this is a number.
    pub fn as_f64(&self) -> Option<f64> {
        self.as_number()?.as_str().parse().ok()
    }

    /// The string, if this is one.
    pub fn as_str(&self) -> Option<&str> {
        if let Self::String(text) = self { Some(text) } else { None }
    }

    /// The elements, if this is an array.
    pub fn as_array(&self) -> Option<&[Json]> {
        if let Self::Array(items) = self { Some(items) } else { None }
    }

    /// The object, if this is one.
    pub fn as_object(&self) -> Option<&Object> {
        if let Self::Object(object) = self { Some(object) } else { None }
    }

    /// The same value with the keys of every object in ascending order.
    pub fn sorted(&self) -> Json {
        match self {
            Self::Array(items) => Self::Array(items.iter().map(Self::sorted).collect()),
            Self::Object(object) => Self::Object(object.by_key().map(|(key, value)| (key, value.sorted())).collect()),
            Self::Null | Self::Bool(_) | Self::Number(_) | Self::String(_) => self.clone(),
        }
    }
}

impl fmt::Display for Json {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let quoted = |text: &str| serde_json::to_string(text).map_err(|_| fmt::Error);
        let comma = |index: usize| if index == 0 { "" } else { "," };
        match self {
            Self::Null => f.write_str("null"),
            Self::Bool(value) => write!(f, "{value}"),
            Self::Number(number) => f.write_str(number.as_str()),
            Self::String(text) => f.write_str(&quoted(text)?),
            Self::Array(items) => {
                f.write_char('[')?;
                for (index, item) in items.iter().enumerate() {
                    write!(f, "{}{item}", comma(index))?;
                }
                f.write_char(']')
            }
            Self::Object(object) => {
                f.write_char('{')?;
                for (index, (key, value)) in object.iter().enumerate() {
                    write!(f, "{}{}:{value}", comma(index), quoted(key)?)?;
                }
                f.write_char('}')
            }
        }
    }
}

impl From<&str> for Json {
    fn from(text: &str) -> Self {
        Self::String(text.to_owned())
    }
}

impl From<i64> for Json {
    fn from(number: i64) -> Self {
        Self::Number(Number(number.to_string().into()))
    }
}

/// A JSON number.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Number(Box<str>);

impl Number {
    /// The number as it was written.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// A JSON object with unique keys in their original order. Collect pairs to make one.
#[derive(Clone, Debug, Default, Eq)]
pub struct Object {
    entries: Box<[(String, Json)]>,
    /// Positions in `entries`, in ascending order of key.
    order: Box<[usize]>,
}

impl Object {
    /// The value of `key`, in logarithmic time.
    pub fn get(&self, key: &str) -> Option<&Json> {
        let found = self.order.binary_search_by(|&position| self.entries[position].0.as_str().cmp(key)).ok()?;
        Some(&self.entries[self.order[found]].1)
    }

    /// The entries in their original order.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&str, &Json)> {
        self.entries.iter().map(|(key, value)| (key.as_str(), value))
    }

    /// The entries in ascending order of key.
    pub fn by_key(&self) -> impl ExactSizeIterator<Item = (&str, &Json)> {
        self.order.iter().map(|&position| (self.entries[position].0.as_str(), &self.entries[position].1))
    }

    /// The number of entries.
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Whether there is no entry.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }
}

impl PartialEq for Object {
    fn eq(&self, other: &Self) -> bool {
        self.by_key().eq(other.by_key())
    }
}

/// A repeated key keeps its first position and its last value, as in Jackson and JavaScript.
impl<K: Into<String>> FromIterator<(K, Json)> for Object {
    fn from_iter<I: IntoIterator<Item = (K, Json)>>(pairs: I) -> Self {
        let mut entries: Vec<(String, Json)> = pairs.into_iter().map(|(key, value)| (key.into(), value)).collect();
        let mut order = key_order(&entries);
        let mut repeated = vec![false; entries.len()];
        for rank in (1..order.len()).rev() {
            let earlier = order[rank - 1];
            let later = order[rank];
            if entries[earlier].0 == entries[later].0 {
                entries.swap(earlier, later);
                repeated[later] = true;
            }
        }
        if repeated.contains(&true) {
            entries = entries.into_iter().zip(repeated).filter_map(|(entry, drop)| (!drop).then_some(entry)).collect();
            order = key_order(&entries);
        }
        Self { entries: entries.into(), order: order.into() }
    }
}

/// Stable: equal keys stay in their original order.
fn key_order(entries: &[(String, Json)]) -> Vec<usize> {
    let mut order: Vec<usize> = (0..entries.len()).collect();
    order.sort_by_key(|&position| &entries[position].0);
    order
}

/// Why a text is not JSON.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message} at line {line} column {column}")]
pub struct JsonError {
    /// From 1.
    pub line: usize,
    /// In bytes, from 1.
    pub column: usize,
    /// What is wrong.
    pub message: String,
}

impl From<serde_json::Error> for JsonError {
    fn from(error: serde_json::Error) -> Self {
        let line = error.line();
        let column = error.column();
        let text = error.to_string();
        let message = text.strip_suffix(&format!(" at line {line} column {column}")).unwrap_or(&text).to_owned();
        Self { line, column: column.max(1), message }
    }
}

impl From<JsonError> for SchemaError {
    fn from(JsonError { line, column, message }: JsonError) -> Self {
        Self { place: format!("line {line} column {column}"), message: format!("invalid JSON: {message}") }
    }
}

/// The number tokens of a text, in order. It follows the parser, so the text up to the next number is valid JSON.
struct NumberTokens<'a> {
    rest: &'a str,
}

impl NumberTokens<'_> {
    fn next(&mut self) -> Json {
        let mut in_string = false;
        let mut escaped = false;
        let start = self.rest.bytes().position(|byte| {
            in_string ^= byte == b'"' && !escaped;
            escaped = byte == b'\\' && !escaped;
            !in_string && matches!(byte, b'-' | b'0'..=b'9')
        });
        let from_start = &self.rest[start.expect("the parser has found a number")..];
        self.rest = from_start.trim_start_matches(|c| matches!(c, '0'..='9' | '-' | '+' | '.' | 'e' | 'E'));
        Json::Number(Number(from_start[..from_start.len() - self.rest.len()].into()))
    }
}

struct Builder<'n, 'a> {
    numbers: &'n mut NumberTokens<'a>,
    depth: usize,
}

impl Builder<'_, '_> {
    fn inner_depth<E: de::Error>(&self) -> Result<usize, E> {
        if self.depth == DEPTH_MAX {
            return Err(E::custom(format_args!("nested more than {DEPTH_MAX} levels deep")));
        }
        Ok(self.depth + 1)
    }
}

impl<'de> DeserializeSeed<'de> for Builder<'_, '_> {
    type Value = Json;

    fn deserialize<D: de::Deserializer<'de>>(self, parser: D) -> Result<Json, D::Error> {
        parser.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Builder<'_, '_> {
    type Value = Json;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON value")
    }

    fn visit_unit<E>(self) -> Result<Json, E> {
        Ok(Json::Null)
    }

    fn visit_bool<E>(self, value: bool) -> Result<Json, E> {
        Ok(Json::Bool(value))
    }

    fn visit_i64<E>(self, _: i64) -> Result<Json, E> {
        Ok(self.numbers.next())
    }

    fn visit_u64<E>(self, _: u64) -> Result<Json, E> {
        Ok(self.numbers.next())
    }

    fn visit_f64<E>(self, _: f64) -> Result<Json, E> {
        Ok(self.numbers.next())
    }

    fn visit_str<E>(self, text: &str) -> Result<Json, E> {
        Ok(text.into())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<Json, A::Error> {
        let depth = self.inner_depth()?;
        let mut items = Vec::new();
        while let Some(item) = elements.next_element_seed(Builder { numbers: self.numbers, depth })? {
            items.push(item);
        }
        Ok(Json::Array(items))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<Json, A::Error> {
        let depth = self.inner_depth()?;
        let mut entries = Vec::new();
        while let Some(key) = members.next_key::<String>()? {
            entries.push((key, members.next_value_seed(Builder { numbers: self.numbers, depth })?));
        }
        Ok(Json::Object(entries.into_iter().collect()))
    }
}
