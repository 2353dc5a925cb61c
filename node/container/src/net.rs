//! Addresses as the images' variables write them, and the TCP server of the roles that only relay.

use std::fmt;
use std::io;
use std::net::{self, Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs as _};
use std::sync::Arc;
use std::time::Duration;

use highwater_keys::list_items;
use highwater_program::failure::Failure;
use highwater_program::signals::Signals;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;

/// The longest wait for a connection to another container.
const CONNECT_WAIT_MAX: Duration = Duration::from_secs(2);
/// The connections that one listener serves at a time. Further ones wait to be accepted.
const CONNECTIONS_MAX: usize = 4096;
/// The pause between two attempts to reach a container that is still starting, or to accept a connection.
pub(crate) const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// `[SCHEME://]HOST[:PORT]`. A listener's name counts as its scheme.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Location {
    pub scheme: String,
    pub host: String,
    pub port: u16,
}

impl Location {
    /// Parses a list with commas. A malformed port stays part of the host, which then does not resolve.
    pub fn list(text: &str, default_port: u16) -> Vec<Self> {
        let parse = |item: &str| {
            let (scheme, address) = item.split_once("://").unwrap_or(("", item));
            let address = address.trim_end_matches('/');
            let with_port = address.rsplit_once(':').and_then(|(host, port)| Some((host, port.parse().ok()?)));
            let (host, port) = with_port.unwrap_or((address, default_port));
            Self { scheme: scheme.to_ascii_uppercase(), ..Self::new(host.trim_matches(['[', ']']), port) }
        };
        list_items(text).map(parse).collect()
    }

    /// The addresses as a list with commas, without their schemes.
    pub fn join(locations: &[Self]) -> String {
        locations.iter().map(Self::to_string).collect::<Vec<_>>().join(",")
    }

    pub fn new(host: &str, port: u16) -> Self {
        Self { scheme: String::new(), host: host.to_owned(), port }
    }

    /// The address at which the container reaches this listener of its own.
    pub fn reached_locally(self) -> Self {
        if self.is_wildcard() { Self { host: Ipv4Addr::LOCALHOST.to_string(), ..self } } else { self }
    }

    pub fn is_wildcard(&self) -> bool {
        matches!(self.host.as_str(), "" | "0.0.0.0" | "::")
    }

    /// Connects. The error is `NotFound` if the name does not resolve.
    pub fn connect(&self) -> io::Result<net::TcpStream> {
        let mut failure = io::Error::new(io::ErrorKind::NotFound, format!("{} does not resolve", self.host));
        for address in (self.host.as_str(), self.port).to_socket_addrs().into_iter().flatten() {
            match net::TcpStream::connect_timeout(&address, CONNECT_WAIT_MAX) {
                Ok(stream) => return Ok(stream),
                Err(error) => failure = error,
            }
        }
        Err(failure)
    }

    /// Serves connections in the background. Like Java, it takes any wildcard for both address families.
    pub async fn serve<F>(&self, handle: impl Fn(TcpStream) -> F + 'static) -> Result<(), Failure>
    where
        F: Future<Output = io::Result<()>> + 'static,
    {
        let bound = if self.is_wildcard() {
            let any: [SocketAddr; 2] =
                [(Ipv6Addr::UNSPECIFIED, self.port).into(), (Ipv4Addr::UNSPECIFIED, self.port).into()];
            TcpListener::bind(&any[..]).await
        } else {
            TcpListener::bind((self.host.as_str(), self.port)).await
        };
        let listener = bound.map_err(|error| Failure::failed(format_args!("cannot listen on {self}: {error}")))?;

        let slots = Arc::new(Semaphore::new(CONNECTIONS_MAX));
        tokio::task::spawn_local(async move {
            while let Ok(slot) = Arc::clone(&slots).acquire_owned().await {
                let Ok((stream, _)) = listener.accept().await else {
                    tokio::time::sleep(RETRY_PAUSE).await;
                    continue;
                };
                let served = handle(stream);
                tokio::task::spawn_local(async move {
                    // An error concerns one client, whose connection closes.
                    _ = served.await;
                    drop(slot);
                });
            }
        });
        Ok(())
    }
}

impl fmt::Display for Location {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { host, port, .. } = self;
        if host.contains(':') { write!(formatter, "[{host}]:{port}") } else { write!(formatter, "{host}:{port}") }
    }
}

/// Runs `start`, and then the listeners that it has opened, until SIGTERM or SIGINT.
pub(crate) fn run_server(start: impl Future<Output = Result<(), Failure>>) -> Result<(), Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(Failure::failed)?;
    let outcome = tokio::task::LocalSet::new().block_on(&runtime, async {
        let mut signals = Signals::listen().map_err(Failure::failed)?;
        tokio::select! {
            Err(failure) = start => Err(failure),
            () = signals.next() => Ok(()),
        }
    });

    // A thread may still be waiting for the brokers.
    runtime.shutdown_background();
    outcome
}

/// Connects to a server whose traffic is relayed.
pub(crate) async fn connect_upstream(server: &Location) -> io::Result<TcpStream> {
    let connecting = TcpStream::connect((server.host.as_str(), server.port));
    let stream = tokio::time::timeout(CONNECT_WAIT_MAX, connecting).await??;
    stream.set_nodelay(true)?;
    Ok(stream)
}

/// Copies both ways until the server closes its connection, so that the server's timeouts also free the client's slot.
pub(crate) async fn relay(mut client: TcpStream, server: TcpStream) -> io::Result<()> {
    client.set_nodelay(true)?;
    let (mut from_client, mut to_client) = client.split();
    let (mut from_server, mut to_server) = server.into_split();

    let requests = async {
        _ = tokio::io::copy(&mut from_client, &mut to_server).await;
        drop(to_server);
        std::future::pending().await
    };
    tokio::select! {
        never = requests => never,
        copied = tokio::io::copy(&mut from_server, &mut to_client) => copied.map(drop),
    }
}
