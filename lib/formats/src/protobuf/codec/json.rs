//! Converts between the binary encoding and the proto3 JSON mapping.
//!
//! * Fields are written with their JSON names, and read by either name. An unknown name is an error.
//! * A field without presence is written even if it has its default, as Confluent's tools do.
//! * An `Any` must hold a message of the schema or its imports.
//! * Unknown fields and extensions in a payload are skipped.
//!
//! `prost-reflect` has this mapping too, but its errors have no path, and it follows an `Any` in an `Any` without limit.
//!
//! Source: <https://protobuf.dev/programming-guides/json/>.

mod print;
mod read;
#[cfg(test)]
mod tests;
mod well_known;

use prost_reflect::MessageDescriptor;

use crate::json::{Json, Sink};
use crate::model::CodecError;
use crate::protobuf::Schema;

/// The JSON mapping of one message.
#[derive(Debug)]
pub(crate) struct JsonMapping(MessageDescriptor);

impl JsonMapping {
    pub(crate) fn new(schema: &Schema, indexes: &[usize]) -> Result<Self, CodecError> {
        schema.message(indexes).map(Self)
    }

    /// Appends the payload for a JSON text.
    pub(crate) fn encode(&self, text: &str, out: &mut Vec<u8>) -> Result<(), CodecError> {
        read::read(&self.0, &Json::parse(text)?, text.len(), out)
    }

    /// A payload as one line of JSON.
    pub(crate) fn decode(&self, payload: &[u8]) -> Result<String, CodecError> {
        print::print(&self.0, payload, None)
    }

    /// Passes the text of [`decode`](Self::decode) to a sink, except its last piece, which is returned.
    pub(crate) fn stream(&self, payload: &[u8], sink: Sink<'_>) -> Result<String, CodecError> {
        print::print(&self.0, payload, Some(sink))
    }
}
