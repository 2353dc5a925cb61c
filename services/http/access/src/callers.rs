//! Authenticates a caller by authenticating to the brokers with the caller's password or token.
//!
//! Invariants:
//! * The brokers have accepted a request's credentials at most [`VALIDITY`] ago. Failures are not cached.
//! * Credentials are kept only in memory, for the permission checks of the requests that brought them.
//! * Few checks run at a time, so a flood of passwords delays only new callers at its address.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::rc::Rc;
use std::time::Duration;

use highwater_audit::{Interface, Record};
use highwater_base::config::SecurityProtocol;
use highwater_client::{Config, Connector, Session, SessionError};
use highwater_client_machine::{BOOTSTRAP_ATTEMPT_DELAY, CallError, ClientConfig, Event, Target, admin};
use highwater_fair_pool::{FairPool, Holder};
use highwater_http_server::{Authorization, Rejection};
use highwater_security::Principal;
use highwater_security::acl::{Operation, Resource};
use highwater_security::sasl::{Login, Mechanism};
use ring::hmac;
use tokio::time::Instant;

use crate::{BootstrapOrder, Properties, Reporter, VerdictCache, with_prefix};

/// How long the brokers' verdict on credentials and on permissions is reused.
const VALIDITY: Duration = Duration::from_secs(10);
/// How long a caller is kept. A request's body may arrive well after its authentication.
const RETENTION: Duration = Duration::from_secs(60);
/// The most callers in the cache.
const CALLERS_MAX: usize = 1024;
/// The most checks of one user or address that run at a time.
const CHECKS_MAX: usize = 4;
/// The most requests of one user or address that wait for a check.
const WAITING_MAX: usize = 256;
/// How long the brokers may take for one request.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// The callers whose credentials the brokers have accepted.
pub struct Callers {
    /// The client keys of a caller's connection, without SASL.
    keys: Config,
    bootstrap_order: BootstrapOrder,
    has_tls: bool,
    /// The mechanism for passwords. There is none if the brokers are only known to take tokens.
    mechanism: Option<Mechanism>,
    /// A token does not reveal its user, so a caller's principal is the HMAC of the credentials under this random key.
    key: hmac::Key,
    known: RefCell<BTreeMap<Principal, Rc<Caller>>>,
    waiting: FairPool,
    checking: FairPool,
    interface: Interface,
    audit: Reporter,
}

/// Credentials that the brokers have accepted.
pub struct Caller {
    /// The mechanism, with the user and password or the token.
    pub login: Login,
    /// Who the caller is. Brokers without CheckAccess do not say: the name is then that of the login, or a digest of a
    /// token, and nobody counts as an administrator.
    pub user: Holder,
    /// Whether the brokers have CheckAccess. Apache Kafka and Highwater 0.1.0 do not.
    pub has_check_access: bool,
    /// The permissions that have been checked since.
    pub verdicts: VerdictCache,
    checked_at: Instant,
}

/// Why callers cannot be authenticated with a service's keys.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SetupError {
    #[error("sasl.mechanism: must be one of {}", Mechanism::NAMES.join(", "))]
    UnknownMechanism,
    #[error(transparent)]
    Keys(#[from] highwater_client::Error),
    #[error(transparent)]
    Entropy(std::io::Error),
}

