//! The `KAFKA_*` environment variables with which Kafka's container images are configured.
//!
//! They are obeyed only with `--kafka-env`, because clients and tools use the prefix too. Those images pass every such
//! variable to a broker that ignores what it does not know, so an unknown one is only a warning.
//!
//! Sources: the documentation and the example files of the images of Apache Kafka, Confluent and Bitnami.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::Path;

use highwater_container::jaas::{self, JaasError};
use highwater_container::variables::{is_for_jvm, key_of_name};
use highwater_core::config::{BrokerConfig, SecurityProtocol, check_broker_value, key_of};
use highwater_text::Comments;
use highwater_text::text_file::{self, TextError};

use super::super::{LoadError, Pair, is_service_link, unquoted};
use super::{is_known, last};

const PREFIX: &str = "KAFKA_";
/// Bitnami's prefix, which takes precedence.
const BITNAMI_PREFIX: &str = "KAFKA_CFG_";
/// The one variable without a prefix.
const CLUSTER_ID: &str = "CLUSTER_ID";

/// Where the images expect the files that `*_FILENAME` and `*_CREDENTIALS` name.
const SECRETS_DIRECTORY: &str = "/etc/kafka/secrets";
/// The largest file with a password.
const PASSWORD_BYTES_MAX: u64 = 4096;

/// The words of a variable's name that show that it concerns security.
const SECURITY_WORDS: [&str; 7] = ["acl", "auth", "authorizer", "encryption", "sasl", "ssl", "tls"];

/// The variables of a process, by name.
pub(in crate::config) struct Variables(BTreeMap<String, OsString>);

impl Variables {
    pub fn of(environment: &[(OsString, OsString)]) -> Self {
        let named = environment.iter().filter_map(|(name, value)| Some((name.to_str()?.to_owned(), value.clone())));
        let is_meant = |(name, value): &(String, OsString)| {
            name == CLUSTER_ID || name.starts_with(PREFIX) && !is_service_link(name, &value.to_string_lossy())
        };
        Self(named.filter(is_meant).collect())
    }

    /// The warning for a process that does not obey them.
    pub fn unused_warning(&self) -> Option<String> {
        let names = self.0.keys().map(String::as_str).filter(|name| *name != CLUSTER_ID && !is_for_launcher(name));
        let names = names.collect::<Vec<_>>().join(", ");
        let remedy = "start with --kafka-env, or set HIGHWATER_KAFKA_ENV=true, to apply them as Kafka's images do";
        (!names.is_empty()).then(|| format!("these environment variables are ignored: {names}; {remedy}"))
    }

    /// Their settings, in ascending precedence. What has no effect is added to `ignored` or `warnings`.
    pub fn pairs(&self, ignored: &mut Vec<String>, warnings: &mut Vec<String>) -> Result<Vec<Pair>, LoadError> {
        let mut variables: Vec<_> = self.0.iter().collect();
        variables.sort_by_key(|(name, _)| name.starts_with(BITNAMI_PREFIX));
        let mut pairs = Vec::new();
        let mut from_files = Vec::new();
        for (name, value) in variables {
            let source = format!("environment variable {name}");
            let value = unquoted(value.to_str().ok_or_else(|| LoadError::NotText(source.clone()))?);
            if is_for_launcher(name) {
                match jaas::sections(value) {
                    Ok(sections) if sections.is_empty() => ignored.push(name.clone()),
                    Ok(sections) => {
                        from_files.extend(sections.into_iter().filter_map(|section| jaas_pair(section, name)))
                    }
                    Err(JaasError::Unreadable(path, error @ TextError::Malformed { .. })) => {
                        return Err(LoadError::Unreadable { path: path.into(), error });
                    }
                    Err(error) => warnings.push(format!("the JAAS file in {name} defines no users: {error}")),
                }
                continue;
            }
            let key = key_of_variable(name);
            // A template leaves a variable empty to say nothing.
            if value.is_empty()
                && (key_of(&key).is_none() || key == "listeners" || check_broker_value(&key, "").is_err())
            {
                continue;
            }
            let (key, value) = with_secret_files(key, value)?;
            if is_known(&key) {
                pairs.push(Pair { key, value, source });
            } else if let Err(unknown) = check_broker_value(&key, "") {
                let has_security_word = key.split('.').any(|word| SECURITY_WORDS.contains(&word));
                let names_security = has_security_word || value.contains("SASL_") || value.contains("SSL");
                let risk = if names_security { ", so a listener may lack the security that it names" } else { "" };
                warnings.push(format!("{name} is ignored{risk}: {unknown}"));
            }
        }
        Ok([from_files, pairs].concat())
    }
}

