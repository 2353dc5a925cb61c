//! A member's side of the group protocol: when it joins and leaves, and what it sends to the coordinator.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use highwater_base::ids::BrokerId;
use highwater_client_machine::{Answer, Client, GroupConfig, MemberError, Operation};
use highwater_wire::offset_fetch::{OffsetFetchRequest, OffsetFetchResponseGroup};

use super::assignment::assign;
use super::protocol::{self, Assignment, Endpoint, Routes, StoreRoute, Subscription, VERSION};
use super::replicas::Replicas;
use super::{GLOBALS, Requests, permanent};
use crate::context::Shared;
use crate::error::fail;
use crate::layout::{Layout, TaskId};
use crate::topology::Graph;
use crate::{Result, Settings};

/// The state of one membership in the group.
pub(super) struct Group {
    process: String,
    endpoint: Endpoint,
    nonce: u64,
    phase: Phase,
    wants_rejoin: bool,
    /// The coordinator that has completed the last rebalance. It has every offset that was committed before, which a
    /// coordinator that is found later need not have: it may be a deposed one.
    coordinator: Option<BrokerId>,
    assignment: Assignment,
    routes: Arc<Routes>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Outside,
    Joining,
    Stable,
    Leaving,
}

impl Group {
    pub fn new(process: &str, endpoint: Endpoint, nonce: u64) -> Self {
        Self {
            process: process.to_owned(),
            endpoint,
            nonce,
            phase: Phase::Outside,
            wants_rejoin: false,
            coordinator: None,
            assignment: Assignment::default(),
            routes: Arc::default(),
        }
    }

    /// Whether it has an assignment, and no rebalance to wait for.
    pub fn is_stable(&self) -> bool {
        self.phase == Phase::Stable && !self.wants_rejoin
    }

    pub fn is_outside(&self) -> bool {
        self.phase == Phase::Outside
    }

    pub fn is_joining(&self) -> bool {
        self.phase == Phase::Joining
    }

    pub fn coordinator(&self) -> Option<BrokerId> {
        self.coordinator
    }

    pub fn assignment(&self) -> &Assignment {
        &self.assignment
    }

    pub fn routes(&self) -> &Arc<Routes> {
        &self.routes
    }

    pub fn request_rejoin(&mut self) {
        self.wants_rejoin = true;
    }

    /// Makes the member take part in a rebalance before it reads offsets again.
    pub fn distrust_coordinator(&mut self) {
        self.coordinator = None;
        self.wants_rejoin = true;
    }

    /// The group's part of a response to OffsetFetch. `None` if it must be asked for again, after a rebalance.
    pub fn decode_offsets(&mut self, answer: Option<&Answer>) -> Result<Option<OffsetFetchResponseGroup>> {
        match answer.and_then(|answer| answer.decode::<OffsetFetchRequest>().ok()?.groups.pop()) {
            Some(group) if group.error_code == 0 => return Ok(Some(group)),
            Some(group) => permanent(group.error_code, "cannot read the group's offsets")?,
            None => {}
        }
        self.distrust_coordinator();
        Ok(None)
    }

    pub fn join(&mut self, shared: Shared<'_>, replicas: &Replicas, client: &Client, requests: &mut Requests) {
        let settings = shared.settings;
        let mut group = GroupConfig::new(&settings.application);
        group.session_timeout = settings.session_timeout;
        group.heartbeat_interval = settings.heartbeat_interval;
        // As long as a member may need for a slow record, or for the commit before it joins.
        group.rebalance_timeout =
            settings.poll_interval_max.max(settings.session_timeout + settings.transaction_timeout);

        let metadata = self.subscription(shared, replicas, client);
        requests.operations.push(Operation::Join {
            group,
            protocol_type: "consumer".to_owned(),
            protocol_name: "highwater-streams".to_owned(),
            metadata,
        });
        self.phase = Phase::Joining;
        self.wants_rejoin = false;
    }

    /// Joins again, if that is due.
    pub fn review(&mut self, shared: Shared<'_>, replicas: &Replicas, client: &Client, requests: &mut Requests) {
        match self.phase {
            Phase::Joining | Phase::Stable if self.wants_rejoin => self.rejoin(shared, replicas, client, requests),
            Phase::Stable if self.has_warmed_up(shared, replicas, client) => {
                self.rejoin(shared, replicas, client, requests);
            }
            Phase::Outside | Phase::Joining | Phase::Stable | Phase::Leaving => {}
        }
    }

    /// Completes a rebalance. `owners` has the tasks of every member.
    pub fn handle_synced(
        &mut self,
        owners: Vec<(Endpoint, BTreeSet<TaskId>)>,
        coordinator: Option<BrokerId>,
        shared: Shared<'_>,
    ) {
        self.routes = Arc::new(routes(shared.graph, shared.layout, owners));
        self.phase = Phase::Stable;
        self.coordinator = coordinator;
    }

    pub fn set_assignment(&mut self, assignment: Assignment) {
        self.assignment = assignment;
    }

    pub fn drop_assignment(&mut self) {
        self.coordinator = None;
        self.assignment = Assignment::default();
    }

