//! JSON text to values, directed by their type.
//!
//! Arrays, maps and structs are streamed. Any other value is taken from the parser as text, which keeps the digits of
//! a number and lets a union try its branches.

use std::fmt;

use serde::de::{self, Deserialize, DeserializeSeed, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;

use super::shape::Shape;
use super::{Dialect, Json, excerpt, logical_time, scalar, utf8};
use crate::DEPTH_MAX;
use crate::model::{CodecError, Decimal, Field, Kind, Schema, Struct, Type, Value};

/// The work that a payload may cause beyond one pass, in bytes read again for unions. Each level reads twice.
const WORK_PER_BYTE: usize = 3 * DEPTH_MAX;
const WORK_BASE: usize = 8 << 20;
/// What a value that stands in for a missing field is charged: `{}` must not expand without limit.
const WORK_PER_DEFAULT: usize = 64;

pub(crate) fn decode(schema: &Schema, dialect: Dialect, payload: &[u8]) -> Result<Value, CodecError> {
    decode_with_dropped(schema, dialect, payload).map(|(value, _)| value)
}

/// Also returns the name of the first member that is not null, and was dropped because its struct lacks it.
pub(crate) fn decode_with_dropped(
    schema: &Schema,
    dialect: Dialect,
    payload: &[u8],
) -> Result<(Value, Option<String>), CodecError> {
    let work_left = payload.len().saturating_mul(WORK_PER_BYTE).saturating_add(WORK_BASE);
    let mut decoder = Decoder { schema, dialect, work_left, failure: None, first_dropped: None };
    let value = decoder.text(schema.root(), utf8(payload)?, 0)?;
    Ok((value, decoder.first_dropped))
}

struct Decoder<'a> {
    schema: &'a Schema,
    dialect: Dialect,
    work_left: usize,
    /// The error that is on its way out through the parser, whose own errors are only text.
    failure: Option<CodecError>,
    first_dropped: Option<String>,
}

