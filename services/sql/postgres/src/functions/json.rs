//! Reads `json` and `jsonb`. Both are valid text, and a part of a document is a slice of it, so numbers keep their
//! digits and nothing here recurses.

use std::borrow::Cow;
use std::fmt::Display;
use std::sync::Arc;

use datafusion::arrow::array::{AsArray as _, StructArray};
use datafusion::arrow::datatypes::{DataType, Field};
use serde_json::value::RawValue;

use super::row::Row;
use super::value::{Texts, Value};
use super::{DeclaredStructs, Definition, strict};
use crate::{Error, Result, SqlState};

pub(super) const FUNCTIONS: &[Definition] = &[
    strict("_to_json(text) json", |row| Json::parse(row.text(0)).map(|_| row.text(0).into())),
    strict("_to_json(jsonb) json", |row| Ok(row.text(0).into())),
    strict("->(json, text) json", |row| as_json(child(row)?)),
    strict("->(json, int4) json", |row| as_json(child(row)?)),
    strict("->(jsonb, text) jsonb", |row| as_json(child(row)?)),
    strict("->(jsonb, int4) jsonb", |row| as_json(child(row)?)),
    strict("->>(json, text) text", |row| as_text(child(row)?)),
    strict("->>(json, int4) text", |row| as_text(child(row)?)),
    strict("->>(jsonb, text) text", |row| as_text(child(row)?)),
    strict("->>(jsonb, int4) text", |row| as_text(child(row)?)),
    strict("#>(json, text[]) json", |row| as_json(follow_array(row)?)),
    strict("#>(jsonb, text[]) jsonb", |row| as_json(follow_array(row)?)),
    strict("#>>(json, text[]) text", |row| as_text(follow_array(row)?)),
    strict("#>>(jsonb, text[]) text", |row| as_text(follow_array(row)?)),
    strict("[](jsonb, text) jsonb", |row| as_json(follow_arguments(row)?)),
    strict("[](jsonb, int4) jsonb", |row| as_json(document(row, 0).step(&row.integer(1).to_string(), row.structs())?)),
    strict("json_extract_path(json, text, text...) json", |row| as_json(follow_arguments(row)?)),
    strict("jsonb_extract_path(jsonb, text, text...) jsonb", |row| as_json(follow_arguments(row)?)),
    strict("json_extract_path_text(json, text, text...) text", |row| as_text(follow_arguments(row)?)),
    strict("jsonb_extract_path_text(jsonb, text, text...) text", |row| as_text(follow_arguments(row)?)),
    strict("json_typeof(json) text", |row| Ok(document(row, 0).kind().name().into())),
    strict("jsonb_typeof(jsonb) text", |row| Ok(document(row, 0).kind().name().into())),
    strict("json_array_length(json) int4", array_length),
    strict("jsonb_array_length(jsonb) int4", array_length),
    strict("json_array_elements(json) setof json", |row| array_elements(row, source)),
    strict("jsonb_array_elements(jsonb) setof jsonb", |row| array_elements(row, source)),
    strict("json_array_elements_text(json) setof text", |row| array_elements(row, Json::text)),
    strict("jsonb_array_elements_text(jsonb) setof text", |row| array_elements(row, Json::text)),
    strict("json_object_keys(json) setof text", object_keys),
    strict("jsonb_object_keys(jsonb) setof text", object_keys),
    strict("json_each(json) setof entry(json)", |row| each(row, source)),
    strict("jsonb_each(jsonb) setof entry(jsonb)", |row| each(row, source)),
    strict("json_each_text(json) setof entry(text)", |row| each(row, Json::text)),
    strict("jsonb_each_text(jsonb) setof entry(text)", |row| each(row, Json::text)),
];

/// The levels that a function descends into a document.
const DEPTH_MAX: usize = 128;

/// Valid JSON without surrounding space.
#[derive(Clone, Copy)]
pub(super) struct Json<'a>(pub &'a str);

/// In the order in which `jsonb` sorts them.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Null,
    String,
    Number,
    Boolean,
    Array,
    Object,
}

