//! Removes entries from access control lists.
//!
//! Sources: KIP-140, KIP-290 (patterns).

use crate::{Message, Part};

/// A request to delete the ACLs that match some filters.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 1..=3, flexible = 2..)]
pub struct DeleteAclsRequest {
    /// Which entries go: those that match any of these.
    pub filters: Vec<DeleteAclsFilter>,
}

/// What matches entries.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct DeleteAclsFilter {
    /// The type of the resources, by the codes of ResourceType.
    pub resource_type_filter: i8,
    /// The name of the resources; null is any.
    pub resource_name_filter: Option<String>,
    /// How their names are meant, by the codes of PatternType.
    #[field(default = 3)]
    pub pattern_type_filter: i8,
    /// Whom the entries are about; null is anybody.
    pub principal_filter: Option<String>,
    /// From where; null is anywhere.
    pub host_filter: Option<String>,
    /// What may be done or not, by the codes of AclOperation.
    pub operation: i8,
    /// Whether it may, by the codes of AclPermissionType.
    pub permission_type: i8,
}

/// The response to [`DeleteAclsRequest`].
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 1..=3, flexible = 2..)]
pub struct DeleteAclsResponse {
    /// How long the client is throttled by a quota, in milliseconds.
    pub throttle_time_ms: i32,
    /// What became of each filter, in the request's order.
    pub filter_results: Vec<DeleteAclsFilterResult>,
}

/// What became of one filter.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct DeleteAclsFilterResult {
    /// The error code, 0 on success.
    pub error_code: i16,
    /// The error message.
    #[field(text)]
    pub error_message: Option<String>,
    /// The entries that matched.
    pub matching_acls: Vec<DeleteAclsMatchingAcl>,
}

/// An entry that matched.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct DeleteAclsMatchingAcl {
    /// The error code of its removal, 0 on success.
    pub error_code: i16,
    /// The error message.
    #[field(text)]
    pub error_message: Option<String>,
    /// The resource's type.
    pub resource_type: i8,
    /// The resource's name.
    pub resource_name: String,
    /// How the name is meant.
    #[field(default = 3)]
    pub pattern_type: i8,
    /// Whom it was about.
    pub principal: String,
    /// From where.
    pub host: String,
    /// What could be done or not.
    pub operation: i8,
    /// Whether it could.
    pub permission_type: i8,
}
