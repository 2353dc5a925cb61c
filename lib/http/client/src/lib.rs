//! Fetches bearer tokens and their signing keys by URL, and sends requests to an [`Endpoint`].
//!
//! An attacker who can alter tokens or keys in transit can authenticate, so for those plain `http:` is allowed only to
//! loopback. Redirects are never followed.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod authenticated;
mod https;

use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use highwater_base::config::TlsConfig;
use highwater_security::Secret;
use highwater_text::text_file::{self, TextError};
use highwater_tls::TlsError;
use ureq::http::{Request, Response, Uri};
use ureq::unversioned::resolver::DefaultResolver;
use ureq::unversioned::transport::{ConnectProxyConnector, Connector as _, TcpConnector};
use ureq::{Agent, Body};

pub use crate::authenticated::HttpClient;
use crate::https::TlsConnector;

/// How long a request may take in all.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum size of a response.
const BODY_BYTES_MAX: u64 = 1024 * 1024;
/// Maximum size of a response from an [`Endpoint`].
const ENDPOINT_BODY_BYTES_MAX: u64 = 64 * 1024 * 1024;

/// Why a URL cannot be fetched.
#[derive(Debug, thiserror::Error)]
pub enum FetchError {
    /// The URL's scheme or host is not allowed.
    #[error("the URL must use file: or https:, or http: with a loopback host")]
    Unsafe,
    /// The URL of an [`Endpoint`] is invalid.
    #[error("the URL must start with http:// or https://, and must not contain credentials")]
    NotHttp,
    /// The file cannot be read.
    #[error(transparent)]
    File(#[from] TextError),
    /// The keystore or truststore is invalid.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// The request fails, or the server returns an error.
    #[error(transparent)]
    Server(#[from] ureq::Error),
}

/// The path in a `file:` URL.
pub fn path_of(url: &str) -> Option<&Path> {
    url.strip_prefix("file:").map(|path| Path::new(path.strip_prefix("//").unwrap_or(path)))
}

/// The text at a URL. `tls` applies to `https:`, and its stores are read for each request.
///
/// # Errors
/// It cannot be fetched.
pub fn get(url: &str, tls: &TlsConfig) -> Result<String, FetchError> {
    match path_of(url) {
        Some(path) => Ok(text_file::read(path, BODY_BYTES_MAX)?),
        None => text_of(agent(url, tls)?.get(url).call()?),
    }
}

/// Posts a form and returns the response.
///
/// # Errors
/// The request fails, or the server returns an error.
pub fn post(url: &str, tls: &TlsConfig, authorization: &Secret, form: &[(&str, &str)]) -> Result<String, FetchError> {
    text_of(agent(url, tls)?.post(url).header("Authorization", authorization.expose()).send_form(form.iter().copied())?)
}

/// A server that the user has named, such as a schema registry. It may use plain `http:` on any host.
pub struct Endpoint {
    url: String,
    agent: Agent,
    is_private: bool,
}

impl Endpoint {
    /// The server at a base URL. `tls` applies to `https:`, with the defaults if there is none.
    ///
    /// # Errors
    /// The URL or the TLS settings are invalid.
    pub fn new(url: &str, tls: Option<&TlsConfig>, timeout: Duration) -> Result<Self, FetchError> {
        let uri: Uri = url.parse().map_err(|_| FetchError::NotHttp)?;
        let tls = match uri.scheme_str().filter(|_| uri.authority().is_some_and(|host| !host.as_str().contains('@'))) {
            Some("https") => {
                let default = TlsConfig::of_jaas_options(&Default::default()).expect("the default settings are valid");
                Some(tls.cloned().unwrap_or(default))
            }
            Some("http") => None,
            _ => return Err(FetchError::NotHttp),
        };
        let (agent, is_private) = (agent_for(&uri, tls.as_ref(), timeout)?, tls.is_some() || is_loopback(&uri));
        Ok(Self { url: url.trim_end_matches('/').to_owned(), agent, is_private })
    }

    /// The base URL.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Whether requests are encrypted or stay on this machine.
    pub fn is_private(&self) -> bool {
        self.is_private
    }

    /// Sends a request for a path below the base URL, and returns the status and the body.
    ///
    /// # Errors
    /// There is no complete response.
    pub fn send(
        &self,
        method: &str,
        target: &str,
        headers: &[(&str, &str)],
        body: Option<&[u8]>,
    ) -> Result<(u16, Vec<u8>), FetchError> {
        let mut response = self.run(method, target, headers, body)?;
        let body = response.body_mut().with_config().limit(ENDPOINT_BODY_BYTES_MAX).read_to_vec()?;
        Ok((response.status().as_u16(), body))
    }

    /// Sends a request whose response has no limit on its size, and returns the status and the body as it arrives.
    ///
    /// # Errors
    /// There is no response.
    pub fn stream(
        &self,
        method: &str,
        target: &str,
        headers: &[(&str, &str)],
        body: Option<&[u8]>,
    ) -> Result<(u16, impl std::io::Read + use<>), FetchError> {
        self.run(method, target, headers, body).map(|it| (it.status().as_u16(), it.into_body().into_reader()))
    }

    fn run(
        &self,
        method: &str,
        target: &str,
        headers: &[(&str, &str)],
        body: Option<&[u8]>,
    ) -> Result<ureq::http::Response<ureq::Body>, FetchError> {
        let request = Request::builder().method(method).uri(format!("{}{target}", self.url));
        let request = headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
        Ok(match body {
            Some(body) => self.agent.run(request.body(body).map_err(ureq::Error::from)?),
            None => self.agent.run(request.body(()).map_err(ureq::Error::from)?),
        }?)
    }
}

fn agent(url: &str, tls: &TlsConfig) -> Result<Agent, FetchError> {
    let uri: Uri = url.parse().map_err(|_| FetchError::Unsafe)?;
    match uri.scheme_str() {
        Some("https") => agent_for(&uri, Some(tls), TIMEOUT),
        Some("http") if is_loopback(&uri) => agent_for(&uri, None, TIMEOUT),
        _ => Err(FetchError::Unsafe),
    }
}

fn agent_for(uri: &Uri, tls: Option<&TlsConfig>, timeout: Duration) -> Result<Agent, FetchError> {
    let config = Agent::config_builder().timeout_global(Some(timeout)).max_redirects(0).http_status_as_error(false);
    let config = if is_loopback(uri) { config.proxy(None) } else { config };
    let tls = tls.map(highwater_tls::client_config).transpose()?.map(Arc::new);
    let connector = ().chain(ConnectProxyConnector::default()).chain(TcpConnector::default()).chain(TlsConnector(tls));
    Ok(Agent::with_parts(config.build(), connector, DefaultResolver::default()))
}

fn is_loopback(uri: &Uri) -> bool {
    let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
    host == "localhost" || host.parse().is_ok_and(|address: IpAddr| address.is_loopback())
}

fn text_of(mut response: Response<Body>) -> Result<String, FetchError> {
    if !response.status().is_success() {
        return Err(ureq::Error::StatusCode(response.status().as_u16()).into());
    }
    Ok(response.body_mut().with_config().limit(BODY_BYTES_MAX).read_to_string()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_is_fetched_in_the_clear_from_another_machine() {
        let tls = TlsConfig::of_jaas_options(&Default::default()).unwrap();
        for url in ["http://issuer.invalid/keys", "http://localhost.invalid/", "ftp://localhost/", "keys.json"] {
            assert!(matches!(agent(url, &tls), Err(FetchError::Unsafe)), "{url}");
        }
        assert!(agent("http://[::1]:1/keys", &tls).is_ok());
    }
}
