//! Asks whether somebody may do something, and what decides that. Highwater's own.

use crate::Message;

/// What a client asks for. See the [module](self).
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct ExplainAccessRequest {
    /// Who: `User:NAME`.
    pub principal: String,
    /// From which IP address.
    pub host: String,
    /// What, by the codes of AclOperation.
    pub operation: i8,
    /// To what kind of thing, by the codes of ResourceType.
    pub resource_type: i8,
    /// To which one.
    pub resource_name: String,
}

/// What [`ExplainAccessRequest`] is answered with.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct ExplainAccessResponse {
    /// What went wrong, 0 if nothing did.
    pub error_code: i16,
    /// What went wrong, in words.
    #[field(text)]
    pub error_message: Option<String>,
    /// Whether they may.
    pub is_allowed: bool,
    /// What decides, in words.
    #[field(text)]
    pub reason: Option<String>,
}
