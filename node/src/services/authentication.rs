//! Authenticates HTTP callers as the shared Kafka listener would: Basic as PLAIN against the SCRAM credentials, Bearer
//! as OAUTHBEARER, and otherwise by the client certificate.
//!
//! Invariants:
//! * Credentials that have passed are remembered only until the metadata changes, so a deleted user is locked out as
//!   soon as this broker knows of it.
//! * Few expensive checks run at a time, off the thread. A flood of passwords delays only new callers at its address.

use std::cell::RefCell;
use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError};

use highwater_audit::{Interface, Record};
use highwater_audit_shared::SharedJournal;
use highwater_client::Clock;
use highwater_client::tls::{RevocationCheck, Revocations, Summary};
use highwater_core::config::BrokerConfig;
use highwater_core::gateway::{ListenerAccounts, identify};
use highwater_core::ids::Offset;
use highwater_core::metadata::Image;
use highwater_core::usage::{UNKNOWN_USER, UsageTable};
use highwater_fair_pool::{FairPool, Holder};
use highwater_http_server::{Authorization, Credentials, Rejection};
use highwater_registry::CALL_TIMEOUT;
use highwater_security::Principal;
use highwater_security::sasl::{Exchange, Failure, Identity, Mechanism, Nonces, SigningKeys, Step};
use ring::hmac;
use rustls::Side;
use rustls::pki_types::CertificateDer;

use crate::shard::Images;

/// How long credentials are remembered, in milliseconds. It bounds the use of a signing key that was withdrawn.
const REMEMBERED_MS_MAX: i64 = 60_000;
/// The most credentials that are remembered.
const REMEMBERED_MAX: usize = 10_000;
/// The most requests of one user or address that wait for a check, or for the delay after a failed one.
const CHECKS_MAX: usize = 256;
/// The client id under which failed logins are counted.
const CLIENT_ID: &str = "http";

/// The authenticator of HTTP callers, with a cache of verified credentials.
pub(super) struct Authenticator {
    config: Arc<BrokerConfig>,
    images: Images,
    signing_keys: Option<Arc<dyn SigningKeys>>,
    revocations: Option<Arc<dyn Revocations>>,
    /// Remembered credentials are known only by their HMAC under this random key.
    key: hmac::Key,
    remembered: RefCell<HashMap<Vec<u8>, Remembered>>,
    waiting: FairPool,
    checking: FairPool,
    clock: Clock,
    failures: FailureLog,
}

/// Where failed authentications are recorded and counted.
pub(super) struct FailureLog {
    pub audit: SharedJournal,
    pub usage: Arc<Mutex<UsageTable>>,
}

/// Credentials that have passed a check.
struct Remembered {
    principal: Principal,
    /// The version of the metadata that they were checked against.
    image: Offset,
    until_ms: i64,
}

/// Why a check of credentials has failed. The message is for the operator only.
#[derive(Debug, thiserror::Error)]
enum CheckError {
    #[error("{0}")]
    Rejected(Failure),
    /// The mechanism wants a second message, which HTTP cannot supply.
    #[error("")]
    Incomplete,
    #[error(transparent)]
    Interrupted(#[from] tokio::task::JoinError),
}

impl Authenticator {
    pub(super) fn new(
        config: Arc<BrokerConfig>,
        images: Images,
        signing_keys: Option<Arc<dyn SigningKeys>>,
        revocations: Option<Arc<dyn Revocations>>,
        key: [u8; 32],
        clock: Clock,
        failures: FailureLog,
    ) -> Self {
        Self {
            config,
            images,
            signing_keys,
            revocations,
            key: hmac::Key::new(hmac::HMAC_SHA256, &key),
            remembered: RefCell::default(),
            waiting: FairPool::new(CHECKS_MAX),
            checking: FairPool::new(1),
            clock,
            failures,
        }
    }

    pub(super) async fn authenticate(&self, credentials: Credentials, peer: IpAddr) -> Result<Principal, Rejection> {
        let image = self.image().await.ok_or_else(|| Rejection::Unavailable("The broker is starting".to_owned()))?;
        let audit = |rejection: &Rejection| {
            if let Rejection::Unauthenticated(reason) = rejection {
                self.failures.note(&credentials, peer, UNKNOWN_USER, reason.clone());
            }
        };

        let subject = self.subject(&credentials.certificates).inspect_err(audit)?;
        let listener = self.config.http.security_listener;
        if !self.config.listeners[listener].protocol.has_sasl() {
            let identity = identify(&self.config, listener, subject.as_deref());
            return identity
                .map(|identity| identity.principal)
                .map_err(|error| Rejection::Unauthenticated(error.to_string()))
                .inspect_err(audit);
        }

        let (mechanism, message) = self.sasl_message(&credentials.authorization).inspect_err(audit)?;
        let known_as = hmac::sign(&self.key, format!("{mechanism} {message}").as_bytes()).as_ref().to_vec();
        if let Some(principal) = self.recall(&known_as, &image) {
            return Ok(principal);
        }

        let holder = match self.remembered.borrow().get(&known_as) {
            Some(outdated) => self.holder(&outdated.principal, peer),
            None => Holder::unauthenticated(peer),
        };
        let busy = || Rejection::Throttled("Too many authentications are in progress".to_owned());
        let _waiting = self.waiting.try_take(&holder, 1).ok_or_else(busy)?;
        let checking = self.checking.take(&holder, 1).await;
        // A client's first requests often arrive together.
        if let Some(principal) = self.recall(&known_as, &image) {
            return Ok(principal);
        }
        let error = match self.check(mechanism, &message, &image).await {
            Ok(identity) => return Ok(self.remember(known_as, identity, &image)),
            Err(error) => error,
        };

        // The delay after a failure must not hold up the checks of other callers.
        drop(checking);
        let user = if let CheckError::Rejected(Failure::WrongPassword(user)) = &error { user } else { UNKNOWN_USER };
        self.failures.note(&credentials, peer, user, error.to_string());
        tokio::time::sleep(self.config.access.failure_delay).await;
        Err(Rejection::Unauthenticated("Unauthorized: the credentials are not valid".to_owned()))
    }

