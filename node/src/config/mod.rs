//! Loads a broker's configuration. Flags take precedence over the environment, and the environment over the file. The
//! core interprets the keys.
//!
//! A key `a.b.c` is `a.b.c = …` or a table `[a.b]` in a TOML file, `a.b.c=…` in a properties file, `HIGHWATER_A_B_C` in
//! the environment, and `--set a.b.c=…` on the command line. With `--kafka-env` it is also `KAFKA_A_B_C`, which ranks
//! between the file and `HIGHWATER_A_B_C`.

mod file;
mod kafka;
mod secure;

use std::ffi::OsString;
use std::path::PathBuf;

use highwater_container::variables::{is_service_link, unquoted};
use highwater_core::config::{BrokerConfig, ConfigErrors};
use highwater_keys::{RemovedKey, reject_removed};
use highwater_text::text_file::TextError;

pub use self::file::log_dirs_in;
use self::kafka::Foreign;
use self::kafka::variables::{self, Variables};
pub use self::kafka::{KAFKA_KEYS, KafkaKeys};
use self::secure::Securing;
use crate::args::ServeArgs;
use crate::tls::cluster::MalformedToken;

/// What a broker's environment variables begin with.
const PREFIX: &str = "HIGHWATER_";
/// Variables with the prefix that are not configuration of a broker.
const FOREIGN: &[&str] = &[
    "HIGHWATER_BOOTSTRAP",
    "HIGHWATER_CLIENT_CONFIG",
    "HIGHWATER_CONNECT",
    "HIGHWATER_IDENTITY",
    "HIGHWATER_JOIN",
    "HIGHWATER_KAFKA_ENV",
    "HIGHWATER_PASSWORD",
    "HIGHWATER_REGISTRY",
    "HIGHWATER_SQL_SERVER",
];

