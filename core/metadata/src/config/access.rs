//! Typed configuration of authentication and authorization.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_keys::{Reader, Refusal, Value};
use highwater_security::Secret;
use highwater_security::acl::Policy;
use highwater_security::sasl::{BearerRules, Credential, Login, Mechanism, jaas_options};

use super::access_keys::super_users;
use super::listener::Listener;
use super::mapping::MappingRules;
use super::{Configs, TlsConfig, listener_keys};

/// The authentication and authorization settings of a broker.
#[derive(Clone, Debug, PartialEq)]
pub struct AccessConfig {
    /// The authentication settings of each listener, by listener name.
    pub logins: BTreeMap<String, LoginConfig>,
    /// The SASL credentials for authentication between nodes, if their listener uses SASL. They cannot be stored in the
    /// metadata, because a node needs them to fetch the metadata.
    pub node_login: Option<Login>,
    /// `connection.failed.authentication.delay.ms`.
    pub failure_delay: Duration,
    /// `None` if no authorizer is configured: every request is allowed.
    pub policy: Option<Policy>,
    /// `unsafe.allow.security.downgrade`.
    pub allows_downgrade: bool,
    /// `None` if delegation tokens are disabled.
    pub tokens: Option<TokenConfig>,
    /// The first administrator, created if this node bootstraps the cluster. The driver sets it after it has saved the
    /// password.
    pub administrator: Option<(String, Vec<Credential>)>,
}

/// The authentication settings of one listener.
#[derive(Clone, Debug, PartialEq)]
pub struct LoginConfig {
    /// `sasl.enabled.mechanisms`; empty on a listener without SASL.
    pub mechanisms: Vec<Mechanism>,
    /// `connections.max.reauth.ms` of the mechanisms that have a limit.
    pub session_max: BTreeMap<Mechanism, Duration>,
    /// The passwords in the `user_NAME` options of `sasl.jaas.config`, by user.
    pub users: BTreeMap<String, Secret>,
    /// `ssl.principal.mapping.rules`.
    pub mapping_rules: MappingRules,
    /// Present if OAUTHBEARER is enabled.
    pub bearer: Option<BearerConfig>,
}

/// The keys that begin with `sasl.oauthbearer.`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BearerConfig {
    /// The claims that a token must have.
    pub rules: Arc<BearerRules>,
    /// The URL from which the driver loads the issuer's signing keys.
    pub keys_url: String,
    /// The `ssl.*` options of `sasl.jaas.config`, for an `https:` URL.
    pub keys_tls: TlsConfig,
    /// The interval at which the driver reloads them.
    pub keys_refresh: Duration,
}

/// The keys that begin with `delegation.token.`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenConfig {
    /// `secret.key`.
    pub secret_key: Secret,
    /// `expiry.time.ms`.
    pub renewal_ms_max: i64,
    /// `max.lifetime.ms`.
    pub lifetime_ms_max: i64,
}

impl AccessConfig {
    pub(super) fn read<F: Fn(&str) -> Option<Value>>(
        read: &Reader<F>,
        settings: &Configs,
        listeners: &[Listener],
        internal: &str,
    ) -> Result<Self, Refusal> {
        let mut logins = BTreeMap::new();
        let mut node_login = None;
        for listener in listeners {
            let mut login = LoginConfig::read(settings, listener)?;
            if listener.protocol.has_sasl() && listener.name.eq_ignore_ascii_case(internal) {
                let own = node_login.insert(read_inter_broker_credentials(settings, listener)?);
                let mechanisms = vec![own.mechanism];
                let session_max = BTreeMap::new();
                login = LoginConfig { mechanisms, session_max, bearer: None, users: BTreeMap::new(), ..login };
            }
            logins.insert(listener.name.clone(), login);
        }

        let policy = Policy {
            super_users: super_users(&read.text("super.users")).expect("they passed their check").into_iter().collect(),
            is_open_without_rules: read.boolean("allow.everyone.if.no.acl.found"),
        };
        let tokens =
            read.maybe_text("delegation.token.secret.key").filter(|key| !key.is_empty()).map(|key| TokenConfig {
                secret_key: key.into(),
                renewal_ms_max: read.integer("delegation.token.expiry.time.ms"),
                lifetime_ms_max: read.integer("delegation.token.max.lifetime.ms"),
            });

        Ok(Self {
            logins,
            node_login,
            failure_delay: Duration::from_millis(read.integer("connection.failed.authentication.delay.ms")),
            policy: (!read.text("authorizer.class.name").is_empty()).then_some(policy),
            allows_downgrade: read.boolean("unsafe.allow.security.downgrade"),
            tokens,
            administrator: None,
        })
    }
}

