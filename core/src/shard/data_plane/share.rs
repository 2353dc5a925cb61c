//! The inputs of share partitions.

use highwater_wire::ErrorCode;

use super::{DataPlane, Subsystems};
use crate::message::{PartitionResponse, ShareRequest};
use crate::outbox::Outbox;
use crate::partition::{Caller, LocalReplicas, respond};
use crate::share::{Host, SharePartitions};
use crate::time::Now;

impl DataPlane {
    pub(super) fn handle_share_request(&mut self, now: Now, caller: Caller, request: ShareRequest, out: &mut Outbox) {
        let Self { partitions, subsystems } = self;

        // Another shard's gateway may have got the first image earlier.
        if subsystems.image.is_some() && !partitions.is_stopping() {
            subsystems.with_shares(now, partitions, out, |shares, host| shares.handle_request(host, caller, request));
        } else if let Some(response) = request.error_response(ErrorCode::NotLeaderOrFollower) {
            respond(caller, PartitionResponse::Share(response), out);
        }
    }
}

impl Subsystems {
    /// Runs a step of the share partitions with what they borrow.
    pub(super) fn with_shares(
        &mut self,
        now: Now,
        replicas: &mut dyn LocalReplicas,
        out: &mut Outbox,
        step: impl FnOnce(&mut SharePartitions, &mut Host<'_>),
    ) {
        let image = self.image.as_deref().expect("the caller has checked that there is an image");
        let now = replicas.agreed_time(now);
        step(&mut self.shares, &mut Host { now, image, replicas, out });
    }
}
