//! Connect's JSON, with and without the envelope `{"schema":…,"payload":…}`.
//!
//! Bytes are Base64. Dates, times and timestamps are numbers. A map whose keys are not strings is an array of pairs.
//! Of the types that Connect lacks, an enum is a string, and a union is a struct with an optional field per branch.
//! A struct that contains itself has no envelope.
//!
//! Source: the behaviour of Kafka's `JsonConverter` (KIP-481, KIP-581, KIP-1054).

mod converter;
mod decode;
mod encode;
mod lexer;
mod reader;
mod scalar;
mod schema;
#[cfg(test)]
mod tests;
mod writer;

pub(crate) use self::converter::JsonConverter;
pub(crate) use self::decode::distinct;
pub use self::encode::write_string;
pub use self::reader::{Reader, is_valid, read};
pub use self::writer::Writer;
pub use crate::java::to_string as java_string;

/// The settings of `JsonConverter` that apply to values. The default is Java's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Options {
    /// How decimals are written. Both forms are read.
    pub decimal_format: DecimalFormat,
    /// Whether a null is written and read as its type's default, if there is one.
    pub replaces_null_with_default: bool,
}

impl Default for Options {
    fn default() -> Self {
        Self { decimal_format: DecimalFormat::Base64, replaces_null_with_default: true }
    }
}

/// How a decimal is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DecimalFormat {
    /// The unscaled value in big-endian two's complement, in Base64.
    Base64,
    /// A JSON number.
    Numeric,
}
