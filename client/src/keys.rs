//! Kafka's client keys, in Java's spelling and in librdkafka's.
//!
//! Keys that this client does not have are ignored, so that one file serves all programs. No error contains a secret.
//!
//! Deliberately absent: reading files and fetching tokens. [`Security`] only says where they are.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use highwater_base::config::{Configs, SecurityProtocol, TlsConfig};
use highwater_client_machine::{Acks, Address, ClientConfig, Isolation, OutOfRange};
use highwater_keys::secrets::misplaced_secret;
use highwater_security::Secret;
use highwater_security::sasl::{Login, Mechanism, jaas_options};
use highwater_wire::records::Compression;

/// The key that names the source of bearer tokens.
pub const TOKEN_URL: &str = "sasl.oauthbearer.token.endpoint.url";
const DEFAULT_PORT: u16 = 9092;
const INT_MAX: u64 = i32::MAX as u64;

/// Options of `sasl.jaas.config` that also have keys of their own.
const OPTION_KEYS: [(&str, &[&str]); 6] = [
    ("username", &["sasl.username"]),
    ("password", &["sasl.password"]),
    ("clientId", &["sasl.oauthbearer.client.credentials.client.id", "sasl.oauthbearer.client.id"]),
    ("clientSecret", &["sasl.oauthbearer.client.credentials.client.secret", "sasl.oauthbearer.client.secret"]),
    ("ssl.truststore.location", &["https.ca.location"]),
    ("scope", &["sasl.oauthbearer.scope"]),
];

/// How a client protects its connections and authenticates.
///
/// # Examples
/// ```
/// # use highwater_client::Config;
/// # use highwater_client::keys::{Sasl, Security};
/// let config = Config::default()
///     .set("security.protocol", "SASL_SSL")
///     .set("sasl.mechanism", "SCRAM-SHA-256")
///     .set("sasl.username", "ann")
///     .set("sasl.password", "secret");
///
/// let security = Security::of(config.keys())?;
/// assert!(security.tls.is_some());
/// assert!(matches!(security.sasl, Some(Sasl::Login(_))));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, Default)]
pub struct Security {
    /// Set if `security.protocol` has TLS.
    pub tls: Option<TlsConfig>,
    /// Set if `security.protocol` has SASL.
    pub sasl: Option<Sasl>,
}

/// A client's SASL credentials.
#[derive(Clone, Debug)]
pub enum Sasl {
    /// A password or a delegation token.
    Login(Login),
    /// A bearer token that is yet to be fetched.
    Bearer(TokenSource),
}

/// Where bearer tokens come from: a file, or an issuer that grants them for a client's credentials.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenSource {
    /// The value of [`TOKEN_URL`].
    pub url: String,
    /// The options of `sasl.jaas.config`, such as `clientId`.
    pub options: BTreeMap<String, Secret>,
}

impl Security {
    /// Parses `security.protocol`, `ssl.*` and `sasl.*`.
    ///
    /// # Errors
    /// A key is missing or invalid.
    pub fn of(keys: &Configs) -> Result<Self, String> {
        refuse_misplaced_secret(keys, "ssl.key.location")?;
        Ok(Self { tls: TlsConfig::of_client(keys).map_err(|error| error.to_string())?, sasl: sasl(keys)? })
    }
}

/// The configuration that `keys` describe, without its `login` and `seed`.
///
/// # Errors
/// `bootstrap.servers` is missing, or a value is invalid.
pub fn config(keys: &Configs) -> Result<ClientConfig, String> {
    let bootstrap = bootstrap_servers(keys)?;
    if bootstrap.is_empty() {
        return Err("bootstrap.servers is required".to_owned());
    }
    let mut config = ClientConfig::new(bootstrap);
    config.client_id = client_id(keys)?.unwrap_or(config.client_id);
    for (key, value) in keys {
        apply(&mut config, key, value.trim()).map_err(|reason| format!("{key} {reason}"))?;
    }
    config.retry_backoff = config.retry_backoff.min(config.retry_backoff_max);
    config.producer.idempotent &= config.producer.acks == Acks::All;
    Ok(config)
}

/// The addresses in `bootstrap.servers`, if any.
///
/// # Errors
/// An address is invalid.
pub fn bootstrap_servers(keys: &Configs) -> Result<Vec<Address>, String> {
    const KEY: &str = "bootstrap.servers";
    refuse_misplaced_secret(keys, KEY)?;
    let servers = keys.get(KEY).map_or("", String::as_str).split(',').map(str::trim).filter(|it| !it.is_empty());
    // Both of Kafka's clients accept a protocol prefix on an address, and use `security.protocol` regardless.
    let addresses = servers.map(|server| parse_address(server.split_once("://").map_or(server, |(_, rest)| rest)));
    addresses.collect::<Result<_, _>>().map_err(|reason| format!("{KEY}: {reason}"))
}

