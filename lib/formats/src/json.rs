//! JSON text: a tree that keeps what `serde_json::Value` loses, and the codec of plain JSON.

mod decode;
mod encode;
pub(crate) mod logical_time;
mod printer;
pub(crate) mod scalar;
mod shape;
mod size;
mod splitter;
#[cfg(test)]
mod tests;
mod tree;

use highwater_text::without_bom;

pub(crate) use self::decode::{decode, decode_with_dropped};
pub(crate) use self::encode::encode;
pub(crate) use self::printer::{Budget, Printer, Sink};
pub use self::scalar::{describe as describe_kind, parse as parse_scalar};
pub use self::shape::Shape;
pub use self::size::tree_bytes;
pub use self::splitter::Splitter;
pub use self::tree::{Json, JsonError, Number, Object};
use crate::model::{Codec, CodecError, Schema, Type, Value};

/// The parameter of a field that may be missing but not `null`. Its null is written by leaving the field out.
pub(crate) const NEVER_NULL: &str = "json.never_null";

/// JSON as a person would write it, for any schema of the model.
///
/// * A missing field has its default, or is null if it is optional. An unknown field is an error.
/// * Integers and decimals are exact. Floats that are not finite are `"NaN"`, `"Infinity"` and `"-Infinity"`.
/// * Bytes are base64. Dates and times are written in ISO 8601, and read from that or from numbers.
/// * A map is an object, so its keys must be values without parts.
/// * A union's value is written bare unless two branches look alike in JSON, and then as `{"branch": value}`. Both
///   forms are read: a bare value goes to the first branch that keeps it unchanged, or else to the one that rounds
///   it least, and a bare array or object to the only one that fits.
#[derive(Clone, Debug)]
pub struct JsonCodec {
    schema: Schema,
}

impl JsonCodec {
    /// The codec for values of `schema`.
    pub fn new(schema: Schema) -> Self {
        Self { schema }
    }
}

impl Codec for JsonCodec {
    fn schema(&self) -> &Schema {
        &self.schema
    }

    fn decode(&self, payload: &[u8]) -> Result<Value, CodecError> {
        decode(&self.schema, Dialect::Plain, payload)
    }

    fn encode(&self, value: &Value, out: &mut Vec<u8>) -> Result<(), CodecError> {
        encode(&self.schema, Dialect::Plain, value, out)
    }

    fn validate(&self, payload: &[u8]) -> Result<(), CodecError> {
        self.decode(payload).map(drop)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Dialect {
    /// That of [`JsonCodec`].
    Plain,
    /// That of Connect's converters: dates and times are written as numbers, unknown fields are skipped, and a
    /// decimal in a string is its unscaled value in Base64.
    Connect,
}

impl Json {
    /// A value of a type of `schema`, as Connect's converters write it. `None` if it does not fit.
    pub(crate) fn of_value(schema: &Schema, ty: &Type, value: &Value) -> Option<Self> {
        let mut text = Vec::new();
        encode(&schema.with_root(ty.clone()), Dialect::Connect, value, &mut text).ok()?;
        Self::parse(utf8(&text).ok()?).ok()
    }
}

impl From<JsonError> for CodecError {
    fn from(error: JsonError) -> Self {
        Self::new(error.to_string())
    }
}

/// A payload as text, without its byte order mark.
pub(crate) fn utf8(payload: &[u8]) -> Result<&str, CodecError> {
    let text = std::str::from_utf8(payload).map_err(|error| CodecError::new(error.to_string()))?;
    Ok(without_bom(text))
}

/// A JSON payload without its line breaks, and otherwise unchanged.
///
/// # Errors
/// The payload is not one JSON value in UTF-8.
pub fn one_line(payload: &[u8]) -> Result<String, CodecError> {
    let value: &serde_json::value::RawValue = serde_json::from_str(utf8(payload)?).map_err(JsonError::from)?;
    // A string has its line breaks escaped, so these are between tokens.
    Ok(value.get().replace(['\n', '\r'], ""))
}

/// The error for JSON of the wrong type or range.
pub(crate) fn unexpected(expected: impl std::fmt::Display, found: &Json) -> CodecError {
    let found = match found {
        Json::Array(_) => "an array".to_owned(),
        Json::Object(_) => "an object".to_owned(),
        Json::Null | Json::Bool(_) | Json::Number(_) | Json::String(_) => excerpt(&found.to_string()),
    };
    CodecError::new(format!("expected {expected}, found {found}"))
}

/// The start of a foreign text, short enough for a message.
pub(crate) fn excerpt(text: &str) -> String {
    const BYTES_MAX: usize = 200;
    let end = text.floor_char_boundary(BYTES_MAX);
    format!("{}{}", &text[..end], if end < text.len() { "..." } else { "" })
}
