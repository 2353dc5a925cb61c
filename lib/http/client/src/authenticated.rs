//! Blocking requests to a service's REST API, with the credentials and TLS settings of a `client.properties`.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use highwater_base::config::TlsConfig;
use highwater_http::{Method, Response};
use highwater_security::Secret;
use highwater_security::sasl::{Login, Mechanism};

use crate::Endpoint;

/// A client of one server. It connects with its first request.
pub struct HttpClient {
    endpoint: Endpoint,
    authorization: Option<Secret>,
}

impl HttpClient {
    /// Fails if the URL is invalid, or would expose credentials that are meant for TLS.
    pub fn new(url: &str, login: Option<&Login>, tls: Option<&TlsConfig>, timeout: Duration) -> Result<Self, String> {
        let endpoint = Endpoint::new(url, tls, timeout).map_err(|error| error.to_string())?;
        // Credentials without TLS settings mean that the user has chosen SASL_PLAINTEXT.
        if login.is_some() && tls.is_some() && !endpoint.is_private() {
            return Err("credentials for SASL_SSL are not sent over plain HTTP; use an https: URL".to_owned());
        }
        Ok(Self { endpoint, authorization: login.map(authorization) })
    }

    /// Sends a request whose bodies have `media_type`. Any status is a success.
    pub fn send(
        &self,
        method: Method,
        target: &str,
        media_type: &str,
        body: Option<&[u8]>,
    ) -> Result<Response, String> {
        let mut headers = vec![("Accept", media_type)];
        headers.extend(body.map(|_| ("Content-Type", media_type)));
        headers.extend(self.authorization.as_ref().map(|value| ("Authorization", value.expose())));
        let sent = self.endpoint.send(method.name(), target, &headers, body);
        let (status, body) = sent.map_err(|error| format!("no response from {}: {error}", self.endpoint.url()))?;
        Ok(Response::new(status, media_type, body))
    }
}

fn authorization(login: &Login) -> Secret {
    let secret = login.secret.expose();
    if login.mechanism == Mechanism::OAuthBearer {
        return format!("Bearer {secret}").into();
    }
    format!("Basic {}", BASE64.encode(format!("{}:{secret}", login.user))).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_travel_in_the_clear_only_to_loopback_or_by_choice() {
        let secret = "token".into();
        let login = Login { mechanism: Mechanism::OAuthBearer, user: String::new(), secret, is_token: false };
        let tls = TlsConfig::of_jaas_options(&Default::default()).unwrap();
        // Nothing is sent: a client connects with its first request.
        let is_allowed = |url, tls| HttpClient::new(url, Some(&login), tls, Duration::MAX).is_ok();
        assert!(is_allowed("http://127.0.0.1:1", Some(&tls)));
        assert!(is_allowed("http://registry.invalid", None));
        assert!(!is_allowed("http://registry.invalid", Some(&tls)));
        assert!(!is_allowed("http://user:password@localhost", None));
        assert!(!is_allowed("localhost:8081", None));
    }
}