type Render<'a> = fn(Json<'a>) -> Result<Option<Cow<'a, str>>>;

impl<'a> Json<'a> {
    pub fn parse(text: &'a str) -> Result<Self> {
        Ok(Self(serde_json::from_str::<&RawValue>(text).map_err(malformed)?.get()))
    }

    pub fn kind(self) -> Kind {
        match self.0.bytes().next() {
            Some(b'{') => Kind::Object,
            Some(b'[') => Kind::Array,
            Some(b'"') => Kind::String,
            Some(b't' | b'f') => Kind::Boolean,
            Some(b'n') => Kind::Null,
            _ => Kind::Number,
        }
    }

    pub fn is_scalar(self) -> bool {
        !matches!(self.kind(), Kind::Array | Kind::Object)
    }

    /// The elements of an array, or the keys and values of an object in turn. A scalar is its own only item.
    pub fn items(self) -> impl Iterator<Item = Self> {
        let mut rest = &self.0[usize::from(!self.is_scalar())..];
        std::iter::from_fn(move || {
            rest = rest.trim_start_matches([' ', '\t', '\n', '\r', ',', ':']);
            if rest.starts_with([']', '}']) {
                return None;
            }
            let item = serde_json::Deserializer::from_str(rest).into_iter::<&RawValue>().next()?.ok()?.get();
            rest = &rest[item.len()..];
            Some(Self(item))
        })
    }

    /// The keys and values of an object; none for anything else.
    pub fn members(self) -> impl Iterator<Item = (Self, Self)> {
        let mut items = self.items().take_while(move |_| self.kind() == Kind::Object);
        std::iter::from_fn(move || items.next().zip(items.next()))
    }

    /// The value of the last member with this key.
    pub fn member(self, name: &str, structs: &DeclaredStructs) -> Result<Option<Self>> {
        let mut found = None;
        for (key, value) in self.members() {
            if key.string()? == name {
                found = Some(value);
            }
        }

        if found.is_none() {
            structs.check_keys(self, [name])?;
        }
        Ok(found)
    }

    /// The index of an item, of which a negative one counts from the end.
    pub fn index(self, position: i64) -> Option<usize> {
        usize::try_from(if position < 0 { position + self.items().count() as i64 } else { position }).ok()
    }

    /// The content of a string.
    pub fn string(self) -> Result<Cow<'a, str>> {
        if let Some(plain) = self.0.get(1..self.0.len() - 1).filter(|content| !content.contains('\\')) {
            return Ok(plain.into());
        }

        let content: String = serde_json::from_str(self.0).map_err(malformed)?;
        if content.contains('\0') {
            return Err(SqlState::UNTRANSLATABLE_CHARACTER.error("text cannot contain \\u0000"));
        }
        Ok(content.into())
    }

    pub fn require(self, kind: Kind) -> Result<Self> {
        if self.kind() != kind {
            let message = format!("expected a JSON {}, but found a JSON {}", kind.name(), self.kind().name());
            return Err(SqlState::INVALID_PARAMETER_VALUE.error(message));
        }
        Ok(self)
    }

    fn text(self) -> Result<Option<Cow<'a, str>>> {
        match self.kind() {
            Kind::Null => Ok(None),
            Kind::String => self.string().map(Some),
            Kind::Number | Kind::Boolean | Kind::Array | Kind::Object => source(self),
        }
    }

    fn item(self, position: i64) -> Option<Self> {
        self.items().nth(self.index(position)?)
    }

    fn step(self, name: &str, structs: &DeclaredStructs) -> Result<Option<Self>> {
        if self.kind() == Kind::Array {
            return Ok(name.trim_start().parse().ok().and_then(|position| self.item(position)));
        }
        self.member(name, structs)
    }

    fn follow(
        mut self,
        path: &mut dyn Iterator<Item = Option<&str>>,
        structs: &DeclaredStructs,
    ) -> Result<Option<Self>> {
        for (depth, name) in path.enumerate() {
            check_depth(depth)?;
            let Some(name) = name else { return Ok(None) };
            let Some(child) = self.step(name, structs)? else { return Ok(None) };
            self = child;
        }
        Ok(Some(self))
    }
}

