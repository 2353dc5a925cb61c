//! A shard's side of an attempt, for the partitions that it leads.
//!
//! Invariants:
//! * Commits wait at most [`HOLD_MAX`] for an attempt, whatever happens to its coordinator.
//! * A repeated or delayed step changes nothing.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use rand_chacha::ChaCha12Rng;

use super::tail::{Start, Tail, check_backlog};
use super::upload::Uploader;
use super::{Host, Obstacle, name_of};
use crate::config::RemoteConfig;
use crate::ids::{LeaderEpoch, Offset, PartitionId, ShardId};
use crate::partition::Leader;
use crate::planted::{self, Bug};
use crate::remote::point::piece::has_master_key;
use crate::remote::point::step::{Plan, Report, Step, StepRequest, Target};
use crate::time::Instant;

/// The longest that commit decisions are held.
const HOLD_MAX: Duration = Duration::from_secs(2);

/// The time without a request after which an attempt's segments are unpinned.
const SESSION_TIMEOUT: Duration = Duration::from_secs(60);

/// The number of ended attempts whose delayed requests are recognized.
const ENDED_MAX: usize = 16;

/// A shard's state in one attempt to take a restore point, for the partitions that it leads.
pub(super) struct Participant {
    session: Option<Session>,
    ended: VecDeque<u64>,
    pub(super) uploader: Uploader,
}

/// The state of one attempt.
struct Session {
    token: u64,
    expires_at: Instant,
    targets: Vec<Target>,
    /// Where the transaction coordinators' logs ended when the attempt began.
    coordinator_ends: BTreeMap<PartitionId, Offset>,
    hold: Hold,
    /// The count of commits at the moment at which none lacked markers.
    commits_begun: Option<u64>,
    /// The logs that are not cut yet.
    starts: BTreeMap<PartitionId, Start>,
    tails: Vec<Tail>,
    is_changed: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Hold {
    NotBegun,
    Until(Instant),
    Ended,
}

impl Participant {
    pub(super) fn new(random: ChaCha12Rng, config: &RemoteConfig) -> Self {
        Self { session: None, ended: VecDeque::new(), uploader: Uploader::new(random, config) }
    }

    pub(super) fn holds_commits(&self) -> bool {
        self.session.as_ref().is_some_and(|session| matches!(session.hold, Hold::Until(_)))
            && !planted::is(Bug::RestoreCommitsNotHeld)
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        let session = self.session.as_ref().map(|session| match session.hold {
            Hold::Until(deadline) => deadline,
            Hold::NotBegun | Hold::Ended => session.expires_at,
        });
        session.into_iter().chain(self.uploader.store.poll_timeout()).min()
    }

    pub(super) fn handle_timeout(&mut self, host: &mut Host<'_>) {
        let now = host.now.mono;
        self.uploader.store.send_due(now, &mut host.out.store);
        let Some(session) = &mut self.session else { return };
        if matches!(session.hold, Hold::Until(deadline) if deadline <= now) {
            session.hold = Hold::Ended;
        }
        if session.expires_at <= now {
            self.end_session();
        }
    }

    pub(super) fn handle_step(&mut self, host: &mut Host<'_>, request: &StepRequest) -> Result<Report, Obstacle> {
        let is_current = |session: &Session| session.token == request.token;
        if let Some(Step::Prepare(plan)) = &request.step
            && !self.session.as_ref().is_some_and(is_current)
            && !self.ended.contains(&request.token)
        {
            self.end_session();
            self.session = Some(Session::new(host, request.token, plan));
        }
        let session = self.session.as_mut().filter(|session| is_current(session));
        let session = session.ok_or_else(|| Obstacle::Failed("the attempt was interrupted".into()))?;
        session.expires_at = host.now.mono + SESSION_TIMEOUT;

        let mut report = Report::default();
        match &request.step {
            Some(Step::Prepare(plan)) => session.prepare(host, plan)?,
            Some(Step::Hold(())) => session.hold(host)?,
            Some(Step::Cut(phase)) => report.is_changed = session.cut(host, *phase)?,
            Some(Step::Release(())) => session.release(host)?,
            Some(Step::Upload(number)) => {
                report.logs = self.uploader.poll(host, *number, std::mem::take(&mut session.tails))?;
            }
            None => self.end_session(),
        }
        Ok(report)
    }

