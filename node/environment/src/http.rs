//! Fetches bearer tokens and their signing keys by URL.
//!
//! An attacker who can alter these in transit can authenticate, so plain `http:` is allowed only to loopback, and
//! redirects are not followed.

use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use highwater_base::config::TlsConfig;
use highwater_client::tls::{self, TlsError};
use highwater_security::Secret;
use ureq::http::{Response, Uri};
use ureq::unversioned::resolver::DefaultResolver;
use ureq::unversioned::transport::{ConnectProxyConnector, Connector as _, TcpConnector};
use ureq::{Agent, Body};

use crate::https::TlsConnector;
use crate::text::{self, TextError};

/// How long a request may take in all.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum size of a response.
const BODY_BYTES_MAX: u64 = 1024 * 1024;

/// Why a URL cannot be fetched.
#[derive(Debug, thiserror::Error)]
pub enum FetchError {
    /// The URL's scheme or host is not allowed.
    #[error("the URL must use file: or https:, or http: with a loopback host")]
    Unsafe,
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
        Some(path) => Ok(text::read(path, BODY_BYTES_MAX)?),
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

fn agent(url: &str, tls: &TlsConfig) -> Result<Agent, FetchError> {
    let uri: Uri = url.parse().map_err(|_| FetchError::Unsafe)?;
    let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
    let is_here = host == "localhost" || host.parse().is_ok_and(|address: IpAddr| address.is_loopback());
    let config = Agent::config_builder().timeout_global(Some(TIMEOUT)).max_redirects(0);
    let config = if is_here { config.proxy(None) } else { config };
    let tls = match uri.scheme_str() {
        Some("https") => Some(Arc::new(tls::client_config(tls)?)),
        Some("http") if is_here => None,
        _ => return Err(FetchError::Unsafe),
    };
    let connector = ().chain(ConnectProxyConnector::default()).chain(TcpConnector::default()).chain(TlsConnector(tls));
    Ok(Agent::with_parts(config.build(), connector, DefaultResolver::default()))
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
