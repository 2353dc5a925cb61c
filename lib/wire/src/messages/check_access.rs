//! Asks which of some operations a user may perform. Highwater's own: Connect and SQL send it to identify a caller, and
//! to keep a connector or a query within its owner's permissions.
//!
//! ACLs with a host are matched against the address of the connection, since that is where the work runs.

use crate::{Message, Part};

/// A request to check which of some operations a user may perform.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct CheckAccessRequest {
    /// The user's name, which needs Describe on the cluster. Null for the sender, which needs no permission.
    pub user: Option<String>,
    /// Whether that user has authenticated with a credential that the cluster issued to its first administrator.
    pub is_first_administrator: bool,
    /// The operations.
    pub checks: Vec<AccessCheck>,
    /// The addresses from which that user calls, as in ApiVersions.
    #[field(tag = 0, ignorable)]
    pub forwarded_for: Vec<String>,
}

/// An operation on a resource, which need not exist.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct AccessCheck {
    /// The operation, as an AclOperation code.
    pub operation: i8,
    /// The resource type, as a ResourceType code.
    pub resource_type: i8,
    /// The resource name.
    pub resource_name: String,
}

/// The response to [`CheckAccessRequest`].
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct CheckAccessResponse {
    /// The error code, 0 on success.
    pub error_code: i16,
    /// The name of the user that was checked. Null for a node.
    pub user: Option<String>,
    /// See [`CheckAccessRequest::is_first_administrator`].
    pub is_first_administrator: bool,
    /// Whether each of the request's operations is allowed, in their order.
    pub allowed: Vec<bool>,
    /// Whether all are denied because the user cannot log in any more.
    #[field(tag = 0, ignorable)]
    pub is_deleted: bool,
}
