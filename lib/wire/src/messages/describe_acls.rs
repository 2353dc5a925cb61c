//! Describes access control lists.
//!
//! Sources: KIP-140, KIP-290 (patterns).

use crate::{Message, Part};

/// A request for the ACLs that match a filter.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 1..=3, flexible = 2..)]
pub struct DescribeAclsRequest {
    /// The type of the resources, by the codes of ResourceType.
    pub resource_type_filter: i8,
    /// The name of the resources; null is any.
    pub resource_name_filter: Option<String>,
    /// How their names are meant, by the codes of PatternType.
    #[field(default = 3)]
    pub pattern_type_filter: i8,
    /// Whom the lists are about; null is anybody.
    pub principal_filter: Option<String>,
    /// From where; null is anywhere.
    pub host_filter: Option<String>,
    /// What may be done or not, by the codes of AclOperation.
    pub operation: i8,
    /// Whether it may, by the codes of AclPermissionType.
    pub permission_type: i8,
}

/// The response to [`DescribeAclsRequest`].
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 1..=3, flexible = 2..)]
pub struct DescribeAclsResponse {
    /// How long the client is throttled by a quota, in milliseconds.
    pub throttle_time_ms: i32,
    /// The error code, 0 on success.
    pub error_code: i16,
    /// The error message.
    #[field(text)]
    pub error_message: Option<String>,
    /// The lists, by resource.
    pub resources: Vec<DescribeAclsResource>,
}

/// The list of one resource.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct DescribeAclsResource {
    /// The resource's type.
    pub resource_type: i8,
    /// The resource's name.
    pub resource_name: String,
    /// How the name is meant.
    #[field(default = 3)]
    pub pattern_type: i8,
    /// The entries.
    pub acls: Vec<AclDescription>,
}

/// One entry of a list.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct AclDescription {
    /// Whom it is about.
    pub principal: String,
    /// From where.
    pub host: String,
    /// What may be done or not.
    pub operation: i8,
    /// Whether it may.
    pub permission_type: i8,
}
