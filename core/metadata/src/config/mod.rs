//! Configuration: the tables of topic, group and broker keys, and the typed values that are parsed from them.
//!
//! Keys have Kafka's names and meanings; the documentation of a key that Kafka lacks says "Highwater's own". The same
//! tables serve the command line, configuration files, the environment, CreateTopics, AlterConfigs and DescribeConfigs.
//!
//! Invariants:
//! * A [`BrokerConfig`] exists only if every key is known, every value is valid and no two values conflict.
//! * [`TopicDefaults::resolve`] and [`resolve_group`] never fail: a stored value that is invalid in this version (an
//!   older or newer version wrote it) is treated as unset.
//!
//! Sources: Kafka 4.3's DescribeConfigs responses for names, types, defaults and ranges; KIP-226 (the precedence of a
//! topic's value, a broker's dynamic value and its static value).
//! Deliberately absent: keys for features that Highwater lacks. They are rejected, so that nobody relies on them by
//! mistake. Keys that are accepted but ignored say so in their documentation.

mod access;
mod access_keys;
mod audit;
mod broker;
mod broker_keys;
mod configurer;
mod coordinator_keys;
pub mod describe;
mod direct_io;
mod encryption;
mod group;
mod group_keys;
mod http;
mod ignored_keys;
mod layers;
mod listener;
mod listener_keys;
mod log_keys;
mod machines;
mod mapping;
mod quorum;
mod remote;
mod replication;
mod rule_keys;
mod s3;
mod schema_validation;
mod scrub;
mod share;
mod topic;
mod topic_keys;

pub use access::{AccessConfig, BearerConfig, LoginConfig, TokenConfig};
pub use access_keys::{ACCESS_KEYS, AUTHORIZER};
pub use audit::{AUDIT_PARTITIONS, AuditConfig};
pub use broker::{BrokerConfig, LogFormat, LogLevel, check_broker_value, key_of};
pub use broker_keys::{BROKER_KEYS, broker_key};
pub use configurer::Configurer;
pub use coordinator_keys::COORDINATOR_KEYS;
pub use direct_io::DirectIoConfig;
pub use encryption::{ENCRYPTION, ENCRYPTION_KEYS, EncryptionConfig, KEY_VERSION, KeySource};
pub use group::{check_group_configs, check_group_value, resolve_group};
pub use group_keys::{GROUP_KEYS, group_key};
pub use highwater_base::config::{ClientAuth, Configs, Keystore, SecurityProtocol, Store, TLS_KEYS, TlsConfig};
pub use highwater_keys::secrets::has_credentials;
pub use highwater_keys::{ConfigError, ConfigErrors, KafkaType, Key, Refusal, Value};
pub use http::{
    CONSOLE_CLIENT_ID, ConsoleConfig, HTTP_PORT, HttpConfig, HttpListener, OidcConfig, SCHEMAS_TOPIC,
    SCHEMAS_TOPIC_CONFIGS,
};
pub use ignored_keys::IGNORED_KEYS;
pub use layers::{Layers, Setting, Source};
pub use listener::Listener;
pub use log_keys::LOG_KEYS;
pub use machines::{
    CleanerConfig, ConsumerGroupConfig, CoordinatorTopicConfig, FetcherConfig, GroupConfig, MemberTimes,
    MigrationPolicy, TransactionConfig,
};
pub use mapping::MappingRules;
pub use quorum::ListedNode;
pub use remote::{REMOTE_ENABLE, REMOTE_URL, RemoteConfig, TierConfig, deletes_on_disable};
pub use replication::ReplicationListener;
pub use rule_keys::{RULE_KEYS, rule_key};
pub use s3::S3Config;
pub use schema_validation::{SchemaValidation, SubjectNameStrategy};
pub use scrub::ScrubConfig;
pub use share::{
    DEAD_LETTER_COPY, DEAD_LETTER_TOPIC, DEAD_LETTERS_ENABLE, OffsetReset, ShareGroupConfig, ShareSettings,
};
pub use topic::{
    CleanupPolicy, CompressionType, Flush, ThrottledReplicas, TopicConfig, TopicDefaults, check_topic_configs,
    check_topic_value,
};
pub use topic_keys::{TOPIC_KEYS, topic_key};

/// The largest `int`, as a key's default.
const DEFAULT_INT_MAX: &str = "2147483647";
/// The largest `long`, as a key's default.
const DEFAULT_LONG_MAX: &str = "9223372036854775807";
