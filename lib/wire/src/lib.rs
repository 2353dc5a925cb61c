//! Kafka's wire protocol: messages and record batches.
//!
//! A message is a plain struct, with one module for each API. Attributes give the versions of its fields, and the
//! [`Message`] derive generates the encoding and decoding. [`frame`] adds the headers. All decoded input is untrusted:
//! lengths are checked before anything is allocated, and bad bytes are a [`DecodeError`], never a panic. Messages
//! neither copy nor parse their records; [`records`] parses them on demand.
//!
//! Facts about the messages come from Kafka 4.4's schemas. To add an API: one line in [`with_apis`], one module.

#![cfg_attr(test, allow(clippy::unwrap_used))]

// Derived code names this crate from outside and from within alike.
extern crate self as highwater_wire;

pub mod api;
pub mod consumer_protocol;
pub mod decoder;
pub mod encoder;
mod error_code;
pub mod field;
pub mod frame;
pub mod group_records;
mod isolation;
pub mod message;
pub mod messages;
mod payload;
pub mod records;
pub mod testing;
pub mod text;
pub mod transaction_records;
mod uuid;

pub use api::{AnyRequest, AnyResponse, ApiKey};
pub use consumer_protocol::{ConsumerProtocolAssignment, ConsumerProtocolSubscription};
pub use decoder::{DecodeError, DecodeErrorKind, Decoder};
pub use encoder::{EncodeError, EncodeErrorKind, Encoded, Encoder, Gap, Piece};
pub use error_code::ErrorCode;
pub use field::Field;
pub use frame::{RequestHeader, decode_request, decode_response, encode_request, encode_response};
pub use group_records::GroupRecord;
pub use highwater_wire_derive::{Message, Part};
pub use isolation::Isolation;
pub use message::{Message, RequestMessage, ResponseMessage};
pub use messages::*;
pub use payload::Records;
pub use uuid::Uuid;