/// The setting for the section `KafkaServer` or `LISTENER.KafkaServer` of a JAAS file.
fn jaas_pair((section, entry): (String, String), variable: &str) -> Option<Pair> {
    let key = match section.strip_suffix("KafkaServer")? {
        "" => "sasl.jaas.config".to_owned(),
        prefix => format!("listener.name.{}.sasl.jaas.config", prefix.strip_suffix('.')?),
    };
    Some(Pair { key, value: entry, source: format!("the JAAS file in {variable}") })
}

/// The listeners of an image, if none are set: those that are advertised, or else a plaintext one, on all interfaces.
pub(in crate::config) fn default_listeners(pairs: &[Pair], secures_clients: bool) -> Option<Pair> {
    let on_all_interfaces = |listener: &str| match (listener.trim().split_once("://"), listener.rsplit_once(':')) {
        (Some((name, _)), Some((_, port))) => format!("{name}://:{}", port.trim()),
        _ => listener.to_owned(),
    };
    let value = match last(pairs, "advertised.listeners").map(|pair| unquoted(&pair.value)) {
        _ if last(pairs, "listeners").is_some() => return None,
        None | Some("") if secures_clients => return None,
        None | Some("") => "PLAINTEXT://:9092".to_owned(),
        Some(advertised) => advertised.split(',').map(on_all_interfaces).collect::<Vec<_>>().join(","),
    };
    Some(Pair { key: "listeners".to_owned(), value, source: "--kafka-env".to_owned() })
}

/// Whether `--kafka-env` allows the listener between nodes although it is unauthenticated. An explicit setting takes
/// precedence.
///
/// Where the inter-broker listener is secured, records then never fall back to it.
///
/// # Errors
/// The broker has no credentials for its inter-broker listener.
pub(in crate::config) fn allow_plaintext_nodes(config: &mut BrokerConfig) -> Result<bool, LoadError> {
    if !config.has_unauthenticated_nodes() || config.settings.contains_key("unsafe.allow.unauthenticated.nodes") {
        return Ok(false);
    }

    let has_peers = !config.controller_quorum_bootstrap_servers.is_empty();
    if let Some(listener) = config.replication_listener.as_mut().filter(|_| has_peers) {
        if listener.protocol.has_sasl() && listener.login.is_none() {
            return Err(LoadError::NoReplicationLogin(listener.name.clone()));
        }
        listener.is_required = listener.protocol != SecurityProtocol::Plaintext;
    }
    Ok(true)
}

/// Whether a variable configures the JVM or an image's scripts.
fn is_for_launcher(name: &str) -> bool {
    let name = name.strip_prefix(PREFIX).unwrap_or(name);
    is_for_jvm(name)
        || name.starts_with("CLIENT_SASL_MECHANISM")
        || matches!(name, "DEBUG" | "ENABLE_KRAFT" | "HOME" | "VERSION")
}

fn key_of_variable(name: &str) -> String {
    let name = name.strip_prefix(BITNAMI_PREFIX).or_else(|| name.strip_prefix(PREFIX)).unwrap_or(name);
    let key = key_of_name(name);
    if key == "kraft.cluster.id" { "cluster.id".to_owned() } else { key }
}

/// Resolves the variables that name a store, or a file with its password, in the images' directory of secrets.
fn with_secret_files(key: String, value: &str) -> Result<(String, String), LoadError> {
    let path = Path::new(SECRETS_DIRECTORY).join(value);
    match key.rsplit_once('.') {
        Some((store @ ("ssl.keystore" | "ssl.truststore"), "filename")) => {
            Ok((format!("{store}.location"), path.display().to_string()))
        }
        Some((store @ ("ssl.key" | "ssl.keystore" | "ssl.truststore"), "credentials")) => {
            // The error does not name the file, in case the variable holds the password itself.
            let unreadable = |error| LoadError::Credentials { key: key.clone(), directory: SECRETS_DIRECTORY, error };
            let password = text_file::read(&path, PASSWORD_BYTES_MAX, Comments::None).map_err(unreadable)?;
            Ok((format!("{store}.password"), password.trim_end_matches('\n').to_owned()))
        }
        _ => Ok((key, value.to_owned())),
    }
}

#[cfg(test)]
mod tests {
    use super::super::super::Loaded;
    use crate::args::ServeArgs;

