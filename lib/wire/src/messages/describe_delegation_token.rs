//! Lists delegation tokens, with their secrets.
//!
//! Sources: KIP-48, KIP-373.

use bytes::Bytes;

use super::create_delegation_token::TokenPrincipal;
use crate::{Message, Part};

/// A request to list delegation tokens.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 1..=3, flexible = 2..)]
pub struct DescribeDelegationTokenRequest {
    /// Whose tokens; null is everybody's.
    pub owners: Option<Vec<TokenPrincipal>>,
}

/// The response to [`DescribeDelegationTokenRequest`].
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 1..=3, flexible = 2..)]
pub struct DescribeDelegationTokenResponse {
    /// The error code, 0 on success.
    pub error_code: i16,
    /// Those that the client may see.
    pub tokens: Vec<DescribedDelegationToken>,
    /// How long the client is throttled by a quota, in milliseconds.
    pub throttle_time_ms: i32,
}

/// One token.
#[derive(Part, Clone, PartialEq)]
pub struct DescribedDelegationToken {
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
    pub issue_timestamp: i64,
    /// When it expires unless it is renewed.
    pub expiry_timestamp: i64,
    /// When it expires at the latest.
    pub max_timestamp: i64,
    /// Its id, which is the user name to authenticate with.
    pub token_id: String,
    /// Its secret, which in base64 is the password.
    pub hmac: Bytes,
    /// Who else may renew and end it.
    pub renewers: Vec<TokenPrincipal>,
}

debug_without_fields!(DescribedDelegationToken);
