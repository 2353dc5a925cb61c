//! The inter-broker requests of transactions and share groups. The shard sends them, possibly to this broker itself,
//! and returns the responses.

use highwater_wire::AnyRequest;

use super::coordinators::DeliveryId;
use super::requests::Verification;
use super::restore_points::StepId;
use super::share::QueueId;
use crate::group::GroupId;
use crate::ids::{BrokerId, Ticket};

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
    /// The gateway asks a leader for the backlog of share groups.
    Backlog(Ticket),
    /// The coordinator of restore points asks a leader for a step.
    RestorePoint(StepId),
    /// A broker without a lease asks this one what it leads.
    LeaderSurvey(BrokerId),
    /// The gateway asks itself for a producer id, so that it gets a block of them.
    ProducerIds,
}
