//! The inter-broker requests of the partitions, and their responses.

use highwater_wire::AnyResponse;

use crate::outbox::Outbox;
use crate::partition::{BrokerRpc, Partitions, RpcPurpose};
use crate::time::Now;

impl Partitions {
    /// The inter-broker requests to send now. Each must end in an
    /// [`RpcResponse`](crate::partition::PartitionsInput::RpcResponse).
    pub fn poll_rpcs(&mut self, now: Now, out: &mut Outbox) -> Vec<BrokerRpc> {
        let mut rpcs = self.shares.take_rpcs();
        self.restore_points.poll_rpcs(&mut rpcs);
        if !self.is_stopping() {
            self.deliver_markers(now, &mut rpcs, out);
            self.request_verifications(now, &mut rpcs, out);
        }

        // A transaction that is complete appends to its coordinator's log, which may have consumers.
        self.respond_to_changed_watches(now, out);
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
        match (purpose, response) {
            (RpcPurpose::Verification(verification), Some(AnyResponse::AddPartitionsToTxn(response))) => {
                self.handle_verified(now, &verification, Some(&response), out);
            }
            (RpcPurpose::Verification(verification), _) => self.handle_verified(now, &verification, None, out),
            (RpcPurpose::Markers(id), Some(AnyResponse::WriteTxnMarkers(response))) => {
                self.coordinators.handle_delivered(now, id, Some(response), &self.replicas);
            }
            (RpcPurpose::Markers(id), _) => self.coordinators.handle_delivered(now, id, None, &self.replicas),
            (RpcPurpose::ShareState(group, ids), response) => {
                self.with_shares(now, out, |shares, host| shares.handle_state_response(host, &group, &ids, response));
            }
            (RpcPurpose::DeadLetters(id), response) => {
                self.shares.handle_letters_response(now.mono, id, response.as_ref())
            }
            (RpcPurpose::RestorePoint(id), response) => {
                self.with_restore_points(now, out, |points, host| points.handle_response(host, id, response));
            }
            (RpcPurpose::Backlog(_) | RpcPurpose::LeaderSurvey(_) | RpcPurpose::ProducerIds, _) => {
                unreachable!("no partition has sent it")
            }
        }
    }
}
