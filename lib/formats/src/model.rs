//! The one model of schemas and values that every format is decoded to and encoded from.
//!
//! The types are Kafka Connect's, with three additions that Avro, Protobuf and JSON Schema need for a round trip:
//! enums, unions, and structs that contain themselves.
//!
//! * A [`Value`] is read together with its [`Type`]: structs, enums and unions hold positions, not names.
//! * A [`Type`] is a tree that ends at structs. These are in a table of the [`Schema`], so that a shared or recursive
//!   struct exists once. A walk over types must remember which structs it has seen; a walk over a value need not.

mod decimal;
mod error;
mod schema;
#[cfg(test)]
mod tests;

use std::fmt;

use bytes::Bytes;

pub use self::decimal::{DECIMAL_DIGITS_MAX, Decimal};
pub use self::error::CodecError;
pub use self::schema::{Enum, Field, Kind, Schema, SchemaBuilder, Struct, StructId, Type};

/// A value of some [`Type`]. Each variant but `Null` belongs to the [`Kind`] of the same name.
#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    /// The absent value of an optional type.
    Null,
    /// True or false.
    Boolean(bool),
    /// A signed integer of 8 bits.
    Int8(i8),
    /// A signed integer of 16 bits.
    Int16(i16),
    /// A signed integer of 32 bits.
    Int32(i32),
    /// A signed integer of 64 bits.
    Int64(i64),
    /// An IEEE 754 number of 32 bits.
    Float32(f32),
    /// An IEEE 754 number of 64 bits.
    Float64(f64),
    /// Text.
    String(String),
    /// Bytes.
    Bytes(Bytes),
    /// An exact decimal number.
    Decimal(Decimal),
    /// Days since 1970-01-01.
    Date(i32),
    /// Milliseconds since midnight.
    Time(i32),
    /// Milliseconds since 1970-01-01T00:00:00Z.
    Timestamp(i64),
    /// The elements.
    Array(Vec<Value>),
    /// Keys and values, in the order in which they were read.
    Map(Vec<(Value, Value)>),
    /// One value for each of [`Struct::fields`], in that order.
    Struct(Vec<Value>),
    /// A position in [`Enum::symbols`].
    Enum(usize),
    /// A position among the branches of [`Kind::Union`], and a value of that branch.
    Union(usize, Box<Value>),
}

impl Value {
    /// The name of the variant, for error messages.
    pub fn kind_name(&self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Boolean(_) => "boolean",
            Self::Int8(_) => "int8",
            Self::Int16(_) => "int16",
            Self::Int32(_) => "int32",
            Self::Int64(_) => "int64",
            Self::Float32(_) => "float32",
            Self::Float64(_) => "float64",
            Self::String(_) => "string",
            Self::Bytes(_) => "bytes",
            Self::Decimal(_) => "decimal",
            Self::Date(_) => "date",
            Self::Time(_) => "time",
            Self::Timestamp(_) => "timestamp",
            Self::Array(_) => "array",
            Self::Map(_) => "map",
            Self::Struct(_) => "struct",
            Self::Enum(_) => "enum",
            Self::Union(..) => "union",
        }
    }
}

/// Converts between the payloads of one schema and values. It is built once per schema and used for many records.
pub trait Codec: fmt::Debug + Send + Sync {
    /// The schema of the values that this codec decodes and encodes.
    fn schema(&self) -> &Schema;

    /// Reads one whole payload. Bytes that are left over are an error.
    fn decode(&self, payload: &[u8]) -> Result<Value, CodecError>;

    /// Like [`decode`](Self::decode), with the name of the first undeclared property whose value was dropped. Only
    /// Connect's mapping of JSON Schema reports one.
    fn decode_with_dropped(&self, payload: &[u8]) -> Result<(Value, Option<String>), CodecError> {
        Ok((self.decode(payload)?, None))
    }

    /// Appends the payload of `value` to `out`. After an error, `out` may end in a part of it.
    fn encode(&self, value: &Value, out: &mut Vec<u8>) -> Result<(), CodecError>;

    /// Checks that [`decode`](Self::decode) would accept the payload, without building the value.
    fn validate(&self, payload: &[u8]) -> Result<(), CodecError>;
}