    /// Whose shares an authenticated caller uses.
    pub(super) fn holder(&self, principal: &Principal, peer: IpAddr) -> Holder {
        Holder::new(principal, peer, self.images.borrow().as_ref().and_then(|image| image.authorizer()))
    }

    /// The current metadata, or `None` if the broker has none in time.
    ///
    /// A client that connects while the broker starts waits, as on a Kafka listener. Not every client retries a 503.
    async fn image(&self) -> Option<Arc<Image>> {
        let mut images = self.images.clone();
        let Ok(Ok(image)) = tokio::time::timeout(CALL_TIMEOUT, images.wait_for(Option::is_some)).await else {
            return None;
        };
        image.clone()
    }

    /// The subject of the client's certificate, if it has one.
    fn subject(&self, chain: &[CertificateDer<'static>]) -> Result<Option<String>, Rejection> {
        let Some((own, revocations)) = chain.first().zip(self.revocations.as_ref()) else { return Ok(None) };
        let is_revoked = RevocationCheck::new(Arc::clone(revocations), chain, Side::Client).is_revoked();
        match Summary::of(own).filter(|_| !is_revoked) {
            Some(summary) => Ok(Some(summary.subject)),
            None => Err(Rejection::Unauthenticated("Unauthorized: the certificate is no longer valid".to_owned())),
        }
    }

    /// The first message of the SASL exchange that stands for a header, if the listener has such a mechanism.
    fn sasl_message(&self, authorization: &Authorization) -> Result<(Mechanism, String), Rejection> {
        let name = &self.config.listeners[self.config.http.security_listener].name;
        let enabled = &self.config.access.logins[name].mechanisms;
        let has_passwords = enabled.iter().any(|mechanism| *mechanism != Mechanism::OAuthBearer);
        match authorization {
            // A NUL in the name would shift the fields of the message.
            Authorization::Basic { user, password } if has_passwords && !user.contains('\0') => {
                Ok((Mechanism::Plain, format!("\0{user}\0{}", password.expose())))
            }
            Authorization::Bearer(token) if enabled.contains(&Mechanism::OAuthBearer) => {
                Ok((Mechanism::OAuthBearer, format!("n,,\x01auth=Bearer {}\x01\x01", token.expose())))
            }
            Authorization::None | Authorization::Invalid | Authorization::Basic { .. } | Authorization::Bearer(_) => {
                let wanted = if has_passwords { "a user and password (Basic)" } else { "a token (Bearer)" };
                Err(Rejection::Unauthenticated(format!("Unauthorized: this listener requires {wanted}")))
            }
        }
    }

    /// Runs a SASL exchange of one message.
    async fn check(&self, mechanism: Mechanism, message: &str, image: &Image) -> Result<Identity, CheckError> {
        let accounts = ListenerAccounts {
            config: &self.config,
            image,
            listener: self.config.http.security_listener,
            signing_keys: self.signing_keys.clone(),
            now: self.clock.now().wall,
        };

        // Only SCRAM draws nonces.
        let mut step =
            Exchange::new(mechanism).step(message.as_bytes(), &accounts, &mut Nonces::new(&[]), accounts.now.0);
        if let Step::Slow(check) = step {
            step = tokio::task::spawn_blocking(|| check.run()).await?;
        }

        match step {
            Step::Done(identity, _) => Ok(identity),
            Step::Failed(failure) => Err(CheckError::Rejected(failure)),
            Step::Challenge(exchange, _) => {
                Err(exchange.failure().map_or(CheckError::Incomplete, CheckError::Rejected))
            }
            Step::Slow(_) => unreachable!("a check completes or fails the authentication"),
        }
    }

    fn recall(&self, known_as: &[u8], image: &Image) -> Option<Principal> {
        let remembered = self.remembered.borrow();
        let now_ms = self.clock.now().wall.0;
        let entry = remembered.get(known_as)?;
        let is_valid = entry.image == image.offset() && now_ms < entry.until_ms;
        is_valid.then(|| entry.principal.clone())
    }

    fn remember(&self, known_as: Vec<u8>, identity: Identity, image: &Image) -> Principal {
        let mut remembered = self.remembered.borrow_mut();
        if remembered.len() >= REMEMBERED_MAX {
            remembered.clear();
        }

        let until_ms = (self.clock.now().wall.0 + REMEMBERED_MS_MAX).min(identity.expires_ms.unwrap_or(i64::MAX));
        remembered
            .insert(known_as, Remembered { principal: identity.principal.clone(), image: image.offset(), until_ms });
        identity.principal
    }
}

impl FailureLog {
    /// `user` is counted. It must exist, since anybody can make up names.
    fn note(&self, credentials: &Credentials, peer: IpAddr, user: &str, reason: String) {
        let claimed = match &credentials.authorization {
            // Many clients send their credentials only after a 401.
            Authorization::None if credentials.certificates.is_empty() => return,
            Authorization::Basic { user, .. } => Some(user.as_str()),
            Authorization::None | Authorization::Invalid | Authorization::Bearer(_) => None,
        };
        self.audit.record(Record::unauthenticated(Interface::Http, claimed, peer, reason));
        self.usage.lock().unwrap_or_else(PoisonError::into_inner).row(user, CLIENT_ID).failed_logins += 1;
    }
}
