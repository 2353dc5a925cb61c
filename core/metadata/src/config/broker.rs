//! A broker's static configuration: the typed values that it was started with.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use highwater_base::Address;
use highwater_base::ids::BrokerId;
use highwater_base::limits::REQUEST_BYTES_MAX;
use highwater_keys::{ConfigError, ConfigErrors, Key, Reader, Refusal, Value, invalid, known, nearest};
use highwater_security::HIDDEN;
use highwater_storage::disk::space::SpaceConfig;

use super::SecurityProtocol;
use super::broker_keys::{ALIASES, RACK_AWARE_SELECTOR, broker_key, supported_keys};
use super::direct_io::DirectIoConfig;
use super::encryption::EncryptionConfig;
use super::group::check_group_defaults;
use super::http::HttpConfig;
use super::layers::{Layers, effective};
use super::listener::Listener;
use super::listener_keys::{self, ListenerKey};
use super::quorum::{self, ListedNode};
use super::replication::ReplicationListener;
use super::s3::S3Config;
use super::topic::TopicDefaults;
use super::topic_keys::topic_key;
use super::{AccessConfig, AuditConfig, Configs, CoordinatorTopicConfig, TlsConfig, TransactionConfig};
use crate::config::{CleanerConfig, ConsumerGroupConfig, FetcherConfig, GroupConfig, MemberTimes, MigrationPolicy};

/// The format of the process's log output.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogFormat {
    /// Plain text.
    Text,
    /// One JSON object per line.
    Json,
}

/// The verbosity of the process's log output.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LogLevel {
    /// Problems that need an operator.
    Error,
    /// Also problems that may need an operator.
    Warn,
    /// Also infrequent events.
    Info,
    /// Also frequent events.
    Debug,
    /// Everything.
    Trace,
}

