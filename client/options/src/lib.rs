//! Reads a `client.properties` as Kafka's tools and librdkafka do.
//!
//! Producer and consumer tuning keys are ignored, so that one file serves all programs.

#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod login;

use std::fmt;
use std::path::Path;

use highwater_base::config::{Configs, TlsConfig};
use highwater_client::Connector;
use highwater_client::keys::{self, Security, parse_address};
use highwater_client_machine::{Address, ClientConfig, Login};
use highwater_platform::{Platform, PlatformError, URL_KEY};
use highwater_text::{Comments, properties, text_file};

/// The largest file.
const FILE_BYTES_MAX: u64 = 1024 * 1024;

/// The connection settings in a file. The default applies without one.
#[derive(Clone, Default)]
pub struct ClientProperties {
    /// `bootstrap.servers`.
    bootstrap: Vec<Address>,
    /// `client.id`.
    client_id: Option<String>,
    /// The value of [`URL_KEY`].
    http_urls: Option<String>,
    connector: Connector,
    tls: Option<TlsConfig>,
    login: Option<Login>,
}

/// The flag that names such a file.
#[derive(Clone, Debug, clap::Args)]
pub struct PropertiesOption {
    /// A Kafka `client.properties` file with bootstrap servers, TLS and SASL settings. Same as `--config FILE`.
    #[arg(
        long,
        value_name = "FILE",
        env = "HIGHWATER_CLIENT_CONFIG",
        value_parser = ClientProperties::read,
        help_heading = "Connection"
    )]
    command_config: Option<ClientProperties>,
}

impl PropertiesOption {
    /// The client configuration. Bootstrap servers come from `bootstrap`, else from the file, else default to
    /// localhost.
    pub fn config(&self, bootstrap: &[Address]) -> ClientConfig {
        let file = self.command_config.clone().unwrap_or_default();
        let local = [parse_address("localhost").expect("localhost is a valid address")];
        let named = [bootstrap, &file.bootstrap].into_iter().find(|addresses| !addresses.is_empty());
        let mut config = ClientConfig::new(named.unwrap_or(&local).to_vec());
        config.client_id = file.client_id.unwrap_or_else(|| "highwater-cli".to_owned());
        config.login = file.login;
        config.seed = u64::from_le_bytes(highwater_os::seed().expect("getrandom works once the kernel runs processes"));
        config
    }

    /// The connector for that client.
    pub fn connector(&self) -> Connector {
        self.command_config.as_ref().map(|file| file.connector.clone()).unwrap_or_default()
    }

    /// The credentials and the TLS settings, each if `security.protocol` has them.
    pub fn security(&self) -> (Option<&Login>, Option<&TlsConfig>) {
        self.command_config.as_ref().map_or((None, None), |file| (file.login.as_ref(), file.tls.as_ref()))
    }

    /// The brokers' HTTP listeners, if the file names them.
    pub fn http_urls(&self) -> Option<&str> {
        self.command_config.as_ref()?.http_urls.as_deref()
    }

    /// A client of those listeners.
    ///
    /// # Errors
    /// One of their URLs is invalid.
    pub fn platform(&self) -> Result<Option<Platform>, PlatformError> {
        let (login, tls) = self.security();
        self.http_urls().map(|urls| Platform::new(urls, login, tls)).transpose()
    }
}

impl ClientProperties {
    /// Reads the file, and the stores that it names.
    fn read(path: &str) -> Result<Self, String> {
        let text = text_file::read(Path::new(path), FILE_BYTES_MAX, Comments::Properties)
            .map_err(|error| format!("cannot read the file: {error}"))?;
        Self::from_properties(&properties::parse(&text).into_iter().collect())
    }

    fn from_properties(properties: &Configs) -> Result<Self, String> {
        let (bootstrap, client_id) = (keys::bootstrap_servers(properties)?, keys::client_id(properties)?);
        let Security { tls, sasl } = Security::of(properties)?;
        let connector = tls.as_ref().map(Connector::tls).transpose().map_err(|error| error.to_string())?;
        let login = sasl.as_ref().map(login::of).transpose()?;
        let http_urls = properties.get(URL_KEY).map(|urls| urls.trim().to_owned()).filter(|urls| !urls.is_empty());
        Ok(Self { bootstrap, client_id, http_urls, connector: connector.unwrap_or_default(), tls, login })
    }
}

impl fmt::Debug for ClientProperties {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientProperties").field("bootstrap", &self.bootstrap).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mistake_in_the_file_shows_no_secret() {
        for text in [
            "bootstrap.servers=a:1\\\nsasl.password=hunter2",
            "security.protocol=SSL\\\nssl.key.password=hunter2",
            "security.protocol=SSL\nssl.key.passwordhunter2",
            "security.protocol=SSL\nssl.keystore.location=-----BEGIN PRIVATE KEY-----hunter2",
        ] {
            let error = ClientProperties::from_properties(&properties::parse(text).into_iter().collect()).unwrap_err();
            assert!(!error.contains("hunter2"), "{error}");
        }
    }

    #[test]
    fn a_flag_says_where_to_begin_before_the_file_does() {
        let servers = [("bootstrap.servers".to_owned(), "SSL://a:1, b".to_owned())];
        let option = PropertiesOption { command_config: ClientProperties::from_properties(&servers.into()).ok() };
        let begins = |option: &PropertiesOption, flag: &[Address]| {
            option.config(flag).bootstrap.iter().map(ToString::to_string).collect::<Vec<_>>()
        };
        assert_eq!(begins(&option, &[]), ["a:1", "b:9092"]);
        assert_eq!(begins(&option, &[parse_address("c:3").unwrap()]), ["c:3"]);
        assert_eq!(begins(&PropertiesOption { command_config: None }, &[]), ["localhost:9092"]);
    }
}
