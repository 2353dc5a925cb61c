//! Binds the HTTP listeners.
//!
//! The default address is that of Confluent's registry. A broker that is upgraded on such a registry's machine must not
//! take the port while that restarts, so the default applies only to a data directory that has a marker file, which a
//! broker writes into a new one.
//!
//! The default is loopback. Services on other machines need the registry of a secured cluster, so a directory that is
//! created for one also gets the interfaces of its Kafka listener. The marker records that, so an upgrade opens no port.
//!
//! In the image, the ports for relays open once a relay asks for them. An upgrade closes no port either, so the marker
//! records that too.

use std::fs::{self, File};
use std::io;
use std::net::{SocketAddr, TcpListener};
use std::path::Path;

use highwater_client_machine::Address;
use highwater_container::Front;
use highwater_core::config::{BrokerConfig, HttpListener};
use highwater_platform::{https_url, is_loopback};
use slog::{Logger, info, warn};
use tokio::sync::Notify;

use crate::data_dir::DataDir;
use crate::listeners::{self, BindError};

/// The marker file.
const FILE: &str = "http-by-default";
/// Its contents in a directory that was created with `--secure` or `--join`.
const SECURED: &str = "secured\n";
/// Its contents in a directory that the image has created.
const RELAYS_ON_REQUEST: &str = "relays on request\n";

/// Wakes the HTTP thread when a relay has asked any shard for its ports.
pub static RELAY_REQUESTS: Notify = Notify::const_new();

/// An address on which HTTP is served.
#[derive(Debug)]
pub struct HttpSocket {
    pub(super) listener: TcpListener,
    pub(super) has_tls: bool,
    pub(super) url: String,
    /// Set if it serves only the containers that relay this API.
    pub(super) front: Option<Front>,
    address: SocketAddr,
}

impl HttpSocket {
    fn new((listener, address): (TcpListener, SocketAddr), has_tls: bool) -> Self {
        let scheme = if has_tls { "https" } else { "http" };
        Self { listener, has_tls, url: format!("{scheme}://{address}"), front: None, address }
    }

    /// The socket for IPv6 beside one at `0.0.0.0`.
    fn companion(&self) -> Option<Self> {
        let wildcard = Some(self.address).filter(|address| address.ip().is_unspecified())?;
        Some(Self { front: self.front, ..Self::new(listeners::companion(wildcard)?, self.has_tls) })
    }

    /// Its URL, with the [`advertised`] host in place of a wildcard, which no certificate has.
    pub(super) fn url_for_browsers(&self, advertised: Option<&Address>) -> String {
        match advertised.filter(|_| self.has_tls && self.address.ip().is_unspecified()) {
            Some(advertised) => https_url(&advertised.host, self.address.port()),
            None => self.url.clone(),
        }
    }
}

/// An address in `http.listeners` cannot be bound.
#[derive(Debug, thiserror::Error)]
#[error("{} (http.listeners)", describe(.0))]
pub struct HttpBindError(BindError);

/// Binds `http.listeners`, or the default if that applies and is free. `is_secure` says that the flags secure clients.
///
/// # Errors
/// An explicitly configured address cannot be bound.
pub fn bind(
    config: &BrokerConfig,
    directory: &DataDir,
    is_secure: bool,
    log: &Logger,
) -> Result<Vec<HttpSocket>, HttpBindError> {
    let marker = directory.path().join(FILE);
    if directory.owner().is_none() {
        // Whatever keeps it from being written also keeps the broker from starting, with a better message.
        _ = write_marker(&marker, marker_text(config, is_secure));
    }
    let marked = fs::read_to_string(marker);
    let listeners = match &marked {
        Ok(text) if config.http.is_default && text == SECURED => secured_defaults(config),
        Err(_) if config.http.is_default => Vec::new(),
        Ok(_) | Err(_) => config.http.listeners.clone(),
    };

    let mut sockets = Vec::new();
    for listener in &listeners {
        match bind_one(listener) {
            Ok(bound) => sockets.extend(bound),
            Err(error) if config.http.is_default => {
                let reason = describe(&error);
                warn!(log, "the schema registry is not served: {}; set http.listeners to another address", reason);
            }
            Err(error) => return Err(HttpBindError(error)),
        }
    }

    // Last, so that a companion address cannot take the place of a configured one.
    add_companions(&mut sockets);
    if !config.http.is_default || !marked.is_ok_and(|text| text == RELAYS_ON_REQUEST) {
        sockets.extend(bind_for_fronts(config, log));
    }
    Ok(sockets)
}

