//! Between the types of serde and the values of an Avro or Protobuf schema.
//!
//! Writing has two steps, since a union may have to try several branches: `datum` records what `Serialize` produces, and
//! `writer` fits that to the schema. `reader` gives each value in the form that the Rust type asks for.
//!
//! Invariant: a type whose JSON is that of [`JsonCodec`](highwater_formats::json::JsonCodec) maps to the same value as
//! that JSON does. Applications rely on it, with Base64 for bytes, ISO 8601 for times, and `{"branch": value}`.

mod datum;
mod reader;
#[cfg(test)]
mod tests;
mod time;
mod writer;

use std::fmt;

use highwater_formats::SchemaType;
use highwater_formats::model::{CodecError, Schema, Value};
use serde::Serialize;
use serde::de::DeserializeOwned;

use self::datum::Recorder;
use self::reader::{Reader, Untyped};
use self::writer::Writer;

/// How the names start under which `serde_json` passes raw text through serde.
const RAW_PREFIX: &str = "$serde_json::private::";

/// A [`CodecError`] with the traits of serde.
#[derive(Debug)]
pub(crate) struct Error(CodecError);

pub(crate) fn to_value<T: Serialize>(value: &T, schema: &Schema, language: SchemaType) -> Result<Value, Error> {
    let datum = value.serialize(Recorder)?;
    Writer::new(schema, language).value(schema.root(), &datum).map_err(Error)
}

pub(crate) fn from_value<T: DeserializeOwned>(value: &Value, schema: &Schema) -> Result<T, Error> {
    let read = |untyped| T::deserialize(Reader::new(schema, value, untyped));
    read(Untyped::Json).or_else(|error| read(Untyped::Native).map_err(|_| error))
}

/// Whether a variant such as `CreditCard` stands for a branch such as `credit_card` or `shop.CreditCard`.
fn is_named_after(variant: &str, branch: &str) -> bool {
    fn letters(name: &str) -> impl Iterator<Item = char> {
        name.chars().filter(|letter| *letter != '_').flat_map(char::to_lowercase)
    }
    let unqualified = branch.rsplit_once('.').map_or(branch, |(_, name)| name);
    letters(variant).eq(letters(unqualified))
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl std::error::Error for Error {}

impl serde::ser::Error for Error {
    fn custom<T: fmt::Display>(message: T) -> Self {
        Self(CodecError::new(message.to_string()))
    }
}

impl serde::de::Error for Error {
    fn custom<T: fmt::Display>(message: T) -> Self {
        Self(CodecError::new(message.to_string()))
    }
}
