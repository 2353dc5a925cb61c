//! Keys and values in Confluent's wire format, for a schema of any language.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use crate::avro::AvroCodec;
use crate::framing::{SchemaRef, split_message_indexes, write_message_indexes};
use crate::json_schema::JsonSchemaCodec;
use crate::model::{self, Codec, CodecError, Value};
use crate::{ParsedSchema, SchemaError, protobuf};

/// The most messages of one Protobuf schema whose codecs a decoder keeps. Each may be as large as the schema.
const MESSAGES_CACHED_MAX: usize = 32;

/// Writes keys or values with one schema, each after the prefix that names it.
#[derive(Debug)]
pub struct RecordEncoder {
    prefix: Vec<u8>,
    codec: Box<dyn Codec>,
}

impl RecordEncoder {
    /// The encoder for `schema`, which is registered as `reference`. `message` chooses among the messages of a
    /// Protobuf schema; the default is the first.
    pub fn new(schema: &ParsedSchema, reference: SchemaRef, message: Option<&str>) -> Result<Self, SchemaError> {
        let refused = |message| SchemaError { place: String::new(), message };
        let mut prefix = Vec::new();
        reference.write(&mut prefix);
        let codec = match (Codecs::new(schema)?, message) {
            (Codecs::One(codec), None) => codec,
            (Codecs::One(_), Some(_)) => return Err(refused("only a Protobuf schema has messages".to_owned())),
            (Codecs::Messages(schema, _), name) => {
                let indexes = name.map_or(Ok(vec![0]), |name| schema.message_indexes(name));
                let indexes = indexes.map_err(|error| refused(error.message))?;
                write_message_indexes(&indexes, &mut prefix);
                Box::new(schema.codec(&indexes).map_err(|error| refused(error.message))?)
            }
        };
        Ok(Self { prefix, codec })
    }

    /// The schema of the values that it takes.
    pub fn schema(&self) -> &model::Schema {
        self.codec.schema()
    }

    /// Appends the prefix and the payload. After an error, `out` may end in a part of them.
    pub fn encode(&self, value: &Value, out: &mut Vec<u8>) -> Result<(), CodecError> {
        out.extend_from_slice(&self.prefix);
        self.codec.encode(value, out)
    }
}

/// A key or value whose schema is known by reference. A [`RecordDecoder`] of that schema reads the rest.
#[derive(Clone, Copy, Debug)]
pub struct Framed<'a> {
    /// The schema that it was written with.
    pub schema: SchemaRef,
    after_reference: &'a [u8],
    /// The payload, if the prefix came in a header.
    bare: Option<&'a [u8]>,
}

impl<'a> Framed<'a> {
    /// Reads the reference. `header` is the value of the record's [`KEY_HEADER`](crate::framing::KEY_HEADER) or
    /// [`VALUE_HEADER`](crate::framing::VALUE_HEADER), if it has one.
    pub fn new(data: &'a [u8], header: Option<&'a [u8]>) -> Result<Self, CodecError> {
        let (schema, after_reference) = SchemaRef::split(header.unwrap_or(data))?;
        Ok(Self { schema, after_reference, bare: header.map(|_| data) })
    }
}

/// Reads keys or values that were written with one schema.
#[derive(Debug)]
pub struct RecordDecoder {
    codecs: Codecs,
}

impl RecordDecoder {
    /// The decoder for `schema`.
    pub fn new(schema: &ParsedSchema) -> Result<Self, SchemaError> {
        Ok(Self { codecs: Codecs::new(schema)? })
    }

    /// The value and its schema, which for Protobuf is that of the message that the prefix names.
    pub fn decode(&mut self, framed: Framed<'_>) -> Result<(Value, &model::Schema), CodecError> {
        let (codec, payload) = self.select(framed)?;
        Ok((codec.decode(payload)?, codec.schema()))
    }

    /// Checks the payload without returning its value.
    pub fn validate(&mut self, framed: Framed<'_>) -> Result<(), CodecError> {
        let (codec, payload) = self.select(framed)?;
        codec.validate(payload)
    }

    fn select<'a>(&mut self, framed: Framed<'a>) -> Result<(&dyn Codec, &'a [u8]), CodecError> {
        let (codec, rest): (&dyn Codec, _) = match &mut self.codecs {
            Codecs::One(codec) => (&**codec, framed.after_reference),
            Codecs::Messages(schema, cached) => {
                let (indexes, rest) = split_message_indexes(framed.after_reference)?;
                if cached.len() == MESSAGES_CACHED_MAX && !cached.contains_key(&indexes) {
                    cached.pop_last();
                }
                match cached.entry(indexes) {
                    Entry::Occupied(entry) => (entry.into_mut(), rest),
                    Entry::Vacant(entry) => {
                        let codec = schema.codec(entry.key())?;
                        (entry.insert(codec), rest)
                    }
                }
            }
        };
        Ok((codec, framed.bare.unwrap_or(rest)))
    }
}

#[derive(Debug)]
enum Codecs {
    One(Box<dyn Codec>),
    /// A Protobuf schema, and the codecs of its messages by their indexes. Each is built when it is first needed.
    Messages(protobuf::Schema, BTreeMap<Vec<usize>, protobuf::MessageCodec>),
}

impl Codecs {
    fn new(schema: &ParsedSchema) -> Result<Self, SchemaError> {
        Ok(match schema {
            ParsedSchema::Avro(schema) => Self::One(Box::new(AvroCodec::new(schema))),
            ParsedSchema::Json(schema) => Self::One(Box::new(JsonSchemaCodec::new(schema)?)),
            ParsedSchema::Protobuf(schema) => Self::Messages(schema.clone(), BTreeMap::new()),
        })
    }
}