impl LoginConfig {
    fn read(settings: &Configs, listener: &Listener) -> Result<Self, Refusal> {
        const KEY: &str = "sasl.enabled.mechanisms";
        let read = listener_keys::reader(settings, &listener.name);
        let read_for = |mechanism| listener_keys::mechanism_reader(settings, &listener.name, mechanism);
        let named = if listener.protocol.has_sasl() { read.list(KEY) } else { Vec::new() };
        if listener.protocol.has_sasl() && named.is_empty() {
            return Err(Refusal::contradiction(
                KEY,
                "listeners",
                &format!("listener {} needs a SASL mechanism", listener.name),
            ));
        }

        let mechanisms: Vec<_> = named.iter().filter_map(|name| Mechanism::named(name)).collect();
        let rules = MappingRules::parse(&read.text("ssl.principal.mapping.rules"));
        let session_max = |mechanism: &Mechanism| {
            let max = Duration::from_millis(read_for(*mechanism).integer("connections.max.reauth.ms"));
            (!max.is_zero()).then_some((*mechanism, max))
        };
        let has_bearer = mechanisms.contains(&Mechanism::OAuthBearer);

        Ok(Self {
            bearer: has_bearer.then(|| BearerConfig::read(&read_for(Mechanism::OAuthBearer))).transpose()?,
            session_max: mechanisms.iter().filter_map(session_max).collect(),
            users: read_users(settings, listener, &mechanisms),
            mechanisms,
            mapping_rules: rules.expect("the rules passed their check"),
        })
    }
}

impl BearerConfig {
    /// Issuer and audience are required, because one key often signs tokens for many tenants and services.
    fn read<F: Fn(&str) -> Option<Value>>(read: &Reader<F>) -> Result<Self, Refusal> {
        const AUDIENCE: &str = "sasl.oauthbearer.expected.audience";
        let missing = |key: &str| {
            Refusal::contradiction("sasl.enabled.mechanisms", key, "OAUTHBEARER requires a value for the second key")
        };
        let text = |key: &str| read.maybe_text(key).filter(|text| !text.is_empty()).ok_or_else(|| missing(key));

        let keys_url = text("sasl.oauthbearer.jwks.endpoint.url")?;
        let rules = BearerRules {
            issuer: text("sasl.oauthbearer.expected.issuer")?,
            audiences: Some(read.list(AUDIENCE)).filter(|list| !list.is_empty()).ok_or_else(|| missing(AUDIENCE))?,
            scopes: read.list("sasl.oauthbearer.required.scope"),
            scope_claim: read.text("sasl.oauthbearer.scope.claim.name"),
            user_claim: read.text("sasl.oauthbearer.sub.claim.name"),
            clock_skew: Duration::from_secs(read.integer("sasl.oauthbearer.clock.skew.seconds")),
        };

        let keys_refresh = Duration::from_millis(read.integer("sasl.oauthbearer.jwks.endpoint.refresh.ms"));
        let options = read.maybe_text("sasl.jaas.config").and_then(|line| jaas_options(&line).ok());
        let keys_tls = TlsConfig::of_jaas_options(&options.unwrap_or_default())?;
        Ok(Self { rules: rules.into(), keys_url, keys_tls, keys_refresh })
    }
}

/// The users in the JAAS entries of a listener's password mechanisms.
fn read_users(settings: &Configs, listener: &Listener, mechanisms: &[Mechanism]) -> BTreeMap<String, Secret> {
    let mut users = BTreeMap::new();
    for mechanism in mechanisms.iter().filter(|mechanism| **mechanism != Mechanism::OAuthBearer) {
        let entry =
            listener_keys::mechanism_reader(settings, &listener.name, *mechanism).maybe_text("sasl.jaas.config");
        for (option, password) in entry.and_then(|entry| jaas_options(&entry).ok()).unwrap_or_default() {
            if let Some(user) = option.strip_prefix("user_") {
                users.insert(user.to_owned(), password);
            }
        }
    }
    users
}

pub(super) fn read_inter_broker_credentials(settings: &Configs, listener: &Listener) -> Result<Login, Refusal> {
    const KEY: &str = "sasl.jaas.config";
    let name = listener_keys::reader(settings, &listener.name).text("sasl.mechanism.inter.broker.protocol");
    let mechanism = Mechanism::named(&name).expect("it passed its check");
    // Kafka's files have one JAAS entry per mechanism, and only one of them needs to name a user.
    let mut lines =
        listener_keys::overrides(settings, &listener.name, KEY).chain(settings.get(KEY).map(String::as_str));
    lines.find_map(|line| Login::of_options(mechanism, &jaas_options(line).ok()?)).ok_or_else(|| {
        let reason =
            format!("the inter-broker listener {} uses SASL, which requires a username and a password", listener.name);
        Refusal::contradiction("listener.security.protocol.map", KEY, &reason)
    })
}
