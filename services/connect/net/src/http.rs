//! HTTP to the hosts that the operator allows. There are no redirects and no proxy, so a request reaches only the host
//! that was checked.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

pub use ::http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response, StatusCode, Uri, header};
use bytes::Bytes;
use highwater_connect_api::{Access, Error, Properties, Result};
pub use highwater_http_client::is_transient;
use highwater_http_client::{Origin, Pool, SendError, in_origin_form};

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
    pool: Pool<Origin>,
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
        let server = Origin::of(request.uri()).map_err(Error::config)?;
        let request = in_origin_form(request).map_err(Error::config)?;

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

    async fn open(&self, server: &Origin) -> Result<Box<dyn Stream>> {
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
    access.check_host(Origin::of(&uri).map_err(Error::config)?.host.trim_matches(['[', ']']))?;
    Ok(uri)
}
