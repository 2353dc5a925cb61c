//! A part of a record, with its type if the record has a schema.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use highwater_connect_api::model::{Codec, Kind, Schema, Type, Value};
use highwater_connect_api::{Data, Result};
use highwater_formats::json::JsonCodec;

/// What Debezium sends for an unchanged array of UUIDs: the name-based UUID of its default placeholder.
const UUID_PLACEHOLDER: &str = "b68a35a7-17ad-35b3-af2a-ae46edb4545a";

/// A value and its type.
#[derive(Clone, Copy, Debug)]
pub struct Datum<'a> {
    pub value: &'a Value,
    typed: Option<(&'a Schema, &'a Type)>,
}

/// What a named type means. Temporal ones have the nanoseconds of their unit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Logical {
    Date,
    Time(i64),
    /// A reading of a wall clock.
    Local(i64),
    Instant(i64),
    Duration(i64),
    /// In ISO 8601, like the next three.
    ZonedTimestamp,
    ZonedTime,
    Interval,
    /// ISO 8601 text, with the name of its column type: `date`, `time` or `timestamp`.
    Iso(&'static str),
    Json,
    Uuid,
    /// Little-endian.
    Bits,
    VariableDecimal,
    Point,
}

/// The nanoseconds in a millisecond.
pub const MILLI: i64 = 1_000_000;
/// The nanoseconds in a microsecond.
pub const MICRO: i64 = 1_000;

impl<'a> Datum<'a> {
    pub fn of(data: &'a Data) -> Self {
        let untyped = Self::schemaless(&data.value);
        data.schema.as_deref().map_or(untyped, |schema| Self::typed(schema, schema.root(), &data.value))
    }

    pub fn schemaless(value: &'a Value) -> Self {
        Self { value, typed: None }
    }

    fn typed(schema: &'a Schema, ty: &'a Type, value: &'a Value) -> Self {
        Self { value, typed: (!matches!(ty.kind, Kind::Any)).then_some((schema, ty)) }
    }

    /// Another value of the same type.
    pub fn with_value(self, value: &'a Value) -> Self {
        Self { value, ..self }
    }

    /// A value of a type that is a part of this one's.
    pub fn part(self, ty: Option<&'a Type>, value: &'a Value) -> Self {
        self.typed.zip(ty).map_or(Self::schemaless(value), |((schema, _), ty)| Self::typed(schema, ty, value))
    }

