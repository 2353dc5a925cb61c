//! Creates a token with which others can authenticate as a user for a limited time.
//!
//! Sources: KIP-48, KIP-373 (for other users).

use bytes::Bytes;

use crate::{Message, Part};

/// A request to create a delegation token.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 1..=3, flexible = 2..)]
pub struct CreateDelegationTokenRequest {
    /// The type of the owner.
    #[field(versions = 3.., default = Some(String::new()))]
    pub owner_principal_type: Option<String>,
    /// In whose name it is to act; null or empty is the user who asks.
    #[field(versions = 3.., default = Some(String::new()))]
    pub owner_principal_name: Option<String>,
    /// Who else may renew and end it.
    pub renewers: Vec<TokenPrincipal>,
    /// How long it may be renewed; up to 0 is the broker's limit.
    pub max_lifetime_ms: i64,
    /// The user who asks, as the broker that passes the request on knows them.
    #[field(versions = 2.., tag = 10_000, ignorable, own)]
    pub requester: String,
}

/// A principal that is associated with a token.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct TokenPrincipal {
    /// The type: `User`.
    pub principal_type: String,
    /// The name.
    pub principal_name: String,
}

/// The response to [`CreateDelegationTokenRequest`].
#[derive(Message, Clone, PartialEq)]
#[message(versions = 1..=3, flexible = 2..)]
pub struct CreateDelegationTokenResponse {
    /// The error code, 0 on success.
    pub error_code: i16,
    /// The type of the owner.
    pub principal_type: String,
    /// The user in whose name the token acts.
    pub principal_name: String,
    /// The type of who has asked for it.
    #[field(versions = 3.., ignorable)]
    pub token_requester_principal_type: String,
    /// Who has asked for it.
    #[field(versions = 3.., ignorable)]
    pub token_requester_principal_name: String,
    /// When it was created, in milliseconds since 1970.
    pub issue_timestamp_ms: i64,
    /// When it expires unless it is renewed.
    pub expiry_timestamp_ms: i64,
    /// When it expires at the latest.
    pub max_timestamp_ms: i64,
    /// Its id, which is the user name to authenticate with.
    pub token_id: String,
    /// Its secret, which in base64 is the password.
    pub hmac: Bytes,
    /// How long the client is throttled by a quota, in milliseconds.
    pub throttle_time_ms: i32,
}

debug_without_fields!(CreateDelegationTokenResponse);
