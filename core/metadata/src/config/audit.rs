//! The settings of the audit topic.

use highwater_base::ids::PartitionIndex;
use highwater_keys::Reader;
use highwater_security::acl::reserved::AUDIT_TOPIC;

use super::{BrokerConfig, ClientAuth, Configs, Value};
use crate::Topic;

/// The audit topic has one partition for changes and one for rejections, so that neither displaces the other.
pub const AUDIT_PARTITIONS: u8 = 2;

/// The partition of the rejections.
const REJECTIONS: PartitionIndex = PartitionIndex(1);

/// The size limit of the rejections, unless `audit.topic.retention.bytes` is set.
const REJECTION_BYTES_MAX: u64 = 1 << 30;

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
        let bytes = read.maybe_integer("audit.topic.retention.bytes").unwrap_or(-1);
        topic_configs.insert("retention.bytes".to_owned(), bytes.to_string());
        topic_configs.insert("retention.ms".to_owned(), read.integer::<i64>("audit.topic.retention.ms").to_string());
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

impl Topic {
    /// The size limit of one partition. Anybody can cause the audit topic's rejections, so they always have one. Its
    /// changes have none by default, or a user could push out the records of earlier ones.
    pub fn retention_bytes(&self, index: PartitionIndex) -> Option<u64> {
        let has_rejections = *self.name == *AUDIT_TOPIC && index == REJECTIONS;
        self.config.retention_bytes.or(has_rejections.then_some(REJECTION_BYTES_MAX))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::Image;
    use crate::record::{ConfigOwner, ConfigRecord, Id, Record, TopicRecord};

    /// The size limits of the changes and of the rejections.
    fn limits(config: BrokerConfig) -> [Option<u64>; 2] {
        let topic_id = Id::new(7);
        let mut records = vec![Record::Topic(TopicRecord { topic_id, name: AUDIT_TOPIC.to_owned() })];
        for (key, value) in config.audit.topic_configs.clone() {
            let owner = Some(ConfigOwner::Topic(topic_id));
            records.push(Record::Config(ConfigRecord { owner, key, value: Some(value) }));
        }

        let mut image = Image::new(Arc::new(config));
        for record in &records {
            image.apply(image.offset().advanced(1), record);
        }
        [0, 1].map(|index| image.topic(AUDIT_TOPIC).unwrap().retention_bytes(PartitionIndex(index)))
    }

    #[test]
    fn changes_have_a_size_limit_only_if_it_is_set() {
        let with = |key| BrokerConfig::from_pairs([(key, "2000000", "--set")]).unwrap();
        assert_eq!(limits(BrokerConfig::default()), [None, Some(1 << 30)]);
        assert_eq!(limits(with("log.retention.bytes")), [None, Some(1 << 30)]);
        assert_eq!(limits(with("audit.topic.retention.bytes")), [Some(2_000_000); 2]);
    }
}