/// Why the configuration cannot be loaded.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    /// The file cannot be read.
    #[error("cannot read the configuration file {}: {error}", path.display())]
    Unreadable {
        /// The file.
        path: PathBuf,
        /// Why not.
        error: TextError,
    },
    /// The file is not TOML.
    #[error("the configuration file {} is not valid TOML: line {line}: {reason}", path.display())]
    Malformed {
        /// The file.
        path: PathBuf,
        /// The line's number.
        line: usize,
        /// What is wrong with it.
        reason: String,
    },
    /// A line of a properties file does not set a key.
    #[error(
        "line {line} of the configuration file {} is not a setting. If it continues the line before, end that line \
         with a backslash",
        path.display()
    )]
    NotASetting {
        /// The file.
        path: PathBuf,
        /// The line's number.
        line: usize,
    },
    /// The file gives a key something that is not a value.
    #[error("{key} in the configuration file {} has an unsupported value: a {kind}", path.display())]
    NotAValue {
        /// The file.
        path: PathBuf,
        /// The key.
        key: String,
        /// What it was given.
        kind: &'static str,
    },
    /// A `--set` without an equals sign.
    #[error("--set {0} is not KEY=VALUE")]
    NotAPair(String),
    /// A path or value that is not text.
    #[error("{0} is not valid UTF-8")]
    NotText(String),
    /// The value of `--join` is not a token.
    #[error(transparent)]
    Token(#[from] MalformedToken),
    /// A key contradicts `--secure`.
    #[error("--secure is given, but {0}; use --secure-nodes to secure only inter-node traffic")]
    NotSecure(String),
    /// The file with a store's password cannot be read.
    #[error("cannot read the file in {directory} that is named for {key}: {error}")]
    Credentials {
        /// The key that the variable stands for.
        key: String,
        /// Where the file is expected.
        directory: &'static str,
        /// Why not.
        error: TextError,
    },
    /// Brokers cannot authenticate on this inter-broker listener.
    #[error("replication uses the SASL listener {0}, so its sasl.jaas.config needs a username and a password")]
    NoReplicationLogin(String),
    /// An environment variable that no longer exists is set.
    #[error(transparent)]
    Removed(#[from] RemovedKey),
    /// Keys or values are invalid.
    #[error(transparent)]
    Refused(#[from] ConfigErrors),
}

/// One key with its value and its source.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Pair {
    key: String,
    value: String,
    source: String,
}

/// A configuration, and what its operator should know about it.
#[derive(Debug)]
pub struct Loaded {
    /// The configuration.
    pub config: BrokerConfig,
    /// The keys and variables that are accepted without effect, sorted.
    pub ignored: Vec<String>,
    /// Settings that may not do what was meant.
    pub warnings: Vec<String>,
    /// Whether `--kafka-env` allows the listener between nodes, which is unauthenticated.
    pub allows_plaintext_nodes: bool,
}

impl Loaded {
    /// Loads the configuration from these flags and environment variables.
    ///
    /// # Errors
    /// A source is unreadable or a setting is invalid; the message names the setting and its source.
    pub fn from_sources(
        args: &ServeArgs,
        environment: impl Iterator<Item = (OsString, OsString)>,
    ) -> Result<Self, LoadError> {
        let environment: Vec<_> = environment.collect();
        let (mut ignored, mut warnings) = (Vec::new(), Vec::new());
        let mut pairs = args.config.as_deref().map(file::pairs).transpose()?.unwrap_or_default();
        match Variables::of(&environment) {
            variables if args.kafka_env => pairs.extend(variables.pairs(&mut ignored, &mut warnings)?),
            variables => warnings.extend(variables.unused_warning()),
        }
        pairs.extend(environment_pairs(environment.into_iter())?);
        let (mut config, foreign) = interpret(args, pairs)?;
        ignored.extend(config.ignored_keys().chain(foreign.ignored_keys()).map(str::to_owned));
        warnings.extend(foreign.warnings);
        ignored.sort();
        ignored.dedup();
        if args.kafka_env && !config.settings.contains_key("log.dirs") {
            warnings.push(format!("KAFKA_LOG_DIRS is not set: ./{} may be outside the volume", config.log_dir));
        }
        let allows_plaintext_nodes = args.kafka_env && variables::allow_plaintext_nodes(&mut config)?;
        Ok(Self { config, ignored, warnings, allows_plaintext_nodes })
    }

    /// The line that lists what has no effect, if anything.
    pub fn ignored_note(&self) -> Option<String> {
        let keys = self.ignored.join(", ");
        (!keys.is_empty()).then(|| format!("these Kafka configuration keys are accepted but have no effect: {keys}"))
    }
}

/// Adds the flags to the other sources' settings, and has the core check them all.
fn interpret(args: &ServeArgs, mut pairs: Vec<Pair>) -> Result<(BrokerConfig, Foreign), LoadError> {
    let securing = Securing::of(args)?;
    let secures_clients = securing.as_ref().is_some_and(|securing| securing.secures_clients);
    pairs.extend(flag_pairs(args, if secures_clients { "SASL_SSL" } else { "PLAINTEXT" })?);
    let (mut pairs, mut foreign) = kafka::translate(pairs);
    if args.kafka_env {
        pairs.extend(variables::default_listeners(&pairs, secures_clients));
    }
    if let Some(securing) = securing {
        pairs = securing.surround(pairs);
    }
    let pairs = pairs.iter().map(|pair| (pair.key.as_str(), unquoted(&pair.value), pair.source.as_str()));
    let config = match (BrokerConfig::from_pairs(pairs), std::mem::take(&mut foreign.errors)) {
        (Ok(config), errors) if errors.is_empty() => config,
        (Ok(_), errors) => return Err(ConfigErrors(errors).into()),
        (Err(ConfigErrors(own)), errors) => return Err(ConfigErrors([own, errors].concat()).into()),
    };
    foreign.check(&config).map_err(|error| ConfigErrors(vec![error]))?;
    if args.secure {
        secure::check_secure(&config)?;
    }
    Ok((config, foreign))
}

#[cfg(test)]
fn load(args: &ServeArgs, environment: impl Iterator<Item = (OsString, OsString)>) -> Result<BrokerConfig, LoadError> {
    Ok(Loaded::from_sources(args, environment)?.config)
}

fn flag_pairs(args: &ServeArgs, protocol: &str) -> Result<Vec<Pair>, LoadError> {
    let mut pairs = Vec::new();
    for set in &args.set {
        let (key, value) = set
            .split_once('=')
            .ok_or_else(|| LoadError::NotAPair(set.split([' ', ':']).next().unwrap_or_default().to_owned()))?;
        pairs.push(Pair { key: key.trim().to_owned(), value: value.trim().to_owned(), source: "--set".to_owned() });
    }
    if let Some(data) = &args.data {
        let value = data.to_str().ok_or_else(|| LoadError::NotText(format!("--data {}", data.display())))?;
        pairs.push(Pair { key: "log.dirs".to_owned(), value: value.to_owned(), source: "--data".to_owned() });
    }
    if !args.listen.is_empty() {
        let value = args.listen.iter().map(|address| listener(address, protocol)).collect::<Vec<_>>().join(",");
        pairs.push(Pair { key: "listeners".to_owned(), value, source: "--listen".to_owned() });
    }
    Ok(pairs)
}

/// `HOST:PORT`, or a whole `NAME://HOST:PORT`.
fn listener(address: &str, protocol: &str) -> String {
    if address.contains("://") { address.to_owned() } else { format!("{protocol}://{address}") }
}

fn environment_pairs(variables: impl Iterator<Item = (OsString, OsString)>) -> Result<Vec<Pair>, LoadError> {
    let mut pairs = Vec::new();
    for (name, value) in variables {
        let Some(name) = name.to_str().filter(|name| name.starts_with(PREFIX)) else { continue };
        let value = value.to_str().ok_or_else(|| LoadError::NotText(format!("environment variable {name}")))?;
        reject_removed(name)?;
        if FOREIGN.contains(&name) || is_service_link(name, value) {
            continue;
        }
        let key = name[PREFIX.len()..].to_ascii_lowercase().replace('_', ".");
        pairs.push(Pair { key, value: value.to_owned(), source: format!("environment variable {name}") });
    }
    pairs.sort_by(|a, b| a.key.cmp(&b.key));
    Ok(pairs)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn environment(variables: &[(&str, &str)]) -> impl Iterator<Item = (OsString, OsString)> {
        variables.iter().map(|(name, value)| ((*name).into(), (*value).into())).collect::<Vec<_>>().into_iter()
    }

    fn args(config: Option<&std::path::Path>, set: &[&str]) -> ServeArgs {
        ServeArgs {
            config: config.map(std::path::Path::to_owned),
            set: set.iter().map(|&set| set.to_owned()).collect(),
            ..ServeArgs::default()
        }
    }

    fn file(text: &str) -> tempfile::NamedTempFile {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), text).unwrap();
        file
    }

    #[test]
    fn flags_are_stronger_than_the_environment_and_that_is_stronger_than_the_file() {
        let file = file("num.partitions = 1\n[fetch]\nmax.bytes = 2000\n[node]\nid = 1\n");
        let variables = [("HIGHWATER_FETCH_MAX_BYTES", "3000"), ("HIGHWATER_NODE_ID", "2"), ("PATH", "/bin")];
        let config = load(&args(Some(file.path()), &["node.id=3"]), environment(&variables)).unwrap();
        assert_eq!((config.num_partitions, config.fetch_max_bytes, config.node_id.0), (1, 3000, 3));
    }

    #[test]
    fn an_unknown_key_is_refused_with_its_nearest_name_and_its_source() {
        let check = |args: &ServeArgs, variables: &[(&str, &str)], expected: &str| {
            assert_eq!(load(args, environment(variables)).unwrap_err().to_string(), expected);
        };
        check(
            &args(None, &["num.partitionz=1"]),
            &[],
            "unknown key num.partitionz: did you mean num.partitions? (set by --set)",
        );
        check(
            &args(None, &[]),
            &[("HIGHWATER_NUM_PARTITION", "1")],
            "unknown key num.partition: did you mean num.partitions? (set by environment variable HIGHWATER_NUM_PARTITION)",
        );
        check(&args(None, &["num.partitions"]), &[], "--set num.partitions is not KEY=VALUE");
    }

    #[test]
    fn a_removed_variable_is_rejected_with_its_step() {
        let error = load(&args(None, &[]), environment(&[("HIGHWATER_NO_OWNERS", "true")])).unwrap_err();
        assert!(error.to_string().starts_with("HIGHWATER_NO_OWNERS no longer exists: remove it. Lists"), "{error}");
    }

    #[test]
    fn quotes_around_a_value_do_not_belong_to_it() {
        let config = load(&args(None, &["node.id=\"3\""]), environment(&[("HIGHWATER_NUM_PARTITIONS", "\"6\"")]));
        assert_eq!(config.map(|config| (config.node_id.0, config.num_partitions)).unwrap(), (3, 6));
    }

    #[test]
    fn lists_and_plain_addresses_become_listeners() {
        let file = file("listeners = [\"PLAINTEXT://h:1\", \"PLAINTEXT://h:2\"]\n");
        let config = load(&args(Some(file.path()), &[]), environment(&[])).unwrap();
        assert_eq!(config.listeners.len(), 2);
        let listen = ServeArgs { listen: vec!["[::1]:7".to_owned()], ..ServeArgs::default() };
        let config = load(&listen, environment(&[])).unwrap();
        assert_eq!((config.listeners[0].host.as_str(), config.listeners[0].port), ("::1", 7));
    }

    #[test]
    fn variables_that_kubernetes_sets_for_a_service_are_not_configuration() {
        let variables = [
            ("HIGHWATER_SERVICE_HOST", "10.0.0.1"),
            ("HIGHWATER_SERVICE_PORT_KAFKA", "9092"),
            ("HIGHWATER_PORT", "tcp://10.0.0.1:9092"),
            ("HIGHWATER_PORT_9092_TCP_ADDR", "10.0.0.1"),
            ("HIGHWATER_BOOTSTRAP", "localhost:9092"),
            ("HIGHWATER_REGISTRY", "http://localhost:8081"),
        ];
        assert_eq!(load(&args(None, &[]), environment(&variables)).unwrap(), BrokerConfig::default());
    }

    #[test]
    fn a_file_that_is_not_toml_is_refused() {
        let file = file("num.partitions == 1");
        let message = load(&args(Some(file.path()), &[]), environment(&[])).unwrap_err().to_string();
        assert!(message.contains("is not valid TOML"), "{message}");
    }
}
