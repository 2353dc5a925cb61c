//! Debezium's logical types, and the modes that choose among them.

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE};
use highwater_connect_api::Config;
use highwater_connect_api::model::{Field, Kind, SchemaBuilder, Type, Value};

/// `decimal.handling.mode`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DecimalMode {
    /// Connect's Decimal.
    Precise,
    /// A 64-bit float.
    Double,
    /// Text, as [`decimal_text`] prints it.
    String,
}

/// The unit of a time or a timestamp without a zone, by `time.precision.mode`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unit {
    /// Milliseconds, in Connect's own type.
    Connect,
    /// Milliseconds.
    Millis,
    /// Microseconds.
    Micros,
    /// Nanoseconds.
    Nanos,
    /// Text in ISO 8601.
    Iso,
}

/// `binary.handling.mode`.
#[derive(Clone, Copy, Debug)]
pub enum Form {
    /// Bytes.
    Bytes,
    /// Base64 text.
    Base64,
    /// Base64 text with the alphabet for URLs.
    UrlSafe,
    /// Lower-case hexadecimal text.
    Hex,
}

impl DecimalMode {
    /// The configured mode.
    pub fn new(config: &Config) -> Self {
        match config.string("decimal.handling.mode") {
            "double" => Self::Double,
            "string" => Self::String,
            _ => Self::Precise,
        }
    }
}

impl Unit {
    /// The unit of a time with `digits` after the second.
    pub fn of_time(config: &Config, digits: usize) -> Self {
        match config.string("time.precision.mode") {
            "adaptive_time_microseconds" => Self::Micros,
            _ => Self::of_timestamp(config, digits),
        }
    }

    /// The unit of a timestamp with `digits` after the second.
    pub fn of_timestamp(config: &Config, digits: usize) -> Self {
        match config.string("time.precision.mode") {
            "connect" => Self::Connect,
            "microseconds" => Self::Micros,
            "nanoseconds" => Self::Nanos,
            "isostring" => Self::Iso,
            _ if digits <= 3 => Self::Millis,
            _ => Self::Micros,
        }
    }

    /// The required type of a time.
    pub fn time_type(self) -> Type {
        match self {
            Self::Connect => Kind::Time.into(),
            Self::Millis => named(Kind::Int32, "time.Time"),
            Self::Micros => named(Kind::Int64, "time.MicroTime"),
            Self::Nanos => named(Kind::Int64, "time.NanoTime"),
            Self::Iso => named(Kind::String, "time.IsoTime"),
        }
    }

    /// The required type of a timestamp.
    pub fn timestamp_type(self) -> Type {
        match self {
            Self::Connect => Kind::Timestamp.into(),
            Self::Millis => named(Kind::Int64, "time.Timestamp"),
            Self::Micros => named(Kind::Int64, "time.MicroTimestamp"),
            Self::Nanos => named(Kind::Int64, "time.NanoTimestamp"),
            Self::Iso => named(Kind::String, "time.IsoTimestamp"),
        }
    }
}

impl Form {
    /// The configured form.
    pub fn new(config: &Config) -> Self {
        match config.string("binary.handling.mode") {
            "base64" => Self::Base64,
            "base64-url-safe" => Self::UrlSafe,
            "hex" => Self::Hex,
            _ => Self::Bytes,
        }
    }

    /// The required type of values in this form.
    pub fn ty(self) -> Type {
        match self {
            Self::Bytes => Kind::Bytes.into(),
            Self::Base64 | Self::UrlSafe | Self::Hex => Kind::String.into(),
        }
    }

    /// Bytes in this form.
    pub fn value(self, bytes: Vec<u8>) -> Value {
        match self {
            Self::Bytes => Value::Bytes(bytes.into()),
            Self::Base64 => Value::String(STANDARD.encode(bytes)),
            Self::UrlSafe => Value::String(URL_SAFE.encode(bytes)),
            Self::Hex => Value::String(hex::encode(bytes)),
        }
    }
}

/// A required type with one of Debezium's names.
pub fn named(kind: Kind, name: &str) -> Type {
    Type { name: Some(format!("io.debezium.{name}")), version: Some(1), ..kind.into() }
}

/// A required struct of version 1.
pub fn versioned(structs: &mut SchemaBuilder, name: &str, fields: Vec<Field>) -> Type {
    let id = structs.declare(name);
    structs.define(id, fields);
    Type { version: Some(1), ..Kind::Struct(id).into() }
}

/// The required type of a date: Connect's own, or Debezium's.
pub fn date_type(is_connect: bool) -> Type {
    if is_connect { Kind::Date.into() } else { named(Kind::Int32, "time.Date") }
}

/// The required type of an enum, whose labels have commas between them.
pub fn enumeration(labels: &str) -> Type {
    Type { parameters: [("allowed".to_owned(), labels.to_owned())].into(), ..named(Kind::String, "data.Enum") }
}

/// The required type of a bit string.
pub fn bits(length: i32) -> Type {
    Type { parameters: [("length".to_owned(), length.to_string())].into(), ..named(Kind::Bytes, "data.Bits") }
}

/// Debezium's text for a decimal, with at least `digits` after the point.
pub fn decimal_text(text: &str, digits: usize) -> String {
    match text {
        "NaN" => "NAN".to_owned(),
        "Infinity" => "POSITIVE_INFINITY".to_owned(),
        "-Infinity" => "NEGATIVE_INFINITY".to_owned(),
        number if digits == 0 => number.to_owned(),
        number => {
            let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
            format!("{whole}.{fraction:0<digits$}")
        }
    }
}
