//! Carries one message of a SASL authentication.
//!
//! Sources: KIP-152, KIP-368.

use bytes::Bytes;

use crate::Message;

/// One message of a client in a SASL authentication.
#[derive(Message, Clone, PartialEq)]
#[message(versions = 0..=2, flexible = 2..)]
pub struct SaslAuthenticateRequest {
    /// The message, as the mechanism has it.
    pub auth_bytes: Bytes,
}

debug_without_fields!(SaslAuthenticateRequest);

/// The response to [`SaslAuthenticateRequest`].
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=2, flexible = 2..)]
pub struct SaslAuthenticateResponse {
    /// The error code, 0 on success.
    pub error_code: i16,
    /// The error message.
    #[field(text)]
    pub error_message: Option<String>,
    /// The broker's message, in the mechanism's format.
    pub auth_bytes: Bytes,
    /// The time within which the connection must re-authenticate, in milliseconds; 0 is never.
    #[field(versions = 1.., ignorable)]
    pub session_lifetime_ms: i64,
}
