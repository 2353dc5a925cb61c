//! A graph of operators, stores and topics, and its division into sub-topologies.

use std::any::Any;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use highwater_wire::records::Record as Fetched;

use crate::context::{Context, Record};
use crate::error::fail;
use crate::progress::{Channel, Lineage, Links, Timing};
use crate::state::Shape;
use crate::{Description, Result, Schedule, checkpoint};

pub(crate) type NodeId = usize;
pub(crate) type StoreId = usize;
pub(crate) type TopicId = usize;
pub(crate) type Handler<K, V> = Box<dyn Fn(&mut Context<'_>, NodeId, Record<K, V>) -> Result<()> + Send + Sync>;
pub(crate) type Timer = Box<dyn Fn(&mut Context<'_>, NodeId, i64) -> Result<()> + Send + Sync>;
/// A record's timestamp, and the record in the type of its source.
pub(crate) type Decoded = (i64, Box<dyn Any>);

/// The longest name of a store or a repartition. A topic's name also has the application's id, and 249 bytes at most.
const NAME_BYTES_MAX: usize = 100;

/// What an application computes. It is cheap to clone, and [`Display`](fmt::Display) prints its operators.
#[derive(Clone)]
pub struct Topology(pub(crate) Arc<Graph>);

#[derive(Default)]
pub(crate) struct Graph {
    /// Each comes after those that forward to it.
    pub nodes: Vec<Node>,
    pub stores: Vec<StoreSpec>,
    /// The encodings of the keys and values of those stores that have the application's types.
    pub store_types: BTreeMap<StoreId, String>,
    /// Whether a missing output topic is an error. Otherwise the application creates it.
    pub requires_outputs: bool,
    pub topics: Vec<TopicSpec>,
    pub parts: Vec<SubTopology>,
    /// The topics that carry progress.
    pub channels: Vec<Channel>,
    /// By [`NodeId`].
    pub lineages: Vec<Lineage>,
    /// The topic for dropped records.
    pub dropped: Option<TopicId>,
    /// After how long without a record stream time follows the wall clock.
    pub idle_ms: Option<i64>,
}

pub(crate) struct Node {
    pub name: String,
    pub children: Vec<NodeId>,
    pub stores: Vec<StoreId>,
    /// A [`Handler`] of the records that it takes.
    pub handler: Box<dyn Any + Send + Sync>,
    pub source: Option<Source>,
    pub sink: Option<TopicId>,
    /// Moves its clock to at least this time, and closes some of the windows that are due.
    pub advance: Option<Timer>,
    pub punctuation: Option<(Schedule, Timer)>,
    pub timing: Timing,
}

/// Takes the partition too.
type Decoder = Box<dyn Fn(i32, &Fetched) -> Result<Decoded> + Send + Sync>;

pub(crate) struct Source {
    pub topic: TopicId,
    pub is_table: bool,
    pub decode: Decoder,
    pub forward: fn(&mut Context<'_>, NodeId, Box<dyn Any>) -> Result<()>,
}

pub(crate) struct StoreSpec {
    pub name: String,
    pub shape: Shape,
    /// Says what its entries mean. Another one needs another name.
    pub signature: String,
    /// The changelog, or the topic of a global table.
    pub topic: TopicId,
}

pub(crate) struct TopicSpec {
    /// Without the application's id, if it is internal.
    pub name: String,
    pub role: TopicRole,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum TopicRole {
    External,
    /// With its number of partitions, if that is fixed.
    Repartition(Option<i32>),
    Changelog,
    /// The progress of an idle task's stream time.
    Ticks,
    /// The progress of the writers of a repartition.
    Progress,
    /// The same for an external topic. All its writers and readers share it, so its name lacks the application's id.
    SharedProgress,
}

/// Operators that reach each other, or share a store, without a topic in between.
#[derive(Default)]
pub(crate) struct SubTopology {
    pub nodes: Vec<NodeId>,
    /// Tables first, so that they win a tie of timestamps.
    pub sources: Vec<NodeId>,
    /// Sorted by name, and then the buffers.
    pub stores: Vec<StoreId>,
    /// The progress topics of its inputs.
    pub progress: Vec<TopicId>,
    pub ticks: Option<TopicId>,
}

impl Topology {
    /// Its structure as data, which can be saved, compared and drawn.
    pub fn describe(&self) -> Description {
        Description::of(&self.0)
    }
}

impl fmt::Display for Topology {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.describe().fmt(f)
    }
}

impl fmt::Debug for Topology {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl Graph {
    pub fn finish(mut self) -> Result<Topology> {
        self.check_names()?;
        self.parts = self.divide();
        if self.parts.is_empty() {
            fail!(Topology, "the topology reads no topic");
        }
        for index in 0..self.parts.len() {
            let part = &self.parts[index];
            checkpoint::check_size(part.stores.iter().map(|store| &self.stores[*store]))?;
            let has_clock = |node: &NodeId| self.nodes[*node].has_clock();
            if let Some(store) =
                part.stores.first().filter(|_| self.idle_ms.is_some() && part.nodes.iter().any(has_clock))
            {
                let name = format!("{}-ticks", self.stores[*store].name);
                self.parts[index].ticks = Some(self.topic(name, TopicRole::Ticks));
            }
        }
        self.plan_progress(&Links::default());
        Ok(Topology(Arc::new(self)))
    }

    /// Adds a topic. An external one is added once.
    pub fn topic(&mut self, name: String, role: TopicRole) -> TopicId {
        let is_same = |it: &TopicSpec| role == TopicRole::External && it.role == role && it.name == name;
        self.topics.iter().position(is_same).unwrap_or_else(|| {
            self.topics.push(TopicSpec { name, role });
            self.topics.len() - 1
        })
    }

    pub fn source(&self, node: NodeId) -> &Source {
        self.nodes[node].source.as_ref().expect("it is a source")
    }

    /// The topics that a sub-topology's operators read.
    pub fn inputs<'a>(&'a self, part: &'a SubTopology) -> impl Iterator<Item = TopicId> + 'a {
        part.sources.iter().map(|node| self.source(*node).topic)
    }

    pub fn global_stores(&self) -> impl Iterator<Item = StoreId> {
        (0..self.stores.len()).filter(|store| self.stores[*store].shape == Shape::Global)
    }

    /// For each store, the topics whose records reach it. They must be co-partitioned.
    pub fn feeders(&self) -> Vec<BTreeSet<TopicId>> {
        let mut reached = vec![BTreeSet::new(); self.nodes.len()];
        let mut feeders = vec![BTreeSet::new(); self.stores.len()];
        for (id, node) in self.nodes.iter().enumerate() {
            let mut topics = std::mem::take(&mut reached[id]);
            topics.extend(node.source.as_ref().map(|source| source.topic));
            node.children.iter().for_each(|child| reached[*child].extend(&topics));
            node.stores.iter().for_each(|store| feeders[*store].extend(&topics));
        }
        feeders
    }

    fn check_names(&self) -> Result<()> {
        let is_valid = |name: &str, max| {
            (1..=max).contains(&name.len()) && name.chars().all(|it| it.is_ascii_alphanumeric() || "._-".contains(it))
        };
        let mut names = BTreeSet::new();
        for StoreSpec { name, signature, .. } in &self.stores {
            if !is_valid(name, NAME_BYTES_MAX) {
                fail!(
                    Topology,
                    "state ({signature}) needs a name of 1 to 100 letters, digits, '.', '_' and '-', not {name:?}"
                );
            }
            if !names.insert(name) {
                fail!(Topology, "two stores are named {name}");
            }
        }
        let mut internal = BTreeSet::new();
        for TopicSpec { name, role } in &self.topics {
            if !is_valid(name, 249) || name.starts_with('-') && *role != TopicRole::External {
                fail!(Topology, "{name:?} is no valid name for a topic");
            }
            if *role != TopicRole::External && !internal.insert(name) {
                fail!(Topology, "two internal topics are named {name}");
            }
            if matches!(role, TopicRole::Repartition(Some(..1))) {
                fail!(Topology, "{name} needs at least one partition");
            }
        }
        let sources = self.nodes.iter().filter_map(|node| Some(node.source.as_ref()?.topic));
        let mut read = BTreeSet::new();
        match sources.chain(self.global_stores().map(|store| self.stores[store].topic)).find(|it| !read.insert(*it)) {
            Some(topic) => {
                fail!(Topology, "topic {} is read twice; use one stream or table for both", self.topics[topic].name)
            }
            None => Ok(()),
        }
    }

    fn divide(&self) -> Vec<SubTopology> {
        // Stores follow the nodes in this forest, whose roots are the lowest members of their trees.
        let mut parents: Vec<_> = (0..self.nodes.len() + self.stores.len()).collect();
        let root = |parents: &[usize], mut member: usize| {
            while parents[member] != member {
                member = parents[member];
            }
            member
        };
        for (id, node) in self.nodes.iter().enumerate() {
            for other in node.children.iter().copied().chain(node.stores.iter().map(|it| self.nodes.len() + it)) {
                let (one, other) = (root(&parents, id), root(&parents, other));
                parents[one.max(other)] = one.min(other);
            }
        }
        let mut parts = BTreeMap::<_, SubTopology>::new();
        for (id, node) in self.nodes.iter().enumerate() {
            let part = parts.entry(root(&parents, id)).or_default();
            part.nodes.push(id);
            part.sources.extend(node.source.as_ref().map(|_| id));
            part.stores.extend(&node.stores);
        }
        for part in parts.values_mut() {
            part.sources.sort_by_key(|node| !self.source(*node).is_table);
            part.stores.sort_by_key(|store| &self.stores[*store].name);
            part.stores.dedup();
        }
        parts.into_values().collect()
    }
}
