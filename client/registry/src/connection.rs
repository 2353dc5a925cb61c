//! The transport to a registry: HTTP, or calls to a mock.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use highwater_base::config::TlsConfig;
use highwater_client::{Config, Error};
use highwater_formats::registry_client::{MEDIA_TYPE, Transport};
use highwater_http::{Method, Response};
use highwater_http_client::Endpoint;

use crate::mock::Mock;

/// A request blocks its thread, and must not outlast the session of a group.
const TIMEOUT: Duration = Duration::from_secs(3);

#[doc(hidden)]
#[derive(Clone)]
pub struct Connection(Peer);

#[derive(Clone)]
enum Peer {
    Http(Http),
    Mock(Mock),
}

#[derive(Clone)]
struct Http {
    endpoint: Arc<Endpoint>,
    authorization: Option<String>,
}

impl Connection {
    pub(crate) fn new(config: &Config) -> Result<Self, Error> {
        let Some(url) = setting(config, "schema.registry.url") else {
            return Err(Error::Config("schema.registry.url is required".to_owned()));
        };
        match url.strip_prefix("mock://") {
            Some(name) => Ok(Self(Peer::Mock(Mock::named(name)))),
            None => Ok(Self(Peer::Http(Http::new(url, config)?))),
        }
    }

    pub(crate) fn with_authorization(&self, header: &str) -> Self {
        let mut connection = self.clone();
        if let Peer::Http(http) = &mut connection.0 {
            http.authorization = http.endpoint.is_private().then(|| header.to_owned());
        }
        connection
    }

    pub(crate) fn mock() -> Self {
        Self(Peer::Mock(Mock::default()))
    }
}

impl Transport for Connection {
    fn send(&self, method: Method, target: &str, body: Option<&[u8]>) -> Result<Response, String> {
        match &self.0 {
            Peer::Http(http) => http.send(method, target, body),
            Peer::Mock(mock) => mock.send(method, target, body),
        }
    }
}

impl Http {
    fn new(url: &str, config: &Config) -> Result<Self, Error> {
        let mut ssl = BTreeMap::new();
        for (key, value) in config.keys() {
            if let Some(key) = key.strip_prefix("schema.registry.") {
                ssl.insert(key.to_owned(), value.clone());
            }
        }
        ssl.insert("security.protocol".to_owned(), "SSL".to_owned());
        let tls = TlsConfig::of_client(&ssl).map_err(|error| Error::Config(format!("schema.registry: {error}")))?;
        let endpoint = Endpoint::new(url, tls.as_ref(), TIMEOUT)
            .map_err(|error| Error::Config(format!("schema.registry.url: {error}")))?;

        let basic = setting(config, "basic.auth.user.info").map(|info| format!("Basic {}", BASE64.encode(info)));
        let bearer = setting(config, "bearer.auth.token").map(|token| format!("Bearer {token}"));
        let authorization = basic.or(bearer);
        if authorization.is_some() && !endpoint.is_private() {
            return Err(Error::Config("credentials need a schema.registry.url with https".to_owned()));
        }
        Ok(Self { endpoint: Arc::new(endpoint), authorization })
    }
}

impl Transport for Http {
    fn send(&self, method: Method, target: &str, body: Option<&[u8]>) -> Result<Response, String> {
        let mut headers = vec![("Content-Type", MEDIA_TYPE)];
        if let Some(authorization) = &self.authorization {
            headers.push(("Authorization", authorization));
        }
        match self.endpoint.send(&format!("{method:?}").to_uppercase(), target, &headers, body) {
            Ok((status, body)) => Ok(Response::new(status, MEDIA_TYPE, body)),
            Err(error) => Err(format!("{}: {error}", self.endpoint.url())),
        }
    }
}

fn setting<'a>(config: &'a Config, key: &str) -> Option<&'a str> {
    config.keys().get(key).map(|value| value.trim())
}
