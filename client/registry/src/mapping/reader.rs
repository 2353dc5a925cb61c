//! The deserializer for a value of a schema.

use std::any::type_name;
use std::borrow::Cow;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use highwater_formats::json::{JsonCodec, Shape};
use highwater_formats::model::{Codec, Field, Kind, Schema, Type, Value};
use serde::de::value::{MapAccessDeserializer, MapDeserializer, SeqDeserializer};
use serde::de::{DeserializeSeed, Deserializer, Error as _, IntoDeserializer, MapAccess, Visitor};
use serde::forward_to_deserialize_any;

use super::time::{self, MILLISECOND_NS, SECOND_NS, Temporal};
use super::{Error, RAW_PREFIX, is_named_after};

type Result<T> = std::result::Result<T, Error>;

#[derive(Clone, Copy)]
pub(super) struct Reader<'a> {
    schema: &'a Schema,
    ty: &'a Type,
    value: &'a Value,
    untyped: Untyped,
    /// The key of a map converts between strings and other scalars.
    is_key: bool,
}

/// What a type gets that asks for no form: `serde_json::Value`, and all within `flatten` and tagged or untagged enums.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Untyped {
    /// Base64, ISO 8601, and `{"branch": value}` where branches look alike.
    Json,
    /// Sequences of bytes, numbers for times, and bare values of unions.
    Native,
}

impl<'a> Reader<'a> {
    pub fn new(schema: &'a Schema, value: &'a Value, untyped: Untyped) -> Self {
        Self { schema, ty: schema.root(), value, untyped, is_key: false }
    }

    fn part(self, ty: &'a Type, value: &'a Value) -> Self {
        Self { ty, value, ..self }
    }

    /// Of a union: all branches, and the name of the value's.
    fn branches(self) -> Option<(&'a [Field], &'a str)> {
        let (Kind::Union(branches), Value::Union(position, _)) = (&self.ty.kind, self.value) else { return None };
        Some((branches, &branches[*position].name))
    }

    /// The content of a union, and any other value itself.
    fn bare(self) -> Self {
        let (Kind::Union(branches), Value::Union(position, content)) = (&self.ty.kind, self.value) else { return self };
        self.part(&branches[*position].ty, content)
    }

