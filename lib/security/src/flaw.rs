//! Finds the ACLs and user names that do not match what their authors meant.
//!
//! Kafka's protocol stores them, because its tools and operators expect that. Highwater's own tools reject them, and
//! `cluster health` names those that are stored.

use crate::acl::host::Host;
use crate::acl::{Acl, Operation, PatternType, Permission, Resource, ResourceType, WILDCARD, reserved};
use crate::principal::user_name;

/// Why an ACL or a user name is a mistake.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Flaw {
    /// The principal is not a user.
    #[error("every principal has the form User:NAME, with a capital U")]
    PrincipalType,
    /// The user has no name.
    #[error("the user's name is empty")]
    NoUser,
    /// The name of a user begins with `User:`.
    #[error("a user's name does not include \"User:\"")]
    TypeInName,
    /// A name begins or ends with white space, or has a control character.
    #[error("a name begins or ends with white space, or has a control character")]
    Invisible,
    /// A user's name has a `*`.
    #[error("* is no wildcard within a user's name")]
    WildcardInUser,
    /// A resource's name or prefix has a `*`.
    #[error("* is a wildcard only as a whole literal name; use a prefix without it")]
    WildcardInName,
    /// A client id has a `*`.
    #[error("* is no wildcard in a client id")]
    WildcardInClientId,
    /// No topic can have the name.
    #[error("topic names have only ASCII letters, digits, '.', '_' and '-'")]
    TopicName,
    /// The host is a name.
    #[error("a host is an IP address, a subnet such as 10.0.0.0/8, or *")]
    Host,
    /// No request needs the operation on a resource of the type.
    #[error("{0} does not apply to a {1}")]
    Operation(Operation, ResourceType),
}

impl Flaw {
    /// What is wrong with an ACL, if anything.
    pub fn of_acl(acl: &Acl) -> Option<Self> {
        let principal = match user_name(&acl.principal) {
            None => Some(Self::PrincipalType),
            Some(WILDCARD) => None,
            Some(name) => Self::of_user(name),
        };
        principal
            .or_else(|| Self::of_resource(acl))
            .or_else(|| Host::parse(&acl.host).is_none().then_some(Self::Host))
            .or_else(|| (!is_applicable(acl)).then_some(Self::Operation(acl.operation, acl.resource_type)))
    }

    /// What is wrong with the name of a user, in its credentials or its quota, if anything.
    pub fn of_user(name: &str) -> Option<Self> {
        // The subject of a certificate may have a wildcard, as in `CN=*`.
        let is_subject = name.contains('=');
        if name.is_empty() {
            Some(Self::NoUser)
        } else if name.get(..5).is_some_and(|start| start.eq_ignore_ascii_case("User:")) {
            Some(Self::TypeInName)
        } else if has_invisible(name) {
            Some(Self::Invisible)
        } else {
            (name.contains(WILDCARD) && !is_subject).then_some(Self::WildcardInUser)
        }
    }

    /// What is wrong with the client id of a quota, if anything.
    pub fn of_client_id(id: &str) -> Option<Self> {
        let invisible = has_invisible(id).then_some(Self::Invisible);
        invisible.or(id.contains(WILDCARD).then_some(Self::WildcardInClientId))
    }

    fn of_resource(acl: &Acl) -> Option<Self> {
        let name = &*acl.name;
        if name == WILDCARD && acl.pattern_type == PatternType::Literal {
            return None;
        }

        let resource = Resource { kind: acl.resource_type, name };
        let is_reserved = reserved::prefix_of(resource).is_some() || name.starts_with(reserved::SERVICE);
        let is_topic = resource.kind == ResourceType::Topic && !is_reserved;
        let is_in_topic_names = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
        if name.contains(WILDCARD) {
            Some(Self::WildcardInName)
        } else if has_invisible(name) {
            Some(Self::Invisible)
        } else {
            (is_topic && !name.bytes().all(is_in_topic_names)).then_some(Self::TopicName)
        }
    }
}

fn has_invisible(name: &str) -> bool {
    name.trim() != name || name.contains(char::is_control)
}

fn is_applicable(acl: &Acl) -> bool {
    let decides = |needed: &Operation| {
        acl.names(*needed) || acl.permission == Permission::Allow && acl.operation.implies(*needed)
    };
    // `Delete` on the cluster allows deleting any topic, although Kafka does not list it among the operations.
    let unlisted = (acl.resource_type == ResourceType::Cluster).then_some(&Operation::Delete);
    acl.resource_type.operations().iter().chain(unlisted).any(decides)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn denial() -> Acl {
        Acl {
            resource_type: ResourceType::Topic,
            pattern_type: PatternType::Literal,
            name: "shop-orders".into(),
            principal: "User:anna".into(),
            host: "*".into(),
            operation: Operation::Write,
            permission: Permission::Deny,
        }
    }

    #[test]
    fn an_acl_that_matches_nothing_has_a_flaw() {
        let named = |name: &str| Acl { name: name.into(), ..denial() };
        let about = |principal: &str| Acl { principal: principal.into(), ..denial() };
        let on_group = Acl { resource_type: ResourceType::Group, ..denial() };
        for (acl, flaw) in [
            (named("shop-ord*"), Flaw::WildcardInName),
            (named("connector:*"), Flaw::WildcardInName),
            (Acl { pattern_type: PatternType::Prefixed, ..named("*") }, Flaw::WildcardInName),
            (named("shop-orders "), Flaw::Invisible),
            (named("orders,payments"), Flaw::TopicName),
            (about("user:anna"), Flaw::PrincipalType),
            (about("Group:analysts"), Flaw::PrincipalType),
            (about("User:"), Flaw::NoUser),
            (about("User: anna"), Flaw::Invisible),
            (about("User:User:anna"), Flaw::TypeInName),
            (about("User:*-dev"), Flaw::WildcardInUser),
            (about("User:shop-*"), Flaw::WildcardInUser),
            (Acl { host: "localhost".into(), ..denial() }, Flaw::Host),
            (on_group, Flaw::Operation(Operation::Write, ResourceType::Group)),
        ] {
            assert_eq!(Flaw::of_acl(&acl), Some(flaw), "{acl}");
        }
    }

    #[test]
    fn unusual_acls_that_match_have_none() {
        for acl in [
            denial(),
            Acl { name: "*".into(), principal: "User:*".into(), host: "10.0.0.0/8".into(), ..denial() },
            Acl { name: "connector:".into(), pattern_type: PatternType::Prefixed, ..denial() },
            Acl { name: "service:connect:1:8083:a.test,b.test".into(), ..denial() },
            Acl { name: "query:Größe 2".into(), ..denial() },
            Acl { principal: "User:O=Shop, CN=*".into(), ..denial() },
            Acl { resource_type: ResourceType::Group, name: "a b/c".into(), operation: Operation::All, ..denial() },
            Acl { resource_type: ResourceType::Group, permission: Permission::Allow, ..denial() },
            Acl { resource_type: ResourceType::Cluster, operation: Operation::Delete, ..denial() },
        ] {
            assert_eq!(Flaw::of_acl(&acl), None, "{acl}");
        }
    }
}
