//! The inter-broker requests of transactions, share groups and restore points. The shard sends them, possibly to this
//! broker itself, and returns each response with the purpose of its request.

use std::collections::BTreeSet;

use highwater_wire::AnyRequest;

use crate::group::GroupId;
use crate::ids::{BrokerId, LeaderEpoch, Offset, PartitionId, Producer, Ticket};
use crate::txn::InTransaction;

/// An inter-broker request.
#[derive(Debug)]
pub struct BrokerRpc {
    /// The destination.
    pub to: BrokerId,
    /// The request.
    pub request: AnyRequest,
    /// Returned together with the response.
    pub purpose: RpcPurpose,
}

/// The purpose of a [`BrokerRpc`].
#[derive(Debug)]
pub enum RpcPurpose {
    /// A leader verifies with the coordinator that writes belong to a transaction.
    Verification(Verification),
    /// A coordinator sends transaction markers to a leader.
    Markers(DeliveryId),
    /// A leader loads or stores these share partitions at their group's coordinator.
    ShareState(GroupId, Vec<QueueId>),
    /// A leader writes the dead letters of a share partition, or has this broker create their topic.
    DeadLetters(QueueId),
    /// A leader asks coordinators how far their share groups have got, for its retention.
    ShareProgress,
    /// A leader is asked to choose a share group's start offsets. With a ticket, a call of the gateway waits for that.
    ShareStart(Option<Ticket>),
    /// The gateway asks a leader for the backlog of share groups.
    Backlog(Ticket),
    /// The coordinator of restore points asks a leader for a step.
    RestorePoint(StepId),
    /// A broker without a lease asks this one what it leads.
    LeaderSurvey(BrokerId),
    /// The gateway asks itself for a producer id, so that it gets a block of them.
    ProducerIds,
}

/// One verification request to a coordinator.
#[derive(Debug)]
pub struct Verification {
    pub(crate) transaction: InTransaction,
    pub(crate) producer: Producer,
    pub(crate) partitions: BTreeSet<PartitionId>,
}

/// Identifies a delivery of markers: the coordinator's partition with the offset of the decision, and its epoch.
#[derive(Clone, Copy, Debug)]
pub struct DeliveryId(pub(crate) (PartitionId, Offset), pub(crate) LeaderEpoch);

/// Identifies the queue of a share partition from its load to its end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct QueueId(pub(crate) PartitionId, pub(crate) u64);

/// Identifies a request for a step of a restore point. A broker has one at a time.
#[derive(Clone, Copy, Debug)]
pub struct StepId {
    pub(crate) token: u64,
    pub(crate) broker: BrokerId,
}
