//! The broker's part of the console's sign-in by OpenID Connect: the authorization code flow with PKCE.
//!
//! The page keeps the state, the nonce, the verifier and the tokens. The broker keeps no session, so any broker can
//! serve any step. It makes all calls to the provider, so that a client secret stays here and the page's content
//! security policy names no other origin.
//!
//! Invariant: nothing here authenticates anybody. The page gets a bearer token, which each request is checked by.
//!
//! Sources: OpenID Connect Core, Discovery and RP-Initiated Logout; RFC 7636 (PKCE), 7009 (revocation), 9207 (`iss`).

mod provider;
mod tokens;

use std::sync::Arc;

use highwater_audit::{Interface, Record};
use highwater_audit_shared::SharedJournal;
use highwater_client::Clock;
use highwater_core::config::BrokerConfig;
use highwater_fair_pool::{FairPool, Holder};
use highwater_http::{Method, Request, Response};
use highwater_rest::Failure;
use serde::Deserialize;
use serde_json::{Value, json};
use slog::{Logger, warn};
use tokio::time::Instant;

use self::provider::Provider;
use crate::repeats::Repeats;

const PATH: &str = "/console/api/oidc";
/// The most calls to the provider at a time, and the most steps that wait for one, for each address.
const CALLS_MAX: usize = 8;
const WAITING_MAX: usize = 128;

/// The broker's side of the console's OpenID Connect sign-in.
pub(super) struct SignIn {
    provider: Arc<Provider>,
    calling: FairPool,
    waiting: FairPool,
    failures: Repeats,
    clock: Clock,
    audit: SharedJournal,
    log: Logger,
}

/// A request of the page. The provider checks `redirect_uri` against the client's registration.
#[derive(Deserialize)]
#[serde(tag = "step", rename_all = "snake_case")]
enum Step {
    Begin { redirect_uri: String, state: String, nonce: String, challenge: String },
    Redeem { redirect_uri: String, code: String, verifier: String, nonce: String, issuer: Option<String> },
    Refresh { refresh_token: String },
    End { redirect_uri: String, id_token: String, refresh_token: Option<String> },
}

impl SignIn {
    /// `None` unless the console has a client id.
    pub fn new(config: &BrokerConfig, clock: Clock, audit: SharedJournal, log: Logger) -> Option<Self> {
        let client = config.http.console.as_ref()?.oidc.clone()?;
        Some(Self {
            provider: Arc::new(Provider::new(client, config.http_bearer()?.clone())),
            calling: FairPool::new(CALLS_MAX),
            waiting: FairPool::new(WAITING_MAX),
            failures: Repeats::default(),
            audit,
            clock,
            log,
        })
    }

    /// Whether a request is a step of the sign-in. None needs credentials.
    pub fn serves(request: &Request) -> bool {
        request.method == Method::Post && request.path == PATH
    }

    pub async fn respond(&self, request: &Request) -> Response {
        let response = match self.handle(request).await {
            Ok(body) => Response::json(200, "application/json", &body),
            Err(failure) => {
                let peer = request.caller.address;
                if let Some(left_out) = self.failures.count(Instant::now(), format!("{peer} {}", failure.status)) {
                    let reason = failure.message.replace(char::is_control, " ");
                    warn!(self.log, "single sign-on failed"; "peer" => %peer, "reason" => reason, "left_out" => left_out);
                }
                if failure.status == 400 {
                    self.audit.record(Record::unauthenticated(Interface::Console, None, peer, failure.message.clone()));
                }
                failure.into_response()
            }
        };
        response.with_header("cache-control", "no-store")
    }

    async fn handle(&self, request: &Request) -> Result<Value, Failure> {
        let step = serde_json::from_slice(&request.body).map_err(|_| Failure::new(400, "The request is malformed."))?;
        let holder = Holder::unauthenticated(request.caller.address);
        let _waiting =
            self.waiting.try_take(&holder, 1).ok_or_else(|| Failure::new(429, "Too many users are signing in."))?;
        let _calling = self.calling.take(&holder, 1).await;

        let provider = Arc::clone(&self.provider);
        let clock = self.clock;
        let outcome = tokio::task::spawn_blocking(move || perform(&provider, &step, clock)).await;
        outcome.map_err(|error| Failure::new(500, error))?
    }
}

fn perform(provider: &Provider, step: &Step, clock: Clock) -> Result<Value, Failure> {
    let accept = |granted: Value, nonce: Option<&str>| {
        tokens::accept(&granted, &provider.client, &provider.bearer.rules, nonce, clock.now().wall.0)
    };

    match step {
        Step::Begin { redirect_uri, state, nonce, challenge } => {
            Ok(json!({"url": provider.authorization_url(redirect_uri, state, nonce, challenge)?}))
        }
        Step::Redeem { redirect_uri, code, verifier, nonce, issuer } => {
            if issuer.as_ref().is_some_and(|issuer| *issuer != provider.bearer.rules.issuer) {
                return Err(Failure::new(400, "The response is from another identity provider."));
            }
            let form = [("code", &**code), ("code_verifier", verifier), ("redirect_uri", redirect_uri)];
            accept(provider.grant("authorization_code", &form)?, Some(nonce))
        }
        Step::Refresh { refresh_token } => {
            accept(provider.grant("refresh_token", &[("refresh_token", refresh_token)])?, None)
        }
        Step::End { redirect_uri, id_token, refresh_token } => {
            if let Some(token) = refresh_token {
                provider.revoke(token)?;
            }
            Ok(json!({"url": provider.sign_out_url(redirect_uri, id_token)?}))
        }
    }
}
