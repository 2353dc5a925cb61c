//! TCP connections.

use std::net::SocketAddr;
use std::time::Duration;

use highwater_connect_api::{Access, Error, Result};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;

/// How long resolving a name, connecting to one address, or a TLS handshake may take.
pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// A connection, with or without TLS.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

/// The addresses of a host, if `access` allows all of them. Connect to these, since the name may resolve otherwise later.
pub async fn resolve(access: &Access, host: &str, port: u16) -> Result<Vec<SocketAddr>> {
    let host = host.trim_matches(['[', ']']);
    access.check_host(host)?;

    let found = timeout(CONNECT_TIMEOUT, lookup_host((host, port))).await.unwrap_or_else(|late| Err(late.into()));
    let addresses: Vec<_> = found.map_err(|error| unreachable(host, port, &error))?.collect();
    for address in &addresses {
        access.check_address(host, address.ip())?;
    }
    Ok(addresses)
}

/// Connects to the first address of a host that accepts. A peer that vanishes is noticed within a minute.
pub async fn connect(access: &Access, host: &str, port: u16) -> Result<TcpStream> {
    let mut last_error = std::io::Error::other("the name has no address");
    for address in resolve(access, host, port).await? {
        let connected = timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await;
        match connected.unwrap_or_else(|late| Err(late.into())).and_then(configure) {
            Ok(stream) => return Ok(stream),
            Err(error) => last_error = error,
        }
    }
    Err(unreachable(host, port, &last_error))
}

fn configure(stream: TcpStream) -> std::io::Result<TcpStream> {
    use rustix::net::sockopt;
    stream.set_nodelay(true)?;
    sockopt::set_socket_keepalive(&stream, true)?;
    sockopt::set_tcp_keepidle(&stream, Duration::from_secs(20))?;
    sockopt::set_tcp_keepintvl(&stream, Duration::from_secs(10))?;
    sockopt::set_tcp_keepcnt(&stream, 3)?;
    Ok(stream)
}

fn unreachable(host: &str, port: u16, error: &std::io::Error) -> Error {
    Error::unavailable(format_args!("cannot connect to {host}:{port}: {error}"))
        .with_remedy("Check that the server runs and that the worker can reach this host and port.")
}
