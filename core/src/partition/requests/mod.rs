//! Requests to a shard's partitions, and the queues in which they wait for their responses.

mod append;
mod confirmations;
mod deletions;
mod fetch;
mod idle;
mod offsets;
mod produce;
mod verification;
mod watches;

pub(super) use append::{Appender, Batch, append_marker, finish_append};
use confirmations::Confirmations;
use deletions::Deletions;
pub(super) use deletions::delete_records;
pub(super) use fetch::{Reader, must_start_over};
use offsets::Searches;
pub(super) use offsets::epoch_end;
pub(super) use produce::{ProduceId, Produces};
pub(super) use verification::{TxnBatch, TxnWrite, Verifications, WriterKey, error_codes};
pub(super) use watches::{Watch, WatchId, Watches};

use super::earliest;
use crate::ids::{ShardId, Ticket};
use crate::message::{PartitionResponse, ShardMessage};
use crate::outbox::Outbox;
use crate::time::{Instant, Reason};

/// Where a response goes: the shard of the requesting gateway, and that gateway's ticket.
pub(crate) type Caller = (ShardId, Ticket);

/// The state of each kind of request. The kinds are independent of each other, and are borrowed separately.
#[derive(Default)]
pub(super) struct Requests {
    pub(super) appender: Appender,
    pub(super) produces: Produces,
    pub(super) verifications: Verifications,
    pub(super) watches: Watches,
    pub(super) cold_reads: fetch::ColdReads,
    pub(super) searches: Searches,
    pub(super) confirmations: Confirmations,
    pub(super) deletions: Deletions,
}

impl Requests {
    pub(super) fn poll_timeout(&self) -> Option<(Instant, Reason)> {
        let produce = self.produces.poll_timeout().map(|due| (due, "produce deadline"));
        let confirmation = self.confirmations.poll_timeout().map(|due| (due, "leadership check deadline"));
        earliest(&[produce, confirmation, self.deletions.poll_timeout(), self.watches.poll_timeout()])
    }
}

/// Sends a response to the gateway that has asked.
pub(crate) fn respond((shard, ticket): Caller, response: PartitionResponse, out: &mut Outbox) {
    out.shards.push((shard, ShardMessage::PartitionResponse { ticket, response }));
}