impl Kind {
    fn name(self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::String => "string",
            Self::Number => "number",
            Self::Boolean => "boolean",
            Self::Array => "array",
            Self::Object => "object",
        }
    }
}

/// An argument of type `json` or `jsonb`.
pub(super) fn document<'a>(row: &Row<'a>, position: usize) -> Json<'a> {
    Json(row.text(position).trim_ascii())
}

/// A text as a JSON string.
pub(super) fn quote(text: &str) -> Result<String> {
    const ESCAPE_BYTES_MAX: usize = r"\u0000".len();
    let escapes = text.bytes().filter(|byte| matches!(byte, ..b' ' | b'"' | b'\\')).count();
    super::value::check_size(text.len() + escapes * ESCAPE_BYTES_MAX)?;
    serde_json::to_string(text).map_err(malformed)
}

pub(super) fn check_depth(depth: usize) -> Result<()> {
    if depth > DEPTH_MAX {
        return Err(SqlState::STATEMENT_TOO_COMPLEX.error(format_args!("JSON has more than {DEPTH_MAX} levels")));
    }
    Ok(())
}

fn malformed(reason: impl Display) -> Error {
    SqlState::INVALID_TEXT_REPRESENTATION.error(format_args!("invalid JSON: {reason}"))
}

fn source(json: Json<'_>) -> Result<Option<Cow<'_, str>>> {
    Ok(Some(json.0.into()))
}

fn as_json(found: Option<Json<'_>>) -> Result<Value<'_>> {
    Ok(found.map(|json| json.0).into())
}

fn as_text(found: Option<Json<'_>>) -> Result<Value<'_>> {
    Ok(found.map_or(Ok(None), Json::text)?.map(Value::Text).into())
}

fn child<'a>(row: &Row<'a>) -> Result<Option<Json<'a>>> {
    let parent = document(row, 0);
    if row.type_name(1) == "text" {
        return parent.member(row.text(1), row.structs());
    }

    // PostgreSQL stores a scalar of `jsonb` as an array of one element.
    let has_elements = parent.kind() == Kind::Array || (parent.is_scalar() && row.type_name(0) == "jsonb");
    Ok(if has_elements { parent.item(row.integer(1)) } else { None })
}

fn follow_array<'a>(row: &Row<'a>) -> Result<Option<Json<'a>>> {
    document(row, 0).follow(&mut row.elements(1).as_string::<i32>().iter(), row.structs())
}

fn follow_arguments<'a>(row: &Row<'a>) -> Result<Option<Json<'a>>> {
    document(row, 0).follow(&mut (1..row.len()).map(|position| row.optional_text(position)), row.structs())
}

fn array_length<'a>(row: &Row<'a>) -> Result<Value<'a>> {
    Ok(document(row, 0).require(Kind::Array)?.items().count().into())
}

fn array_elements<'a>(row: &Row<'a>, render: Render<'a>) -> Result<Value<'a>> {
    let mut elements = Texts::new();
    for element in document(row, 0).require(Kind::Array)?.items() {
        elements.push(render(element)?.as_deref())?;
    }
    Ok(elements.into())
}

fn object_keys<'a>(row: &Row<'a>) -> Result<Value<'a>> {
    let mut keys = Texts::new();
    for (key, _) in document(row, 0).require(Kind::Object)?.members() {
        keys.push(Some(&key.string()?))?;
    }
    Ok(keys.into())
}

fn each<'a>(row: &Row<'a>, render: Render<'a>) -> Result<Value<'a>> {
    let mut keys = Texts::new();
    let mut values = Texts::new();
    for (key, value) in document(row, 0).require(Kind::Object)?.members() {
        keys.push(Some(&key.string()?))?;
        values.push(render(value)?.as_deref())?;
    }

    let fields = ["key", "value"].map(|name| Arc::new(Field::new(name, DataType::Utf8, true)));
    Ok(Value::Elements(Arc::new(StructArray::try_new(fields.into(), vec![keys.finish(), values.finish()], None)?)))
}
