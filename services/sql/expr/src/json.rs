//! Values as JSON, by the rules of ksqlDB's format.
//!
//! Names match in any case, numbers may be quoted, and anything can be read as a string. Fields that the type lacks are
//! skipped without being built. The codec of `highwater-formats` checks a document against its schema instead.

mod flat;

use std::borrow::Cow;
use std::fmt;
use std::io::Write as _;

use highwater_sql_syntax::{Error, Result, Type};
use highwater_text::without_bom;
use serde::de::{self, Deserialize, DeserializeSeed, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;
use smallvec::SmallVec;

pub use self::flat::{Cell, FlatReader};
use crate::logical::ConnectSchema;
use crate::value::{self, Text};
use crate::{Value, cast};

/// The most significant digits that the exact value of a double has.
const DOUBLE_DIGITS_MAX: usize = 767;

/// How dates and times are written.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Times {
    /// As days or milliseconds, for topics.
    Numbers,
    /// In ISO 8601, for people.
    Text,
}

/// Reads JSON as one type.
#[derive(Clone, Copy)]
pub struct Typed<'a> {
    /// The type of the result.
    pub ty: &'a Type,
    /// The writer's schema, for its logical types.
    pub schema: Option<&'a ConnectSchema>,
    /// Whether even a DOUBLE must keep a number's digits, and two fields for one column are an error.
    /// For an inferred type.
    pub is_exact: bool,
}

/// Writes many objects with the same fields, as topics have them.
pub struct ObjectWriter {
    /// The text before each field's value, and its type.
    fields: Vec<(Vec<u8>, Type)>,
}

#[derive(serde::Deserialize)]
struct FieldName<'a>(#[serde(borrow)] Cow<'a, str>);

/// Reads a document.
///
/// # Errors
/// It is not JSON, or not of this type.
pub fn read(bytes: &[u8], ty: &Type) -> Result<Value> {
    Typed { ty, schema: None, is_exact: false }.read(bytes)
}

/// Appends a value.
pub fn write(value: &Value, ty: &Type, times: Times, out: &mut Vec<u8>) {
    match (value, ty) {
        (Value::Null, _) => out.extend(b"null"),
        (Value::String(text), _) => write_string(text, out),
        (Value::Float64(number), _) if number.is_finite() => _ = serde_json::to_writer(out, number),
        (Value::Boolean(_) | Value::Decimal(_), _) => _ = write!(out, "{}", Text(value, ty)),
        (Value::Array(parts), Type::Array(ty)) => {
            write_list(*b"[]", parts, out, |part, out| write(part, ty, times, out))
        }
        (Value::Struct(parts), Type::Struct(fields)) => write_object(fields, parts, times, out),
        (Value::Map(entries), Type::Map(keys, values)) => write_list(*b"{}", entries, out, |(key, value), out| {
            write_string(&Text(key, keys).to_string(), out);
            out.push(b':');
            write(value, values, times, out);
        }),
        _ if let Some(number) = value::integer(value).filter(|_| times == Times::Numbers || ty.is_number()) => {
            out.extend(itoa::Buffer::new().format(number).as_bytes());
        }
        _ => write_string(&Text(value, ty).to_string(), out),
    }
}

/// Appends an object with these fields.
pub fn write_object(fields: &[(String, Type)], values: &[Value], times: Times, out: &mut Vec<u8>) {
    write_list(*b"{}", fields.iter().zip(values), out, |((name, ty), value), out| {
        write_string(name, out);
        out.push(b':');
        write(value, ty, times, out);
    });
}

/// Appends an array of the values of a row.
pub fn write_array(columns: &[(String, Type)], values: &[Value], out: &mut Vec<u8>) {
    write_list(*b"[]", columns.iter().zip(values), out, |((_, ty), value), out| write(value, ty, Times::Text, out));
}

/// The text of a value.
pub fn to_string(value: &Value, ty: &Type, times: Times) -> String {
    let mut out = Vec::new();
    write(value, ty, times, &mut out);
    String::from_utf8(out).expect("JSON is written in UTF-8")
}

/// A string's content, or the text of anything else without white space.
pub(crate) fn text_of(raw: &RawValue) -> Result<Cow<'_, str>> {
    let text = raw.get();
    Ok(match text.as_bytes().first() {
        Some(b'"') if text.contains('\\') => Cow::Owned(serde_json::from_str(text).map_err(Error::new)?),
        Some(b'"') => Cow::Borrowed(&text[1..text.len() - 1]),
        _ => compact(text),
    })
}

