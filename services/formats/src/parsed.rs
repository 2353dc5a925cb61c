//! A schema in any of the three languages.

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

    /// A Protobuf schema as a file descriptor in Base64. The other languages have no such form.
    pub fn serialized(&self) -> Option<String> {
        let Self::Protobuf(schema) = self else { return None };
        Some(schema.serialized())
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
