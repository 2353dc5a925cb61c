//! The blocking transport, on `ureq`.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use highwater_base::config::TlsConfig;
use highwater_text::text_file::TextError;
use highwater_tls::TlsError;
use http::Uri;
use ureq::Agent;
use ureq::unversioned::resolver::{DefaultResolver, ResolvedSocketAddrs, Resolver};
use ureq::unversioned::transport::{ConnectProxyConnector, Connector as _, NextTimeout, TcpConnector};

use crate::https::TlsConnector;

/// Why a URL cannot be fetched.
#[derive(Debug, thiserror::Error)]
pub enum FetchError {
    /// The URL's scheme or host is not allowed.
    #[error("the URL must use file: or https:, or http: with a loopback host")]
    Unsafe,
    /// The URL of an [`Endpoint`](crate::Endpoint) is invalid.
    #[error("the URL must start with http:// or https://, and must not contain credentials")]
    NotHttp,
    /// Credentials that are meant for TLS would cross the network without it.
    #[error("credentials for SASL_SSL are not sent over plain HTTP; use an https: URL")]
    ExposedCredentials,
    /// The file cannot be read.
    #[error(transparent)]
    File(#[from] TextError),
    /// The keystore or truststore is invalid.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// The response has not arrived within this time.
    #[error("timed out after {} s", .0.as_secs_f32())]
    Timeout(Duration),
    /// The request fails, or the server returns an error.
    #[error(transparent)]
    Server(#[from] ureq::Error),
}

/// Reports every failed lookup as `HostNotFound`. The system's error cannot be told from that of an open connection.
#[derive(Debug)]
struct NameResolver;

impl Resolver for NameResolver {
    fn resolve(
        &self,
        uri: &Uri,
        config: &ureq::config::Config,
        timeout: NextTimeout,
    ) -> Result<ResolvedSocketAddrs, ureq::Error> {
        DefaultResolver::default().resolve(uri, config, timeout).map_err(|_| ureq::Error::HostNotFound)
    }
}

/// A client for the server of `uri`. `timeout` limits each request as a whole.
pub(crate) fn agent_for(
    uri: &Uri,
    tls: Option<&TlsConfig>,
    timeout: Duration,
    connect_timeout: Option<Duration>,
) -> Result<Agent, FetchError> {
    let config = Agent::config_builder()
        .timeout_global(Some(timeout))
        .timeout_connect(connect_timeout)
        .max_redirects(0)
        .http_status_as_error(false);
    let config = if is_loopback(uri) { config.proxy(None) } else { config };

    let tls = tls.map(highwater_tls::client_config).transpose()?.map(Arc::new);
    let connector = ().chain(ConnectProxyConnector::default()).chain(TcpConnector::default()).chain(TlsConnector(tls));
    Ok(Agent::with_parts(config.build(), connector, NameResolver))
}

pub(crate) fn is_loopback(uri: &Uri) -> bool {
    let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
    host == "localhost" || host.parse().is_ok_and(|address: IpAddr| address.is_loopback())
}
