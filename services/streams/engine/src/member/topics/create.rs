//! The requests that create an application's topics and add partitions to them.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_client_machine::{Answer, admin};
use highwater_wire::ErrorCode;
use highwater_wire::create_partitions::CreatePartitionsRequest;
use highwater_wire::create_topics::{CreatableTopic, CreatableTopicConfig, CreateTopicsRequest};

use super::RETRY_PAUSE;
use crate::layout::Layout;
use crate::member::{Level, Outbox, permanent};
use crate::topology::{Graph, TopicId, TopicRole};
use crate::{Result, Settings};

const TIMEOUT_MS: i32 = 10_000;
/// The pause while there are fewer brokers than replicas.
const BROKERS_PAUSE: Duration = Duration::from_secs(1);
const UNLIMITED: &str = "9223372036854775807";
/// The timestamps in internal topics are those of events, which may be years old. So nothing expires by time either.
const EVENT_TIME: [(&str, &str); 3] = [
    ("message.timestamp.type", "CreateTime"),
    ("message.timestamp.after.max.ms", UNLIMITED),
    ("message.timestamp.before.max.ms", UNLIMITED),
];

/// The request for the missing topics. `counts` has the partitions of those that exist.
pub(super) fn creation(
    graph: &Graph,
    layout: &Layout,
    counts: &[Option<i32>],
    settings: &Settings,
) -> Option<CreateTopicsRequest> {
    let missing = (0..counts.len()).filter(|topic| counts[*topic].is_none());
    let topics: Vec<_> = missing.map(|topic| creatable(graph, layout, topic, settings)).collect();
    (!topics.is_empty()).then_some(admin::topics::create(topics, TIMEOUT_MS))
}

/// Returns the pause before the topics are described again.
pub(super) fn handle_creation(answer: &Answer, out: &mut Outbox) -> Result<Duration> {
    let mut pause = RETRY_PAUSE;
    for result in answer.decode::<CreateTopicsRequest>().map(|response| response.topics).unwrap_or_default() {
        let name = &result.name;
        let reason = result.error_message.as_deref().unwrap_or_default();
        match ErrorCode::try_from(result.error_code) {
            Ok(ErrorCode::None) => out.lines.push((Level::Info, format!("created topic {name}"))),
            Ok(ErrorCode::TopicAlreadyExists) => {}
            // The other brokers may be starting.
            Ok(ErrorCode::InvalidReplicationFactor) => {
                pause = BROKERS_PAUSE;
                out.lines.push((Level::Warn, format!("cannot create topic {name} yet: {reason}")));
            }
            _ => permanent(result.error_code, format_args!("cannot create topic {name} ({reason})"))?,
        }
    }
    Ok(pause)
}

/// The request for the partitions that progress topics and buffers lack.
pub(super) fn growth(layout: &Layout, counts: &[Option<i32>]) -> Option<CreatePartitionsRequest> {
    let grown = |topic: TopicId| (&*layout.names[topic], layout.partitions[topic]);
    let narrow = (0..counts.len()).filter(|topic| counts[*topic] < Some(layout.partitions[*topic]));
    let topics: Vec<_> = narrow.map(grown).collect();
    (!topics.is_empty()).then_some(admin::topics::grow(topics, TIMEOUT_MS))
}

pub(super) fn handle_growth(answer: &Answer) -> Result<()> {
    // Another member has been faster, or brokers are down.
    let may_pass = [ErrorCode::InvalidPartitions.code(), ErrorCode::InvalidReplicationFactor.code()];
    let results = answer.decode::<CreatePartitionsRequest>().map(|response| response.results).unwrap_or_default();
    for result in results.iter().filter(|result| !may_pass.contains(&result.error_code)) {
        permanent(result.error_code, format_args!("cannot add partitions to topic {}", result.name))?;
    }
    Ok(())
}

fn creatable(graph: &Graph, layout: &Layout, topic: TopicId, settings: &Settings) -> CreatableTopic {
    let name = layout.names[topic].to_string();
    let role = graph.topics[topic].role;
    let required: &[_] = match role {
        TopicRole::External => {
            return CreatableTopic { name, num_partitions: -1, replication_factor: -1, ..Default::default() };
        }
        TopicRole::Changelog | TopicRole::CheckpointLog => &[("cleanup.policy", "compact")],
        // Its readers are unknown, so nobody can delete what they have read.
        TopicRole::SharedProgress => {
            &[("cleanup.policy", "delete"), ("retention.ms", "-1"), ("retention.bytes", "134217728")]
        }
        TopicRole::Repartition(_) | TopicRole::Ticks | TopicRole::Progress => {
            &[("cleanup.policy", "delete"), ("retention.ms", "-1"), ("retention.bytes", "-1")]
        }
    };

    // The active segment is never compacted, and nearly all records of the checkpoint log are superseded.
    let segment_bytes = if role == TopicRole::CheckpointLog { "8388608" } else { "52428800" };
    let mut configs = BTreeMap::from([("segment.bytes", segment_bytes)]);
    configs.extend(settings.topic_configs.iter().map(|(key, value)| (key.as_str(), value.as_str())));
    configs.extend(EVENT_TIME.iter().chain(required).copied());

    let config =
        |(key, value): (&str, &str)| CreatableTopicConfig { name: key.to_owned(), value: Some(value.to_owned()) };
    CreatableTopic {
        name,
        num_partitions: layout.partitions[topic],
        replication_factor: settings.replication_factor,
        configs: configs.into_iter().map(config).collect(),
        ..Default::default()
    }
}
