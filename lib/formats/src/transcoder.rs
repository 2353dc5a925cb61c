//! Converts between JSON text and the keys or values of one registered schema, with their framing.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::framing::{Framed, SchemaRef, write_message_indexes};
use crate::json::{self, Json, JsonCodec};
use crate::model::{Codec, CodecError};
use crate::{ParsedSchema, SchemaType, avro, protobuf};

/// The messages of one Protobuf schema whose conversions are kept.
const MESSAGES_MAX: usize = 64;

/// How Avro and Protobuf appear in JSON. A document of a JSON Schema is always itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JsonForm {
    /// That of [`JsonCodec`], which is the same for both. A document of a JSON Schema is not validated when it is read.
    /// A text that does not fit is encoded from the standard form, unless that could change a value.
    Plain,
    /// Avro's JSON encoding, and the proto3 JSON mapping.
    Standard,
}

/// The conversions of one schema.
#[derive(Debug)]
pub struct Transcoder {
    schema: ParsedSchema,
    form: JsonForm,
    /// By the indexes of the Protobuf message. The other languages have one entry, without indexes.
    conversions: BTreeMap<Vec<usize>, Arc<Conversion>>,
}

impl Transcoder {
    /// A transcoder that builds each conversion when it is first needed.
    pub fn new(schema: ParsedSchema, form: JsonForm) -> Self {
        Self { schema, form, conversions: BTreeMap::new() }
    }

    /// The schema.
    pub fn schema(&self) -> &ParsedSchema {
        &self.schema
    }

    /// The encoder for the schema under this id. Only Protobuf uses `message_indexes`.
    pub fn encoder(&mut self, id: i32, message_indexes: &[usize]) -> Result<FramingEncoder, CodecError> {
        let mut prefix = Vec::new();
        let mut indexes = Vec::new();
        SchemaRef::Id(id).write(&mut prefix);
        if self.schema.kind() == SchemaType::Protobuf {
            indexes = message_indexes.to_vec();
            write_message_indexes(&indexes, &mut prefix);
        }
        Ok(FramingEncoder { prefix, conversion: self.conversion(indexes)? })
    }

    /// A key or value that names this schema, as one line of JSON.
    pub fn decode(&mut self, framed: &Framed<'_>) -> Result<String, CodecError> {
        let (indexes, payload) = framed.payload(self.schema.kind())?;
        if self.schema.kind() == SchemaType::Json && self.form == JsonForm::Plain {
            return Ok(Json::parse(json::utf8(payload)?)?.to_string());
        }
        self.conversion(indexes)?.decode(payload)
    }

    /// Like [`decode`](Self::decode), for people: Avro's decimals are numbers, its dates and times are ISO 8601, and a
    /// document of a JSON Schema is not validated. An encoder accepts the result.
    pub fn display(&mut self, framed: &Framed<'_>) -> Result<String, CodecError> {
        let (indexes, payload) = framed.payload(self.schema.kind())?;
        if self.schema.kind() == SchemaType::Json {
            return json::one_line(payload);
        }
        let conversion = self.conversion(indexes)?;
        if let Conversion::Avro(encoding) = &*conversion {
            encoding.display(payload)
        } else {
            conversion.decode(payload)
        }
    }

    /// Passes the text of [`display`](Self::display) to `sink` in pieces, none of which ends within an escape. The
    /// standard form of Avro and Protobuf is never in memory as a whole.
    pub fn stream(&mut self, framed: &Framed<'_>, sink: &mut dyn FnMut(&str)) -> Result<(), CodecError> {
        let (indexes, payload) = framed.payload(self.schema.kind())?;
        let last = match &*self.conversion(indexes)? {
            Conversion::Avro(encoding) => encoding.stream(payload, sink)?,
            Conversion::Protobuf(mapping) => mapping.stream(payload, sink)?,
            Conversion::PlainAvro { .. } | Conversion::PlainProtobuf { .. } | Conversion::Document(_) => {
                self.display(framed)?
            }
        };
        sink(&last);
        Ok(())
    }

    fn conversion(&mut self, indexes: Vec<usize>) -> Result<Arc<Conversion>, CodecError> {
        if let Some(conversion) = self.conversions.get(&indexes) {
            return Ok(Arc::clone(conversion));
        }
        let conversion = Arc::new(Conversion::new(&self.schema, &indexes, self.form)?);
        if self.conversions.len() == MESSAGES_MAX {
            self.conversions.clear();
        }
        self.conversions.insert(indexes, Arc::clone(&conversion));
        Ok(conversion)
    }
}

/// Turns JSON text into keys or values that begin with the id of their schema.
#[derive(Debug)]
pub struct FramingEncoder {
    prefix: Vec<u8>,
    conversion: Arc<Conversion>,
}

