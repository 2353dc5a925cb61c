//! HTTP to the hosts that the operator allows. There are no redirects and no proxy, so a request reaches only the host
//! that was checked.

use std::fmt;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

pub use ::http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response, StatusCode, Uri, header};
use bytes::Bytes;
use highwater_connect_api::{Access, Error, Properties, Result};
pub use highwater_http_client::is_transient;
use highwater_http_client::{Pool, SendError};

use crate::{Stream, Tls, connect};

/// A client with a pool of connections. Clones share the pool.
#[derive(Clone, Debug)]
pub struct Client(Arc<Shared>);

/// The limits of one exchange.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// From connecting to the end of the response.
    pub timeout: Duration,
    /// The largest response body.
    pub response_bytes_max: usize,
}

#[derive(Debug)]
struct Shared {
    access: Arc<Access>,
    tls: OnceLock<Result<Tls>>,
    pool: Pool<Server>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Server {
    is_https: bool,
    host: String,
    port: u16,
}

impl Client {
    /// A client whose HTTPS connections use Kafka's `ssl.*` keys; without any, the system's CAs.
    pub fn new(access: Arc<Access>, ssl_keys: &Properties) -> Result<Self> {
        // Loading the system's CAs is slow, and fails on a machine that has none, so it waits for an HTTPS request.
        let tls = if ssl_keys.is_empty() { OnceLock::new() } else { Ok(Tls::new(&access, ssl_keys)?).into() };
        Ok(Self(Arc::new(Shared { access, tls, pool: Pool::default() })))
    }

    /// Sends a request with an absolute URI. Any status is a success. It is not retried once it may have been sent.
    pub async fn send(&self, request: Request<Bytes>, limits: Limits) -> Result<Response<Bytes>> {
        let server = Server::of(request.uri())?;
        let request = in_origin_form(request)?;

        let exchange = self.0.pool.send(&server, self.open(&server), request, limits.response_bytes_max);
        let Ok(outcome) = tokio::time::timeout(limits.timeout, exchange).await else {
            return Err(Error::unavailable(format_args!("{server} did not respond within {:?}", limits.timeout)));
        };

        outcome.map_err(|error| match error {
            SendError::Connect(error) => error,
            SendError::Handshake(error) => Error::unavailable(error),
            SendError::Request(_) | SendError::Body(_) => {
                Error::unavailable(format_args!("the request to {server} failed: {error}"))
            }
        })
    }

    async fn open(&self, server: &Server) -> Result<Box<dyn Stream>> {
        let socket = connect(&self.0.access, &server.host, server.port).await?;
        if !server.is_https {
            return Ok(Box::new(socket));
        }

        let tls = self.0.tls.get_or_init(|| Tls::new(&self.0.access, &Properties::new())).clone()?;
        tls.handshake(&server.host, socket).await
    }
}

/// Parses an `http` or `https` URL from a configuration, and checks its host's name. Errors do not repeat the URL, which
/// may hold a secret.
pub fn parse_url(access: &Access, url: &str) -> Result<Uri> {
    let uri = url.parse().map_err(|error| Error::config(format_args!("invalid URL: {error}")))?;
    access.check_host(Server::of(&uri)?.host.trim_matches(['[', ']']))?;
    Ok(uri)
}

impl Server {
    fn of(uri: &Uri) -> Result<Self> {
        let (Some(scheme @ ("http" | "https")), Some(host)) = (uri.scheme_str(), uri.host()) else {
            return Err(Error::config("the URL must start with http:// or https:// and a host"));
        };
        let is_https = scheme == "https";

        // `Uri` reports an invalid port as absent.
        let port = match host_and_port(uri).strip_prefix(host) {
            Some("" | ":") if is_https => 443,
            Some("" | ":") => 80,
            _ => uri.port_u16().ok_or_else(|| Error::config("the URL's port must be a number up to 65535"))?,
        };
        Ok(Self { is_https, host: host.to_owned(), port })
    }
}

impl fmt::Display for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.host, self.port)
    }
}

/// Moves the URI's host to the `Host` header, and drops its user information.
fn in_origin_form(request: Request<Bytes>) -> Result<Request<Bytes>> {
    let (mut head, body) = request.into_parts();
    let host = HeaderValue::from_str(host_and_port(&head.uri)).map_err(Error::config)?;
    head.headers.entry(header::HOST).or_insert(host);

    let query = head.uri.query().map(|query| format!("?{query}")).unwrap_or_default();
    head.uri = format!("{}{query}", head.uri.path()).parse().map_err(Error::config)?;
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
            let server = url.parse().ok().and_then(|uri| Server::of(&uri).ok());
            assert_eq!(server.map(|server| server.port), expected, "{url}");
        }
    }
}
