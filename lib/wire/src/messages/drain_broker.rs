//! Starts or cancels the reassignment of all replicas away from a broker. Highwater's own; the metadata shows the
//! progress.

use crate::Message;

/// A request to start or cancel the draining of a broker.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct DrainBrokerRequest {
    /// The broker.
    pub broker_id: i32,
    /// Whether the broker is to be drained.
    pub is_drained: bool,
}

/// The response to [`DrainBrokerRequest`].
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct DrainBrokerResponse {
    /// The error code, 0 on success.
    pub error_code: i16,
    /// The error message.
    #[field(text)]
    pub error_message: Option<String>,
}
