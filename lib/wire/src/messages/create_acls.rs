//! Adds entries to access control lists.
//!
//! Sources: KIP-140, KIP-290 (patterns).

use crate::{Message, Part};

/// A request to create ACLs.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 1..=3, flexible = 2..)]
pub struct CreateAclsRequest {
    /// The entries.
    pub creations: Vec<AclCreation>,
}

/// An entry to add.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct AclCreation {
    /// The type of the resource, by the codes of ResourceType.
    pub resource_type: i8,
    /// The resource's name.
    pub resource_name: String,
    /// How the name is meant, by the codes of PatternType.
    #[field(default = 3)]
    pub resource_pattern_type: i8,
    /// Whom it is about.
    pub principal: String,
    /// From where.
    pub host: String,
    /// What may be done or not, by the codes of AclOperation.
    pub operation: i8,
    /// Whether it may, by the codes of AclPermissionType.
    pub permission_type: i8,
}

/// The response to [`CreateAclsRequest`].
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 1..=3, flexible = 2..)]
pub struct CreateAclsResponse {
    /// How long the client is throttled by a quota, in milliseconds.
    pub throttle_time_ms: i32,
    /// What became of each entry, in the request's order.
    pub results: Vec<AclCreationResult>,
}

/// What became of one entry.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct AclCreationResult {
    /// The error code, 0 on success.
    pub error_code: i16,
    /// The error message.
    #[field(text)]
    pub error_message: Option<String>,
}
