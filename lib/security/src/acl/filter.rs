//! Filters that select ACLs to list or delete.

use super::{Acl, Operation, PatternType, Permission, ResourceType};

/// The values that an ACL must have. `None` matches anything.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AclFilter<'a> {
    /// The resource type.
    pub resource_type: Option<ResourceType>,
    /// The resource name.
    pub name: Option<&'a str>,
    /// How that name is compared.
    pub name_match: NameMatch,
    /// The principal, compared literally: `User:*` matches only the ACLs that name `User:*`.
    pub principal: Option<&'a str>,
    /// The host, likewise.
    pub host: Option<&'a str>,
    /// The operation, likewise.
    pub operation: Option<Operation>,
    /// Allow or deny.
    pub permission: Option<Permission>,
}

/// How a filter's name is compared with an ACL's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NameMatch {
    /// They are equal.
    Equal,
    /// They are equal, and the ACL has this pattern type.
    EqualAs(PatternType),
    /// The ACL applies to the resource of that name, including by wildcard or prefix.
    Covering,
}

impl NameMatch {
    /// Its code in Kafka's protocol.
    pub fn code(self) -> i8 {
        match self {
            Self::Equal => 1,
            Self::Covering => 2,
            Self::EqualAs(pattern_type) => pattern_type.code(),
        }
    }

    /// The variant with this code.
    pub fn from_code(code: i8) -> Option<Self> {
        let own = [Self::Equal, Self::Covering].into_iter().find(|known| known.code() == code);
        own.or(PatternType::from_code(code).map(Self::EqualAs))
    }
}

impl AclFilter<'_> {
    /// In Kafka's protocol: any type of resource, any operation, any permission.
    pub const ANY: i8 = 1;

    /// Whether the filter matches an ACL.
    pub fn matches(&self, acl: &Acl) -> bool {
        let is_equal = self.name.is_none_or(|name| *name == *acl.name);
        let has_name = match self.name_match {
            NameMatch::Equal => is_equal,
            NameMatch::EqualAs(pattern_type) => is_equal && pattern_type == acl.pattern_type,
            NameMatch::Covering => self.name.is_none_or(|name| acl.covers(name)),
        };
        has_name
            && self.resource_type.is_none_or(|kind| kind == acl.resource_type)
            && self.principal.is_none_or(|principal| *principal == *acl.principal)
            && self.host.is_none_or(|host| *host == *acl.host)
            && self.operation.is_none_or(|operation| operation == acl.operation)
            && self.permission.is_none_or(|permission| permission == acl.permission)
    }
}
