//! The clients and credentials that a process creates once, from its configuration.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use highwater_base::config::TlsConfig;
use highwater_http_client::Endpoint;
use highwater_platform::{Kind, Platform, PlatformError, URL_KEY};
use highwater_program::failure::{Failure, invalid};
use highwater_registry_serdes::Registry;
use highwater_sql_engine::{Error, Services};
use tokio::runtime::Handle;

use super::Identity;
use crate::config::{Config, DEFAULT_CONNECT};
use crate::services;

/// How long a request to Kafka Connect may take.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);

/// What all statements of a process share.
pub(crate) struct Context {
    /// With the service's own credentials, for persistent queries.
    pub services: Services,
    /// The registry, if it gets the credentials of callers.
    pub callers_registry: Option<Registry>,
    /// The registry with the service's own credentials, and with retries.
    statements_registry: Registry,
    /// The service's own credentials.
    pub own: Identity,
    pub tls: Option<TlsConfig>,
    /// The REST API of Kafka Connect, unless it is looked up.
    connect: Option<Endpoint>,
    /// The brokers' HTTP listeners, if they are configured.
    platform: Option<Platform>,
    /// The runtime that serves the sockets of blocking calls.
    pub(super) runtime: Handle,
    /// The topics that the server has last listed, and when.
    pub(super) topic_names: Mutex<Option<(Instant, Arc<[String]>)>>,
}

impl Context {
    pub fn new(config: &Config, runtime: Handle) -> Result<Self, Failure> {
        // Persistent queries are not among these clients: each has its application id as its client id.
        let mut keys = config.client_keys();
        keys.entry("client.id".to_owned()).or_insert_with(|| "highwater-sql".to_owned());
        let keys: highwater_client::Config = keys.into_iter().collect();
        let tls = config.tls()?;
        let (client, _) = keys.resolve().map_err(invalid)?;
        let own = Identity::of_service(keys);

        let given = |key| Some(config.text(key)).filter(|urls| !urls.is_empty());
        let platform = given(URL_KEY).map(|urls| Platform::new(urls, client.login.as_ref(), tls.as_ref()));
        let platform = platform.transpose().map_err(invalid)?;

        let connect =
            given("ksql.connect.url").map(|url| Endpoint::new(url, tls.as_ref(), CONNECT_TIMEOUT)).transpose();
        let connect = connect.map_err(|error| invalid(format_args!("ksql.connect.url: {error}")))?;

        let registry_keys = services::registry_keys(config);
        let invalid_key = |error: highwater_client::Error| invalid(format_args!("ksql.{error}"));
        let registry = Registry::new(&registry_keys).map_err(invalid_key)?;
        let statements_registry = Registry::retrying(&registry_keys).map_err(invalid_key)?;

        let kafka_user = client.login.as_ref().map(|login| login.user.as_str());
        let callers_registry = config.calls_registry_as_caller(kafka_user).then(|| registry.clone());
        Ok(Self {
            services: services::of(registry),
            callers_registry,
            statements_registry,
            own,
            tls,
            connect,
            platform,
            runtime,
            topic_names: Mutex::default(),
        })
    }

    /// The URLs of the workers or the servers that have joined the cluster.
    pub fn locate(&self, kind: Kind) -> Result<Option<String>, PlatformError> {
        self.platform.as_ref().map_or(Ok(None), |platform| platform.locate(kind))
    }

    /// The REST API of Kafka Connect.
    pub(super) fn connect(&self) -> Result<Endpoint, Error> {
        if let Some(configured) = &self.connect {
            return Ok(configured.clone());
        }

        let joined =
            self.locate(Kind::Connect).map_err(|why| Error::new(format_args!("cannot find Connect: {why}")))?;
        Endpoint::new(joined.as_deref().unwrap_or(DEFAULT_CONNECT), self.tls.as_ref(), CONNECT_TIMEOUT)
            .map_err(Error::new)
    }

    /// Whether callers' statements reach the registry with the server's permissions.
    pub fn lends_registry_user(&self) -> bool {
        self.callers_registry.is_none()
    }

    /// The services for one caller's statements, which reach the registry as that caller if it is so configured.
    pub(super) fn services_of(&self, identity: &Identity) -> Services {
        let registry = match &identity.authorization {
            Some(header) if !self.lends_registry_user() => self.statements_registry.with_authorization(header.expose()),
            Some(_) | None => self.statements_registry.clone(),
        };
        Services { repairs: Arc::clone(&self.services.repairs), ..services::of(registry) }
    }
}
