//! The settings of the audit topic.

use highwater_keys::Reader;

use super::{BrokerConfig, ClientAuth, Configs, Value};

/// The audit topic has one partition for changes and one for rejections, so that neither displaces the other.
pub const AUDIT_PARTITIONS: u8 = 2;

/// The topic's settings that no key of the brokers changes.
const FIXED_CONFIGS: [(&str, &str); 8] = [
    ("cleanup.policy", "delete"),
    ("compression.type", "producer"),
    ("flush", "sync"),
    ("max.message.bytes", "8388608"),
    ("message.timestamp.type", "LogAppendTime"),
    ("segment.bytes", "67108864"),
    ("segment.ms", "86400000"),
    ("unclean.leader.election.enable", "false"),
];

/// The keys that begin with `audit.`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuditConfig {
    /// `audit.topic.enable`.
    is_topic_enabled: bool,
    /// The topic's overrides, which shield it from the brokers' dynamic defaults.
    pub topic_configs: Configs,
}

impl AuditConfig {
    pub(super) fn read<F: Fn(&str) -> Option<Value>>(read: &Reader<F>) -> Self {
        let mut topic_configs: Configs =
            FIXED_CONFIGS.into_iter().map(|(key, value)| (key.into(), value.into())).collect();
        for key in ["retention.bytes", "retention.ms"] {
            let value: i64 = read.integer(&format!("audit.topic.{key}"));
            topic_configs.insert(key.to_owned(), value.to_string());
        }
        Self { is_topic_enabled: read.boolean("audit.topic.enable"), topic_configs }
    }
}

impl BrokerConfig {
    /// Whether this node writes to the audit topic: it tells its clients apart, and the topic is not disabled.
    pub fn has_audit_topic(&self) -> bool {
        let mut for_clients = self.listeners.iter().enumerate().filter(|(index, _)| !self.is_internal(*index));
        let authenticates = for_clients.any(|(_, listener)| {
            let tls = self.tls.get(&listener.name);
            listener.protocol.has_sasl() || tls.is_some_and(|tls| tls.client_auth != ClientAuth::None)
        });
        self.audit.is_topic_enabled && (authenticates || self.access.policy.is_some())
    }
}
