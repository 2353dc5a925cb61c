//! Sends the clients of [unconfirmed](crate::unconfirmed) leaders to other brokers.
//!
//! Clients refresh their metadata over a connection that they have, so naming no leader is not enough: the connection is
//! closed after that response. A new connection stays open for a while, because no broker may know better if the whole
//! cluster lacks a controller, and its client may use other partitions here.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use highwater_wire::records::crc32c;
use highwater_wire::{AnyResponse, ErrorCode};

use super::Gateway;
use super::call::{Context, Outcome};
use crate::ids::{BrokerId, ConnectionId, PartitionId, ShardId};
use crate::metadata::Partition;
use crate::time::Instant;

/// The age from which a connection is closed.
const REDIRECT_AFTER: Duration = Duration::from_secs(3);

impl Gateway {
    /// Handles the expiry or the return of this broker's lease.
    pub fn handle_lease(&mut self, is_expired: bool) {
        self.is_lease_expired = is_expired;
    }

    /// Handles a shard's report of its unconfirmed leaders.
    pub fn handle_unconfirmed(&mut self, shard: ShardId, partitions: Arc<BTreeSet<PartitionId>>) {
        self.unconfirmed.replace(shard, partitions);
    }

    /// Handles the result of a survey of the other brokers.
    pub fn handle_unconfirmed_elsewhere(&mut self, partitions: Arc<BTreeSet<PartitionId>>) {
        self.unconfirmed_elsewhere = partitions;
    }

    /// Whether a connection is to be closed after this outcome.
    pub(super) fn should_ask_elsewhere(&self, now: Instant, id: ConnectionId, outcome: &Outcome) -> bool {
        if !self.is_lease_expired {
            return false;
        }
        let connection = &self.connections[&id];
        !self.config.is_internal(connection.listener)
            && connection.accepted_at.is_some_and(|at| now.since(at) >= REDIRECT_AFTER)
            && outcome.response().is_some_and(lacks_leader)
    }
}

impl Context<'_> {
    /// The leader to send a client to.
    pub(super) fn leader_of(&self, id: PartitionId) -> Option<BrokerId> {
        self.leader_in(id, self.image.partition(id)?)
    }

    /// As [`Self::leader_of`], for a partition whose state is already looked up.
    pub(super) fn leader_in(&self, id: PartitionId, partition: &Partition) -> Option<BrokerId> {
        let is_unconfirmed = match partition.leader? == self.config.node_id {
            true => self.unconfirmed.contains(id),
            false => self.unconfirmed_elsewhere.contains(&id),
        };
        partition.leader.filter(|_| !is_unconfirmed)
    }

    /// The broker that FindCoordinator names.
    ///
    /// kafka-go's groups use version 0, and always ask the first bootstrap server that accepts a connection. So instead
    /// of an unconfirmed leader, that version gets one of its possible successors. A wrong guess makes the client retry.
    pub(super) fn coordinator_of(&self, id: PartitionId) -> Option<BrokerId> {
        self.leader_of(id).or_else(|| {
            let partition = self.image.partition(id).filter(|_| self.version == 0)?;
            let unconfirmed = partition.leader?;
            let mut successors = partition.replicas.iter().copied().filter(|replica| *replica != unconfirmed);
            let guess = crc32c(&[&self.now.mono.0.to_le_bytes()]) as usize;
            successors.nth(guess.checked_rem(partition.replicas.len() - 1)?)
        })
    }
}

fn lacks_leader(response: &AnyResponse) -> bool {
    match response {
        AnyResponse::Metadata(response) => {
            response.topics.iter().flat_map(|topic| &topic.partitions).any(|partition| partition.leader_id < 0)
        }
        AnyResponse::FindCoordinator(response) => {
            let codes = response.coordinators.iter().map(|coordinator| coordinator.error_code);
            codes.chain([response.error_code]).any(|code| code == ErrorCode::CoordinatorNotAvailable.code())
        }
        _ => false,
    }
}
