//! Where the certificates of one listener come from, and when they are read again.

use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use highwater_client::Connector;
use highwater_client::tls::{self, Current, Revocations, Summary, Trust, VerifiedPeer, Verifier};
use highwater_core::config::{BrokerConfig, ClientAuth, Keystore, TlsConfig};
use rustls::pki_types::ServerName;
use rustls::sign::CertifiedKey;
use rustls::{ClientConfig, ServerConfig, Side};
use slog::{Logger, error, info, warn};

use super::LoadError;
use super::cluster::{Authority, Files};
use super::fitness::{Requirements, now};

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
    trusts: Arc<CurrentTrusts>,
    own: CertifiedKey,
    shown: Summary,
    /// The end of its chain's validity, for the metrics.
    not_after: Current<i64>,
    /// When the certificate in the keystore becomes valid, if it is not in use for that reason.
    valid_at: Option<i64>,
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
    /// Whether brokers connect to it besides clients.
    has_replication: bool,
    advertised_host: String,
}

/// Where a listener's certificate comes from.
#[derive(Debug)]
enum Origin {
    Keystore(Keystore),
    Authority { files: Files, subject: String, hosts: Vec<String> },
}

/// The policies for a listener's peers.
#[derive(Debug)]
struct Trusts {
    /// Counts the reloads.
    version: u64,
    /// `None` if no client certificates are requested.
    clients: Option<Arc<Trust>>,
    /// For connections to other nodes, if they use this listener.
    servers: Option<Arc<Trust>>,
    is_internal: bool,
}

#[derive(Debug)]
struct CurrentTrusts(Current<Trusts>);

/// What changes when a file is written, or another takes its place: its inode, its length, and the time of its last
/// change.
type Stamp = (u64, u64, i64, i64);

