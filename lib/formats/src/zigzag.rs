//! Signed integers of variable length, as Avro and Confluent's message indexes write them.

use prost::encoding::{decode_varint, encode_varint};

use crate::model::CodecError;

/// Reads one from the front of `bytes`.
pub(crate) fn read(bytes: &mut &[u8]) -> Result<i64, CodecError> {
    let raw = decode_varint(bytes).map_err(|_| CodecError::new("an integer ends early or has more than 64 bits"))?;
    Ok((raw >> 1).cast_signed() ^ -(raw & 1).cast_signed())
}

pub(crate) fn write(number: i64, out: &mut Vec<u8>) {
    encode_varint(((number << 1) ^ (number >> 63)).cast_unsigned(), out);
}
