//! A member's configuration, and the renewal of its certificate.

use std::path::Path;
use std::time::{Duration, SystemTime};

use highwater_base::Backoff;
use highwater_keys::Properties;
use highwater_platform::messages::{Announce, Brokers, Certified, Certify, Member};
use highwater_platform::{ClientFile, Kind, Platform, PlatformError, https_url, is_loopback, trust};
use highwater_program::failure::Failure;
use highwater_security::sasl::{Login, Mechanism};
use rcgen::KeyPair;
use serde::{Deserialize, Serialize};
use slog::{Logger, info, warn};

use crate::folder::{AUTHORITY, Folder, KEYSTORE, MEMBER};

/// The time between two looks at the clock.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const BACKOFF: Backoff = Backoff::new(POLL_INTERVAL, Duration::from_secs(60));

/// The membership of this process.
pub struct Membership {
    folder: Folder,
    stored: Stored,
    authority: String,
    /// When this process last got a certificate. The wall clock counts, since peers check the expiry by it.
    certified_at: Option<SystemTime>,
}

/// The contents of [`MEMBER`].
#[derive(Serialize, Deserialize)]
pub(crate) struct Stored {
    pub member: Member,
    password: String,
    brokers: Brokers,
    certificate_lifetime_ms: u64,
}

/// A private key that has no certificate yet.
pub(crate) struct NewKey(KeyPair);

/// Why a member's call has failed.
enum CallError {
    /// The cluster no longer knows the member.
    Revoked,
    Other(Failure),
}

impl Membership {
    pub(crate) fn joined(folder: Folder, stored: Stored, authority: String) -> Self {
        Self { folder, stored, authority, certified_at: Some(SystemTime::now()) }
    }

    /// Renews the certificate and the list of brokers, if a broker responds.
    pub(crate) fn resume(folder: Folder, stored: Stored) -> Result<Self, Failure> {
        let mut membership = Self { authority: folder.read(AUTHORITY)?, folder, stored, certified_at: None };
        match membership.renew() {
            Err(error @ CallError::Revoked) => Err(membership.explain(error)),
            // The renewal stays due, so `maintain` retries it and logs the reason.
            Ok(()) | Err(CallError::Other(_)) => Ok(membership),
        }
    }

    /// The folder with its secrets.
    pub fn folder(&self) -> &Path {
        &self.folder.path
    }

    /// The host by which others reach it.
    pub fn host(&self) -> &str {
        self.stored.member.hosts.first().map_or("", String::as_str)
    }

    /// Adds the keys of a member where the operator has set none.
    ///
    /// # Errors
    /// The operator has set another id than that which the member's ACLs are for.
    pub fn configure(&self, keys: &mut Properties) -> Result<(), Failure> {
        let Stored { member, brokers, .. } = &self.stored;
        let login = self.login();
        let client = ClientFile {
            bootstrap: &brokers.bootstrap,
            http: Some(&brokers.http),
            login: &login,
            has_tls: true,
            certificates: Some(&self.authority),
        };
        let client_keys = client.keys().into_iter().map(|(key, value)| (key, value.expose().to_owned()));
        for (key, value) in client_keys.chain(self.listener_keys()) {
            keys.entry(key.to_owned()).or_insert(value);
        }

        let id_key = match member.kind {
            Kind::Connect => "group.id",
            Kind::Sql => "ksql.service.id",
        };
        let id = keys.entry(id_key.to_owned()).or_insert_with(|| member.id.clone()).trim();
        if id != member.id {
            return Err(Failure::usage(format_args!(
                "{id_key} is {id}, but the token was for {}; remove the key, or create a token with --id {id}",
                member.id
            )));
        }
        Ok(())
    }

    /// Starts a thread that announces the port of the HTTPS listener, and keeps the certificate valid.
    ///
    /// # Errors
    /// The thread cannot be spawned.
    pub fn maintain(mut self, mut port: Option<u16>, log: &Logger) -> Result<(), Failure> {
        info!(log, "this service has joined the cluster"; "user" => &self.stored.member.user, "host" => self.host());

        let log = log.clone();
        let work = move || {
            let mut failures = 0_u32;
            loop {
                failures = match self.poll(&mut port) {
                    Ok(()) => 0,
                    Err(error) => {
                        let reason = self.explain(error).message;
                        warn!(log, "cannot renew the certificate or announce the port"; "reason" => reason);
                        failures.saturating_add(1)
                    }
                };
                std::thread::sleep(BACKOFF.delay(failures));
            }
        };
        std::thread::Builder::new().name("membership".to_owned()).spawn(work).map(drop).map_err(Failure::failed)
    }