impl Decoder<'_> {
    fn text(&mut self, ty: &Type, text: &str, depth: usize) -> Result<Value, CodecError> {
        let mut parser = serde_json::Deserializer::from_str(text);
        let value = Typed { decoder: self, ty, depth }.deserialize(&mut parser);
        let value = value.and_then(|value| parser.end().map(|()| value));
        value.map_err(|error| self.failure.take().unwrap_or_else(|| CodecError::new(error.to_string())))
    }

    fn fail<E: de::Error>(&mut self, error: CodecError) -> E {
        self.failure = Some(error);
        E::custom("")
    }

    /// Adds a step to the path of the error of a part.
    fn locate<E: de::Error>(&mut self, error: E, step: impl FnOnce(CodecError) -> CodecError) -> E {
        let failure = self.failure.take().unwrap_or_else(|| CodecError::new(error.to_string()));
        self.fail(step(failure))
    }

    fn charge(&mut self, work: usize) -> Result<(), CodecError> {
        self.work_left = self.work_left.saturating_sub(work);
        if self.work_left == 0 {
            return Err(CodecError::new(
                "too many missing fields or unnamed union branches for a payload of this size",
            ));
        }
        Ok(())
    }

    fn token(&mut self, ty: &Type, text: &str, depth: usize) -> Result<Value, CodecError> {
        match (&ty.kind, Shape::of(text)) {
            (Kind::Any, _) => untyped(&Json::parse(text)?, depth),
            _ if text == "null" && ty.optional => Ok(Value::Null),
            (kind, shape) if text == "null" || !accepts(ty, shape) => Err(scalar::unexpected(kind, text)),
            (Kind::Union(branches), _) => self.union(branches, text, depth),
            (Kind::Decimal { scale, .. }, Shape::String) if self.dialect == Dialect::Connect => {
                match self.token(&Kind::Bytes.into(), text, depth)? {
                    Value::Bytes(unscaled) => Decimal::from_be_bytes(&unscaled, *scale).map(Value::Decimal),
                    _ => Err(scalar::unexpected(&ty.kind, text)),
                }
            }
            (_, Shape::String) if text.contains('\\') => {
                let unescaped: String = serde_json::from_str(text).map_err(super::JsonError::from)?;
                self.string(ty, &unescaped)
            }
            (_, Shape::String) => self.string(ty, &text[1..text.len() - 1]),
            (kind, Shape::Boolean | Shape::Number | Shape::Array | Shape::Object) => scalar::parse(kind, text),
        }
    }

    fn string(&self, ty: &Type, text: &str) -> Result<Value, CodecError> {
        match (logical_time(ty), self.dialect) {
            (Some(name), _) => {
                let unexpected = || CodecError::new(format!("expected a {name}, found `{}`", excerpt(text)));
                logical_time::parse(name, text).map(Value::Int64).ok_or_else(unexpected)
            }
            (None, Dialect::Plain) => scalar::parse_string(&ty.kind, text),
            (None, Dialect::Connect) => scalar::parse(&ty.kind, text),
        }
    }

    fn union(&mut self, branches: &[Field], text: &str, depth: usize) -> Result<Value, CodecError> {
        let wrapper = if Shape::of(text) == Shape::Object { wrapper(branches, text) } else { None };
        let Some((position, inner)) = wrapper else { return self.bare(branches, text, depth) };
        if !Shape::Object.is_wrapped_in(branches)
            && let Ok(value) = self.bare(branches, text, depth)
        {
            return Ok(value);
        }
        self.branch(branches, position, inner.get(), depth)
    }

    /// The first of the branches that fit best, and for an array or object the only one that fits.
    fn bare(&mut self, branches: &[Field], text: &str, depth: usize) -> Result<Value, CodecError> {
        self.charge(branches.len())?;
        let shape = Shape::of(text);
        let mut candidates: Vec<usize> = (0..branches.len()).filter(|&at| accepts(&branches[at].ty, shape)).collect();
        candidates.sort_by_key(|&position| !shape.is_usual_for(&branches[position].ty.kind));
        if let [only] = candidates[..] {
            return self.branch(branches, only, text, depth);
        }
        let mut found = None;
        for position in candidates {
            let attempt = self.branch(branches, position, text, depth);
            self.charge(WORK_PER_DEFAULT)?;
            let Ok(value) = attempt else { continue };
            if !matches!(shape, Shape::Array | Shape::Object) {
                let fit = Fit::of(&value, text);
                if fit == Fit::Exact {
                    return Ok(value);
                }
                if found.as_ref().is_none_or(|best| fit < Fit::of(best, text)) {
                    found = Some(value);
                }
            } else if found.replace(value).is_some() {
                let name = excerpt(&branches[position].name);
                return Err(CodecError::new(format!(
                    "several branches of the union fit: name one, as in {{{name:?}: ...}}"
                )));
            }
        }
        found.ok_or_else(|| CodecError::new(format!("no branch of the union fits `{}`", excerpt(text))))
    }

    fn branch(&mut self, branches: &[Field], position: usize, text: &str, depth: usize) -> Result<Value, CodecError> {
        self.charge(2 * text.len())?;
        Ok(Value::Union(position, Box::new(self.text(&branches[position].ty, text, depth)?)))
    }

    fn complete(&mut self, fields: &[Field], values: Vec<Option<Value>>) -> Result<Value, CodecError> {
        let complete = |(Field { name, ty }, value): (&Field, Option<Value>)| match (value, &ty.default) {
            (Some(value), _) => Ok(value),
            (None, Some(default)) => self.charge(weight(default)).map(|()| default.clone()),
            (None, None) if ty.optional => self.charge(WORK_PER_DEFAULT).map(|()| Value::Null),
            (None, None) => Err(CodecError::new("a field without a default is missing").in_field(name)),
        };
        fields.iter().zip(values).map(complete).collect::<Result<_, _>>().map(Value::Struct)
    }
}

/// How well a branch of a union keeps a bare value, best first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Fit {
    Exact,
    /// Many words happen to be valid Base64.
    Base64,
    RoundedTo64Bits,
    RoundedTo32Bits,
}

