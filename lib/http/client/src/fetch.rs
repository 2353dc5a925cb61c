//! Fetches bearer tokens and their signing keys by URL.
//!
//! An attacker who can alter tokens or keys in transit can authenticate, so plain `http:` is allowed only to loopback.

use std::path::Path;
use std::time::Duration;

use highwater_base::config::TlsConfig;
use highwater_text::{Comments, text_file, without_bom};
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
        Some(path) => Ok(text_file::read(path, BODY_BYTES_MAX, Comments::None)?),
        None => text_of(read(agent(url, tls)?.get(url).call()?)?),
    }
}

/// Posts a form, and returns the status and the text of the response.
///
/// # Errors
/// The URL is not [private](is_private), or there is no response.
pub fn post_form(
    url: &str,
    tls: &TlsConfig,
    credentials: Option<&Credentials>,
    form: &[(&str, &str)],
) -> Result<(u16, String), FetchError> {
    let mut request = agent(url, tls)?.post(url);
    if let Some(credentials) = credentials {
        request = request.header("Authorization", credentials.expose());
    }
    read(request.send_form(form.iter().copied())?)
}

/// Whether a URL has `https:`, or `http:` with a loopback host.
pub fn is_private(url: &str) -> bool {
    let Ok(uri) = url.parse::<Uri>() else { return false };
    uri.scheme_str() == Some("https") || uri.scheme_str() == Some("http") && is_loopback(&uri)
}

fn agent(url: &str, tls: &TlsConfig) -> Result<Agent, FetchError> {
    let uri: Uri = url.parse().ok().filter(|_| is_private(url)).ok_or(FetchError::Unsafe)?;
    agent_for(&uri, (uri.scheme_str() == Some("https")).then_some(tls), TIMEOUT, None)
}

fn read(mut response: Response<Body>) -> Result<(u16, String), FetchError> {
    let text = response.body_mut().with_config().limit(BODY_BYTES_MAX).read_to_string()?;
    Ok((response.status().as_u16(), without_bom(text.as_str()).to_owned()))
}

/// The text of a successful response.
pub(crate) fn text_of((status, text): (u16, String)) -> Result<String, FetchError> {
    if (200..300).contains(&status) { Ok(text) } else { Err(ureq::Error::StatusCode(status).into()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_byte_order_mark_is_no_part_of_a_response() {
        let response = Response::new(Body::builder().data("\u{feff}{}"));
        assert_eq!(read(response).unwrap(), (200, "{}".to_owned()));
    }

    #[test]
    fn nothing_is_fetched_in_the_clear_from_another_machine() {
        let tls = TlsConfig::of_jaas_options(&Default::default()).unwrap();
        for url in ["http://issuer.invalid/keys", "http://localhost.invalid/", "ftp://localhost/", "keys.json"] {
            assert!(matches!(agent(url, &tls), Err(FetchError::Unsafe)), "{url}");
        }
        assert!(agent("http://[::1]:1/keys", &tls).is_ok());
    }
}
