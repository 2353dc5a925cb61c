//! The ACLs of a member.
//!
//! Connectors and persistent queries run as the member, within their owners' permissions. So a member may read and
//! write users' topics. It may not delete or configure them, nor change anything about the cluster.

use highwater_core::config::SCHEMAS_TOPIC;
use highwater_platform::Kind;
use highwater_platform::messages::Role;
use highwater_security::acl::Operation::{self, All, Create, Delete, Describe, DescribeConfigs, Read, Write};
use highwater_security::acl::PatternType::{self, Literal, Prefixed};
use highwater_security::acl::Permission::{self, Allow, Deny};
use highwater_security::acl::ResourceType::{self, Cluster, Group, Topic, TransactionalId};
use highwater_security::acl::reserved::AUDIT_TOPIC;
use highwater_security::acl::{Resource, WILDCARD};
use highwater_wire::create_acls::AclCreation;
use rustls::pki_types::ServerName;

/// The most hosts, and the most prefixes, in a role. An entry with that many hosts fits into an ACL.
const NAMES_MAX: usize = 15;
/// The longest prefix or `group.id`.
const NAME_BYTES_MAX: usize = 200;
/// The longest `ksql.service.id`.
const SERVICE_ID_BYTES_MAX: usize = 20;

/// What the names of SQL's topics, groups and transactional ids start with.
const SQL_PREFIX: &str = "_highwater-sql-";
/// What follows the group in the names of Connect's storage topics.
const CONNECT_STORES: [&str; 3] = ["configs", "offsets", "status"];
/// Where workers announce the repairs of captured tables.
const REPAIRS_TOPIC: &str = "__connect-repairs";
const USE_TOPIC: &[Operation] = &[Read, Write, Create, DescribeConfigs];

type Pattern<'a> = (ResourceType, PatternType, &'a str);

/// The ACLs of one user.
struct Acls<'a> {
    user: &'a str,
    all: Vec<AclCreation>,
}

/// Checks that the names in a role can be parts of ACLs and of a certificate.
pub(super) fn check(role: &Role) -> Result<(), String> {
    let is_name = |name: &str, bytes_max, marks: &str| {
        let is_valid = |letter: char| letter.is_ascii_alphanumeric() || marks.contains(letter);
        (1..=bytes_max).contains(&name.len()) && name.chars().all(is_valid)
    };

    let (bytes_max, marks) = match role.kind {
        Kind::Connect => (NAME_BYTES_MAX, "._-"),
        Kind::Sql => (SERVICE_ID_BYTES_MAX, "_-"),
    };
    if !is_name(&role.id, bytes_max, marks) {
        return Err(format!("--id must have 1 to {bytes_max} letters, digits or characters of `{marks}`"));
    }
    if role.hosts.len().max(role.topics.len()) > NAMES_MAX {
        return Err(format!("--host and --topics take at most {NAMES_MAX} values each"));
    }
    if role.hosts.iter().any(|host| ServerName::try_from(host.as_str()).is_err()) {
        return Err("--host must be a DNS name or an IP address, without a port or a wildcard".to_owned());
    }
    if !role.topics.iter().all(|prefix| is_name(prefix, NAME_BYTES_MAX, "._-")) {
        return Err("--topics must be the beginning of a topic's name, without a wildcard".to_owned());
    }
    Ok(())
}

pub(super) fn of(user: &str, role: &Role) -> Vec<AclCreation> {
    let mut acls = Acls { user, all: Vec::new() };

    // For CheckAccess about owners, and for ReportAudit.
    acls.add(Allow, &[Describe], (Cluster, Literal, Resource::CLUSTER.name));
    acls.add(Allow, &[Write], (Topic, Literal, AUDIT_TOPIC));

    if role.topics.is_empty() {
        acls.add(Allow, USE_TOPIC, (Topic, Literal, WILDCARD));
    }
    for prefix in &role.topics {
        acls.add(Allow, USE_TOPIC, (Topic, Prefixed, prefix));
    }
    // Writing to it would change any subject.
    acls.add(Deny, &[Write], (Topic, Literal, SCHEMAS_TOPIC));

    match role.kind {
        Kind::Connect => acls.add_worker(&role.id),
        Kind::Sql => acls.add_server(&role.id),
    }
    acls.all
}

pub(super) fn acl(user: &str, permission: Permission, operation: Operation, pattern: Pattern<'_>) -> AclCreation {
    let (resource_type, pattern_type, name) = pattern;
    AclCreation {
        resource_type: resource_type.code(),
        resource_name: name.to_owned(),
        resource_pattern_type: pattern_type.code(),
        principal: format!("User:{user}"),
        host: WILDCARD.to_owned(),
        operation: operation.code(),
        permission_type: permission.code(),
    }
}

impl Acls<'_> {
    fn add_worker(&mut self, group: &str) {
        for store in CONNECT_STORES {
            self.add(Allow, USE_TOPIC, (Topic, Literal, &format!("{group}-{store}")));
        }
        self.add(Allow, USE_TOPIC, (Topic, Literal, REPAIRS_TOPIC));
        self.add(Allow, &[Read], (Group, Literal, group));
        self.add(Allow, &[Write], (TransactionalId, Literal, &format!("connect-cluster-{group}")));

        // Sources' transactions and sinks' groups.
        self.add(Allow, &[Write], (TransactionalId, Prefixed, &format!("{group}-")));
        self.add(Allow, &[Read, Delete], (Group, Prefixed, "connect-"));

        self.add(Deny, &[All], (Topic, Prefixed, SQL_PREFIX));
    }

    fn add_server(&mut self, service_id: &str) {
        for resource_type in [Topic, Group, TransactionalId] {
            self.add(Allow, &[All], (resource_type, Prefixed, &format!("{SQL_PREFIX}{service_id}")));
        }
        self.add(Allow, &[All], (Topic, Literal, &format!("{service_id}ksql_processing_log")));
        self.add(Allow, &[Read], (Topic, Literal, REPAIRS_TOPIC));

        for store in CONNECT_STORES {
            self.add(Deny, &[All], (Topic, Literal, &format!("{}-{store}", Kind::Connect.default_id())));
        }
    }

    fn add(&mut self, permission: Permission, operations: &[Operation], pattern: Pattern<'_>) {
        self.all.extend(operations.iter().map(|operation| acl(self.user, permission, *operation, pattern)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Regression: such a worker failed at its first repair, and such a server kept the stale rows.
    #[test]
    fn a_member_that_is_limited_to_some_topics_can_take_part_in_repairs() {
        for (kind, operation) in [(Kind::Connect, Create), (Kind::Connect, Write), (Kind::Sql, Read)] {
            let role = Role { kind, id: "team".to_owned(), hosts: Vec::new(), topics: vec!["shop".to_owned()] };
            assert!(of("member", &role).contains(&acl("member", Allow, operation, (Topic, Literal, REPAIRS_TOPIC))));
        }
    }
}