/// A broker's static configuration. Fields are named after their keys.
#[derive(Clone, Debug, PartialEq)]
pub struct BrokerConfig {
    /// `node.id`.
    pub node_id: BrokerId,
    /// `broker.rack`.
    pub rack: Option<String>,
    /// `cluster.id`.
    pub cluster_id: Option<String>,
    /// `listeners`, merged with `advertised.listeners`; never empty.
    pub listeners: Vec<Listener>,
    /// The `ssl.*` keys of each TLS listener, by listener name.
    pub tls: BTreeMap<String, TlsConfig>,
    /// Authentication and authorization.
    pub access: AccessConfig,
    /// Encryption at rest.
    pub encryption: EncryptionConfig,
    /// Whether `process.roles` has `broker`: the node holds partitions and serves clients.
    pub is_broker: bool,
    /// Whether `process.roles` has `controller`: the node can be a voter.
    pub is_controller: bool,
    /// `controller.quorum.voters` by id, or else `controller.quorum.bootstrap.servers`: the nodes that form a new
    /// cluster.
    pub controller_quorum_nodes: Vec<ListedNode>,
    /// The addresses in both of those keys, without this node itself.
    pub controller_quorum_bootstrap_servers: Vec<Address>,
    /// Whether the node must not bootstrap a cluster, even if it turns out to be listed first. The driver sets it for
    /// a node whose listener between nodes is unauthenticated and exposed.
    pub only_joins: bool,
    /// Whether the node runs in place of a container of Kafka. Only the driver sets and reads it.
    pub is_drop_in: bool,
    /// When the data directory was created, in nanoseconds since 1970. The driver sets it, if the file system knows.
    pub directory_created_ns: Option<u64>,
    /// The name of the inter-broker listener: `controller.listener.names`, or else `inter.broker.listener.name`.
    pub inter_broker_listener_name: String,
    /// The listener for records between brokers, if that is another one.
    pub replication_listener: Option<ReplicationListener>,
    /// `unsafe.allow.unauthenticated.nodes`.
    pub allows_unauthenticated_nodes: bool,
    /// `controller.quorum.voter.count`.
    pub controller_quorum_voter_count: usize,
    /// `controller.quorum.voter.silence.max.ms`.
    pub controller_quorum_voter_silence_max: Duration,
    /// `controller.quorum.founding.delay.ms`.
    pub controller_quorum_founding_delay: Duration,
    /// `controller.quorum.election.timeout.ms`.
    pub controller_quorum_election_timeout: Duration,
    /// `log.dirs`: an operating system path, which the core only displays.
    pub log_dir: String,
    /// `log.format`.
    pub log_format: LogFormat,
    /// `log.level`.
    pub log_level: LogLevel,
    /// `num.shards`; 0 means one per CPU core.
    pub num_shards: u16,
    /// `num.partitions`.
    pub num_partitions: i32,
    /// `default.replication.factor`; with `None`, it depends on the size of the cluster.
    pub default_replication_factor: Option<i16>,
    /// `broker.heartbeat.interval.ms`.
    pub broker_heartbeat_interval: Duration,
    /// `broker.session.timeout.ms`.
    pub broker_session_timeout: Duration,
    /// `auto.leader.rebalance.enable`.
    pub auto_leader_rebalance_enable: bool,
    /// `leader.imbalance.check.interval.seconds`.
    pub leader_imbalance_check_interval: Duration,
    /// `auto.create.topics.enable`.
    pub auto_create_topics_enable: bool,
    /// `delete.topic.enable`.
    pub delete_topic_enable: bool,
    /// `socket.request.max.bytes`.
    pub socket_request_max_bytes: u32,
    /// The largest [expanded size](highwater_wire::decoder) of a client's request. It grows with
    /// `socket.request.max.bytes`, but does not shrink with it: a few MB can name 100,000 partitions.
    pub request_expanded_bytes_max: usize,
    /// The memory of a shard for clients' large requests that wait, other than produce requests. Consumers' fetch
    /// sessions get half as much again. The node fits this and the expanded size to the machine's memory.
    pub waiting_request_bytes_max: usize,
    /// `max.connections`.
    pub max_connections: u32,
    /// `max.connections.per.ip`.
    pub max_connections_per_ip: u32,
    /// `connections.max.idle.ms`; `None` disables the timeout.
    pub connections_max_idle: Option<Duration>,
    /// `fetch.backlog.disk.percent`.
    pub fetch_backlog_disk_percent: u32,
    /// `fetch.max.bytes`.
    pub fetch_max_bytes: u32,
    /// `max.incremental.fetch.session.cache.slots`.
    pub max_incremental_fetch_session_cache_slots: u32,
    /// `queued.max.unsynced.bytes`, for each shard.
    pub queued_max_unsynced_bytes: u64,
    /// `log.retention.check.interval.ms`.
    pub log_retention_check_interval: Duration,
    /// `log.retention.clock.leaps.ignore`.
    pub log_retention_ignores_clock_leaps: bool,
    /// `log.write.ahead.bytes`.
    pub log_write_ahead_bytes: u64,
    /// `log.write.ahead.bulk.bytes.per.second`.
    pub log_write_ahead_bulk_bytes_per_s: u64,
    /// Whether that key is unset, so that measurements decide too.
    pub log_write_ahead_is_adaptive: bool,
    /// `log.disk.*`.
    pub space: SpaceConfig,
    /// `log.direct.io.*`; none if it is disabled.
    pub direct_io: Option<DirectIoConfig>,
    /// The HTTP listeners and the schema registry.
    pub http: HttpConfig,
    /// The audit topic.
    pub audit: AuditConfig,
    /// The keys that begin with `remote.storage.s3.`.
    pub s3: S3Config,
    /// `metrics.listener`; `None` if it is disabled.
    pub metrics_listener: Option<SocketAddr>,
    /// `request.slow.ms`.
    pub request_slow: Duration,
    /// The keys that begin with `offsets.topic`.
    pub offsets_topic: CoordinatorTopicConfig,
    /// The keys that begin with `transaction.state.log`.
    pub transactions_topic: CoordinatorTopicConfig,
    /// The settings of transaction coordinators.
    pub transactions: TransactionConfig,
    /// The settings of group coordinators.
    pub groups: Arc<GroupConfig>,
    /// `replica.fetch.backoff.ms`.
    pub replica_fetch_backoff: Duration,
    /// `replica.fetch.max.bytes`.
    pub replica_fetch_max_bytes: i32,
    /// `replica.fetch.min.bytes`.
    pub replica_fetch_min_bytes: i32,
    /// `replica.fetch.response.max.bytes`.
    pub replica_fetch_response_max_bytes: i32,
    /// `replica.fetch.wait.max.ms`.
    pub replica_fetch_wait_max: Duration,
    /// `replica.lag.time.max.ms`.
    pub replica_lag_time_max: Duration,
    /// Whether `replica.selector.class` is the rack-aware selector.
    pub replica_selector_is_rack_aware: bool,
    /// The unparsed value of every key that was set. Secrets are redacted.
    pub settings: Configs,
}

