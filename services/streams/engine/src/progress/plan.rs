//! Decides which topics of a topology carry progress, and adds their progress topics and buffers.
//!
//! *Progress* is the event time that each task writing a topic has reached. A *buffer* is an internal store of records
//! that wait for a slower upstream task.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::context::Shared;
use crate::state::{Shape, State};
use crate::topology::{Graph, Node, NodeId, StoreId, StoreSpec, SubTopology, TopicId, TopicRole};
use crate::{Schedule, Topology};

pub(crate) type ChannelId = usize;
type OpenEnd = Box<dyn Fn(&State) -> i64 + Send + Sync>;

/// A topic whose writers report their progress.
pub(crate) struct Channel {
    pub topic: TopicId,
    pub progress: TopicId,
    /// The sub-topology that writes it, and what reaches its sinks. `None` if only other applications write it.
    pub writer: Option<(usize, Lineage)>,
    /// The sub-topology that reads it, and the store for the records that wait.
    pub reader: Option<(usize, StoreId)>,
    /// Whether it leads to an operator of this topology that needs its records in the order of time.
    needs_order: bool,
}

/// What an operator does with event time.
#[derive(Default)]
pub(crate) struct Timing {
    /// Its results depend on the order of its records in time, although it has no clock.
    pub needs_order: bool,
    /// The store of the results that it emits later, with their earlier timestamps.
    pub holds: Option<StoreId>,
    /// The grace period of its final results. A record that is this far behind can still start one.
    pub grace: i64,
    /// For how much stream time it holds a result at most, after the last record of that result.
    pub delay: i64,
    /// For final results: gives the earliest end of a window that is still open.
    pub open_end: Option<OpenEnd>,
    /// Its other results overtake those that it holds.
    pub overtakes: bool,
    /// It may forward records with timestamps of its own choice.
    pub retimes: bool,
    /// It keeps records in a cache, at most until the next commit.
    pub caches: bool,
    /// It holds its records while asynchronous calls run.
    pub calls: Option<crate::dsl::AsyncOperator>,
}

/// What lies between the sources of a sub-topology and an operator.
#[derive(Clone, Default)]
pub(crate) struct Lineage {
    pub sources: BTreeSet<TopicId>,
    pub holds: BTreeSet<StoreId>,
    /// The sum of the grace periods of final results.
    pub grace: i64,
    /// The sum of the delays of held results.
    pub delay: i64,
    /// Whether results that were overtaken arrive, and no state has made their order matter since.
    pub has_overtaken: bool,
    pub is_retimed: bool,
}

/// The external topics through which progress passes between applications, each with the name of its progress topic.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Links {
    /// Inputs that other applications write.
    pub inputs: BTreeMap<String, String>,
    /// Outputs that other applications may read.
    pub outputs: BTreeMap<String, String>,
    /// Whether the inputs take their times from the payload, of which the writers know nothing.
    pub retimes_inputs: bool,
    /// Whether the outputs get other timestamps than the inputs have. No other operator may change timestamps.
    pub retimes_outputs: bool,
}

/// The applications at the other ends of the [`Links`]. They may change while an application runs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Neighbours {
    /// The ids of the applications to wait for, by the input that they write.
    pub writers: BTreeMap<String, BTreeSet<String>>,
    /// Whether the outputs lead to a window, or to a join of a stream.
    pub readers_need_order: bool,
}

impl Topology {
    /// For SQL: the same topology, whose windows close this much later while records arrive.
    ///
    /// # Panics
    /// If the topology has been cloned.
    #[doc(hidden)]
    #[must_use]
    pub fn with_delay(mut self, delay_ms: u32) -> Self {
        Arc::get_mut(&mut self.0).expect("a topology is changed before it is shared").delay_ms = delay_ms.into();
        self
    }

    /// For SQL: the same topology, as a link in a chain of applications.
    ///
    /// # Panics
    /// If the topology has been cloned.
    #[doc(hidden)]
    #[must_use]
    pub fn with_links(mut self, links: &Links) -> Self {
        let graph = Arc::get_mut(&mut self.0).expect("a topology is linked before it is shared");
        for node in &mut graph.nodes {
            let is_external = |topic: TopicId| graph.topics[topic].role == TopicRole::External;
            let is_input = node.source.as_ref().is_some_and(|source| is_external(source.topic));
            let is_output = node.sink.is_some_and(is_external);
            node.timing.retimes = is_input && links.retimes_inputs || is_output && links.retimes_outputs;
        }
        graph.plan_progress(links);
        graph.plan_checkpoint_log();
        self
    }
}

impl Channel {
    /// Whether its records wait for a slower writer for as long as it takes. Otherwise they wait only for a backlog.
    pub fn is_strict(&self, shared: Shared<'_>) -> bool {
        self.needs_order || shared.settings.neighbours.readers_need_order
    }

    /// Whether it has several partitions or writing tasks. If not, results must equal those of Kafka Streams.
    pub fn is_parallel(&self, shared: Shared<'_>) -> bool {
        shared.layout.partitions[self.topic] > 1 || self.writing_tasks(shared) > 1
    }