/// Valid JSON without its white space.
pub(crate) fn compact(text: &str) -> Cow<'_, str> {
    if !text.bytes().any(|byte| byte.is_ascii_whitespace()) {
        return Cow::Borrowed(text);
    }
    let mut is_quoted = false;
    let mut is_escaped = false;
    let is_kept = |next: &char| {
        is_quoted ^= *next == '"' && !is_escaped;
        is_escaped = *next == '\\' && !is_escaped;
        is_quoted || !next.is_ascii_whitespace()
    };
    text.chars().filter(is_kept).collect()
}

fn write_string(text: &str, out: &mut Vec<u8>) {
    if !flat::is_verbatim(text) {
        return serde_json::to_writer(out, text).expect("a vector takes all bytes");
    }
    out.push(b'"');
    out.extend_from_slice(text.as_bytes());
    out.push(b'"');
}

fn write_list<T>(
    ends: [u8; 2],
    parts: impl IntoIterator<Item = T>,
    out: &mut Vec<u8>,
    write: impl Fn(T, &mut Vec<u8>),
) {
    out.push(ends[0]);
    for (index, part) in parts.into_iter().enumerate() {
        out.extend((index > 0).then_some(b','));
        write(part, out);
    }
    out.push(ends[1]);
}

impl ObjectWriter {
    /// Prepares the names of the fields.
    pub fn new(fields: &[(String, Type)]) -> Self {
        let mut prepared = Vec::new();
        for (name, ty) in fields {
            let mut label = if prepared.is_empty() { Vec::new() } else { vec![b','] };
            write_string(name, &mut label);
            label.push(b':');
            prepared.push((label, ty.clone()));
        }
        Self { fields: prepared }
    }

    /// Appends an object.
    pub fn write(&self, values: &[Value], out: &mut Vec<u8>) {
        out.push(b'{');
        for ((label, ty), value) in self.fields.iter().zip(values) {
            out.extend_from_slice(label);
            match value {
                Value::Int64(number) => out.extend_from_slice(itoa::Buffer::new().format(*number).as_bytes()),
                other => write(other, ty, Times::Numbers, out),
            }
        }
        out.push(b'}');
    }
}

impl<'a> Typed<'a> {
    /// Reads a document.
    ///
    /// # Errors
    /// It is not JSON, or not of this type.
    pub fn read(self, bytes: &[u8]) -> Result<Value> {
        let text = str::from_utf8(bytes).map_err(|_| Error::new("it is not JSON in UTF-8"))?;
        let mut reader = serde_json::Deserializer::from_str(without_bom(text));
        self.deserialize(&mut reader).and_then(|value| reader.end().map(|()| value)).map_err(Error::new)
    }

    fn items(self, ty: &'a Type) -> Self {
        Self { ty, schema: self.schema.and_then(|schema| schema.items.as_deref()), ..self }
    }

    /// The usual cases of [`read_scalar`](Self::read_scalar): an integer in range, and a string without escapes.
    #[inline]
    fn read_plain(self, json: &str) -> Option<Value> {
        match self.ty {
            _ if self.schema.is_some() => None,
            Type::Int => json.parse().ok().map(Value::Int32),
            Type::BigInt => json.parse().ok().map(Value::Int64),
            Type::String if !json.contains('\\') => {
                Some(Value::String(json.strip_prefix('"')?.strip_suffix('"')?.to_owned()))
            }
            _ => None,
        }
    }

    fn read_scalar(self, raw: &RawValue) -> Result<Value> {
        let json = raw.get();
        if let Some(outcome) = self.schema.and_then(|schema| schema.read(json, self.ty)) {
            return outcome;
        }

        match json.as_bytes().first() {
            Some(b'n') => Ok(Value::Null),
            // The sample has had only null here. As text, numbers would sort wrongly.
            Some(b'-' | b'0'..=b'9') if self.is_exact && *self.ty == Type::Null => {
                Err(Error::new(format_args!("{json:.60} is a number in a column of text")))
            }
            _ if self.is_exact && *self.ty == Type::Null => text_of(raw).map(|text| Value::String(text.into_owned())),
            _ if self.is_exact && !is_exactly(json, self.ty) => {
                Err(Error::new(format_args!("{json:.60} is not a value of {}", self.ty)))
            }
            Some(b'-' | b'0'..=b'9') => cast::parse_number(json, self.ty),
            Some(b'"') if *self.ty == Type::Boolean => Err(Error::new("a string is not a BOOLEAN")),
            _ => text_of(raw).and_then(|text| cast::parse_exactly(&text, self.ty)),
        }
    }

