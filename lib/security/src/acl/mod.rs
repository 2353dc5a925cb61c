//! Access control lists (ACLs), and the [`Authorizer`] that enforces them.
//!
//! Sources: KIP-11, KIP-290 (prefixes), KIP-801 (StandardAuthorizer).

mod authorizer;
mod filter;
pub(crate) mod host;
mod kinds;
pub mod reserved;
mod set;

use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

pub use self::authorizer::{Authorizer, Policy, Verdict};
pub use self::filter::{AclFilter, NameMatch};
use self::host::Host;
pub use self::kinds::{Operation, PatternType, Permission, ResourceType};
pub use self::set::AclSet;
use crate::principal::user_name;

/// In an ACL: every resource of its type, every user, or every host.
pub const WILDCARD: &str = "*";
/// The most addresses for which a request is forwarded: its caller's, and those of the proxies between.
pub const FORWARDED_FOR_MAX: usize = 8;

/// The longest name, principal or host in an ACL.
pub const TEXT_BYTES_MAX: usize = 4096;

/// A resource that a request accesses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Resource<'a> {
    /// Its type.
    pub kind: ResourceType,
    /// Its name.
    pub name: &'a str,
}

impl<'a> Resource<'a> {
    /// The cluster, which has the same name everywhere.
    pub const CLUSTER: Self = Self { kind: ResourceType::Cluster, name: "kafka-cluster" };

    /// The topic of this name.
    pub fn topic(name: &'a str) -> Self {
        Self { kind: ResourceType::Topic, name }
    }

    /// The group of this id.
    pub fn group(name: &'a str) -> Self {
        Self { kind: ResourceType::Group, name }
    }

    /// This transactional id.
    pub fn transactional_id(name: &'a str) -> Self {
        Self { kind: ResourceType::TransactionalId, name }
    }

    /// Whether it stands for a connector or a query, whose owner needs no ACL for it.
    pub fn has_owner(self) -> bool {
        matches!(reserved::prefix_of(self), Some(reserved::CONNECTOR | reserved::QUERY))
    }

    /// The operation on the cluster that allows `operation` on this resource too, whatever its own ACLs say.
    pub fn cluster_alternative(self, operation: Operation) -> Option<Operation> {
        match operation {
            Operation::Describe if reserved::prefix_of(self) == Some(reserved::CONNECTOR) => {
                Some(Operation::DescribeConfigs)
            }
            Operation::Alter | Operation::Describe if self.has_owner() => Some(Operation::AlterConfigs),
            Operation::Create | Operation::Delete if self.kind == ResourceType::Topic => Some(operation),
            _ => None,
        }
    }
}

/// One ACL.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Acl {
    /// The type of the resources that it applies to.
    pub resource_type: ResourceType,
    /// How their name is matched.
    pub pattern_type: PatternType,
    /// Their name.
    pub name: Arc<str>,
    /// The principal: `User:NAME` or `User:*`. A principal of another type is stored, but matches no user.
    pub principal: Arc<str>,
    /// The client's host: an IP address, a subnet or `*`.
    pub host: Arc<str>,
    /// Which operation.
    pub operation: Operation,
    /// Allow or deny.
    pub permission: Permission,
}

/// Why an ACL is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AclError {
    /// It names no resource.
    #[error("the resource's name is empty")]
    NoName,
    /// It names a cluster that does not exist.
    #[error("the only name of the cluster is {}", Resource::CLUSTER.name)]
    OtherCluster,
    /// Its principal has no type.
    #[error("a principal is written as TYPE:NAME, such as User:alice")]
    NoPrincipalType,
    /// Its host has a slash, but is no subnet.
    #[error("a subnet is written as ADDRESS/BITS, such as 10.0.0.0/8, and an IPv4 subnet with an IPv4 address")]
    NoSubnet,
    /// One of its texts is beyond [`TEXT_BYTES_MAX`].
    #[error("name, principal and host may have {TEXT_BYTES_MAX} bytes each")]
    TooLong,
}

impl Acl {
    /// Validates a new ACL.
    ///
    /// # Errors
    /// What is wrong with it.
    pub fn check(&self) -> Result<(), AclError> {
        if [&self.name, &self.principal, &self.host].iter().any(|text| text.len() > TEXT_BYTES_MAX) {
            Err(AclError::TooLong)
        } else if self.resource_type == ResourceType::Cluster && *self.name != *Resource::CLUSTER.name {
            Err(AclError::OtherCluster)
        } else if self.name.is_empty() {
            Err(AclError::NoName)
        } else if !self.principal.contains(':') {
            Err(AclError::NoPrincipalType)
        } else if self.has_subnet() && Host::parse(&self.host).is_none() {
            Err(AclError::NoSubnet)
        } else {
            Ok(())
        }
    }

    /// Whether its host is written as a subnet.
    pub fn has_subnet(&self) -> bool {
        self.host.contains('/')
    }

    /// Whether it applies to the resource of its type with this name.
    fn covers(&self, name: &str) -> bool {
        match self.pattern_type {
            PatternType::Literal => *self.name == *name || *self.name == *WILDCARD,
            PatternType::Prefixed => name.starts_with(&*self.name),
        }
    }

    /// Whether it applies to this user at this address.
    fn is_about(&self, user: &str, host: IpAddr) -> bool {
        user_name(&self.principal).is_some_and(|name| name == user || name == WILDCARD)
            && Host::parse(&self.host).is_some_and(|own| own.contains(host))
    }

    /// Whether it names this operation, or all.
    pub(crate) fn names(&self, operation: Operation) -> bool {
        self.operation == operation || self.operation == Operation::All
    }
}

impl fmt::Display for Acl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { resource_type, name, principal, host, operation, permission, .. } = self;
        let prefix = if self.pattern_type == PatternType::Prefixed { "prefix " } else { "" };
        write!(f, "{permission} {principal:?} from {host:?} to {operation} {resource_type} {prefix}{name:?}")
    }
}
