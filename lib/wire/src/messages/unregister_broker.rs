//! Forgets a broker that is gone for good.
//!
//! Sources: KIP-631.

use crate::Message;

/// A request to unregister a broker.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct UnregisterBrokerRequest {
    /// The broker.
    pub broker_id: i32,
}

/// The response to [`UnregisterBrokerRequest`].
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct UnregisterBrokerResponse {
    /// How long the client is throttled by a quota, in milliseconds.
    pub throttle_time_ms: i32,
    /// The error code, 0 on success.
    pub error_code: i16,
    /// The error message.
    #[field(text)]
    pub error_message: Option<String>,
}
