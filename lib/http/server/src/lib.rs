//! The HTTP server of every Highwater program, on Tokio: HTTP/1.1 and HTTP/2, with or without TLS.
//!
//! It turns bytes into a [`Request`] with an authenticated caller and a complete body, and passes that to a
//! [`Service`]. It uses hyper directly: routes are values in `highwater-http`, so a framework would add nothing.
//! A service may instead take a request as a [`Stream`], which has no limit on size or duration.
//!
//! Invariants:
//! * Every request is authenticated, before its body is read, unless it is a GET of a public path without a body. A
//!   stream is authenticated again at intervals.
//! * A call to the service counts against the limits until it ends. It is cancelled only if the service allows that.
//! * A stream does not keep its connection from being evicted: it fails instead.
//! * Each user has a share of the connections and of the memory for bodies.
//! * Every wait for a client has a timeout, and every buffer a maximum: see [`Config`].
//!
//! A request head that is malformed (400) or too large (431) is rejected by hyper, with an empty body.

mod body;
mod browser;
mod config;
mod connection;
mod credentials;
mod deliveries;
mod exchange;
mod pipe;
mod slots;
mod socket;
mod stream;
#[cfg(test)]
mod tests;
mod users;

use std::convert::Infallible;
use std::io;
use std::net::IpAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

pub use highwater_fair_pool::Holder;
use highwater_http::{Caller, Request, Response, Stream};
use highwater_security::Principal;
use tokio::net::{TcpListener, TcpStream};

use self::body::BodyReader;
pub use self::config::{BrowserPolicy, Config};
pub use self::credentials::{Authorization, Credentials, Rejection};
use self::slots::Slots;
use self::users::UserSlots;

/// The wait after a failed accept, as for want of file descriptors.
const ACCEPT_RETRY: Duration = Duration::from_millis(100);

/// What a program serves. Its futures run on the server's thread, so they need not be `Send`. They must finish in
/// bounded time; [`stream`](Self::stream) must do so once its stream has failed.
pub trait Service: 'static {
    /// Whether a new connection is served. Otherwise it is closed at once.
    fn admits(&self, _connection: &TcpStream) -> bool {
        true
    }

    /// The TLS configuration for a new connection, or none for plaintext.
    fn tls(&self) -> Option<Arc<rustls::ServerConfig>> {
        None
    }

    /// Identifies the caller. It is called for every request, so that a deleted user or a revoked certificate loses
    /// access at once. The service caches what is expensive to check.
    fn authenticate(
        &self,
        credentials: Credentials,
        address: IpAddr,
    ) -> impl Future<Output = Result<Principal, Rejection>>;

    /// Whether anybody may send this GET, as a readiness probe must. The caller is then anonymous.
    fn is_public(&self, _request: &Request) -> bool {
        false
    }

    /// Whether anybody may send this POST, as one that obtains credentials. Its body must declare a small length.
    fn is_public_post(&self, _request: &Request) -> bool {
        false
    }

    /// Whose shares an authenticated caller uses.
    fn holder(&self, caller: &Caller) -> Holder {
        Holder::ordinary(caller.principal.clone())
    }

    /// Learns that a caller has exceeded a quota or its share of a pool: the server or the service responds with 429,
    /// or with 503 and `Retry-After`.
    fn note_throttled(&self, _caller: &Caller, _method: &str, _path: &str) {}

    /// Whether a request for this path keeps its `Authorization` header, for a server that it is passed on to.
    fn forwards_credentials(&self, _path: &str) -> bool {
        false
    }

    /// Responds to a request.
    fn respond(&self, request: Request) -> impl Future<Output = Response>;

    /// Whether the future of [`respond`](Self::respond) is dropped when the client has gone.
    fn is_cancellable(&self, _request: &Request) -> bool {
        false
    }

    /// Whether a request, whose body is not read yet, goes to [`stream`](Self::stream) instead.
    fn is_streamed(&self, _request: &Request) -> bool {
        false
    }

    /// Serves a request whose bodies are streamed. It may take as long as the client stays.
    fn stream(&self, _request: Request, _stream: Box<dyn Stream>) -> impl Future<Output = ()> {
        async { unreachable!("a service that streams requests implements this") }
    }

    /// The response for an error that the server has found, in the shape of the service's own errors.
    fn error(&self, status: u16, message: &str) -> Response;
}

/// Serves a listener for as long as the future is polled, which must be inside a [`tokio::task::LocalSet`].
///
/// # Errors
/// The listener cannot be registered with the runtime.
pub async fn serve(listener: std::net::TcpListener, config: Config, service: impl Service) -> io::Result<Infallible> {
    listener.set_nonblocking(true)?;
    let is_loopback = listener.local_addr()?.ip().to_canonical().is_loopback();
    let listener = TcpListener::from_std(listener)?;
    let mut slots = Slots::new(config.connections_max);
    let users = UserSlots::new(config.connections_max);
    let server = Rc::new(Server { users, bodies: BodyReader::new(&config), config, is_loopback, service });
    loop {
        let Ok((stream, peer)) = listener.accept().await else {
            tokio::time::sleep(ACCEPT_RETRY).await;
            continue;
        };
        if !server.service.admits(&stream) {
            continue;
        }
        let slot = slots.acquire().await;
        tokio::task::spawn_local(connection::serve(Rc::clone(&server), stream, peer.ip().to_canonical(), slot));
    }
}

/// What the connections of one listener share.
struct Server<S> {
    config: Config,
    is_loopback: bool,
    users: UserSlots,
    bodies: BodyReader,
    service: S,
}

/// An error that the server has found in a request.
#[derive(Clone, Debug)]
struct Failure {
    status: u16,
    message: String,
}

impl Failure {
    fn new(status: u16, message: impl Into<String>) -> Self {
        Self { status, message: message.into() }
    }
}
