//! The sockets of a service, and their certificate.

use std::cell::RefCell;
use std::io;
use std::net::{SocketAddr, TcpListener, ToSocketAddrs as _};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use highwater_base::config::{ClientAuth, TlsConfig};
use highwater_client::tls;
use rustls::ServerConfig;
use slog::{Logger, info, warn};

use crate::{Properties, with_prefix};
use highwater_program::failure::{self, Failure};

/// The least time between two looks at the stores' files.
const RELOAD_INTERVAL: Duration = Duration::from_secs(5);

/// A bound address.
pub struct Listener {
    /// The socket.
    pub socket: TcpListener,
    /// With the port that it has got.
    pub address: SocketAddr,
    /// As it is configured.
    pub host: String,
    /// Whether it has TLS.
    pub is_https: bool,
}

/// The TLS configuration of the HTTPS listeners. It follows changes of its files.
pub struct Certificate {
    config: TlsConfig,
    /// Whether it is from `listeners.https.*`, and not from the keys of the service's clients.
    is_own: bool,
    loaded: RefCell<Loaded>,
    log: Logger,
}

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

    /// The same for a URL that was made from the `value` of another `key`, which an error names.
    ///
    /// # Errors
    /// As for [`bind`](Self::bind).
    pub fn bind_for(url: &str, key: &str, value: &str) -> Result<Vec<Self>, Failure> {
        let expected = || failure::invalid("listeners: expected http://HOST:PORT or https://HOST:PORT");
        let (is_https, host, port) = parse(url).ok_or_else(expected)?;
        let failed =
            |error| Failure::failed(format_args!("cannot listen on {value}: {error}; set {key} to another address"));
        let bind = |address| {
            let socket = TcpListener::bind(address)?;
            Ok(Self { address: socket.local_addr()?, socket, host: host.to_owned(), is_https })
        };
        if host.is_empty() {
            let any = |ip: std::net::IpAddr| bind(SocketAddr::new(ip, port));
            return Ok(vec![any([0u16; 8].into()).or_else(|_: io::Error| any([0u8; 4].into())).map_err(failed)?]);
        }
        let addresses: std::collections::BTreeSet<_> = (host, port).to_socket_addrs().map_err(failed)?.collect();
        let is_missing =
            |it: &io::Result<Self>| it.as_ref().is_err_and(|it| it.kind() == io::ErrorKind::AddrNotAvailable);
        let (missing, present): (Vec<_>, Vec<_>) = addresses.into_iter().map(bind).partition(is_missing);
        (if present.is_empty() { missing } else { present }).into_iter().collect::<Result<_, _>>().map_err(failed)
    }

    /// Whether only this machine can reach it.
    pub fn is_loopback(&self) -> bool {
        self.address.ip().to_canonical().is_loopback()
    }

    /// Its scheme and address.
    pub fn url(&self) -> String {
        format!("{}://{}", if self.is_https { "https" } else { "http" }, self.address)
    }
}

fn parse(url: &str) -> Option<(bool, &str, u16)> {
    let (scheme, rest) = url.split_once("://")?;
    let (host, port) = rest.trim_end_matches('/').rsplit_once(':')?;
    let is_https = scheme.eq_ignore_ascii_case("https");
    (is_https || scheme.eq_ignore_ascii_case("http")).then_some((
        is_https,
        host.trim_matches(['[', ']']),
        port.parse().ok()?,
    ))
}

impl Certificate {
    pub(crate) fn new(keys: &Properties, log: &Logger) -> Result<Self, String> {
        let own = with_prefix(keys, "listeners.https.");
        let is_own = !own.is_empty();
        let mut ssl_keys: Properties = if is_own { own } else { keys.clone() };
        ssl_keys.insert("security.protocol".to_owned(), "SSL".to_owned());
        let config = TlsConfig::of_client(&ssl_keys).map_err(|error| error.to_string())?.expect("the protocol has TLS");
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
            if std::mem::replace(&mut loaded.versions, versions(&self.config)) != loaded.versions {
                match load(&self.config).map(|server| loaded.server = server) {
                    Ok(()) => info!(self.log, "the REST API's certificate was reloaded"),
                    Err(why) => warn!(self.log, "the REST API keeps its previous certificate: {}", why),
                }
            }
        }
        Arc::clone(&loaded.server)
    }
}

fn versions(config: &TlsConfig) -> Vec<Option<SystemTime>> {
    config.files().map(|file| std::fs::metadata(file).and_then(|metadata| metadata.modified()).ok()).collect()
}

fn load(config: &TlsConfig) -> Result<Arc<ServerConfig>, String> {
    let keystore = config.keystore.as_ref().ok_or("set listeners.https.ssl.keystore.location")?;
    let server =
        tls::certified_key(keystore).and_then(|own| tls::server_config(config, own, tls::client_verifier(config)?));
    server.map(Arc::new).map_err(|error| error.to_string())
}
