//! Blocking calls to the identity provider, at the endpoints of its discovery document.

use std::fmt::Display;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use highwater_core::config::{BearerConfig, OidcConfig};
use highwater_http::percent::encode;
use highwater_http_client::{self as http, Credentials};
use highwater_rest::Failure;
use serde::Deserialize;
use serde_json::Value;

/// How long the discovery document is reused.
const DISCOVERY_AGE_MAX: Duration = Duration::from_secs(300);

/// The issuer of the listener's bearer tokens, and the console's registration there.
pub(super) struct Provider {
    pub client: OidcConfig,
    pub bearer: BearerConfig,
    discovered: Mutex<Option<(Instant, Arc<Discovery>)>>,
}

#[derive(Deserialize)]
struct Discovery {
    issuer: String,
    authorization_endpoint: String,
    token_endpoint: String,
    revocation_endpoint: Option<String>,
    end_session_endpoint: Option<String>,
    token_endpoint_auth_methods_supported: Option<Vec<String>>,
}

impl Provider {
    pub fn new(client: OidcConfig, bearer: BearerConfig) -> Self {
        Self { client, bearer, discovered: Mutex::default() }
    }

    pub fn authorization_url(
        &self,
        redirect_uri: &str,
        state: &str,
        nonce: &str,
        challenge: &str,
    ) -> Result<String, Failure> {
        let mut scopes = vec!["openid"];
        scopes.extend(self.client.scopes.iter().map(String::as_str).filter(|scope| *scope != "openid"));
        let scope = scopes.join(" ");

        let mut query = vec![
            ("response_type", "code"),
            ("client_id", &self.client.client_id),
            ("redirect_uri", redirect_uri),
            ("scope", &scope),
            ("state", state),
            ("nonce", nonce),
            ("code_challenge", challenge),
            ("code_challenge_method", "S256"),
        ];
        query.extend(self.parameters());
        browser_url(&self.discover()?.authorization_endpoint, &query)
    }

    /// Where the browser ends the provider's own session, if the provider has such a page.
    pub fn sign_out_url(&self, redirect_uri: &str, id_token: &str) -> Result<Option<String>, Failure> {
        let query = [
            ("client_id", &*self.client.client_id),
            ("id_token_hint", id_token),
            ("post_logout_redirect_uri", redirect_uri),
        ];
        self.discover()?.end_session_endpoint.as_ref().map(|endpoint| browser_url(endpoint, &query)).transpose()
    }

    /// The token endpoint's response. The status of a failure is 400 if a retry is of no use.
    pub fn grant(&self, grant_type: &str, fields: &[(&str, &str)]) -> Result<Value, Failure> {
        let mut form = vec![("grant_type", grant_type)];
        form.extend_from_slice(fields);
        // RFC 8707 names the resource in both requests.
        form.extend(self.parameters().filter(|(name, _)| *name == "resource"));

        let discovery = self.discover()?;
        let (status, text) = self.post(&discovery, &discovery.token_endpoint, form)?;
        let body: Value = serde_json::from_str(&text).unwrap_or_default();

        // The description is left out, since some providers quote the code or the token in it.
        match (status, body["error"].as_str()) {
            (200, None) => Ok(body),
            (200 | 400..=403, Some(error)) => {
                Err(Failure::new(400, format_args!("The identity provider has rejected the sign-in: {error:.64}.")))
            }
            _ => Err(unusable(format_args!("its token endpoint has responded with status {status}"))),
        }
    }

    /// Revokes a refresh token. A provider that declines, as some do for public clients, does not stop the sign-out.
    pub fn revoke(&self, token: &str) -> Result<(), Failure> {
        let discovery = self.discover()?;
        let Some(endpoint) = &discovery.revocation_endpoint else { return Ok(()) };
        self.post(&discovery, endpoint, vec![("token", token), ("token_type_hint", "refresh_token")]).map(drop)
    }

    fn parameters(&self) -> impl Iterator<Item = (&str, &str)> {
        self.client.parameters.iter().filter_map(|pair| pair.split_once('='))
    }

    /// Posts a form as the console's client.
    fn post<'a>(
        &'a self,
        discovery: &Discovery,
        url: &str,
        mut form: Vec<(&'a str, &'a str)>,
    ) -> Result<(u16, String), Failure> {
        let id = self.client.client_id.as_str();
        let methods = discovery.token_endpoint_auth_methods_supported.as_ref();
        let takes_basic = methods.is_none_or(|methods| methods.iter().any(|method| method == "client_secret_basic"));

        let mut credentials = None;
        match &self.client.client_secret {
            // RFC 6749, section 2.3.1, encodes both parts.
            Some(secret) if takes_basic => {
                credentials = Some(Credentials::basic(&encode(id), &encode(secret.expose())))
            }
            Some(secret) => form.extend([("client_id", id), ("client_secret", secret.expose())]),
            None => form.push(("client_id", id)),
        }
        http::post_form(url, &self.bearer.keys_tls, credentials.as_ref(), &form).map_err(unusable)
    }

    fn discover(&self) -> Result<Arc<Discovery>, Failure> {
        let cache = || self.discovered.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((_, known)) = cache().as_ref().filter(|(at, _)| at.elapsed() < DISCOVERY_AGE_MAX) {
            return Ok(Arc::clone(known));
        }

        let issuer = &self.bearer.rules.issuer;
        let url = format!("{}/.well-known/openid-configuration", issuer.trim_end_matches('/'));
        let at_url = |error: &dyn Display| unusable(format_args!("{url}: {error}"));
        let text = http::get(&url, &self.bearer.keys_tls).map_err(|error| at_url(&error))?;
        let discovery = Arc::new(serde_json::from_str::<Discovery>(&text).map_err(|error| at_url(&error))?);
        if discovery.issuer != *issuer {
            return Err(at_url(&"its issuer is not exactly sasl.oauthbearer.expected.issuer"));
        }

        *cache() = Some((Instant::now(), Arc::clone(&discovery)));
        Ok(discovery)
    }
}

/// A page navigates to the result, so it must be no script, and must not take a password in the clear.
fn browser_url(endpoint: &str, query: &[(&str, &str)]) -> Result<String, Failure> {
    if !http::is_private(endpoint) {
        return Err(unusable("its endpoints must use https, or http with a loopback host"));
    }

    let pairs: Vec<_> = query.iter().map(|(name, value)| format!("{}={}", encode(name), encode(value))).collect();
    let separator = if endpoint.contains('?') { '&' } else { '?' };
    Ok(format!("{endpoint}{separator}{}", pairs.join("&")))
}

pub(super) fn unusable(reason: impl Display) -> Failure {
    Failure::new(502, format_args!("The identity provider cannot be used: {reason}."))
}
