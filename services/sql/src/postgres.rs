//! PostgreSQL's protocol, version 3.0. Each connection has a thread, and a session.
//!
//! The password is that of a Kafka user. It is checked again for each statement, like that of a request.
//!
//! Source: the chapter "Frontend/Backend Protocol" of PostgreSQL's manual.
//! Deliberately absent: transactions, which are only reported, and COPY.

mod builtin;
mod connection;
mod values;
mod wire;

use std::collections::BTreeMap;
use std::net::{IpAddr, TcpStream};
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, mpsc};
use std::time::Duration;

use highwater_http_access::Listener;
use highwater_http_server::{Authorization, Rejection};
use highwater_streams::internal::STACK_BYTES;
use pgwire::messages::startup::{Authentication, BackendKeyData, NegotiateProtocolVersion, ParameterStatus, SecretKey};
use pgwire::messages::{
    PgWireBackendMessage as Backend, PgWireFrontendMessage as Frontend, SslNegotiationMetaMessage as Negotiation,
};
use slog::info;
use tokio::sync::Semaphore;

use self::connection::Connection;
use self::wire::Wire;
use crate::brokers::Identity;
use crate::cluster::lock;
use crate::server::{Admission, Server};

/// The connections that have not authenticated yet.
const STARTING_MAX: usize = 64;
const ACCEPT_RETRY: Duration = Duration::from_millis(100);

type Verdict = Result<Identity, String>;

/// What a connection's thread has of the listener.
#[derive(Clone)]
struct Shared {
    server: Arc<Server>,
    /// To the main thread, if callers need credentials.
    checks: Option<tokio::sync::mpsc::UnboundedSender<(Authorization, IpAddr, mpsc::Sender<Verdict>)>>,
    /// By the key of a connection: what cancels its statement.
    cancellations: Arc<Mutex<BTreeMap<BackendKey, Arc<AtomicBool>>>>,
}

/// A process id and a secret.
type BackendKey = (i32, i32);

/// What a connection has authenticated with.
struct Login {
    shared: Shared,
    authorization: Authorization,
    peer: IpAddr,
}

pub(crate) async fn serve(listener: Listener, server: Arc<Server>, admission: Rc<Admission>) {
    info!(server.log, "PostgreSQL's protocol on {}", listener.address);
    let socket =
        listener.socket.set_nonblocking(true).and_then(|()| tokio::net::TcpListener::from_std(listener.socket));
    let Ok(socket) = socket.map_err(|error| slog::error!(server.log, "cannot serve PostgreSQL's protocol: {}", error))
    else {
        return;
    };
    let ((checks, mut requests), starting) =
        (tokio::sync::mpsc::unbounded_channel(), Arc::new(Semaphore::new(STARTING_MAX)));
    let shared =
        Shared { server, checks: admission.listeners.callers.as_ref().map(|_| checks), cancellations: Arc::default() };
    loop {
        tokio::select! {
            Some((authorization, peer, reply)) = requests.recv() => {
                let admission = Rc::clone(&admission);
                tokio::task::spawn_local(async move { reply.send(check(&admission, authorization, peer).await) });
            }
            accepted = socket.accept() => {
                let Ok((stream, permit)) = accepted.and_then(|(it, _)| it.into_std()).map(|it| (it, Arc::clone(&starting).try_acquire_owned())) else {
                    tokio::time::sleep(ACCEPT_RETRY).await;
                    continue;
                };
                let (shared, tls) = (shared.clone(), admission.listeners.certificate.as_ref().map(|it| it.current()));
                let thread = std::thread::Builder::new().name("postgres".to_owned()).stack_size(STACK_BYTES);
                _ = permit.map(|permit| thread.spawn(move || shared.run(stream, tls, permit)));
            }
        }
    }
}

async fn check(admission: &Admission, authorization: Authorization, peer: IpAddr) -> Verdict {
    let principal = admission.authenticate(authorization, peer).await.map_err(|rejection| match rejection {
        Rejection::Unauthenticated(why) | Rejection::Throttled(why) | Rejection::Unavailable(why) => why,
    })?;
    admission.identity(&principal).ok_or_else(|| "the authentication has expired".to_owned())
}

