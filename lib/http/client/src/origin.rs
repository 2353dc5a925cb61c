//! From a request with an absolute URI to the server and the request that a [`Pool`](crate::Pool) takes.

use std::fmt;

use http::{HeaderValue, Request, Uri, header};

/// The server that a URL names.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Origin {
    /// Whether connections use TLS.
    pub is_https: bool,
    /// A name or an address. An IPv6 address has its brackets.
    pub host: String,
    /// The URL's port, or the default of its scheme.
    pub port: u16,
}

/// Why a URL names no server.
#[derive(Clone, Copy, Debug, thiserror::Error)]
pub enum OriginError {
    /// The scheme or the host is missing or unknown.
    #[error("the URL must start with http:// or https:// and a host")]
    Scheme,
    /// The port is invalid.
    #[error("the URL's port must be a number up to 65535")]
    Port,
}

impl Origin {
    /// The server of an absolute URI.
    ///
    /// # Errors
    /// The URI names none.
    pub fn of(uri: &Uri) -> Result<Self, OriginError> {
        let (Some(scheme @ ("http" | "https")), Some(host)) = (uri.scheme_str(), uri.host()) else {
            return Err(OriginError::Scheme);
        };
        let is_https = scheme == "https";

        // `Uri` reports an invalid port as absent.
        let port = match host_and_port(uri).strip_prefix(host) {
            Some("" | ":") if is_https => 443,
            Some("" | ":") => 80,
            _ => uri.port_u16().ok_or(OriginError::Port)?,
        };
        Ok(Self { is_https, host: host.to_owned(), port })
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.host, self.port)
    }
}

/// Moves the URI's host to the `Host` header, and drops its user information.
///
/// # Errors
/// The host or the path is not valid on its own.
pub fn in_origin_form<B>(request: Request<B>) -> http::Result<Request<B>> {
    let (mut head, body) = request.into_parts();
    let host = HeaderValue::from_str(host_and_port(&head.uri))?;
    head.headers.entry(header::HOST).or_insert(host);

    let query = head.uri.query().map(|query| format!("?{query}")).unwrap_or_default();
    head.uri = format!("{}{query}", head.uri.path()).parse()?;
    Ok(Request::from_parts(head, body))
}

/// The URI's authority without its user information.
fn host_and_port(uri: &Uri) -> &str {
    uri.authority().and_then(|authority| authority.as_str().rsplit('@').next()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A URL with an invalid port was sent to the default port of its scheme.
    #[test]
    fn only_a_url_without_a_port_gets_the_default() {
        for (url, expected) in [
            ("http://host/", Some(80)),
            ("http://host:/", Some(80)),
            ("https://me:1@host/", Some(443)),
            ("http://[::1]/", Some(80)),
            ("http://[::1]:65535/", Some(65535)),
            ("http://host:99999/", None),
            ("https://host:44x/", None),
            ("http://[::1]:65536/", None),
        ] {
            let server = url.parse().ok().and_then(|uri| Origin::of(&uri).ok());
            assert_eq!(server.map(|server| server.port), expected, "{url}");
        }
    }
}
