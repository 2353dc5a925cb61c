//! CheckAccess: the authorizer's verdicts for the caller or for another user.
//!
//! A verdict is not a denial, so it is not reported. The service that acts on it does that.

use std::net::IpAddr;

use highwater_security::Principal;
use highwater_security::acl::{Operation, Resource, ResourceType};
use highwater_wire::check_access::AccessCheck;
use highwater_wire::{CheckAccessRequest, CheckAccessResponse, ErrorCode};

use crate::config::ClientAuth;
use crate::gateway::call::Context;

/// Handles CheckAccess. About another user it reveals no more than DescribeAcls, and needs the same permission.
pub(in crate::gateway) fn check(context: &mut Context<'_>, request: &CheckAccessRequest) -> CheckAccessResponse {
    verdicts(context, request)
        .unwrap_or_else(|error| CheckAccessResponse { error_code: error.code(), ..Default::default() })
}

fn verdicts(context: &mut Context<'_>, request: &CheckAccessRequest) -> Result<CheckAccessResponse, ErrorCode> {
    let principal = match &request.user {
        None => context.caller.principal().clone(),
        Some(name) => {
            context.require(Operation::Describe, Resource::CLUSTER)?;
            Principal::named(name, request.is_first_administrator)
        }
    };

    // A deleted user's ACLs stay, and must not keep its connectors and queries running.
    let is_deleted = request.user.as_ref().is_some_and(|name| is_deleted(context, name));
    let mut forwarded_for = context.caller.forwarded_for.clone();
    forwarded_for.declare(&request.forwarded_for);
    let origins = forwarded_for.addresses();
    let allowed =
        request.checks.iter().map(|check| Some(is_allowed(context, &principal, origins, check)? && !is_deleted));
    Ok(CheckAccessResponse {
        error_code: 0,
        user: principal.name().map(ToString::to_string),
        is_first_administrator: principal.is_first_administrator(),
        allowed: allowed.collect::<Option<_>>().ok_or(ErrorCode::InvalidRequest)?,
        is_deleted,
    })
}

/// Whether nobody can log in under a name. That is never certain where tokens or certificates name users.
fn is_deleted(context: &Context<'_>, name: &str) -> bool {
    let Context { config, image, .. } = context;
    let access = image.access();
    if image.authorizer().is_none() || access.has_user(name) {
        return false;
    }

    let mut has_passwords = false;
    for (_, listener) in config.listeners.iter().enumerate().filter(|(index, _)| !config.is_internal(*index)) {
        let login = &config.access.logins[&listener.name];
        let tls = config.tls.get(&listener.name).filter(|_| !listener.protocol.has_sasl());
        let has_certificates = tls.is_some_and(|tls| tls.client_auth != ClientAuth::None);
        if has_certificates || login.bearer.is_some() || login.users.contains_key(name) {
            return false;
        }
        has_passwords |= listener.protocol.has_sasl();
    }
    has_passwords
}

/// `None` if the check names no single operation, or no resource type.
fn is_allowed(context: &Context<'_>, principal: &Principal, origins: &[IpAddr], check: &AccessCheck) -> Option<bool> {
    let operation = Operation::from_code(check.operation).filter(|operation| *operation != Operation::All)?;
    let resource = Resource { kind: ResourceType::from_code(check.resource_type)?, name: &check.resource_name };

    let Some(authorizer) = context.image.authorizer() else { return Some(true) };
    let verdict = authorizer.decide(principal, context.caller.peer, operation, resource);
    Some(verdict.is_allowed() && !authorizer.denies_at(principal, origins, operation, resource))
}
