//! The stored ACLs, users and quotas that have a [`Flaw`](highwater_security::Flaw).

use std::fmt;
use std::sync::Arc;

use highwater_security::acl::Acl;

use crate::quota::{QuotaKind, Whom};

/// Something stored that does not match what its author meant.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Flawed {
    /// An ACL.
    Acl(Acl),
    /// A user with a password.
    User(Arc<str>),
    /// A quota of a user, with or without a client id.
    Quota {
        /// The user.
        user: Arc<str>,
        /// The client id.
        client_id: Option<Whom<Arc<str>>>,
        /// What it limits.
        kind: QuotaKind,
    },
}

impl fmt::Display for Flawed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Acl(acl) => write!(f, "the ACL {acl}"),
            Self::User(name) => write!(f, "the user {name:?}"),
            Self::Quota { user, kind, .. } => write!(f, "the quota {} of the user {user:?}", kind.name()),
        }
    }
}
