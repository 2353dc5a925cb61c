//! The sockets of a service, and their certificate.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, ToSocketAddrs as _};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use highwater_base::config::{ClientAuth, TlsConfig};
use highwater_client::tls;
use highwater_keys::Refusal;
use highwater_program::failure::{self, Failure};
use rustls::ServerConfig;
use slog::{Logger, info, warn};

use crate::{Properties, with_prefix};

/// The least time between two looks at the stores' files.
const RELOAD_INTERVAL: Duration = Duration::from_secs(5);

/// A bound address.
pub struct Listener {
    /// The socket.
    pub socket: TcpListener,
    /// The socket's address, with the actual port if 0 was configured.
    pub address: SocketAddr,
    /// The host as it is configured.
    pub host: String,
    /// Whether it has TLS.
    pub is_https: bool,
}

/// An entry of `listeners`.
struct Url<'a> {
    is_https: bool,
    /// Without brackets. Empty for all addresses of this machine.
    host: &'a str,
    port: u16,
}

/// The TLS configuration of the HTTPS listeners. It follows changes of its files.
pub struct Certificate {
    config: TlsConfig,
    /// Whether it is from `listeners.https.*`, and not from the keys of the service's clients.
    is_own: bool,
    loaded: RefCell<Loaded>,
    log: Logger,
}

/// Why the HTTPS listeners have no certificate.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CertificateError {
    #[error(transparent)]
    Config(#[from] Refusal),
    #[error("set listeners.https.ssl.keystore.location")]
    NoKeystore,
    #[error(transparent)]
    Store(#[from] tls::TlsError),
}

/// The last valid configuration, and the state of its files when they were last checked.
struct Loaded {
    server: Arc<ServerConfig>,
    versions: Vec<Option<SystemTime>>,
    checked_at: Instant,
}

impl Listener {
    /// Binds one entry of `listeners`. A name may have several addresses, of which one must exist here.
    ///
    /// # Errors
    /// It is malformed, or in use.
    pub fn bind(url: &str) -> Result<Vec<Self>, Failure> {
        Self::bind_for(url, "listeners", url)
    }

    /// Binds a URL that was made from the `value` of another `key`, which an error names.
    ///
    /// # Errors
    /// As for [`bind`](Self::bind).
    pub fn bind_for(url: &str, key: &str, value: &str) -> Result<Vec<Self>, Failure> {
        let Some(url) = Url::parse(url) else {
            return Err(failure::invalid("listeners: expected http://HOST:PORT or https://HOST:PORT"));
        };
        url.bind_all().map_err(|error| {
            Failure::failed(format_args!("cannot listen on {value}: {error}; set {key} to another address"))
        })
    }

    /// Whether only this machine can reach it.
    pub fn is_loopback(&self) -> bool {
        self.address.ip().to_canonical().is_loopback()
    }

    /// The listener's scheme and address.
    pub fn url(&self) -> String {
        format!("{}://{}", if self.is_https { "https" } else { "http" }, self.address)
    }
}

impl<'a> Url<'a> {
    fn parse(url: &'a str) -> Option<Self> {
        let (scheme, rest) = url.split_once("://")?;
        let is_https = scheme.eq_ignore_ascii_case("https");
        if !is_https && !scheme.eq_ignore_ascii_case("http") {
            return None;
        }

        let (host, port) = rest.trim_end_matches('/').rsplit_once(':')?;
        Some(Self { is_https, host: host.trim_matches(['[', ']']), port: port.parse().ok()? })
    }

    /// Binds each address of the host that this machine has.
    fn bind_all(&self) -> io::Result<Vec<Listener>> {
        if matches!(self.host, "" | "0.0.0.0") {
            // As in Java, either is the wildcard of both families. The machine may have no IPv6.
            let ipv6 = SocketAddr::from((Ipv6Addr::UNSPECIFIED, self.port));
            let ipv4 = SocketAddr::from((Ipv4Addr::UNSPECIFIED, self.port));
            return Ok(vec![self.bind(ipv6).or_else(|_| self.bind(ipv4))?]);
        }

        let addresses: BTreeSet<_> = (self.host, self.port).to_socket_addrs()?.collect();
        let mut listeners = Vec::new();
        let mut unavailable = None;
        for address in addresses {
            match self.bind(address) {
                Ok(listener) => listeners.push(listener),
                Err(error) if error.kind() == io::ErrorKind::AddrNotAvailable => unavailable = Some(error),
                Err(error) => return Err(error),
            }
        }

        match unavailable {
            Some(error) if listeners.is_empty() => Err(error),
            _ => Ok(listeners),
        }
    }

    fn bind(&self, address: SocketAddr) -> io::Result<Listener> {
        let socket = TcpListener::bind(address)?;
        Ok(Listener { address: socket.local_addr()?, socket, host: self.host.to_owned(), is_https: self.is_https })
    }
}

impl Certificate {
    pub(crate) fn new(keys: &Properties, log: &Logger) -> Result<Self, CertificateError> {
        let own = with_prefix(keys, "listeners.https.");
        let is_own = !own.is_empty();
        let mut ssl_keys: Properties = if is_own { own } else { keys.clone() };
        ssl_keys.insert("security.protocol".to_owned(), "SSL".to_owned());
        let config = TlsConfig::of_client(&ssl_keys)?.expect("the protocol has TLS");

        let loaded = Loaded { versions: versions(&config), server: load(&config)?, checked_at: Instant::now() };
        Ok(Self { config, is_own, loaded: RefCell::new(loaded), log: log.clone() })
    }

    /// Whether every caller must present a certificate that the listener's own truststore has signed. The cluster's
    /// truststore does not count, since it would make every Kafka user an administrator.
    pub(crate) fn authenticates(&self) -> bool {
        self.is_own && self.config.client_auth == ClientAuth::Required
    }

    /// The configuration for a new connection.
    pub fn current(&self) -> Arc<ServerConfig> {
        let mut loaded = self.loaded.borrow_mut();
        if loaded.checked_at.elapsed() >= RELOAD_INTERVAL {
            loaded.checked_at = Instant::now();
            self.maybe_reload(&mut loaded);
        }
        Arc::clone(&loaded.server)
    }

    /// Loads the stores if their files have changed. Invalid files are not tried again until they change once more.
    fn maybe_reload(&self, loaded: &mut Loaded) {
        let versions = versions(&self.config);
        if versions == loaded.versions {
            return;
        }
        loaded.versions = versions;

        match load(&self.config) {
            Ok(server) => {
                loaded.server = server;
                info!(self.log, "the REST API's certificate was reloaded");
            }
            Err(why) => warn!(self.log, "the REST API keeps its previous certificate: {}", why),
        }
    }
}

/// The modification time of each of the stores' files.
fn versions(config: &TlsConfig) -> Vec<Option<SystemTime>> {
    config.files().map(|file| std::fs::metadata(file).and_then(|metadata| metadata.modified()).ok()).collect()
}

fn load(config: &TlsConfig) -> Result<Arc<ServerConfig>, CertificateError> {
    let keystore = config.keystore.as_ref().ok_or(CertificateError::NoKeystore)?;
    let own = tls::certified_key(keystore)?;
    let verifier = tls::client_verifier(config)?;
    Ok(Arc::new(tls::server_config(config, own, verifier)?))
}