impl Source {
    pub fn open(broker: &BrokerConfig, name: &str, files: &Files, log: &Logger) -> Result<Self, LoadError> {
        let spec = TlsSpec::new(broker, name, files)?;
        let read = spec.stamps();
        let (own, trusts) = (spec.load_key()?, spec.load_trusts(0)?);
        let (server, client) = spec.configs(&own, &trusts)?;
        Ok(Self {
            spec,
            server: Current::new(server),
            client: client.map(Current::new),
            trusts: Arc::new(CurrentTrusts(Current::new(trusts))),
            shown: summary(&own),
            not_after: Current::new(first_expiry(&own)),
            own,
            valid_at: None,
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

    /// When the certificate in use expires, in seconds since 1970. `None` if the node renews it by itself.
    pub fn not_after(&self) -> Option<Current<i64>> {
        matches!(self.spec.origin, Origin::Keystore(_)).then(|| self.not_after.clone())
    }

    /// The connector for other nodes, if they use this listener.
    pub fn connector(&self) -> Option<Connector> {
        self.client.clone().map(|client| Connector::with(client).with_revocations(self.revocations()))
    }

    /// What closes the open connections of revoked peers.
    pub fn revocations(&self) -> Arc<dyn Revocations> {
        Arc::clone(&self.trusts) as _
    }

    /// Reloads files that have changed and were stable since the previous poll: a half-written file may load without
    /// its last certificate.
    pub fn poll(&mut self) {
        let stamps = self.spec.stamps();
        if stamps == self.seen && stamps != self.read {
            self.read.clone_from(&stamps);
            self.reload();
        } else if stamps == self.read && self.valid_at.is_some_and(|at| at <= now()) {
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

    /// The truststore is applied even if the keystore is not, so that a pending renewal delays no revocation.
    fn reload(&mut self) {
        const KEPT: &str = "cannot use the new certificates; keeping the old ones";
        self.valid_at = None;
        let trusts = match self.spec.load_trusts(self.trusts.version() + 1) {
            Ok(trusts) => trusts,
            Err(reason) => return error!(self.log, "{}", KEPT; "reason" => %reason),
        };
        let renewed = self.renewed_key(&trusts);
        let (server, client) = match self.spec.configs(renewed.as_ref().unwrap_or(&self.own), &trusts) {
            Ok(configs) => configs,
            Err(reason) => return error!(self.log, "{}", KEPT; "reason" => %reason),
        };
        self.server.replace(server);
        if let Some((current, client)) = self.client.as_ref().zip(client) {
            current.replace(client);
        }
        self.trusts.0.replace(trusts);
        match renewed {
            Ok(own) => (self.shown, self.own, self.warned_at) = (summary(&own), own, None),
            Err(reason) => return error!(self.log, "{}", KEPT; "reason" => reason),
        }
        let shown = &self.shown;
        self.not_after.replace(first_expiry(&self.own));
        info!(self.log, "new certificates are in use"; "subject" => &shown.subject, "until" => shown.valid_until());
    }

    /// The key to present from now on, or the reason to keep the old one.
    fn renewed_key(&mut self, trusts: &Trusts) -> Result<CertifiedKey, String> {
        let new = self.spec.load_key().map_err(|error| error.to_string())?;
        let requirements = Requirements {
            host: &self.spec.advertised_host,
            as_server: trusts.servers.as_deref(),
            as_client: trusts.clients.as_deref().filter(|_| trusts.servers.is_some()),
        };
        let Some(unfit) = requirements.regression(&self.own.cert, &new.cert) else { return Ok(new) };
        self.valid_at = Some(summary(&new).not_before).filter(|at| *at >= now());
        Err(format!("the new certificate {unfit}"))
    }

    fn maybe_warn(&mut self) {
        let Summary { subject, not_before, not_after, .. } = &self.shown;
        let left = not_after - now();
        let is_near = left < WARNING_SECONDS_MAX.min((not_after - not_before) / 10);
        let is_early = *not_before > now();
        if !(is_near || is_early) || self.warned_at.is_some_and(|at| at.elapsed() < WARNING_INTERVAL) {
            return;
        }
        self.warned_at = Some(Instant::now());
        let until = self.shown.valid_until();
        if is_early {
            let from = self.shown.valid_from();
            error!(self.log, "the listener's certificate is not valid yet"; "subject" => subject, "from" => from);
        } else if left < 0 {
            error!(self.log, "the listener's certificate has expired"; "subject" => subject, "until" => until);
        } else {
            warn!(self.log, "the listener's certificate expires soon"; "subject" => subject, "until" => until);
        }
    }
}

impl Revocations for CurrentTrusts {
    fn version(&self) -> u64 {
        self.0.read().version
    }

    /// A client is revoked only by a CRL: it may not reload its certificate before the old CA is removed. A node does.
    fn is_revoked(&self, peer: &VerifiedPeer) -> bool {
        let trusts = self.0.read();
        let trust = match peer.side {
            Side::Client => &trusts.clients,
            Side::Server => &trusts.servers,
        };
        let is_node = trusts.is_internal || peer.side == Side::Server;
        trust.as_ref().is_some_and(|trust| match is_node {
            true => trust.verify_chain(&peer.chain, peer.side, peer.verified_at).is_err(),
            false => trust.revokes(&peer.chain),
        })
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
        let listener = broker.listeners.iter().find(|listener| listener.name == name);
        let advertised_host = listener.map(|listener| listener.advertised_host.clone()).unwrap_or_default();
        let has_replication = broker.replication_listener.as_ref().is_some_and(|listener| listener.name == name);
        Ok(Self { config, origin, is_internal, has_replication, advertised_host })
    }

    fn load_key(&self) -> Result<CertifiedKey, LoadError> {
        Ok(match &self.origin {
            Origin::Keystore(keystore) => tls::certified_key(keystore)?,
            Origin::Authority { files, subject, hosts } => {
                Authority::read(files)?.issue(subject, hosts.clone(), self.config.certificate_lifetime)?
            }
        })
    }

    fn load_trusts(&self, version: u64) -> Result<Trusts, LoadError> {
        let clients = tls::client_trust(&self.config)?;
        let servers = match self.is_internal {
            true => Some(Trust::of(&self.config)?),
            // A single broker may have no truststore, on a system without CA certificates.
            false if self.has_replication => {
                Trust::of(&self.config).ok().or_else(|| Trust::of_certificates(self.load_key().ok()?.cert))
            }
            false => None,
        };
        Ok(Trusts { version, clients, servers: servers.map(Arc::new), is_internal: self.is_internal })
    }

    fn configs(&self, own: &CertifiedKey, trusts: &Trusts) -> Result<(ServerConfig, Option<ClientConfig>), LoadError> {
        let server = tls::server_config(&self.config, own.clone(), tls::client_verifier_with(trusts.clients.clone()))?;
        let client = |trust: Arc<Trust>| tls::client_config_with(&self.config, Some(own.clone()), Verifier::new(trust));
        Ok((server, trusts.servers.clone().map(client).transpose()?))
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

/// Clients reject a chain as soon as any of its certificates has expired.
fn first_expiry(own: &CertifiedKey) -> i64 {
    own.cert.iter().filter_map(|certificate| Some(Summary::of(certificate)?.not_after)).min().unwrap_or(i64::MAX)
}

fn summary(own: &CertifiedKey) -> Summary {
    Summary::of(&own.cert[0]).expect("a key's certificate was found by its summary")
}
