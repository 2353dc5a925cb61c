//! A worker's configuration, as its driver has parsed it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_connect_api::{Access, Properties, SourceOffsets, repair};

use crate::Scope;

/// The start of a standalone worker's group, which its id follows.
pub const STANDALONE_PREFIX: &str = "connect-standalone-";

/// A worker's configuration. It has secrets, so it cannot be printed.
#[derive(Clone)]
pub struct Settings {
    /// Whether it works alone.
    pub mode: Mode,
    /// `group.id`. It is also the prefix of transactional ids.
    pub group: String,
    /// Whether the offsets topic is named after the host, for want of a key.
    pub is_named_after_host: bool,
    /// The advertised host and port of its REST API.
    pub worker_id: String,
    /// `config.storage.*`. A standalone worker uses it only for changes over REST.
    pub config_topic: StorageTopic,
    /// `offset.storage.*`.
    pub offset_topic: StorageTopic,
    /// `status.storage.*`. A standalone worker does not use it.
    pub status_topic: StorageTopic,
    /// The keys of all clients, such as `bootstrap.servers`.
    pub client: Properties,
    /// The worker's `producer.*` keys without the prefix, for connectors' producers.
    pub producer: Properties,
    /// The worker's `consumer.*` keys without the prefix, for connectors' consumers.
    pub consumer: Properties,
    /// The worker's `admin.*` keys without the prefix, for connectors' admin clients.
    pub admin: Properties,
    /// The worker's keys that start with `key.converter`, `value.converter` or `header.converter`.
    pub converters: Properties,
    /// A converter's keys for the cluster's own registry, with the worker's credentials. Empty if it has none.
    pub registry: Properties,
    /// Whether connectors may set `producer.override.*` and the like (`connector.client.config.override.policy`).
    pub allows_overrides: bool,
    /// Whether sources' `topic.creation.*` keys apply (`topic.creation.enable`).
    pub creates_topics: bool,
    /// Whether source tasks use transactions (`exactly.once.source.support`).
    pub is_exactly_once: bool,
    /// `session.timeout.ms`, of the workers' group and by default of sinks' groups.
    pub session_timeout: Duration,
    /// `heartbeat.interval.ms`, of the workers' group and by default of sinks' groups.
    pub heartbeat_interval: Duration,
    /// `offset.flush.interval.ms`: the default length of a transaction with `transaction.boundary=interval`.
    pub offset_flush_interval: Duration,
    /// `task.shutdown.graceful.timeout.ms`.
    pub shutdown_timeout: Duration,
    /// What a configuration from the REST API may name.
    pub access: Arc<Access>,
    /// `connect.owner.tasks.max`.
    pub owner_tasks_max: usize,
    /// The connectors whose files the operator has given to this worker. They are created or updated at the start, and
    /// may name any file and host for as long as they are unchanged.
    pub operator_connectors: BTreeMap<String, Properties>,
    /// By connector, the offsets from the file of Java's standalone worker. They apply until the connector has its own.
    pub inherited_offsets: BTreeMap<String, SourceOffsets>,
}

/// Whether a worker works alone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// It runs all connectors.
    Standalone,
    /// It shares connectors and tasks with the other workers of its group.
    Distributed,
}

/// A compacted topic for the workers' state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StorageTopic {
    /// Its name.
    pub name: String,
    /// The partitions that it is created with; -1 for the broker's default.
    pub partitions: i32,
    /// The replication factor that it is created with; -1 for the broker's default.
    pub replication_factor: i16,
    /// More topic keys that it is created with.
    pub configs: Properties,
}

impl Settings {
    /// The defaults, with no client key, no converter, and access to no file.
    pub fn new(mode: Mode, group: &str, worker_id: &str) -> Self {
        let topic = |suffix| StorageTopic {
            name: format!("{group}-{suffix}"),
            partitions: 1,
            replication_factor: -1,
            configs: Properties::new(),
        };
        let hosts = highwater_connect_api::Hosts::NotLinkLocal;
        Self {
            mode,
            group: group.to_owned(),
            is_named_after_host: false,
            worker_id: worker_id.to_owned(),
            config_topic: topic("configs"),
            offset_topic: topic("offsets"),
            status_topic: topic("status"),
            client: Properties::new(),
            producer: Properties::new(),
            consumer: Properties::new(),
            admin: Properties::new(),
            converters: Properties::new(),
            registry: Properties::new(),
            allows_overrides: true,
            creates_topics: true,
            is_exactly_once: true,
            session_timeout: Duration::from_secs(8),
            heartbeat_interval: Duration::from_secs(1),
            offset_flush_interval: Duration::from_secs(60),
            shutdown_timeout: Duration::from_secs(5),
            access: Arc::new(Access { folders: Some(Vec::new()), hosts, ..Access::OPERATOR }),
            owner_tasks_max: 128,
            operator_connectors: BTreeMap::new(),
            inherited_offsets: BTreeMap::new(),
        }
    }

    /// The names of the workers' own topics, which no connector may read by a pattern or write.
    pub fn storage_topics(&self) -> [&str; 4] {
        [&self.config_topic.name, &self.offset_topic.name, &self.status_topic.name, repair::TOPIC]
    }

    /// What a configuration in this scope may name.
    pub(crate) fn access_in(&self, scope: &Scope) -> Arc<Access> {
        if *scope == Scope::Operator {
            self.operator_access()
        } else {
            Arc::new(scope.narrow(Access::clone(&self.access)))
        }
    }

    /// What the operator's own configurations may name.
    pub(crate) fn operator_access(&self) -> Arc<Access> {
        Arc::new(Access { has_instance_credentials: self.access.has_instance_credentials, ..Access::OPERATOR })
    }

    /// Whether this configuration is one that the operator has written.
    pub(crate) fn is_operators(&self, name: &str, config: &Properties) -> bool {
        self.operator_connectors.get(name) == Some(config)
    }

    /// The transactional id of a source task, as in Java.
    pub(crate) fn transactional_id(&self, connector: &str, task: u32) -> String {
        format!("{}-{connector}-{task}", self.group)
    }
}
