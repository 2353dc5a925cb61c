//! What a Streams application has recorded about itself, in its offsets' metadata and in its checkpoint log.
//!
//! The formats are those of `services/streams/engine/src/checkpoint`, which the broker's binary does not depend on.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use highwater_base::ids::PartitionIndex;
use highwater_client::Session;
use highwater_client_machine::admin::offsets::LATEST;
use highwater_client_machine::{Event, Isolation, Operation, Position, TopicPartition};
use highwater_wire::Uuid;
use serde::Deserialize;
use serde::de::IgnoredAny;

use crate::error::CliError;
use crate::group::reset::Targets;
use crate::offsets::required_offsets;
use crate::options::ClientOptions;
use crate::topic::metadata;

/// Follows the application's id in the name of its checkpoint log.
pub const LOG_SUFFIX: &str = "-task-checkpoints";
/// Of the internal topics that an application without a checkpoint log reads.
const INPUT_SUFFIXES: [&str; 4] =
    ["-repartition", "-subscription-registration-topic", "-subscription-response-topic", "-ticks"];

/// An application's internal topics and offsets.
#[derive(Default)]
pub struct Footprint {
    prefix: String,
    /// Its internal topics, without the checkpoint log. Some may no longer exist.
    pub topics: BTreeSet<String>,
    /// The offsets that its group has now.
    pub committed: Targets,
    /// The offsets of its own last commits, each with the low bits of its topic's id.
    logged: BTreeMap<(String, i32), (i64, u32)>,
}

#[derive(Deserialize)]
struct Checkpoint {
    stores: BTreeMap<String, IgnoredAny>,
    #[serde(default)]
    topics: BTreeMap<String, u32>,
}

#[derive(Deserialize)]
struct LoggedCommit {
    partition: i32,
    offsets: BTreeMap<String, i64>,
    checkpoint: Checkpoint,
}

impl Footprint {
    /// An empty one.
    pub fn new(application: &str) -> Self {
        Self { prefix: format!("{application}-"), ..Self::default() }
    }

    /// Adds one of the group's offsets.
    pub fn add_commit(&mut self, (topic, partition): (String, i32), offset: i64, metadata: &str) {
        // A checkpoint with topic ids is of a version that lists its internal topics in the log.
        if let Ok(checkpoint) = serde_json::from_str::<Checkpoint>(metadata) {
            self.topics.extend(checkpoint.stores.keys().map(|store| format!("{}{store}-changelog", self.prefix)));
            if checkpoint.topics.is_empty() && self.is_named_with(&topic, &INPUT_SUFFIXES) {
                self.topics.insert(topic.clone());
            }
        }
        self.committed.insert((topic, partition), offset);
    }

    /// Reads the checkpoint log up to its high watermark, so it waits for the open transaction of a killed instance.
    pub async fn read_log(
        &mut self,
        session: &mut Session,
        options: &ClientOptions,
        log: &str,
    ) -> Result<(), CliError> {
        let described = metadata(session, Some(vec![log.to_owned()])).await?;
        let partitions: Vec<_> = described.into_iter().flat_map(|topic| topic.partitions).collect();
        let ends = required_offsets(session, log, &partitions, LATEST, Isolation::ReadUncommitted).await?;

        let mut config = options.config();
        config.consumer.isolation = Isolation::ReadCommitted;
        let mut reader = options.session_with(&config);
        let partition = TopicPartition::new(log, PartitionIndex(0));
        reader.operate([Operation::Assign { partition, from: Position::Earliest }]);

        loop {
            let Ok(event) = tokio::time::timeout(Duration::from_secs(options.timeout), reader.next_event()).await
            else {
                return Err(CliError::Failed(format!(
                    "cannot read {log} to its end; see `highwater transaction list`"
                )));
            };
            match event? {
                Event::Fetched { records, .. } => {
                    for record in records {
                        self.add_record(&record.key.unwrap_or_default(), &record.value.unwrap_or_default());
                    }
                }
                Event::ReachedEnd { offset, .. } if Some(&offset.0) >= ends.get(&0) => return Ok(()),
                Event::ConsumeFailed { error, .. } => return Err(CliError::consume(log, &error)),
                _ => {}
            }
        }
    }

    /// The logged offsets that the group lacks or is behind, in topics that are still the same. `None` if the log has
    /// no commit.
    pub fn offsets_to_restore(&self, ids: &BTreeMap<String, Uuid>) -> Option<Targets> {
        let mut targets = Targets::new();
        for (partition, (offset, logged_id)) in &self.logged {
            let is_same_topic = ids.get(&partition.0).is_some_and(|id| id.0 as u32 == *logged_id);
            if is_same_topic && self.committed.get(partition).is_none_or(|committed| committed < offset) {
                targets.insert(partition.clone(), *offset);
            }
        }
        (!self.logged.is_empty()).then_some(targets)
    }

    /// Whether a topic is named like one of the application's, which has not recorded it.
    pub fn is_lookalike(&self, topic: &str) -> bool {
        let has_name = self.is_named_with(topic, &INPUT_SUFFIXES) || self.is_named_with(topic, &["-changelog"]);
        has_name && !self.topics.contains(topic)
    }

    fn add_record(&mut self, key: &[u8], value: &[u8]) {
        // Whoever can write to the log must not be able to have just any topic deleted.
        if let Some(topic) = String::from_utf8_lossy(key).strip_prefix("topic/")
            && topic.starts_with(&self.prefix)
        {
            self.topics.insert(topic.to_owned());
        }

        let Ok(commit) = serde_json::from_slice::<LoggedCommit>(value) else { return };
        for (topic, offset) in commit.offsets {
            if let Some(id) = commit.checkpoint.topics.get(&topic) {
                self.logged.insert((topic, commit.partition), (offset, *id));
            }
        }
    }

    fn is_named_with(&self, topic: &str, suffixes: &[&str]) -> bool {
        topic.strip_prefix(&self.prefix).is_some_and(|rest| suffixes.iter().any(|suffix| rest.ends_with(suffix)))
    }
}
