//! Asks whether a principal is authorized for an operation, and why. Highwater's own.

use crate::Message;

/// A request to explain why an operation is allowed or denied to a principal.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct ExplainAccessRequest {
    /// The principal: `User:NAME`.
    pub principal: String,
    /// The client's IP address.
    pub host: String,
    /// The operation, as an AclOperation code.
    pub operation: i8,
    /// The resource type, as a ResourceType code.
    pub resource_type: i8,
    /// The resource name.
    pub resource_name: String,
}

/// The response to [`ExplainAccessRequest`].
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct ExplainAccessResponse {
    /// The error code, 0 on success.
    pub error_code: i16,
    /// The error message.
    #[field(text)]
    pub error_message: Option<String>,
    /// Whether the operation is allowed.
    pub is_allowed: bool,
    /// The reason for the decision.
    #[field(text)]
    pub reason: Option<String>,
}
