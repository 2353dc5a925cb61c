//! PostgreSQL's protocol, version 3.0. Each connection has a thread, and a session. The name of its database
//! chooses the dialect: `native` serves PostgreSQL's, and `connection` ksqlDB's.
//!
//! The password is that of a Kafka user. It is checked again for each statement, as it is for each HTTP request.
//!
//! Source: the chapter "Frontend/Backend Protocol" of PostgreSQL's manual.
//! Deliberately absent: COPY, and transactions in ksqlDB's dialect. There `BEGIN` and `COMMIT` are accepted, but each
//! statement takes effect at once, and `ROLLBACK` fails after a change.

mod builtin;
mod connection;
mod messages;
mod native;
mod rows;
mod starting;
mod values;
mod wire;

use std::collections::BTreeMap;
use std::net::{IpAddr, TcpStream};
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock, mpsc};
use std::time::Duration;

use highwater_http_access::Listener;
use highwater_http_server::{Authorization, Rejection};
use highwater_sql_postgres::DATABASE;
use highwater_streams::internal::STACK_BYTES;
use pgwire::messages::startup::{Authentication, BackendKeyData, NegotiateProtocolVersion, ParameterStatus, SecretKey};
use pgwire::messages::{
    PgWireBackendMessage as Backend, PgWireFrontendMessage as Frontend, SslNegotiationMetaMessage as Negotiation,
};
use slog::info;

use self::connection::Connection;
use self::starting::{Slot, Starting};
use self::wire::{Wire, sqlstate};
use crate::brokers::Identity;
use crate::cluster::lock;
use crate::server::{Admission, Pool, Server};

const ACCEPT_RETRY: Duration = Duration::from_millis(100);
/// The major version is in the upper 16 bits.
const PROTOCOL_3_0: i32 = 3 << 16;

/// The parameters of a connection's first message.
type Startup = BTreeMap<String, String>;
type Verdict = Result<Identity, LoginError>;

/// Why a connection's credentials are not accepted.
#[derive(Debug, thiserror::Error)]
enum LoginError {
    #[error("{}", .0.message())]
    Rejected(Rejection),
    #[error("the authentication has expired")]
    Expired,
    #[error("the server is stopping")]
    Stopping,
}

impl LoginError {
    /// Clients give up at a wrong password, but try again or elsewhere after the other codes.
    fn sqlstate(&self) -> &'static str {
        match self {
            Self::Rejected(Rejection::Unauthenticated(_)) | Self::Expired => sqlstate::INVALID_PASSWORD,
            Self::Rejected(Rejection::Throttled(_)) => sqlstate::TOO_MANY_CONNECTIONS,
            Self::Rejected(Rejection::Unavailable(_)) | Self::Stopping => sqlstate::CANNOT_CONNECT_NOW,
        }
    }
}

/// The state that the listener shares with every connection's thread.
#[derive(Clone)]
struct Shared {
    server: Arc<Server>,
    /// Sends credentials to the main thread, which authenticates them. `None` if callers need no credentials.
    checks: Option<tokio::sync::mpsc::UnboundedSender<(Authorization, IpAddr, mpsc::Sender<Verdict>)>>,
    /// The flag that cancels each connection's running statement, by the key in a `CancelRequest`.
    cancellations: Arc<Mutex<BTreeMap<BackendKey, Arc<AtomicBool>>>>,
}

/// A process id and a secret.
type BackendKey = (i32, i32);

/// What a connection has authenticated with.
struct Login {
    shared: Shared,
    authorization: Authorization,
    peer: IpAddr,
    /// Why the credentials are no longer valid, once a check has said so.
    revocation: OnceLock<String>,
}

pub(crate) async fn serve(listener: Listener, server: Arc<Server>, admission: Rc<Admission>) {
    info!(server.log, "PostgreSQL's protocol on {}", listener.address);
    let socket =
        listener.socket.set_nonblocking(true).and_then(|()| tokio::net::TcpListener::from_std(listener.socket));
    let Ok(socket) = socket.map_err(|error| slog::error!(server.log, "cannot serve PostgreSQL's protocol: {}", error))
    else {
        return;
    };

    let (checks, mut requests) = tokio::sync::mpsc::unbounded_channel();
    let mut starting = Starting::default();
    let shared =
        Shared { server, checks: admission.listeners.callers.as_ref().map(|_| checks), cancellations: Arc::default() };
    loop {
        tokio::select! {
            Some((authorization, peer, reply)) = requests.recv() => {
                let admission = Rc::clone(&admission);
                tokio::task::spawn_local(async move { reply.send(check(&admission, authorization, peer).await) });
            }
            accepted = socket.accept() => {
                let Ok(stream) = accepted.and_then(|(stream, _)| stream.into_std()) else {
                    tokio::time::sleep(ACCEPT_RETRY).await;
                    continue;
                };
                let slot = starting.admit(&stream);
                let shared = shared.clone();
                let tls = admission.listeners.certificate.as_ref().map(|certificate| certificate.current());

                // Without a slot or a thread, the stream is dropped, which closes the connection.
                if let Ok(slot) = slot {
                    let thread = std::thread::Builder::new().name("postgres".to_owned()).stack_size(STACK_BYTES);
                    _ = thread.spawn(move || shared.run(stream, tls, slot));
                }
            }
        }
    }
}

async fn check(admission: &Admission, authorization: Authorization, peer: IpAddr) -> Verdict {
    let principal = admission.authenticate(authorization, peer).await.map_err(LoginError::Rejected)?;
    admission.identity(&principal, peer, &[peer]).ok_or(LoginError::Expired)
}