    /// A member listens on all interfaces, as a secured broker does, unless it has joined over loopback.
    fn listener_keys(&self) -> [(&'static str, String); 4] {
        let interface = if is_loopback(self.host()) { self.host() } else { "" };
        let (port, own_key) = match self.stored.member.kind {
            Kind::Connect => (8083, ("rest.advertised.host.name", self.host().to_owned())),
            Kind::Sql => (8088, ("postgres.listener", format!("{interface}:5433"))),
        };
        [
            ("listeners", https_url(interface, port)),
            ("listeners.https.ssl.keystore.location", self.folder.path.join(KEYSTORE).display().to_string()),
            ("http.allowed.hosts", self.stored.member.hosts.join(",")),
            own_key,
        ]
    }

    /// Clears `unannounced` once the cluster has the port. Renews a certificate after a third of its lifetime.
    fn poll(&mut self, unannounced: &mut Option<u16>) -> Result<(), CallError> {
        let age_max = Duration::from_millis(self.stored.certificate_lifetime_ms / 3);
        let age = self.certified_at.and_then(|at| at.elapsed().ok());
        if age.is_none_or(|age| age >= age_max) {
            self.renew()?;
        }

        if let Some(port) = *unannounced {
            self.platform()?.call(&Announce { port })?;
            *unannounced = None;
        }
        Ok(())
    }

    fn renew(&mut self) -> Result<(), CallError> {
        let key = NewKey::generate().map_err(CallError::Other)?;
        let certified = self.platform()?.call(&key.request())?;

        self.stored = key.store(&self.folder, self.stored.password.clone(), certified).map_err(CallError::Other)?;
        self.certified_at = Some(SystemTime::now());
        Ok(())
    }

    fn platform(&self) -> Result<Platform, PlatformError> {
        Platform::new(&self.stored.brokers.http, Some(&self.login()), Some(&trust::only(&self.authority)))
    }

    fn login(&self) -> Login {
        let Stored { member, password, brokers, .. } = &self.stored;
        let mechanism = Mechanism::named(&brokers.mechanism).unwrap_or(Mechanism::Plain);
        Login { mechanism, user: member.user.clone(), secret: password.as_str().into(), is_token: false }
    }

    fn explain(&self, error: CallError) -> Failure {
        let Member { user, kind, .. } = &self.stored.member;
        match error {
            CallError::Other(failure) => failure,
            CallError::Revoked => Failure::failed(format_args!(
                "the cluster has revoked {user}; start with a new token from `highwater cluster invite --{}`",
                kind.name()
            )),
        }
    }
}

impl Stored {
    pub(crate) fn read(folder: &Folder) -> Result<Option<Self>, Failure> {
        if !folder.has(MEMBER) {
            return Ok(None);
        }

        // The parser's error may quote the password.
        serde_json::from_str(&folder.read(MEMBER)?).map(Some).map_err(|_| {
            let path = folder.path.join(MEMBER);
            Failure::failed(format_args!("{} is damaged; delete it, and join with a new token", path.display()))
        })
    }
}

impl NewKey {
    pub(crate) fn generate() -> Result<Self, Failure> {
        KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).map(Self).map_err(Failure::failed)
    }

    pub(crate) fn request(&self) -> Certify {
        Certify { public_key: self.0.public_key_pem() }
    }

    /// Writes the key and the broker's response into the folder. The listeners reload the keystore by themselves.
    pub(crate) fn store(self, folder: &Folder, password: String, certified: Certified) -> Result<Stored, Failure> {
        let Certified { certificate, lifetime_ms, member, brokers } = certified;
        folder.write(KEYSTORE, &(self.0.serialize_pem() + &certificate))?;

        let stored = Stored { member, password, brokers, certificate_lifetime_ms: lifetime_ms };
        folder.write(MEMBER, &serde_json::to_string_pretty(&stored).expect("it has texts and numbers"))?;
        Ok(stored)
    }
}

impl From<PlatformError> for CallError {
    fn from(error: PlatformError) -> Self {
        let is_revoked = matches!(error, PlatformError::Rejected { status: 401, .. });
        if is_revoked { Self::Revoked } else { Self::Other(Failure::failed(error)) }
    }
}
