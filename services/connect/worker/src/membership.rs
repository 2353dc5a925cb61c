//! A worker as a member of its group, which shares out the jobs: the connectors and their tasks.
//!
//! A rebalance stops only the jobs that move. Their owner stops them and joins again, and that second rebalance gives
//! them to their new owners (KIP-415). The group's leader starts a rebalance when the set of jobs changes.
//!
//! The protocol has a name of its own, so a coordinator does not let Java's workers into the same group.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use highwater_client_machine::{Event, GroupConfig, Operation};
use serde::{Deserialize, Serialize};

use crate::assignment::assign;
use crate::job::{self, Job, Revocation};
use crate::node::{Node, Shared};
use crate::session::Session;
use crate::waiting::{sleep, timeout};
use crate::{Bug, Level, Mode, reporter};

/// How long a leader waits to read the configurations that a member has read already.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(3);
/// The wait before joining again after the coordinator has rejected the worker.
const REJECTED_DELAY: Duration = Duration::from_secs(3);
const LEAVE_TIMEOUT: Duration = Duration::from_secs(5);

/// What a member tells the leader.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Metadata {
    /// The offset up to which the member has read the configuration topic.
    config_end: i64,
    owned: BTreeSet<Job>,
}

struct Member {
    node: Rc<Node>,
    session: Session,
    phase: Phase,
    /// As the leader: the jobs that it has last assigned, and the end of the configurations that it has compared.
    assigned: Option<(BTreeSet<Job>, i64)>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Joining,
    Stable,
    /// It joins again once its revoked jobs have stopped.
    Due,
}

/// Runs this worker's share of the jobs until the worker stops.
pub(crate) async fn participate(node: Rc<Node>, session: Session) {
    let mut member = Member { node: Rc::clone(&node), session, phase: Phase::Joining, assigned: None };
    let work = async {
        node.until(|shared| shared.is_loaded).await;
        match node.settings.mode {
            Mode::Standalone => run_all(&node).await,
            Mode::Distributed => member.run().await,
        }
    };
    tokio::select! {
        biased;
        () = node.until(|shared| shared.is_stopping) => {}
        () = work => {}
    }

    // The jobs stop first, since leaving the group gives them to other workers.
    job::reassign(&node, &BTreeSet::new(), 0, Revocation::Orderly);
    node.until(|shared| shared.owned.is_empty()).await;
    if node.settings.mode == Mode::Distributed && node.read().is_loaded {
        timeout(&*node.host, LEAVE_TIMEOUT, member.leave()).await;
    }
    node.change(|shared| shared.has_stopped = true);
}

/// Runs every job on this worker, which is standalone and joins no group.
async fn run_all(node: &Rc<Node>) {
    node.change(|shared| shared.is_member = true);
    loop {
        node.until(|shared| !is_revoking(shared)).await;
        let (jobs, end) = jobs_of(&node.read());
        job::reassign(node, &jobs, 0, Revocation::Orderly);
        node.until(|shared| shared.stores.configs.end() != end).await;
    }
}

impl Member {
    async fn run(&mut self) {
        self.join();
        loop {
            let phase = self.phase;
            let compared = self.assigned.as_ref().map(|(_, end)| *end);
            let has_work = |shared: &Shared| match phase {
                Phase::Joining => false,
                Phase::Stable => compared.is_some_and(|end| end != shared.stores.configs.end()),
                Phase::Due => !is_revoking(shared),
            };
            tokio::select! {
                biased;
                event = self.session.next() => self.handle_event(event).await,
                () = self.node.until(has_work) => self.maybe_rejoin(),
            }
        }
    }

    fn join(&mut self) {
        let settings = &self.node.settings;
        let mut group = GroupConfig::new(&settings.group);
        group.session_timeout = settings.session_timeout;
        group.heartbeat_interval = settings.heartbeat_interval;
        // As long as a member may need to stop its jobs.
        group.rebalance_timeout = settings.session_timeout + settings.shutdown_timeout + CATCH_UP_TIMEOUT;

        let protocol_type = "connect".to_owned();
        let protocol_name = "highwater".to_owned();
        self.session.operate(Operation::Join { group, protocol_type, protocol_name, metadata: self.metadata() });
        self.phase = Phase::Joining;
    }

