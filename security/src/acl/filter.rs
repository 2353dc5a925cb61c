//! Which rules are meant, when somebody lists or deletes them.

use super::{Acl, Operation, PatternType, Permission, ResourceType};

/// What a rule must have. `None` takes anything.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AclFilter<'a> {
    /// The kind of resources.
    pub resource_type: Option<ResourceType>,
    /// Their name.
    pub name: Option<&'a str>,
    /// How that name is compared.
    pub name_match: NameMatch,
    /// The principal as the rule has it: `User:*` finds only the rules that say `User:*`.
    pub principal: Option<&'a str>,
    /// The host, likewise.
    pub host: Option<&'a str>,
    /// The operation, likewise.
    pub operation: Option<Operation>,
    /// Yes or no.
    pub permission: Option<Permission>,
}

/// How a filter's name is compared with a rule's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NameMatch {
    /// They are equal.
    Equal,
    /// They are equal, and the rule means its name in this way.
    EqualAs(PatternType),
    /// The rule is about the resource of that name, be it by a wildcard or a prefix.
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

    /// What has this code.
    pub fn from_code(code: i8) -> Option<Self> {
        let own = [Self::Equal, Self::Covering].into_iter().find(|known| known.code() == code);
        own.or(PatternType::from_code(code).map(Self::EqualAs))
    }
}

impl AclFilter<'_> {
    /// In Kafka's protocol: any type of resource, any operation, any permission.
    pub const ANY: i8 = 1;

    /// Whether a rule is meant.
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
