//! Settings that were written for Kafka: each is translated, accepted without effect, or rejected with the reason.
//!
//! Highwater's own keys take precedence over the table in `keys`, and an unknown key stays an error. What has no effect
//! never reaches the core, so it is neither described nor altered at run time.

mod keys;
pub(super) mod variables;

use highwater_core::config::{AUTHORIZER, BrokerConfig, ConfigError, Refusal, key_of};

pub use self::keys::{KAFKA_KEYS, KafkaKeys};
use super::{Pair, unquoted};

const MECHANISMS: &str = "sasl.enabled.mechanisms";
const BROKER_MECHANISM: &str = "sasl.mechanism.inter.broker.protocol";
const CONTROLLER_MECHANISM: &str = "sasl.mechanism.controller.protocol";
const METADATA_DIRECTORY: &str = "metadata.log.dir";

/// Keys of older versions, each with a key that has replaced it.
const RENAMED: [(&str, &str); 3] = [
    ("delegation.token.master.key", "delegation.token.secret.key"),
    ("log.message.timestamp.difference.max.ms", "log.message.timestamp.after.max.ms"),
    ("log.message.timestamp.difference.max.ms", "log.message.timestamp.before.max.ms"),
];

/// The authorizers of Kafka with ZooKeeper, whose ACLs mean the same.
const OLDER_AUTHORIZERS: [&str; 2] =
    ["kafka.security.auth.SimpleAclAuthorizer", "kafka.security.authorizer.AclAuthorizer"];

/// The settings that the core does not get.
#[derive(Debug, Default)]
pub(super) struct Foreign {
    /// Accepted, unless [`Self::check`] finds that they would have mattered.
    ignored: Vec<Pair>,
    /// Rejected.
    pub errors: Vec<ConfigError>,
    /// About settings that were adjusted.
    pub warnings: Vec<String>,
}

/// Whether Highwater has a key or knows it as Kafka's.
pub(super) fn is_known(key: &str) -> bool {
    let is_other_name = matches!(key, "broker.id" | "log.dir") || RENAMED.iter().any(|(old, _)| *old == key);
    is_other_name || key_of(key).is_some() || KafkaKeys::of(key).is_some()
}

/// Separates the settings for the core, in ascending precedence as before, from the others.
pub(super) fn translate(written: Vec<Pair>) -> (Vec<Pair>, Foreign) {
    let (mut pairs, mut foreign) = (Vec::new(), Foreign::default());
    for pair in written {
        let value = unquoted(&pair.value).trim().to_owned();
        match (pair.key.as_str(), value.as_str()) {
            ("broker.id", "-1") | (MECHANISMS, "GSSAPI") | (BROKER_MECHANISM, "GSSAPI" | "OAUTHBEARER") => {
                foreign.ignored.push(Pair { value, ..pair });
            }
            ("authorizer.class.name", class) if OLDER_AUTHORIZERS.contains(&class) => {
                pairs.push(Pair { value: AUTHORIZER.to_owned(), ..pair });
            }
            ("group.consumer.migration.policy", _) => pairs.push(Pair { value: value.to_ascii_lowercase(), ..pair }),
            (key, _) if RENAMED.iter().any(|(old, _)| *old == key) => {
                let successors = RENAMED.iter().filter(|(old, _)| *old == key);
                pairs.splice(..0, successors.map(|(_, new)| Pair { key: (*new).to_owned(), ..pair.clone() }));
            }
            (key, _) => match KafkaKeys::of(key).filter(|_| key_of(key).is_none()) {
                None => pairs.push(pair),
                Some(row) if row.accepts(&value) => foreign.ignored.push(Pair { value, ..pair }),
                Some(row) => foreign.errors.push(rejected(&pair, row.reason)),
            },
        }
    }
    foreign.derive_listeners(&mut pairs);
    foreign.derive_directory(&mut pairs);
    foreign.derive_mechanism(&mut pairs);
    foreign.cap_batch_size(&mut pairs);
    (pairs, foreign)
}

impl Foreign {
    /// The keys that have no effect.
    pub fn ignored_keys(&self) -> impl Iterator<Item = &str> {
        self.ignored.iter().map(|pair| pair.key.as_str())
    }

