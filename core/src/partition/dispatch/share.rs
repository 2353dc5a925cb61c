//! The inputs of share partitions.

use highwater_wire::ErrorCode;

use crate::ids::PartitionId;
use crate::message::{PartitionResponse, ShareRequest};
use crate::outbox::Outbox;
use crate::partition::Partitions;
use crate::partition::requests::{Caller, respond};
use crate::partition::share::{Host, SharePartitions};
use crate::time::Now;

impl Partitions {
    /// Runs a step of the share partitions with what they borrow.
    pub(in crate::partition) fn with_shares(
        &mut self,
        now: Now,
        out: &mut Outbox,
        step: impl FnOnce(&mut SharePartitions, &mut Host<'_>),
    ) {
        let Self { shares, image, replicas, requests, traffic, jobs, cleaning, .. } = self;
        let image = image.as_deref().expect("the caller has checked that there is an image");
        let now = cleaning.clocks_mut().agreed(now);
        step(shares, &mut Host { now, image, replicas, watches: &mut requests.watches, traffic, jobs, out });
    }

    pub(super) fn handle_share_request(&mut self, now: Now, caller: Caller, request: ShareRequest, out: &mut Outbox) {
        // Another shard's gateway may have got the first image earlier.
        if self.image.is_some() && !self.is_stopping() {
            self.with_shares(now, out, |shares, host| shares.handle_request(host, caller, request));
        } else if let Some(response) = request.error_response(ErrorCode::NotLeaderOrFollower) {
            respond(caller, PartitionResponse::Share(response), out);
        }
    }

    /// Ends the share partitions of a partition whose leadership has ended.
    pub(super) fn end_shares(&mut self, now: Now, id: PartitionId, out: &mut Outbox) {
        if !self.shares.is_empty() {
            self.with_shares(now, out, |shares, host| shares.end_partition(host, id));
        }
    }
}
