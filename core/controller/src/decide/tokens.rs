//! Delegation tokens (KIP-48). The broker that received the request has authorized it and filled in the requester.
//!
//! Deliberately absent: a timer. An expired token fails authentication, and is removed when the next token is created.

use highwater_base::limits::{TOKEN_RENEWERS_MAX, TOKENS_MAX};
use highwater_base::time::WallMs;
use highwater_metadata::Image;
use highwater_metadata::config::TokenConfig;
use highwater_metadata::record::{Record, Token, TokenRecord};
use highwater_security::Principal;
use highwater_security::sasl::{USER_BYTES_MAX, is_token_hmac, token_hmac};
use highwater_wire::{
    CreateDelegationTokenRequest, CreateDelegationTokenResponse, ErrorCode, ExpireDelegationTokenRequest,
    ExpireDelegationTokenResponse, RenewDelegationTokenRequest, RenewDelegationTokenResponse, Uuid,
};

use super::draft::Draft;
use super::features::check_limit;

/// Decides a CreateDelegationToken request.
pub(super) fn decide_create(
    draft: &mut Draft,
    request: &CreateDelegationTokenRequest,
    now: WallMs,
    entropy: u128,
) -> CreateDelegationTokenResponse {
    let expired = draft.image().access().tokens().filter(|(_, token)| token.expires_ms < now.0);
    for id in expired.map(|(id, _)| id.to_owned()).collect::<Vec<_>>() {
        draft.push(Record::Token(TokenRecord { id, token: None }));
    }

    let id = Uuid(entropy).to_string();
    let (token, hmac) = match new_token(draft.image(), request, now) {
        Ok((token, config)) => (token, token_hmac(&config.secret_key, &id)),
        Err(code) => return reject_create(request, code),
    };
    draft.push(Record::Token(TokenRecord { id: id.clone(), token: Some(token.clone()) }));

    CreateDelegationTokenResponse {
        issue_timestamp_ms: token.issued_ms,
        expiry_timestamp_ms: token.expires_ms,
        max_timestamp_ms: token.expires_ms_max,
        token_id: id,
        hmac: hmac.into(),
        ..reject_create(request, ErrorCode::None)
    }
}

/// Builds a CreateDelegationToken response without a token.
pub(super) fn reject_create(request: &CreateDelegationTokenRequest, code: ErrorCode) -> CreateDelegationTokenResponse {
    let (principal_type, principal_name) = token_owner(request);
    CreateDelegationTokenResponse {
        error_code: code.code(),
        principal_type: principal_type.to_owned(),
        principal_name: principal_name.to_owned(),
        token_requester_principal_type: Principal::USER_TYPE.to_owned(),
        token_requester_principal_name: request.requester.clone(),
        issue_timestamp_ms: -1,
        expiry_timestamp_ms: -1,
        max_timestamp_ms: -1,
        ..Default::default()
    }
}

/// The type and name of the principal that owns a new token.
pub fn token_owner(request: &CreateDelegationTokenRequest) -> (&str, &str) {
    match request.owner_principal_name.as_deref() {
        None | Some("") => (Principal::USER_TYPE, &request.requester),
        Some(name) => (request.owner_principal_type.as_deref().unwrap_or_default(), name),
    }
}

/// Decides a RenewDelegationToken request.
pub(super) fn decide_renew(
    draft: &mut Draft,
    request: &RenewDelegationTokenRequest,
    now: WallMs,
) -> RenewDelegationTokenResponse {
    let renewed = config(draft.image()).map(|config| at_most(config.renewal_ms_max, request.renew_period_ms));
    let renewed = renewed.and_then(|period_ms| end_after(draft, &request.hmac, &request.requester, now, period_ms));
    renewed.map_or_else(reject_renew, |expiry_timestamp_ms| RenewDelegationTokenResponse {
        expiry_timestamp_ms,
        ..Default::default()
    })
}

