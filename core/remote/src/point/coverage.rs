//! Which topics a restore point covers, and in which order it cuts them.

use highwater_base::planted::{self, Bug};
use highwater_metadata::config::SCHEMAS_TOPIC;
use highwater_metadata::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC, Topic};
use highwater_security::acl::reserved::AUDIT_TOPIC;

/// The internal topics of SQL and of ksqlDB begin like this.
const SQL_PREFIXES: [&str; 2] = ["_highwater-sql-", "_confluent-ksql-"];

/// The internal topics of Streams end like this. Unlike most namesakes, they have no retention time.
const STREAMS_SUFFIXES: [&str; 6] = [
    "-repartition",
    "-changelog",
    "-subscription-registration-topic",
    "-subscription-response-topic",
    "-ticks",
    "-progress",
];

/// When a topic is cut. A record that refers to another is written after it, so its topic must be cut earlier.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    /// The offsets of groups and of source connectors, the checkpoints of Streams, and SQL's commands.
    Positions,
    /// Other compacted topics.
    State,
    /// All other covered topics.
    Records,
    /// The registry's schemas.
    Schemas,
}

impl Phase {
    /// The phase of a topic; `None` if restore points do not cover it.
    pub fn of(topic: &Topic) -> Option<Self> {
        let name = &*topic.name;
        match name {
            // A restore ends all transactions, and fences their producers by forgetting them.
            TRANSACTIONS_TOPIC => None,
            OFFSETS_TOPIC if planted::is(Bug::RestoreOffsetsCutLast) => Some(Self::Schemas),
            OFFSETS_TOPIC => Some(Self::Positions),
            SCHEMAS_TOPIC => Some(Self::Schemas),
            _ if is_of_sql(name) && name.ends_with("command_topic") => Some(Self::Positions),
            _ if !topic.config.cleanup_policy.compact => has_covered_records(topic).then_some(Self::Records),
            _ if name.contains("offset") || name.ends_with("-task-checkpoints") => Some(Self::Positions),
            _ => Some(Self::State),
        }
    }
}

fn has_covered_records(topic: &Topic) -> bool {
    if let Some(tier) = topic.config.tier {
        return tier.copy_lag.is_none() && !tier.is_copy_disabled;
    }
    let name = &*topic.name;
    name == AUDIT_TOPIC
        || is_of_sql(name)
        || topic.config.retention_ms.is_none() && STREAMS_SUFFIXES.iter().any(|suffix| name.ends_with(suffix))
}

fn is_of_sql(name: &str) -> bool {
    SQL_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use highwater_base::ids::Offset;
    use highwater_metadata::Image;
    use highwater_metadata::record::{ConfigOwner, ConfigRecord, Id, Record, TopicRecord};

    use super::*;

    fn phase(name: &str, key: &str, value: &str) -> Phase {
        let topic_id = Id::new(2);
        let owner = Some(ConfigOwner::Topic(topic_id));
        let records = [
            Record::Topic(TopicRecord { topic_id, name: name.to_owned() }),
            Record::Config(ConfigRecord { owner, key: key.to_owned(), value: Some(value.to_owned()) }),
        ];
        let image = Image::from_snapshot(Arc::default(), Offset(0), &records);
        Phase::of(image.topic(name).unwrap()).expect("the topic is covered")
    }

    #[test]
    fn offsets_are_cut_before_their_records_and_records_before_their_schemas() {
        let compacted = |name| phase(name, "cleanup.policy", "compact");
        for records in [compacted("accounts"), phase("orders", "remote.storage.enable", "true")] {
            assert!(compacted(OFFSETS_TOPIC) < records);
            assert!(compacted("connect-offsets") < records);
            assert!(records < compacted(SCHEMAS_TOPIC));
        }
    }
}
