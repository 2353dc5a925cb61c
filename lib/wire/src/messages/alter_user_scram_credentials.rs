//! Gives users passwords, and takes them away.
//!
//! Sources: KIP-554.

use bytes::Bytes;

use crate::{Message, Part};

/// A request to set or delete users' SCRAM credentials.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct AlterUserScramCredentialsRequest {
    /// Credentials that go.
    pub deletions: Vec<ScramCredentialDeletion>,
    /// Credentials that come, or replace others.
    pub upsertions: Vec<ScramCredentialUpsertion>,
    /// Whether the user becomes the first administrator. It counts only if a node sends it.
    #[field(tag = 10_000, ignorable, own)]
    pub restores_administrator: bool,
}

/// A credential that goes.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct ScramCredentialDeletion {
    /// Whose.
    pub name: String,
    /// 1 is SCRAM-SHA-256, 2 is SCRAM-SHA-512.
    pub mechanism: i8,
}

/// A credential that comes.
#[derive(Part, Clone, PartialEq)]
pub struct ScramCredentialUpsertion {
    /// Whose.
    pub name: String,
    /// 1 is SCRAM-SHA-256, 2 is SCRAM-SHA-512.
    pub mechanism: i8,
    /// How often the password was hashed.
    pub iterations: i32,
    /// With what.
    pub salt: Bytes,
    /// What has come of that. It is as good as the password.
    pub salted_password: Bytes,
}

debug_without_fields!(ScramCredentialUpsertion);

/// The response to [`AlterUserScramCredentialsRequest`].
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct AlterUserScramCredentialsResponse {
    /// How long the client is throttled by a quota, in milliseconds.
    pub throttle_time_ms: i32,
    /// One for each user.
    pub results: Vec<AlterUserScramCredentialsResult>,
}

/// What became of one user.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct AlterUserScramCredentialsResult {
    /// The name.
    pub user: String,
    /// The error code, 0 on success.
    pub error_code: i16,
    /// The error message.
    #[field(text)]
    pub error_message: Option<String>,
}
