//! Lists the topics, brokers and groups that have a configuration. Version 0 lists only telemetry subscriptions.
//!
//! Source: KIP-1142.

use crate::{Message, Part};

/// A request to list the resources that have a configuration.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=1, flexible = 0..)]
pub struct ListConfigResourcesRequest {
    /// The types to list; all if empty.
    #[field(versions = 1..)]
    pub resource_types: Vec<i8>,
}

/// The response to [`ListConfigResourcesRequest`].
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=1, flexible = 0..)]
pub struct ListConfigResourcesResponse {
    /// How long the client is throttled by a quota, in milliseconds.
    pub throttle_time_ms: i32,
    /// The error code, 0 on success.
    pub error_code: i16,
    /// The resources.
    pub config_resources: Vec<ConfigResource>,
}

/// A resource that has a configuration.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct ConfigResource {
    /// The resource's name.
    pub resource_name: String,
    /// Its type, as in DescribeConfigs.
    #[field(versions = 1.., default = 16, ignorable)]
    pub resource_type: i8,
}
