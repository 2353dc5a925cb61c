//! Kafka's configuration keys.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use highwater_client_machine::ClientConfig;
use highwater_security::sasl::{Login, Mechanism};
use highwater_text::{Comments, text_file};
use ring::rand::{SystemRandom, generate};

use super::Error;
use crate::Connector;
use crate::keys::{self, Sasl, Security, TOKEN_URL};

/// Keys such as `bootstrap.servers`, `security.protocol`, `ssl.*` and `sasl.*`, in Java's spelling or librdkafka's. Those
/// that a client does not have are ignored, so one configuration serves all, unless they would change the delivery or
/// placement of its records.
///
/// # Examples
/// ```
/// # use highwater_client::Config;
/// let config = Config::new("localhost:9092").set("group.id", "billing").set("linger.ms", 20);
/// assert_eq!(config.keys()["linger.ms"], "20");
///
/// let from_pairs = Config::from_iter([("bootstrap.servers", "localhost:9092")]);
/// assert_eq!(from_pairs.keys().len(), 1);
/// ```
#[derive(Clone, Default)]
pub struct Config {
    keys: BTreeMap<String, String>,
    login: Option<Login>,
}

impl Config {
    /// A configuration with these `bootstrap.servers`.
    pub fn new(bootstrap_servers: &str) -> Self {
        Self::default().set("bootstrap.servers", bootstrap_servers)
    }

    /// Sets a key.
    #[must_use]
    pub fn set(mut self, key: &str, value: impl ToString) -> Self {
        self.keys.insert(key.to_owned(), value.to_string());
        self
    }

    /// Replaces the keys' credentials, for a program that fetches its bearer token from an issuer.
    #[doc(hidden)]
    #[must_use]
    pub fn with_login(self, login: Option<Login>) -> Self {
        Self { login, ..self }
    }

    /// All keys.
    pub fn keys(&self) -> &BTreeMap<String, String> {
        &self.keys
    }

    /// What a [`Session`](crate::Session) is made from. It reads the files that the keys name.
    ///
    /// # Errors
    /// A key is missing or invalid.
    ///
    /// # Examples
    /// ```no_run
    /// # use highwater_client::{Config, Session};
    /// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
    /// let (config, connector) = Config::new("localhost:9093").set("security.protocol", "SSL").resolve()?;
    /// let session = Session::with_connector(&config, connector);
    /// # Ok(())
    /// # }
    /// ```
    pub fn resolve(&self) -> Result<(ClientConfig, Connector), Error> {
        let mut config = keys::config(&self.keys).map_err(Error::Config)?;
        let Security { tls, sasl } = Security::of(&self.keys).map_err(Error::Config)?;
        let connector =
            tls.as_ref().map(Connector::tls).transpose().map_err(|error| Error::Config(error.to_string()))?;
        config.login = match &self.login {
            Some(login) => Some(login.clone()),
            None => sasl.map(login).transpose()?,
        };
        config.seed = random_seed()?;
        Ok((config, connector.unwrap_or_default()))
    }

    /// The same keys in Java's spelling.
    pub(super) fn translated(&self) -> Result<Self, Error> {
        Ok(Self { keys: super::spellings::translate(&self.keys)?, login: self.login.clone() })
    }

    pub(super) fn get(&self, key: &str) -> Option<&str> {
        self.keys.get(key).map(|value| value.trim()).filter(|value| !value.is_empty())
    }

    pub(super) fn duration(&self, key: &str, default_ms: u32) -> Result<Duration, Error> {
        Ok(Duration::from_millis(self.positive(key)?.unwrap_or(default_ms).into()))
    }

    pub(super) fn positive(&self, key: &str) -> Result<Option<u32>, Error> {
        let Some(value) = self.get(key) else { return Ok(None) };
        let number = value.parse().ok().filter(|number| (1..=i32::MAX as u32).contains(number));
        number.map(Some).ok_or_else(|| Error::Config(format!("{key} must be a positive number")))
    }

    pub(super) fn flag(&self, key: &str, default: bool) -> Result<bool, Error> {
        Ok(self.choice(key, &[("true", true), ("false", false)])?.unwrap_or(default))
    }

    pub(super) fn choice<T: Copy>(&self, key: &str, choices: &[(&str, T)]) -> Result<Option<T>, Error> {
        let chosen = self.get(key).map(|value| keys::choice(value, choices)).transpose();
        chosen.map_err(|reason| Error::Config(format!("{key} {reason}")))
    }

    /// Fails for a key that would change delivery or placement, unless its value is what this client does anyway.
    pub(super) fn refuse(&self, key: &str, accepted: &[&str], advice: &str) -> Result<(), Error> {
        match self.get(key) {
            Some(value) if !accepted.iter().any(|accepted| accepted.eq_ignore_ascii_case(value)) => {
                Err(Error::Config(format!("this value of {key} is not supported: {advice}")))
            }
            Some(_) | None => Ok(()),
        }
    }
}

impl<K: Into<String>, V: Into<String>> FromIterator<(K, V)> for Config {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(pairs: I) -> Self {
        Self { keys: pairs.into_iter().map(|(key, value)| (key.into(), value.into())).collect(), login: None }
    }
}

/// Without the values, which may be secrets.
impl fmt::Debug for Config {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.keys.keys()).finish()
    }
}

pub(super) fn random_seed() -> Result<u64, Error> {
    let bytes =
        generate(&SystemRandom::new()).map_err(|_| Error::Unavailable("there are no random bytes".to_owned()))?;
    Ok(u64::from_le_bytes(bytes.expose()))
}

/// The largest file with a bearer token.
const TOKEN_BYTES_MAX: u64 = 1024 * 1024;

/// This crate has no HTTP client, so a bearer token must be in a file.
fn login(sasl: Sasl) -> Result<Login, Error> {
    let url = match sasl {
        Sasl::Login(login) => return Ok(login),
        Sasl::Bearer(source) => source.url,
    };
    let path = url.strip_prefix("file:").ok_or_else(|| Error::Config(format!("{TOKEN_URL} must be a file: URL")))?;
    let token = text_file::read(path.strip_prefix("//").unwrap_or(path).as_ref(), TOKEN_BYTES_MAX, Comments::None);
    let token = token.map_err(|error| Error::Config(format!("cannot read {TOKEN_URL}: {error}")))?;
    let secret = token.trim().into();
    Ok(Login { mechanism: Mechanism::OAuthBearer, user: String::new(), secret, is_token: false })
}
