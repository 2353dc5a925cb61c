//! What a state of users, ACLs and quotas allows, written independently of the broker's authorizer.

use highwater_core::metadata::Access;
use highwater_core::metadata::quota::{Entity, QuotaKind, Whom};
use highwater_security::Secret;
use highwater_security::acl::{Acl, Operation, PatternType, Permission, Resource};
use highwater_security::sasl::{Hash, Mechanism};

/// The user that a secured cluster is bootstrapped with.
pub const ADMINISTRATOR: &str = "admin";

/// A client that ACLs and quotas apply to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tenant {
    /// Authenticates with a user's password.
    Password(&'static str),
    /// Has a certificate of this name.
    Certificate(&'static str),
}

/// A password, by its number. That is also its salt, so a credential shows which password it belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Password(pub u32);

/// A change of users, ACLs or quotas.
#[derive(Clone, Debug)]
pub enum AccessChange {
    /// Creates an ACL.
    CreateAcl(Acl),
    /// Deletes an ACL.
    DeleteAcl(Acl),
    /// Sets some of a user's credentials.
    SetPassword {
        /// The user.
        user: &'static str,
        /// The mechanisms.
        hashes: &'static [Hash],
        /// The new password.
        password: Password,
    },
    /// Deletes one of a user's credentials.
    DeleteCredential(&'static str, Hash),
    /// Sets or deletes a user's quota.
    Quota(&'static str, QuotaKind, Option<f64>),
}

impl Tenant {
    /// Its user name.
    pub fn name(self) -> &'static str {
        let (Self::Password(name) | Self::Certificate(name)) = self;
        name
    }
}

impl Password {
    /// The administrator's initial one.
    pub const FIRST: Self = Self(0);

    /// Its text.
    pub fn secret(self) -> Secret {
        format!("password-{}", self.0).into()
    }

    /// The salt of its credentials.
    pub fn salt(self) -> Vec<u8> {
        self.0.to_be_bytes().into()
    }
}

impl AccessChange {
    /// Whether a state shows its effect.
    pub(super) fn is_in(&self, state: &Access) -> bool {
        match self {
            Self::CreateAcl(acl) => state.acls().iter().any(|known| known == acl),
            Self::DeleteAcl(acl) => state.acls().iter().all(|known| known != acl),
            Self::SetPassword { user, hashes, password } => {
                let mut mechanisms = hashes.iter().map(|hash| Mechanism::Scram(*hash)).chain([Mechanism::Plain]);
                mechanisms.all(|mechanism| accepts(state, user, (mechanism, *password)))
            }
            Self::DeleteCredential(user, hash) => state.credential(user, *hash).is_none(),
            Self::Quota(user, kind, rate) => quota(state, user, *kind) == *rate,
        }
    }

    /// Whether one can undo the other.
    pub(super) fn conflicts_with(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::CreateAcl(a) | Self::DeleteAcl(a), Self::CreateAcl(b) | Self::DeleteAcl(b)) => a == b,
            (
                Self::SetPassword { user: a, .. } | Self::DeleteCredential(a, _),
                Self::SetPassword { user: b, .. } | Self::DeleteCredential(b, _),
            )
            | (Self::Quota(a, ..), Self::Quota(b, ..)) => a == b,
            (Self::CreateAcl(_) | Self::DeleteAcl(_) | Self::SetPassword { .. }, _)
            | (Self::DeleteCredential(..) | Self::Quota(..), _) => false,
        }
    }
}

/// Whether a user can authenticate with a password. That PLAIN follows the newest credential in the image is checked
/// when a password is set.
pub(super) fn accepts(state: &Access, user: &str, (mechanism, password): (Mechanism, Password)) -> bool {
    let credential = match mechanism {
        Mechanism::Scram(hash) => state.credential(user, hash),
        Mechanism::Plain => {
            let any = || Hash::ALL.into_iter().find_map(|hash| state.credential(user, hash));
            state.credential(user, state.newest_hash(user)).or_else(any)
        }
        Mechanism::OAuthBearer => None,
    };
    credential.is_some_and(|credential| credential.salt == password.salt())
}

/// Whether a tenant, which connects from 127.0.0.1, may perform an operation.
pub(super) fn permits(
    state: &Access,
    is_open: bool,
    who: Tenant,
    operation: Operation,
    resource: Resource<'_>,
) -> bool {
    let covers = |acl: &&Acl| {
        acl.resource_type == resource.kind
            && match acl.pattern_type {
                PatternType::Literal => *acl.name == *resource.name || *acl.name == *"*",
                PatternType::Prefixed => resource.name.starts_with(&*acl.name),
            }
    };
    let says = |permission: Permission, operations: &[Operation]| {
        state.acls().iter().filter(covers).any(|acl| {
            acl.permission == permission
                && (acl.operation == Operation::All || operations.contains(&acl.operation))
                && matches!(&*acl.host, "*" | "127.0.0.1")
                && acl.principal.strip_prefix("User:").is_some_and(|name| name == "*" || name == who.name())
        })
    };
    let implies_describe = || says(Permission::Allow, &[Operation::Read, Operation::Write]);
    let is_allowed = says(Permission::Allow, &[operation]) || operation == Operation::Describe && implies_describe();
    who == Tenant::Password(ADMINISTRATOR)
        || is_allowed && !says(Permission::Deny, &[operation])
        || is_open && !state.acls().iter().any(|acl| covers(&acl))
}

/// A user's quota.
pub(super) fn quota(state: &Access, user: &str, kind: QuotaKind) -> Option<f64> {
    state.quota(Entity::Client { user: Some(Whom::Named(user.into())), client_id: None }, kind)
}
