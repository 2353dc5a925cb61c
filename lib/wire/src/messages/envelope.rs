//! A broker forwards a client's request to the controller.
//!
//! Sources: KIP-590.

use bytes::Bytes;

use crate::Message;

/// A client's request, wrapped by the broker that forwards it to the controller.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct EnvelopeRequest {
    /// The client's request, header and body.
    pub request_data: Bytes,
    /// Who the client is, in a form that brokers agree on; null if nobody has asked.
    pub request_principal: Option<Bytes>,
    /// The client's address: 4 or 16 bytes.
    pub client_host_address: Bytes,
}

/// The response to [`EnvelopeRequest`].
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct EnvelopeResponse {
    /// The response for the client, header and body; null if there is none.
    pub response_data: Option<Bytes>,
    /// The error code, 0 on success.
    pub error_code: i16,
    /// The offset in the metadata log from which on the response is true.
    #[field(tag = 10_000, default = -1, ignorable, own)]
    pub image_offset: i64,
}