    fn load(kafka_env: bool, variables: &str) -> Result<Loaded, String> {
        let variables = variables.split_whitespace().filter_map(|variable| variable.split_once('='));
        let args = ServeArgs { kafka_env, ..ServeArgs::default() };
        let loaded = Loaded::from_sources(&args, variables.map(|(name, value)| (name.into(), value.into())));
        loaded.map_err(|error| error.to_string())
    }

    #[test]
    fn without_the_flag_the_variables_are_only_named() {
        let loaded = load(false, "KAFKA_LOG_DIRS=/secret KAFKA_HOME=/a KAFKA_PORT=tcp://10.0.0.1:9092").unwrap();
        assert_eq!(loaded.config.log_dir, "highwater-data");
        assert!(loaded.warnings[0].contains("ignored: KAFKA_LOG_DIRS;"), "{:?}", loaded.warnings);
        assert!(load(false, "KAFKA_HOME=/a CLUSTER_ID=b").unwrap().warnings.is_empty());
    }

    #[test]
    fn with_the_flag_names_become_keys_as_in_the_images() {
        let listener = "KAFKA_LISTENERS=A_B-C://:1 KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=A_B-C:PLAINTEXT \
                        KAFKA_LISTENER_NAME_A__B___C_SSL_CLIENT_AUTH=none";
        for (variables, key, value) in [
            ("KAFKA_LOG_DIRS=/a", "log.dirs", "/a"),
            ("KAFKA_LOG_DIRS=/a HIGHWATER_LOG_DIRS=/b", "log.dirs", "/b"),
            ("KAFKA_NODE_ID=2 KAFKA_CFG_NODE_ID=3", "node.id", "3"),
            ("CLUSTER_ID=ciWo7IWazngRchmPES6q5A==", "cluster.id", "ciWo7IWazngRchmPES6q5A=="),
            ("KAFKA_KRAFT_CLUSTER_ID=abcdefghijklmnopqrstuv", "cluster.id", "abcdefghijklmnopqrstuv"),
            (listener, "listener.name.a_b-c.ssl.client.auth", "none"),
            ("KAFKA_SSL_KEYSTORE_FILENAME=a.jks", "ssl.keystore.location", "/etc/kafka/secrets/a.jks"),
            ("KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://a:1,SSL://b:2", "listeners", "PLAINTEXT://:1,SSL://:2"),
            ("KAFKA_LISTENERS= KAFKA_NODE_ID=", "listeners", "PLAINTEXT://:9092"),
        ] {
            assert_eq!(load(true, variables).unwrap().config.settings[key], value, "{variables}");
        }
    }

    #[test]
    fn an_unknown_variable_is_a_warning_that_names_a_risk_to_security() {
        let loaded = load(true, "KAFKA_LOG_DIRS=/a KAFKA_NUM_PARTITION=3 KAFKA_HEAP_OPTS=-Xmx1G").unwrap();
        assert_eq!(loaded.ignored, ["KAFKA_HEAP_OPTS"]);
        assert!(loaded.warnings[0].ends_with("did you mean num.partitions?"), "{:?}", loaded.warnings);

        let loaded = load(true, "KAFKA_SSL_ENABLED_MECHANISMS=PLAIN").unwrap();
        assert!(loaded.warnings[0].contains("may lack the security"), "{:?}", loaded.warnings);
    }

    #[test]
    fn the_flag_allows_a_plaintext_listener_between_nodes_but_lowers_no_security() {
        let allows = |flag, more: &str| {
            let node = "KAFKA_CONTROLLER_LISTENER_NAMES=C KAFKA_LISTENERS=SSL://:1,C://:2 \
                        KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=SSL:SSL,C:PLAINTEXT \
                        KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS=b:2";
            load(flag, &format!("{node} {more}")).map(|loaded| loaded.allows_plaintext_nodes)
        };
        assert_eq!((allows(true, ""), allows(false, "")), (Ok(true), Ok(false)));
        assert_eq!(allows(true, "KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP=SSL:SSL,C:SSL"), Ok(false));
        assert_eq!(allows(true, "HIGHWATER_UNSAFE_ALLOW_UNAUTHENTICATED_NODES=false"), Ok(false));
        assert_eq!(allows(true, "KAFKA_INTER_BROKER_LISTENER_NAME=SSL"), Ok(true));

        let sasl =
            "KAFKA_INTER_BROKER_LISTENER_NAME=SSL KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP=SSL:SASL_SSL,C:PLAINTEXT";
        assert!(allows(true, sasl).unwrap_err().contains("replication"));
    }
}