impl BrokerConfig {
    /// Parses keys and values, each with its source for error messages. A later pair replaces an earlier one with the
    /// same key, so pairs come in ascending precedence.
    ///
    /// # Errors
    /// Every key that is unknown or has an invalid value, or else the first conflict between two keys.
    pub fn from_pairs<'a>(pairs: impl IntoIterator<Item = (&'a str, &'a str, &'a str)>) -> Result<Self, ConfigErrors> {
        let mut settings = Configs::new();
        let mut sources = BTreeMap::new();
        let mut errors = Vec::new();
        for (name, value, source) in pairs {
            let key = canonical(name);
            if let Err(refusal) = check_broker_value(key, value) {
                errors.push(ConfigError { refusal, sources: vec![source.to_owned()] });
                continue;
            }

            let overridden =
                in_other_units(key).filter(|other| sources.get(other).is_some_and(|known| *known != source));
            for other in overridden.collect::<Vec<_>>() {
                settings.remove(other);
                sources.remove(other);
            }
            settings.insert(key.to_owned(), value.to_owned());
            sources.insert(key, source);
        }

        if !errors.is_empty() {
            return Err(ConfigErrors(errors));
        }

        Self::from_settings(settings).map_err(|refusal| {
            let offending = refusal.keys().into_iter().filter_map(|key| sources.get(key));
            let mut sources: Vec<_> = offending.map(|source| (*source).to_owned()).collect();
            sources.dedup();
            ConfigErrors(vec![ConfigError { refusal, sources }])
        })
    }

    /// The keys that were set but are ignored.
    pub fn ignored_keys(&self) -> impl Iterator<Item = &str> {
        let is_ignored = |key: &&String| broker_key(key).is_some_and(|key| !key.has_effect());
        self.settings.keys().filter(is_ignored).map(String::as_str)
    }

    /// This broker's defaults for topics.
    pub fn topic_defaults(&self) -> TopicDefaults {
        self.with_layers(TopicDefaults::new)
    }

    /// The log cleaner settings for each of `shards`, before dynamic overrides.
    pub fn cleaner(&self, shards: u16) -> CleanerConfig {
        self.with_layers(|layers| layers.cleaner().per_shard(shards))
    }

    pub(crate) fn with_layers<T>(&self, f: impl FnOnce(&Layers<'_>) -> T) -> T {
        let none = Configs::new();
        f(&Layers { dynamic: &none, dynamic_default: &none, fixed: &self.settings })
    }

    /// The settings of a shard's replica fetchers.
    pub fn fetcher(&self) -> FetcherConfig {
        FetcherConfig {
            wait_max: self.replica_fetch_wait_max,
            min_bytes: self.replica_fetch_min_bytes,
            partition_bytes_max: self.replica_fetch_max_bytes,
            response_bytes_max: self.replica_fetch_response_max_bytes,
            // Without a backoff, a broker that is down would be retried in a busy loop.
            backoff: self.replica_fetch_backoff.max(Duration::from_millis(1)),
        }
    }

    fn from_settings(settings: Configs) -> Result<Self, Refusal> {
        let none = Configs::new();
        let layers = Layers { dynamic: &none, dynamic_default: &none, fixed: &settings };
        let read = Reader(|name: &str| -> Option<Value> {
            let key = known(broker_key(name), name);
            effective(key, &layers.broker_settings(key))
        });
        check_group_defaults(&read)?;

        let mut listeners = quorum::read_listeners(&read, &settings)?;
        listener_keys::check_names(&settings, &listeners)?;
        quorum::drop_spare_listeners(&read, &mut listeners)?;
        let inter_broker_listener_name = quorum::read_listener_name(&read);
        let (controller_quorum_nodes, controller_quorum_bootstrap_servers) = quorum::read_nodes(&read)?;

        let mut tls = BTreeMap::new();
        for listener in listeners.iter().filter(|listener| listener.protocol.is_encrypted()) {
            tls.insert(listener.name.clone(), listener_keys::read_tls(&settings, listener)?);
        }

        let config = Self {
            tls,
            access: AccessConfig::read(&read, &settings, &listeners, &inter_broker_listener_name)?,
            encryption: EncryptionConfig::read(&read)?,
            http: HttpConfig::read(&read, &listeners, &inter_broker_listener_name)?,
            audit: AuditConfig::read(&read),
            s3: S3Config::read(&read)?,
            node_id: BrokerId(read.integer("node.id")),
            rack: read.maybe_text("broker.rack"),
            is_broker: read.list("process.roles").iter().any(|role| role == "broker"),
            is_controller: read.list("process.roles").iter().any(|role| role == "controller"),
            cluster_id: read.maybe_text("cluster.id"),
            listeners,
            controller_quorum_nodes,
            only_joins: false,
            is_drop_in: false,
            directory_created_ns: None,
            controller_quorum_bootstrap_servers,
            inter_broker_listener_name,
            replication_listener: None,
            allows_unauthenticated_nodes: read.boolean("unsafe.allow.unauthenticated.nodes"),
            log_dir: read.list("log.dirs").concat(),
            log_format: if read.text("log.format") == "json" { LogFormat::Json } else { LogFormat::Text },
            log_level: log_level(&read.text("log.level")),
            num_shards: read.integer("num.shards"),
            num_partitions: read.integer("num.partitions"),
            default_replication_factor: Some(read.integer("default.replication.factor")).filter(|factor| *factor > 0),
            broker_heartbeat_interval: Duration::from_millis(read.integer("broker.heartbeat.interval.ms")),
            broker_session_timeout: Duration::from_millis(read.integer("broker.session.timeout.ms")),
            auto_leader_rebalance_enable: read.boolean("auto.leader.rebalance.enable"),
            leader_imbalance_check_interval: Duration::from_secs(
                read.integer("leader.imbalance.check.interval.seconds"),
            ),
            auto_create_topics_enable: read.boolean("auto.create.topics.enable"),
            delete_topic_enable: read.boolean("delete.topic.enable"),
            socket_request_max_bytes: read.integer("socket.request.max.bytes"),
            request_expanded_bytes_max: REQUEST_BYTES_MAX.max(read.integer("socket.request.max.bytes")) as usize,
            waiting_request_bytes_max: 128 << 20,
            max_connections: read.integer("max.connections"),
            max_connections_per_ip: read.integer("max.connections.per.ip"),
            controller_quorum_voter_count: read.integer("controller.quorum.voter.count"),
            controller_quorum_voter_silence_max: Duration::from_millis(
                read.integer("controller.quorum.voter.silence.max.ms"),
            ),
            controller_quorum_founding_delay: Duration::from_millis(
                read.integer("controller.quorum.founding.delay.ms"),
            ),
            controller_quorum_election_timeout: Duration::from_millis(
                read.integer("controller.quorum.election.timeout.ms"),
            ),
            connections_max_idle: read.limit("connections.max.idle.ms").map(Duration::from_millis),
            fetch_backlog_disk_percent: read.integer("fetch.backlog.disk.percent"),
            fetch_max_bytes: read.integer("fetch.max.bytes"),
            max_incremental_fetch_session_cache_slots: read.integer("max.incremental.fetch.session.cache.slots"),
            queued_max_unsynced_bytes: read.integer("queued.max.unsynced.bytes"),
            log_retention_check_interval: Duration::from_millis(read.integer("log.retention.check.interval.ms")),
            log_retention_ignores_clock_leaps: read.boolean("log.retention.clock.leaps.ignore"),
            log_write_ahead_bytes: read.integer("log.write.ahead.bytes"),
            log_write_ahead_bulk_bytes_per_s: read.integer("log.write.ahead.bulk.bytes.per.second"),
            log_write_ahead_is_adaptive: !settings.contains_key("log.write.ahead.bulk.bytes.per.second"),
            space: SpaceConfig {
                free_bytes_min: u64::try_from(read.integer::<i64>("log.disk.min.free.bytes")).ok(),
                reserve_bytes: read.integer("log.disk.reserve.bytes"),
            },
            direct_io: read.boolean("log.direct.io.enable").then(|| DirectIoConfig {
                bytes_min: read.integer("log.direct.io.min.bytes"),
                cache_bytes: read.integer("log.direct.io.cache.bytes"),
                spare_bytes: read.integer("log.direct.io.spare.bytes"),
            }),
            metrics_listener: read.text("metrics.listener").parse().ok(),
            request_slow: Duration::from_millis(read.integer("request.slow.ms")),
            offsets_topic: coordinator_topic(&read, "offsets.topic"),
            transactions_topic: coordinator_topic(&read, "transaction.state.log"),
            transactions: TransactionConfig {
                timeout_ms_max: read.integer("transaction.max.timeout.ms"),
                id_expiration_ms: read.integer("transactional.id.expiration.ms"),
            },
            groups: Arc::new(groups(&read, &settings)),
            replica_fetch_backoff: Duration::from_millis(read.integer("replica.fetch.backoff.ms")),
            replica_fetch_max_bytes: read.integer("replica.fetch.max.bytes"),
            replica_fetch_min_bytes: read.integer("replica.fetch.min.bytes"),
            replica_fetch_response_max_bytes: read.integer("replica.fetch.response.max.bytes"),
            replica_fetch_wait_max: Duration::from_millis(
                read.integer::<i64>("replica.fetch.wait.max.ms").max(0) as u64
            ),
            replica_lag_time_max: Duration::from_millis(read.integer("replica.lag.time.max.ms")),
            replica_selector_is_rack_aware: read.maybe_text("replica.selector.class").as_deref()
                == Some(RACK_AWARE_SELECTOR),
            settings: Configs::new(),
        };

        let replication_listener = ReplicationListener::read(&config, &settings);
        let mut config = Self { settings: redact_secrets(settings), replication_listener, ..config };
        config.complete_quorum()?;
        config.validate()?;
        Ok(config)
    }

    /// The inter-broker listener, if there is one.
    pub fn internal_listener(&self) -> Option<&Listener> {
        self.listeners.iter().find(|listener| listener.name.eq_ignore_ascii_case(&self.inter_broker_listener_name))
    }

    /// Whether nodes authenticate with cluster-managed certificates: the inter-broker listener uses SSL and has no
    /// keystore.
    pub fn has_own_certificates(&self) -> bool {
        let is_own = |it: &Listener| it.protocol == SecurityProtocol::Ssl && self.tls[&it.name].keystore.is_none();
        self.internal_listener().is_some_and(is_own)
    }

    /// Whether `ssl.client.auth` is set for all listeners, but does not apply to this one.
    pub fn ignores_client_auth(&self, listener: &Listener) -> bool {
        listener_keys::ignores_client_auth(&self.settings, listener)
    }

    /// The index of the inter-broker listener.
    pub fn internal_index(&self) -> Option<usize> {
        (0..self.listeners.len()).find(|listener| self.is_internal(*listener))
    }

    /// Whether a listener is the inter-broker listener.
    pub fn is_internal(&self, listener: usize) -> bool {
        self.listeners[listener].name.eq_ignore_ascii_case(&self.inter_broker_listener_name)
    }

    fn validate(&self) -> Result<(), Refusal> {
        self.validate_inter_broker_protocol()?;

        let defaults = self.topic_defaults();
        let topics = defaults.config();
        if topics.max_message_bytes > self.socket_request_max_bytes {
            return Err(Refusal::contradiction(
                "message.max.bytes",
                "socket.request.max.bytes",
                "a batch of that size would not fit into a request; lower the first or raise the second",
            ));
        }
        if topics.min_compaction_lag_ms > topics.max_compaction_lag_ms {
            return Err(Refusal::contradiction(
                "log.cleaner.min.compaction.lag.ms",
                "log.cleaner.max.compaction.lag.ms",
                "the minimum must not be larger than the maximum",
            ));
        }

        if self.groups.min_session_timeout > self.groups.max_session_timeout {
            return Err(Refusal::contradiction(
                "group.min.session.timeout.ms",
                "group.max.session.timeout.ms",
                "the minimum must not be larger than the maximum",
            ));
        }
        Ok(())
    }
}

