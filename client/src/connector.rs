//! Opens connections to brokers: TCP, optionally with TLS.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use highwater_base::config::TlsConfig;
use highwater_client_machine::Address;
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, Side};
use tokio::io::{AsyncRead, AsyncWrite, BufReader};
use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use crate::read_ahead::{self, ReadAhead};
use crate::source_port::{self, SourcePort};
use crate::tls::{self, Current, RevocationCheck, Revocations, TlsError};

/// Connect timeout for each address of a host.
const ADDRESS_TIMEOUT: Duration = Duration::from_secs(5);

/// Encrypted bytes that may wait to be written.
const UNSENT_BYTES_MAX: usize = 256 * 1024;

/// A connection with TLS.
pub type TlsStream = tokio_rustls::client::TlsStream<BufReader<TcpStream>>;

/// Opens connections. The default uses no TLS.
///
/// # Examples
/// ```no_run
/// # use std::time::Duration;
/// # use highwater_client::{Config, Stream};
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// let (config, connector) = Config::new("localhost:9093").set("security.protocol", "SSL").resolve()?;
/// let connecting = connector.connect(&config.bootstrap[0]);
/// let stream = tokio::time::timeout(Duration::from_secs(10), connecting).await??;
/// assert!(matches!(stream, Stream::Tls(_)));
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug, Default)]
pub struct Connector {
    tls: Option<Current<ClientConfig>>,
    falls_back: bool,
    revocations: Option<Arc<dyn Revocations>>,
    policy: Option<Arc<dyn AddressPolicy>>,
    source_port: Option<SourcePort>,
}

/// Limits where a [`Connector`] connects, whichever brokers a cluster advertises. An error is the reason for a denial.
///
/// # Examples
/// ```
/// # use std::net::IpAddr;
/// # use std::sync::Arc;
/// # use highwater_client::{AddressPolicy, Connector};
/// #[derive(Debug)]
/// struct LoopbackOnly;
///
/// impl AddressPolicy for LoopbackOnly {
///     fn check_host(&self, _host: &str) -> Result<(), String> {
///         Ok(())
///     }
///
///     fn check_address(&self, host: &str, address: IpAddr) -> Result<(), String> {
///         if address.is_loopback() { Ok(()) } else { Err(format!("{host} is not local")) }
///     }
/// }
///
/// let connector = Connector::default().with_policy(Arc::new(LoopbackOnly));
/// assert!(LoopbackOnly.check_address("localhost", IpAddr::from([127, 0, 0, 1])).is_ok());
/// ```
pub trait AddressPolicy: fmt::Debug + Send + Sync {
    /// Checks a host's name before it is resolved.
    fn check_host(&self, host: &str) -> Result<(), String>;

    /// Checks an address that `host` has resolved to.
    fn check_address(&self, host: &str, address: IpAddr) -> Result<(), String>;
}

/// An open connection.
#[derive(Debug)]
pub enum Stream {
    /// Without TLS.
    Plain(TcpStream),
    /// With TLS, after the handshake.
    Tls(Box<TlsStream>),
}

/// A [`Stream`] that has an `S` below TLS. A link's does not hold a buffer while it is idle.
pub(crate) enum Transport<S = ReadAhead<TcpStream>> {
    Plain(TcpStream),
    Tls(Box<tokio_rustls::client::TlsStream<S>>),
}

/// Why a connection failed or was lost.
#[derive(Debug, thiserror::Error)]
pub enum LinkError {
    /// A network error, such as a refused connection.
    #[error(transparent)]
    Network(io::Error),
    /// One side rejected the other's certificate or TLS version.
    #[error("TLS fails: {0}")]
    Tls(String),
    /// The peer closed the connection during the handshake, as a plaintext listener does.
    #[error("the peer closed the connection during the TLS handshake: is its listener one without TLS?")]
    NoTls,
    /// The peer responded to a plaintext request with a TLS alert.
    #[error("it speaks TLS: set security.protocol to SSL or SASL_SSL")]
    OnlyTls,
}

impl Connector {
    /// A connector that uses TLS as configured. Reads the keystore and truststore now.
    ///
    /// # Errors
    /// A store is invalid, or no cipher suite is enabled.
    pub fn tls(config: &TlsConfig) -> Result<Self, TlsError> {
        Ok(Self::with(Current::new(tls::client_config(config)?)))
    }

    /// A connector that uses the latest value of `tls` for each connection.
    pub fn with(tls: Current<ClientConfig>) -> Self {
        Self { tls: Some(tls), ..Self::default() }
    }

    /// Falls back to plaintext if the peer does not support TLS. An attacker who can reset a connection can force this
    /// downgrade.
    pub fn or_unencrypted(self) -> Self {
        Self { falls_back: true, ..self }
    }

