//! Reads that a deposed coordinator must not serve. They wait for a leadership check with the partition's followers.

use highwater_wire::ErrorCode;

use super::{Coordinator, HostedCoordinators, Hosting, respond};
use crate::ids::PartitionId;
use crate::limits::COORDINATOR_REQUESTS_MAX;
use crate::outbox::Outbox;
use crate::partition::{LeadershipCheck, LocalReplicas};
use crate::replicated::Origin;
use crate::time::{Instant, Now};

/// A read that waits for a leadership check.
pub(super) struct Unconfirmed<M: Coordinator> {
    check: LeadershipCheck,
    pub(super) deadline: Instant,
    incoming: (Origin, M::Request),
    must_wait: bool,
}

impl HostedCoordinators {
    /// Like [`Self::handle_call`], but only after a check that no other broker coordinates.
    pub(super) fn handle_confirmed_call<M: Coordinator>(
        &mut self,
        now: Now,
        id: PartitionId,
        incoming: (Origin, M::Request),
        must_wait: bool,
        replicas: &mut dyn LocalReplicas,
        out: &mut Outbox,
    ) {
        let is_stopping = self.is_stopping;
        let all = M::hosted_mut(self);
        let Some(hosting) = all.by_partition.get_mut(&id).filter(|hosting| hosting.is_live() && !is_stopping) else {
            self.handle_call::<M>(now, id, incoming, must_wait, replicas, out);
            return;
        };
        if hosting.unconfirmed.len() >= COORDINATOR_REQUESTS_MAX {
            respond::<M>(incoming.0, M::error_response(&incoming.1, ErrorCode::CoordinatorNotAvailable), out);
            return;
        }

        let check = replicas.begin_leadership_check(id);
        let deadline = now.mono + M::timeout(&all.config);
        hosting.unconfirmed.push_back(Unconfirmed { check, deadline, incoming, must_wait });

        // A partition without followers confirms the check at once.
        self.release_confirmed::<M>(now, id, replicas, out);
    }

    /// Serves the reads whose leadership check is complete.
    pub(super) fn release_confirmed<M: Coordinator>(
        &mut self,
        now: Now,
        id: PartitionId,
        replicas: &mut dyn LocalReplicas,
        out: &mut Outbox,
    ) {
        while let Some(hosting) = M::hosted_mut(self).by_partition.get_mut(&id)
            && let Some(read) =
                hosting.unconfirmed.pop_front_if(|read| replicas.expect_leader(id).is_confirmed(read.check))
        {
            self.handle_call::<M>(now, id, read.incoming, read.must_wait, replicas, out);
        }
    }
}

impl<M: Coordinator> Hosting<M> {
    /// Fails the reads that have timed out with NOT_COORDINATOR, so that their clients look up the coordinator again.
    pub(super) fn reject_unconfirmed(&mut self, is_over: impl Fn(Instant) -> bool, out: &mut Outbox) {
        while let Some(Unconfirmed { incoming: (origin, request), .. }) =
            self.unconfirmed.pop_front_if(|read| is_over(read.deadline))
        {
            respond::<M>(origin, M::error_response(&request, ErrorCode::NotCoordinator), out);
        }
    }
}
