//! Who asks.

use std::fmt;
use std::sync::Arc;

/// Who a request comes from, whether over a socket, over HTTP or from inside.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Principal {
    /// A node of the cluster. It may do everything, and no user can be mistaken for it.
    Node,
    /// A user, by name.
    User(Arc<str>),
}

impl Principal {
    /// The only type of principals that users have, as Kafka writes it in front of a name.
    pub const USER_TYPE: &str = "User";

    /// The user of this name.
    pub fn user(name: &str) -> Self {
        Self::User(name.into())
    }

    /// Whoever has not said who they are.
    pub fn anonymous() -> Self {
        Self::user("ANONYMOUS")
    }

    /// Reads `User:NAME`.
    pub fn parse(text: &str) -> Option<Self> {
        user_name(text).map(Self::user)
    }

    /// The user's name; none for a node.
    pub fn name(&self) -> Option<&Arc<str>> {
        match self {
            Self::Node => None,
            Self::User(name) => Some(name),
        }
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Node => f.write_str("a node of the cluster"),
            Self::User(name) => write!(f, "{}:{name}", Self::USER_TYPE),
        }
    }
}

/// The name in `User:NAME`.
pub(crate) fn user_name(text: &str) -> Option<&str> {
    text.strip_prefix(Principal::USER_TYPE)?.strip_prefix(':')
}
