//! Schemas, values and their codecs: Avro, Protobuf, JSON Schema, JSON and delimited text.
//!
//! Schemas and payloads are foreign input. Nothing here reads a file or a URL, recursion is limited by [`DEPTH_MAX`],
//! and a claimed length is checked against the remaining bytes before anything is allocated.

pub mod avro;
pub mod connect;
pub mod csv;
mod definition;
pub mod delimited;
pub mod framing;
pub mod json;
pub mod json_schema;
mod meaning;
pub mod model;
mod parsed;
pub mod protobuf;
pub mod registry_client;
pub mod transcoder;
mod zigzag;

pub use self::definition::Incompatibility;
pub use self::definition::{
    CLOSURE_BYTES_MAX, DEPTH_MAX, Dependency, INCOMPATIBILITIES_MAX, SCHEMA_BYTES_MAX, SchemaError, SchemaType,
};
pub use self::parsed::ParsedSchema;
