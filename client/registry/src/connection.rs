//! The transport to a registry: HTTP, or calls to a mock.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_base::config::TlsConfig;
use highwater_client::{Config, Error};
use highwater_formats::registry_client::{MEDIA_TYPE, Transport};
use highwater_http::{Method, Response};
use highwater_http_client::{Credentials, Endpoint};

use crate::mock::Mock;
use crate::retries::{RETRY_TIMEOUT, Retries};

/// A request blocks its thread, and must not outlast the session of a group.
const TIMEOUT: Duration = Duration::from_secs(3);

#[doc(hidden)]
#[derive(Clone)]
pub struct Connection {
    peer: Peer,
    retries: Option<Arc<Retries>>,
}

#[derive(Clone)]
enum Peer {
    Http(Arc<Endpoint>),
    Mock(Mock),
}

impl Connection {
    pub(crate) fn new(config: &Config) -> Result<Self, Error> {
        Ok(Self { peer: Peer::new(config, TIMEOUT)?, retries: None })
    }

    pub(crate) fn retrying(config: &Config) -> Result<Self, Error> {
        Ok(Self { peer: Peer::new(config, RETRY_TIMEOUT)?, retries: Some(Arc::default()) })
    }

    pub(crate) fn with_authorization(&self, header: &str) -> Self {
        let mut connection = self.clone();
        if let Peer::Http(endpoint) = &mut connection.peer {
            let credentials = endpoint.is_private().then(|| Credentials::verbatim(header));
            *endpoint = Arc::new(Endpoint::clone(endpoint).with_credentials(credentials));
        }
        connection
    }

    pub(crate) fn mock() -> Self {
        Self { peer: Peer::Mock(Mock::default()), retries: None }
    }
}

impl Transport for Connection {
    fn send(&self, method: Method, target: &str, body: Option<&[u8]>) -> Result<Response, String> {
        match &self.retries {
            // A deletion whose response was lost would fail the second time.
            Some(retries) if method != Method::Delete => retries.run(|| self.peer.send(method, target, body)),
            Some(_) | None => self.peer.send(method, target, body),
        }
    }
}

impl Peer {
    fn new(config: &Config, timeout: Duration) -> Result<Self, Error> {
        let Some(url) = setting(config, "schema.registry.url") else {
            return Err(Error::Config("schema.registry.url is required".to_owned()));
        };
        match url.strip_prefix("mock://") {
            Some(name) => Ok(Self::Mock(Mock::named(name))),
            None => Ok(Self::Http(Arc::new(endpoint(url, config, timeout)?))),
        }
    }

    fn send(&self, method: Method, target: &str, body: Option<&[u8]>) -> Result<Response, String> {
        match self {
            Self::Http(endpoint) => {
                endpoint.call_registry(method, target, MEDIA_TYPE, body).map_err(|error| error.to_string())
            }
            Self::Mock(mock) => mock.send(method, target, body),
        }
    }
}

/// The registry at `url`, with the TLS settings and the credentials of `config`.
fn endpoint(url: &str, config: &Config, timeout: Duration) -> Result<Endpoint, Error> {
    let mut ssl = BTreeMap::new();
    for (key, value) in config.keys() {
        if let Some(key) = key.strip_prefix("schema.registry.") {
            ssl.insert(key.to_owned(), value.clone());
        }
    }
    ssl.insert("security.protocol".to_owned(), "SSL".to_owned());
    let tls = TlsConfig::of_client(&ssl).map_err(|error| Error::Config(format!("schema.registry: {error}")))?;
    let endpoint = Endpoint::new(url, tls.as_ref(), timeout)
        .map_err(|error| Error::Config(format!("schema.registry.url: {error}")))?;

    let basic = setting(config, "basic.auth.user.info").map(Credentials::user_info);
    let bearer = setting(config, "bearer.auth.token").map(Credentials::bearer);
    let credentials = basic.or(bearer);
    if credentials.is_some() && !endpoint.is_private() {
        return Err(Error::Config("credentials need a schema.registry.url with https".to_owned()));
    }
    Ok(endpoint.with_credentials(credentials))
}

fn setting<'a>(config: &'a Config, key: &str) -> Option<&'a str> {
    config.keys().get(key).map(|value| value.trim())
}