    /// The name of the branch, if the value is read as `{"branch": value}`.
    fn wrapper(self) -> Option<&'a str> {
        let (branches, name) = self.branches()?;
        let shape = match self.bare().value {
            Value::Null | Value::Union(..) => return None,
            Value::Boolean(_) => Shape::Boolean,
            Value::Int8(_) | Value::Int16(_) | Value::Int32(_) | Value::Int64(_) => Shape::Number,
            Value::Float32(_) | Value::Float64(_) | Value::Decimal(_) => Shape::Number,
            Value::String(_) | Value::Bytes(_) | Value::Enum(_) => Shape::String,
            Value::Date(_) | Value::Time(_) | Value::Timestamp(_) => Shape::String,
            Value::Array(_) => Shape::Array,
            Value::Map(_) | Value::Struct(_) => Shape::Object,
        };
        (self.untyped == Untyped::Json && shape.is_wrapped_in(branches)).then_some(name)
    }

    fn integer(self) -> Option<i128> {
        match (&self.ty.kind, self.value) {
            (_, &(Value::Int32(number) | Value::Date(number) | Value::Time(number))) => Some(number.into()),
            (_, &(Value::Int64(number) | Value::Timestamp(number))) => Some(number.into()),
            (_, Value::Decimal(number)) => number.fit(None, 0).ok()?.unscaled(),
            (Kind::Enum(symbols), &Value::Enum(position)) => {
                Some(symbols.number(position).map_or(position as i128, i128::from))
            }
            (_, Value::String(text)) if self.is_key => text.parse().ok(),
            (_, Value::String(_)) => Some(self.nanoseconds()?.div_euclid(MILLISECOND_NS)),
            _ => None,
        }
    }

    /// Of a date, a time or a timestamp: the nanoseconds since the Unix epoch, or since midnight.
    fn nanoseconds(self) -> Option<i128> {
        let temporal = Temporal::of(self.ty)?;
        match self.value {
            Value::String(text) => temporal.parse_ns(text),
            _ => Some(self.integer()? * temporal.unit_ns),
        }
    }

    /// The text of a value that a string can hold.
    fn text(self) -> Option<Cow<'a, str>> {
        match (&self.ty.kind, self.value) {
            (_, Value::String(text)) => Some(text.into()),
            (_, Value::Bytes(bytes)) => Some(BASE64.encode(bytes).into()),
            (Kind::Enum(symbols), Value::Enum(position)) => Some(symbols.symbols()[*position].as_str().into()),
            (Kind::Decimal { scale, .. }, Value::Decimal(number)) => {
                Some(number.fit(None, *scale).as_ref().unwrap_or(number).to_string().into())
            }
            (_, Value::Boolean(truth)) if self.is_key => Some(truth.to_string().into()),
            _ if self.is_key => Some(self.integer()?.to_string().into()),
            _ => Temporal::of(self.ty)?.print(self.integer()?).map(Cow::from),
        }
    }

    fn bytes(self) -> Option<Cow<'a, [u8]>> {
        match (&self.ty.kind, self.value) {
            (_, Value::Bytes(bytes)) => Some(bytes[..].into()),
            (Kind::Decimal { scale, .. }, Value::Decimal(number)) => {
                Some(number.fit(None, *scale).ok()?.to_be_bytes().into())
            }
            _ => None,
        }
    }

    fn visit_scalar<'de, V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        let is_native = self.untyped == Untyped::Native;
        match self.value {
            Value::Null => visitor.visit_unit(),
            _ if self.is_key && !is_native => self.visit_text(visitor),
            Value::Boolean(truth) => visitor.visit_bool(*truth),
            Value::Int32(number) => visit_integer((*number).into(), visitor),
            Value::Int64(number) => visit_integer((*number).into(), visitor),
            // By its digits, 0.1 stays 0.1.
            Value::Float32(number) => visit_float(number.to_string().parse().map_err(Error::custom)?, visitor),
            Value::Float64(number) => visit_float(*number, visitor),
            Value::Decimal(_) if let Some(digits) = self.text() => visit_decimal(&digits, visitor),
            Value::Bytes(_) if is_native => self.deserialize_seq(visitor),
            Value::Date(_) | Value::Time(_) | Value::Timestamp(_) if is_native => self.deserialize_i128(visitor),
            Value::String(_) if is_native && let Some(ns) = self.nanoseconds() => {
                visit_integer(ns.div_euclid(MILLISECOND_NS), visitor)
            }
            _ => self.visit_text(visitor),
        }
    }

    fn visit_text<'de, V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        let text =
            self.text().ok_or_else(|| Error::custom(format_args!("the {} is out of range", self.value.kind_name())))?;
        visitor.visit_str(&text)
    }

    fn fields(self, fields: &'a [Field], values: &'a [Value]) -> Fields<'a> {
        Fields { parent: self, fields, values, position: 0 }
    }

    /// The value as the one entry of a map.
    fn named<'de>(self, name: &'a str) -> impl MapAccess<'de, Error = Error> {
        MapDeserializer::new(std::iter::once((name, self)))
    }
}

macro_rules! forward {
    ($target:ident: $($method:ident($($ignored:ty),*))*) => {$(
        fn $method<V: Visitor<'de>>(self, $(_: $ignored,)* visitor: V) -> Result<V::Value> {
            self.$target(visitor)
        }
    )*};
}

