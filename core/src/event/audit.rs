//! The parts of the events that become audit records.

use std::net::IpAddr;

use highwater_security::Principal;
use highwater_wire::{ApiKey, ErrorCode};

/// Who has sent a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Requester {
    /// The caller.
    pub principal: Principal,
    /// The caller's own address, also if a node acts for it.
    pub peer: IpAddr,
    /// The request's API.
    pub api: ApiKey,
    /// The client id of the node that acts for the caller, if one does. The caller cannot choose it.
    pub agent: Option<String>,
}

/// What a request has done to one resource, or has tried to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The kind of resource, such as `Topic`.
    pub resource_type: &'static str,
    /// Its name.
    pub resource: String,
    /// The code in the response. A request without a response counts as timed out.
    pub error: ErrorCode,
    /// The arguments, without secrets.
    pub detail: String,
}
