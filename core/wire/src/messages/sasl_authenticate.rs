//! Carries one message of a login.
//!
//! Sources: KIP-152, KIP-368.

use bytes::Bytes;

use crate::Message;

/// What a client asks for. See the [module](self).
#[derive(Message, Clone, PartialEq)]
#[message(versions = 0..=2, flexible = 2..)]
pub struct SaslAuthenticateRequest {
    /// The message, as the mechanism has it.
    pub auth_bytes: Bytes,
}

debug_without_fields!(SaslAuthenticateRequest);

/// What [`SaslAuthenticateRequest`] is answered with.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=2, flexible = 2..)]
pub struct SaslAuthenticateResponse {
    /// What went wrong, 0 if nothing did.
    pub error_code: i16,
    /// What went wrong, in words.
    #[field(text)]
    pub error_message: Option<String>,
    /// The answer, as the mechanism has it.
    pub auth_bytes: Bytes,
    /// Within how many milliseconds the connection must log in again; 0 is never.
    #[field(versions = 1.., ignorable)]
    pub session_lifetime_ms: i64,
}
