//! Fetches bearer tokens and their signing keys by URL.
//!
//! An attacker who can alter tokens or keys in transit can authenticate, so plain `http:` is allowed only to loopback.

use std::path::Path;
use std::time::Duration;

use highwater_base::config::TlsConfig;
use highwater_text::text_file;
use http::{Response, Uri};
use ureq::{Agent, Body};

use crate::blocking::{agent_for, is_loopback};
use crate::{Credentials, FetchError};

/// How long a request may take in all.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum size of a response.
const BODY_BYTES_MAX: u64 = 1024 * 1024;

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

/// Posts a form, and returns the text of a successful response.
pub(crate) fn post(
    url: &str,
    tls: &TlsConfig,
    credentials: &Credentials,
    form: &[(&str, &str)],
) -> Result<String, FetchError> {
    let request = agent(url, tls)?.post(url).header("Authorization", credentials.expose());
    text_of(request.send_form(form.iter().copied())?)
}

fn agent(url: &str, tls: &TlsConfig) -> Result<Agent, FetchError> {
    let uri: Uri = url.parse().map_err(|_| FetchError::Unsafe)?;
    match uri.scheme_str() {
        Some("https") => agent_for(&uri, Some(tls), TIMEOUT),
        Some("http") if is_loopback(&uri) => agent_for(&uri, None, TIMEOUT),
        _ => Err(FetchError::Unsafe),
    }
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
