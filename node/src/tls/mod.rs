//! A broker's TLS: what each listener accepts with, and what the broker connects to other nodes with.
//!
//! Invariants:
//! * A connection keeps the certificates that it was opened with. New ones count for new connections.
//! * A listener never loses working certificates for ones that do not load.
//! * On the listener between nodes, both ends show a certificate.

mod source;
mod watch;

use std::sync::Arc;
use std::time::Duration;

use highwater_client::Connector;
use highwater_client::tls::{Current, TlsError};
use highwater_core::config::BrokerConfig;
use rustls::ServerConfig;
use slog::Logger;

use self::source::Source;
pub use self::watch::Watch;

/// The TLS of one broker. The default has none.
#[derive(Clone, Debug, Default)]
pub struct Tls {
    /// By the place of each listener in the configuration.
    listeners: Arc<[Option<ListenerTls>]>,
    connector: Connector,
}

/// The TLS of one listener.
#[derive(Clone, Debug)]
pub struct ListenerTls {
    /// What the next connection is accepted with.
    pub config: Current<ServerConfig>,
    /// How long its handshake may take.
    pub handshake_timeout: Duration,
}

/// Why a listener has no TLS.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    /// It has nothing to show.
    #[error("it has no certificate: set ssl.keystore.location")]
    NoKeystore,
    /// Its keys or files are of no use.
    #[error(transparent)]
    Tls(#[from] TlsError),
}

/// The same, with the listener's name.
#[derive(Debug, thiserror::Error)]
#[error("listener {listener}: {error}")]
pub struct ListenerError {
    listener: String,
    error: LoadError,
}

impl Tls {
    /// Reads the certificates of all listeners. The watch keeps them new, once it is started.
    ///
    /// # Errors
    /// Those of a listener are of no use.
    pub fn load(config: &BrokerConfig, log: &Logger) -> Result<(Self, Watch), ListenerError> {
        let mut sources = Vec::new();
        for name in config.tls.keys() {
            let source = Source::open(config, name, log);
            sources.push(source.map_err(|error| ListenerError { listener: name.clone(), error })?);
        }
        let named = |name: &str| sources.iter().find(|source| source.name() == name);
        let listeners = config.listeners.iter().map(|listener| named(&listener.name).map(Source::listener)).collect();
        let connector = sources.iter().find_map(Source::connector).unwrap_or_default();
        Ok((Self { listeners, connector }, Watch::new(sources)))
    }

    /// The TLS of a listener, if it has any.
    pub fn listener(&self, listener: usize) -> Option<&ListenerTls> {
        self.listeners.get(listener)?.as_ref()
    }

    /// What connects to other nodes.
    pub fn connector(&self) -> &Connector {
        &self.connector
    }
}
