//! Checks the response of a token endpoint, and selects what the page gets.
//!
//! Deliberately absent: a check of signatures. The response comes straight from the provider (OpenID Connect Core,
//! section 3.1.3.7), and the listener verifies the bearer token whenever it is used.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use highwater_core::config::OidcConfig;
use highwater_rest::Failure;
use highwater_security::sasl::BearerRules;
use serde_json::{Value, json};

use super::provider::unusable;

/// The page's tokens. `nonce` is that of a sign-in; the response to a refresh need not have an ID token.
pub(super) fn accept(
    granted: &Value,
    client: &OidcConfig,
    rules: &BearerRules,
    nonce: Option<&str>,
    now_ms: i64,
) -> Result<Value, Failure> {
    let id_token = &granted["id_token"];
    if nonce.is_some() || !id_token.is_null() {
        let claims = claims_of(id_token).ok_or_else(|| unusable("it has sent no ID token"))?;
        if let Some(claim) = wrong_claim(&claims, &client.client_id, rules, nonce, now_ms) {
            return Err(Failure::new(400, format_args!("The ID token has the wrong {claim}.")));
        }
    }

    let bearer = if client.sends_id_token { id_token } else { &granted["access_token"] };
    let claims = claims_of(bearer).filter(|claims| rules.audiences.iter().any(|audience| is_for(claims, audience)));
    let claims = claims.ok_or_else(|| {
        unusable(
            "its token is not a JWT for sasl.oauthbearer.expected.audience; see http.console.oidc.parameters and \
             http.console.oidc.token",
        )
    })?;

    // A duration, since the browser's clock may be wrong.
    Ok(json!({
        "bearer": bearer,
        "valid_ms": remaining_ms(&claims, now_ms),
        "id_token": id_token,
        "refresh_token": granted["refresh_token"],
    }))
}

fn wrong_claim(
    claims: &Value,
    client_id: &str,
    rules: &BearerRules,
    nonce: Option<&str>,
    now_ms: i64,
) -> Option<&'static str> {
    let checks = [
        ("issuer", claims["iss"] == rules.issuer),
        ("audience", is_for(claims, client_id) && claims.get("azp").is_none_or(|party| party == client_id)),
        ("nonce", nonce.is_none_or(|nonce| claims["nonce"] == nonce)),
        ("expiry", remaining_ms(claims, now_ms) > -1000.0 * rules.clock_skew.as_secs_f64()),
    ];
    checks.into_iter().find(|(_, holds)| !holds).map(|(claim, _)| claim)
}

fn claims_of(token: &Value) -> Option<Value> {
    let payload = token.as_str()?.split('.').nth(1)?;
    serde_json::from_slice(&URL_SAFE_NO_PAD.decode(payload).ok()?).ok()
}

fn is_for(claims: &Value, audience: &str) -> bool {
    claims["aud"] == audience || claims["aud"].as_array().is_some_and(|all| all.iter().any(|one| one == audience))
}

fn remaining_ms(claims: &Value, now_ms: i64) -> f64 {
    claims["exp"].as_f64().unwrap_or(0.0) * 1000.0 - now_ms as f64
}
