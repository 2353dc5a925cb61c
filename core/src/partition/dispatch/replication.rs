//! Fetch responses from leaders, and the controller's responses to ISR changes.

use highwater_wire::AlterPartitionResponse;
use highwater_wire::fetch::FetchResponse;

use crate::ids::{BrokerId, Offset, PartitionId, Ticket};
use crate::log::LogStart;
use crate::outbox::Outbox;
use crate::partition::replica::Replica;
use crate::partition::replication::{FetchApplier, FollowUp};
use crate::partition::{Assignment, FetchNumber, Hooks, Partitions, Readiness, ReplicaFetch};
use crate::time::Now;

impl Partitions {
    /// The fetch requests to send to leaders now. Each must end in [`Self::handle_fetched`] or
    /// [`Self::handle_fetch_failed`].
    pub(crate) fn poll_fetches(&mut self, now: Now) -> Vec<ReplicaFetch> {
        let Some(image) = self.image.as_ref().filter(|_| self.readiness == Readiness::Ready) else { return Vec::new() };
        while let Some(id) = self.replicas.damage_changed.pop_first() {
            self.replication.fetchers_mut().refresh(id);
        }
        self.replication.poll_fetches(now, image, &self.replicas)
    }

    /// Handles a leader's response to a fetch request.
    pub(crate) fn handle_fetched(
        &mut self,
        now: Now,
        leader: BrokerId,
        number: FetchNumber,
        response: FetchResponse,
        out: &mut Outbox,
    ) {
        #[cfg(planted)]
        self.maybe_apply_late(now, leader, &response, out);

        for row in self.replication.fetchers_mut().handle_response(now.mono, leader, number, response) {
            // After a failed write the log's tail is unknown, so nothing may be appended to it.
            if out.halt.is_some() || self.readiness != Readiness::Ready {
                continue;
            }

            let id = row.partition;
            match self.fetch_applier().apply(now, row, out) {
                None => {}
                Some(FollowUp::Truncate(offset)) => self.begin_truncation(now, id, offset, out),
                Some(FollowUp::Restart(start)) => self.restart_log(id, start, out),
                Some(FollowUp::DeleteSegments) => self.apply_retention(now, id, out),
            }
        }
    }

    /// Handles a fetch request that will get no response.
    pub(crate) fn handle_fetch_failed(&mut self, now: Now, leader: BrokerId, number: FetchNumber) {
        self.replication.fetchers_mut().handle_failure(now.mono, leader, number);
    }

    /// Handles the expiry or the renewal of the broker's lease from the controller.
    pub(crate) fn handle_lease(&mut self, now: Now, is_expired: bool) {
        self.replication.isolation_mut().handle_lease(now.mono, is_expired);
    }

    /// Handles the controller's response to AlterPartition.
    pub(crate) fn handle_isr_response(
        &mut self,
        now: Now,
        ticket: Ticket,
        response: &AlterPartitionResponse,
        hooks: &mut dyn Hooks,
        out: &mut Outbox,
    ) {
        for sent in self.replication.isr_changes_mut().take_in_flight(now.mono, ticket) {
            if let Some(id) = self.replication.isr_changes_mut().resolve(now.mono, sent, response, &mut self.replicas) {
                // The high watermark no longer waits for a member that the controller has rejected.
                self.advance_leader(now, id, hooks, out);
            }
        }
    }

    pub(in crate::partition) fn fetch_applier(&mut self) -> FetchApplier<'_> {
        self.replication.applier(&mut self.replicas, self.durability.wal_mut(), &mut self.requests.watches)
    }

    /// Prepares to truncate a follower's log, and pauses its fetches until that is done.
    fn begin_truncation(&mut self, now: Now, id: PartitionId, offset: Offset, out: &mut Outbox) {
        self.replication.fetchers_mut().pause(id);
        if let Err(error) =
            self.durability.truncations_mut().begin_truncation(id, offset, &mut self.replicas, &mut self.jobs, out)
        {
            self.replication.fetchers_mut().back_off(now.mono, id);
            self.replicas.handle_io_error(id, "cannot prepare to truncate", error, out);
        }
    }

    /// Begins to replace a follower's log with an empty one that starts at `start`, and pauses its fetches meanwhile.
    pub(in crate::partition) fn restart_log(&mut self, id: PartitionId, start: LogStart, out: &mut Outbox) {
        self.replication.fetchers_mut().pause(id);
        let follower = self.replicas.followers.remove(&id).expect("only followers start over");
        self.requests.watches.mark_changed(&follower.replica.watchers);
        self.replace_log(id, follower.into_replica(), start, out);
    }

    /// Begins to replace the log of a replica that neither leads nor follows.
    pub(super) fn replace_log(&mut self, id: PartitionId, replica: Replica, start: LogStart, out: &mut Outbox) {
        let Replica { log, state, .. } = replica;
        let log = log.into_inner();
        let assignment = Assignment { log: log.config().clone(), keys: log.keys().cloned(), state };
        self.remove_log(id, log, out);
        self.durability.truncations_mut().restart_after_removal(id, assignment, start);
    }
}
