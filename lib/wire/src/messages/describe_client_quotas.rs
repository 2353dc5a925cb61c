//! Lists the quotas of users, client ids and addresses.
//!
//! Sources: KIP-546.

use crate::{Message, Part};

/// A request for the client quotas that match a filter.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=1, flexible = 1..)]
pub struct DescribeClientQuotasRequest {
    /// What an entity must have.
    pub components: Vec<ComponentData>,
    /// Whether it must have nothing else.
    pub strict: bool,
}

/// A part that an entity must have.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct ComponentData {
    /// `user`, `client-id` or `ip`.
    pub entity_type: String,
    /// 0 is the name, 1 is the default, 2 is either and any name.
    pub match_type: i8,
    /// The name, where one is to match.
    pub r#match: Option<String>,
}

/// The response to [`DescribeClientQuotasRequest`].
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=1, flexible = 1..)]
pub struct DescribeClientQuotasResponse {
    /// How long the client is throttled by a quota, in milliseconds.
    pub throttle_time_ms: i32,
    /// The error code, 0 on success.
    pub error_code: i16,
    /// The error message.
    #[field(text)]
    pub error_message: Option<String>,
    /// The entities that match; null after an error.
    pub entries: Option<Vec<EntryData>>,
}

/// The quotas of one entity.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct EntryData {
    /// Whom the quotas are for.
    pub entity: Vec<EntityData>,
    /// Its quotas.
    pub values: Vec<ValueData>,
}

/// A part of an entity.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct EntityData {
    /// `user`, `client-id` or `ip`.
    pub entity_type: String,
    /// Its name; null is the default for all names.
    pub entity_name: Option<String>,
}

/// One quota.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct ValueData {
    /// What is limited.
    pub key: String,
    /// To how much.
    pub value: f64,
}