impl<'de> Deserializer<'de> for Reader<'_> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        let bare = self.bare();
        if let Some(branch) = self.wrapper() {
            return visitor.visit_map(bare.named(branch));
        }
        match (&bare.ty.kind, bare.value) {
            (Kind::Struct(id), Value::Struct(values)) => {
                visitor.visit_map(self.fields(self.schema[*id].fields(), values))
            }
            (Kind::Array(ty), Value::Array(elements)) => {
                SeqDeserializer::new(elements.iter().map(|element| self.part(ty, element))).deserialize_any(visitor)
            }
            (Kind::Map(key_type, value_type), Value::Map(entries)) => {
                let keys = Self { is_key: true, ..self };
                let entries =
                    entries.iter().map(|(key, value)| (keys.part(key_type, key), self.part(value_type, value)));
                MapDeserializer::new(entries).deserialize_any(visitor)
            }
            _ => bare.visit_scalar(visitor),
        }
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match self.bare().value {
            Value::Boolean(truth) => visitor.visit_bool(*truth),
            Value::String(text)
                if self.is_key
                    && let Ok(truth) = text.parse() =>
            {
                visitor.visit_bool(truth)
            }
            _ => self.bare().deserialize_any(visitor),
        }
    }

    fn deserialize_i128<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match self.bare().integer() {
            Some(number) => visit_integer(number, visitor),
            None => self.bare().deserialize_any(visitor),
        }
    }

    fn deserialize_u128<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        let has_digits = self.is_key || matches!(self.bare().value, Value::Decimal(_));
        match self.bare().text().filter(|_| has_digits).and_then(|digits| digits.parse().ok()) {
            Some(number) => visitor.visit_u128(number),
            None => self.deserialize_i128(visitor),
        }
    }

    fn deserialize_f32<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match *self.bare().value {
            Value::Float32(number) => visitor.visit_f32(number),
            Value::Float64(number) if number.is_finite() && (number as f32).is_infinite() => {
                Err(Error::custom(format_args!("{number:?} is out of range for f32")))
            }
            _ => self.deserialize_f64(visitor),
        }
    }

    fn deserialize_f64<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match self.value {
            Value::String(text)
                if self.is_key
                    && let Ok(number) = text.parse() =>
            {
                visitor.visit_f64(number)
            }
            _ => self.bare().deserialize_any(visitor),
        }
    }

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        let bare = self.bare();
        match bare.value {
            // A UUID asks for a string, and takes its 16 bytes too.
            Value::Bytes(bytes) if type_name::<V::Value>().ends_with("::Uuid") => visitor.visit_bytes(bytes),
            _ if let Some(text) = bare.text() => visitor.visit_str(&text),
            _ => bare.deserialize_any(visitor),
        }
    }

    fn deserialize_bytes<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match self.bare().bytes() {
            Some(bytes) => visitor.visit_bytes(&bytes),
            None => self.bare().deserialize_any(visitor),
        }
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        let bare = self.bare();
        match (&bare.ty.kind, bare.value) {
            (Kind::Struct(id), Value::Struct(values)) => {
                let tuple =
                    self.schema[*id].fields().iter().zip(values).map(|(field, value)| self.part(&field.ty, value));
                SeqDeserializer::new(tuple).deserialize_any(visitor)
            }
            _ if let Some(bytes) = bare.bytes() => SeqDeserializer::new(bytes.iter().copied()).deserialize_any(visitor),
            _ => bare.deserialize_any(visitor),
        }
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        if matches!(self.value, Value::Null) { visitor.visit_none() } else { visitor.visit_some(self) }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, name: &'static str, visitor: V) -> Result<V::Value> {
        if !name.starts_with(RAW_PREFIX) {
            return visitor.visit_newtype_struct(self);
        }
        let mut json = Vec::new();
        JsonCodec::new(self.schema.with_root(self.ty.clone())).encode(self.value, &mut json).map_err(Error)?;
        visitor.visit_map(MapDeserializer::new(std::iter::once((name, String::from_utf8_lossy(&json)))))
    }

    fn deserialize_struct<V: Visitor<'de>>(self, _: &str, fields: &[&str], visitor: V) -> Result<V::Value> {
        // A struct may stand for a union, with an optional field for each branch.
        if let Some((branches, name)) = self.branches()
            && branches.iter().any(|branch| fields.contains(&branch.name.as_str()))
            && (self.wrapper().is_some() || !matches!(self.bare().value, Value::Struct(_) | Value::Map(_)))
        {
            return visitor.visit_map(self.bare().named(name));
        }

        let bare = self.bare();
        if let (Kind::Struct(id), Value::Struct(values)) = (&bare.ty.kind, bare.value)
            && time::is_protobuf_duration(&self.schema[*id])
            && fields == time::DURATION_FIELDS
        {
            let parts = self.schema[*id].fields().iter().zip(values).map(|(field, value)| self.part(&field.ty, value));
            return visitor.visit_map(MapDeserializer::new(time::DURATION_FIELDS.into_iter().zip(parts)));
        }

        if let Some(names) = time::STRUCTS.into_iter().find(|names| names == fields)
            && let Some(ns) = bare.nanoseconds()
        {
            let parts = [ns.div_euclid(SECOND_NS) as i64, ns.rem_euclid(SECOND_NS) as i64];
            return visitor.visit_map(MapDeserializer::new(names.into_iter().zip(parts)));
        }
        bare.deserialize_any(visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(self, _: &str, variants: &[&str], visitor: V) -> Result<V::Value> {
        let bare = self.bare();
        // An enum of symbols may have one that is named like its branch. That fails the first attempt.
        let is_symbol = self.untyped == Untyped::Native && bare.text().is_some_and(|text| variants.contains(&&*text));
        if let Some((_, branch)) = self.branches()
            && let Some(variant) = variant_of(branch, variants)
            && !is_symbol
        {
            return visitor.visit_enum(MapAccessDeserializer::new(bare.named(variant)));
        }

        match (&bare.ty.kind, bare.value) {
            (Kind::Struct(id), Value::Struct(values)) if values.len() == 1 => {
                visitor.visit_enum(MapAccessDeserializer::new(self.fields(self.schema[*id].fields(), values)))
            }
            (Kind::Map(_, ty), Value::Map(entries)) if let [(Value::String(variant), content)] = &entries[..] => {
                visitor.visit_enum(MapAccessDeserializer::new(self.part(ty, content).named(variant)))
            }
            // A number without a symbol is an unknown variant, which `#[serde(other)]` takes.
            (Kind::Enum(_), Value::Int32(number)) => visitor.visit_enum(number.to_string().into_deserializer()),
            _ if let Some(symbol) = bare.text() => visitor.visit_enum(symbol.into_deserializer()),
            _ if let Some((_, branch)) = self.branches() => visitor.visit_enum(branch.into_deserializer()),
            _ => bare.deserialize_any(visitor),
        }
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_unit()
    }

    forward!(deserialize_i128: deserialize_i8() deserialize_i16() deserialize_i32() deserialize_i64());
    forward!(deserialize_i128: deserialize_u8() deserialize_u16() deserialize_u32() deserialize_u64());
    forward!(deserialize_str: deserialize_string() deserialize_char() deserialize_identifier());
    forward!(deserialize_bytes: deserialize_byte_buf());
    forward!(deserialize_seq: deserialize_tuple(usize) deserialize_tuple_struct(&str, usize));
    forward_to_deserialize_any! { unit unit_struct map }
}