impl Fit {
    fn of(value: &Value, text: &str) -> Self {
        match *value {
            Value::Union(_, ref inner) => Self::of(inner, text),
            Value::Bytes(_) => Self::Base64,
            Value::Float64(float) if !scalar::is_exact(float, text) => Self::RoundedTo64Bits,
            Value::Float32(float) if !scalar::is_exact(float.into(), text) => Self::RoundedTo32Bits,
            _ => Self::Exact,
        }
    }
}

fn accepts(ty: &Type, shape: Shape) -> bool {
    shape.is_accepted_for(&ty.kind) || (shape == Shape::String && logical_time(ty).is_some())
}

/// The name of a logical type such as `timestamp-micros`.
fn logical_time(ty: &Type) -> Option<&str> {
    ty.name.as_deref().filter(|name| ty.kind == Kind::Int64 && (name.ends_with("-micros") || name.ends_with("-millis")))
}

/// The branch and its value, if the object `text` is `{"branch": value}`.
fn wrapper<'t>(branches: &[Field], text: &'t str) -> Option<(usize, &'t RawValue)> {
    let mut members: std::collections::BTreeMap<String, &RawValue> = serde_json::from_str(text).ok()?;
    let (name, value) = members.pop_first().filter(|_| members.is_empty())?;
    Some((branches.iter().position(|branch| branch.name == name)?, value))
}

fn weight(value: &Value) -> usize {
    WORK_PER_DEFAULT
        + match value {
            Value::String(text) => text.len(),
            Value::Array(parts) | Value::Struct(parts) => parts.iter().map(weight).sum(),
            Value::Map(entries) => entries.iter().map(|(key, value)| weight(key) + weight(value)).sum(),
            Value::Union(_, value) => weight(value),
            _ => 0,
        }
}

/// A number that is no 64-bit integer becomes a decimal, so that it keeps its digits.
fn untyped(json: &Json, depth: usize) -> Result<Value, CodecError> {
    Ok(match json {
        Json::Null => Value::Null,
        Json::Bool(value) => Value::Boolean(*value),
        Json::Number(number) => match json.as_i64() {
            Some(integer) => Value::Int64(integer),
            None => Value::Decimal(number.as_str().parse()?),
        },
        Json::String(text) => Value::String(text.clone()),
        Json::Array(_) | Json::Object(_) if depth >= DEPTH_MAX => return Err(CodecError::too_deep()),
        Json::Array(items) => {
            Value::Array(items.iter().map(|item| untyped(item, depth + 1)).collect::<Result<_, _>>()?)
        }
        Json::Object(object) => {
            let entry = |(key, value): (&str, _)| Ok((Value::String(key.to_owned()), untyped(value, depth + 1)?));
            Value::Map(object.iter().map(entry).collect::<Result<_, CodecError>>()?)
        }
    })
}

/// The next value of a parser, as one of `ty` inside `depth` others.
struct Typed<'d, 'a> {
    decoder: &'d mut Decoder<'a>,
    ty: &'d Type,
    depth: usize,
}

