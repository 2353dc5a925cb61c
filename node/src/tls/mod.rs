//! A broker's TLS configurations: one for each listener, and one for connections to other nodes.
//!
//! Invariants:
//! * A connection keeps the certificates that it was opened with. New certificates apply to new connections.
//! * A listener never replaces working certificates with ones that fail to load, or that its peers would reject.
//! * The open connections of a revoked peer are closed, in both directions.
//! * On an inter-node `SSL` listener, both sides present a certificate.

mod client_trust;
pub mod cluster;
mod fitness;
mod source;
mod watch;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_client::Connector;
use highwater_client::tls::{Current, Revocations, TlsError};
use highwater_client_machine::Address;
use highwater_core::config::{BrokerConfig, Listener};
use highwater_core::metadata::Roster;
use rustls::ServerConfig;
use slog::{Logger, warn};

pub use self::client_trust::certificate_to_trust;
use self::cluster::{Authority, Files, JoinHandler, ManagedCertError, NodeVerifier};
use self::source::Source;
pub use self::watch::Watch;

/// The TLS of one broker. The default has none.
#[derive(Clone, Debug, Default)]
pub struct Tls {
    /// By the place of each listener in the configuration.
    listeners: Arc<[Option<ListenerTls>]>,
    connector: Connector,
    replication_connector: Connector,
    /// When the certificate in each listener's keystore expires, by the listener's name.
    expiries: BTreeMap<String, Current<i64>>,
}

/// The TLS of one listener.
#[derive(Clone, Debug)]
pub struct ListenerTls {
    /// The configuration for new connections.
    pub config: Current<ServerConfig>,
    /// What closes the open connections of revoked peers.
    pub revocations: Arc<dyn Revocations>,
    /// How long its handshake may take.
    pub handshake_timeout: Duration,
    /// Whether plaintext connections are accepted too, while a cluster migrates to TLS.
    pub takes_plaintext: bool,
    /// The join handler, if this is the inter-node listener and nodes have node keys.
    pub join_handler: Option<Arc<JoinHandler>>,
}

/// Why a listener has no TLS.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    /// The listener has no certificate.
    #[error("no certificate: set ssl.keystore.location, or enable cluster-managed certificates with --secure-nodes")]
    NoKeystore,
    /// Its `ssl.*` keys or files are invalid.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// The cluster-managed certificates are invalid.
    #[error(transparent)]
    Managed(#[from] ManagedCertError),
}

/// The same, with the listener's name.
#[derive(Debug, thiserror::Error)]
#[error("listener {listener}: {error}")]
pub struct ListenerError {
    listener: String,
    error: LoadError,
}

impl Tls {
    /// Loads or creates the certificates of all listeners. Once started, the watch reloads and renews them.
    ///
    /// # Errors
    /// A listener's certificates are invalid.
    pub fn load(config: &BrokerConfig, files: &Files, log: &Logger) -> Result<(Self, Watch), ListenerError> {
        let (mut tls, mut watch, mut named) = (Self::default(), Watch::new(log.clone()), BTreeMap::new());
        for name in config.tls.keys() {
            let listener = tls.open(config, name, files, &mut watch);
            named.insert(name, listener.map_err(|error| ListenerError { listener: name.clone(), error })?);
        }
        for listener in config.listeners.iter().filter(|listener| config.ignores_client_auth(listener)) {
            let key = format!("listener.name.{}.ssl.client.auth", listener.name.to_ascii_lowercase());
            warn!(log, "ssl.client.auth does not apply to a SASL_SSL listener; to request certificates, set {}", key);
        }
        tls.listeners = config.listeners.iter().map(|listener| named.get(&listener.name).cloned()).collect();
        Ok((tls, watch))
    }

    /// The TLS of a listener, if it has any.
    pub fn listener(&self, listener: usize) -> Option<&ListenerTls> {
        self.listeners.get(listener)?.as_ref()
    }

    /// The listeners with a keystore, and the time until their certificates expire.
    pub fn seconds_until_expiry(&self) -> impl Iterator<Item = (&str, i64)> {
        self.expiries.iter().map(|(listener, not_after)| (listener.as_str(), *not_after.read() - fitness::now()))
    }

    /// The connector for connections to other nodes.
    pub fn connector(&self) -> &Connector {
        &self.connector
    }

    /// The connector for the inter-broker listener that clients use too.
    pub fn replication_connector(&self) -> &Connector {
        &self.replication_connector
    }

    /// The join handler, if nodes have node keys.
    pub fn join_handler(&self) -> Option<&Arc<JoinHandler>> {
        self.listeners.iter().flatten().find_map(|listener| listener.join_handler.as_ref())
    }

    /// Adopts the roster from the metadata.
    pub fn follow(&self, roster: &Roster) {
        if let Some(join_handler) = self.join_handler() {
            join_handler.verifier.follow(roster);
        }
    }

    /// Loads the TLS of the listeners with one name. Those between nodes also set their connectors.
    fn open(
        &mut self,
        broker: &BrokerConfig,
        name: &str,
        files: &Files,
        watch: &mut Watch,
    ) -> Result<ListenerTls, LoadError> {
        let internal = broker.internal_listener().filter(|listener| listener.name == name);
        let (config, revocations, client, join_handler) = match internal.filter(|_| broker.has_own_certificates()) {
            Some(listener) => {
                Authority::maybe_create(files)?;
                let verifier = NodeVerifier::open(files, broker.node_id)?;
                let server = Current::new(verifier.server_config(&broker.tls[name])?);
                let client = Connector::with(Current::new(verifier.client_config(&broker.tls[name])?));
                let revocations = Arc::clone(&verifier) as Arc<dyn Revocations>;
                let client = client.with_revocations(Arc::clone(&revocations));
                watch.keep_roster(Arc::clone(&verifier), files.clone());
                let join_handler =
                    JoinHandler::new(verifier, broker.node_id, files.clone(), from_here(listener), client.clone());
                (server, revocations, Some(client), Some(Arc::new(join_handler)))
            }
            None => {
                let source = Source::open(broker, name, files, watch.log())?;
                let opened = (source.server(), source.revocations(), source.connector(), None);
                self.expiries.extend(source.not_after().map(|not_after| (name.to_owned(), not_after)));
                watch.keep(source);
                opened
            }
        };
        let takes_plaintext = internal.is_some() && broker.allows_unauthenticated_nodes;
        match client {
            Some(client) if internal.is_none() => self.replication_connector = client,
            Some(client) => self.connector = if takes_plaintext { client.or_unencrypted() } else { client },
            None => {}
        }
        let handshake_timeout = broker.tls[name].handshake_timeout;
        Ok(ListenerTls { config, revocations, handshake_timeout, takes_plaintext, join_handler })
    }
}

/// The local address of a listener. Its advertised address may go through a router.
fn from_here(listener: &Listener) -> Address {
    let host = match listener.host.as_str() {
        "" | "0.0.0.0" => "127.0.0.1",
        "::" => "::1",
        host => host,
    };
    Address { host: host.to_owned(), port: listener.port }
}
