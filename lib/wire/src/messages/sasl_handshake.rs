//! Selects the SASL mechanism. After version 0 the SASL messages follow without Kafka headers, after version 1 in
//! SaslAuthenticate.
//!
//! Sources: KIP-43, KIP-152.

use crate::Message;

/// A request to select the SASL mechanism.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=1)]
pub struct SaslHandshakeRequest {
    /// The mechanism that the client wants.
    pub mechanism: String,
}

/// The response to [`SaslHandshakeRequest`].
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=1)]
pub struct SaslHandshakeResponse {
    /// The error code, 0 on success.
    pub error_code: i16,
    /// Those that the listener has.
    pub mechanisms: Vec<String>,
}