    /// The number of this application's tasks that write it.
    pub fn writing_tasks(&self, Shared { graph, layout, .. }: Shared<'_>) -> i32 {
        self.writer.as_ref().map_or(0, |(part, _)| layout.tasks_of(graph, &graph.parts[*part]))
    }
}

impl Node {
    /// Whether the time of a record counts once that has reached it.
    #[inline]
    pub fn takes_time(&self) -> bool {
        self.sink.is_some() || !self.stores.is_empty() || self.timing.caches || self.timing.retimes
    }

    /// Whether its results depend on the order of its records in time.
    pub fn goes_by_time(&self, graph: &Graph) -> bool {
        let has_versions = self.stores.iter().any(|store| graph.stores[*store].signature == "versioned");
        self.timing.needs_order || self.has_clock() || has_versions
    }

    /// Whether it acts when stream time advances.
    pub fn has_clock(&self) -> bool {
        self.advance.is_some() || matches!(self.punctuation, Some((Schedule::StreamTime(_), _)))
    }
}

impl Graph {
    /// Adds the channels that the operators and the links need. Those of an earlier call stay.
    pub fn plan_progress(&mut self, links: &Links) {
        self.lineages = self.trace_lineages();
        let ordered = self.ordered_topics();
        let linked = (0..self.topics.len()).filter(|topic| links.outputs.contains_key(&self.topics[*topic].name));

        for topic in self.with_upstream(linked.chain(ordered.iter().copied()).collect()) {
            let writer = self.writer_of(topic);
            if let Some(channel) = self.channels.iter_mut().find(|channel| channel.topic == topic) {
                channel.writer = writer;
            } else if let Some(progress) = self.add_progress_topic(topic, writer.is_some(), links) {
                let reader = self.part_reading(topic).map(|part| (part, self.add_buffer(part, topic, progress)));
                self.channels.push(Channel { topic, progress, writer, reader, needs_order: ordered.contains(&topic) });
            }
        }
    }

    /// The operator of which all records in a channel are final results, if nothing else delays them.
    pub fn final_results_in(&self, channel: &Channel) -> Option<NodeId> {
        let (part, lineage) = channel.writer.as_ref()?;
        let store = *lineage.holds.first().filter(|_| lineage.holds.len() == 1)?;
        let holder = self.nodes.iter().position(|node| node.timing.holds == Some(store))?;

        let mut bypassing =
            self.parts[*part].sources.iter().flat_map(|source| self.reached_from(*source, Some(holder)));
        bypassing.all(|node| self.nodes[node].sink != Some(channel.topic)).then_some(holder)
    }

    /// Whether a topic only fills tables, in which streams look rows up.
    pub fn is_only_looked_up(&self, topic: TopicId) -> bool {
        let mut reached = self.nodes.iter().zip(&self.lineages).filter(|(_, lineage)| lineage.sources.contains(&topic));
        reached.all(|(node, _)| node.sink.is_none() && node.source.as_ref().is_none_or(|source| source.is_table))
    }

    /// Whether a store only holds the waiting records of a channel. Users do not see such stores.
    pub fn is_buffer(&self, store: StoreId) -> bool {
        self.channels.iter().filter_map(|channel| channel.reader).any(|(_, buffer)| buffer == store)
    }

    /// Whether a topic is a progress topic or a buffer's changelog. Their records are not placed by key, so they can
    /// follow a change of partitions.
    pub fn can_grow(&self, topic: TopicId) -> bool {
        self.channels.iter().any(|channel| {
            channel.progress == topic || channel.reader.is_some_and(|(_, buffer)| self.stores[buffer].topic == topic)
        })
    }

    /// Whether a topic is a repartition or its progress topic. A record that is lost there changes the results.
    pub fn is_queue(&self, topic: TopicId) -> bool {
        matches!(self.topics[topic].role, TopicRole::Repartition(_) | TopicRole::Progress)
    }

    /// The repartitions that a sub-topology reads or writes, and their progress topics.
    pub fn queues_of(&self, part: &SubTopology) -> Vec<TopicId> {
        // Any operator may report a dropped record, without a sink.
        let mut queues = Vec::from_iter(self.dropped);
        for topic in self.inputs(part).chain(self.sinks(part)).filter(|topic| self.is_repartition(*topic)) {
            queues.push(topic);
            queues.extend(self.channels.iter().find(|channel| channel.topic == topic).map(|channel| channel.progress));
        }
        queues
    }

    /// Whether an input of a sub-topology depends on that sub-topology's own output.
    pub fn is_feedback(&self, part: usize, input: TopicId) -> bool {
        self.reachable_from(self.inputs(&self.parts[part]).collect()).contains(&input)
    }

    /// Whether the records of an input lead back to the sub-topology that reads it.
    pub fn feeds_cycle(&self, part: usize, input: TopicId) -> bool {
        let reached = self.reachable_from(BTreeSet::from([input]));
        self.inputs(&self.parts[part]).any(|topic| reached.contains(&topic))
    }

