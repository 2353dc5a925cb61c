//! JSON lines on standard output.

use bytes::Bytes;
use highwater_client_machine::TopicPartition;
pub use highwater_program::terminal::json::{print, write_line};
use highwater_wire::records::Record;
use serde::ser::Error as _;
use serde::{Serialize, Serializer};
use serde_json::value::RawValue;

/// Bytes that are mostly text: a JSON string where they are UTF-8, else an object `{"base64": "..."}`.
#[derive(Clone, Copy, Debug)]
pub struct Text<'a>(pub &'a [u8]);

impl Serialize for Text<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        #[derive(Serialize)]
        struct Binary {
            base64: String,
        }
        match std::str::from_utf8(self.0) {
            Ok(text) => serializer.serialize_str(text),
            Err(_) => Binary { base64: base64(self.0) }.serialize(serializer),
        }
    }
}

/// A record.
#[derive(Serialize)]
pub struct RecordRow<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    topic: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    partition: Option<i32>,
    offset: i64,
    timestamp: i64,
    key: Option<Part<'a>>,
    value: Option<Part<'a>>,
    headers: Vec<HeaderRow<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    delivery_count: Option<u16>,
}

/// A key or a value.
struct Part<'a> {
    bytes: &'a [u8],
    is_json: bool,
}

impl Serialize for Part<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if !self.is_json {
            return Text(self.bytes).serialize(serializer);
        }
        serde_json::from_slice::<&RawValue>(self.bytes).map_err(S::Error::custom)?.serialize(serializer)
    }
}

#[derive(Serialize)]
struct HeaderRow<'a> {
    name: &'a str,
    value: Option<Text<'a>>,
}

impl<'a> RecordRow<'a> {
    /// A record of a partition, if that is known.
    pub fn of(partition: Option<&'a TopicPartition>, record: &'a Record) -> Self {
        let header = |(name, value): &'a (String, Option<Bytes>)| HeaderRow { name, value: value.as_deref().map(Text) };
        Self {
            topic: partition.map(|partition| partition.topic.as_str()),
            partition: partition.map(|partition| partition.index.0),
            offset: record.offset,
            timestamp: record.timestamp,
            key: record.key.as_deref().map(|bytes| Part { bytes, is_json: false }),
            value: record.value.as_deref().map(|bytes| Part { bytes, is_json: false }),
            headers: record.headers.iter().map(header).collect(),
            delivery_count: None,
        }
    }

    /// Adds the delivery count of a record from a share group.
    pub(crate) fn with_delivery_count(self, delivery_count: Option<u16>) -> Self {
        Self { delivery_count, ..self }
    }

    /// Embeds a key or a value that is JSON text as it is, instead of as a string.
    pub(crate) fn with_json(self, is_key_json: bool, is_value_json: bool) -> Self {
        Self {
            key: self.key.map(|key| Part { is_json: is_key_json, ..key }),
            value: self.value.map(|value| Part { is_json: is_value_json, ..value }),
            ..self
        }
    }
}

/// Standard base64 with padding (RFC 4648).
fn base64(bytes: &[u8]) -> String {
    const ALPHABET: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let mut text = String::with_capacity(bytes.len().div_ceil(3) * 4);
    for chunk in bytes.chunks(3) {
        let group = chunk.iter().fold(0, |group, byte| group << 8 | u32::from(*byte)) << (8 * (3 - chunk.len()));
        for place in 0..4 {
            let digit = ALPHABET[(group >> (18 - 6 * place) & 0x3f) as usize];
            text.push(if place <= chunk.len() { char::from(digit) } else { '=' });
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn base64_is_padded() {
        // The vectors of RFC 4648.
        let cases =
            [("", ""), ("f", "Zg=="), ("fo", "Zm8="), ("foo", "Zm9v"), ("foob", "Zm9vYg=="), ("foobar", "Zm9vYmFy")];
        for (plain, encoded) in cases {
            assert_eq!(base64(plain.as_bytes()), encoded);
        }
    }

    #[test]
    fn bytes_are_text_where_they_can_be() {
        let line = |bytes: &[u8]| serde_json::to_string(&Text(bytes)).unwrap();
        assert_eq!(line("a\"ü".as_bytes()), r#""a\"ü""#);
        assert_eq!(line(&[0xff]), r#"{"base64":"/w=="}"#);
    }
}
