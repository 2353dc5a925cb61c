//! The requests and timeouts of the coordinators, and the markers that they send.

use super::DataPlane;
use crate::group::GroupClientRequest;
use crate::ids::PartitionId;
use crate::outbox::Outbox;
use crate::partition::LocalReplicas;
use crate::replicated::Origin;
use crate::rpc::BrokerRpc;
use crate::time::Now;

impl DataPlane {
    /// Handles a client's request to the group coordinator of a partition.
    pub(super) fn handle_group_request(
        &mut self,
        now: Now,
        origin: Origin,
        id: PartitionId,
        ask: GroupClientRequest,
        out: &mut Outbox,
    ) {
        let Self { partitions, subsystems } = self;
        let must_wait = ask.is_behind;
        let request = subsystems.coordinators.group_request(origin, ask);

        // Offsets that are committed in a transaction need the same verification as its batches.
        if let Some((producer, transaction)) = request.transaction() {
            let transaction = transaction.clone();
            return partitions.verify_offsets(now, (id, producer), transaction, (origin, request), subsystems, out);
        }

        subsystems.coordinators.handle_group_request(now, id, (origin, request), must_wait, partitions, out);
    }

    /// Handles the coordinators' timeouts.
    pub(super) fn run_coordinators(&mut self, now: Now, out: &mut Outbox) {
        if self.partitions.is_stopping() || out.halt.is_some() {
            return;
        }
        let coordinators = &mut self.subsystems.coordinators;
        coordinators.handle_timeout(now, &mut self.partitions, out);
        while let Some(call) = coordinators.take_overdue_call(now.mono) {
            coordinators.resume_call(now, call, &mut self.partitions, out);
        }
    }

    pub(super) fn deliver_markers(&mut self, now: Now, rpcs: &mut Vec<BrokerRpc>, out: &mut Outbox) {
        let coordinators = &mut self.subsystems.coordinators;
        while out.halt.is_none()
            && let Some(delivery) = coordinators.take_due_delivery(now.mono)
        {
            for call in coordinators.deliver(now, delivery, rpcs, &mut self.partitions, out) {
                coordinators.resume_call(now, call, &mut self.partitions, out);
            }
        }
    }
}