/// The names under which browsers may reach a socket unless `http.allowed.hosts` is set. A foreign page has neither
/// a certificate for its own name nor a password, and loopback has a stricter rule.
pub(super) fn browsers_hosts(config: &BrokerConfig, socket: &HttpSocket) -> Option<Vec<String>> {
    let has_passwords = config.listeners[config.http.security_listener].protocol.has_sasl();
    (!socket.has_tls && !has_passwords && !socket.address.ip().is_loopback()).then(|| own_names(config))
}

/// The names of this broker that no foreign page can have, as entries of `http.allowed.hosts`.
pub fn own_names(config: &BrokerConfig) -> Vec<String> {
    let advertised = config.listeners.iter().map(|listener| listener.advertised_host.clone());
    let bound = config.http.listeners.iter().map(|listener| listener.host.clone());
    advertised.chain(bound).chain(config.http.allowed_hosts.clone()).chain(["*".to_owned()]).collect()
}

fn add_companions(sockets: &mut Vec<HttpSocket>) {
    let companions: Vec<_> = sockets.iter().filter_map(HttpSocket::companion).collect();
    sockets.extend(companions);
}

fn marker_text(config: &BrokerConfig, is_secure: bool) -> &'static str {
    match (is_secure, config.is_drop_in) {
        (true, _) => SECURED,
        (false, true) => RELAYS_ON_REQUEST,
        (false, false) => "",
    }
}

/// Where others reach the HTTPS listener, if its certificate is from the cluster's CA.
pub fn advertised(config: &BrokerConfig, sockets: &[HttpSocket]) -> Option<Address> {
    let addresses = sockets.iter().filter(|socket| socket.has_tls).map(|socket| socket.address);
    let address = addresses.min_by_key(|address| address.ip().is_loopback())?;

    let shared = &config.listeners[config.http.security_listener];
    let host = if address.ip().is_loopback() { address.ip().to_string() } else { shared.advertised_host.clone() };
    config.tls.get(&shared.name)?.keystore.is_none().then_some(Address { host, port: address.port() })
}

fn write_marker(path: &Path, text: &str) -> io::Result<()> {
    fs::write(path, text)?;
    if text.is_empty() { Ok(()) } else { File::open(path)?.sync_all() }
}

/// Loopback and the interfaces of the shared listener, as long as that has TLS and SASL.
fn secured_defaults(config: &BrokerConfig) -> Vec<HttpListener> {
    let Some(loopback) = config.http.listeners.first().cloned() else { return Vec::new() };
    let shared = &config.listeners[config.http.security_listener];
    if !loopback.has_tls || !shared.protocol.has_sasl() || is_loopback(&shared.host) {
        return vec![loopback];
    }

    let public = HttpListener { host: shared.host.clone(), ..loopback };
    if matches!(public.host.as_str(), "" | "0.0.0.0" | "::") { vec![public] } else { vec![public, loopback] }
}

/// Binds the ports for the containers that stand in for a registry and a REST proxy.
///
/// They have the authentication of a Kafka listener on the same address, so they admit nobody whom that does not.
pub(super) fn bind_for_fronts(config: &BrokerConfig, log: &Logger) -> Vec<HttpSocket> {
    let shared = &config.listeners[config.http.security_listener];
    let is_wanted = config.http.listeners.iter().any(|listener| config.http.is_default || !is_loopback(&listener.host));
    if !config.is_drop_in || !is_wanted || shared.protocol.is_encrypted() {
        return Vec::new();
    }

    let logins = &config.access.logins;
    let alike = config.listeners.iter().enumerate().filter(|(index, listener)| {
        !config.is_internal(*index)
            && listener.protocol == shared.protocol
            && logins[&listener.name] == logins[&shared.name]
    });
    let host = alike.map(|(_, listener)| &listener.host).find(|host| !is_loopback(host)).unwrap_or(&shared.host);

    let mut sockets = Vec::new();
    for front in [Front::Registry, Front::Rest] {
        match bind_one(&HttpListener { has_tls: false, host: host.clone(), port: front.broker_port() }) {
            Ok(bound) => sockets.extend(bound.into_iter().map(|socket| HttpSocket { front: Some(front), ..socket })),
            Err(error) => warn!(log, "registry and REST proxy containers cannot use this broker: {}", describe(&error)),
        }
    }

    add_companions(&mut sockets);
    for socket in &sockets {
        info!(log, "listening for relaying containers on {}", socket.url; "api" => ?socket.front);
    }
    sockets
}

fn bind_one(&HttpListener { has_tls, ref host, port }: &HttpListener) -> Result<Vec<HttpSocket>, BindError> {
    let sockets = listeners::bind_host(host, port)?;
    Ok(sockets.into_iter().map(|socket| HttpSocket::new(socket, has_tls)).collect())
}

/// The message of an error, without the advice that applies only to Kafka listeners.
fn describe(error: &BindError) -> String {
    match error {
        BindError::InUse(address) => format!("{address} is in use"),
        error => error.to_string(),
    }
}