impl BrokerConfig {
    /// Kafka selects the inter-broker listener by `security.inter.broker.protocol`. A value that the listener in use
    /// does not satisfy would be misleading.
    fn validate_inter_broker_protocol(&self) -> Result<(), Refusal> {
        const KEY: &str = "security.inter.broker.protocol";
        let requested = self.settings.get(KEY).and_then(|name| SecurityProtocol::named(name.trim()));
        if requested == self.replication_listener.as_ref().map(|listener| listener.protocol) {
            return Ok(());
        }
        match requested.filter(|requested| *requested != SecurityProtocol::Plaintext).zip(self.internal_listener()) {
            Some((requested, listener)) if requested != listener.protocol => {
                let reason = format!("the inter-broker listener {} uses {}", listener.name, listener.protocol.name());
                Err(Refusal::contradiction(KEY, "listener.security.protocol.map", &reason))
            }
            _ => Ok(()),
        }
    }
}

impl Default for BrokerConfig {
    fn default() -> Self {
        Self::from_pairs([]).expect("a test reads the defaults")
    }
}

/// Keys that configure the same value in different units. Among those that one source sets, the first takes precedence,
/// as in Kafka.
const UNITS: &[&[&str]] = &[
    &["log.retention.ms", "log.retention.minutes", "log.retention.hours"],
    &["log.roll.ms", "log.roll.hours"],
    &["log.roll.jitter.ms", "log.roll.jitter.hours"],
];

