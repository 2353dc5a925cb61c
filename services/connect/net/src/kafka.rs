//! Clients of Kafka clusters, from Kafka's client keys.
//!
//! Invariants:
//! * The files and hosts that a connector's keys name, and the brokers that they lead to, are checked against its
//!   [`Access`].
//! * The worker's SASL credentials are used only with the worker's own brokers, protocol, trust and token issuer.

use std::net::{IpAddr, ToSocketAddrs as _};
use std::sync::Arc;

use highwater_client::keys::{self, Security, TOKEN_URL};
use highwater_client::{AddressPolicy, Connector};
use highwater_client_machine::ClientConfig;
use highwater_client_options::login;
use highwater_connect_api::{Access, Error, Properties, Result};
use highwater_http_client::path_of;
use highwater_security::sasl::jaas_options;

use crate::allowed_path;

/// The configuration and the connector of a client whose keys a connector has given. Unknown keys are ignored.
///
/// It reads the stores that the keys name, and with OAUTHBEARER it blocks while it fetches a token.
pub fn client(access: &Access, keys: &Properties) -> Result<(ClientConfig, Connector)> {
    let mut config = keys::config(keys).map_err(Error::config)?;
    for address in &config.bootstrap {
        access.check_host(&address.host)?;
    }
    check_named(access, keys)?;

    let Security { tls, sasl } = Security::of(keys).map_err(Error::config)?;
    let connector = tls.as_ref().map(Connector::tls).transpose().map_err(Error::config)?.unwrap_or_default();
    config.login = sasl.as_ref().map(login::of).transpose().map_err(Error::unavailable)?;
    config.seed = u64::from_le_bytes(highwater_os::seed().map_err(Error::failed)?);
    Ok((config, connector.with_policy(Arc::new(Policy(access.clone())))))
}

/// The worker's `keys` with a connector's `overrides`, for a client with [`Access::OPERATOR`]. An override that changes
/// the security settings removes the worker's SASL credentials, so the connector must bring its own.
pub fn with_overrides(keys: &Properties, overrides: &Properties, access: &Access) -> Result<Properties> {
    let changes = overrides.iter().filter(|(key, value)| keys.get(*key) != Some(value));
    let changes: Properties = changes.map(|(key, value)| (key.clone(), value.clone())).collect();
    if changes.contains_key("bootstrap.servers") {
        return Err(Error::config("an override of bootstrap.servers must have the worker's value"));
    }
    check_named(access, &changes)?;

    let mut merged = keys.clone();
    let is_security_key =
        |key: &String| ["security.", "ssl.", "sasl.", "https."].iter().any(|prefix| key.starts_with(prefix));
    if changes.keys().any(is_security_key) {
        merged.retain(|key, value| !is_credential(key, value));
    }
    // Not `overrides`: a connector that repeats the path of the worker's token must not get it back.
    merged.extend(changes);
    Ok(merged)
}

/// Whether a key counts as a SASL credential. The token URL does only if it names a local file.
fn is_credential(key: &str, value: &str) -> bool {
    match key {
        "sasl.mechanism" | "sasl.mechanisms" | "sasl.oauthbearer.scope" => false,
        TOKEN_URL => path_of(value.trim()).is_some(),
        _ => key.starts_with("sasl."),
    }
}

/// Checks the stores and the token issuer that `keys` name.
fn check_named(access: &Access, keys: &Properties) -> Result<()> {
    let options = keys.get("sasl.jaas.config").and_then(|line| jaas_options(line).ok()).unwrap_or_default();
    let options = options.iter().map(|(name, value)| (name, value.expose()));
    for (key, path) in keys.iter().map(|(key, value)| (key, value.as_str())).chain(options) {
        if key.ends_with(".location") && !path.is_empty() {
            // Some stores' paths are trimmed before they are read, and others are not.
            allowed_path(access, path)?;
            allowed_path(access, path.trim())?;
        }
    }

    if let Some(url) = keys.get(TOKEN_URL) {
        check_issuer(access, url.trim()).map_err(|error| error.about(TOKEN_URL))?;
    }
    Ok(())
}

fn check_issuer(access: &Access, url: &str) -> Result<()> {
    if let Some(path) = path_of(url) {
        return allowed_path(access, path).map(drop);
    }

    let uri = crate::http::parse_url(access, url)?;
    let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
    // The request resolves the name again. Unless it goes to loopback it uses TLS, so no other host can take it.
    for address in (host, 0).to_socket_addrs().map_err(Error::unavailable)? {
        access.check_address(host, address.ip())?;
    }
    Ok(())
}

#[derive(Debug)]
struct Policy(Access);

impl AddressPolicy for Policy {
    fn check_host(&self, host: &str) -> std::result::Result<(), String> {
        self.0.check_host(host).map_err(|error| error.to_string())
    }

    fn check_address(&self, host: &str, address: IpAddr) -> std::result::Result<(), String> {
        self.0.check_address(host, address).map_err(|error| error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use highwater_client_machine::Address;
    use highwater_connect_api::Hosts;

    use super::*;

    fn keys(lines: &str) -> Properties {
        lines.split('|').filter_map(|it| it.split_once('=')).map(|(key, value)| (key.into(), value.into())).collect()
    }

    fn no_files() -> Access {
        Access { folders: Some(Vec::new()), hosts: Hosts::Only(vec!["localhost".to_owned()]), ..Access::OPERATOR }
    }

    #[test]
    fn keys_name_no_file_and_no_host_that_is_not_allowed() {
        for line in [
            "bootstrap.servers=127.0.0.1:1",
            "ssl.truststore.location=ca.pem",
            "sasl.jaas.config=M required ssl.keystore.location=own.pem;",
            "sasl.oauthbearer.token.endpoint.url=file:token",
            "sasl.oauthbearer.token.endpoint.url=http://127.0.0.1:1/token",
        ] {
            let error = client(&no_files(), &keys(&format!("bootstrap.servers=localhost|{line}"))).unwrap_err();
            assert!(error.to_string().contains("connect.allowed."), "{line}: {error}");
        }
    }

    #[tokio::test]
    async fn an_advertised_broker_must_be_allowed_too() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let at = |host: &str| Address { host: host.to_owned(), port: listener.local_addr().unwrap().port() };
        let (_, connector) = client(&no_files(), &keys("bootstrap.servers=localhost")).unwrap();
        assert!(connector.connect(&at("localhost")).await.is_ok());
        let error = connector.connect(&at("127.0.0.1")).await.unwrap_err();
        assert!(error.to_string().contains("does not allow the host 127.0.0.1"), "{error}");
    }

    #[test]
    fn an_override_of_the_security_settings_loses_the_workers_credentials() {
        let own = keys("security.protocol=SASL_SSL|sasl.mechanism=SCRAM-SHA-256|sasl.password=own|ssl.ca.location=ca");
        let password = |line| with_overrides(&own, &keys(line), &no_files()).map(|mut it| it.remove("sasl.password"));
        assert_eq!(password("linger.ms=1|security.protocol=SASL_SSL"), Ok(Some("own".to_owned())));
        assert_eq!(password("sasl.password=other"), Ok(Some("other".to_owned())));
        for line in ["security.protocol=SASL_PLAINTEXT", "sasl.mechanism=PLAIN", "ssl.ca.pem=x"] {
            assert_eq!(password(line), Ok(None), "{line}");
        }
        assert!(password("bootstrap.servers=localhost").is_err() && password("ssl.ca.location=other").is_err());
    }
}