impl<'a> Typed<'_, 'a> {
    fn part<'p>(&'p mut self, ty: &'p Type) -> Typed<'p, 'a> {
        Typed { decoder: self.decoder, ty, depth: self.depth + 1 }
    }

    fn entries<'de, A: MapAccess<'de>>(mut self, keys: &Type, ty: &Type, mut members: A) -> Result<Value, A::Error> {
        let mut entries = Vec::new();
        while let Some(name) = members.next_key::<String>()? {
            let key = scalar::parse(&keys.kind, &name).map_err(|error| self.decoder.fail(error));
            let entry = key.and_then(|key| Ok((key, members.next_value_seed(self.part(ty))?)));
            entries.push(entry.map_err(|error| self.decoder.locate(error, |error| error.in_field(excerpt(&name))))?);
        }
        Ok(Value::Map(entries))
    }

    fn fields<'de, A: MapAccess<'de>>(mut self, declared: &Struct, mut members: A) -> Result<Value, A::Error> {
        let fields = declared.fields();
        self.decoder.charge(fields.len()).map_err(|error| self.decoder.fail(error))?;
        let mut values = vec![None; fields.len()];
        let mut next = 0;
        while let Some(key) = members.next_key_seed(FieldName { declared, expected: next })? {
            match key {
                Ok(position) => {
                    let Field { name, ty } = &fields[position];
                    let value = members.next_value_seed(self.part(ty));
                    values[position] =
                        Some(value.map_err(|error| self.decoder.locate(error, |error| error.in_field(name)))?);
                    next = position + 1;
                }
                Err(name) if self.decoder.dialect == Dialect::Connect => {
                    if members.next_value::<Option<IgnoredAny>>()?.is_some() {
                        self.decoder.first_dropped.get_or_insert(name);
                    }
                }
                Err(name) => return Err(self.decoder.fail(CodecError::new("unknown field").in_field(name))),
            }
        }
        self.decoder.complete(fields, values).map_err(|error| self.decoder.fail(error))
    }
}

impl<'de> DeserializeSeed<'de> for Typed<'_, '_> {
    type Value = Value;

    fn deserialize<D: de::Deserializer<'de>>(self, parser: D) -> Result<Value, D::Error> {
        if matches!(self.ty.kind, Kind::Array(_) | Kind::Map(..) | Kind::Struct(_)) {
            return parser.deserialize_any(self);
        }
        let text = <&RawValue>::deserialize(parser)?.get();
        self.decoder.token(self.ty, text, self.depth).map_err(|error| self.decoder.fail(error))
    }
}

impl<'de> Visitor<'de> for Typed<'_, '_> {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(scalar::describe(&self.ty.kind))
    }

    fn visit_unit<E: de::Error>(self) -> Result<Value, E> {
        self.decoder.token(self.ty, "null", self.depth).map_err(|error| self.decoder.fail(error))
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Value, E> {
        Err(self.decoder.fail(scalar::unexpected(&self.ty.kind, text)))
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut elements: A) -> Result<Value, A::Error> {
        let ty = match &self.ty.kind {
            _ if self.depth >= DEPTH_MAX => return Err(self.decoder.fail(CodecError::too_deep())),
            Kind::Array(ty) => ty,
            kind => return Err(self.decoder.fail(scalar::unexpected(kind, "["))),
        };
        let mut items = Vec::new();
        loop {
            let item = elements.next_element_seed(self.part(ty));
            match item.map_err(|error| self.decoder.locate(error, |error| error.in_element(items.len())))? {
                Some(item) => items.push(item),
                None => return Ok(Value::Array(items)),
            }
        }
    }

    fn visit_map<A: MapAccess<'de>>(self, members: A) -> Result<Value, A::Error> {
        let schema = self.decoder.schema;
        match &self.ty.kind {
            _ if self.depth >= DEPTH_MAX => Err(self.decoder.fail(CodecError::too_deep())),
            Kind::Map(keys, ty) => self.entries(keys, ty, members),
            Kind::Struct(id) => self.fields(&schema[*id], members),
            kind => Err(self.decoder.fail(scalar::unexpected(kind, "{"))),
        }
    }
}

/// A key as the position of a field, or as an unknown name. Fields that come in their order need no search.
struct FieldName<'a> {
    declared: &'a Struct,
    expected: usize,
}

impl<'de> DeserializeSeed<'de> for FieldName<'_> {
    type Value = Result<usize, String>;

    fn deserialize<D: de::Deserializer<'de>>(self, parser: D) -> Result<Self::Value, D::Error> {
        parser.deserialize_str(self)
    }
}

impl Visitor<'_> for FieldName<'_> {
    type Value = Result<usize, String>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the name of a field")
    }

    fn visit_str<E>(self, name: &str) -> Result<Self::Value, E> {
        let is_expected = self.declared.fields().get(self.expected).is_some_and(|field| field.name == name);
        Ok(if is_expected { Ok(self.expected) } else { self.declared.position(name).ok_or_else(|| excerpt(name)) })
    }
}