    pub fn ty(self) -> Option<&'a Type> {
        self.typed.map(|(_, ty)| ty)
    }

    pub fn is_null(self) -> bool {
        matches!(self.value, Value::Null)
    }

    /// The value inside a union, or else itself.
    pub fn branch(self) -> Self {
        match (self.value, self.ty().map(|ty| &ty.kind)) {
            (Value::Union(index, value), Some(Kind::Union(branches))) => {
                self.part(branches.get(*index).map(|branch| &branch.ty), value).branch()
            }
            _ => self,
        }
    }

    /// The fields of a struct, or the entries of a map whose keys are strings.
    pub fn fields(self) -> Option<Vec<(&'a str, Self)>> {
        match (self.value, self.typed) {
            (Value::Struct(values), Some((schema, Type { kind: Kind::Struct(id), .. }))) => {
                let fields = schema[*id].fields().iter().zip(values);
                Some(fields.map(|(field, value)| (field.name.as_str(), self.part(Some(&field.ty), value))).collect())
            }
            (Value::Map(entries), _) => {
                let entry = |(key, value): &'a (Value, Value)| Some((Self::schemaless(key).text()?, self.inner(value)));
                entries.iter().map(entry).collect()
            }
            _ => None,
        }
    }

    pub fn field(self, name: &str) -> Option<Self> {
        match (self.value, self.typed) {
            (Value::Struct(values), Some((schema, Type { kind: Kind::Struct(id), .. }))) => {
                let position = schema[*id].position(name)?;
                Some(self.part(Some(&schema[*id].fields()[position].ty), values.get(position)?))
            }
            (Value::Map(entries), _) => {
                let (_, value) = entries.iter().find(|(key, _)| matches!(key, Value::String(key) if key == name))?;
                Some(self.inner(value))
            }
            _ => None,
        }
    }

    /// An element of this array, or a value of this map.
    pub fn inner(self, value: &'a Value) -> Self {
        match self.ty().map(|ty| &ty.kind) {
            Some(Kind::Array(ty) | Kind::Map(_, ty)) => self.part(Some(ty), value),
            _ => Self::schemaless(value),
        }
    }

    /// A string, or an enum's symbol.
    pub fn text(self) -> Option<&'a str> {
        match (self.value, self.ty().map(|ty| &ty.kind)) {
            (Value::String(text), _) => Some(text),
            (Value::Enum(index), Some(Kind::Enum(symbols))) => symbols.symbols().get(*index).map(String::as_str),
            _ => None,
        }
    }

    /// An integer, or the number that represents a date or a time.
    pub fn integer(self) -> Option<i64> {
        match *self.value {
            Value::Int8(number) => Some(number.into()),
            Value::Int16(number) => Some(number.into()),
            Value::Int32(number) | Value::Date(number) | Value::Time(number) => Some(number.into()),
            Value::Int64(number) | Value::Timestamp(number) => Some(number),
            _ => None,
        }
    }

    pub fn json(self) -> Result<String> {
        let schema = self.typed.map_or_else(|| Schema::new(Kind::Any), |(schema, ty)| schema.with_root(ty.clone()));
        let mut json = Vec::new();
        JsonCodec::new(schema).encode(self.value, &mut json)?;
        Ok(String::from_utf8(json).expect("JSON is UTF-8"))
    }

    pub fn logical(self) -> Option<Logical> {
        match (self.value, self.ty().map(|ty| &ty.kind)) {
            (Value::Date(_), _) | (_, Some(Kind::Date)) => return Some(Logical::Date),
            (Value::Time(_), _) | (_, Some(Kind::Time)) => return Some(Logical::Time(MILLI)),
            (Value::Timestamp(_), _) | (_, Some(Kind::Timestamp)) => return Some(Logical::Instant(MILLI)),
            _ => {}
        }
        match self.typed? {
            (schema, Type { kind: Kind::Struct(id), .. }) => Logical::named(schema[*id].name()),
            (_, ty) => Logical::named(ty.name.as_deref()?),
        }
    }

    /// Whether this stands for a large value that the source did not send because it has not changed.
    pub fn is_placeholder(self, placeholder: &str) -> bool {
        match self.value {
            // Without a schema, bytes arrive as base64.
            Value::String(text) if self.typed.is_none() && text.len() == placeholder.len().div_ceil(3) * 4 => {
                *text == BASE64_STANDARD.encode(placeholder)
            }
            Value::String(text) => text == placeholder,
            Value::Bytes(bytes) => bytes == placeholder.as_bytes(),
            Value::Array(elements) => match elements.as_slice() {
                [Value::String(text)] if text == UUID_PLACEHOLDER => true,
                [only] => self.inner(only).is_placeholder(placeholder),
                _ => {
                    // An array of integers has one element for each byte of the placeholder.
                    let integers = elements.iter().map(|element| self.inner(element).integer());
                    integers.eq(placeholder.bytes().map(|byte| Some(byte.into())))
                }
            },
            Value::Map(entries) => matches!(entries.as_slice(), [(Value::String(key), _)] if key == placeholder),
            _ => false,
        }
    }
}

impl Logical {
    /// The meaning of one of Debezium's or Avro's names.
    fn named(name: &str) -> Option<Self> {
        Some(match name.strip_prefix("io.debezium.").unwrap_or(name) {
            "time.Date" => Self::Date,
            "time.Time" => Self::Time(MILLI),
            "time.MicroTime" | "time-micros" => Self::Time(MICRO),
            "time.NanoTime" => Self::Time(1),
            "time.Timestamp" | "local-timestamp-millis" => Self::Local(MILLI),
            "time.MicroTimestamp" | "local-timestamp-micros" => Self::Local(MICRO),
            "time.NanoTimestamp" | "local-timestamp-nanos" => Self::Local(1),
            "timestamp-micros" => Self::Instant(MICRO),
            "timestamp-nanos" => Self::Instant(1),
            "time.MicroDuration" => Self::Duration(MICRO),
            "time.NanoDuration" => Self::Duration(1),
            "time.ZonedTimestamp" => Self::ZonedTimestamp,
            "time.ZonedTime" => Self::ZonedTime,
            "time.Interval" => Self::Interval,
            "time.IsoDate" => Self::Iso("date"),
            "time.IsoTime" => Self::Iso("time"),
            "time.IsoTimestamp" => Self::Iso("timestamp"),
            "data.Json" => Self::Json,
            "data.Uuid" | "uuid" => Self::Uuid,
            "data.Bits" => Self::Bits,
            "data.VariableScaleDecimal" => Self::VariableDecimal,
            "data.geometry.Point" => Self::Point,
            _ => return None,
        })
    }
}