/// Tells a client that it has authenticated, with the server's settings and the key that cancels its statements.
fn send_greeting(wire: &mut Wire, settings: &[(&str, &str)], (process_id, secret): BackendKey) -> std::io::Result<()> {
    wire.send(Backend::Authentication(Authentication::Ok))?;
    for &(name, value) in settings {
        wire.send(Backend::ParameterStatus(ParameterStatus::new(name.to_owned(), value.to_owned())))?;
    }
    wire.send(Backend::BackendKeyData(BackendKeyData::new(process_id, SecretKey::I32(secret))))
}

impl Shared {
    /// Serves a connection until it ends. `starting` is its slot among those that have not authenticated yet.
    fn run(self, socket: TcpStream, tls: Option<Arc<rustls::ServerConfig>>, starting: Slot) -> std::io::Result<()> {
        let peer = socket.peer_addr()?.ip().to_canonical();
        let mut wire = Wire::new(socket)?;
        let Some(startup) = self.start(&mut wire, tls)? else { return Ok(()) };

        let mut authorization = Authorization::None;
        if self.checks.is_some() {
            wire.send(Backend::Authentication(Authentication::CleartextPassword))?;
            let Frontend::PasswordMessageFamily(password) = wire.receive()? else {
                return wire.end(sqlstate::PROTOCOL_VIOLATION, "expected a password");
            };
            let password = password.into_password().map_err(std::io::Error::other)?.password;
            let user = startup.get("user").cloned().unwrap_or_default();
            authorization = Authorization::Basic { user, password: password.as_str().into() };
        }
        let server = Arc::clone(&self.server);
        let login = Login { shared: self.clone(), authorization, peer, revocation: OnceLock::new() };
        let identity = match login.check() {
            Ok(identity) => identity,
            Err(error) => return wire.end(error.sqlstate(), &error.to_string()),
        };

        let Some(_share) = server.admit(&identity, Pool::Statements) else {
            server.audit.record(crate::audit::of_throttling(&identity, "statements"));
            return wire.end(sqlstate::TOO_MANY_CONNECTIONS, "too many connections and statements");
        };
        if !server.is_ready() {
            return wire.end(sqlstate::CANNOT_CONNECT_NOW, "the server has not read the command topic yet");
        }
        drop(starting);

        // This replaces the deadline for the startup with the idle timeout.
        wire.authenticated()?;
        self.serve_session(wire, login, identity, startup)
    }

    fn serve_session(&self, mut wire: Wire, login: Login, identity: Identity, startup: Startup) -> std::io::Result<()> {
        // The process id has 31 bits, so that it is not negative.
        let random = self.server.context.services.environment.random();
        let key = ((random >> 33) as i32, random as i32);

        // A session in PostgreSQL's dialect reports its own settings.
        let is_native = startup.get("database").is_some_and(|name| name == DATABASE);
        send_greeting(&mut wire, if is_native { &[] } else { &builtin::SETTINGS }, key)?;

        let is_cancelled = Arc::<AtomicBool>::default();
        lock(&self.cancellations).insert(key, Arc::clone(&is_cancelled));
        let brokers = self.server.platform(identity);
        let outcome = if is_native {
            native::serve(wire, login, brokers, is_cancelled, key.0, startup)
        } else {
            messages::serve(Connection::new(wire, login, brokers, is_cancelled))
        };
        lock(&self.cancellations).remove(&key);
        outcome
    }

    fn cancel(&self, key: BackendKey) {
        let is_cancelled = lock(&self.cancellations).get(&key).cloned();
        if let Some(is_cancelled) = is_cancelled {
            is_cancelled.store(true, Ordering::Relaxed);
        }
    }

    /// Negotiates TLS and the protocol's version. Returns `None` if the connection has ended.
    fn start(&self, wire: &mut Wire, tls: Option<Arc<rustls::ServerConfig>>) -> std::io::Result<Option<Startup>> {
        loop {
            match wire.receive()? {
                Frontend::SslNegotiation(Negotiation::PostgresSsl(_)) => wire.negotiate(tls.clone())?,
                Frontend::SslNegotiation(Negotiation::PostgresGss(_)) => wire.negotiate(None)?,
                Frontend::SslNegotiation(Negotiation::None) => {}
                Frontend::CancelRequest(request) => {
                    if let Some(secret) = request.secret_key.as_i32() {
                        self.cancel((request.pid, secret));
                    }
                    return Ok(None);
                }
                Frontend::Startup(_) if tls.is_some() && !wire.has_tls() => {
                    return wire.end(sqlstate::INVALID_AUTHORIZATION, "this server needs TLS").map(|()| None);
                }
                Frontend::Startup(startup) => {
                    if startup.protocol_number_minor > 0 {
                        let offer = NegotiateProtocolVersion::new(PROTOCOL_3_0, Vec::new());
                        wire.send(Backend::NegotiateProtocolVersion(offer))?;
                    }
                    return Ok(Some(startup.parameters));
                }
                _ => return Ok(None),
            }
        }
    }
}

impl Login {
    /// Blocks until the main thread has checked the credentials. If callers need none, they act as the service itself.
    fn check(&self) -> Verdict {
        let Some(checks) = &self.shared.checks else {
            return Ok(self.shared.server.context.own.lent_to(self.peer));
        };

        let (reply, verdict) = mpsc::channel();
        _ = checks.send((self.authorization.clone(), self.peer, reply));
        let verdict = verdict.recv().unwrap_or(Err(LoginError::Stopping));
        if let Err(LoginError::Rejected(Rejection::Unauthenticated(reason))) = &verdict {
            self.revocation.get_or_init(|| reason.clone());
        }
        verdict
    }
}