    /// Rejects a setting that cannot be ignored in this configuration.
    pub fn check(&self, config: &BrokerConfig) -> Result<(), ConfigError> {
        let set = |key: &str| last(&self.ignored, key).filter(|pair| !pair.value.is_empty());
        if let Some(pair) = set("zookeeper.connect").filter(|_| !finds_its_cluster(config)) {
            let reason = "Highwater has no ZooKeeper mode, so each broker would form a cluster of its own. Set \
                          controller.quorum.voters instead; for a single broker, remove the key.";
            return Err(rejected(pair, reason));
        }
        if let Some(pair) = set(METADATA_DIRECTORY).filter(|pair| !config.is_broker && pair.value != config.log_dir) {
            return Err(rejected(
                pair,
                "A controller keeps its metadata log in log.dirs. Set only one of the two keys.",
            ));
        }
        let has_own_mechanisms = |listener: &str| {
            let own = format!("listener.name.{listener}.{MECHANISMS}");
            config.settings.keys().any(|key| key == MECHANISMS || key.eq_ignore_ascii_case(&own))
        };
        let mut with_sasl = config.listeners.iter().filter(|listener| listener.protocol.has_sasl());
        if let Some(pair) = set(MECHANISMS).filter(|_| with_sasl.any(|it| !has_own_mechanisms(&it.name))) {
            return Err(rejected(pair, "Kerberos is not supported. Use SCRAM, OAUTHBEARER or client certificates."));
        }
        let has_node_login = config.access.node_login.is_some();
        match set(BROKER_MECHANISM).filter(|_| has_node_login && !config.settings.contains_key(BROKER_MECHANISM)) {
            Some(pair) => Err(rejected(pair, "Nodes authenticate with PLAIN, SCRAM or certificates.")),
            None => Ok(()),
        }
    }

    /// Removes a setting that has an effect after all.
    fn take(&mut self, key: &str) -> Option<Pair> {
        self.ignored.extract_if(.., |pair| pair.key == key).last().filter(|pair| !pair.value.is_empty())
    }

    /// Before Kafka 3.0, four keys could describe a single plaintext listener.
    fn derive_listeners(&mut self, pairs: &mut Vec<Pair>) {
        if ["listeners", "advertised.listeners"].iter().any(|key| last(pairs, key).is_some()) {
            return;
        }
        let [host, port, advertised_host, advertised_port] =
            ["host.name", "port", "advertised.host.name", "advertised.port"].map(|key| self.take(key));
        let Some(any) = [&host, &port, &advertised_host, &advertised_port].into_iter().flatten().next() else { return };
        let listener = |key: &str, host: Option<&Pair>, port: Option<&Pair>| {
            let (host, port) = (host.map_or("", |it| &it.value), port.map_or("9092", |it| &it.value));
            Pair { key: key.to_owned(), value: format!("PLAINTEXT://{host}:{port}"), source: any.source.clone() }
        };
        pairs.push(listener("listeners", host.as_ref(), port.as_ref()));
        if advertised_host.is_some() || advertised_port.is_some() {
            let (host, port) = (advertised_host.as_ref().or(host.as_ref()), advertised_port.as_ref().or(port.as_ref()));
            pairs.push(listener("advertised.listeners", host, port));
        }
    }

    /// A controller's file often names only the directory of the metadata log. In Kafka `log.dirs` takes precedence
    /// over `log.dir` wherever it stands, while here the later of two aliases does.
    fn derive_directory(&mut self, pairs: &mut Vec<Pair>) {
        match pairs.iter().rfind(|pair| matches!(pair.key.as_str(), "log.dirs" | "log.dir")) {
            None => pairs.extend(self.take(METADATA_DIRECTORY).map(|pair| Pair { key: "log.dirs".to_owned(), ..pair })),
            Some(chosen) => {
                let is_rival = |other: &&Pair| other.source == chosen.source && other.value != chosen.value;
                if last(pairs, "log.dirs").filter(is_rival).is_some() {
                    let refusal = Refusal::contradiction("log.dirs", "log.dir", "set only one of them");
                    self.errors.push(ConfigError { refusal, sources: vec![chosen.source.clone()] });
                }
            }
        }
    }

    /// Kafka allows batches larger than a request, although none can arrive.
    fn cap_batch_size(&mut self, pairs: &mut Vec<Pair>) {
        const REQUEST: &str = "socket.request.max.bytes";
        let bytes = |text: &str| unquoted(text).trim().parse::<i32>().ok();
        let request = last(pairs, REQUEST).map(|pair| pair.value.as_str()).or_else(|| key_of(REQUEST)?.default);
        let Some((batch, request)) = last(pairs, "message.max.bytes").zip(request.and_then(bytes)) else { return };
        if request > 0 && bytes(&batch.value).is_some_and(|batch| batch > request) {
            self.warnings.push(format!("message.max.bytes is lowered to {request}, the value of {REQUEST}"));
            pairs.push(Pair { value: request.to_string(), ..batch.clone() });
        }
    }

    /// The controller listener is the one between nodes, so its mechanism is theirs.
    fn derive_mechanism(&mut self, pairs: &mut Vec<Pair>) {
        let value = |key| last(pairs, key).map(|pair| unquoted(&pair.value).replace(' ', "").to_ascii_uppercase());
        let Some(names) = value("controller.listener.names") else { return };
        let name = names.split(',').next().unwrap_or_default();
        let protocols = value("listener.security.protocol.map").unwrap_or_else(|| format!("{name}:{name}"));
        if protocols.split(',').any(|entry| entry.starts_with(&format!("{name}:SASL_"))) {
            pairs.extend(self.take(CONTROLLER_MECHANISM).map(|pair| Pair { key: BROKER_MECHANISM.to_owned(), ..pair }));
        }
    }
}

