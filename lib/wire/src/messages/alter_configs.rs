//! Replaces the configuration of topics and brokers.
//!
//! Sources: KIP-133.

use crate::{Message, Part};

/// A request to replace the configuration of topics or brokers.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=2, flexible = 2..)]
pub struct AlterConfigsRequest {
    /// Whose configuration.
    pub resources: Vec<AlterConfigsResource>,
    /// Whether to check only, without doing it.
    pub validate_only: bool,
}

/// Whose configuration to replace.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct AlterConfigsResource {
    /// The kind of resource: 2 a topic, 4 a broker, 8 the logger levels of a broker, 16 client metrics, 32 a group.
    pub resource_type: i8,
    /// Its name: of a topic, or the id of a broker, which is empty for all brokers.
    pub resource_name: String,
    /// All of its configuration: a key that is missing gets its default.
    pub configs: Vec<AlterableConfig>,
}

/// A configuration key to set.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct AlterableConfig {
    /// The key.
    pub name: String,
    /// The value; null for the default.
    pub value: Option<String>,
}

/// The response to [`AlterConfigsRequest`].
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=2, flexible = 2..)]
pub struct AlterConfigsResponse {
    /// How long the client is throttled by a quota, in milliseconds.
    pub throttle_time_ms: i32,
    /// The results, by resource.
    pub responses: Vec<AlterConfigsResourceResponse>,
}

/// What became of one resource.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct AlterConfigsResourceResponse {
    /// The error code, 0 on success.
    pub error_code: i16,
    /// The error message.
    #[field(text)]
    pub error_message: Option<String>,
    /// The kind of resource: 2 a topic, 4 a broker, 8 the logger levels of a broker, 16 client metrics, 32 a group.
    pub resource_type: i8,
    /// Its name: of a topic, or the id of a broker, which is empty for all brokers.
    pub resource_name: String,
}
