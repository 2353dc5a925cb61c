//! `SimpleHeaderConverter`: values as text, and a type inferred from the text.
//!
//! Unlike in Java, a type is inferred only if its value is written as the same text again. `007` and `1.10` stay text.

mod infer;
mod scalar;

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use highwater_calendar::DAY_MS;
use highwater_calendar::java::{print_date, print_time, print_timestamp};
use highwater_connect_api::model::{Kind, Schema, Value};
use highwater_connect_api::{Data, Description, HeaderConverter, Result, Setup};

use self::scalar::Inferred;
use crate::Local;
use crate::java::{Typed, join};

/// How many inferred schemas are kept, so that headers of one type share an `Arc`.
const RECENT_SCHEMAS_MAX: usize = 32;

pub(crate) struct SimpleHeaderConverter {
    recent: VecDeque<Arc<Schema>>,
}

impl Local for SimpleHeaderConverter {
    const DESCRIPTION: Description = Description {
        classes: &["org.apache.kafka.connect.storage.SimpleHeaderConverter"],
        summary: "Writes a header as text, and infers a number, a time, an array or a map from the text that it reads.",
        keys: &[],
    };

    fn create(_: &Setup) -> Result<Self> {
        Ok(Self { recent: VecDeque::new() })
    }
}

impl HeaderConverter for SimpleHeaderConverter {
    fn encode(&mut self, data: &Data) -> Result<Option<Bytes>> {
        if data.is_null() {
            return Ok(None);
        }
        let mut out = Vec::new();
        write(Typed::of(data), &mut out);
        Ok(Some(out.into()))
    }

    fn decode(&mut self, bytes: Option<&Bytes>) -> Result<Data> {
        let Some(bytes) = bytes else { return Ok(Data::NULL) };
        let (kind, value) = match str::from_utf8(bytes) {
            Ok(text) => literal(text).unwrap_or_else(|| (Kind::String, Value::String(text.to_owned()))),
            Err(_) => (Kind::Bytes, Value::Bytes(bytes.clone())),
        };
        Ok(Data { schema: Some(self.schema(kind)), value })
    }
}

impl SimpleHeaderConverter {
    fn schema(&mut self, kind: Kind) -> Arc<Schema> {
        if let Some(known) = self.recent.iter().find(|schema| schema.root().kind == kind) {
            return Arc::clone(known);
        }
        self.recent.truncate(RECENT_SCHEMAS_MAX - 1);
        self.recent.push_front(Arc::new(Schema::new(kind)));
        Arc::clone(&self.recent[0])
    }
}

/// The value that is written as `text`, unless that is a string.
fn literal(text: &str) -> Option<Inferred> {
    let (kind, value) = infer::parse(text)?;
    let data = Data::schemaless(value);

    let mut written = Vec::new();
    write(Typed::of(&data), &mut written);
    let is_same = match data.value {
        Value::Array(_) | Value::Map(_) => written.into_iter().eq(without_spacing(text)),
        Value::Timestamp(ms) => print_timestamp(ms) == text,
        _ => written == text.as_bytes(),
    };
    is_same.then_some((kind, data.value))
}

/// The bytes of `text`, without the white space outside of quotes.
fn without_spacing(text: &str) -> impl Iterator<Item = u8> {
    let mut is_quoted = false;
    text.bytes().filter(move |&byte| {
        is_quoted ^= byte == b'"';
        is_quoted || !byte.is_ascii_whitespace()
    })
}

fn write(typed: Typed<'_>, out: &mut Vec<u8>) {
    match typed.value {
        Value::Array(_) => join(typed.items(), b"[", b",", b"]", out, write_part),
        Value::Map(_) => join(typed.entries(), b"{", b",", b"}", out, |(key, value), out| {
            write_part(key, out);
            out.push(b':');
            write_part(value, out);
        }),
        Value::Struct(_) | Value::Union(..) => {
            join(typed.fields(), b"{", b",", b"}", out, |(field, mut value), out| {
                if let (Value::Null, Some(default), false) = (value.value, &field.ty.default, field.ty.optional) {
                    value.value = default;
                }
                write_quoted(field.name.as_bytes(), out);
                out.push(b':');
                write_part(value, out);
            })
        }
        _ => match typed.instant_ms() {
            Some(ms) => out.extend_from_slice(instant(ms, typed.value).as_bytes()),
            None => typed.write_scalar(out),
        },
    }
}

/// Within an array, a map or a struct, text is quoted.
fn write_part(typed: Typed<'_>, out: &mut Vec<u8>) {
    if typed.text().is_none() && !matches!(typed.value, Value::Bytes(_)) {
        return write(typed, out);
    }
    let mut text = Vec::new();
    typed.write_scalar(&mut text);
    write_quoted(&text, out);
}

fn write_quoted(text: &[u8], out: &mut Vec<u8>) {
    out.push(b'"');
    for &byte in text {
        if matches!(byte, b'"' | b'\\') {
            out.push(b'\\');
        }
        out.push(byte);
    }
    out.push(b'"');
}

/// As in Java, an instant at midnight is a date. Java also takes every instant before 1970-01-02 for a time of day.
fn instant(ms: i64, value: &Value) -> String {
    match value {
        Value::Time(_) if ms < DAY_MS => print_time(ms),
        _ if ms % DAY_MS == 0 => print_date(ms),
        _ => print_timestamp(ms),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decode(bytes: &[u8]) -> Data {
        SimpleHeaderConverter { recent: VecDeque::new() }.decode(Some(&Bytes::copy_from_slice(bytes))).unwrap()
    }

    #[test]
    fn a_header_that_would_not_be_written_again_stays_as_it_is() {
        let numbers = ["007", "007.0", "1.0", "1.10", "+4930123", "1,2", "12e3", "1700000000.123", " 7"];
        let instants = ["12:30", "2030-13-45", "25:00:00.000Z", "2030-01-02T03:04:05Z"];
        let others = ["", "null", "1.2.3", "[007]", "[1] and more", "[1.5,16777217]", "{1:2,1:3}", r#"["a, ,b"]"#];
        for text in numbers.into_iter().chain(instants).chain(others) {
            assert_eq!(decode(text.as_bytes()).value, Value::String(text.into()));
        }
        assert_eq!(decode(b"\xff7").value, Value::Bytes(Bytes::from_static(b"\xff7")));
    }

    #[test]
    fn other_headers_get_a_type() {
        for (text, kind) in [
            ("-7", "int8"),
            ("1.5", "float32"),
            ("18446744073709551615", "decimal"),
            ("true", "boolean"),
            ("1969-12-31", "date"),
            ("12:30:00.000Z", "time"),
            ("2030-01-02T00:00:00.000Z", "timestamp"),
            ("1969-12-31T12:30:00.000Z", "timestamp"),
            ("[1, 2]", "array"),
            (r#"{"a b": 1}"#, "map"),
        ] {
            assert_eq!(decode(text.as_bytes()).value.kind_name(), kind, "{text}");
        }
    }

    #[test]
    fn an_instant_before_1970_keeps_its_date() {
        let mut converter = SimpleHeaderConverter { recent: VecDeque::new() };
        for text in ["1969-12-31", "1969-12-31T12:30:00.000Z"] {
            assert_eq!(converter.encode(&decode(text.as_bytes())).unwrap().unwrap(), text);
        }
    }
}