impl IntoDeserializer<'_, Error> for Reader<'_> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

/// The fields of a struct. It adds their names to the paths of errors.
struct Fields<'a> {
    parent: Reader<'a>,
    fields: &'a [Field],
    values: &'a [Value],
    position: usize,
}

impl<'de> MapAccess<'de> for Fields<'_> {
    type Error = Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        let Some(field) = self.fields.get(self.position) else { return Ok(None) };
        seed.deserialize(field.name.as_str().into_deserializer()).map(Some)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value> {
        let Field { name, ty } = &self.fields[self.position];
        let value = self.parent.part(ty, &self.values[self.position]);
        self.position += 1;
        seed.deserialize(value).map_err(|Error(error)| Error(error.in_field(name)))
    }
}

fn variant_of<'v>(branch: &str, variants: &[&'v str]) -> Option<&'v str> {
    let exact = variants.iter().find(|variant| **variant == branch);
    exact.or_else(|| variants.iter().find(|variant| is_named_after(variant, branch))).copied()
}

fn visit_integer<'de, V: Visitor<'de>>(number: i128, visitor: V) -> Result<V::Value> {
    if let Ok(number) = number.try_into() {
        visitor.visit_u64(number)
    } else if let Ok(number) = number.try_into() {
        visitor.visit_i64(number)
    } else {
        visitor.visit_i128(number)
    }
}

/// `serde_json::Value` would turn a float that is not finite into null, so it gets the float's name.
fn visit_float<'de, V: Visitor<'de>>(number: f64, visitor: V) -> Result<V::Value> {
    if !number.is_finite() && type_name::<V::Value>() == type_name::<serde_json::Value>() {
        return visitor.visit_string(number.to_string().replace("inf", "Infinity"));
    }
    visitor.visit_f64(number)
}

/// The types of `rust_decimal` and `bigdecimal` take any form, and would lose digits in a float.
fn visit_decimal<'de, V: Visitor<'de>>(digits: &str, visitor: V) -> Result<V::Value> {
    let target = type_name::<V::Value>();
    if target.contains("rust_decimal::") || target.contains("bigdecimal::") {
        visitor.visit_str(digits)
    } else if let Ok(number) = digits.parse() {
        visitor.visit_u64(number)
    } else if let Ok(number) = digits.parse() {
        visitor.visit_i64(number)
    } else {
        visitor.visit_f64(serde_json::from_str(digits).map_err(Error::custom)?)
    }
}
