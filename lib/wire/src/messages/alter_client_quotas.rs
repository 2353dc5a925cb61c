//! Sets and removes quotas.
//!
//! Sources: KIP-546.

use super::describe_client_quotas::EntityData;
use crate::{Message, Part};

/// A request to set or remove client quotas.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=1, flexible = 1..)]
pub struct AlterClientQuotasRequest {
    /// One for each entity.
    pub entries: Vec<QuotaChange>,
    /// Whether only to say what would happen.
    pub validate_only: bool,
}

/// What changes for one entity.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct QuotaChange {
    /// Whom the quotas are for.
    pub entity: Vec<EntityData>,
    /// The changes.
    pub ops: Vec<OpData>,
}

/// One change.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct OpData {
    /// What is limited.
    pub key: String,
    /// To how much.
    pub value: f64,
    /// Whether the quota goes instead.
    pub remove: bool,
}

/// The response to [`AlterClientQuotasRequest`].
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=1, flexible = 1..)]
pub struct AlterClientQuotasResponse {
    /// How long the client is throttled by a quota, in milliseconds.
    pub throttle_time_ms: i32,
    /// One for each entity.
    pub entries: Vec<QuotaChangeResult>,
}

/// What became of one entity.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct QuotaChangeResult {
    /// The error code, 0 on success.
    pub error_code: i16,
    /// The error message.
    #[field(text)]
    pub error_message: Option<String>,
    /// Whom the quotas are for.
    pub entity: Vec<EntityData>,
}
