//! Converts between JSON text and the payloads of one schema.

use highwater_formats::avro::AvroCodec;
use highwater_formats::json::{Json, JsonCodec};
use highwater_formats::json_schema::JsonSchemaCodec;
use highwater_formats::model::{Codec, CodecError};
use highwater_formats::registry_client::Closure;
use highwater_formats::{ParsedSchema, SchemaError};

/// Converts between JSON text and the payloads of one schema.
pub enum Transcoder {
    /// Avro and Protobuf, by way of a value.
    Binary { payload: Box<dyn Codec>, json: JsonCodec },
    /// JSON Schema, whose payload is the text itself. A value would lose the properties that the schema does not name.
    Json(Box<JsonSchemaCodec>),
}

impl Transcoder {
    /// The transcoder of a schema; for Protobuf, of its message at `indexes`.
    pub fn new(schema: &ParsedSchema, indexes: &[usize]) -> Result<Self, CodecError> {
        let payload: Box<dyn Codec> = match schema {
            ParsedSchema::Avro(schema) => Box::new(AvroCodec::new(schema)),
            ParsedSchema::Protobuf(schema) => Box::new(schema.codec(indexes)?),
            ParsedSchema::Json(schema) => {
                let codec = JsonSchemaCodec::new(schema).map_err(|error| CodecError::new(error.to_string()))?;
                return Ok(Self::Json(Box::new(codec)));
            }
        };
        Ok(Self::Binary { json: JsonCodec::new(payload.schema().clone()), payload })
    }

    /// Appends the payload for a JSON text.
    pub fn encode(&self, text: &[u8], out: &mut Vec<u8>) -> Result<(), CodecError> {
        match self {
            Self::Binary { payload, json } => payload.encode(&json.decode(text)?, out),
            Self::Json(codec) => codec.validate(text).map(|()| out.extend_from_slice(text)),
        }
    }

    /// A payload as one line of JSON.
    pub fn decode(&self, bytes: &[u8]) -> Result<Vec<u8>, CodecError> {
        match self {
            Self::Binary { payload, json } => {
                let mut text = Vec::new();
                json.encode(&payload.decode(bytes)?, &mut text).map(|()| text)
            }
            Self::Json(_) => {
                let text = std::str::from_utf8(bytes).map_err(|error| CodecError::new(error.to_string()))?;
                Ok(Json::parse(text)?.to_string().into_bytes())
            }
        }
    }
}

/// Parses a schema with its dependencies.
pub fn parse(closure: &Closure) -> Result<ParsedSchema, SchemaError> {
    ParsedSchema::parse(closure.definition.schema_type, &closure.definition.text, &closure.dependencies())
}

#[cfg(test)]
mod tests {
    use highwater_formats::SchemaType;

    use super::*;

    #[test]
    fn json_becomes_a_payload_and_the_same_json_again() {
        let avro = r#"{"type": "record", "name": "R", "fields": [{"name": "id", "type": "long"}]}"#;
        let protobuf = r#"syntax = "proto3"; message Other {} message R { int32 id = 1; }"#;
        for (language, schema, expected) in [
            (SchemaType::Avro, avro, &b"\x06"[..]),
            (SchemaType::Protobuf, protobuf, b"\x08\x03"),
            (SchemaType::Json, r#"{"properties": {"id": {"type": "integer"}}}"#, br#"{"id": 3}"#),
        ] {
            let transcoder = Transcoder::new(&ParsedSchema::parse(language, schema, &[]).unwrap(), &[1]).unwrap();
            let mut payload = Vec::new();
            transcoder.encode(br#"{"id": 3}"#, &mut payload).unwrap();
            assert_eq!(payload, expected);
            assert_eq!(transcoder.decode(&payload).unwrap(), br#"{"id":3}"#);
            assert!(transcoder.encode(br#"{"id": "x"}"#, &mut payload).is_err(), "{language}");
        }
    }
}
