//! `SimpleHeaderConverter`: values as text, and a type inferred from the text.

mod infer;
mod scalar;

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use highwater_calendar::DAY_MS;
use highwater_calendar::java::{print_date, print_time, print_timestamp};
use highwater_connect_api::model::{Kind, Schema, Value};
use highwater_connect_api::{Data, Description, HeaderConverter, Result, Setup};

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
        let Some((kind, value)) = bytes.and_then(|bytes| infer::parse(&String::from_utf8_lossy(bytes))) else {
            return Ok(Data::NULL);
        };
        Ok(Data { schema: Some(self.schema(kind)), value })
    }

    /// Arrays and maps are not checked, since equal ones have many spellings.
    fn alters(&self, bytes: &[u8]) -> bool {
        let Ok(text) = str::from_utf8(bytes) else { return true };
        let Some((_, value)) = infer::parse(text) else { return false };

        match value {
            Value::String(_) | Value::Boolean(_) | Value::Array(_) | Value::Map(_) => false,
            Value::Date(days) => print_date(i64::from(days) * DAY_MS) != text,
            Value::Time(ms) => print_time(ms.into()) != text,
            Value::Timestamp(ms) => print_timestamp(ms) != text,
            number => !is_spelling_of(text, number),
        }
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

/// Whether `number` prints as `text`. An equal value is not enough: `1.10` and `1.1` may be versions.
fn is_spelling_of(text: &str, number: Value) -> bool {
    let mut bytes = Vec::new();
    Typed::of(&Data::schemaless(number)).write_scalar(&mut bytes);
    bytes == text.as_bytes()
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
                if let (Value::Null, Some(default)) = (value.value, &field.ty.default) {
                    value.value = default;
                }
                write_quoted(field.name.as_bytes(), out);
                out.push(b':');
                write_part(value, out);
            })
        }
        _ => match typed.instant_ms() {
            Some(ms) => out.extend_from_slice(instant(ms).as_bytes()),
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

/// Java chooses the form by the instant, not by its type.
fn instant(ms: i64) -> String {
    match ms {
        ..DAY_MS => print_time(ms),
        _ if ms % DAY_MS == 0 => print_date(ms),
        _ => print_timestamp(ms),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_header_is_altered_only_if_it_loses_information() {
        let converter = SimpleHeaderConverter { recent: VecDeque::new() };
        for text in ["007", "007.0", "1.0", "1.10", "+4930123", "1,2", "12:30", "12e3", "1700000000.123", "2030-13-45"]
        {
            assert!(converter.alters(text.as_bytes()), "{text}");
        }
        assert!(converter.alters(&[0xff]));

        let numbers = ["7", "-7", "1.5", "18446744073709551615"];
        let instants = ["1969-12-31", "12:30:00.000Z", "2030-01-02T00:00:00.000Z"];
        let others = ["", "null", "true", "1.2.3", "2030-01-02T03:04:05Z", "[1, 2]"];
        for text in numbers.into_iter().chain(instants).chain(others) {
            assert!(!converter.alters(text.as_bytes()), "{text}");
        }
    }
}