    /// The repartitions that these topics reach, and those of every sub-topology that may wait for one of them.
    fn reachable_from(&self, mut sources: BTreeSet<TopicId>) -> BTreeSet<TopicId> {
        let mut reached = BTreeSet::new();
        loop {
            let before = reached.len();
            for channel in &self.channels {
                if let (Some((_, lineage)), Some((reader, _))) = (&channel.writer, channel.reader)
                    && !lineage.sources.is_disjoint(&sources)
                {
                    reached.insert(channel.topic);
                    sources.extend(self.inputs(&self.parts[reader]));
                }
            }
            if reached.len() == before {
                return reached;
            }
        }
    }

    fn trace_lineages(&self) -> Vec<Lineage> {
        let mut lineages = vec![Lineage::default(); self.nodes.len()];
        for (id, node) in self.nodes.iter().enumerate() {
            lineages[id].sources.extend(node.source.as_ref().map(|source| source.topic));
            let forwarded = lineages[id].through(node);
            for child in &node.children {
                lineages[*child].absorb(&forwarded);
            }
        }
        lineages
    }

    /// The topics that lead to an operator that depends on time, or to one of its stores.
    pub fn ordered_topics(&self) -> BTreeSet<TopicId> {
        let feeders = self.feeders();
        let mut topics = BTreeSet::new();
        for (node, lineage) in self.nodes.iter().zip(&self.lineages) {
            if node.goes_by_time(self) {
                topics.extend(&lineage.sources);
                topics.extend(node.stores.iter().flat_map(|store| &feeders[*store]));
            }
        }
        self.with_upstream(topics)
    }

    /// Adds all topics whose records lead to these.
    fn with_upstream(&self, mut topics: BTreeSet<TopicId>) -> BTreeSet<TopicId> {
        let mut unvisited: Vec<_> = topics.iter().copied().collect();
        while let Some(topic) = unvisited.pop() {
            for source in self.writer_of(topic).into_iter().flat_map(|(_, lineage)| lineage.sources) {
                if topics.insert(source) {
                    unvisited.push(source);
                }
            }
        }
        topics
    }

    /// The sinks of a repartition or a linked output are all in one sub-topology.
    fn writer_of(&self, topic: TopicId) -> Option<(usize, Lineage)> {
        let is_sink = |node: &&usize| self.nodes[**node].sink == Some(topic);
        let part = self.parts.iter().position(|part| part.nodes.iter().any(|node| is_sink(&node)))?;

        let mut lineage = Lineage::default();
        for sink in self.parts[part].nodes.iter().filter(is_sink) {
            lineage.absorb(&self.lineages[*sink].through(&self.nodes[*sink]));
        }
        Some((part, lineage))
    }

    fn part_reading(&self, topic: TopicId) -> Option<usize> {
        self.parts.iter().position(|part| self.inputs(part).any(|input| input == topic))
    }

    /// Returns `None` for a topic whose writers report no progress.
    fn add_progress_topic(&mut self, topic: TopicId, has_sink: bool, links: &Links) -> Option<TopicId> {
        let name = self.topics[topic].name.clone();
        if self.topics[topic].role != TopicRole::External {
            return has_sink.then(|| self.topic(format!("{name}-progress"), TopicRole::Progress));
        }
        let shared_name = links.inputs.get(&name).or(links.outputs.get(&name))?;
        Some(self.topic(shared_name.clone(), TopicRole::SharedProgress))
    }

    fn add_buffer(&mut self, part: usize, topic: TopicId, progress: TopicId) -> StoreId {
        let spec = &self.topics[topic];
        let name = if spec.role == TopicRole::External {
            // The topic's own name may already be as long as a name can be.
            format!("input-{:08x}-buffer", crc32fast::hash(spec.name.as_bytes()))
        } else {
            format!("{}-buffer", spec.name)
        };
        let changelog = self.topic(format!("{name}-changelog"), TopicRole::Changelog);
        self.stores.push(StoreSpec { name, shape: Shape::Plain, signature: "buffer".to_owned(), topic: changelog });

        let buffer = self.stores.len() - 1;
        self.parts[part].stores.push(buffer);
        self.parts[part].progress.push(progress);
        buffer
    }
}

impl Lineage {
    /// The lineage of an operator's results, given that of its input.
    fn through(&self, node: &Node) -> Self {
        Self {
            sources: self.sources.clone(),
            holds: self.holds.iter().copied().chain(node.timing.holds).collect(),
            grace: self.grace.saturating_add(node.timing.grace),
            delay: self.delay.saturating_add(node.timing.delay),
            has_overtaken: node.timing.overtakes || self.has_overtaken && node.stores.is_empty(),
            is_retimed: self.is_retimed || node.timing.retimes,
        }
    }

    fn absorb(&mut self, other: &Self) {
        // Records can be reordered only if every branch with held results allows it.
        let forbids = |lineage: &Self| !lineage.holds.is_empty() && !lineage.has_overtaken;
        self.has_overtaken = (self.has_overtaken || other.has_overtaken) && !forbids(self) && !forbids(other);
        self.sources.extend(&other.sources);
        self.holds.extend(&other.holds);
        self.grace = self.grace.max(other.grace);
        self.delay = self.delay.max(other.delay);
        self.is_retimed |= other.is_retimed;
    }
}