impl Shared {
    fn run(
        self,
        socket: TcpStream,
        tls: Option<Arc<rustls::ServerConfig>>,
        starting: impl Sized,
    ) -> std::io::Result<()> {
        let (peer, mut wire) = (socket.peer_addr()?.ip().to_canonical(), Wire::new(socket)?);
        let Some(user) = self.start(&mut wire, tls)? else { return Ok(()) };
        let mut authorization = Authorization::None;
        if self.checks.is_some() {
            wire.send(Backend::Authentication(Authentication::CleartextPassword))?;
            let Frontend::PasswordMessageFamily(password) = wire.receive()? else {
                return wire.end("08P01", "expected a password");
            };
            let password = password.into_password().map_err(std::io::Error::other)?.password;
            authorization = Authorization::Basic { user, password: password.as_str().into() };
        }
        let (server, login) = (Arc::clone(&self.server), Login { shared: self.clone(), authorization, peer });
        let identity = match login.check() {
            Ok(identity) => identity,
            Err(why) => return wire.end("28P01", &why),
        };
        let Ok(_permit) = server.permits.try_acquire() else {
            return wire.end("53300", "too many connections and statements");
        };
        if !server.is_ready() {
            return wire.end("57P03", "the server has not read the command topic yet");
        }
        drop(starting);
        let (random, is_cancelled) = (server.context.services.environment.random(), Arc::<AtomicBool>::default());
        let key = ((random >> 33) as i32, random as i32);
        wire.send(Backend::Authentication(Authentication::Ok))?;
        for (name, value) in builtin::SETTINGS {
            wire.send(Backend::ParameterStatus(ParameterStatus::new(name.to_owned(), value.to_owned())))?;
        }
        wire.send(Backend::BackendKeyData(BackendKeyData::new(key.0, SecretKey::I32(key.1))))?;
        lock(&self.cancellations).insert(key, Arc::clone(&is_cancelled));
        let outcome = wire
            .authenticated()
            .and_then(|()| Connection::new(wire, login, server.platform(identity), is_cancelled).run());
        lock(&self.cancellations).remove(&key);
        outcome
    }

    /// The user, unless the connection has ended.
    fn start(&self, wire: &mut Wire, tls: Option<Arc<rustls::ServerConfig>>) -> std::io::Result<Option<String>> {
        loop {
            match wire.receive()? {
                Frontend::SslNegotiation(Negotiation::PostgresSsl(_)) => wire.negotiate(tls.clone())?,
                Frontend::SslNegotiation(Negotiation::PostgresGss(_)) => wire.negotiate(None)?,
                Frontend::SslNegotiation(Negotiation::None) => {}
                Frontend::CancelRequest(request) => {
                    let key = request.secret_key.as_i32().map(|secret| (request.pid, secret));
                    key.and_then(|key| lock(&self.cancellations).get(&key).cloned())
                        .iter()
                        .for_each(|it| it.store(true, Ordering::Relaxed));
                    return Ok(None);
                }
                Frontend::Startup(_) if tls.is_some() && !wire.has_tls() => {
                    return wire.end("28000", "this server needs TLS").map(|()| None);
                }
                Frontend::Startup(mut startup) => {
                    if startup.protocol_number_minor > 0 {
                        wire.send(Backend::NegotiateProtocolVersion(NegotiateProtocolVersion::new(
                            3 << 16,
                            Vec::new(),
                        )))?;
                    }
                    return Ok(Some(startup.parameters.remove("user").unwrap_or_default()));
                }
                _ => return Ok(None),
            }
        }
    }
}

impl Login {
    fn check(&self) -> Verdict {
        let (Some(checks), (reply, verdict)) = (&self.shared.checks, mpsc::channel()) else {
            return Ok(self.shared.server.context.own.clone());
        };
        _ = checks.send((self.authorization.clone(), self.peer, reply));
        verdict.recv().unwrap_or_else(|_| Err("the server is stopping".to_owned()))
    }
}
