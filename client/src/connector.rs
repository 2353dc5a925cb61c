//! How a connection to a broker is made: TCP, and TLS over it where that is asked for.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use highwater_core::client::Address;
use highwater_core::config::TlsConfig;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::io::BufReader;
use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use crate::tls::{self, Current, TlsError};

/// How long one of several addresses of a host may take to answer.
const ADDRESS_TIMEOUT: Duration = Duration::from_secs(5);

/// Encrypted bytes that are read at once. rustls itself would ask the kernel for 4 KiB at a time.
const READ_BYTES: usize = 128 * 1024;

/// Encrypted bytes that may wait to be written.
const UNSENT_BYTES_MAX: usize = 256 * 1024;

/// A connection with TLS.
pub type TlsStream = tokio_rustls::client::TlsStream<BufReader<TcpStream>>;

/// Makes connections. The default makes them without TLS.
#[derive(Clone, Debug, Default)]
pub struct Connector {
    tls: Option<Current<ClientConfig>>,
    falls_back: bool,
}

/// A connection that is open.
#[derive(Debug)]
pub enum Stream {
    /// Without TLS.
    Plain(TcpStream),
    /// With it, after the handshake.
    Tls(Box<TlsStream>),
}

/// Why there is no connection, or none any more.
#[derive(Debug, thiserror::Error)]
pub enum LinkError {
    /// The network failed, or nobody listens.
    #[error(transparent)]
    Network(io::Error),
    /// The other end answers, and one of the two does not accept the other's certificate or version.
    #[error("TLS fails: {0}")]
    Tls(String),
    /// The other end has answered a handshake as a listener without TLS does.
    #[error("the peer closed the connection during the TLS handshake: is its listener one without TLS?")]
    NoTls,
    /// The other end has answered a request with an alert of TLS.
    #[error("it speaks TLS: set security.protocol to SSL or SASL_SSL")]
    OnlyTls,
}

impl Connector {
    /// Connects with TLS, as `config` says. Its files are read now.
    ///
    /// # Errors
    /// A store is of no use, or no cipher suite is left.
    pub fn tls(config: &TlsConfig) -> Result<Self, TlsError> {
        Ok(Self::with(Current::new(tls::client_config(config)?)))
    }

    /// Connects with TLS, each time by the newest value of `tls`.
    pub fn with(tls: Current<ClientConfig>) -> Self {
        Self { tls: Some(tls), falls_back: false }
    }

    /// The same, but connects again without TLS to whoever does not speak it. Whoever can cut a connection can read the next one.
    pub fn or_unencrypted(self) -> Self {
        Self { falls_back: true, ..self }
    }

    /// Connects. A handshake takes as long as the other end wants: the caller sets the limit.
    ///
    /// # Errors
    /// Nobody answers, or the handshake fails.
    pub async fn connect(&self, address: &Address) -> Result<Stream, LinkError> {
        let stream = connect(address).await?;
        let Some(tls) = &self.tls else { return Ok(Stream::Plain(stream)) };
        match shake_hands(tls, address, stream).await {
            Err(LinkError::NoTls) if self.falls_back => Ok(Stream::Plain(connect(address).await?)),
            shaken => shaken.map(|stream| Stream::Tls(Box::new(stream))),
        }
    }
}

impl From<io::Error> for LinkError {
    fn from(error: io::Error) -> Self {
        tls::error_in(&error).map(tls::explain).map_or(Self::Network(error), Self::Tls)
    }
}

async fn shake_hands(
    tls: &Current<ClientConfig>,
    address: &Address,
    stream: TcpStream,
) -> Result<TlsStream, LinkError> {
    let name = ServerName::try_from(address.host.clone());
    let name = name.map_err(|_| LinkError::Tls(format!("{:?} is not a valid TLS server name", address.host)))?;
    let stream = BufReader::with_capacity(READ_BYTES, stream);
    let connector = TlsConnector::from(tls.read());
    let shaken = connector.connect_with(name, stream, |tls| tls.set_buffer_limit(Some(UNSENT_BYTES_MAX))).await;
    shaken.map_err(|error| match error.kind() {
        io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset => LinkError::NoTls,
        _ => error.into(),
    })
}

/// Tries all addresses of a host: `localhost` may be an IPv6 address where the broker listens on IPv4 only.
async fn connect(address: &Address) -> io::Result<TcpStream> {
    let resolved: Vec<SocketAddr> = lookup_host((address.host.as_str(), address.port)).await?.collect();
    let mut last = io::Error::new(io::ErrorKind::NotFound, "the host has no address");
    for candidate in resolved {
        match timeout(ADDRESS_TIMEOUT, TcpStream::connect(candidate)).await {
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