    fn maybe_rejoin(&mut self) {
        let (jobs, end) = jobs_of(&self.node.read());
        if self.phase == Phase::Due {
            self.session.operate(Operation::Rejoin { metadata: self.metadata() });
            self.phase = Phase::Joining;
            return;
        }

        // The leader has read new configurations. Only a different set of jobs needs a rebalance.
        let has_changed = self.assigned.as_ref().is_some_and(|(assigned, _)| *assigned != jobs);
        self.assigned = Some((jobs, end));
        if has_changed {
            self.phase = Phase::Due;
        }
    }

    async fn handle_event(&mut self, event: Event) {
        match event {
            Event::RebalanceNeeded => self.phase = Phase::Due,
            Event::Elected { generation, members } => self.handle_elected(generation, members).await,
            Event::Synced { generation, is_leader, assignment } => {
                if !is_leader {
                    self.assigned = None;
                }
                self.handle_synced(generation, &serde_json::from_slice(&assignment).unwrap_or_default());
            }
            Event::Lost { reason } => self.handle_lost(format!("expelled from the workers' group: {reason}")),
            Event::Left(outcome) => {
                let reason = outcome.err().map(|error| error.to_string()).unwrap_or_default();
                self.handle_lost(format!("cannot join the group {}: {reason}", self.node.settings.group));
                sleep(&*self.node.host, REJECTED_DELAY).await;
                self.node.until(|shared| !is_revoking(shared)).await;
                self.join();
            }
            _ => {}
        }
    }

    async fn handle_elected(&mut self, generation: i32, members: Vec<(String, Bytes)>) {
        let parse = |(id, bytes): (String, Bytes)| (id, serde_json::from_slice::<Metadata>(&bytes).unwrap_or_default());
        let (ids, metadata): (Vec<_>, Vec<_>) = members.into_iter().map(parse).unzip();

        // A leader that is behind its members would revoke the jobs that it has not read of yet.
        let newest = metadata.iter().map(|member| member.config_end).max().unwrap_or_default();
        let host = &*self.node.host;
        timeout(host, CATCH_UP_TIMEOUT, self.node.until(|shared| shared.stores.configs.end() >= newest)).await;

        let (jobs, end) = jobs_of(&self.node.read());
        let owned: Vec<_> = metadata.into_iter().map(|member| member.owned).collect();
        let shares = assign(&jobs, &owned, !host.is_planted(Bug::AssignedBeforeRevoked));
        let assignments = ids.into_iter().zip(shares.iter().map(to_json)).collect();
        self.session.operate(Operation::Sync { generation, assignments });
        self.assigned = Some((jobs, end));
    }

    fn handle_synced(&mut self, generation: i32, jobs: &BTreeSet<Job>) {
        job::reassign(&self.node, jobs, generation, Revocation::Orderly);
        self.node.change(|shared| {
            shared.is_member = true;
            shared.obstacle = None;
        });
        self.node.log(Level::Info, None, format_args!("has {} jobs in generation {generation}", jobs.len()));
        self.phase = if is_revoking(&self.node.read()) { Phase::Due } else { Phase::Stable };
    }

    fn handle_lost(&mut self, reason: String) {
        job::reassign(&self.node, &BTreeSet::new(), 0, Revocation::Lost);
        self.node.change(|shared| shared.is_member = false);
        self.node.note_obstacle(reason);
        self.phase = Phase::Joining;
        self.assigned = None;
    }

    async fn leave(&self) {
        _ = reporter::report(&self.node, false).await;
        self.session.operate(Operation::Leave);
        while !matches!(self.session.next().await, Event::Left(_)) {}
    }

    fn metadata(&self) -> Bytes {
        let shared = self.node.read();
        to_json(&Metadata { config_end: shared.stores.configs.end(), owned: shared.owned.keys().cloned().collect() })
    }
}

fn jobs_of(shared: &Shared) -> (BTreeSet<Job>, i64) {
    (shared.stores.configs.jobs(), shared.stores.configs.end())
}

fn is_revoking(shared: &Shared) -> bool {
    shared.owned.values().any(|owned| owned.revocation.is_some())
}

fn to_json(value: &impl Serialize) -> Bytes {
    serde_json::to_vec(value).expect("it has no map").into()
}
