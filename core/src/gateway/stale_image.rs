//! Sends clients to other brokers while this one cannot apply the metadata that has replaced it.
//!
//! A broker applies a metadata change only after it has synced it. So a broker whose fsyncs hang never learns which
//! brokers have taken over its partitions: it would keep their requests parked, and name itself as their leader.
//! Closing the connection makes a client refresh its metadata elsewhere without waiting for its request timeout.
//!
//! Still served: other nodes, reads, and writes to partitions that have no other in-sync replica. Those wait for the
//! disk, because a retry could only duplicate them.

use std::collections::{BTreeMap, BTreeSet};

use highwater_wire::AnyRequest;

use super::work::Work;
use super::{Gateway, Sender, produce};
use crate::event::Event;
use crate::ids::{ConnectionId, PartitionId};
use crate::outbox::{CloseReason, Outbox};
use crate::time::Now;

impl Gateway {
    /// Handles the beginning or the end of the time in which the image is known to be stale.
    pub fn handle_stale_image(&mut self, now: Now, is_stale: bool, out: &mut Outbox) {
        self.is_image_stale = is_stale;
        if !is_stale {
            return;
        }

        // A connection stays open only if all its calls are writes that no other broker could take.
        let mut stays = BTreeMap::new();
        for call in self.calls.values() {
            let Sender::Connection(id, _) = call.sender else { continue };
            let has_no_alternative =
                matches!(&call.work, Work::Produce(call) if self.are_unreplicated(call.partitions(&self.image)));
            *stays.entry(id).or_insert(true) &= has_no_alternative;
        }

        let clients = self.connections.values().filter(|connection| !self.config.is_internal(connection.listener));
        let ids: BTreeSet<_> =
            clients.map(|connection| connection.id).filter(|id| stays.get(id) != Some(&true)).collect();
        let closed = |id: &ConnectionId| Event::ConnectionClosed { connection: *id, reason: CloseReason::DiskHung };
        out.events.extend(ids.iter().map(closed));
        self.disconnect(now, &ids, &CloseReason::DiskHung, out);
    }

    /// Whether a request that arrived on `listener` must be sent to another broker.
    pub(super) fn must_redirect(&self, listener: usize, version: i16, request: &AnyRequest) -> bool {
        if !self.is_image_stale || self.config.is_internal(listener) {
            return false;
        }
        match request {
            AnyRequest::Produce(request) => !self.are_unreplicated(produce::partitions(request, version, &self.image)),
            AnyRequest::ApiVersions(_)
            | AnyRequest::SaslHandshake(_)
            | AnyRequest::SaslAuthenticate(_)
            | AnyRequest::Fetch(_)
            | AnyRequest::ListOffsets(_)
            | AnyRequest::OffsetForLeaderEpoch(_)
            | AnyRequest::DescribeLogDirs(_) => false,
            _ => true,
        }
    }

    fn are_unreplicated(&self, mut partitions: impl Iterator<Item = PartitionId>) -> bool {
        partitions.all(|id| self.image.partition(id).is_none_or(|partition| partition.isr.len() <= 1))
    }
}