impl FramingEncoder {
    /// The prefix and the payload for a JSON text.
    pub fn encode(&self, text: &[u8]) -> Result<Vec<u8>, CodecError> {
        let mut framed = self.prefix.clone();
        self.conversion.encode(text, &mut framed).map(|()| framed)
    }

    /// Like [`encode`](Self::encode), but [`JsonForm::Plain`] does not fall back to the standard form.
    pub fn encode_strictly(&self, text: &[u8]) -> Result<Vec<u8>, CodecError> {
        let mut framed = self.prefix.clone();
        match &*self.conversion {
            Conversion::PlainAvro { plain, .. } => plain.encode(text, &mut framed)?,
            Conversion::PlainProtobuf { plain, exact, .. } => {
                plain.encode(text, &mut framed).or_else(|error| exact.encode(text, &mut framed).map_err(|_| error))?;
            }
            Conversion::Avro(_) | Conversion::Protobuf(_) | Conversion::Document(_) => return self.encode(text),
        }
        Ok(framed)
    }

    /// Whether a text that was encoded as `framed` from the plain form is another value in the standard form.
    pub fn is_ambiguous(&self, text: &[u8], framed: &[u8]) -> bool {
        let Ok(text) = json::utf8(text) else { return false };
        let mut other = Vec::new();
        let encoded = match &*self.conversion {
            Conversion::PlainAvro { standard, .. } => standard.encode_unambiguous(text, &mut other),
            Conversion::PlainProtobuf { standard, .. } => standard.encode(text, &mut other),
            Conversion::Avro(_) | Conversion::Protobuf(_) | Conversion::Document(_) => return false,
        };

        // Equal values can differ in the order of their fields and entries.
        let value = |payload| serde_json::from_str::<serde_json::Value>(&self.conversion.decode(payload).ok()?).ok();
        let own = &framed[self.prefix.len()..];
        encoded.is_ok() && own != other && value(own) != value(&other)
    }
}

#[derive(Debug)]
enum Conversion {
    PlainAvro {
        plain: Plain,
        standard: avro::JsonEncoding,
    },
    PlainProtobuf {
        /// Reads timestamps from numbers too.
        plain: Plain,
        /// Keeps the nanoseconds of timestamps.
        exact: Box<Plain>,
        standard: protobuf::JsonMapping,
    },
    Avro(avro::JsonEncoding),
    Protobuf(protobuf::JsonMapping),
    /// The payload is the text itself. A value would lose the properties that the schema does not name.
    Document(Box<dyn Codec>),
}

impl Conversion {
    fn new(schema: &ParsedSchema, indexes: &[usize], form: JsonForm) -> Result<Self, CodecError> {
        Ok(match (schema, form) {
            (ParsedSchema::Json(_), _) => Self::Document(schema.codec(indexes)?),
            (ParsedSchema::Avro(schema), JsonForm::Plain) => Self::PlainAvro {
                plain: Plain::new(avro::AvroCodec::new(schema)),
                standard: avro::JsonEncoding::new(schema),
            },
            (ParsedSchema::Protobuf(schema), JsonForm::Plain) => Self::PlainProtobuf {
                plain: Plain::new(schema.codec(indexes)?),
                exact: Box::new(Plain::new(schema.exact_codec(indexes)?)),
                standard: protobuf::JsonMapping::new(schema, indexes)?,
            },
            (ParsedSchema::Avro(schema), JsonForm::Standard) => Self::Avro(avro::JsonEncoding::new(schema)),
            (ParsedSchema::Protobuf(schema), JsonForm::Standard) => {
                Self::Protobuf(protobuf::JsonMapping::new(schema, indexes)?)
            }
        })
    }

    fn encode(&self, text: &[u8], out: &mut Vec<u8>) -> Result<(), CodecError> {
        match self {
            Self::PlainAvro { plain, standard } => {
                let Err(error) = plain.encode(text, out) else { return Ok(()) };
                standard.encode_unambiguous(json::utf8(text)?, out).map_err(|other| in_neither_form(error, &other))
            }
            Self::PlainProtobuf { plain, exact, standard } => {
                let Err(error) = plain.encode(text, out) else { return Ok(()) };
                let encoded = exact.encode(text, out).or_else(|_| standard.encode(json::utf8(text)?, out));
                encoded.map_err(|other| in_neither_form(error, &other))
            }
            Self::Avro(encoding) => encoding.encode(json::utf8(text)?, out),
            Self::Protobuf(mapping) => mapping.encode(json::utf8(text)?, out),
            Self::Document(codec) => codec.validate(text).map(|()| out.extend_from_slice(text)),
        }
    }

    fn decode(&self, bytes: &[u8]) -> Result<String, CodecError> {
        match self {
            Self::PlainAvro { plain, .. } => plain.decode(bytes),
            Self::PlainProtobuf { exact, .. } => exact.decode(bytes),
            Self::Avro(encoding) => encoding.decode(bytes),
            Self::Protobuf(mapping) => mapping.decode(bytes),
            Self::Document(codec) => codec.validate(bytes).and_then(|()| json::one_line(bytes)),
        }
    }
}

