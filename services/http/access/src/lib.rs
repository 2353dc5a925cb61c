//! Who can reach Connect and SQL: their listeners, their certificate, and callers who authenticate with Kafka
//! credentials.
//!
//! Invariant: a secured cluster never gets a listener without authentication.

mod attempts;
mod bootstrap;
mod callers;
mod listener;
mod reporter;
mod verdicts;

use std::rc::Rc;

pub use highwater_audit::Interface;
use highwater_client::{Session, SessionError};
use highwater_client_machine::{Target, admin};
use highwater_keys::{Properties, with_prefix};
use highwater_program::failure::{Failure, invalid};
use slog::Logger;

pub use self::bootstrap::BootstrapOrder;
pub use self::callers::{Caller, Callers, OpenError};
pub use self::listener::{Certificate, Listener};
pub use self::reporter::Reporter;
pub use self::verdicts::VerdictCache;

/// The key that lets anybody on the network use a listener.
pub const UNAUTHENTICATED: &str = "unsafe.allow.unauthenticated.rest";
/// The bit of `Read` in a topic's authorized operations (KIP-430).
pub const READ: i32 = 1 << 3;
/// The bit of `Write`.
pub const WRITE: i32 = 1 << 4;
/// The bit of `Delete`.
pub const DELETE: i32 = 1 << 6;

/// The bound listeners of a service.
pub struct Listeners {
    /// For each URL, a listener on each of its addresses.
    pub bound: Vec<Vec<Listener>>,
    /// Set if a listener has TLS.
    pub certificate: Option<Rc<Certificate>>,
    /// Set if callers need Kafka credentials.
    pub callers: Option<Rc<Callers>>,
    /// The service's audit log.
    pub audit: Reporter,
}

impl Listeners {
    /// Binds `urls`. `client_keys` are those among `keys` that the service's own clients have, and `allows_anybody` is
    /// the value of [`UNAUTHENTICATED`]. It must be called on a `LocalSet`.
    ///
    /// # Errors
    /// A key is invalid, an address is in use, or a listener would be open to callers that it must not be open to.
    pub fn bind(
        interface: Interface,
        urls: &[&str],
        keys: &Properties,
        client_keys: Properties,
        allows_anybody: bool,
        log: &Logger,
    ) -> Result<Self, Failure> {
        let bound = urls.iter().map(|url| Listener::bind(url)).collect::<Result<Vec<_>, _>>()?;
        Self::secure(interface, bound, keys, client_keys, allows_anybody, log)
    }

    /// Like [`bind`](Self::bind), for listeners that are bound already.
    ///
    /// # Errors
    /// As for [`bind`](Self::bind).
    pub fn secure(
        interface: Interface,
        bound: Vec<Vec<Listener>>,
        keys: &Properties,
        client_keys: Properties,
        allows_anybody: bool,
        log: &Logger,
    ) -> Result<Self, Failure> {
        let has_https = bound.iter().flatten().any(|listener| listener.is_https);
        let certificate = has_https.then(|| Certificate::new(keys, log)).transpose();
        let certificate = certificate.map_err(|why| invalid(format!("the HTTPS listener: {why}")))?.map(Rc::new);

        let audit = Reporter::start(is_secured(keys).then(|| client_keys.clone().into_iter().collect()), log);
        let callers = Callers::new(keys, client_keys, interface, &audit).map_err(invalid)?.map(Rc::new);

        for listener in bound.iter().flatten() {
            let has_client_certificates =
                listener.is_https && certificate.as_ref().is_some_and(|certificate| certificate.authenticates());
            if let Some(why) = exposure(listener, keys, callers.as_deref(), has_client_certificates, allows_anybody) {
                return Err(invalid(format!("the listener {} {why}", listener.url())));
            }
        }
        Ok(Self { bound, certificate, callers, audit })
    }
}

/// Whether the brokers' own authorizer allows a session an operation, such as [`READ`], on all of some topics. It
/// changes nothing.
///
/// # Errors
/// The brokers do not respond.
pub async fn may_use(session: &mut Session, names: Vec<String>, operation: i32) -> Result<bool, SessionError> {
    let count = names.len();
    let mut request = admin::topics::describe(names);
    request.include_topic_authorized_operations = true;

    let topics = session.call(Target::Any, request).await?.topics;
    Ok(topics.len() == count && topics.iter().all(|topic| topic.topic_authorized_operations & operation != 0))
}

/// Why a listener must not be served, if that is so.
fn exposure(
    listener: &Listener,
    keys: &Properties,
    callers: Option<&Callers>,
    has_client_certificates: bool,
    allows_anybody: bool,
) -> Option<String> {
    let is_private = listener.is_https || listener.is_loopback();

    match callers {
        Some(callers) if callers.has_tls() && !is_private => {
            Some("would expose passwords that the brokers take only over TLS; use https".to_owned())
        }
        Some(_) => None,
        None if has_client_certificates => None,
        None if is_secured(keys) => Some(
            "has no authentication, but the cluster is secured. Name a SASL listener of the brokers in \
             rest.authentication.*, use https with listeners.https.ssl.client.auth=required, or leave listeners empty"
                .to_owned(),
        ),
        None if listener.is_loopback() || allows_anybody => None,
        None => Some(format!("has no authentication; on a trusted network, set {UNAUTHENTICATED}=true")),
    }
}

fn is_secured(keys: &Properties) -> bool {
    keys.iter()
        .any(|(key, value)| key.ends_with("security.protocol") && !value.trim().eq_ignore_ascii_case("PLAINTEXT"))
}
