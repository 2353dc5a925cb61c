//! Keeps a change of users or ACLs from leaving the cluster without an administrator.

use highwater_metadata::Image;
use highwater_metadata::config::BrokerConfig;
use highwater_security::Principal;
use highwater_security::acl::WILDCARD;
use highwater_security::sasl::Mechanism;
use highwater_wire::ErrorCode;

use super::draft::Draft;
use crate::error::ApiError;

/// Drops the decision if it removes the last user who may change users and ACLs.
pub(super) fn keep_one(draft: &mut Draft) -> Result<(), ApiError> {
    if draft.is_empty() || has_administrator(draft.image(), draft.before()) {
        return Ok(());
    }
    if !has_administrator(draft.before(), draft.before()) {
        return Ok(());
    }

    draft.discard();
    let message = "nobody could administer the cluster after this; first give another user Alter on the cluster";
    Err(ApiError::new(ErrorCode::PolicyViolation, message))
}

fn has_administrator(image: &Image, before: &Image) -> bool {
    let Some(authorizer) = image.authorizer() else { return true };
    let access = image.access();
    if access.administrator().is_some() {
        return true;
    }

    // A user that had a password is taken to have no other way in.
    let can_authenticate = |name: &&str| {
        access.has_user(name) || !before.access().has_user(name) && is_known_elsewhere(image.broker_config(), name)
    };
    let stored = access.credentials().map(|(name, _)| name);
    let mut candidates = authorizer.users_named_for_cluster().filter(can_authenticate).chain(stored);
    candidates.any(|name| authorizer.may_administer(&Principal::user(name)))
}

/// Whether a user without a stored password might authenticate. A node without client listeners cannot tell.
fn is_known_elsewhere(config: &BrokerConfig, name: &str) -> bool {
    let mut for_clients =
        config.listeners.iter().enumerate().filter(|(index, _)| !config.is_internal(*index)).peekable();
    for_clients.peek().is_none()
        || for_clients.any(|(_, listener)| {
            let login = &config.access.logins[&listener.name];
            match listener.protocol.has_sasl() {
                true => login.mechanisms.contains(&Mechanism::OAuthBearer) || login.users.contains_key(name),
                false => listener.protocol.is_encrypted() || [Principal::ANONYMOUS, WILDCARD].contains(&name),
            }
        })
}
