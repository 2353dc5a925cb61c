//! The connection to a schema registry.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use highwater_base::config::TlsConfig;
use highwater_environment::http::Endpoint;
use highwater_formats::registry_client::{MEDIA_TYPE, RegistryClient, RegistryError, Transport};
use highwater_http::{Method, Response};
use highwater_security::Secret;
use highwater_security::sasl::{Login, Mechanism};

use super::error::CliError;
use super::options::usage;
use super::properties::PropertiesOption;

/// A client of the registry that the flags name.
pub type Registry = RegistryClient<HttpTransport>;

/// The flag that names a registry.
#[derive(Clone, Debug, clap::Args)]
pub struct RegistryOption {
    /// The schema registry. Credentials and TLS settings come from --config.
    #[arg(
        long,
        value_name = "URL",
        env = "HIGHWATER_REGISTRY",
        hide_env_values = true,
        default_value = "http://127.0.0.1:8081",
        help_heading = "Connection"
    )]
    registry: String,
}

impl RegistryOption {
    /// A client. It connects with its first request.
    pub fn client(&self, properties: &PropertiesOption, timeout_seconds: u64) -> Result<Registry, CliError> {
        let (login, tls) = properties.security();
        Ok(RegistryClient::new(HttpTransport::new(&self.registry, login, tls, Duration::from_secs(timeout_seconds))?))
    }
}

/// Blocking HTTP requests to a registry.
pub struct HttpTransport {
    endpoint: Endpoint,
    authorization: Option<Secret>,
}

impl HttpTransport {
    fn new(url: &str, login: Option<&Login>, tls: Option<&TlsConfig>, timeout: Duration) -> Result<Self, CliError> {
        let endpoint = Endpoint::new(url, tls, timeout).map_err(|error| usage(format!("--registry: {error}")))?;
        // Credentials without TLS settings mean that the user has chosen SASL_PLAINTEXT.
        if login.is_some() && tls.is_some() && !endpoint.is_private() {
            return Err(usage("--registry: credentials for SASL_SSL are not sent over plain HTTP; use an https: URL"));
        }
        Ok(Self { endpoint, authorization: login.map(authorization) })
    }
}

impl Transport for HttpTransport {
    fn send(&self, method: Method, target: &str, body: Option<&[u8]>) -> Result<Response, String> {
        let mut headers = vec![("Accept", MEDIA_TYPE)];
        headers.extend(body.map(|_| ("Content-Type", MEDIA_TYPE)));
        headers.extend(self.authorization.as_ref().map(|value| ("Authorization", value.expose())));
        let (status, body) = self.endpoint.send(method.name(), target, &headers, body).map_err(|error| {
            let hint = "is a schema registry running there? (use --registry URL for another address)";
            format!("no response from {}: {error}; {hint}", self.endpoint.url())
        })?;
        Ok(Response::new(status, MEDIA_TYPE, body))
    }
}

impl From<RegistryError> for CliError {
    fn from(error: RegistryError) -> Self {
        let message = printable(&error.to_string());
        match error.code().map(|code| code.status()) {
            Some(404) => Self::NotFound(message),
            Some(401) => Self::Failed(format!("{message}; pass credentials with --config FILE")),
            _ => Self::Failed(message),
        }
    }
}

/// Text from a registry, without the characters that control a terminal.
pub fn printable(text: &str) -> String {
    text.replace(|character: char| character.is_control() && !matches!(character, '\n' | '\t'), "\u{fffd}")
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
        // Nothing is sent: a transport connects with its first request.
        let is_allowed = |url, tls| HttpTransport::new(url, Some(&login), tls, Duration::MAX).is_ok();
        assert!(is_allowed("http://127.0.0.1:1", Some(&tls)));
        assert!(is_allowed("http://registry.invalid", None));
        assert!(!is_allowed("http://registry.invalid", Some(&tls)));
        assert!(!is_allowed("http://user:password@localhost", None));
        assert!(!is_allowed("localhost:8081", None));
    }
}
