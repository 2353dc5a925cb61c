//! Finds and creates an application's topics, checks that its state still has a use, and then watches the topics.
//!
//! A *layout* has the name, id and partition count of each topic. The *checkpoint log* is a compacted topic with a copy
//! of each task's last commit.
//!
//! Invariants:
//! * A layout is handed out only when all its topics exist, are listed in the checkpoint log, and keep their records.
//! * A topic keeps its id for as long as the member runs. If it is replaced, the member stops.
//! * A member works with one history of the cluster. After a restore, it stops before it reads a record.

mod configs;
mod create;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use highwater_base::ids::{BrokerId, CommandId, LeaderEpoch, PartitionIndex};
use highwater_base::time::Instant;
use highwater_client_machine::{
    Acks, Answer, Client, NEW_PARTITION_WAIT, Operation, OutgoingRecord, ProduceError, ProduceErrorReason,
    ProducerConfig, ProducerHandle, Target, admin, restore,
};
use highwater_wire::create_partitions::CreatePartitionsRequest;
use highwater_wire::create_topics::CreateTopicsRequest;
use highwater_wire::describe_configs::DescribeConfigsRequest;
use highwater_wire::metadata::{MetadataRequest, MetadataResponseTopic};
use highwater_wire::offset_fetch::OffsetFetchRequest;
use highwater_wire::{ErrorCode, FindCoordinatorRequest};

use self::configs::Configs;
use super::offsets::checkpoints;
use super::{Outbox, Requests, permanent};
use crate::checkpoint::{Checkpoint, topic_records};
use crate::description::check_store;
use crate::error::fail;
use crate::layout::Layout;
use crate::topology::{Graph, TopicId, TopicRole};
use crate::{Bug, Error, Fault, Remedy, Result, Settings};

const RETRY_PAUSE: Duration = Duration::from_millis(100);
const WATCH_INTERVAL: Duration = Duration::from_secs(3);
/// How long a topic may be missing, since a broker's metadata can be behind.
const MISSING_TIMEOUT: Duration = Duration::from_secs(10);
/// Handles of the producers that list the internal topics start here, above those of the transactional ones.
const FIRST_REGISTRAR: u64 = 1 << 62;

pub(super) struct Topics {
    group: String,
    names: Vec<Arc<str>>,
    /// By [`TopicId`]: the leader epoch of the first partition. A restore raises those of all partitions.
    leader_epochs: Vec<Option<LeaderEpoch>>,
    step: Step,
    asked: Option<CommandId>,
    retry_at: Instant,
    missing_since: Option<Instant>,
    /// The changelogs of the stores that the group's offsets name and the topology lacks, with these stores.
    orphans: BTreeMap<String, String>,
    is_registered: bool,
    /// What the group's checkpoints have said at the start.
    pub has_legacy_keys: bool,
    first_partitions: BTreeMap<String, i32>,
    configs: Configs,
    layout: Option<Layout>,
}

/// The request that is due or in flight. After any failure, the next is `FindCoordinator` or `Describe`.
enum Step {
    FindCoordinator,
    ReadCheckpoints(BrokerId),
    Describe,
    Create(CreateTopicsRequest),
    Grow(CreatePartitionsRequest),
    Register(Vec<OutgoingRecord>),
    CheckConfigs(DescribeConfigsRequest, Layout),
}

impl Topics {
    pub fn new(graph: &Graph, settings: &Settings) -> Self {
        let names = Layout::names(graph, &settings.application);
        Self {
            group: settings.application.clone(),
            leader_epochs: vec![None; names.len()],
            names,
            step: Step::FindCoordinator,
            asked: None,
            retry_at: Instant(0),
            missing_since: None,
            orphans: BTreeMap::new(),
            is_registered: false,
            has_legacy_keys: false,
            first_partitions: BTreeMap::new(),
            configs: Configs::new(graph, settings),
            layout: None,
        }
    }

    pub fn waits_for(&self, id: CommandId) -> bool {
        self.asked == Some(id)
    }

    /// For how long a local copy may not have followed a topic, and still get all its tombstones.
    pub fn copy_age_max_ms(&self, topic: TopicId) -> i64 {
        self.configs.copy_ages_max_ms[topic]
    }

    /// The partitions of each external topic at the application's first start, given this member's first layout.
    pub fn first_partitions(&self, graph: &Graph, layout: &Layout) -> BTreeMap<String, i32> {
        let mut counts = self.first_partitions.clone();
        for topic in (0..graph.topics.len()).filter(|topic| graph.topics[*topic].role == TopicRole::External) {
            counts.entry(layout.names[topic].to_string()).or_insert(layout.partitions[topic]);
        }
        counts
    }

