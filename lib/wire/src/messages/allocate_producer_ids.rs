//! A broker has no producer ids left to hand out.
//!
//! Source: KIP-730.

use crate::Message;

/// A broker's request for more producer ids.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct AllocateProducerIdsRequest {
    /// The broker.
    pub broker_id: i32,
    /// Its epoch.
    #[field(default = -1)]
    pub broker_epoch: i64,
}

/// The response to [`AllocateProducerIdsRequest`].
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct AllocateProducerIdsResponse {
    /// How long the broker should pause because of a quota, in milliseconds.
    pub throttle_time_ms: i32,
    /// The error code, 0 on success.
    pub error_code: i16,
    /// The first of the ids that the broker may hand out.
    pub producer_id_start: i64,
    /// How many they are.
    pub producer_id_len: i32,
}
