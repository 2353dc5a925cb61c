//! Chooses how a connection logs in. After version 0 the messages of the login follow bare, after version 1 in SaslAuthenticate.
//!
//! Sources: KIP-43, KIP-152.

use crate::Message;

/// What a client asks for. See the [module](self).
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=1)]
pub struct SaslHandshakeRequest {
    /// The mechanism that the client wants.
    pub mechanism: String,
}

/// What [`SaslHandshakeRequest`] is answered with.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=1)]
pub struct SaslHandshakeResponse {
    /// What went wrong, 0 if nothing did.
    pub error_code: i16,
    /// Those that the listener has.
    pub mechanisms: Vec<String>,
}