/// The keys that configure the same value in another unit.
fn in_other_units(key: &str) -> impl Iterator<Item = &'static str> {
    let row = UNITS.iter().find(|row| row.contains(&key)).copied().unwrap_or_default();
    row.iter().copied().filter(move |other| *other != key)
}

fn canonical(name: &str) -> &str {
    ALIASES.iter().find(|(alias, _)| *alias == name).map_or(name, |(_, key)| key)
}

/// Checks one key and value.
///
/// # Errors
/// If the key is unknown or the value is invalid.
pub fn check_broker_value(name: &str, value: &str) -> Result<(), Refusal> {
    let Some(key) = key_of(name) else {
        return Err(Refusal::UnknownKey { key: name.to_owned(), nearest: nearest_broker_key(name) });
    };
    let shown = if key.is_sensitive() { HIDDEN } else { value };
    key.parse(value).map(drop).map_err(|reason| invalid(name, shown, reason))
}

/// The key that a name refers to, with or without a listener prefix.
pub fn key_of(name: &str) -> Option<&'static Key> {
    broker_key(name).or_else(|| Some(ListenerKey::parse(name)?.key))
}

/// Redacts secrets, because settings are displayed and logged. The typed configurations already hold their own copies.
fn redact_secrets(mut settings: Configs) -> Configs {
    for (_, value) in settings.iter_mut().filter(|(name, _)| key_of(name).is_some_and(Key::is_sensitive)) {
        HIDDEN.clone_into(value);
    }
    settings
}

