//! TLS for outgoing connections.

mod database;

use std::sync::Arc;

use highwater_base::config::TlsConfig;
use highwater_client::tls::{self, Trust};
use highwater_connect_api::{Access, Error, Properties, Result};
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use self::database::DatabaseVerifier;
use crate::socket::CONNECT_TIMEOUT;
use crate::{Stream, allowed_path};

/// What a client trusts and presents.
#[derive(Clone, Debug)]
pub struct Tls(Arc<ClientConfig>);

impl Tls {
    /// From Kafka's `ssl.*` keys, with Java's or librdkafka's names. Without a truststore it trusts the system's CAs.
    pub fn new(access: &Access, keys: &Properties) -> Result<Self> {
        let config = parse(access, keys)?;
        Ok(Self(Arc::new(tls::client_config(&config).map_err(Error::config)?)))
    }

    /// Like [`new`](Self::new), but it accepts any server: the `require` mode of database clients, which only encrypts.
    pub fn unverified(access: &Access, keys: &Properties) -> Result<Self> {
        Self::with_trust(&parse(access, keys)?, None)
    }

    /// Like [`new`](Self::new), but it also accepts the older kinds of certificates that database clients accept.
    pub fn for_database(access: &Access, keys: &Properties) -> Result<Self> {
        let config = parse(access, keys)?;
        Self::with_trust(&config, Some(Trust::of(&config).map_err(Error::config)?))
    }

    fn with_trust(config: &TlsConfig, trust: Option<Trust>) -> Result<Self> {
        let own = config.keystore.as_ref().map(tls::certified_key).transpose().map_err(Error::config)?;
        let client = tls::client_config_with(config, own, Arc::new(DatabaseVerifier::new(trust, config.checks_names)));
        Ok(Self(Arc::new(client.map_err(Error::config)?)))
    }

    /// Performs the handshake with `host`.
    pub async fn handshake(&self, host: &str, stream: TcpStream) -> Result<Box<dyn Stream>> {
        let name = ServerName::try_from(host.trim_matches(['[', ']']).to_owned())
            .map_err(|_| Error::config(format_args!("{host} is not a valid server name")))?;
        let handshake = TlsConnector::from(Arc::clone(&self.0)).connect(name, stream);
        match tokio::time::timeout(CONNECT_TIMEOUT, handshake).await.unwrap_or_else(|late| Err(late.into())) {
            Ok(stream) => Ok(Box::new(stream)),
            Err(error) => Err(Error::unavailable(format_args!("the TLS handshake with {host} failed: {error}"))
                .with_remedy("Check that the port serves TLS and that the configured CA has signed its certificate.")),
        }
    }
}

fn parse(access: &Access, keys: &Properties) -> Result<TlsConfig> {
    let mut keys = keys.clone();
    keys.insert("security.protocol".to_owned(), "SSL".to_owned());
    let config = TlsConfig::of_client(&keys).map_err(Error::config)?.expect("the protocol has TLS");

    for file in config.files() {
        allowed_path(access, file)?;
    }
    Ok(config)
}