    /// Makes a [`Link`](crate::Link) close itself once its server is revoked.
    pub fn with_revocations(self, revocations: Arc<dyn Revocations>) -> Self {
        Self { revocations: Some(revocations), ..self }
    }

    /// Connects only to the hosts that `policy` allows.
    pub fn with_policy(self, policy: Arc<dyn AddressPolicy>) -> Self {
        Self { policy: Some(policy), ..self }
    }

    /// Prefers source ports that leave `remainder` when they are divided by `modulus`. Brokers tell each other in that
    /// way which shard should serve a connection.
    #[doc(hidden)]
    pub fn with_source_port(self, modulus: u32, remainder: u32) -> Self {
        Self { source_port: Some(SourcePort { modulus, remainder }), ..self }
    }

    /// The revocation check for the server of a connection that has just been opened.
    pub(crate) fn revocation_check(&self, stream: &Transport) -> Option<RevocationCheck> {
        let Transport::Tls(stream) = stream else { return None };
        Some(RevocationCheck::new(self.revocations.clone()?, stream.get_ref().1.peer_certificates()?, Side::Server))
    }

    /// Connects. The TLS handshake has no timeout: the caller must set one.
    ///
    /// # Errors
    /// The connection or the handshake fails.
    pub async fn connect(&self, address: &Address) -> Result<Stream, LinkError> {
        let buffered = |stream| BufReader::with_capacity(read_ahead::BUFFER_BYTES, stream);
        Ok(match self.connect_over(address, buffered).await? {
            Transport::Plain(stream) => Stream::Plain(stream),
            Transport::Tls(stream) => Stream::Tls(stream),
        })
    }

    /// As [`Self::connect`], with TLS over what `wrap` makes of the socket.
    pub(crate) async fn connect_over<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        address: &Address,
        wrap: fn(TcpStream) -> S,
    ) -> Result<Transport<S>, LinkError> {
        let stream = connect(self.resolve(address).await?, self.source_port).await?;
        let Some(tls) = &self.tls else { return Ok(Transport::Plain(stream)) };
        match handshake(tls, address, wrap(stream)).await {
            Err(LinkError::NoTls) if self.falls_back => {
                Ok(Transport::Plain(connect(self.resolve(address).await?, self.source_port).await?))
            }
            outcome => outcome.map(|stream| Transport::Tls(Box::new(stream))),
        }
    }

    async fn resolve(&self, Address { host, port }: &Address) -> io::Result<Vec<SocketAddr>> {
        let denied = |reason| io::Error::new(io::ErrorKind::PermissionDenied, reason);
        self.policy.iter().try_for_each(|policy| policy.check_host(host)).map_err(denied)?;
        let resolved: Vec<SocketAddr> = lookup_host((host.as_str(), *port)).await?.collect();
        if let Some(policy) = &self.policy {
            resolved.iter().try_for_each(|found| policy.check_address(host, found.ip())).map_err(denied)?;
        }
        Ok(resolved)
    }
}

impl From<io::Error> for LinkError {
    fn from(error: io::Error) -> Self {
        tls::error_in(&error).map(tls::explain).map_or(Self::Network(error), Self::Tls)
    }
}

async fn handshake<S: AsyncRead + AsyncWrite + Unpin>(
    tls: &Current<ClientConfig>,
    address: &Address,
    stream: S,
) -> Result<tokio_rustls::client::TlsStream<S>, LinkError> {
    let name = ServerName::try_from(address.host.clone());
    let name = name.map_err(|_| LinkError::Tls(format!("{:?} is not a valid TLS server name", address.host)))?;
    let connector = TlsConnector::from(tls.read());
    let outcome = connector.connect_with(name, stream, |tls| tls.set_buffer_limit(Some(UNSENT_BYTES_MAX))).await;
    outcome.map_err(|error| match error.kind() {
        io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset => LinkError::NoTls,
        _ => error.into(),
    })
}

/// Tries all addresses of a host: `localhost` may be an IPv6 address where the broker listens on IPv4 only.
async fn connect(resolved: Vec<SocketAddr>, source: Option<SourcePort>) -> io::Result<TcpStream> {
    let mut last = io::Error::new(io::ErrorKind::NotFound, "the host has no address");
    for candidate in resolved {
        match timeout(ADDRESS_TIMEOUT, source_port::connect(candidate, source)).await {
            Ok(Ok(stream)) => return stream.set_nodelay(true).map(|()| stream),
            Ok(Err(error)) => last = error,
            Err(_) => {
                last =
                    io::Error::new(io::ErrorKind::TimedOut, format!("connection timed out after {ADDRESS_TIMEOUT:?}"))
            }
        }
    }
    Err(last)
}