/// Suggests a similar key. For a topic key, it suggests the broker key that provides its default.
fn nearest_broker_key(name: &str) -> Option<String> {
    let synonym = topic_key(name).and_then(|key| key.synonyms.first()).map(|synonym| synonym.key);
    synonym.or_else(|| nearest(name, supported_keys().map(|key| key.name))).map(str::to_owned)
}

fn groups<F: Fn(&str) -> Option<Value>>(read: &Reader<F>, settings: &Configs) -> GroupConfig {
    let millis = |name| Duration::from_millis(read.integer(name));
    GroupConfig {
        min_session_timeout: millis("group.min.session.timeout.ms"),
        max_session_timeout: millis("group.max.session.timeout.ms"),
        initial_rebalance_delay: millis("group.initial.rebalance.delay.ms"),
        max_size: read.integer("group.max.size"),
        offset_metadata_max_bytes: read.integer("offset.metadata.max.bytes"),
        offsets_commit_timeout: millis("offsets.commit.timeout.ms"),
        offsets_retention: Duration::from_secs(60 * read.integer::<u64>("offsets.retention.minutes")),
        idle_groups_max: (!settings.contains_key("offsets.retention.minutes")).then_some(GroupConfig::IDLE_GROUPS_MAX),
        offsets_retention_check_interval: millis("offsets.retention.check.interval.ms"),
        consumer: ConsumerGroupConfig {
            times: MemberTimes {
                session_timeout: millis("group.consumer.session.timeout.ms"),
                heartbeat_interval: millis("group.consumer.heartbeat.interval.ms"),
            },
            max_size: read.integer("group.consumer.max.size"),
            migration: migration_policy(&read.text("group.consumer.migration.policy")),
        },
    }
}