/// A conversion by way of a value of the model.
#[derive(Debug)]
struct Plain {
    payload: Box<dyn Codec>,
    json: JsonCodec,
}

impl Plain {
    fn new(payload: impl Codec + 'static) -> Self {
        Self { json: JsonCodec::new(payload.schema().clone()), payload: Box::new(payload) }
    }

    /// Appends nothing if it fails.
    fn encode(&self, text: &[u8], out: &mut Vec<u8>) -> Result<(), CodecError> {
        let start = out.len();
        self.payload.encode(&self.json.decode(text)?, out).inspect_err(|_| out.truncate(start))
    }

    fn decode(&self, bytes: &[u8]) -> Result<String, CodecError> {
        let mut text = Vec::new();
        self.json.encode(&self.payload.decode(bytes)?, &mut text)?;
        Ok(String::from_utf8(text).expect("JSON is written in UTF-8"))
    }
}

/// Which form was meant is unknown, so errors at different places are both reported.
fn in_neither_form(plain: CodecError, standard: &CodecError) -> CodecError {
    if plain.path == standard.path { plain } else { CodecError::new(format!("{plain}; as standard JSON: {standard}")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MONEY: &str = r#"{"type":"bytes","logicalType":"decimal","precision":4,"scale":2}"#;

    fn logical(base: &str, name: &str) -> String {
        format!(r#"{{"type":"{base}","logicalType":"{name}"}}"#)
    }

    fn transcoder(schema: &str, form: JsonForm) -> Transcoder {
        let language = if schema.starts_with("syntax") { SchemaType::Protobuf } else { SchemaType::Avro };
        Transcoder::new(ParsedSchema::parse(language, schema, &[]).unwrap(), form)
    }

    fn convert(schema: &str, from: JsonForm, to: JsonForm, text: &str) -> Option<String> {
        let bytes = transcoder(schema, from).encoder(1, &[0]).unwrap().encode(text.as_bytes()).ok()?;
        Some(transcoder(schema, to).decode(&Framed::with_header(None, &bytes).unwrap()).unwrap())
    }

    #[test]
    fn a_text_with_another_meaning_in_the_standard_form_is_ambiguous() {
        let union = r#"["null",{"type":"map","values":"string"},"string"]"#;
        let message =
            r#"syntax = "proto3"; import "google/protobuf/struct.proto"; message M { google.protobuf.Value v = 1; }"#;
        for (schema, text, expected) in [
            (union, r#"{"string":"a"}"#, true),
            (union, r#"{"other":"a"}"#, false),
            (message, r#"{"v":{"kind":"Pod"}}"#, true),
            (message, r#"{"v":{"b":1,"a":2}}"#, false),
        ] {
            let encoder = transcoder(schema, JsonForm::Plain).encoder(1, &[0]).unwrap();
            let framed = encoder.encode(text.as_bytes()).unwrap();
            assert_eq!(encoder.is_ambiguous(text.as_bytes(), &framed), expected, "{text}");
        }
    }

    #[test]
    fn plain_json_is_stored_as_it_was_meant_or_rejected() {
        for (schema, text, stored) in [
            (r#"["float","int"]"#, "123456790", Some(r#"{"int":123456790}"#)),
            (r#"["double","long"]"#, "-9007199254740995", Some(r#"{"long":-9007199254740995}"#)),
            (r#"["float","double"]"#, "0.5", Some(r#"{"float":0.5}"#)),
            (r#"["float","double"]"#, "0.1000000000000000000001", Some(r#"{"double":0.1}"#)),
            (r#"["bytes","string"]"#, r#""Oslo""#, Some(r#"{"string":"Oslo"}"#)),
            (r#"["null","int"]"#, r#"{"int":4}"#, Some(r#"{"int":4}"#)),
            (r#"["null","bytes"]"#, r#"{"bytes":"\u0001"}"#, Some(r#"{"bytes":"\u0001"}"#)),
            (r#"["null","bytes"]"#, r#"{"bytes":"Oslo"}"#, None),
            (MONEY, r#""1.005""#, None),
            (MONEY, "100", None),
            (&logical("int", "date"), r#""19991231""#, None),
            (&logical("int", "time-millis"), r#""235959""#, None),
            (&logical("int", "time-millis"), "86400000", None),
            (&logical("long", "timestamp-millis"), r#""1700000000000""#, Some("1700000000000")),
            (&logical("long", "timestamp-micros"), r#""1970-01-01T01:30:00.000002+0130""#, Some("2")),
            (&logical("long", "timestamp-micros"), r#""1970-01-01T00:00:00.0000002Z""#, None),
            (&logical("long", "local-timestamp-millis"), r#""1970-01-01T00:00:00+02""#, None),
        ] {
            assert_eq!(convert(schema, JsonForm::Plain, JsonForm::Standard, text).as_deref(), stored, "{text}");
        }
    }

    #[test]
    fn protobuf_is_read_in_both_forms_and_keeps_nanoseconds() {
        let schema = "syntax = 'proto3'; import 'google/protobuf/timestamp.proto';
            message M { google.protobuf.Timestamp sent_at = 1; oneof size { int64 grams = 2; } }";
        let plain = r#"{"sent_at":"1969-12-31T23:59:59.000000100Z","size":5}"#;
        for text in [plain, r#"{"sentAt":"1969-12-31T23:59:59.0000001Z","grams":"5"}"#] {
            assert_eq!(convert(schema, JsonForm::Plain, JsonForm::Plain, text).as_deref(), Some(plain));
        }
    }

    #[test]
    fn a_streamed_text_comes_in_small_pieces() {
        let long = format!(r#""{}""#, r"é\n[".repeat(100_000));
        let list = format!("[{}[]]", "[1],".repeat(100_000));
        for (schema, text) in [
            (r#""string""#, &long),
            (r#""bytes""#, &long),
            (r#"{"type":"array","items":{"type":"array","items":"int"}}"#, &list),
            ("syntax = 'proto3'; message M { string s = 1; }", &format!(r#"{{"s":{long}}}"#)),
        ] {
            let mut transcoder = transcoder(schema, JsonForm::Standard);
            let bytes = transcoder.encoder(1, &[0]).unwrap().encode(text.as_bytes()).unwrap();
            let framed = Framed::with_header(None, &bytes).unwrap();

            let mut pieces = Vec::new();
            transcoder.stream(&framed, &mut |piece| pieces.push(piece.to_owned())).unwrap();
            assert!(pieces.concat() == *text && pieces.iter().all(|piece| piece.len() < 200_000), "{schema}");
        }
    }

    #[test]
    fn a_value_beyond_its_logical_type_is_readable() {
        let read = |schema, text| convert(schema, JsonForm::Standard, JsonForm::Plain, text).unwrap();
        assert_eq!(read(MONEY, r#""\u0001\u0000\u0000""#), "655.36");
        assert_eq!(read(r#"{"type":"int","logicalType":"time-millis"}"#, "-1"), "-1");
    }

    #[test]
    fn logical_types_are_displayed_as_values_that_encode_to_the_same_bytes() {
        for (schema, standard, shown) in [
            (MONEY, r#""1""#, "0.49"),
            (&logical("int", "date"), "1", r#""1970-01-02""#),
            (&logical("long", "time-micros"), "1001", r#""00:00:00.001001""#),
            (&logical("long", "timestamp-micros"), "-1", r#""1969-12-31T23:59:59.999999Z""#),
            (&logical("long", "local-timestamp-millis"), "1", r#""1970-01-01T00:00:00.001""#),
        ] {
            let mut transcoder = transcoder(schema, JsonForm::Standard);
            let encoder = transcoder.encoder(1, &[]).unwrap();
            let bytes = encoder.encode(standard.as_bytes()).unwrap();
            assert_eq!(transcoder.display(&Framed::with_header(None, &bytes).unwrap()).unwrap(), shown);
            assert_eq!(encoder.encode(shown.as_bytes()).unwrap(), bytes);
        }
    }

    #[test]
    fn json_becomes_a_framed_payload_and_the_same_json_again() {
        let avro = r#"{"type": "record", "name": "R", "fields": [{"name": "id", "type": "long"}]}"#;
        let protobuf = r#"syntax = "proto3"; message Other {} message R { int32 id = 1; }"#;
        let json = r#"{"properties": {"id": {"type": "integer"}}}"#;
        for form in [JsonForm::Plain, JsonForm::Standard] {
            for (language, schema, expected) in [
                (SchemaType::Avro, avro, &b"\0\0\0\0\x07\x06"[..]),
                (SchemaType::Protobuf, protobuf, b"\0\0\0\0\x07\x02\x02\x08\x03"),
                (SchemaType::Json, json, b"\0\0\0\0\x07{\"id\":\n3}"),
            ] {
                let mut transcoder = Transcoder::new(ParsedSchema::parse(language, schema, &[]).unwrap(), form);
                let encoder = transcoder.encoder(7, &[1]).unwrap();
                assert_eq!(encoder.encode(b"{\"id\":\n3}").unwrap(), expected);
                assert_eq!(transcoder.decode(&Framed::new(&[], "", expected).unwrap()).unwrap(), r#"{"id":3}"#);
                assert!(encoder.encode(br#"{"id": "x"}"#).is_err(), "{language}");
            }
        }
    }
}
