//! The inter-broker requests of the data plane, and their responses.

use highwater_wire::AnyResponse;

use super::DataPlane;
use crate::ids::{Offset, PartitionId};
use crate::outbox::Outbox;
use crate::partition::LocalReplicas;
use crate::remote::cache::Miss;
use crate::rpc::{BrokerRpc, RpcPurpose};
use crate::time::Now;

impl DataPlane {
    /// The inter-broker requests to send now. Each must end in an
    /// [`RpcResponse`](super::DataInput::RpcResponse).
    pub(crate) fn poll_rpcs(&mut self, now: Now, out: &mut Outbox) -> Vec<BrokerRpc> {
        let mut rpcs = self.subsystems.shares.take_rpcs();
        self.subsystems.share_progress.poll_rpcs(&mut rpcs);
        self.subsystems.share_starts.poll_rpcs(&mut rpcs);
        self.subsystems.restore_points.poll_rpcs(&mut rpcs);
        if !self.partitions.is_stopping() {
            self.deliver_markers(now, &mut rpcs, out);
            self.partitions.request_verifications(now, &mut rpcs, &mut self.subsystems, out);
        }

        // A transaction that is complete appends to its coordinator's log, which may have consumers.
        self.partitions.respond_to_changed_watches(now, out);
        rpcs
    }

    /// Handles the response to an inter-broker request. `None` if the request has failed.
    pub(super) fn handle_rpc_response(
        &mut self,
        now: Now,
        purpose: RpcPurpose,
        response: Option<AnyResponse>,
        out: &mut Outbox,
    ) {
        let Self { partitions, subsystems } = self;
        match (purpose, response) {
            (RpcPurpose::Verification(verification), Some(AnyResponse::AddPartitionsToTxn(response))) => {
                partitions.handle_verified(now, &verification, Some(&response), subsystems, out);
            }
            (RpcPurpose::Verification(verification), _) => {
                partitions.handle_verified(now, &verification, None, subsystems, out)
            }
            (RpcPurpose::Markers(id), Some(AnyResponse::WriteTxnMarkers(response))) => {
                subsystems.coordinators.handle_delivered(now, id, Some(response), partitions);
            }
            (RpcPurpose::Markers(id), _) => subsystems.coordinators.handle_delivered(now, id, None, partitions),
            (RpcPurpose::ShareState(group, ids), response) => {
                subsystems.with_shares(now, partitions, out, |shares, host| {
                    shares.handle_state_response(host, &group, &ids, response)
                });
            }
            (RpcPurpose::DeadLetters(id), response) => {
                subsystems.shares.handle_letters_response(now.mono, id, response.as_ref())
            }
            (RpcPurpose::ShareProgress, response) => {
                for (id, end) in subsystems.share_progress.handle_response(response) {
                    self.expire_processed(now, id, end, out);
                }
            }
            (RpcPurpose::ShareStart(_), _) => subsystems.share_starts.handle_response(now.mono),
            (RpcPurpose::RestorePoint(id), response) => {
                self.with_restore_points(now, out, |points, host| points.handle_response(host, id, response));
            }
            (RpcPurpose::Backlog(_) | RpcPurpose::LeaderSurvey(_) | RpcPurpose::ProducerIds, _) => {
                unreachable!("the data plane has not sent it")
            }
        }
    }

    /// Deletes a leader's expired records below an offset, which no share group needs at present.
    fn expire_processed(&mut self, now: Now, id: PartitionId, end: Offset, out: &mut Outbox) {
        let Self { partitions, subsystems } = self;
        if partitions.leader(id).is_none_or(|leader| leader.state().tier.is_none()) {
            return partitions.expire_processed(now, id, end, out);
        }

        let outcome =
            subsystems.with_tiering(now, partitions, out, |tiering, host| tiering.expire_processed(host, id, end));
        if outcome == Some(Err(Miss::Pending)) {
            subsystems.share_progress.repeat_soon(now.mono);
        }
    }
}
