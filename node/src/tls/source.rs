//! Where the certificates of one listener come from, and when they are read again.

use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use highwater_client::Connector;
use highwater_client::tls::{self, Current, Summary};
use highwater_core::config::{BrokerConfig, ClientAuth, Keystore, TlsConfig};
use rustls::pki_types::{ServerName, UnixTime};
use rustls::{ClientConfig, ServerConfig};
use slog::{Logger, error, info, warn};

use super::LoadError;
use super::cluster::{Authority, Files};

/// Expiry warnings start in the last tenth of a certificate's lifetime, but at most this many seconds before its end.
const WARNING_SECONDS_MAX: i64 = 14 * 24 * 3600;
/// The interval between expiry warnings.
const WARNING_INTERVAL: Duration = Duration::from_secs(3600);
/// How soon a renewal that has failed is tried again.
const RENEWAL_RETRY: Duration = Duration::from_secs(60);

/// The certificates of all listeners of one name.
#[derive(Debug)]
pub(super) struct Source {
    spec: TlsSpec,
    server: Current<ServerConfig>,
    client: Option<Current<ClientConfig>>,
    shown: Summary,
    /// The files as they were before they were last read.
    read: Vec<Option<Stamp>>,
    /// The files as they were at the last look.
    seen: Vec<Option<Stamp>>,
    warned_at: Option<Instant>,
    /// When a renewal has failed last.
    failed_at: Option<Instant>,
    log: Logger,
}

/// How a listener's TLS is made.
#[derive(Debug)]
struct TlsSpec {
    config: TlsConfig,
    origin: Origin,
    is_internal: bool,
}

/// Where a listener's certificate comes from.
#[derive(Debug)]
enum Origin {
    Keystore(Keystore),
    Authority { files: Files, subject: String, hosts: Vec<String> },
}

struct Loaded {
    server: ServerConfig,
    client: Option<ClientConfig>,
    shown: Summary,
}

/// What changes when a file is written, or another takes its place: its inode, its length, and the time of its last
/// change.
type Stamp = (u64, u64, i64, i64);

impl Source {
    pub fn open(broker: &BrokerConfig, name: &str, files: &Files, log: &Logger) -> Result<Self, LoadError> {
        let spec = TlsSpec::new(broker, name, files)?;
        let read = spec.stamps();
        let Loaded { server, client, shown } = spec.load()?;
        Ok(Self {
            spec,
            server: Current::new(server),
            client: client.map(Current::new),
            shown,
            seen: read.clone(),
            read,
            warned_at: None,
            failed_at: None,
            log: log.new(slog::o!("listener" => name.to_owned())),
        })
    }

    /// The listener's TLS configuration.
    pub fn server(&self) -> Current<ServerConfig> {
        self.server.clone()
    }

    /// The connector for other nodes, if this is the inter-node listener.
    pub fn connector(&self) -> Option<Connector> {
        self.client.clone().map(Connector::with)
    }

    /// Reloads files that have changed and were stable since the previous poll: a half-written file may load without
    /// its last certificate.
    pub fn poll(&mut self) {
        let stamps = self.spec.stamps();
        if stamps == self.seen && stamps != self.read {
            self.read.clone_from(&stamps);
            self.reload();
        }
        self.seen = stamps;
        match self.spec.origin {
            Origin::Keystore(_) => self.maybe_warn(),
            Origin::Authority { .. } => self.maybe_renew(),
        }
    }

    /// Uses the wall clock, as clients do: it may have been set, or the machine may have been suspended.
    fn maybe_renew(&mut self) {
        let lifetime = i64::try_from(self.spec.config.certificate_lifetime.as_secs()).unwrap_or(i64::MAX);
        let is_due = |shown: &Summary| !(lifetime / 3 * 2..=lifetime).contains(&(shown.not_after - now()));
        if is_due(&self.shown) && self.failed_at.is_none_or(|at| at.elapsed() >= RENEWAL_RETRY) {
            self.reload();
            self.failed_at = is_due(&self.shown).then(Instant::now);
        }
    }

