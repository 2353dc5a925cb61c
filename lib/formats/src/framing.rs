//! Confluent's wire format, which says which schema a key or value was written with.
//!
//! The prefix is a magic byte and the schema's id or GUID. For Protobuf the indexes of the message follow. It precedes
//! the payload, or is the value of a record header, and then the key or value is the bare payload.

#[cfg(test)]
mod tests;

use std::fmt;

use bytes::Bytes;

use crate::model::CodecError;
use crate::{DEPTH_MAX, SchemaType, zigzag};

/// The record header that has the prefix of the key.
pub const KEY_HEADER: &str = "__key_schema_id";
/// The record header that has the prefix of the value.
pub const VALUE_HEADER: &str = "__value_schema_id";

const MAGIC_ID: u8 = 0;
const MAGIC_GUID: u8 = 1;

/// How a record names its schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum SchemaRef {
    /// By the registry's id.
    Id(i32),
    /// By GUID.
    Guid([u8; 16]),
}

impl SchemaRef {
    /// Splits `framed` into the reference and what follows it.
    pub fn split(framed: &[u8]) -> Result<(Self, &[u8]), CodecError> {
        let split = match framed {
            [] => None,
            [MAGIC_ID, rest @ ..] => {
                rest.split_first_chunk().map(|(id, rest)| (Self::Id(i32::from_be_bytes(*id)), rest))
            }
            [MAGIC_GUID, rest @ ..] => rest.split_first_chunk().map(|(guid, rest)| (Self::Guid(*guid), rest)),
            [magic, ..] => return Err(CodecError::new(format!("unknown magic byte {magic}: there is no schema id"))),
        };
        split.ok_or_else(|| CodecError::new("the data ends before its schema id is complete"))
    }

    /// Appends the magic byte and the reference.
    pub fn write(self, out: &mut Vec<u8>) {
        match self {
            Self::Id(id) => out.extend([MAGIC_ID].into_iter().chain(id.to_be_bytes())),
            Self::Guid(guid) => out.extend([MAGIC_GUID].into_iter().chain(guid)),
        }
    }
}

/// The id or GUID as the registry's paths have it.
impl fmt::Display for SchemaRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Id(id) => write!(f, "{id}"),
            Self::Guid(guid) => {
                for (index, byte) in guid.iter().enumerate() {
                    let separator = if matches!(index, 4 | 6 | 8 | 10) { "-" } else { "" };
                    write!(f, "{separator}{byte:02x}")?;
                }
                Ok(())
            }
        }
    }
}

/// A key or value that names its schema.
#[derive(Clone, Copy, Debug)]
pub struct Framed<'a> {
    /// Its schema.
    pub schema: SchemaRef,
    after_schema: &'a [u8],
    /// The payload, if the prefix is in a header.
    bare: Option<&'a [u8]>,
}

impl<'a> Framed<'a> {
    /// Reads the prefix from the last of the record's `headers` that is named `header`, or else from `bytes`.
    pub fn new(headers: &'a [(String, Option<Bytes>)], header: &str, bytes: &'a [u8]) -> Result<Self, CodecError> {
        let prefix = headers.iter().rfind(|(name, _)| name == header).and_then(|(_, prefix)| prefix.as_deref());
        Self::with_header(prefix, bytes)
    }

    /// Reads the prefix from the value of that header if there is one, as deserializers do, or else from `bytes`.
    #[inline]
    pub fn with_header(prefix: Option<&'a [u8]>, bytes: &'a [u8]) -> Result<Self, CodecError> {
        let (schema, after_schema) = SchemaRef::split(prefix.unwrap_or(bytes))?;
        Ok(Self { schema, after_schema, bare: prefix.map(|_| bytes) })
    }

    /// The message indexes, which only Protobuf has, and the payload.
    pub fn payload(&self, kind: SchemaType) -> Result<(Vec<usize>, &'a [u8]), CodecError> {
        let (indexes, rest) = match kind {
            SchemaType::Protobuf => split_message_indexes(self.after_schema)?,
            SchemaType::Avro | SchemaType::Json => (Vec::new(), self.after_schema),
        };
        Ok((indexes, self.bare.unwrap_or(rest)))
    }
}

/// Splits what follows the reference to a Protobuf schema into the indexes of the message and the payload.
///
/// The first index counts the messages of the file, and each further one the messages nested in that one.
pub fn split_message_indexes(mut bytes: &[u8]) -> Result<(Vec<usize>, &[u8]), CodecError> {
    let mut read = || {
        let number = zigzag::read(&mut bytes).ok().and_then(|number| usize::try_from(number).ok());
        number.ok_or_else(|| CodecError::new("the message indexes are incomplete or negative"))
    };
    let indexes = match read()? {
        0 => vec![0],
        count @ ..=DEPTH_MAX => (0..count).map(|_| read()).collect::<Result<_, _>>()?,
        count => return Err(CodecError::new(format!("{count} message indexes are more than {DEPTH_MAX}"))),
    };
    Ok((indexes, bytes))
}

/// Appends the indexes of a Protobuf message. Those of the first message shrink to one byte.
pub fn write_message_indexes(indexes: &[usize], out: &mut Vec<u8>) {
    let indexes = if indexes == [0] { &[] } else { indexes };
    for &number in [indexes.len()].iter().chain(indexes) {
        zigzag::write(number as i64, out);
    }
}