    /// The linked inputs whose timestamps the brokers overwrite.
    pub fn append_time_topics(&self) -> &BTreeSet<TopicId> {
        &self.configs.append_time_topics
    }

    /// The leader epoch of a topic's first partition, or 0 if the brokers report none.
    pub fn leader_epoch(&self, topic: TopicId) -> LeaderEpoch {
        self.leader_epochs[topic].unwrap_or(LeaderEpoch(0))
    }

    /// Fails as soon as the client would fetch from a restored cluster.
    pub fn check_epochs(&self, client: &Client) -> Result<()> {
        for (topic, name) in self.names.iter().enumerate() {
            self.check_epoch(topic, client.leader_epoch(name, PartitionIndex(0)))?;
        }
        Ok(())
    }

    /// Fails as soon as the client would fetch from or produce to another topic than the layout has under that name.
    /// The watch would notice only after records of the new topic were committed.
    pub fn check_ids(&self, client: &Client, graph: &Graph, settings: &Settings) -> Result<()> {
        let Some(layout) = self.layout.as_ref().filter(|_| !settings.has(Bug::OffsetsByName)) else { return Ok(()) };
        for (name, id) in layout.names.iter().zip(&layout.ids) {
            if client.topic_id(name).is_some_and(|current| current.0 != *id) {
                return Err(replaced(name, graph, settings));
            }
        }
        Ok(())
    }

    pub fn maybe_send(&mut self, now: Instant, requests: &mut Requests) {
        if self.asked.is_some() || self.retry_at > now {
            return;
        }

        self.asked = Some(match &self.step {
            Step::FindCoordinator => requests.call(Target::Any, admin::coordinators::of_group(&self.group)),
            Step::ReadCheckpoints(broker) => {
                requests.call(Target::Broker(*broker), admin::group_offsets::fetch_all(&self.group))
            }
            Step::Describe => {
                let names = self.names.iter().map(Arc::as_ref).chain(self.orphans.keys().map(String::as_str));
                requests.call(Target::Any, admin::topics::describe(names))
            }
            Step::Create(request) => requests.call(Target::Controller, request.clone()),
            Step::Grow(request) => requests.call(Target::Controller, request.clone()),
            Step::Register(records) => register(records.clone(), requests),
            Step::CheckConfigs(request, _) => requests.call(Target::Any, request.clone()),
        });
    }

    /// Returns the layout when it is first known, and when it has changed.
    pub fn handle_response(
        &mut self,
        now: Instant,
        answer: Option<&Answer>,
        graph: &Graph,
        settings: &Settings,
        out: &mut Outbox,
    ) -> Result<Option<Layout>> {
        let step = self.finish_step(now);
        let Some(answer) = answer else { return Ok(None) };

        let before = self.layout.clone();
        match step {
            Step::FindCoordinator => self.handle_coordinator(now, answer)?,
            Step::ReadCheckpoints(_) => self.handle_checkpoints(now, answer, graph, settings)?,
            Step::Describe => self.handle_metadata(now, answer, graph, settings)?,
            Step::Create(_) => self.retry_at = now + create::handle_creation(answer, out)?,
            Step::Grow(_) => create::handle_growth(answer)?,
            Step::Register(_) => unreachable!("it is no call"),
            Step::CheckConfigs(_, layout) => {
                if self.configs.handle_response(answer, graph, &layout, out)? {
                    self.accept(now, layout);
                }
            }
        }
        Ok(self.layout.clone().filter(|_| self.layout != before))
    }

    /// Handles the outcome of listing the internal topics in the checkpoint log.
    pub fn handle_registered(
        &mut self,
        now: Instant,
        error: Option<ProduceError>,
        requests: &mut Requests,
    ) -> Result<()> {
        requests.operations.push(Operation::RemoveProducer(registrar(self.asked.expect("it waits for the outcome"))));
        self.finish_step(now);

        let Some(error) = error else {
            self.is_registered = true;
            self.proceed(now, Step::Describe);
            return Ok(());
        };
        if let ProduceErrorReason::Refused { code, .. } = error.reason {
            permanent(code.code(), format_args!("cannot write to topic {}-task-checkpoints", self.group))?;
        }
        Ok(())
    }

    /// Returns the step that has ended, and prepares for the case that it has failed.
    fn finish_step(&mut self, now: Instant) -> Step {
        let needs_checkpoints = matches!(self.step, Step::FindCoordinator | Step::ReadCheckpoints(_));
        self.asked = None;
        self.retry_at = now + RETRY_PAUSE;
        std::mem::replace(&mut self.step, if needs_checkpoints { Step::FindCoordinator } else { Step::Describe })
    }

