//! Tells which users have passwords.
//!
//! Sources: KIP-554.

use crate::{Message, Part};

/// A request to list the users that have SCRAM credentials.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct DescribeUserScramCredentialsRequest {
    /// Which users; null or none is all.
    pub users: Option<Vec<UserName>>,
}

/// A user.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct UserName {
    /// The name.
    pub name: String,
}

/// The response to [`DescribeUserScramCredentialsRequest`].
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct DescribeUserScramCredentialsResponse {
    /// How long the client is throttled by a quota, in milliseconds.
    pub throttle_time_ms: i32,
    /// The error code, 0 on success.
    pub error_code: i16,
    /// The error message.
    #[field(text)]
    pub error_message: Option<String>,
    /// One for each user.
    pub results: Vec<DescribeUserScramCredentialsResult>,
}

/// What one user has.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct DescribeUserScramCredentialsResult {
    /// The name.
    pub user: String,
    /// The error code, 0 on success.
    pub error_code: i16,
    /// The error message.
    #[field(text)]
    pub error_message: Option<String>,
    /// One for each mechanism.
    pub credential_infos: Vec<CredentialInfo>,
}

/// The non-secret part of a credential.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct CredentialInfo {
    /// 1 is SCRAM-SHA-256, 2 is SCRAM-SHA-512.
    pub mechanism: i8,
    /// How often the password is hashed.
    pub iterations: i32,
}
