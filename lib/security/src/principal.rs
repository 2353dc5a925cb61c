//! The identity behind a request.

use std::fmt;
use std::sync::Arc;

/// The sender of a request, whether it arrives over a socket, over HTTP or from inside the broker.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Principal {
    /// A node of the cluster. It has every permission, and no user can be mistaken for it.
    Node,
    /// A user, by name.
    User(Arc<str>),
    /// The user that the cluster was bootstrapped with, authenticated by a credential that the cluster has issued to
    /// it. A certificate or a bearer token with the same name is a [`Self::User`].
    Administrator(Arc<str>),
}

impl Principal {
    /// The principal type of users, which Kafka writes in front of the name.
    pub const USER_TYPE: &str = "User";

    /// The user name of an unauthenticated client.
    pub const ANONYMOUS: &str = "ANONYMOUS";

    /// The user of this name.
    pub fn user(name: &str) -> Self {
        Self::User(name.into())
    }

    /// The inverse of [`name`](Self::name) and [`is_first_administrator`](Self::is_first_administrator).
    pub fn named(name: &str, is_first_administrator: bool) -> Self {
        if is_first_administrator { Self::Administrator(name.into()) } else { Self::user(name) }
    }

    /// Whether it is a [`Self::Administrator`].
    pub fn is_first_administrator(&self) -> bool {
        matches!(self, Self::Administrator(_))
    }

    /// The principal of an unauthenticated client.
    pub fn anonymous() -> Self {
        Self::user(Self::ANONYMOUS)
    }

    /// Reads `User:NAME`.
    pub fn parse(text: &str) -> Option<Self> {
        user_name(text).map(Self::user)
    }

    /// The user's name; none for a node.
    pub fn name(&self) -> Option<&Arc<str>> {
        match self {
            Self::Node => None,
            Self::User(name) | Self::Administrator(name) => Some(name),
        }
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Node => f.write_str("a node of the cluster"),
            Self::User(name) | Self::Administrator(name) => write!(f, "{}:{name}", Self::USER_TYPE),
        }
    }
}

/// The name in `User:NAME`.
pub(crate) fn user_name(text: &str) -> Option<&str> {
    text.strip_prefix(Principal::USER_TYPE)?.strip_prefix(':')
}