/// `client.id`, if it is set.
///
/// # Errors
/// It does not fit a request's header.
pub fn client_id(keys: &Configs) -> Result<Option<String>, String> {
    match keys.get("client.id") {
        Some(id) if i16::try_from(id.len()).is_err() => {
            Err(format!("client.id must not be longer than {} bytes", i16::MAX))
        }
        id => Ok(id.cloned()),
    }
}

/// `HOST`, `HOST:PORT` or `[IPv6]:PORT`.
///
/// # Errors
/// The host is missing, or the port is invalid.
pub fn parse_address(text: &str) -> Result<Address, String> {
    if text.contains('@') {
        return Err("an address has no credentials: expected `HOST:PORT`".to_owned());
    }
    let (host, port) = match text.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
        Some((host, "")) => (host, None),
        Some((host, rest)) => (host, rest.strip_prefix(':').map(Some).ok_or("expected `[HOST]:PORT`")?),
        // More than one colon without brackets is an IPv6 address without a port.
        None if text.matches(':').count() > 1 => (text, None),
        None => text.split_once(':').map_or((text, None), |(host, port)| (host, Some(port))),
    };
    if host.is_empty() {
        return Err("the host is missing: expected `HOST:PORT`".to_owned());
    }
    let port = match port {
        None => DEFAULT_PORT,
        Some(port) => {
            port.parse().ok().filter(|port| *port > 0).ok_or(format!("{port:?} is not a port between 1 and 65535"))?
        }
    };
    Ok(Address { host: host.to_owned(), port })
}

fn sasl(keys: &Configs) -> Result<Option<Sasl>, String> {
    let protocol = keys.get("security.protocol").and_then(|name| SecurityProtocol::named(name.trim()));
    if !protocol.is_some_and(SecurityProtocol::has_sasl) {
        return Ok(None);
    }
    let first = |names: &[&str]| names.iter().find_map(|name| keys.get(*name)).map(String::as_str);
    let named = first(&["sasl.mechanism", "sasl.mechanisms"]).unwrap_or_default().trim();
    let mechanism =
        Mechanism::named(named).ok_or(format!("sasl.mechanism must be one of {}", Mechanism::NAMES.join(", ")))?;
    let line = keys.get("sasl.jaas.config").map(|line| jaas_options(line)).transpose();
    let mut options = line.map_err(|reason| format!("sasl.jaas.config {reason}"))?.unwrap_or_default();
    options.extend(OPTION_KEYS.iter().filter_map(|(option, names)| Some(((*option).to_owned(), first(names)?.into()))));
    if mechanism == Mechanism::OAuthBearer {
        let url = keys.get(TOKEN_URL).ok_or(format!("OAUTHBEARER needs {TOKEN_URL}"))?.trim().to_owned();
        return Ok(Some(Sasl::Bearer(TokenSource { url, options })));
    }
    let missing = "no credentials: set username and password in sasl.jaas.config, or sasl.username and sasl.password";
    Ok(Some(Sasl::Login(Login::of_options(mechanism, &options).ok_or(missing)?)))
}

/// Sets what one key stands for. The error is the end of a sentence that starts with the key.
fn apply(config: &mut ClientConfig, key: &str, value: &str) -> Result<(), String> {
    let ms = |min| integer(value, min..=INT_MAX).map(Duration::from_millis);
    let boolean = || choice(value, &[("true", true), ("false", false)]);
    let (producer, consumer) = (&mut config.producer, &mut config.consumer);
    match key {
        "socket.connection.setup.timeout.ms" => config.connect_timeout = ms(1)?,
        "request.timeout.ms" => (config.request_timeout, producer.ack_timeout) = (ms(1)?, ms(1)?),
        "default.api.timeout.ms" => config.call_timeout = ms(1)?,
        "retry.backoff.ms" => config.retry_backoff = ms(0)?.max(Duration::from_millis(1)),
        "retry.backoff.max.ms" => config.retry_backoff_max = ms(1)?,
        "metadata.max.age.ms" => config.metadata_age_max = ms(1)?,
        "allow.auto.create.topics" => config.create_topics = boolean()?,
        "acks" => producer.acks = choice(value, ACKS)?,
        "enable.idempotence" => producer.idempotent = boolean()?,
        "linger.ms" => producer.linger = ms(0)?,
        "batch.size" => producer.batch_bytes = integer(value, 0..=INT_MAX)?,
        "buffer.memory" => producer.buffer_bytes_max = integer(value, 1..=i64::MAX as u64)?,
        "max.request.size" => producer.request_bytes_max = integer(value, 1..=INT_MAX)?,
        "compression.type" => producer.compression = choice(value, &Compression::ALL.map(|it| (it.name(), it)))?,
        "retries" => producer.retries_max = integer(value, 0..=INT_MAX)?,
        "delivery.timeout.ms" => producer.delivery_timeout = ms(1)?,
        "isolation.level" => consumer.isolation = choice(value, ISOLATIONS)?,
        "auto.offset.reset" => consumer.out_of_range = choice(value, RESETS)?,
        "fetch.max.wait.ms" | "fetch.wait.max.ms" => consumer.fetch_wait_max = ms(0)?,
        "fetch.min.bytes" => consumer.fetch_bytes_min = integer(value, 0..=INT_MAX)?,
        "fetch.max.bytes" => consumer.fetch_bytes_max = integer(value, 1..=INT_MAX)?,
        "max.partition.fetch.bytes" => consumer.partition_bytes_max = integer(value, 1..=INT_MAX)?,
        _ => {}
    }
    Ok(())
}

