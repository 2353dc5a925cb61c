//! A member in its group: joining, leading, and taking an assignment.
//!
//! While the group has a member of an older [`VERSION`], the older members run all tasks. An older leader gives this
//! member none, since its fingerprint differs. This member cannot know their tasks, so as a leader it leaves the group
//! until one of them has taken over.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use highwater_base::ids::BrokerId;
use highwater_base::time::{Instant, Now};
use highwater_client_machine::{Event, GroupConfig, MemberError, Operation};

use super::assignment::assign;
use super::protocol::{self, Assignment, Endpoint, Routes, StoreRoute, Subscription, VERSION};
use super::replica::{Replica, Role};
use super::{GLOBALS, Level, Member, Outbox};
use crate::Result;
use crate::error::fail;
use crate::layout::{Layout, TaskId};
use crate::topology::Graph;

pub(super) struct Group {
    process: String,
    endpoint: Endpoint,
    nonce: u64,
    phase: Phase,
    pub wants_rejoin: bool,
    /// After it has resigned as the leader: when it joins again.
    return_at: Option<Instant>,
    /// The coordinator that has completed the last rebalance. It has every offset that was committed before, which a
    /// coordinator that is found later need not have: it may be a deposed one.
    pub coordinator: Option<BrokerId>,
    pub assignment: Assignment,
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
            return_at: None,
            coordinator: None,
            assignment: Assignment::default(),
            routes: Arc::default(),
        }
    }

    /// Whether it has an assignment from a leader of its version, and no rebalance to wait for.
    pub fn is_stable(&self) -> bool {
        self.phase == Phase::Stable && !self.wants_rejoin && self.assignment.version >= VERSION
    }

    /// Makes the member take part in a rebalance before it reads offsets again.
    pub fn distrust_coordinator(&mut self) {
        self.coordinator = None;
        self.wants_rejoin = true;
    }
}

impl Member {
    /// Who has which part of the stores.
    pub fn routes(&self) -> &Arc<Routes> {
        &self.group.routes
    }

    pub(super) fn join(&mut self) {
        let mut group = GroupConfig::new(&self.settings.application);
        group.session_timeout = self.settings.session_timeout;
        group.heartbeat_interval = self.settings.heartbeat_interval;
        // As long as a member may need for a slow record, or for the commit before it joins.
        group.rebalance_timeout =
            self.settings.poll_interval_max.max(self.settings.session_timeout + self.settings.transaction_timeout);

        let metadata = self.subscription();
        self.requests.operations.push(Operation::Join {
            group,
            protocol_type: "consumer".to_owned(),
            protocol_name: "highwater-streams".to_owned(),
            metadata,
        });
        self.group.phase = Phase::Joining;
        self.group.wants_rejoin = false;
        self.group.return_at = None;
    }

    pub(super) fn handle_group_event(&mut self, now: Now, event: Event, out: &mut Outbox) -> Result<()> {
        match event {
            Event::RebalanceNeeded => self.group.wants_rejoin = true,
            Event::Elected { generation, members } => self.lead(now, generation, members, out),
            Event::Synced { generation, assignment, .. } if self.group.phase == Phase::Joining => {
                let empty = Assignment { version: VERSION, ..Assignment::default() };
                self.take_assignment(now, generation, protocol::decode(&assignment, true).unwrap_or(empty), out)?;
            }
            Event::Lost { reason } => {
                out.lines.push((Level::Warn, format!("has lost its tasks: {reason}")));
                self.drop_assignment(now);
            }
            Event::Left(outcome) => self.handle_left(outcome)?,
            _ => {}
        }
        Ok(())
    }

    /// Joins again or leaves, once no task is left to give up.
    pub(super) fn review_group(&mut self, now: Instant) {
        if self.replicas.values().any(|replica| replica.is_revoked) {
            return;
        }

        let is_ending = self.ending.is_some();
        match self.group.phase {
            Phase::Outside if is_ending => self.has_ended = !self.replicas.values().any(Replica::is_flushing),
            Phase::Outside if self.group.return_at.is_some_and(|at| at <= now) => self.join(),
            Phase::Joining | Phase::Stable if is_ending && self.writer.is_settled() => self.leave(),
            Phase::Joining | Phase::Stable if !is_ending && self.group.wants_rejoin => self.rejoin(),
            Phase::Stable if !is_ending && self.has_warmed_up() => self.rejoin(),
            Phase::Outside | Phase::Joining | Phase::Stable | Phase::Leaving => {}
        }
    }

    fn rejoin(&mut self) {
        let metadata = self.subscription();
        self.requests.operations.push(Operation::Rejoin { metadata });
        self.group.phase = Phase::Joining;
        self.group.wants_rejoin = false;
    }

    fn leave(&mut self) {
        self.requests.operations.push(Operation::Leave);
        self.group.phase = Phase::Leaving;
    }

    fn handle_left(&mut self, outcome: Result<(), MemberError>) -> Result<()> {
        let was_leaving = std::mem::replace(&mut self.group.phase, Phase::Outside) == Phase::Leaving;
        match outcome {
            Err(error) if !was_leaving => fail!(Topic, "cannot join the group {}: {error}", self.settings.application),
            Ok(()) | Err(_) => Ok(()),
        }
    }

    /// Whether a task that is to move here can do so now.
    fn has_warmed_up(&self) -> bool {
        let mut warm_ups = self.group.assignment.warm_ups.iter().filter_map(|task| self.replicas.get(task));
        warm_ups.any(|replica| replica.is_warm(&self.client, &self.settings))
    }