    fn proceed(&mut self, now: Instant, step: Step) {
        self.step = step;
        self.retry_at = now;
    }

    fn accept(&mut self, now: Instant, layout: Layout) {
        self.orphans.clear();
        self.layout = Some(layout);
        self.retry_at = now + WATCH_INTERVAL;
    }

    fn handle_coordinator(&mut self, now: Instant, answer: &Answer) -> Result<()> {
        let response = answer.decode::<FindCoordinatorRequest>().ok();
        let Some(found) = response.and_then(|mut response| response.coordinators.pop()) else { return Ok(()) };
        if found.error_code == 0 {
            self.proceed(now, Step::ReadCheckpoints(BrokerId(found.node_id)));
        }
        permanent(found.error_code, format_args!("group {}", self.group))
    }

    fn handle_checkpoints(&mut self, now: Instant, answer: &Answer, graph: &Graph, settings: &Settings) -> Result<()> {
        let name = &self.group;
        let Some(group) = answer.decode::<OffsetFetchRequest>().ok().and_then(|mut response| response.groups.pop())
        else {
            fail!(Topic, "the brokers cannot report the offsets of group {name}; Streams needs Kafka 3.0 or later")
        };
        if group.error_code != 0 && group.error_code != ErrorCode::GroupIdNotFound.code() {
            return permanent(group.error_code, format_args!("group {name}"));
        }

        let checkpoints: Vec<_> = checkpoints(&group).collect();
        self.has_legacy_keys = Checkpoint::have_legacy_keys(&checkpoints);
        for checkpoint in &checkpoints {
            if checkpoint.state_hash.zip(settings.state_hash).is_some_and(|(stored, wanted)| stored != wanted) {
                let problem = "its state was computed by another statement";
                return Err(Error::diagnosed(Fault::StoreChanged, Remedy::RevertTopology, problem));
            }
            if checkpoint.result_hash.zip(settings.result_hash).is_some_and(|(stored, wanted)| stored != wanted) {
                let problem = "its rows were computed by another statement";
                return Err(Error::diagnosed(Fault::StoreChanged, Remedy::RevertTopology, problem));
            }
            self.first_partitions.extend(checkpoint.first_partitions.clone());
        }

        // A buffer may go if it is empty, which is known only when its task has stopped: see `leftovers`.
        for (store, mark) in checkpoints.into_iter().flat_map(|checkpoint| checkpoint.stores) {
            if mark.kind != "buffer" && !graph.stores.iter().any(|spec| spec.name == store) {
                self.orphans.insert(format!("{name}-{store}-changelog"), store);
            }
        }
        self.proceed(now, Step::Describe);
        Ok(())
    }

    fn handle_metadata(&mut self, now: Instant, answer: &Answer, graph: &Graph, settings: &Settings) -> Result<()> {
        let Ok(metadata) = answer.decode::<MetadataRequest>() else { return Ok(()) };
        let found = self.existing_topics(&metadata.topics)?;
        self.follow_epochs(&found)?;
        if let Err(error) = self.check_presence(&found, graph, settings) {
            let is_lasting = *self.missing_since.get_or_insert(now) + MISSING_TIMEOUT <= now;
            return if is_lasting { Err(error) } else { Ok(()) };
        }
        self.missing_since = None;

        // A broker whose metadata is behind does not take partitions away.
        let count = |topic: TopicId| {
            let known = self.layout.as_ref().map(|layout| layout.partitions[topic]);
            found[topic].map(|found| found.partitions.len() as i32).max(known)
        };
        let counts: Vec<_> = (0..found.len()).map(count).collect();
        let ids = found.iter().map(|topic| topic.map_or(0, |topic| topic.topic_id.0)).collect();
        let layout = Layout { ids, ..Layout::plan(graph, self.names.clone(), &counts)? };

        let unregistered = if self.is_registered { Vec::new() } else { topic_records(graph, &layout) };
        if let Some(request) = create::creation(graph, &layout, &counts, settings) {
            self.proceed(now, Step::Create(request));
        } else if let Some(request) = create::growth(&layout, &counts) {
            self.proceed(now, Step::Grow(request));
        } else if !unregistered.is_empty() {
            self.proceed(now, Step::Register(unregistered));
        } else if let Some(request) = configs::request(graph, &layout, settings) {
            self.proceed(now, Step::CheckConfigs(request, layout));
        } else {
            self.accept(now, layout);
        }
        Ok(())
    }