/// Why a client with a caller's credentials cannot be created.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// A client key is invalid, or names a file that cannot be read.
    #[error(transparent)]
    Keys(#[from] highwater_client::Error),
    /// The task that reads the files has panicked or was cancelled.
    #[error(transparent)]
    Interrupted(#[from] tokio::task::JoinError),
}

impl Callers {
    /// Returns `None` if the brokers' listener has no SASL.
    pub(crate) fn new(
        all_keys: &Properties,
        mut keys: Properties,
        interface: Interface,
        audit: &Reporter,
    ) -> Result<Option<Self>, SetupError> {
        keys.extend(with_prefix(all_keys, "rest.authentication."));
        let protocol = keys.get("security.protocol").and_then(|name| SecurityProtocol::named(name.trim()));
        let Some(protocol) = protocol.filter(|protocol| protocol.has_sasl()) else { return Ok(None) };
        let has_tls = protocol.is_encrypted();

        let named = keys.get("sasl.mechanism").or(keys.get("sasl.mechanisms"));
        let mechanism = named.and_then(|name| Mechanism::named(name.trim())).ok_or(SetupError::UnknownMechanism)?;

        // A caller's connection must not inherit the service's own SASL credentials.
        keys.retain(|key, _| !key.starts_with("sasl."));
        keys.insert("security.protocol".to_owned(), if has_tls { "SSL" } else { "PLAINTEXT" }.to_owned());
        let keys: Config = keys.into_iter().collect();
        let (config, _) = keys.resolve()?;

        let secret = highwater_os::seed::<32>().map_err(SetupError::Entropy)?;
        Ok(Some(Self {
            keys,
            bootstrap_order: BootstrapOrder::new(config.bootstrap),
            has_tls,
            mechanism: (mechanism != Mechanism::OAuthBearer).then_some(mechanism),
            key: hmac::Key::new(hmac::HMAC_SHA256, &secret),
            known: RefCell::default(),
            waiting: FairPool::new(WAITING_MAX),
            checking: FairPool::new(CHECKS_MAX),
            interface,
            audit: audit.clone(),
        }))
    }

    /// Whether the brokers take credentials only over TLS.
    pub fn has_tls(&self) -> bool {
        self.has_tls
    }

    /// The order of the bootstrap servers, as the authentications so far suggest it.
    pub fn bootstrap_order(&self) -> &BootstrapOrder {
        &self.bootstrap_order
    }

    /// The principal under which [`find`](Self::find) has the caller.
    ///
    /// # Errors
    /// The credentials are wrong, or cannot be checked.
    pub async fn authenticate(&self, authorization: Authorization, peer: IpAddr) -> Result<Principal, Rejection> {
        // A request without credentials is not audited, since many clients send theirs only after a 401.
        let has_credentials = !matches!(authorization, Authorization::None);
        let login = self.login(authorization).inspect_err(|_| {
            if has_credentials {
                let reason = "the credentials are malformed, or of an unsupported kind".to_owned();
                self.audit.record(Record::unauthenticated(self.interface, None, peer, reason));
            }
        })?;

        // The length keeps the boundary between user and secret unambiguous.
        let credentials = format!("{} {} {}{}", login.mechanism, login.user.len(), login.user, login.secret.expose());
        let digest = hmac::sign(&self.key, credentials.as_bytes());
        let digest = u128::from_be_bytes(*digest.as_ref().first_chunk().expect("SHA-256 has 32 bytes"));
        let principal = Principal::user(&format!("credentials-{digest:032x}"));

        let is_valid = || self.find(&principal).is_some_and(|caller| caller.checked_at.elapsed() < VALIDITY);
        if is_valid() {
            return Ok(principal);
        }

        let holder = self.holder(&principal).unwrap_or_else(|| Holder::unauthenticated(peer));
        let busy = || Rejection::Throttled("Too many authentications are in progress".to_owned());
        let _waiting = self.waiting.try_take(&holder, 1).ok_or_else(busy)?;
        let _checking = self.checking.take(&holder, 1).await;

        // A client's first requests often arrive together.
        if !is_valid() {
            let identified = self.check(&login, peer).await?;
            self.remember(principal.clone(), login, identified);
        }
        Ok(principal)
    }

    /// A caller who was authenticated a short while ago.
    pub fn find(&self, principal: &Principal) -> Option<Rc<Caller>> {
        self.known.borrow().get(principal).cloned()
    }

    /// The user behind a principal of [`authenticate`](Self::authenticate).
    pub fn holder(&self, principal: &Principal) -> Option<Holder> {
        self.find(principal).map(|caller| caller.user.clone())
    }

    /// A function that configures a client with a caller's credentials and addresses. It blocks while it reads TLS files.
    pub fn client(
        &self,
        login: &Login,
        origins: &[IpAddr],
    ) -> impl Fn() -> Result<(ClientConfig, Connector), highwater_client::Error> + Send + Sync + use<> {
        let keys = self.keys.clone();
        let login = login.clone();
        let origins = origins.to_vec();
        let bootstrap_order = self.bootstrap_order.clone();
        move || {
            let (mut config, connector) = keys.resolve()?;
            bootstrap_order.sort(&mut config.bootstrap);
            config.login = Some(login.clone());
            config.forwarded_for.clone_from(&origins);
            config.call_timeout = CALL_TIMEOUT;
            config.create_topics = false;
            Ok((config, connector))
        }
    }

    /// A client with a caller's credentials and addresses.
    ///
    /// # Errors
    /// A file of the keys cannot be read.
    pub async fn session(&self, login: &Login, origins: &[IpAddr]) -> Result<Session, OpenError> {
        let (config, connector) = tokio::task::spawn_blocking(self.client(login, origins)).await??;
        Ok(Session::with_connector(&config, connector))
    }

    /// Removes credentials from memory once no request can need them.
    pub async fn keep_forgetting(self: Rc<Self>) {
        loop {
            tokio::time::sleep(VALIDITY).await;
            self.known.borrow_mut().retain(|_, caller| caller.checked_at.elapsed() < RETENTION);
        }
    }

    fn login(&self, authorization: Authorization) -> Result<Login, Rejection> {
        let (mechanism, user, secret) = match (authorization, self.mechanism) {
            // A NUL in the name would shift the fields of PLAIN's message.
            (Authorization::Basic { user, password }, Some(mechanism)) if !user.contains('\0') => {
                (mechanism, user, password)
            }
            (Authorization::Bearer(token), _) => (Mechanism::OAuthBearer, String::new(), token),
            (Authorization::None | Authorization::Invalid | Authorization::Basic { .. }, mechanism) => {
                let wanted = if mechanism.is_some() { "user and password (Basic), or a token" } else { "token" };
                let message = format!("Unauthorized: this listener requires a Kafka {wanted} (Bearer)");
                return Err(Rejection::Unauthenticated(message));
            }
        };
        Ok(Login { mechanism, user, secret, is_token: false })
    }

    /// Authenticates to the brokers, with a request that needs no permission. A failure is audited.
    async fn check(&self, login: &Login, peer: IpAddr) -> Result<Option<Holder>, Rejection> {
        let unavailable = || Rejection::Unavailable("The brokers cannot check the credentials at present".to_owned());
        let (rejection, reason) = match self.session(login, &[]).await {
            Err(error) => (unavailable(), error.to_string()),
            Ok(mut session) => match self.identify_and_reorder(&mut session).await {
                Ok(user) => return Ok(user),
                Err(SessionError::Refused(reason)) => {
                    (Rejection::Unauthenticated("Unauthorized: the credentials are not valid".to_owned()), reason)
                }
                Err(error) => (unavailable(), error.to_string()),
            },
        };

        self.audit.record(Record::unauthenticated(self.interface, Some(&login.user), peer, reason));
        Err(rejection)
    }

    /// Like [`identify`], and demotes the bootstrap servers that the new session has tried in vain.
    async fn identify_and_reorder(&self, session: &mut Session) -> Result<Option<Holder>, SessionError> {
        let first = self.bootstrap_order.first();
        let started = Instant::now();
        let outcome = identify(session).await;

        // A session does not report a server that it is still waiting for.
        let is_suspect = matches!(outcome, Err(SessionError::Call(_))) || started.elapsed() >= BOOTSTRAP_ATTEMPT_DELAY;
        if is_suspect && let Some(first) = &first {
            self.bootstrap_order.demote(first);
        }
        while let Some(event) = session.take_event() {
            if let Event::Unreachable { address, .. } = event {
                self.bootstrap_order.demote(&address);
            }
        }
        outcome
    }

    fn remember(&self, principal: Principal, login: Login, identified: Option<Holder>) {
        let has_check_access = identified.is_some();
        let presumed = if login.user.is_empty() { principal.clone() } else { Principal::user(&login.user) };
        let user = identified.unwrap_or(Holder { principal: presumed, is_administrator: false });
        let caller =
            Caller { login, user, has_check_access, verdicts: VerdictCache::default(), checked_at: Instant::now() };

        let mut known = self.known.borrow_mut();
        known.insert(principal, Rc::new(caller));

        if known.len() > CALLERS_MAX {
            let oldest = known.iter().min_by_key(|(_, caller)| caller.checked_at).map(|(key, _)| key.clone());
            known.remove(&oldest.expect("the cache is not empty"));
        }
    }
}

/// The user of a session, if the brokers say who it is.
async fn identify(session: &mut Session) -> Result<Option<Holder>, SessionError> {
    let request = admin::acls::check(None, [(Operation::AlterConfigs, Resource::CLUSTER)]);
    match session.call(Target::Any, request).await {
        Ok(response) => Ok(response.user.map(|name| Holder {
            principal: Principal::named(&name, response.is_first_administrator),
            is_administrator: response.allowed == [true],
        })),
        // Only a response proves that the brokers have accepted the credentials.
        Err(SessionError::Call(CallError::Unsupported(_))) => {
            session.call(Target::Any, admin::cluster::metadata()).await.map(|_| None)
        }
        Err(error) => Err(error),
    }
}
