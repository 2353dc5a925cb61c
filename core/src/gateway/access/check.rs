//! CheckAccess: the authorizer's verdicts for the caller or for another user.
//!
//! A verdict is not a denial, so it is not reported. The service that acts on it does that.

use highwater_security::Principal;
use highwater_security::acl::{Operation, Resource, ResourceType};
use highwater_wire::check_access::AccessCheck;
use highwater_wire::{CheckAccessRequest, CheckAccessResponse, ErrorCode};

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

    let allowed = request.checks.iter().map(|check| is_allowed(context, &principal, check));
    Ok(CheckAccessResponse {
        error_code: 0,
        user: principal.name().map(ToString::to_string),
        is_first_administrator: principal.is_first_administrator(),
        allowed: allowed.collect::<Option<_>>().ok_or(ErrorCode::InvalidRequest)?,
    })
}

/// `None` if the check names no single operation, or no resource type.
fn is_allowed(context: &Context<'_>, principal: &Principal, check: &AccessCheck) -> Option<bool> {
    let operation = Operation::from_code(check.operation).filter(|operation| *operation != Operation::All)?;
    let resource = Resource { kind: ResourceType::from_code(check.resource_type)?, name: &check.resource_name };

    let Some(authorizer) = context.image.authorizer() else { return Some(true) };
    Some(authorizer.decide(principal, context.caller.peer, operation, resource).is_allowed())
}
