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
        let (mut prefix, mut indexes) = (Vec::new(), Vec::new());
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
        self.conversion(indexes)?.decode(payload, self.form)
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
}

#[derive(Debug)]
enum Conversion {
    /// By way of a value of the model.
    Plain {
        payload: Box<dyn Codec>,
        json: JsonCodec,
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
            (ParsedSchema::Avro(_) | ParsedSchema::Protobuf(_), JsonForm::Plain) => {
                let payload = schema.codec(indexes)?;
                Self::Plain { json: JsonCodec::new(payload.schema().clone()), payload }
            }
            (ParsedSchema::Avro(schema), JsonForm::Standard) => Self::Avro(avro::JsonEncoding::new(schema)),
            (ParsedSchema::Protobuf(schema), JsonForm::Standard) => {
                Self::Protobuf(protobuf::JsonMapping::new(schema, indexes)?)
            }
        })
    }

    fn encode(&self, text: &[u8], out: &mut Vec<u8>) -> Result<(), CodecError> {
        match self {
            Self::Plain { payload, json } => payload.encode(&json.decode(text)?, out),
            Self::Avro(encoding) => encoding.encode(json::utf8(text)?, out),
            Self::Protobuf(mapping) => mapping.encode(json::utf8(text)?, out),
            Self::Document(codec) => codec.validate(text).map(|()| out.extend_from_slice(text)),
        }
    }

    fn decode(&self, bytes: &[u8], form: JsonForm) -> Result<String, CodecError> {
        match (self, form) {
            (Self::Plain { payload, json }, _) => {
                let mut text = Vec::new();
                json.encode(&payload.decode(bytes)?, &mut text)?;
                Ok(String::from_utf8(text).expect("JSON is written in UTF-8"))
            }
            (Self::Avro(encoding), _) => encoding.decode(bytes),
            (Self::Protobuf(mapping), _) => mapping.decode(bytes),
            (Self::Document(_), JsonForm::Plain) => Ok(Json::parse(json::utf8(bytes)?)?.to_string()),
            (Self::Document(codec), JsonForm::Standard) => codec.validate(bytes).and_then(|()| json::one_line(bytes)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
