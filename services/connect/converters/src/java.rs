//! The text that Java's `toString` gives a value.

pub(crate) mod number;

use std::borrow::Cow;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use highwater_calendar::DAY_MS;
use highwater_calendar::java::date_to_string;
use highwater_connect_api::Data;
use highwater_connect_api::model::{Field, Kind, Schema, Value};

/// The text that Java's `toString` gives `data`, such as `Struct{id=1,tags=[a, b]}`, in a JVM whose time zone is UTC.
///
/// Null is `null`. Bytes are Base64, where Java prints an address.
pub fn to_string(data: &Data) -> Cow<'_, str> {
    if let Value::String(text) = &data.value {
        return text.into();
    }
    let mut out = Vec::new();
    write(Typed::of(data), &mut out);
    String::from_utf8(out).expect("every part is UTF-8").into()
}

fn write(typed: Typed<'_>, out: &mut Vec<u8>) {
    match typed.value {
        Value::Array(_) => join(typed.items(), b"[", b", ", b"]", out, write),
        Value::Map(_) => join(typed.entries(), b"{", b", ", b"}", out, |(key, value), out| {
            write(key, out);
            out.push(b'=');
            write(value, out);
        }),
        Value::Struct(_) | Value::Union(..) => {
            let fields = typed.fields().filter(|(_, field)| *field.value != Value::Null);
            join(fields, b"Struct{", b",", b"}", out, |(field, value), out| {
                out.extend_from_slice(field.name.as_bytes());
                out.push(b'=');
                write(value, out);
            });
        }
        _ => match typed.instant_ms() {
            Some(ms) => out.extend_from_slice(date_to_string(ms).as_bytes()),
            None => typed.write_scalar(out),
        },
    }
}

pub(crate) fn join<T>(
    items: impl Iterator<Item = T>,
    open: &[u8],
    separator: &[u8],
    close: &[u8],
    out: &mut Vec<u8>,
    write: impl Fn(T, &mut Vec<u8>),
) {
    out.extend_from_slice(open);
    for (index, item) in items.enumerate() {
        if index > 0 {
            out.extend_from_slice(separator);
        }
        write(item, out);
    }
    out.extend_from_slice(close);
}

/// A value with its kind, seen as Connect's types: an enum is its symbol, and a union is a struct of its branches.
#[derive(Clone, Copy)]
pub(crate) struct Typed<'a> {
    schema: Option<&'a Schema>,
    kind: &'a Kind,
    pub value: &'a Value,
}

impl<'a> Typed<'a> {
    pub(crate) fn of(data: &'a Data) -> Self {
        let schema = data.schema.as_deref();
        Self { schema, kind: schema.map_or(&Kind::Any, |schema| &schema.root().kind), value: &data.value }
    }

    pub(crate) fn items(self) -> impl Iterator<Item = Self> {
        let kind = if let Kind::Array(item) = self.kind { &item.kind } else { &Kind::Any };
        let items = if let Value::Array(items) = self.value { items.as_slice() } else { &[] };
        items.iter().map(move |value| Self { kind, value, ..self })
    }

    pub(crate) fn entries(self) -> impl Iterator<Item = (Self, Self)> {
        let (key_kind, kind) = match self.kind {
            Kind::Map(key, item) => (&key.kind, &item.kind),
            _ => (&Kind::Any, &Kind::Any),
        };
        let entries = if let Value::Map(entries) = self.value { entries.as_slice() } else { &[] };
        entries
            .iter()
            .map(move |(key, value)| (Self { kind: key_kind, value: key, ..self }, Self { kind, value, ..self }))
    }

    pub(crate) fn fields(self) -> impl Iterator<Item = (&'a Field, Self)> {
        let fields = match (self.kind, self.schema) {
            (Kind::Struct(id), Some(schema)) => schema[*id].fields(),
            (Kind::Union(branches), _) => branches,
            _ => &[],
        };
        fields.iter().enumerate().map(move |(position, field)| {
            let value = match self.value {
                Value::Struct(values) => values.get(position).unwrap_or(&Value::Null),
                Value::Union(branch, value) if *branch == position => value,
                _ => &Value::Null,
            };
            (field, Self { kind: &field.ty.kind, value, ..self })
        })
    }

    /// The string, or the enum's symbol.
    pub(crate) fn text(self) -> Option<&'a str> {
        match (self.kind, self.value) {
            (_, Value::String(text)) => Some(text),
            (Kind::Enum(symbols), Value::Enum(position)) => symbols.symbols().get(*position).map(String::as_str),
            _ => None,
        }
    }

    /// The `java.util.Date` of a date, a time or a timestamp.
    pub(crate) fn instant_ms(self) -> Option<i64> {
        match *self.value {
            Value::Date(days) => Some(i64::from(days) * DAY_MS),
            Value::Time(ms) => Some(ms.into()),
            Value::Timestamp(ms) => Some(ms),
            _ => None,
        }
    }

    /// Writes a value that has no parts and is no instant.
    pub(crate) fn write_scalar(self, out: &mut Vec<u8>) {
        match self.value {
            Value::Boolean(value) => out.extend_from_slice(if *value { b"true" } else { b"false" }),
            Value::Int8(value) => number::write_integer(*value, out),
            Value::Int16(value) => number::write_integer(*value, out),
            Value::Int32(value) => number::write_integer(*value, out),
            Value::Int64(value) => number::write_integer(*value, out),
            Value::Float32(value) => number::write_float(*value, out),
            Value::Float64(value) => number::write_float(*value, out),
            Value::Decimal(value) => number::write_decimal(value, out),
            Value::Bytes(bytes) => out.extend_from_slice(STANDARD.encode(bytes).as_bytes()),
            _ => out.extend_from_slice(self.text().unwrap_or("null").as_bytes()),
        }
    }
}
