//! The names and partitions of an application's topics, and so its tasks.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use highwater_base::ids::PartitionIndex;
use highwater_client_machine::TopicPartition;
use serde::{Deserialize, Serialize};

use crate::Result;
use crate::error::fail;
use crate::topology::{Graph, SubTopology, TopicId, TopicRole};

/// One partition number of one sub-topology.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(from = "(usize, i32)", into = "(usize, i32)")]
pub(crate) struct TaskId {
    pub part: usize,
    pub partition: i32,
}

/// Each list is by [`TopicId`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Layout {
    pub names: Vec<Arc<str>>,
    pub partitions: Vec<i32>,
    /// They tell a topic from an earlier one of its name.
    pub ids: Vec<u128>,
}

impl Layout {
    pub fn names(graph: &Graph, application: &str) -> Vec<Arc<str>> {
        let is_shared = |role| matches!(role, TopicRole::External | TopicRole::SharedProgress);
        let prefix = |role| if is_shared(role) { String::new() } else { format!("{application}-") };
        graph.topics.iter().map(|topic| (prefix(topic.role) + &topic.name).into()).collect()
    }

    /// Decides the partitions of the internal topics. `existing` has those of the topics that exist.
    pub fn plan(graph: &Graph, names: Vec<Arc<str>>, existing: &[Option<i32>]) -> Result<Self> {
        let fixed = |(topic, count): (&crate::topology::TopicSpec, &Option<i32>)| match topic.role {
            TopicRole::External | TopicRole::Repartition(None) => *count,
            TopicRole::Repartition(wanted) => wanted,
            TopicRole::Changelog | TopicRole::Ticks | TopicRole::Progress | TopicRole::SharedProgress => None,
        };
        let mut counts: Vec<_> = graph.topics.iter().zip(existing).map(fixed).collect();
        let groups = graph.feeders();
        while let Some((topic, count)) = next_count(graph, &groups, &counts) {
            counts[topic] = Some(count);
        }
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
        layout.check(graph, &groups, existing).map(|()| layout)
    }

    pub fn tasks_of(&self, graph: &Graph, part: &SubTopology) -> i32 {
        graph.inputs(part).map(|topic| self.partitions[topic]).max().expect("every operator follows a source")
    }

    pub fn tasks<'a>(&'a self, graph: &'a Graph) -> impl Iterator<Item = TaskId> + 'a {
        let of_part = move |(part, it)| (0..self.tasks_of(graph, it)).map(move |partition| TaskId { part, partition });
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

    fn check(&self, graph: &Graph, groups: &[BTreeSet<TopicId>], existing: &[Option<i32>]) -> Result<()> {
        for (store, group) in graph.stores.iter().zip(groups) {
            if group.iter().map(|topic| self.partitions[*topic]).collect::<BTreeSet<_>>().len() > 1 {
                let counts =
                    group.iter().map(|topic| format!("{} has {}", self.names[*topic], self.partitions[*topic]));
                let (name, counts) = (&store.name, counts.collect::<Vec<_>>().join(", "));
                fail!(
                    Topic,
                    "the topics that reach store {name} are not co-partitioned ({counts}): repartition one of them"
                );
            }
        }
        for (topic, ((name, wanted), found)) in self.names.iter().zip(&self.partitions).zip(existing).enumerate() {
            if let Some(found) = found.filter(|found| found != wanted && !graph.can_grow(topic)) {
                fail!(
                    Topic,
                    "{name} has {found} partitions and needs {wanted}: state cannot follow a change of partitions, so use a new application.id"
                );
            }
        }
        Ok(())
    }
}

/// A topic takes the partitions of one that it is co-partitioned with, or else the tasks of its writer.
fn next_count(graph: &Graph, groups: &[BTreeSet<TopicId>], counts: &[Option<i32>]) -> Option<(TopicId, i32)> {
    let by_partner = groups.iter().find_map(|group| {
        Some((*group.iter().find(|topic| counts[**topic].is_none())?, group.iter().find_map(|topic| counts[*topic])?))
    });
    let by_writer = |part: &SubTopology| {
        let tasks = graph.inputs(part).map(|topic| counts[topic]).collect::<Option<Vec<_>>>()?.into_iter().max()?;
        let mut sinks = part.nodes.iter().filter_map(|node| graph.nodes[*node].sink);
        Some((sinks.find(|topic| counts[*topic].is_none())?, tasks))
    };
    by_partner.or_else(|| graph.parts.iter().find_map(by_writer))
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
