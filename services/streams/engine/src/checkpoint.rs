//! The checkpoint: JSON that a task commits as the metadata of its offsets.
//!
//! A checkpoint records each changelog's end offset, so restoration need not ask a broker for it. It also has every
//! clock, so a task that moves drops and emits the same records as one that stays. Topics are named with their ids.
//!
//! A *clock* is a store's stream time and next sequence number. A *short id* is the low 32 bits of a topic id, and
//! reveals a recreated topic. A *progress topic* carries the event time of another topic's writers. The *checkpoint
//! log* is a compacted topic with a copy of each task's last commit.

mod log;
mod resume;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

pub(crate) use self::log::{LoggedCommit, LoggedKeys, topic_records};
pub(crate) use self::resume::{GroupOffset, Resumption};
use crate::context::{Shared, TIME_MAX};
use crate::error::fail;
use crate::layout::TaskId;
use crate::state::Clock;
use crate::task::Placement;
use crate::topology::{StoreId, StoreSpec, TopicId};
use crate::{Deviations, Result};

/// The default of the brokers' `offset.metadata.max.bytes`.
const METADATA_BYTES_MAX: usize = 4096;

/// A task's commit.
#[derive(Debug, Default)]
pub(crate) struct Committed {
    pub positions: BTreeMap<TopicId, i64>,
    pub checkpoint: Option<Checkpoint>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Checkpoint {
    /// The stream time, or -1.
    pub time: i64,
    pub stores: BTreeMap<String, StoreMark>,
    /// The time that the other tasks of its sub-topology should not run far ahead of.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pace: Option<i64>,
    /// The short ids of the task's inputs, and of the repartitions, progress topics and tables that it writes.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub topics: BTreeMap<String, u32>,
    /// Whether its buffers have records that are not processed yet.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub holds: bool,
    /// Whether the application began with version 0.1.0, and keeps its bytes of JSON keys.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub legacy_keys: bool,
    /// By input: its partitions when an application that starts at the end first ran.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub first_partitions: BTreeMap<String, i32>,
    /// See [`Settings::state_hash`](crate::Settings::state_hash).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state_hash: Option<u32>,
    /// See [`Settings::result_hash`](crate::Settings::result_hash).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub result_hash: Option<u32>,
    /// By input: where its keys are, if a store depends on that.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub placements: BTreeMap<String, Placement>,
    /// The encodings of the keys and values of the repartitions that it writes, by their names without the prefix.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub written_types: BTreeMap<String, String>,
    /// By input: the highest timestamp of its last records, if they were ahead of the wall clock.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub ahead: BTreeMap<String, i64>,
    /// Only the first of a task's offsets has them, so that those of a group can be summed.
    #[serde(default, skip_serializing_if = "Deviations::is_empty")]
    pub deviations: Deviations,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct StoreMark {
    /// The store's signature.
    pub kind: String,
    /// The encodings of its keys and values.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub types: Option<String>,
    /// The short id of its changelog.
    pub topic: u32,
    pub end: i64,
    /// Whether the commit has written changelog records beyond `end`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_tail: bool,
    pub clock: Clock,
}

impl Committed {
    /// What the checkpoint says about a store.
    pub fn mark(&self, store: &StoreSpec) -> Option<&StoreMark> {
        self.checkpoint.as_ref()?.stores.get(&store.name)
    }
}

impl Checkpoint {
    /// A task's checkpoint at a stream time. `stores` has the end of each store's changelog, and its clock.
    pub fn new(
        shared: Shared<'_>,
        task: TaskId,
        time: i64,
        stores: impl Iterator<Item = (StoreId, i64, Clock)>,
    ) -> Self {
        let Shared { graph, layout, settings, .. } = shared;
        let mut checkpoint =
            Self { time, legacy_keys: settings.has_legacy_keys, state_hash: settings.state_hash, ..Self::default() };

        // A task that has had no record has written no row.
        let has_records = time >= 0;
        checkpoint.result_hash = settings.result_hash.filter(|_| has_records);

        for topic in graph.sinks(&graph.parts[task.part]) {
            if let Some(types) = graph.repartition_types.get(&topic) {
                checkpoint.written_types.insert(graph.topics[topic].name.clone(), types.clone());
            }
            if has_records && graph.table_outputs.contains(&topic) {
                checkpoint.topics.insert(layout.names[topic].to_string(), layout.short_id(topic));
            }
        }

        for (store, end, clock) in stores {
            let spec = &graph.stores[store];
            let types = graph.store_types.get(&store).cloned();
            let topic = layout.short_id(spec.topic);
            let mark = StoreMark { kind: spec.signature.clone(), types, topic, end, has_tail: false, clock };
            checkpoint.stores.insert(spec.name.clone(), mark);
        }

        for topic in layout.inputs(graph, task).chain(graph.queues_of(&graph.parts[task.part])) {
            let name = layout.names[topic].to_string();
            if let Some(count) = settings.first_partitions.get(&name) {
                checkpoint.first_partitions.insert(name.clone(), *count);
            }
            checkpoint.topics.insert(name, layout.short_id(topic));
        }
        checkpoint
    }

    /// Whether the application with these checkpoints has the keys of version 0.1.0. They decide the partition of a
    /// key's state, so all tasks must agree.
    pub fn have_legacy_keys(all: &[Self]) -> bool {
        // Later versions leave the ids out only if a checkpoint is too long.
        let is_from_first_version =
            |checkpoint: &Self| checkpoint.topics.is_empty() && checkpoint.print().len() < METADATA_BYTES_MAX / 2;
        all.iter().any(|checkpoint| checkpoint.legacy_keys) || !all.is_empty() && all.iter().all(is_from_first_version)
    }

    /// `None` for the metadata of another program, such as a tool that has reset the offsets.
    pub fn parse(metadata: &str) -> Option<Self> {
        serde_json::from_str(metadata).ok()
    }

    /// The metadata of an offset. What does not fit is left to the checkpoint log.
    pub fn print(&self) -> String {
        let whole = self.to_json();
        if whole.len() <= METADATA_BYTES_MAX {
            return whole;
        }

        let mut brief = self.clone();
        brief.topics.clear();
        brief.written_types.clear();
        for mark in brief.stores.values_mut() {
            mark.types = None;
        }
        let printed = brief.to_json();
        if printed.len() <= METADATA_BYTES_MAX {
            return printed;
        }

        let Self { time, stores, pace, holds, legacy_keys, .. } = brief;
        Self { time, stores, pace, holds, legacy_keys, ..Self::default() }.to_json()
    }

    /// The metadata of an offset in a progress topic: only that topic's id. All offsets of a commit must fit one batch.
    pub fn print_id_of(&self, topic: &str) -> String {
        let id = self.topics.get(topic).map(|id| (topic.to_owned(), *id));
        Self { time: self.time, topics: id.into_iter().collect(), ..Self::default() }.print()
    }

    fn to_json(&self) -> String {
        serde_json::to_string(self).expect("its keys are strings")
    }

    /// Adds what another checkpoint knows. A task has several if its inputs were in different sub-topologies before.
    fn absorb(&mut self, other: &Self) {
        self.time = self.time.max(other.time);
        self.legacy_keys |= other.legacy_keys;
        self.deviations.raise_to(&other.deviations);
        for (name, id) in &other.topics {
            self.topics.entry(name.clone()).or_insert(*id);
        }

        for (name, placement) in &other.placements {
            self.placements.entry(name.clone()).or_insert(*placement);
        }

        for (name, mark) in &other.stores {
            let own = self.stores.entry(name.clone()).or_insert_with(|| mark.clone());
            if own.topic != mark.topic {
                continue;
            }
            if own.end < mark.end {
                own.clone_from(mark);
            } else if own.types.is_none() {
                own.types.clone_from(&mark.types);
            }
        }
    }
}

/// Fails if the checkpoint of these stores could be too large for a broker.
pub(crate) fn check_size<'a>(stores: impl Iterator<Item = &'a StoreSpec>) -> Result<()> {
    let mut largest = Checkpoint { time: i64::MAX, ..Checkpoint::default() };
    for store in stores {
        let kind = store.signature.clone();
        let clock = Clock(TIME_MAX, i32::MAX);
        let mark = StoreMark { kind, types: None, topic: u32::MAX, end: i64::MAX, has_tail: false, clock };
        largest.stores.insert(store.name.clone(), mark);
    }

    if largest.print().len() > METADATA_BYTES_MAX {
        let count = largest.stores.len();
        let first = largest.stores.keys().next().map_or("", String::as_str);
        fail!(
            Topology,
            "the sub-topology of store {first} has too many stores ({count}): divide it with a repartition"
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const WITHOUT_IDS: &str = r#"{"time":7,"stores":{"counts":{"kind":"table","topic":1,"end":2,"clock":[7,0]}}}"#;

    #[test]
    fn a_task_with_hundreds_of_inputs_commits_the_format_without_ids() {
        let mut checkpoint = Checkpoint::parse(WITHOUT_IDS).unwrap();
        checkpoint.topics = (0..500).map(|id| (format!("input-{id}"), id)).collect();
        assert_eq!(checkpoint.print(), WITHOUT_IDS);
    }
}