    fn end_session(&mut self) {
        let Some(session) = self.session.take() else { return };
        self.ended.push_front(session.token);
        self.ended.truncate(ENDED_MAX);
        self.uploader.cancel();
    }
}

impl Session {
    fn new(host: &Host<'_>, token: u64, plan: &Plan) -> Self {
        let is_own = |target: &&Target| ShardId::owner_of(target.partition(), host.config.shards) == host.config.shard;
        Self {
            token,
            expires_at: host.now.mono,
            targets: plan.targets.iter().filter(is_own).cloned().collect(),
            coordinator_ends: BTreeMap::new(),
            hold: Hold::NotBegun,
            commits_begun: None,
            starts: BTreeMap::new(),
            tails: Vec::new(),
            is_changed: false,
        }
    }

    fn prepare(&mut self, host: &Host<'_>, plan: &Plan) -> Result<(), Obstacle> {
        // The one without a key would upload passwords in clear text.
        if plan.has_master_key == Some(!has_master_key(host.image)) {
            return Err(Obstacle::Failed("either it or the lowest broker lacks encryption.master.keys".into()));
        }
        if host.image.offset().0 < plan.metadata_offset {
            return Err(Obstacle::Waiting("its metadata is behind".into()));
        }
        if !host.tiering.is_claim_verified() && !self.targets.is_empty() {
            return Err(Obstacle::Waiting("it has not found the cluster's claim in the bucket".into()));
        }

        for target in &self.targets {
            let id = target.partition();
            let leader = leader_of(host, target)?;
            if target.phase.is_none() {
                self.coordinator_ends.entry(id).or_insert(leader.replica.log.end_offset());
            } else if leader.is_caught_up() {
                check_backlog(host, id, &leader.replica).map_err(Obstacle::Failed)?;
            } else {
                let name = name_of(host.image, id);
                return Err(Obstacle::Waiting(format!("the new leader of {name} waits for its followers")));
            }
        }

        // A commit that is stuck would make all others wait for the whole hold.
        self.coordinator_ends.iter().try_for_each(|(id, end)| check_markers(host, *id, *end))
    }

    fn hold(&mut self, host: &Host<'_>) -> Result<(), Obstacle> {
        if self.hold == Hold::NotBegun {
            self.hold = Hold::Until(host.now.mono + HOLD_MAX);
        }
        if self.commits_begun.is_some() {
            return Ok(());
        }
        if !planted::is(Bug::RestoreCommitsNotHeld) {
            self.coordinator_ends.keys().try_for_each(|id| check_markers(host, *id, Offset(i64::MAX)))?;
        }

        for target in self.targets.iter().filter(|target| target.phase.is_some()) {
            let id = target.partition();
            self.starts.insert(id, Start::of(host, id, &leader_of(host, target)?.replica.log));
        }
        self.commits_begun = Some(host.coordinators.commits_begun());
        Ok(())
    }

    /// Returns whether any log that is cut so far differs from the previous point.
    fn cut(&mut self, host: &Host<'_>, phase: u32) -> Result<bool, Obstacle> {
        for target in self.targets.iter().filter(|target| target.phase == Some(phase)) {
            let Some(start) = self.starts.get(&target.partition()) else { continue };
            let tail = Tail::cut(host, target, &leader_of(host, target)?.replica, start).map_err(Obstacle::Failed)?;
            self.is_changed |= target.previous.as_ref() != Some(&tail.copy);
            self.tails.push(tail);
            self.starts.remove(&target.partition());
        }
        Ok(self.is_changed)
    }

    fn release(&mut self, host: &Host<'_>) -> Result<(), Obstacle> {
        self.hold = Hold::Ended;
        if self.commits_begun != Some(host.coordinators.commits_begun()) && !planted::is(Bug::RestoreCommitsNotHeld) {
            return Err(Obstacle::Failed("the cut took so long that transactions have committed during it".into()));
        }
        Ok(())
    }
}

fn leader_of<'a>(host: &'a Host<'_>, target: &Target) -> Result<&'a Leader, Obstacle> {
    let id = target.partition();
    let leader = host.replicas.leader(id).filter(|leader| !leader.replica.is_offline());
    leader
        .filter(|leader| leader.state().leader_epoch == LeaderEpoch(target.leader_epoch))
        .ok_or_else(|| Obstacle::Failed(format!("{} is offline, or has a new leader", name_of(host.image, id))))
}

/// Checks that the commits which a coordinator has decided below `end` have all their markers.
fn check_markers(host: &Host<'_>, id: PartitionId, end: Offset) -> Result<(), Obstacle> {
    if !host.coordinators.is_txn_loaded(id) {
        return Err(Obstacle::Waiting(format!("the coordinator of {} is loading", name_of(host.image, id))));
    }
    match host.coordinators.oldest_unfinished_commit(id).filter(|(decision, _)| *decision < end) {
        Some((_, producer)) => Err(Obstacle::Waiting(format!(
            "the transaction of producer {producer} lacks commit markers; see `highwater transaction list`"
        ))),
        None => Ok(()),
    }
}