fn migration_policy(name: &str) -> MigrationPolicy {
    match name {
        "disabled" => MigrationPolicy::Disabled,
        "upgrade" => MigrationPolicy::Upgrade,
        "downgrade" => MigrationPolicy::Downgrade,
        "bidirectional" => MigrationPolicy::Bidirectional,
        other => unreachable!("group.consumer.migration.policy {other} passed its check"),
    }
}

fn log_level(name: &str) -> LogLevel {
    match name {
        "error" => LogLevel::Error,
        "warn" => LogLevel::Warn,
        "info" => LogLevel::Info,
        "debug" => LogLevel::Debug,
        "trace" => LogLevel::Trace,
        other => unreachable!("log.level {other} passed its check"),
    }
}

fn coordinator_topic<F: Fn(&str) -> Option<Value>>(read: &Reader<F>, prefix: &str) -> CoordinatorTopicConfig {
    CoordinatorTopicConfig {
        partitions: read.integer(&format!("{prefix}.num.partitions")),
        replication_factor: read.integer(&format!("{prefix}.replication.factor")),
        segment_bytes: read.integer(&format!("{prefix}.segment.bytes")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn assert_rejected(pairs: &[(&str, &str, &str)], expected: &str) {
        let error = BrokerConfig::from_pairs(pairs.iter().copied()).expect_err(expected);
        assert_eq!(error.to_string(), expected);
    }

    #[test]
    fn without_settings_there_is_one_local_broker() {
        let config = BrokerConfig::default();
        assert_eq!(config.node_id, BrokerId(1));
        assert_eq!(config.listeners.len(), 1);
        assert_eq!(config.log_dir, "highwater-data");
        assert_eq!(config.connections_max_idle, Some(Duration::from_secs(600)));
        assert!(config.auto_create_topics_enable);
    }

    #[test]
    fn groups_use_their_defaults_if_nothing_is_set() {
        assert_eq!(*BrokerConfig::default().groups, GroupConfig::default());
    }

    #[test]
    fn a_retention_of_offsets_that_is_set_holds_for_any_number_of_groups() {
        let config = BrokerConfig::from_pairs([("offsets.retention.minutes", "525600", "--set")]).unwrap();
        assert_eq!(*config.groups, GroupConfig { idle_groups_max: None, ..GroupConfig::default() });
    }

    #[test]
    fn a_later_pair_replaces_an_earlier_one_and_its_alias() {
        let config = BrokerConfig::from_pairs([("broker.id", "3", "a file"), ("node.id", "4", "--set")]).unwrap();
        assert_eq!(config.node_id, BrokerId(4));
        assert_eq!(config.settings.len(), 1);
    }

    #[test]
    fn a_bad_setting_is_rejected_with_key_reason_and_source() {
        assert_rejected(
            &[("num.partition", "1", "--set")],
            "unknown key num.partition: did you mean num.partitions? (set by --set)",
        );
        assert_rejected(
            &[("retention.ms", "1", "--set")],
            "unknown key retention.ms: did you mean log.retention.ms? (set by --set)",
        );
        assert_rejected(
            &[("num.partitions", "0", "highwater.toml")],
            "invalid value \"0\" for num.partitions: it must be at least 1 (set by highwater.toml)",
        );
        assert_rejected(
            &[("listeners", "PLAINTEXT://h", "--set")],
            "invalid value \"PLAINTEXT://h\" for listeners: \
             it contains \"PLAINTEXT://h\", which is not NAME://HOST:PORT (set by --set)",
        );
    }

    #[test]
    fn all_invalid_settings_are_reported_at_once() {
        assert_rejected(
            &[("zookeeper.connect", "h:1", "a file"), ("num.partitions", "0", "a file"), ("node.id", "1", "a file")],
            "2 settings are invalid:\n  unknown key zookeeper.connect (set by a file)\n  \
             invalid value \"0\" for num.partitions: it must be at least 1 (set by a file)",
        );
    }

    #[test]
    fn precedence_is_by_source_first_and_then_by_the_finest_unit() {
        let retention_ms = |pairs: &[(&str, &str, &str)]| {
            let config = BrokerConfig::from_pairs(pairs.iter().copied()).unwrap();
            config.topic_defaults().config().retention_ms
        };
        let (hours, ms) = ("log.retention.hours", "log.retention.ms");
        assert_eq!(retention_ms(&[(hours, "168", "a file"), (ms, "5", "the environment")]), Some(5));
        assert_eq!(retention_ms(&[(ms, "5", "a file"), (hours, "1", "the environment")]), Some(3_600_000));
        assert_eq!(retention_ms(&[(ms, "5", "a file"), (hours, "1", "a file")]), Some(5));
    }

    #[test]
    fn kafkas_sample_configuration_bootstraps_a_new_cluster() {
        let pairs = [
            ("process.roles", "broker,controller"),
            ("node.id", "1"),
            ("controller.quorum.bootstrap.servers", "localhost:9093"),
            ("listeners", "PLAINTEXT://:9092,CONTROLLER://:9093"),
            ("inter.broker.listener.name", "PLAINTEXT"),
            ("advertised.listeners", "PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093"),
            ("controller.listener.names", "CONTROLLER"),
            (
                "listener.security.protocol.map",
                "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL",
            ),
            ("num.network.threads", "3"),
            ("num.io.threads", "8"),
            ("log.retention.hours", "168"),
        ];
        let config = BrokerConfig::from_pairs(pairs.map(|(key, value)| (key, value, "server.properties"))).unwrap();
        assert_eq!(config.controller_quorum_bootstrap_servers, []);
        assert_eq!([0, 1].map(|listener| config.is_internal(listener)), [false, true], "clients reach no private API");
        assert_eq!(config.ignored_keys().collect::<Vec<_>>(), ["num.io.threads", "num.network.threads"]);
    }

    #[test]
    fn roles_that_cannot_work_are_rejected() {
        let check = |pairs: &[(&str, &str)], expected: Option<&str>| {
            let result = BrokerConfig::from_pairs(pairs.iter().map(|(key, value)| (*key, *value, "the test")));
            let refusal = result.as_ref().err().map(ToString::to_string);
            let is_expected = match (expected, &refusal) {
                (Some(expected), Some(refusal)) => refusal.contains(expected),
                (expected, refusal) => expected.is_none() && refusal.is_none(),
            };
            assert!(is_expected, "{pairs:?}: {refusal:?}");
        };
        let (internal, both) = ("INTERNAL://127.0.0.1:1", "PLAINTEXT://127.0.0.1:2,INTERNAL://127.0.0.1:1");
        let bootstrap = ("controller.quorum.bootstrap.servers", "127.0.0.1:3");
        check(&[("process.roles", "controller"), ("listeners", internal)], None);
        check(&[("process.roles", "controller"), ("listeners", both)], Some("serves no clients"));
        check(&[("process.roles", "controller")], Some("needs an inter-broker listener"));
        check(&[("process.roles", "broker"), ("listeners", both), bootstrap], None);
        check(&[("process.roles", "broker"), ("listeners", both)], Some("cannot bootstrap a cluster"));
        check(&[("process.roles", "")], Some("must name a role"));
        check(&[("process.roles", "observer")], Some("process.roles"));
    }

    #[test]
    fn contradictory_settings_are_rejected_with_both_sources() {
        assert_rejected(
            &[("group.consumer.session.timeout.ms", "30000", "--set")],
            "group.consumer.session.timeout.ms and group.consumer.min.session.timeout.ms contradict each other: \
             the default must not be smaller than the minimum (set by --set)",
        );
        assert_rejected(
            &[("socket.request.max.bytes", "1000", "--set")],
            "message.max.bytes and socket.request.max.bytes contradict each other: a batch of that size would not fit \
             into a request; lower the first or raise the second (set by --set)",
        );
    }
}