    fn follow_epochs(&mut self, found: &[Option<&MetadataResponseTopic>]) -> Result<()> {
        for (topic, found) in found.iter().enumerate() {
            let current = found.and_then(|found| admin::topics::leader_epoch(found, PartitionIndex(0)));
            self.check_epoch(topic, current)?;
            self.leader_epochs[topic] = current.or(self.leader_epochs[topic]);
        }
        Ok(())
    }

    fn check_epoch(&self, topic: TopicId, current: Option<LeaderEpoch>) -> Result<()> {
        if self.leader_epochs[topic].zip(current).is_some_and(|(known, current)| restore::is_between(known, current)) {
            let problem = "the cluster was restored, and may lack records that the local state includes";
            return Err(Error::diagnosed(Fault::ClusterRestored, Remedy::Restart, problem));
        }
        Ok(())
    }

    /// The metadata of each topic that exists, by [`TopicId`]. Fails if the changelog of an orphan does.
    fn existing_topics<'a>(
        &self,
        listed: &'a [MetadataResponseTopic],
    ) -> Result<Vec<Option<&'a MetadataResponseTopic>>> {
        let mut existing = BTreeMap::new();
        for topic in listed {
            let name = topic.name.as_deref().unwrap_or_default();
            permanent(topic.error_code, format_args!("topic {name}"))?;
            if topic.partitions.is_empty() {
                continue;
            }

            if let Some(store) = self.orphans.get(name) {
                check_store(store, "", None).map_err(|error| error.about(name))?;
            }
            existing.insert(name, topic);
        }
        Ok(self.names.iter().map(|name| existing.get(&**name).copied()).collect())
    }

    /// Fails if a topic that the member cannot create is missing, or if one that it uses has gone.
    fn check_presence(
        &self,
        found: &[Option<&MetadataResponseTopic>],
        graph: &Graph,
        settings: &Settings,
    ) -> Result<()> {
        for (topic, name) in self.names.iter().enumerate() {
            let id = found[topic].map(|found| found.topic_id.0);
            if let Some(fault) = fault_if_missing(graph, topic).filter(|_| id.is_none()) {
                let state = if self.layout.is_some() { "was deleted" } else { "does not exist" };
                let remedy = Remedy::CreateTopic { topic: name.to_string() };
                return Err(Error::diagnosed(fault, remedy, format_args!("topic {name} {state}")));
            }
            if self.layout.as_ref().is_none_or(|layout| id == Some(layout.ids[topic])) {
                continue;
            }

            let fault = match graph.topics[topic].role {
                TopicRole::Changelog => Fault::ChangelogLost,
                TopicRole::Repartition(_) => Fault::RepartitionLost,
                TopicRole::External
                | TopicRole::Ticks
                | TopicRole::Progress
                | TopicRole::SharedProgress
                | TopicRole::CheckpointLog => {
                    return Err(replaced(name, graph, settings));
                }
            };
            return Err(Error::diagnosed(fault, Remedy::Reset, format_args!("topic {name} was deleted")));
        }
        Ok(())
    }
}

/// `None` for a topic that the application creates.
fn fault_if_missing(graph: &Graph, topic: TopicId) -> Option<Fault> {
    if graph.topics[topic].role != TopicRole::External {
        return None;
    }
    let is_source = graph.parts.iter().any(|part| graph.inputs(part).any(|input| input == topic));
    if is_source || graph.stores.iter().any(|store| store.topic == topic) {
        return Some(Fault::InputMissing);
    }
    graph.requires_outputs.then_some(Fault::OutputMissing)
}

fn replaced(topic: &str, graph: &Graph, settings: &Settings) -> Error {
    // Without a checkpoint log, the next start cannot tell a new topic from a new application.
    let caveat = if settings.starts_at_end && graph.checkpoint_log.is_none() {
        " (with auto.offset.reset=latest, a new input is read from its end unless the group's offsets are set)"
    } else {
        ""
    };
    let problem = format!("topic {topic} was deleted while it was in use{caveat}");
    Error::diagnosed(Fault::TopicReplaced, Remedy::Restart, problem)
}

/// Writes outside any transaction, so that even an application that never commits can be reset.
fn register(records: Vec<OutgoingRecord>, requests: &mut Requests) -> CommandId {
    let id = requests.next_id();
    let config = ProducerConfig {
        acks: Acks::All,
        idempotent: false,
        delivery_timeout: MISSING_TIMEOUT,
        new_partition_wait: NEW_PARTITION_WAIT,
        ..ProducerConfig::default()
    };
    requests.operations.push(Operation::AddProducer { producer: registrar(id), config });
    requests.operations.push(Operation::Produce { producer: registrar(id), id, records });
    id
}

fn registrar(id: CommandId) -> ProducerHandle {
    ProducerHandle(FIRST_REGISTRAR + id.0)
}
