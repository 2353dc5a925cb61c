//! Copies topics, their configurations and groups' offsets from another cluster, under MirrorMaker 2's names and keys.
//!
//! The source connector copies records, and commits with them an offset sync for each partition: where they are in both
//! clusters. The checkpoint connector translates groups' offsets with these syncs. The target is always the workers'
//! own cluster, and nothing is written to the source.
//!
//! Sources: KIP-382 (names and formats), KIP-545 (syncing groups' offsets), KIP-690 (separators of internal topics).
//! Deliberately absent: copying ACLs, and replication policies or filters that are Java classes.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod bounds;
mod checkpoint;
mod client_keys;
mod cluster;
mod compare;
mod format;
mod groups;
mod heartbeat;
mod keys;
mod naming;
mod notices;
mod reader;
mod relay;
mod replica;
mod schedule;
mod schemas;
mod search;
mod settings;
mod source;
mod sync_reader;
mod syncs;
mod topics;
mod translation;

use std::sync::Arc;

use highwater_client_machine::OutgoingRecord;
use highwater_connect_api::{
    Access, Config, Connector, Context, Delivery, Description, Direction, Error, OffsetChange, Pending, Problem,
    Properties, Result, SourceOffset, SourceOffsets, Task, WarningKind,
};

use self::checkpoint::CheckpointTask;
pub use self::compare::{Finding, Progress, Report, compare};
use self::heartbeat::HeartbeatTask;
use self::naming::Filter;
use self::relay::Relay;
use self::source::SourceTask;

const BYTE_ARRAY_CONVERTER: &str = "org.apache.kafka.connect.converters.ByteArrayConverter";

/// The source, checkpoint and heartbeat connectors.
pub fn connectors() -> Vec<Arc<dyn Connector>> {
    vec![Arc::new(Mirror::Source), Arc::new(Mirror::Checkpoint), Arc::new(Mirror::Heartbeat)]
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mirror {
    Source,
    Checkpoint,
    Heartbeat,
}

impl Mirror {
    /// The connector's keys that are lists of patterns.
    fn pattern_keys(self) -> &'static [&'static str] {
        match self {
            Self::Source => &["topics", "topics.exclude", "config.properties.exclude"],
            Self::Checkpoint => &["topics", "topics.exclude", "groups", "groups.exclude"],
            Self::Heartbeat => &[],
        }
    }

    fn task_count(self, config: &Config, tasks_max: usize) -> usize {
        match self {
            _ if !config.boolean("enabled") => 0,
            Self::Source => tasks_max,
            Self::Checkpoint => {
                usize::from(config.boolean("emit.checkpoints.enabled") || config.boolean("sync.group.offsets.enabled"))
            }
            Self::Heartbeat => usize::from(config.boolean("emit.heartbeats.enabled")),
        }
    }
}

impl Connector for Mirror {
    fn description(&self) -> &Description {
        match self {
            Self::Source => &keys::SOURCE,
            Self::Checkpoint => &keys::CHECKPOINT,
            Self::Heartbeat => &keys::HEARTBEAT,
        }
    }

    fn direction(&self) -> Direction {
        Direction::Source
    }

    fn delivery(&self, _: &Config) -> Delivery {
        Delivery::ExactlyOnce
    }

    fn check(&self, config: &Config, _: &Access) -> Vec<Problem> {
        let patterns = self.pattern_keys().iter().filter_map(|key| Filter::patterns(config, key).err());
        patterns.chain(naming::check(config)).chain(naming::check_flows(config)).collect()
    }

    /// The tasks find their partitions themselves, so a new topic restarts none of them.
    fn plan<'a>(&'a self, context: &'a Context, tasks_max: usize) -> Pending<'a, Result<Vec<Properties>>> {
        let count = self.task_count(&context.config, tasks_max);
        for problem in client_keys::check(&context.config) {
            if client_keys::exposes_records(context, &problem.key) {
                return Box::pin(async move { Err(problem.into()) });
            }
            context.warnings.raise(WarningKind::Other, &problem.key, &problem);
        }

        // The workers' usual converters would turn the bytes into Base64.
        let mut additions = Properties::new();
        for key in ["key.converter", "value.converter", "header.converter"] {
            if context.config.properties().get(key).is_none_or(|class| class.trim().is_empty()) {
                additions.insert(key.to_owned(), BYTE_ARRAY_CONVERTER.to_owned());
            }
        }

        if *self == Self::Source {
            additions.insert("task.count".to_owned(), count.to_string());
        }
        Box::pin(async move { Ok(vec![additions; count]) })
    }

    fn start(&self, context: Context, offsets: SourceOffsets) -> Pending<'_, Result<Task>> {
        Box::pin(async move {
            Ok(Task::Source(match self {
                Self::Source => Box::new(SourceTask::start(&context, &offsets).await?),
                Self::Checkpoint => Box::new(CheckpointTask::start(&context, offsets).await?),
                Self::Heartbeat => Box::new(HeartbeatTask::start(&context).await?),
            }))
        })
    }

    /// The registry's topic is no live copy any more, so its read-only mode ends.
    fn final_record(&self, topic: &str) -> Option<OutgoingRecord> {
        let has_copied_schemas = *self == Self::Source && topic == schemas::SCHEMAS_TOPIC;
        has_copied_schemas.then(|| OutgoingRecord { value: None, ..schemas::read_only_mode() })
    }

    fn alter_offsets<'a>(&'a self, _: &'a Context, change: &'a OffsetChange) -> Pending<'a, Result<()>> {
        Box::pin(async move {
            let (Self::Source, OffsetChange::Source(offsets)) = (self, change) else { return Ok(()) };

            for SourceOffset { partition, offset } in offsets.iter().filter(|offset| !Relay::owns(&offset.partition)) {
                if offset.as_ref().is_some_and(|offset| format::parse_position(partition, offset).is_none()) {
                    let error = Error::config(format_args!("the offset for {partition} is not valid"));
                    let remedy = "Give a partition of cluster, topic and partition, and the last copied offset or -1.";
                    return Err(error.with_remedy(remedy));
                }
            }
            Ok(())
        })
    }
}

#[cfg(test)]
mod tests;
