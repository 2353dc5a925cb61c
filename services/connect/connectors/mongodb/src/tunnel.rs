//! Carries the driver's connections to one server.
//!
//! The driver has no hook for opening connections, and its proxy setting does not apply to a member whose name ends in
//! `.sock`. So it gets only the address of a tunnel, which applies `Access` and the worker's TLS to each connection.
//!
//! A tunnel listens on an abstract Unix socket and serves only its own process, since it may present a certificate.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use highwater_connect_api::{Access, Error, Result};
use highwater_connect_net::{Stream, Tls, connect};
use mongodb::bson::Uuid;
use mongodb::options::ServerAddress;
use tokio::io::copy_bidirectional_with_sizes;
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};

const DEFAULT_PORT: u16 = 27017;
const BUFFER_BYTES: usize = 64 * 1024;

/// A listener and its connections, which end when it is dropped.
pub(crate) struct Tunnel {
    /// The socket's name, which starts with NUL.
    pub name: String,
    route: Arc<Route>,
    listener: JoinHandle<()>,
}

/// The TCP address of a server.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Member {
    pub host: String,
    pub port: u16,
}

struct Route {
    member: Member,
    access: Arc<Access>,
    tls: Option<Tls>,
    failure: watch::Sender<Option<Error>>,
    has_new_connection: AtomicBool,
}

impl Tunnel {
    pub(crate) fn open(member: Member, access: Arc<Access>, tls: Option<Tls>) -> Result<Self> {
        let name = format!("\0highwater-mongodb-{}", Uuid::new());
        let socket = UnixListener::bind(&name).map_err(local_error)?;
        let failure = watch::Sender::new(None);
        let route = Arc::new(Route { member, access, tls, failure, has_new_connection: AtomicBool::new(false) });
        let listener = tokio::spawn(Arc::clone(&route).serve(socket));
        Ok(Self { name, route, listener })
    }

    pub(crate) fn member(&self) -> &Member {
        &self.route.member
    }

    /// Whether a connection to the server has been opened since the last call.
    pub(crate) fn take_new_connection(&self) -> bool {
        self.route.has_new_connection.swap(false, Ordering::SeqCst)
    }

    /// Waits until a connection cannot be opened, and returns why. The driver sees only a closed socket.
    pub(crate) async fn next_failure(&self) -> Error {
        let mut failure = self.route.failure.subscribe();
        failure.changed().await.expect("the route has the sender");
        failure.borrow().clone().expect("only errors are sent")
    }
}

impl Drop for Tunnel {
    fn drop(&mut self) {
        self.listener.abort();
    }
}

impl Member {
    pub(crate) fn new(address: ServerAddress) -> Result<Self> {
        match address {
            ServerAddress::Tcp { host, port } => Ok(Self { host, port: port.unwrap_or(DEFAULT_PORT) }),
            _ => Err(Error::config("Unix sockets are not supported").with_remedy("Name servers by host and port.")),
        }
    }
}

impl fmt::Display for Member {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.host, self.port)
    }
}

impl Route {
    async fn serve(self: Arc<Self>, socket: UnixListener) {
        let mut connections = JoinSet::new();
        loop {
            let driver = match socket.accept().await {
                Ok((driver, _)) => driver,
                Err(error) => return self.report(local_error(error)),
            };
            if is_own_process(&driver) {
                connections.spawn(Arc::clone(&self).forward(driver));
            }

            // Frees the connections that have ended.
            while connections.try_join_next().is_some() {}
        }
    }

    async fn forward(self: Arc<Self>, mut driver: UnixStream) {
        match self.connect().await {
            Ok(mut server) => {
                self.has_new_connection.store(true, Ordering::SeqCst);
                // The driver reports a broken connection itself, if it was in use.
                _ = copy_bidirectional_with_sizes(&mut driver, &mut server, BUFFER_BYTES, BUFFER_BYTES).await
            }
            Err(error) => self.report(error),
        }
    }

    async fn connect(&self) -> Result<Box<dyn Stream>> {
        let stream = connect(&self.access, &self.member.host, self.member.port).await?;
        match &self.tls {
            Some(tls) => tls.handshake(&self.member.host, stream).await,
            None => Ok(Box::new(stream)),
        }
    }

    fn report(&self, error: Error) {
        self.failure.send_replace(Some(error));
    }
}

fn is_own_process(peer: &UnixStream) -> bool {
    let pid = peer.peer_cred().ok().and_then(|credentials| credentials.pid());
    pid.is_some_and(|pid| u32::try_from(pid) == Ok(std::process::id()))
}

fn local_error(error: std::io::Error) -> Error {
    Error::failed(format_args!("cannot open a local socket for MongoDB's driver: {error}"))
        .with_remedy("Check the worker's limit on open files, and that it may use Unix sockets.")
}