/// Whether a node knows the other nodes, or is evidently the only one. Kafka needs a replication factor of 1 for a
/// single broker, and of several brokers numbered in order at least one is rejected.
fn finds_its_cluster(config: &BrokerConfig) -> bool {
    let is_alone = config.offsets_topic.replication_factor == 1 && config.node_id.0 <= 1;
    let keys = ["controller.quorum.voters", "controller.quorum.bootstrap.servers"];
    is_alone || keys.iter().any(|key| config.settings.get(*key).is_some_and(|nodes| !nodes.is_empty()))
}

fn last<'a>(pairs: &'a [Pair], key: &str) -> Option<&'a Pair> {
    pairs.iter().rfind(|pair| pair.key == key)
}

fn rejected(pair: &Pair, reason: &str) -> ConfigError {
    let reason = format!("cannot be ignored safely. {}", reason.trim_end_matches('.'));
    let refusal = Refusal::InvalidValue { key: pair.key.clone(), value: pair.value.clone(), reason };
    ConfigError { refusal, sources: vec![pair.source.clone()] }
}

#[cfg(test)]
mod tests {
    use super::super::Loaded;
    use crate::args::ServeArgs;

    fn load(settings: &str) -> Result<Loaded, String> {
        let args = ServeArgs { set: settings.split(' ').map(str::to_owned).collect(), ..ServeArgs::default() };
        Loaded::from_sources(&args, [].into_iter()).map_err(|error| error.to_string())
    }

    #[test]
    fn a_harmless_setting_is_listed_as_without_effect() {
        for setting in [
            "controlled.shutdown.enable=false",
            "log.cleaner.enable=TRUE",
            "group.streams.max.size=10",
            "create.topic.policy.class.name=",
            "confluent.license.topic.replication.factor=1",
            "listener.name.outside.oauthbearer.sasl.login.class=a.Login",
            "sasl.enabled.mechanisms=GSSAPI",
            "broker.id=-1",
            "num.io.threads=8",
        ] {
            assert_eq!(load(setting).unwrap().ignored, [setting.split_once('=').unwrap().0]);
        }
        assert!(load("zookeeper.connect=z:1 offsets.topic.replication.factor=1").is_ok());
    }

    #[test]
    fn a_setting_that_protects_data_or_access_is_rejected_with_the_reason() {
        for (settings, reason) in [
            ("log.cleaner.enable=false", "removes their older values"),
            ("create.topic.policy.class.name=a.Policy", "would not be enforced"),
            ("listener.name.out.side.principal.builder.class=a.Builder", "other principals"),
            ("listener.name.outside.max.connections=5", "would not enforce"),
            ("max.decompressed.message.bytes=1000", "would not enforce"),
            ("config.providers=file", "placeholders"),
            ("confluent.value.schema.validation=true", "schemas"),
            ("zookeeper.connect=z:1", "a cluster of its own"),
            ("zookeeper.connect=z:1 offsets.topic.replication.factor=1 broker.id=2", "a cluster of its own"),
            ("listeners=SASL_PLAINTEXT://a:1 sasl.enabled.mechanisms=GSSAPI", "Kerberos"),
            ("process.roles=controller listeners=INTERNAL://a:1 log.dirs=/a metadata.log.dir=/b", "only one"),
            ("log.dirs=/a log.dir=/b", "only one"),
            ("ssl.client.authentication=required", "unknown key"),
        ] {
            let error = load(settings).unwrap_err();
            assert!(error.contains(reason), "{settings}: {error}");
        }
    }

    #[test]
    fn another_spelling_has_its_effect() {
        let controller = "controller.listener.names=C listeners=C://a:1 listener.security.protocol.map=C:SASL_SSL \
                          sasl.jaas.config=M\trequired\tusername=a\tpassword=b; \
                          sasl.mechanism.controller.protocol=PLAIN";
        for (settings, key, value) in [
            ("metadata.log.dir=/a", "log.dirs", "/a"),
            ("message.max.bytes=200000000", "message.max.bytes", "104857600"),
            ("host.name=a port=1", "listeners", "PLAINTEXT://a:1"),
            ("advertised.host.name=b", "advertised.listeners", "PLAINTEXT://b:9092"),
            ("log.message.timestamp.difference.max.ms=5", "log.message.timestamp.before.max.ms", "5"),
            (
                "authorizer.class.name=kafka.security.authorizer.AclAuthorizer",
                "authorizer.class.name",
                super::AUTHORIZER,
            ),
            ("group.consumer.migration.policy=UPGRADE", "group.consumer.migration.policy", "upgrade"),
            (controller, "sasl.mechanism.inter.broker.protocol", "PLAIN"),
        ] {
            let loaded = load(settings).unwrap();
            assert_eq!((loaded.config.settings[key].as_str(), loaded.ignored.len()), (value, 0), "{settings}");
        }
    }
}
