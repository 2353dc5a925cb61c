//! DescribeDelegationToken, and the check of which callers may use the token APIs.

use std::collections::BTreeSet;

use highwater_security::Principal;
use highwater_security::acl::{Operation, Resource, ResourceType};
use highwater_security::sasl::{Identity, token_hmac};
use highwater_wire::create_delegation_token::TokenPrincipal;
use highwater_wire::describe_delegation_token::DescribedDelegationToken;
use highwater_wire::{DescribeDelegationTokenRequest, DescribeDelegationTokenResponse, ErrorCode};

use crate::gateway::call::Context;
use crate::metadata::record::Token;

/// The user who asks about tokens.
///
/// # Errors
/// The caller is unauthenticated, or authenticated with a token, with which it could obtain new tokens indefinitely.
/// Or it only has the first administrator's name: tokens name their users, so it could create and read privileged ones.
pub(in crate::gateway) fn token_requester<'a>(context: &Context<'a>) -> Result<&'a str, ErrorCode> {
    let Identity { principal, has_token, .. } = &context.caller.identity;
    let name = principal.name().map(|name| &**name);
    let is_namesake = context
        .image
        .authorizer()
        .is_some_and(|authorizer| name == authorizer.administrator && !authorizer.is_super_user(principal));
    name.filter(|_| !has_token && !is_namesake && *principal != Principal::anonymous())
        .ok_or(ErrorCode::DelegationTokenRequestNotAllowed)
}

/// Handles DescribeDelegationToken.
pub(in crate::gateway) fn describe_tokens(
    context: &Context<'_>,
    request: &DescribeDelegationTokenRequest,
) -> DescribeDelegationTokenResponse {
    match visible(context, request) {
        Ok(tokens) => DescribeDelegationTokenResponse { tokens, ..Default::default() },
        Err(code) => DescribeDelegationTokenResponse { error_code: code.code(), ..Default::default() },
    }
}

fn visible(
    context: &Context<'_>,
    request: &DescribeDelegationTokenRequest,
) -> Result<Vec<DescribedDelegationToken>, ErrorCode> {
    let requester = token_requester(context)?;
    let config = context.config.access.tokens.as_ref().ok_or(ErrorCode::DelegationTokenAuthDisabled)?;

    let users = request.owners.iter().flatten().filter(|owner| owner.principal_type == Principal::USER_TYPE);
    let wanted: BTreeSet<&String> = users.map(|user| &user.principal_name).collect();
    let is_wanted = |token: &Token| {
        context.now.wall.0 <= token.expires_ms
            && (request.owners.is_none() || token.managers().any(|user| wanted.contains(user)))
    };

    let may_see = |id: &str, token: &Token| {
        let owner = Principal::user(&token.owner).to_string();
        token.is_manageable_by(requester)
            || context.may(Operation::Describe, Resource { kind: ResourceType::DelegationToken, name: id })
            || context.may(Operation::DescribeTokens, Resource { kind: ResourceType::User, name: &owner })
    };
    let tokens = context.image.access().tokens().filter(|(id, token)| is_wanted(token) && may_see(id, token));

    let user = |name: &String| TokenPrincipal {
        principal_type: Principal::USER_TYPE.to_owned(),
        principal_name: name.clone(),
    };
    let described = tokens.map(|(id, token)| DescribedDelegationToken {
        principal_type: Principal::USER_TYPE.to_owned(),
        principal_name: token.owner.clone(),
        token_requester_principal_type: Principal::USER_TYPE.to_owned(),
        token_requester_principal_name: token.requester.clone(),
        issue_timestamp: token.issued_ms,
        expiry_timestamp: token.expires_ms,
        max_timestamp: token.expires_ms_max,
        token_id: id.to_owned(),
        hmac: token_hmac(&config.secret_key, id).into(),
        renewers: token.renewers.iter().map(user).collect(),
    });
    Ok(described.collect())
}
