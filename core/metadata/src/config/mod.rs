//! What can be configured: the tables of topic, group and broker keys, and the typed values that come of them.
//!
//! Keys carry Kafka's names and mean what they mean there; a key of our own says so in its documentation. One table
//! serves everybody: the node's command line, files and environment, CreateTopics, AlterConfigs and DescribeConfigs.
//!
//! Invariants:
//! * A [`BrokerConfig`] exists only if every key was known, every value valid and no two of them contradictory.
//! * [`TopicDefaults::resolve`] and [`resolve_group`] never fail: a stored value that today's table refuses (an older or
//!   newer version wrote it) counts as not set.
//!
//! Sources: Kafka 4.3's own answers to DescribeConfigs for names, types, defaults and ranges; KIP-226 (the order in
//! which a topic's value, a broker's dynamic value and its static one count).
//! Deliberately absent: keys of what Highwater does not do. They are refused, so that nobody relies on them in vain;
//! the few topic keys that are kept although they have no effect say so.

mod access;
mod access_keys;
mod broker;
mod broker_keys;
mod coordinator_keys;
pub mod describe;
mod encryption;
mod group;
mod group_keys;
mod ignored_keys;
mod layers;
mod listener;
mod listener_keys;
mod log_keys;
mod machines;
mod topic;
mod topic_keys;

pub use access::{AccessConfig, BearerConfig, LoginConfig, TokenConfig};
pub use access_keys::{ACCESS_KEYS, AUTHORIZER};
pub use broker::{BrokerConfig, LogFormat, LogLevel, check_broker_value, key_of};
pub use broker_keys::{BROKER_KEYS, broker_key};
pub use coordinator_keys::COORDINATOR_KEYS;
pub use encryption::{ENCRYPTION, ENCRYPTION_KEYS, EncryptionConfig, KEY_VERSION, KeySource};
pub use group::{check_group_configs, check_group_value, resolve_group};
pub use group_keys::{GROUP_KEYS, group_key};
pub use highwater_base::config::{
    Check, ClientAuth, ConfigError, ConfigErrors, Configs, Key, Keystore, Kind, Refusal, SecurityProtocol, Store,
    Synonym, TLS_KEYS, TlsConfig, Update, Value,
};
use highwater_base::config::{error, key, reader};
pub use ignored_keys::KEPT_KEYS;
pub use layers::{Layers, Setting, Source};
pub use listener::Listener;
pub use log_keys::LOG_KEYS;
pub use machines::{
    CleanerConfig, ConsumerGroupConfig, CoordinatorTopicConfig, FetcherConfig, GroupConfig, MemberTimes,
    MigrationPolicy, TransactionConfig,
};
pub use topic::{
    CleanupPolicy, CompressionType, Flush, ThrottledReplicas, TopicConfig, TopicDefaults, check_topic_configs,
    check_topic_value,
};
pub use topic_keys::{TOPIC_KEYS, topic_key};
