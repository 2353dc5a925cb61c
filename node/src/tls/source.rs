//! Where the certificates of one listener come from, and when they are read again.

use std::os::unix::fs::MetadataExt as _;
use std::time::{Duration, Instant};

use highwater_client::Connector;
use highwater_client::tls::{self, Current, Summary};
use highwater_core::config::{BrokerConfig, ClientAuth, TlsConfig};
use rustls::pki_types::UnixTime;
use rustls::{ClientConfig, ServerConfig};
use slog::{Logger, error, info, warn};

use super::{ListenerTls, LoadError};

/// The log warns of a certificate in the last tenth of its time, but no sooner than this many seconds before its end.
const WARNING_SECONDS_MAX: i64 = 14 * 24 * 3600;
/// How often it does.
const WARNING_INTERVAL: Duration = Duration::from_secs(3600);

/// The certificates of all listeners of one name.
#[derive(Debug)]
pub(super) struct Source {
    name: String,
    recipe: Recipe,
    server: Current<ServerConfig>,
    client: Option<Current<ClientConfig>>,
    shown: Summary,
    /// The files as they were before they were last read.
    read: Vec<Option<Stamp>>,
    /// The files as they were at the last look.
    seen: Vec<Option<Stamp>>,
    warned_at: Option<Instant>,
    log: Logger,
}

/// How a listener's TLS is made.
#[derive(Debug)]
struct Recipe {
    config: TlsConfig,
    is_internal: bool,
}

struct Loaded {
    server: ServerConfig,
    client: Option<ClientConfig>,
    shown: Summary,
}

/// What changes when a file is written, or another takes its place: its inode, its length, and the time of its last change.
type Stamp = (u64, u64, i64, i64);

impl Source {
    pub fn open(broker: &BrokerConfig, name: &str, log: &Logger) -> Result<Self, LoadError> {
        let is_internal = broker.internal_listener().is_some_and(|listener| listener.name == name);
        let mut config = broker.tls[name].clone();
        if is_internal {
            config.client_auth = ClientAuth::Required;
        }
        let recipe = Recipe { config, is_internal };
        let read = recipe.stamps();
        let Loaded { server, client, shown } = recipe.load()?;
        Ok(Self {
            name: name.to_owned(),
            recipe,
            server: Current::new(server),
            client: client.map(Current::new),
            shown,
            seen: read.clone(),
            read,
            warned_at: None,
            log: log.new(slog::o!("listener" => name.to_owned())),
        })
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    pub fn listener(&self) -> ListenerTls {
        ListenerTls { config: self.server.clone(), handshake_timeout: self.recipe.config.handshake_timeout }
    }

    /// What connects to other nodes, if this is their listener.
    pub fn connector(&self) -> Option<Connector> {
        self.client.clone().map(Connector::with)
    }

    /// Reads files that have changed and have been left alone since the last look: half of a file may load, without its last
    /// certificate.
    pub fn look(&mut self) {
        let stamps = self.recipe.stamps();
        if stamps == self.seen && stamps != self.read {
            self.read.clone_from(&stamps);
            self.reload();
        }
        self.seen = stamps;
        self.maybe_warn();
    }

    fn reload(&mut self) {
        const KEPT: &str = "new certificates are not used, the old ones stay";
        let Loaded { server, client, shown } = match self.recipe.load() {
            Ok(loaded) => loaded,
            Err(reason) => return error!(self.log, "{}", KEPT; "reason" => %reason),
        };
        if shown.not_after < now() && self.shown.not_after >= now() {
            return error!(self.log, "{}", KEPT; "reason" => format!("the new one has expired on {}", shown.valid_until()));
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

impl Recipe {
    fn load(&self) -> Result<Loaded, LoadError> {
        let config = &self.config;
        let own = tls::certified_key(config.keystore.as_ref().ok_or(LoadError::NoKeystore)?)?;
        let shown = Summary::of(&own.cert[0]).expect("a key's certificate was found by its summary");
        let server = tls::server_config(config, own.clone(), tls::client_verifier(config)?)?;
        let client = || tls::client_config_with(config, Some(own), tls::server_verifier(config)?);
        Ok(Loaded { server, client: self.is_internal.then(client).transpose()?, shown })
    }

    fn stamps(&self) -> Vec<Option<Stamp>> {
        let stamp = |path| std::fs::metadata(path).ok().map(|it| (it.ino(), it.len(), it.ctime(), it.ctime_nsec()));
        self.config.files().map(stamp).collect()
    }
}

/// Seconds since 1970.
fn now() -> i64 {
    i64::try_from(UnixTime::now().as_secs()).unwrap_or(i64::MAX)
}