    fn subscription(&mut self) -> Bytes {
        let graph = &self.topology.0;
        let layout = self.layout.as_ref().expect("it joins once its topics are ready");
        self.group.nonce = self.group.nonce.wrapping_add(1);
        let mut subscription = Subscription {
            version: VERSION,
            topology: fingerprint(graph),
            process: self.group.process.clone(),
            endpoint: self.group.endpoint.clone(),
            nonce: self.group.nonce,
            ..Subscription::default()
        };

        for (task, replica) in self.replicas.iter().filter(|(task, _)| **task != GLOBALS) {
            if replica.is_active() {
                subscription.owned.insert(*task);
            }
            if replica.is_warm(&self.client, &self.settings) {
                subscription.warm.insert(*task);
            }
            if replica.position() > 0 {
                subscription.positions.push((*task, replica.position()));
            }
        }
        protocol::encode(&partitions(graph, layout, &layout.tasks(graph).collect()), false, &subscription)
    }

    fn lead(&mut self, now: Now, generation: i32, members: Vec<(String, Bytes)>, out: &mut Outbox) {
        let subscriptions: Vec<Subscription> =
            members.iter().map(|(_, bytes)| protocol::decode(bytes, false).unwrap_or_default()).collect();
        let current = subscriptions.iter().filter(|member| member.version >= VERSION).count();
        if current < members.len() {
            return self.resign(now, current as u32, out);
        }

        let graph = &self.topology.0;
        let layout = self.layout.as_ref().expect("it has joined");
        let tasks = layout.tasks(graph).map(|task| (task, !graph.parts[task.part].stores.is_empty())).collect();
        let shares = assign(&tasks, fingerprint(graph), &subscriptions, &self.settings);

        let encode = |share: &Assignment| protocol::encode(&partitions(graph, layout, &share.active), true, share);
        let assignments = members.into_iter().map(|(id, _)| id).zip(shares.iter().map(encode)).collect();
        self.requests.operations.push(Operation::Sync { generation, assignments });
    }

    /// Leaves for as long as it takes all `current` members of this version to be elected and resign in turn.
    fn resign(&mut self, now: Now, current: u32, out: &mut Outbox) {
        self.note_older_instances(true, out);
        self.drop_assignment(now);
        self.leave();
        self.group.return_at = Some(now.mono + self.settings.heartbeat_interval * (current + 1));
    }

    fn note_older_instances(&mut self, are_present: bool, out: &mut Outbox) {
        if are_present && !self.stats.waits_for_older_instances {
            let line = "the group has instances of an older version of Streams: this one takes no task until the last \
                        of them has stopped";
            out.lines.push((Level::Warn, line.to_owned()));
        }
        self.stats.waits_for_older_instances = are_present;
    }

    fn drop_assignment(&mut self, now: Now) {
        self.group.coordinator = None;
        self.group.assignment = Assignment::default();
        self.abandon(now);
    }

    fn take_assignment(
        &mut self,
        now: Now,
        generation: i32,
        mut assignment: Assignment,
        out: &mut Outbox,
    ) -> Result<()> {
        self.note_older_instances(assignment.version < VERSION, out);
        let graph = &self.topology.0;
        let layout = self.layout.as_ref().expect("it has joined");

        // The leader may have seen new partitions first. This member joins again when it does too.
        let known: BTreeSet<_> = layout.tasks(graph).collect();
        assignment.active.retain(|task| known.contains(task));
        assignment.standbys.retain(|task| known.contains(task));

        let active = list(&assignment.active);
        let standbys = list(&assignment.standbys);
        out.lines.push((Level::Info, format!("generation {generation}: tasks [{active}], standbys [{standbys}]")));
        self.stats.rebalances += 1;

        // Members with another topology may have run meanwhile.
        if self.group.assignment.active.is_empty() {
            self.leftovers.restart(now.mono, &mut self.requests);
        }

        self.group.routes = Arc::new(routes(graph, layout, std::mem::take(&mut assignment.owners)));
        self.group.phase = Phase::Stable;
        self.group.coordinator = self.client.coordinator();
        if self.ending.is_none() {
            self.assign_roles(now, &assignment, out)?;
        }
        self.group.assignment = assignment;
        Ok(())
    }

    fn assign_roles(&mut self, now: Now, assignment: &Assignment, out: &mut Outbox) -> Result<()> {
        for task in assignment.active.union(&assignment.standbys) {
            self.open(now, *task, out)?;
        }

        for (task, replica) in self.replicas.iter_mut().filter(|(task, _)| **task != GLOBALS) {
            if replica.is_active() {
                // It keeps its role until its work is committed.
                replica.is_revoked |= !assignment.active.contains(task);
                self.group.wants_rejoin |= replica.is_revoked;
            } else if assignment.active.contains(task) {
                replica.take_role(Role::Pending, now.mono, &mut self.requests);
            } else if assignment.standbys.contains(task) {
                replica.take_role(Role::Standby, now.mono, &mut self.requests);
            } else {
                replica.take_role(Role::Dormant, now.mono, &mut self.requests);
            }
        }
        Ok(())
    }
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

fn list(tasks: &BTreeSet<TaskId>) -> String {
    tasks.iter().map(TaskId::to_string).collect::<Vec<_>>().join(" ")
}
