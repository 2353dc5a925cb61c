//! Ends a delegation token.
//!
//! Sources: KIP-48.

use bytes::Bytes;

use crate::Message;

/// A request to expire a delegation token.
#[derive(Message, Clone, PartialEq)]
#[message(versions = 1..=2, flexible = 2..)]
pub struct ExpireDelegationTokenRequest {
    /// The token's secret.
    pub hmac: Bytes,
    /// After how long; below 0 it goes at once.
    pub expiry_time_period_ms: i64,
    /// The user who asks, as the broker that passes the request on knows them.
    #[field(versions = 2.., tag = 10_000, ignorable, own)]
    pub requester: String,
}

debug_without_fields!(ExpireDelegationTokenRequest);

/// The response to [`ExpireDelegationTokenRequest`].
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 1..=2, flexible = 2..)]
pub struct ExpireDelegationTokenResponse {
    /// The error code, 0 on success.
    pub error_code: i16,
    /// When it expires now, in milliseconds since 1970.
    pub expiry_timestamp_ms: i64,
    /// How long the client is throttled by a quota, in milliseconds.
    pub throttle_time_ms: i32,
}
