//! A graph of operators, stores and topics, and its division into sub-topologies.

use std::any::Any;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::task::Poll;

use highwater_base::limits::TOPIC_NAME_BYTES_MAX;
use highwater_serdes::Form;
use highwater_wire::records::Record as Fetched;

use crate::context::{Context, Record};
use crate::dsl::{Repair, SourcePosition};
use crate::error::fail;
use crate::progress::{Channel, Lineage, Links, Timing};
use crate::state::Shape;
use crate::{Description, LetterFormat, Result, Schedule, Tally, checkpoint};

pub(crate) type NodeId = usize;
pub(crate) type StoreId = usize;
pub(crate) type TopicId = usize;
pub(crate) type Handler<K, V> = Box<dyn Fn(&mut Context<'_>, NodeId, Record<K, V>) -> Result<()> + Send + Sync>;
pub(crate) type Timer = Box<dyn Fn(&mut Context<'_>, NodeId, i64) -> Result<()> + Send + Sync>;
/// A record's timestamp, and the record in the type of its source.
pub(crate) type Decoded = (i64, Box<dyn Any>);
/// Decodes a stored key, and encodes it again.
pub(crate) type KeyEncoder = fn(&[u8], Form) -> Result<Vec<u8>>;

/// The longest name of a store or a repartition. A topic's name also has the application's id, and 249 bytes at most.
const NAME_BYTES_MAX: usize = 100;

/// What an application computes. It is cheap to clone, and [`Display`](fmt::Display) prints its operators.
///
/// # Examples
/// ```
/// # use highwater_streams_engine::Builder;
/// # let builder = Builder::new();
/// builder.stream::<String, i64>("orders").to("archive");
/// let topology = builder.build()?;
///
/// println!("{topology}");
/// assert!(topology.describe().to_dot().starts_with("digraph"));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone)]
pub struct Topology(pub(crate) Arc<Graph>);

#[derive(Default)]
pub(crate) struct Graph {
    /// Each comes after those that forward to it.
    pub nodes: Vec<Node>,
    pub stores: Vec<StoreSpec>,
    /// The encodings of the keys and values of those stores that have the application's types.
    pub store_types: BTreeMap<StoreId, String>,
    /// The same for the records of repartitions.
    pub repartition_types: BTreeMap<TopicId, String>,
    /// For the stores whose keys have a type of the application's own.
    pub key_encoders: BTreeMap<StoreId, KeyEncoder>,
    /// Whether a missing output topic is an error. Otherwise the application creates it.
    pub requires_outputs: bool,
    /// The outputs that hold a table. One that is created again lacks the rows that were written before.
    pub table_outputs: BTreeSet<TopicId>,
    /// The sets of topics whose equal keys must be in equal partitions.
    pub co_partitioned: Vec<BTreeSet<TopicId>>,
    /// Whether that is taken for granted.
    pub trusts_placement: bool,
    pub topics: Vec<TopicSpec>,
    pub parts: Vec<SubTopology>,
    /// The topics that carry progress.
    pub channels: Vec<Channel>,
    /// By [`NodeId`].
    pub lineages: Vec<Lineage>,
    /// The topic with a copy of each commit.
    pub checkpoint_log: Option<TopicId>,
    /// The topic for dropped records.
    pub dropped: Option<TopicId>,
    pub tally: Arc<Tally>,
    pub letter_format: Option<Box<dyn LetterFormat>>,
    /// Whether the records of its repartitions name their source records.
    pub is_traced: bool,
    /// The external topics that it then reads, sorted by name.
    pub traced_sources: Vec<TopicId>,
    /// After how long without a record stream time follows the wall clock.
    pub idle_ms: Option<i64>,
    /// How far the clocks of the stores stay behind stream time while records arrive.
    pub delay_ms: i64,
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

/// Decodes a fetched record, given the number of its partition.
type Decoder = Box<dyn Fn(i32, &Fetched) -> Result<Decoded> + Send + Sync>;
/// Changes the state for a record that has been skipped, after its other effects were undone.
type SkipHandler = Box<dyn Fn(&mut Context<'_>, &Fetched) -> Result<()> + Send + Sync>;
/// Returns the last repair whose records precede a position, or the reason to stop.
type RepairFinder = Box<dyn Fn(SourcePosition) -> Poll<Result<Option<Repair>, String>> + Send + Sync>;
/// Deletes some stale rows from a key on, and returns the key at which to continue.
type Sweeper = Box<dyn Fn(&mut Context<'_>, &Repair, Option<&[u8]>) -> Result<Option<Vec<u8>>> + Send + Sync>;

pub(crate) struct Source {
    pub topic: TopicId,
    pub is_table: bool,
    /// The bytes at the end of a key that do not count for its partition.
    pub unpartitioned_bytes: usize,
    pub decode: Decoder,
    pub on_skip: Option<SkipHandler>,
    pub find_repair: Option<RepairFinder>,
    pub delete_stale: Option<Sweeper>,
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
    /// The progress of the writers of an external topic. All its writers and readers share it, so its name lacks the
    /// application's id.
    SharedProgress,
    /// A copy of each task's last commit.
    CheckpointLog,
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
    /// The changelogs and repartitions that must be gone before its tasks can start over.
    pub dependents: Vec<TopicId>,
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

impl StoreSpec {
    /// Whether equal keys must meet in it. Others keep what one partition has, in its order.
    pub fn is_keyed(&self) -> bool {
        !matches!(self.signature.as_str(), "calls" | "captured rows")
    }
}

impl TopicRole {
    /// Whether the topic belongs to one application, whose id starts its name.
    pub fn is_own(self) -> bool {
        !matches!(self, Self::External | Self::SharedProgress)
    }
}

impl Graph {
    /// Checks the graph, divides it, and adds the topics and stores that the engine itself needs.
    pub fn finish(mut self) -> Result<Topology> {
        self.check_store_names()?;
        self.check_topic_names()?;
        self.check_single_readers()?;

        self.parts = self.divide();
        if self.parts.is_empty() {
            fail!(Topology, "the topology reads no topic");
        }
        for part in &self.parts {
            checkpoint::check_size(part.stores.iter().map(|store| &self.stores[*store]))?;
        }

        self.plan_placement();
        if self.idle_ms.is_some() {
            self.plan_ticks();
        }
        self.plan_progress(&Links::default());
        self.plan_caches();
        self.plan_tracing();
        self.plan_checkpoint_log();
        Ok(Topology(Arc::new(self)))
    }

    /// A topology without a repartition has nothing to trace.
    fn plan_tracing(&mut self) {
        if !self.is_traced || self.repartition_types.is_empty() {
            return;
        }
        let inputs = self.parts.iter().flat_map(|part| self.inputs(part));
        let mut sources: Vec<_> = inputs.filter(|topic| self.topics[*topic].role == TopicRole::External).collect();
        sources.sort_by_key(|topic| &self.topics[*topic].name);
        self.traced_sources = sources;
    }

    /// Adds a topic. An external one is added once.
    pub fn topic(&mut self, name: String, role: TopicRole) -> TopicId {
        let is_same = |known: &TopicSpec| role == TopicRole::External && known.role == role && known.name == name;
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

    /// The topics that a sub-topology's operators write.
    pub fn sinks<'a>(&'a self, part: &'a SubTopology) -> impl Iterator<Item = TopicId> + 'a {
        part.nodes.iter().filter_map(|node| self.nodes[*node].sink)
    }

    pub fn is_repartition(&self, topic: TopicId) -> bool {
        matches!(self.topics[topic].role, TopicRole::Repartition(_))
    }

    /// A sub-topology, and all that its results reach through topics.
    pub fn downstream_of(&self, part: usize) -> impl Iterator<Item = &SubTopology> {
        let mut reached = BTreeSet::from([part]);
        let mut unvisited = vec![part];
        while let Some(writer) = unvisited.pop() {
            for sink in self.sinks(&self.parts[writer]) {
                let reader = self.parts.iter().position(|part| self.inputs(part).any(|input| input == sink));
                if let Some(reader) = reader
                    && reached.insert(reader)
                {
                    unvisited.push(reader);
                }
            }
        }
        reached.into_iter().map(|part| &self.parts[part])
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

            for child in &node.children {
                reached[*child].extend(&topics);
            }
            for store in &node.stores {
                feeders[*store].extend(&topics);
            }
        }
        feeders
    }

    /// Adds the feeders of each store in which equal keys meet.
    fn plan_placement(&mut self) {
        for (store, topics) in self.feeders().into_iter().enumerate() {
            if self.stores[store].is_keyed() && !self.co_partitioned.contains(&topics) {
                self.co_partitioned.push(topics);
            }
        }
    }

    /// Gives each sub-topology with a clock a topic for its ticks, named after its first store.
    fn plan_ticks(&mut self) {
        for index in 0..self.parts.len() {
            let part = &self.parts[index];
            let has_clock = part.nodes.iter().any(|node| self.nodes[*node].has_clock());
            if let Some(store) = part.stores.first().filter(|_| has_clock) {
                let name = format!("{}-ticks", self.stores[*store].name);
                self.parts[index].ticks = Some(self.topic(name, TopicRole::Ticks));
            }
        }
    }

    fn check_store_names(&self) -> Result<()> {
        let mut names = BTreeSet::new();
        for StoreSpec { name, signature, .. } in &self.stores {
            if !is_valid_name(name, NAME_BYTES_MAX) {
                fail!(
                    Topology,
                    "state ({signature}) needs a name of 1 to 100 letters, digits, '.', '_' and '-', not {name:?}"
                );
            }
            if !names.insert(name) {
                fail!(Topology, "two stores are named {name}");
            }
        }
        Ok(())
    }

    fn check_topic_names(&self) -> Result<()> {
        let mut internal = BTreeSet::new();
        for TopicSpec { name, role } in &self.topics {
            if !is_valid_name(name, TOPIC_NAME_BYTES_MAX) || name.starts_with('-') && *role != TopicRole::External {
                fail!(Topology, "{name:?} is no valid name for a topic");
            }
            if *role != TopicRole::External && !internal.insert(name) {
                fail!(Topology, "two internal topics are named {name}");
            }
            if matches!(role, TopicRole::Repartition(Some(..1))) {
                fail!(Topology, "{name} needs at least one partition");
            }
        }
        Ok(())
    }

    fn check_single_readers(&self) -> Result<()> {
        let sources = self.nodes.iter().filter_map(|node| Some(node.source.as_ref()?.topic));
        let mut read = BTreeSet::new();
        for topic in sources.chain(self.global_stores().map(|store| self.stores[store].topic)) {
            if !read.insert(topic) {
                fail!(Topology, "topic {} is read twice; use one stream or table for both", self.topics[topic].name);
            }
        }
        Ok(())
    }

    fn divide(&self) -> Vec<SubTopology> {
        // Union-find over the nodes, with the stores numbered after them. A set's root is its lowest member.
        let mut parents: Vec<_> = (0..self.nodes.len() + self.stores.len()).collect();
        let root = |parents: &[usize], mut member: usize| {
            while parents[member] != member {
                member = parents[member];
            }
            member
        };
        for (id, node) in self.nodes.iter().enumerate() {
            for other in node.children.iter().copied().chain(node.stores.iter().map(|store| self.nodes.len() + store)) {
                let one = root(&parents, id);
                let other = root(&parents, other);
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

fn is_valid_name(name: &str, bytes_max: usize) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    (1..=bytes_max).contains(&name.len()) && name.bytes().all(is_allowed)
}
