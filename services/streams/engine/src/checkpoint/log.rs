//! The checkpoint log: a compacted topic with a copy of each task's last commit, written in the same transaction.
//!
//! The group's offsets are not the application's alone: tools overwrite them without their metadata, and the brokers
//! delete them with their topic or after a week. The log shows what has happened to them, and keeps the clocks.
//!
//! Its keys are `task/FIRST_INPUT/PARTITION` for a [`LoggedCommit`], `topic/NAME` for each internal topic, and
//! `keys/HASH_OF_THE_VALUE` for [`LoggedKeys`]. `highwater streams reset` reads the first two.
//!
//! A sub-topology's *dependents* are the changelogs and repartitions that must be gone before its tasks can start over.
//! A *short id* is the low 32 bits of a topic id.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_base::ids::PartitionIndex;
use highwater_client_machine::OutgoingRecord;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_128;

use super::{Checkpoint, Committed};
use crate::context::Shared;
use crate::layout::{Layout, TaskId};
use crate::topology::{Graph, StoreId, SubTopology, TopicId, TopicRole};

/// The copy of one task's commit.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct LoggedCommit {
    pub partition: i32,
    /// By topic.
    pub offsets: BTreeMap<String, i64>,
    /// The short ids of the topics in [`SubTopology::dependents`].
    pub dependents: BTreeSet<u32>,
    pub checkpoint: Checkpoint,
}

/// Keys of one partition of an input, from before its partitioner was proven. No later record replaces them.
#[derive(Serialize, Deserialize)]
pub(crate) struct LoggedKeys {
    pub topic: String,
    pub partition: i32,
    /// As in [`LoggedCommit`].
    dependents: BTreeSet<u32>,
    pub hashes: Vec<u64>,
}

impl LoggedCommit {
    /// The record for a commit, if the topology has a log.
    ///
    /// It travels with the changelog records of the `changed` stores, and so cannot have their offsets.
    pub fn record(
        shared: Shared<'_>,
        task: TaskId,
        committed: &Committed,
        changed: &BTreeSet<StoreId>,
    ) -> Option<OutgoingRecord> {
        let Shared { graph, layout, .. } = shared;
        let log = graph.checkpoint_log?;

        let mut checkpoint = committed.checkpoint.clone().expect("a task is sealed with a checkpoint");
        for store in changed {
            checkpoint.stores.get_mut(&graph.stores[*store].name).expect("it has all the task's stores").has_tail =
                true;
        }
        let offsets = committed.positions.iter().map(|(topic, offset)| (layout.names[*topic].to_string(), *offset));
        let dependents = dependents_of(shared, task);
        let commit = Self { partition: task.partition, offsets: offsets.collect(), dependents, checkpoint };

        let first_input = layout.inputs(graph, task).next().expect("every task has an input");
        let key = format!("task/{}/{}", layout.names[first_input], task.partition);
        Some(record(&layout.names[log], key, serde_json::to_vec(&commit).expect("its keys are strings")))
    }

    /// Whether a key of the log is that of a commit.
    pub fn is_key(key: &[u8]) -> bool {
        key.starts_with(b"task/")
    }

    /// `None` for any other record of the log.
    pub fn parse(value: &[u8]) -> Option<Self> {
        serde_json::from_slice(value).ok()
    }

    /// Whether its task had dependents, and all of them are gone.
    pub fn is_reset(&self, layout: &Layout) -> bool {
        are_gone(&self.dependents, layout)
    }
}

impl LoggedKeys {
    /// The hashes of one record, which then has about 84 kB.
    pub const HASHES_MAX: usize = 4096;

    pub fn record(shared: Shared<'_>, task: TaskId, topic: TopicId, hashes: &[u64]) -> OutgoingRecord {
        let names = &shared.layout.names;
        let log = shared.graph.checkpoint_log.expect("a topology that checks keys has a log");
        let keys = Self {
            topic: names[topic].to_string(),
            partition: task.partition,
            dependents: dependents_of(shared, task),
            hashes: hashes.to_vec(),
        };

        let value = serde_json::to_vec(&keys).expect("it has no map");
        record(&names[log], format!("keys/{:x}", xxh3_128(&value)), value)
    }

    /// `None` for any other record of the log.
    pub fn parse(value: &[u8]) -> Option<Self> {
        serde_json::from_slice(value).ok()
    }

    /// See [`LoggedCommit::is_reset`].
    pub fn is_reset(&self, layout: &Layout) -> bool {
        are_gone(&self.dependents, layout)
    }
}

impl Graph {
    /// Adds the log, unless the topology checks no keys and has no other internal topic. It may then lack the permission
    /// to create one.
    pub fn plan_checkpoint_log(&mut self) {
        let has_internal_topic = self.topics.iter().any(|topic| topic.role != TopicRole::External);
        if self.checkpoint_log.is_none() && (has_internal_topic || !self.co_partitioned.is_empty()) {
            self.checkpoint_log = Some(self.topic("task-checkpoints".to_owned(), TopicRole::CheckpointLog));
        }

        for index in 0..self.parts.len() {
            let mut dependents = self.state_topics(self.downstream_of(index));
            // A sub-topology without any starts over when the whole application does.
            if dependents.is_empty() {
                dependents = self.state_topics(self.parts.iter());
            }
            self.parts[index].dependents = dependents;
        }
    }

    /// The changelogs of some sub-topologies, and the repartitions that they read.
    fn state_topics<'a>(&self, parts: impl Iterator<Item = &'a SubTopology>) -> Vec<TopicId> {
        let mut topics = Vec::new();
        for part in parts {
            topics.extend(part.stores.iter().map(|store| self.stores[*store].topic));
            topics.extend(self.inputs(part).filter(|topic| self.is_repartition(*topic)));
        }
        topics
    }
}

/// The records that list the application's internal topics.
pub(crate) fn topic_records(graph: &Graph, layout: &Layout) -> Vec<OutgoingRecord> {
    let Some(log) = graph.checkpoint_log else { return Vec::new() };
    let own = (0..graph.topics.len()).filter(|topic| graph.topics[*topic].role.is_own() && *topic != log);
    own.map(|topic| record(&layout.names[log], format!("topic/{}", layout.names[topic]), b"{}".to_vec())).collect()
}

fn dependents_of(Shared { graph, layout, .. }: Shared<'_>, task: TaskId) -> BTreeSet<u32> {
    graph.parts[task.part].dependents.iter().map(|topic| layout.short_id(*topic)).collect()
}

fn are_gone(dependents: &BTreeSet<u32>, layout: &Layout) -> bool {
    let has_survivor = (0..layout.names.len()).any(|topic| dependents.contains(&layout.short_id(topic)));
    !dependents.is_empty() && !has_survivor
}

fn record(log: &Arc<str>, key: String, value: Vec<u8>) -> OutgoingRecord {
    OutgoingRecord {
        topic: Arc::clone(log),
        partition: Some(PartitionIndex(0)),
        key: Some(key.into()),
        value: Some(value.into()),
        ..OutgoingRecord::default()
    }
}
