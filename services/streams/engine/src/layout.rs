//! The names and partitions of an application's topics, and so its tasks.
//!
//! A *part* is a sub-topology. A *tick* is a record that an idle task writes to a topic of its own, to advance its
//! stream time. A *channel* is a topic whose writing tasks report their event time in a companion progress topic.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use highwater_base::ids::PartitionIndex;
use highwater_client_machine::TopicPartition;
use highwater_wire::Uuid;
use serde::{Deserialize, Serialize};

use crate::error::fail;
use crate::topology::{Graph, SubTopology, TopicId, TopicRole, TopicSpec};
use crate::{Error, Fault, Remedy, Result};

/// One partition number of one sub-topology.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(from = "(usize, i32)", into = "(usize, i32)")]
pub(crate) struct TaskId {
    pub part: usize,
    pub partition: i32,
}

/// The topics of an application. Each list is indexed by [`TopicId`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Layout {
    pub names: Vec<Arc<str>>,
    pub partitions: Vec<i32>,
    /// Kafka's topic ids, which distinguish a topic from an earlier one of its name.
    pub ids: Vec<u128>,
}

impl Layout {
    pub fn names(graph: &Graph, application: &str) -> Vec<Arc<str>> {
        let prefix = |role: TopicRole| if role.is_own() { format!("{application}-") } else { String::new() };
        graph.topics.iter().map(|topic| (prefix(topic.role) + &topic.name).into()).collect()
    }

    /// Decides the partitions of the internal topics. `existing` has those of the topics that exist.
    pub fn plan(graph: &Graph, names: Vec<Arc<str>>, existing: &[Option<i32>]) -> Result<Self> {
        let fixed = |(topic, count): (&TopicSpec, &Option<i32>)| match topic.role {
            TopicRole::External | TopicRole::Repartition(None) | TopicRole::CheckpointLog => *count,
            TopicRole::Repartition(wanted) => wanted,
            TopicRole::Changelog | TopicRole::Ticks | TopicRole::Progress | TopicRole::SharedProgress => None,
        };
        let mut counts: Vec<_> = graph.topics.iter().zip(existing).map(fixed).collect();
        let groups = graph.feeders();
        while let Some((topic, count)) = next_count(graph, &groups, &counts) {
            counts[topic] = Some(count);
        }

        // The other internal topics have a partition for each task that uses them.
        let partitions = counts.into_iter().map(|count| count.unwrap_or(1)).collect();
        let mut layout = Self { ids: vec![0; names.len()], names, partitions };
        for part in &graph.parts {
            let tasks = layout.tasks_of(graph, part);
            for topic in part.stores.iter().map(|store| graph.stores[*store].topic).chain(part.ticks) {
                layout.partitions[topic] = tasks;
            }
        }
        for channel in &graph.channels {
            layout.partitions[channel.progress] = layout.partitions[channel.topic];
        }

        layout.check_co_partitioning(graph, &groups)?;
        layout.check_existing(graph, existing)?;
        Ok(layout)
    }

    pub fn tasks_of(&self, graph: &Graph, part: &SubTopology) -> i32 {
        graph.inputs(part).map(|topic| self.partitions[topic]).max().expect("every operator follows a source")
    }

    pub fn tasks<'a>(&'a self, graph: &'a Graph) -> impl Iterator<Item = TaskId> + 'a {
        let of_part =
            move |(part, spec)| (0..self.tasks_of(graph, spec)).map(move |partition| TaskId { part, partition });
        graph.parts.iter().enumerate().flat_map(of_part)
    }

    /// The topics that a task reads, with its ticks last.
    pub fn inputs<'a>(&'a self, graph: &'a Graph, task: TaskId) -> impl Iterator<Item = TopicId> + 'a {
        let part = &graph.parts[task.part];
        let topics = graph.inputs(part).chain(part.progress.iter().copied()).chain(part.ticks);
        topics.filter(move |topic| task.partition < self.partitions[*topic])
    }

    pub fn partition(&self, topic: TopicId, index: i32) -> TopicPartition {
        TopicPartition::new(&*self.names[topic], PartitionIndex(index))
    }

    /// The low bits of a topic's id, as checkpoints have them.
    pub fn short_id(&self, topic: TopicId) -> u32 {
        self.ids[topic] as u32
    }

    /// Whether a response means this topic. It has either the name or the id, depending on its version.
    pub fn is_named(&self, topic: TopicId, name: &str, id: Uuid) -> bool {
        *self.names[topic] == *name || id != Uuid::ZERO && id.0 == self.ids[topic]
    }

    fn check_co_partitioning(&self, graph: &Graph, groups: &[BTreeSet<TopicId>]) -> Result<()> {
        for (store, group) in graph.stores.iter().zip(groups) {
            let distinct: BTreeSet<_> = group.iter().map(|topic| self.partitions[*topic]).collect();
            if distinct.len() <= 1 {
                continue;
            }

            let name = &store.name;
            let counts = group.iter().map(|topic| format!("{} has {}", self.names[*topic], self.partitions[*topic]));
            let counts = counts.collect::<Vec<_>>().join(", ");
            fail!(
                Topic,
                "the topics that reach store {name} are not co-partitioned ({counts}): repartition one of them"
            );
        }
        Ok(())
    }

    fn check_existing(&self, graph: &Graph, existing: &[Option<i32>]) -> Result<()> {
        for (topic, name) in self.names.iter().enumerate() {
            let wanted = self.partitions[topic];
            if let Some(found) = existing[topic].filter(|found| *found != wanted && !graph.can_grow(topic)) {
                let problem = format!("{name} has {found} partitions and needs {wanted}, but its keys cannot move");
                return Err(Error::diagnosed(Fault::PartitionsChanged, Remedy::Reset, problem));
            }
        }
        Ok(())
    }
}

/// A topic takes the partitions of one that it is co-partitioned with, or else the tasks of its writer.
fn next_count(graph: &Graph, groups: &[BTreeSet<TopicId>], counts: &[Option<i32>]) -> Option<(TopicId, i32)> {
    let is_open = |topic: &TopicId| counts[*topic].is_none();
    let by_partner = |group: &BTreeSet<TopicId>| {
        let count = group.iter().find_map(|topic| counts[*topic])?;
        Some((group.iter().copied().find(is_open)?, count))
    };
    let by_writer = |part: &SubTopology| {
        let inputs: Vec<_> = graph.inputs(part).map(|topic| counts[topic]).collect::<Option<_>>()?;
        Some((graph.sinks(part).find(is_open)?, inputs.into_iter().max()?))
    };
    groups.iter().find_map(by_partner).or_else(|| graph.parts.iter().find_map(by_writer))
}

impl From<(usize, i32)> for TaskId {
    fn from((part, partition): (usize, i32)) -> Self {
        Self { part, partition }
    }
}

impl From<TaskId> for (usize, i32) {
    fn from(task: TaskId) -> Self {
        (task.part, task.partition)
    }
}

impl fmt::Display for TaskId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}_{}", self.part, self.partition)
    }
}
