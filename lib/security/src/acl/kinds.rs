//! The enumerations that ACLs consist of, with their codes in Kafka's protocol.

use std::fmt;
use std::str::FromStr;

/// Defines an enum whose variants have codes, and names that people may write in any case, with or without `-` and `_`.
macro_rules! coded {
    ($(#[$doc:meta])+ $type:ident { $($(#[$variant_doc:meta])+ $variant:ident = $code:literal,)+ }) => {
        $(#[$doc])+
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum $type {
            $($(#[$variant_doc])+ $variant = $code,)+
        }

        impl $type {
            /// Its code in Kafka's protocol.
            pub const fn code(self) -> i8 {
                self as i8
            }

            /// The variant with this code.
            pub fn from_code(code: i8) -> Option<Self> {
                [$(Self::$variant),+].into_iter().find(|known| known.code() == code)
            }
        }

        impl fmt::Display for $type {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.pad(match self { $(Self::$variant => stringify!($variant),)+ })
            }
        }

        impl FromStr for $type {
            type Err = String;

            fn from_str(text: &str) -> Result<Self, String> {
                let word = text.replace(['-', '_'], "");
                let found = [$(Self::$variant),+].into_iter().find(|known| known.to_string().eq_ignore_ascii_case(&word));
                found.ok_or_else(|| format!("{text:?} is none of {}", [$(stringify!($variant)),+].join(", ")))
            }
        }
    };
}

coded! {
    /// The type of resource that an ACL applies to.
    ResourceType {
        /// A topic.
        Topic = 2,
        /// A group of consumers.
        Group = 3,
        /// The cluster as a whole.
        Cluster = 4,
        /// The id of a producer that writes in transactions.
        TransactionalId = 5,
        /// A delegation token, by its id.
        DelegationToken = 6,
        /// A user as the owner of delegation tokens, by `User:NAME`.
        User = 7,
    }
}

coded! {
    /// How the resource name in an ACL is matched.
    PatternType {
        /// Literally; `*` matches every name.
        Literal = 3,
        /// Every name that begins with it.
        Prefixed = 4,
    }
}

coded! {
    /// Whether an ACL allows or denies.
    Permission {
        /// Denies, whatever other ACLs allow.
        Deny = 2,
        /// Allows, unless another ACL denies.
        Allow = 3,
    }
}

coded! {
    /// An operation on a resource.
    Operation {
        /// In an ACL: every operation.
        All = 2,
        /// Consume from a topic, or as a member of a group.
        Read = 3,
        /// Produce to a topic, or under a transactional id.
        Write = 4,
        /// Create topics.
        Create = 5,
        /// Delete a topic, records, a group or offsets.
        Delete = 6,
        /// Add partitions; on the cluster: change ACLs, users, replica assignments and voters.
        Alter = 7,
        /// See that a resource exists, and its state.
        Describe = 8,
        /// Send inter-broker requests.
        ClusterAction = 9,
        /// Read a configuration.
        DescribeConfigs = 10,
        /// Change a configuration.
        AlterConfigs = 11,
        /// Get a producer id without permission to write to any topic.
        IdempotentWrite = 12,
        /// Create delegation tokens for another user.
        CreateTokens = 13,
        /// See the delegation tokens of another user.
        DescribeTokens = 14,
        /// Take part in an external two-phase commit (KIP-939), which Highwater does not support.
        TwoPhaseCommit = 15,
    }
}

impl ResourceType {
    /// The operations that apply to this resource type.
    pub fn operations(self) -> &'static [Operation] {
        use Operation::*;
        match self {
            Self::Topic => &[Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs],
            Self::Group => &[Read, Delete, Describe, DescribeConfigs, AlterConfigs],
            Self::Cluster => &[Create, Alter, Describe, ClusterAction, DescribeConfigs, AlterConfigs, IdempotentWrite],
            Self::TransactionalId => &[Write, Describe, TwoPhaseCommit],
            Self::DelegationToken => &[Describe],
            Self::User => &[CreateTokens, DescribeTokens],
        }
    }
}

impl Operation {
    /// Whether permission for this operation implies `other`: a reader of a topic may also describe it.
    pub(crate) fn implies(self, other: Self) -> bool {
        matches!(
            (self, other),
            (Self::Read | Self::Write | Self::Delete | Self::Alter, Self::Describe)
                | (Self::AlterConfigs, Self::DescribeConfigs)
        )
    }
}