    /// Connect writes a map as an array of pairs unless its keys are strings.
    fn read_pairs<'de, A: SeqAccess<'de>>(
        self,
        keys: &'a Type,
        values: &'a Type,
        mut pairs: A,
    ) -> Result<Value, A::Error> {
        let keys = Self { ty: keys, schema: self.schema.and_then(|schema| schema.keys.as_deref()), ..self };
        let mut read = Vec::new();
        while let Some((key, value)) = pairs.next_element::<(&RawValue, &RawValue)>()? {
            let key = keys.read(key.get().as_bytes()).map_err(de::Error::custom)?;
            if value::is_null(&key) {
                return Err(de::Error::custom("the key of a map is null"));
            }
            read.push((key, self.items(values).read(value.get().as_bytes()).map_err(de::Error::custom)?));
        }
        Ok(value::map(read))
    }

    fn read_struct<'de, A: MapAccess<'de>>(
        self,
        fields: &'a [(String, Type)],
        mut entries: A,
    ) -> Result<Value, A::Error> {
        let mut values: Vec<_> = fields.iter().map(|_| Value::Null).collect();
        // A field with the very name of a column takes precedence over one in another case, in either order.
        let mut settled = SmallVec::<[usize; 16]>::new();

        while let Some(FieldName(name)) = entries.next_key()? {
            let position = cast::position(fields, &name);
            let is_settled = position.is_some_and(|at| settled.contains(&at));
            if is_settled && self.is_exact {
                return Err(de::Error::custom(format_args!("{name} and another field have one column")));
            }
            let Some(at) = position.filter(|at| !is_settled || fields[*at].0 == name) else {
                entries.next_value::<IgnoredAny>()?;
                continue;
            };

            let (column, ty) = &fields[at];
            if self.is_exact || cast::is_same_name(column, &name) {
                settled.push(at);
            }
            let schema = self.schema.and_then(|schema| schema.field(&name));
            values[at] = entries.next_value_seed(Self { ty, schema, ..self })?;
        }
        Ok(Value::Struct(values))
    }
}

/// Whether a number type has the value of a JSON text without rounding.
fn is_exactly(json: &str, ty: &Type) -> bool {
    let (whole, fraction) = json.split_once('.').unwrap_or((json, ""));
    let integer = whole.parse::<i128>().ok();
    let has_scale = |scale: u8| {
        fraction.bytes().all(|byte| byte.is_ascii_digit()) && fraction.trim_end_matches('0').len() <= scale.into()
    };

    match ty {
        Type::Double => json.parse().is_ok_and(|number: f64| number.is_finite() && has_digits(number, json)),
        Type::Int | Type::BigInt => integer.is_some() && has_scale(0),
        Type::Decimal(_, scale) => integer.is_some() && has_scale(*scale),
        _ => true,
    }
}

/// Whether a double, printed with as many significant digits as a JSON number has, gives that number.
fn has_digits(number: f64, json: &str) -> bool {
    if json.len() <= f64::DIGITS as usize && number.is_normal() {
        return true;
    }
    let significant = |text: &str| {
        let mantissa = text.split(['e', 'E']).next().unwrap_or_default();
        mantissa.replace(['-', '.'], "").trim_matches('0').to_owned()
    };

    let digits = significant(json);
    let places = digits.len().saturating_sub(1);
    digits == significant(&format!("{number:e}"))
        || places <= DOUBLE_DIGITS_MAX && digits == significant(&format!("{number:.places$e}"))
}

impl<'de> DeserializeSeed<'de> for Typed<'_> {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, reader: D) -> Result<Value, D::Error> {
        if self.ty.is_nested() {
            return reader.deserialize_any(self);
        }
        let raw = <&RawValue>::deserialize(reader)?;
        match self.read_plain(raw.get()) {
            Some(value) => Ok(value),
            None => self.read_scalar(raw).map_err(de::Error::custom),
        }
    }
}

impl<'de> Visitor<'de> for Typed<'_> {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if matches!(self.ty, Type::Array(_)) { "an array" } else { "an object" })
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<Value, A::Error> {
        if let Type::Map(keys, values) = self.ty {
            return self.read_pairs(keys, values, elements);
        }
        let Type::Array(ty) = self.ty else { return Err(de::Error::invalid_type(de::Unexpected::Seq, &self)) };
        std::iter::from_fn(|| elements.next_element_seed(self.items(ty)).transpose())
            .collect::<Result<_, _>>()
            .map(Value::Array)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Value, A::Error> {
        match self.ty {
            Type::Map(keys, values) => {
                let mut read = Vec::new();
                while let Some(FieldName(key)) = entries.next_key()? {
                    read.push((
                        cast::parse(&key, keys).map_err(de::Error::custom)?,
                        entries.next_value_seed(self.items(values))?,
                    ));
                }
                Ok(value::map(read))
            }
            Type::Struct(fields) => self.read_struct(fields, entries),
            _ => Err(de::Error::invalid_type(de::Unexpected::Map, &self)),
        }
    }
}
