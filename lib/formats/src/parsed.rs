//! A schema in any of the three languages.

use crate::avro::AvroCodec;
use crate::json_schema::JsonSchemaCodec;
use crate::model::{Codec, CodecError};
use crate::{Dependency, Incompatibility, SchemaError, SchemaType, avro, json_schema, protobuf};

/// A valid schema, with its dependencies resolved.
#[derive(Clone, Debug)]
pub enum ParsedSchema {
    /// Apache Avro.
    Avro(avro::Schema),
    /// JSON Schema.
    Json(json_schema::Schema),
    /// Protocol Buffers.
    Protobuf(protobuf::Schema),
}

impl ParsedSchema {
    /// Parses a text in the given language.
    ///
    /// # Errors
    /// The text or a dependency is invalid, or exceeds a limit.
    pub fn parse(kind: SchemaType, text: &str, dependencies: &[Dependency<'_>]) -> Result<Self, SchemaError> {
        match kind {
            SchemaType::Avro => avro::Schema::parse(text, dependencies).map(Self::Avro),
            SchemaType::Json => json_schema::Schema::parse(text, dependencies).map(Self::Json),
            SchemaType::Protobuf => protobuf::Schema::parse(text, dependencies).map(Self::Protobuf),
        }
    }

    /// Parses an invalid schema of a kind that other registries store: Avro with any characters in its names, or
    /// Protobuf with options that nothing declares or numbers such as `08`. `None` if it has another flaw.
    pub fn parse_nonstandard(kind: SchemaType, text: &str, dependencies: &[Dependency<'_>]) -> Option<Self> {
        match kind {
            SchemaType::Avro => avro::Schema::parse_nonstandard(text, dependencies).map(Self::Avro).ok(),
            SchemaType::Json => None,
            SchemaType::Protobuf => protobuf::Schema::parse_nonstandard(text, dependencies).map(Self::Protobuf).ok(),
        }
    }

    /// The language.
    pub fn kind(&self) -> SchemaType {
        match self {
            Self::Avro(_) => SchemaType::Avro,
            Self::Json(_) => SchemaType::Json,
            Self::Protobuf(_) => SchemaType::Protobuf,
        }
    }

    /// The text without insignificant white space and comments.
    pub fn canonical(&self) -> String {
        match self {
            Self::Avro(schema) => schema.canonical(),
            Self::Json(schema) => schema.canonical(),
            Self::Protobuf(schema) => schema.canonical(),
        }
    }

    /// The text that every spelling of this schema has in common.
    pub fn normalized(&self) -> String {
        match self {
            Self::Avro(schema) => schema.normalized(),
            Self::Json(schema) => schema.normalized(),
            Self::Protobuf(schema) => schema.normalized(),
        }
    }

    /// Whether [`Self::normalized`] has all of the schema. It lacks Protobuf options that nothing declares.
    pub fn is_printable(&self) -> bool {
        match self {
            Self::Avro(_) | Self::Json(_) => true,
            Self::Protobuf(schema) => schema.is_printable(),
        }
    }

    /// A Protobuf schema as a file descriptor in Base64. The other languages have no such form.
    pub fn serialized(&self) -> Option<String> {
        let Self::Protobuf(schema) = self else { return None };
        Some(schema.serialized())
    }

    /// The name that subject name strategies use: an Avro type's full name, a JSON Schema's `title`, or the full name
    /// of the Protobuf message at `message_indexes`.
    pub fn record_name(&self, message_indexes: &[usize]) -> Option<String> {
        match self {
            Self::Avro(schema) => schema.name().map(str::to_owned),
            Self::Json(schema) => schema.title().map(str::to_owned),
            Self::Protobuf(schema) => schema.message_name(message_indexes),
        }
    }

    /// The codec of this schema's payloads. Only Protobuf uses `message_indexes`.
    ///
    /// # Errors
    /// There is no message at the indexes, or a JSON Schema has patterns that cannot be compiled.
    pub fn codec(&self, message_indexes: &[usize]) -> Result<Box<dyn Codec>, CodecError> {
        Ok(match self {
            Self::Avro(schema) => Box::new(AvroCodec::new(schema)),
            Self::Json(schema) => {
                Box::new(JsonSchemaCodec::new(schema).map_err(|error| CodecError::new(error.to_string()))?)
            }
            Self::Protobuf(schema) => Box::new(schema.codec(message_indexes)?),
        })
    }

    /// Checks what parsing leaves to [`codec`](Self::codec).
    ///
    /// # Errors
    /// A JSON Schema has patterns that cannot be compiled.
    pub fn check_usable(&self) -> Result<(), SchemaError> {
        let Self::Json(schema) = self else { return Ok(()) };
        JsonSchemaCodec::new(schema).map(drop)
    }

    /// Like [`check_reads`](Self::check_reads), but a JSON Schema may add optional properties to open objects.
    pub fn check_reads_leniently(&self, writer: &Self) -> Vec<Incompatibility> {
        let Self::Json(reader) = self else { return self.check_reads(writer) };
        let Self::Json(writer) = writer else { return self.check_reads(writer) };
        reader.check_reads_leniently(writer)
    }

    /// Why this schema cannot read what `writer` allows. Empty if it can.
    pub fn check_reads(&self, writer: &Self) -> Vec<Incompatibility> {
        match (self, writer) {
            (Self::Avro(reader), Self::Avro(writer)) => reader.check_reads(writer),
            (Self::Json(reader), Self::Json(writer)) => reader.check_reads(writer),
            (Self::Protobuf(reader), Self::Protobuf(writer)) => reader.check_reads(writer),
            (Self::Avro(_) | Self::Json(_) | Self::Protobuf(_), _) => vec![Incompatibility {
                rule: "SCHEMA_TYPE_CHANGED",
                path: "/".to_owned(),
                message: format!("the reader is {}, and the writer is {}", self.kind(), writer.kind()),
            }],
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_language_has_its_record_name_and_its_codec() {
        let avro = r#"{"type": "record", "name": "R", "namespace": "p", "fields": [{"name": "id", "type": "long"}]}"#;
        let protobuf = r#"syntax = "proto3"; package p; message A {} message B { message C { int32 id = 1; } }"#;
        for (kind, text, name, payload) in [
            (SchemaType::Avro, avro, Some("p.R"), &b"\x06"[..]),
            (SchemaType::Avro, r#""long""#, None, b"\x06"),
            (SchemaType::Json, r#"{"title": "Order", "type": "integer"}"#, Some("Order"), b"3"),
            (SchemaType::Json, r#"{"type": "integer"}"#, None, b"3"),
            (SchemaType::Protobuf, protobuf, Some("p.B.C"), b"\x08\x03"),
        ] {
            let schema = ParsedSchema::parse(kind, text, &[]).unwrap();
            assert_eq!(schema.record_name(&[1, 0]).as_deref(), name);
            let codec = schema.codec(&[1, 0]).unwrap();
            assert_eq!(codec.validate(payload), Ok(()));
            assert!(codec.validate(b"\xff").is_err(), "{text}");
        }
        let schema = ParsedSchema::parse(SchemaType::Protobuf, protobuf, &[]).unwrap();
        assert_eq!(schema.record_name(&[2]), None);
        assert!(schema.codec(&[2]).is_err());
    }
}
