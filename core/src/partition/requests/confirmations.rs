//! Lookups of a partition's end that a deposed leader must not serve. They wait for a leadership check.
//!
//! A reader that reaches the returned offset has seen every write that was acknowledged before it asked.

use std::collections::{BTreeMap, VecDeque};

use highwater_wire::ErrorCode;

use super::{Caller, respond};
use crate::ids::{LeaderEpoch, PartitionId};
use crate::limits::{CONFIRMATION_WAIT_MAX, CONFIRMATIONS_MAX};
use crate::message::{ListOffsetsTarget, ListedOffset, PartitionResponse};
use crate::outbox::Outbox;
use crate::partition::leader::{Leader, LeadershipCheck};
use crate::partition::replicas::Replicas;
use crate::time::Instant;

/// The waiting lookups of a shard, by partition and oldest first.
#[derive(Default)]
pub(in crate::partition) struct Confirmations(BTreeMap<PartitionId, VecDeque<Waiting>>);

struct Waiting {
    caller: Caller,
    target: ListOffsetsTarget,
    /// Checks are numbered per leader epoch.
    check: (LeaderEpoch, LeadershipCheck),
    deadline: Instant,
}

impl Confirmations {
    /// Starts a leadership check for a lookup. The caller then wakes the followers, and calls [`Self::release`].
    pub(in crate::partition) fn begin(
        &mut self,
        now: Instant,
        caller: Caller,
        target: ListOffsetsTarget,
        replicas: &mut Replicas,
        out: &mut Outbox,
    ) {
        let id = target.partition;
        let Some(leader) = replicas.leaders.get_mut(&id) else {
            return finish(caller, Err(replicas.error_for_absent(id)), out);
        };
        let queue = self.0.entry(id).or_default();
        if queue.len() >= CONFIRMATIONS_MAX {
            return finish(caller, Err(ErrorCode::OffsetNotAvailable), out);
        }
        let check = (leader.state().leader_epoch, leader.leadership_checks.begin());
        queue.push_back(Waiting { caller, target, check, deadline: now + CONFIRMATION_WAIT_MAX });
    }

    /// Responds to the lookups of a partition whose checks are complete.
    pub(in crate::partition) fn release(&mut self, id: PartitionId, replicas: &Replicas, out: &mut Outbox) {
        let Some(queue) = self.0.get_mut(&id) else { return };
        while let Some(outcome) = queue.front().and_then(|waiting| waiting.outcome(replicas.leaders.get(&id))) {
            finish(queue.pop_front().expect("it has an outcome").caller, outcome, out);
        }
        if queue.is_empty() {
            self.0.remove(&id);
        }
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.0.values().filter_map(|queue| Some(queue.front()?.deadline)).min()
    }

    /// Fails the lookups that have timed out.
    pub(in crate::partition) fn handle_timeout(&mut self, now: Instant, out: &mut Outbox) {
        self.0.retain(|_, queue| {
            while let Some(waiting) = queue.pop_front_if(|waiting| waiting.deadline <= now) {
                finish(waiting.caller, Err(ErrorCode::RequestTimedOut), out);
            }
            !queue.is_empty()
        });
    }
}

impl Waiting {
    fn outcome(&self, leader: Option<&Leader>) -> Option<Result<ListedOffset, ErrorCode>> {
        let (epoch, check) = self.check;
        let Some(leader) = leader.filter(|leader| leader.state().leader_epoch == epoch) else {
            return Some(Err(ErrorCode::NotLeaderOrFollower));
        };
        leader.is_confirmed(check).then(|| leader.latest_offset(&self.target))
    }
}

fn finish(caller: Caller, outcome: Result<ListedOffset, ErrorCode>, out: &mut Outbox) {
    respond(caller, PartitionResponse::OffsetsListed(vec![outcome]), out);
}
