//! Removes the registration of a controller that is no longer a voter.
//!
//! Source: KIP-1312.

use crate::Message;

/// A request to unregister a controller.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct UnregisterControllerRequest {
    /// The node's id.
    pub controller_id: i32,
}

/// The response to [`UnregisterControllerRequest`].
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct UnregisterControllerResponse {
    /// How long the client is throttled by a quota, in milliseconds.
    pub throttle_time_ms: i32,
    /// The error code, 0 on success.
    pub error_code: i16,
    /// The error message.
    #[field(text)]
    pub error_message: Option<String>,
}
