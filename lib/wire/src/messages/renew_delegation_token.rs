//! Lets a delegation token live longer.
//!
//! Sources: KIP-48.

use bytes::Bytes;

use crate::Message;

/// A request to renew a delegation token.
#[derive(Message, Clone, PartialEq)]
#[message(versions = 1..=2, flexible = 2..)]
pub struct RenewDelegationTokenRequest {
    /// The token's secret.
    pub hmac: Bytes,
    /// For how long from now; up to 0 is the broker's limit.
    pub renew_period_ms: i64,
    /// The user who asks, as the broker that passes the request on knows them.
    #[field(versions = 2.., tag = 10_000, ignorable, own)]
    pub requester: String,
}

debug_without_fields!(RenewDelegationTokenRequest);

/// The response to [`RenewDelegationTokenRequest`].
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 1..=2, flexible = 2..)]
pub struct RenewDelegationTokenResponse {
    /// The error code, 0 on success.
    pub error_code: i16,
    /// When it expires now, in milliseconds since 1970.
    pub expiry_timestamp_ms: i64,
    /// How long the client is throttled by a quota, in milliseconds.
    pub throttle_time_ms: i32,
}