    pub fn maybe_leave(&mut self, requests: &mut Requests) {
        if matches!(self.phase, Phase::Joining | Phase::Stable) {
            requests.operations.push(Operation::Leave);
            self.phase = Phase::Leaving;
        }
    }

    pub fn handle_left(&mut self, outcome: Result<(), MemberError>, settings: &Settings) -> Result<()> {
        let was_leaving = std::mem::replace(&mut self.phase, Phase::Outside) == Phase::Leaving;
        match outcome {
            Err(error) if !was_leaving => fail!(Topic, "cannot join the group {}: {error}", settings.application),
            Ok(()) | Err(_) => Ok(()),
        }
    }

    fn rejoin(&mut self, shared: Shared<'_>, replicas: &Replicas, client: &Client, requests: &mut Requests) {
        let metadata = self.subscription(shared, replicas, client);
        requests.operations.push(Operation::Rejoin { metadata });
        self.phase = Phase::Joining;
        self.wants_rejoin = false;
    }

    /// Whether a task that is to move here can do so now.
    fn has_warmed_up(&self, shared: Shared<'_>, replicas: &Replicas, client: &Client) -> bool {
        let mut warm_ups = self.assignment.warm_ups.iter().filter_map(|task| replicas.get(task));
        warm_ups.any(|replica| replica.is_warm(client, shared.settings))
    }

    fn subscription(&mut self, shared: Shared<'_>, replicas: &Replicas, client: &Client) -> Bytes {
        let graph = shared.graph;
        let layout = shared.layout;
        self.nonce = self.nonce.wrapping_add(1);
        let mut subscription = Subscription {
            version: VERSION,
            topology: fingerprint(graph),
            types: Some(types_fingerprint(graph)),
            process: self.process.clone(),
            endpoint: self.endpoint.clone(),
            nonce: self.nonce,
            ..Subscription::default()
        };

        for (task, replica) in replicas.iter().filter(|(task, _)| **task != GLOBALS) {
            if replica.is_active() {
                subscription.owned.insert(*task);
            }
            if replica.is_warm(client, shared.settings) {
                subscription.warm.insert(*task);
            }
            if replica.position() > 0 {
                subscription.positions.push((*task, replica.position()));
            }
        }
        protocol::encode(&partitions(graph, layout, &layout.tasks(graph).collect()), false, &subscription)
    }
}

/// The leader's assignment for each subscription, in their order.
pub(super) fn encoded_assignments(subscriptions: &[Subscription], shared: Shared<'_>) -> Vec<Bytes> {
    let graph = shared.graph;
    let layout = shared.layout;
    let tasks = layout.tasks(graph).map(|task| (task, !graph.parts[task.part].stores.is_empty())).collect();
    let topology = fingerprint(graph);
    let own_types = types_fingerprint(graph);

    // Other types count as another topology.
    let mut members = subscriptions.to_vec();
    for member in members.iter_mut().filter(|member| member.types.is_some_and(|types| types != own_types)) {
        member.topology = !topology;
    }
    let shares = assign(&tasks, topology, &members, shared.settings);

    let encode = |share: &Assignment| protocol::encode(&partitions(graph, layout, &share.active), true, share);
    shares.iter().map(encode).collect()
}

/// Covers all that a task's id stands for.
fn fingerprint(graph: &Graph) -> u32 {
    let mut hasher = crc32fast::Hasher::new_with_initial(VERSION);
    for part in &graph.parts {
        let changelogs = part.stores.iter().map(|store| graph.stores[*store].topic);
        for topic in graph.inputs(part).chain(part.ticks).chain(changelogs) {
            hasher.update(graph.topics[topic].name.as_bytes());
            hasher.update(b" ");
        }
        hasher.update(b"/");
    }
    hasher.finalize()
}

fn types_fingerprint(graph: &Graph) -> u32 {
    crc32fast::hash(graph.repartition_types.values().map(String::as_str).collect::<String>().as_bytes())
}

/// The partitions that some tasks read, by topic.
fn partitions<'a>(graph: &'a Graph, layout: &'a Layout, tasks: &BTreeSet<TaskId>) -> BTreeMap<&'a str, Vec<i32>> {
    let mut topics = BTreeMap::<_, Vec<_>>::new();
    for task in tasks {
        for topic in layout.inputs(graph, *task) {
            topics.entry(&*layout.names[topic]).or_default().push(task.partition);
        }
    }
    topics
}

fn routes(graph: &Graph, layout: &Layout, owners: Vec<(Endpoint, BTreeSet<TaskId>)>) -> Routes {
    let route = |(store, feeders): (usize, BTreeSet<usize>)| {
        let part = graph.parts.iter().position(|part| part.stores.contains(&store))?;
        let key_partitions = layout.partitions[*feeders.first()?];
        Some(StoreRoute { part, key_partitions, tasks: layout.tasks_of(graph, &graph.parts[part]) })
    };
    Routes { stores: graph.feeders().into_iter().enumerate().map(route).collect(), owners }
}