    fn reload(&mut self) {
        const KEPT: &str = "cannot use the new certificates; keeping the old ones";
        let Loaded { server, client, shown } = match self.spec.load() {
            Ok(loaded) => loaded,
            Err(reason) => return error!(self.log, "{}", KEPT; "reason" => %reason),
        };
        if shown.not_after < now() && self.shown.not_after >= now() {
            return error!(self.log, "{}", KEPT;
                "reason" => format!("the new certificate expired on {}", shown.valid_until()));
        }
        self.server.replace(server);
        if let Some((current, client)) = self.client.as_ref().zip(client) {
            current.replace(client);
        }
        info!(self.log, "new certificates are in use"; "subject" => &shown.subject, "until" => shown.valid_until());
        (self.shown, self.warned_at) = (shown, None);
    }

    fn maybe_warn(&mut self) {
        let Summary { subject, not_before, not_after, .. } = &self.shown;
        let left = not_after - now();
        let is_near = left < WARNING_SECONDS_MAX.min((not_after - not_before) / 10);
        if !is_near || self.warned_at.is_some_and(|at| at.elapsed() < WARNING_INTERVAL) {
            return;
        }
        self.warned_at = Some(Instant::now());
        let until = self.shown.valid_until();
        if left < 0 {
            error!(self.log, "the listener's certificate has expired"; "subject" => subject, "until" => until);
        } else {
            warn!(self.log, "the listener's certificate expires soon"; "subject" => subject, "until" => until);
        }
    }
}

impl TlsSpec {
    fn new(broker: &BrokerConfig, name: &str, files: &Files) -> Result<Self, LoadError> {
        let internal = broker.internal_listener();
        let is_internal = internal.is_some_and(|listener| listener.name == name);
        let mut config = broker.tls[name].clone();
        if is_internal && internal.is_some_and(|listener| !listener.protocol.has_sasl()) {
            config.client_auth = ClientAuth::Required;
        }
        let origin = match config.keystore.clone() {
            Some(keystore) => Origin::Keystore(keystore),
            // Without a shared CA, each node would create its own.
            None if internal.is_some() && !broker.has_own_certificates() => return Err(LoadError::NoKeystore),
            None => {
                Authority::maybe_create(files)?;
                let subject = format!("broker {}", broker.node_id);
                Origin::Authority { files: files.clone(), subject, hosts: hosts(broker, name) }
            }
        };
        Ok(Self { config, origin, is_internal })
    }

    fn load(&self) -> Result<Loaded, LoadError> {
        let config = &self.config;
        let own = match &self.origin {
            Origin::Keystore(keystore) => tls::certified_key(keystore)?,
            Origin::Authority { files, subject, hosts } => {
                Authority::read(files)?.issue(subject, hosts.clone(), config.certificate_lifetime)?
            }
        };
        let shown = Summary::of(&own.cert[0]).expect("a key's certificate was found by its summary");
        let server = tls::server_config(config, own.clone(), tls::client_verifier(config)?)?;
        let client = || tls::client_config_with(config, Some(own), tls::server_verifier(config)?);
        Ok(Loaded { server, client: self.is_internal.then(client).transpose()?, shown })
    }

    fn stamps(&self) -> Vec<Option<Stamp>> {
        let mut paths: Vec<PathBuf> = self.config.files().map(PathBuf::from).collect();
        match &self.origin {
            Origin::Keystore(_) => {}
            Origin::Authority { files, .. } => paths.extend(files.authority_paths()),
        }
        let stamp = |path| std::fs::metadata(path).ok().map(|it| (it.ino(), it.len(), it.ctime(), it.ctime_nsec()));
        paths.into_iter().map(stamp).collect()
    }
}

/// All names by which clients may come to the listeners of one name.
fn hosts(broker: &BrokerConfig, name: &str) -> Vec<String> {
    let listeners = broker.listeners.iter().filter(|listener| listener.name == name);
    let named = listeners.flat_map(|listener| [listener.advertised_host.as_str(), listener.host.as_str()]);
    let system = rustix::system::uname();
    let machine = system.nodename().to_str().into_iter().chain(["localhost", "127.0.0.1", "::1"]);
    let is_name = |host: &&str| !matches!(*host, "0.0.0.0" | "::") && ServerName::try_from(*host).is_ok();
    named.chain(machine).filter(is_name).map(str::to_owned).collect::<BTreeSet<_>>().into_iter().collect()
}

/// Seconds since 1970.
fn now() -> i64 {
    i64::try_from(UnixTime::now().as_secs()).unwrap_or(i64::MAX)
}