const ACKS: &[(&str, Acks)] = &[("all", Acks::All), ("-1", Acks::All), ("1", Acks::Leader), ("0", Acks::None)];
const ISOLATIONS: &[(&str, Isolation)] =
    &[("read_committed", Isolation::ReadCommitted), ("read_uncommitted", Isolation::ReadUncommitted)];
const RESETS: &[(&str, OutOfRange)] =
    &[("earliest", OutOfRange::Earliest), ("latest", OutOfRange::Latest), ("none", OutOfRange::Fail)];

fn integer<T: TryFrom<u64>>(value: &str, range: RangeInclusive<u64>) -> Result<T, String> {
    let number = value.parse().ok().filter(|number| range.contains(number)).and_then(|it| T::try_from(it).ok());
    number.ok_or_else(|| format!("must be an integer from {} to {}", range.start(), range.end()))
}

pub(crate) fn choice<T: Copy>(value: &str, choices: &[(&str, T)]) -> Result<T, String> {
    let chosen = choices.iter().find(|(name, _)| name.eq_ignore_ascii_case(value)).map(|(_, chosen)| *chosen);
    chosen.ok_or_else(|| {
        format!("must be one of {}", choices.iter().map(|(name, _)| *name).collect::<Vec<_>>().join(", "))
    })
}

/// For a key whose value errors quote.
fn refuse_misplaced_secret(keys: &Configs, key: &str) -> Result<(), String> {
    keys.get(key).and_then(|value| misplaced_secret(value)).map_or(Ok(()), |reason| Err(format!("{key} {reason}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config_of(lines: &str) -> Result<ClientConfig, String> {
        let pairs = ["bootstrap.servers=SSL://a:1,b"].into_iter().chain(lines.split(' '));
        config(&pairs.filter_map(|it| it.split_once('=')).map(|(key, value)| (key.into(), value.into())).collect())
    }

    #[test]
    fn keys_tune_the_client_and_unknown_ones_are_ignored() {
        let config = config_of("linger.ms=7 compression.type=ZSTD acks=1 auto.offset.reset=none other=x").unwrap();
        assert_eq!(config.bootstrap.iter().map(ToString::to_string).collect::<Vec<_>>(), ["a:1", "b:9092"]);
        let producer = config.producer;
        assert_eq!((producer.linger.as_millis(), producer.compression), (7, Compression::Zstd));
        assert_eq!((producer.acks, producer.idempotent), (Acks::Leader, false));
        assert_eq!(config.consumer.out_of_range, OutOfRange::Fail);
    }

    #[test]
    fn an_invalid_value_names_its_key() {
        let check = |line, expected: &str| assert_eq!(config_of(line).unwrap_err(), expected);
        check("batch.size=-1", "batch.size must be an integer from 0 to 2147483647");
        check("acks=two", "acks must be one of all, -1, 1, 0");
        check("bootstrap.servers=", "bootstrap.servers is required");
    }

    #[test]
    fn addresses_are_hosts_with_an_optional_port() {
        let check = |text: &str, host: &str, port: u16| {
            assert_eq!(parse_address(text), Ok(Address { host: host.to_owned(), port }), "{text}");
        };
        check("localhost", "localhost", 9092);
        check("broker.example:19092", "broker.example", 19092);
        check("::1", "::1", 9092);
        check("[::1]", "::1", 9092);
        check("[::1]:9093", "::1", 9093);
        for wrong in ["", ":9092", "host:", "host:0", "host:65536", "host:kafka", "[::1]9092", "alice:secret@host:1"] {
            assert!(parse_address(wrong).is_err(), "{wrong}");
        }
    }
}