/// Rejects a RenewDelegationToken request.
pub(super) fn reject_renew(code: ErrorCode) -> RenewDelegationTokenResponse {
    RenewDelegationTokenResponse { error_code: code.code(), expiry_timestamp_ms: -1, ..Default::default() }
}

/// Decides an ExpireDelegationToken request.
pub(super) fn decide_expire(
    draft: &mut Draft,
    request: &ExpireDelegationTokenRequest,
    now: WallMs,
) -> ExpireDelegationTokenResponse {
    let ended = end_after(draft, &request.hmac, &request.requester, now, request.expiry_time_period_ms);
    ended.map_or_else(reject_expire, |expiry_timestamp_ms| ExpireDelegationTokenResponse {
        expiry_timestamp_ms,
        ..Default::default()
    })
}

/// Rejects an ExpireDelegationToken request.
pub(super) fn reject_expire(code: ErrorCode) -> ExpireDelegationTokenResponse {
    ExpireDelegationTokenResponse { error_code: code.code(), expiry_timestamp_ms: -1, ..Default::default() }
}

fn new_token<'a>(
    image: &'a Image,
    request: &CreateDelegationTokenRequest,
    now: WallMs,
) -> Result<(Token, &'a TokenConfig), ErrorCode> {
    let config = config(image)?;
    check_limit("tokens", image.access().tokens().len(), 1, TOKENS_MAX).map_err(|error| error.code)?;

    let user = |(kind, name): (&str, &str)| match kind {
        Principal::USER_TYPE if name.len() <= USER_BYTES_MAX && request.renewers.len() <= TOKEN_RENEWERS_MAX => {
            Ok(name.to_owned())
        }
        Principal::USER_TYPE => Err(ErrorCode::InvalidRequest),
        _ => Err(ErrorCode::InvalidPrincipalType),
    };

    let renewers = request.renewers.iter().map(|renewer| user((&renewer.principal_type, &renewer.principal_name)));
    let expires_ms_max = now.0.saturating_add(at_most(config.lifetime_ms_max, request.max_lifetime_ms));
    let token = Token {
        owner: user(token_owner(request))?,
        requester: request.requester.clone(),
        renewers: renewers.collect::<Result<_, _>>()?,
        issued_ms: now.0,
        expires_ms: now.0.saturating_add(config.renewal_ms_max).min(expires_ms_max),
        expires_ms_max,
    };
    Ok((token, config))
}

/// Sets the token with this HMAC to expire after `period_ms`, or removes it if that is negative. Returns the expiry
/// time.
fn end_after(draft: &mut Draft, hmac: &[u8], requester: &str, now: WallMs, period_ms: i64) -> Result<i64, ErrorCode> {
    let key = &config(draft.image())?.secret_key;
    let found = draft.image().access().tokens().find(|(id, _)| is_token_hmac(key, id, hmac));
    let (id, token) = found.ok_or(ErrorCode::DelegationTokenNotFound)?;
    if !token.is_manageable_by(requester) {
        return Err(ErrorCode::DelegationTokenOwnerMismatch);
    }
    if period_ms >= 0 && token.expires_ms < now.0 {
        return Err(ErrorCode::DelegationTokenExpired);
    }
    let expires_ms = now.0.saturating_add(period_ms.max(0)).min(token.expires_ms_max);
    let token = (period_ms >= 0).then(|| Token { expires_ms, ..token.clone() });
    draft.push(Record::Token(TokenRecord { id: id.to_owned(), token }));
    Ok(expires_ms)
}

fn config(image: &Image) -> Result<&TokenConfig, ErrorCode> {
    image.broker_config().access.tokens.as_ref().ok_or(ErrorCode::DelegationTokenAuthDisabled)
}

/// The requested duration, capped at the limit. Zero or less means the limit.
fn at_most(limit_ms: i64, requested_ms: i64) -> i64 {
    if requested_ms > 0 { requested_ms.min(limit_ms) } else { limit_ms }
}
