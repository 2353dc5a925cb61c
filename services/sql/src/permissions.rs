//! Asks the brokers which permissions a user has, with CheckAccess.

use std::collections::BTreeSet;

use highwater_client::{Session, SessionError};
use highwater_client_machine::{CallError, Target, admin};
use highwater_security::Principal;
use highwater_security::acl::{Operation, Resource, reserved};
use highwater_sql_engine::{Access, Error, Owner, Permission};

/// The most checks in one request.
const CHECKS_MAX: usize = 1000;
/// How much of a name in the catalog ACLs are matched against.
const NAME_BYTES_MAX: usize = 512;

pub(crate) type Permissions = BTreeSet<Permission>;

/// Why there are no verdicts.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum CheckError {
    #[error(
        "the brokers cannot tell the permissions of a user. Use Highwater's brokers, or terminate a user's \
         queries when you revoke its permissions"
    )]
    Unsupported,
    #[error(
        "this server may not ask for the permissions of other users. Run `highwater acl create --principal {0} \
         --operation Describe --cluster`"
    )]
    NotPermitted(String),
    #[error("cannot check permissions: {0}")]
    Unavailable(String),
    #[error("cannot check permissions: {0}")]
    Unauthenticated(String),
}

impl From<SessionError> for CheckError {
    fn from(error: SessionError) -> Self {
        match error {
            SessionError::Call(CallError::Unsupported(_)) => Self::Unsupported,
            SessionError::Refused(_) => Self::Unauthenticated(error.to_string()),
            other => Self::Unavailable(other.to_string()),
        }
    }
}

/// Fails unless the session's user may ask about others. Just trying would fill the audit log with denials.
pub(crate) async fn require_privilege(session: &mut Session) -> Result<(), CheckError> {
    let request = admin::acls::check(None, [(Operation::Describe, Resource::CLUSTER)]);
    let response = session.call(Target::Any, request).await?;
    match response.allowed[..] {
        [true] => Ok(()),
        [false] => Err(CheckError::NotPermitted(response.user.unwrap_or_default())),
        _ => Err(rejected(response.error_code)),
    }
}

/// Those of `wanted` that a user has, or else the session's own user.
pub(crate) async fn granted(
    session: &mut Session,
    user: Option<&Principal>,
    wanted: &Permissions,
) -> Result<Permissions, CheckError> {
    let mut granted = Permissions::new();
    for batch in Vec::from_iter(wanted).chunks(CHECKS_MAX) {
        let acls: Vec<_> = batch.iter().copied().map(acl_of).collect();
        let checks = acls
            .iter()
            .map(|(operation, topic)| (*operation, topic.as_deref().map_or(Resource::CLUSTER, Resource::topic)));
        let request = admin::acls::check(user, checks);

        let response = session.call(Target::Any, request).await?;
        if response.error_code != 0 || response.allowed.len() != batch.len() {
            return Err(rejected(response.error_code));
        }
        for (&permission, is_allowed) in batch.iter().zip(response.allowed) {
            if is_allowed {
                granted.insert(permission.clone());
            }
        }
    }
    Ok(granted)
}

/// Whether a user has no permissions because it was deleted.
pub(crate) async fn is_deleted(session: &mut Session, user: &Principal) -> Result<bool, CheckError> {
    Ok(session.call(Target::Any, admin::acls::check(Some(user), [])).await?.is_deleted)
}

/// Those of `wanted` that an owner has. All of them where owners cannot be checked.
pub(crate) async fn granted_to(
    session: &mut Session,
    owner: &Owner,
    wanted: Permissions,
) -> Result<Permissions, Error> {
    if !can_check_owners(session).await? {
        return Ok(wanted);
    }
    granted(session, Some(&owner.principal()), &wanted).await.map_err(Error::new)
}

/// Whether the session's user may ask for the permissions of others.
pub(crate) async fn can_check_owners(session: &mut Session) -> Result<bool, Error> {
    match require_privilege(session).await {
        Ok(()) => Ok(true),
        Err(CheckError::Unsupported | CheckError::NotPermitted(_)) => Ok(false),
        Err(error @ (CheckError::Unavailable(_) | CheckError::Unauthenticated(_))) => Err(Error::new(error)),
    }
}

fn operation_of(access: Access) -> Operation {
    match access {
        Access::Read => Operation::Read,
        Access::Write => Operation::Write,
        Access::Delete => Operation::Delete,
        Access::Describe => Operation::Describe,
    }
}

/// The operation and the topic name of the ACL that grants a permission. Without a name, it is on the cluster.
fn acl_of(permission: &Permission) -> (Operation, Option<String>) {
    match permission {
        Permission::Topic(access, topic) => (operation_of(*access), Some(topic.clone())),
        Permission::View(name) => (Operation::Describe, Some(reserved_name(name))),
        Permission::Manage(name) => (Operation::Alter, Some(reserved_name(name))),
        Permission::Administer => (Operation::AlterConfigs, None),
        Permission::Monitor => (Operation::Describe, None),
    }
}

/// A name of any length can be declared, and must not make the request fail for everybody who lists the catalog.
fn reserved_name(name: &str) -> String {
    format!("{}{}", reserved::QUERY, &name[..name.floor_char_boundary(NAME_BYTES_MAX)])
}

fn rejected(error_code: i16) -> CheckError {
    CheckError::Unavailable(
        admin::error_of(error_code).map_or("the response is incomplete".to_owned(), |code| code.to_string()),
    )
}
