//! Reads that must not come from a coordinator that has a successor. They wait for a roll call of its partition's followers.

use highwater_wire::ErrorCode;

use super::{Coordinator, Hosting, Partitions, answer};
use crate::ids::PartitionId;
use crate::limits::COORDINATOR_REQUESTS_MAX;
use crate::outbox::Outbox;
use crate::partition::leader::RollCall;
use crate::replicated::Origin;
use crate::time::{Instant, Now};

/// A read that waits.
pub(super) struct Unconfirmed<M: Coordinator> {
    call: RollCall,
    pub(super) deadline: Instant,
    asked: (Origin, M::Request),
    must_wait: bool,
}

impl Partitions {
    /// As [`Self::ask_coordinator`], once it is known that no other broker coordinates.
    pub(super) fn ask_confirmed<M: Coordinator>(
        &mut self,
        now: Now,
        id: PartitionId,
        asked: (Origin, M::Request),
        must_wait: bool,
        out: &mut Outbox,
    ) {
        let is_stopping = self.is_stopping();
        let all = M::hosted_mut(&mut self.coordinators);
        let Some(hosting) = all.by_partition.get_mut(&id).filter(|hosting| hosting.is_live() && !is_stopping) else {
            return self.ask_coordinator::<M>(now, id, asked, must_wait, out);
        };
        if hosting.unconfirmed.len() >= COORDINATOR_REQUESTS_MAX {
            return answer::<M>(asked.0, M::error_response(&asked.1, ErrorCode::CoordinatorNotAvailable), out);
        }
        let leader = self.replicas.leaders.get_mut(&id).expect("only partitions that are led have a coordinator");
        let (call, deadline) = (leader.roll_calls.begin(), now.mono + M::patience(&all.config));
        hosting.unconfirmed.push_back(Unconfirmed { call, deadline, asked, must_wait });
        self.watches.mark_appended(&leader.replica.watchers);
        self.release_confirmed::<M>(now, id, out);
        self.answer_changed_watches(now, out);
    }

    /// Passes on the reads whose roll call is complete.
    pub(super) fn release_confirmed<M: Coordinator>(&mut self, now: Now, id: PartitionId, out: &mut Outbox) {
        while let Some(hosting) = M::hosted_mut(&mut self.coordinators).by_partition.get_mut(&id)
            && let Some(read) =
                hosting.unconfirmed.pop_front_if(|read| self.replicas.leaders[&id].is_confirmed(read.call))
        {
            self.ask_coordinator::<M>(now, id, read.asked, read.must_wait, out);
        }
    }
}

impl<M: Coordinator> Hosting<M> {
    /// Has the clients of the reads whose time is over look for the coordinator again.
    pub(super) fn refuse_unconfirmed(&mut self, is_over: impl Fn(Instant) -> bool, out: &mut Outbox) {
        while let Some(Unconfirmed { asked: (origin, request), .. }) =
            self.unconfirmed.pop_front_if(|read| is_over(read.deadline))
        {
            answer::<M>(origin, M::error_response(&request, ErrorCode::NotCoordinator), out);
        }
    }
}
