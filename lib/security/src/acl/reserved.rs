//! Topic names that stand for something else in ACLs. Kafka's tools know no other resource types, and a topic's name
//! cannot contain a colon. The audit topic is a real one, and is reserved in the same way.
//!
//! Invariant: only an ACL that spells out a reserved prefix allows anything on a name with that prefix. Access to all
//! topics, by the wildcard or by `allow.everyone.if.no.acl.found`, does not include them.

use super::{Resource, ResourceType};

/// What precedes a connector's name. `Describe` shows the connector, and `Alter` creates and manages it.
pub const CONNECTOR: &str = "connector:";
/// What precedes the name of the stream or table that a persistent query writes.
pub const QUERY: &str = "query:";
/// What precedes the address of a service that has joined. Such an ACL only stores that, so it needs no protection.
pub const SERVICE: &str = "service:";
/// The topic of the audit log. `Read` reads it, and `Write` submits records by ReportAudit.
pub const AUDIT_TOPIC: &str = "__highwater_audit";

/// The reserved prefix of a resource's name, if it has one.
pub(crate) fn prefix_of(resource: Resource<'_>) -> Option<&'static str> {
    if resource.kind != ResourceType::Topic {
        return None;
    }
    if resource.name == AUDIT_TOPIC {
        return Some(AUDIT_TOPIC);
    }
    [CONNECTOR, QUERY].into_iter().find(|prefix| resource.name.starts_with(prefix))
}
