//! The inter-broker requests that transactions need. The shard sends them, possibly to this broker itself, and returns
//! the responses.

use highwater_wire::AnyRequest;

use super::coordinators::DeliveryId;
use super::requests::Verification;
use crate::ids::BrokerId;

/// An inter-broker request on behalf of a transaction.
#[derive(Debug)]
pub struct TxnRpc {
    /// The destination.
    pub to: BrokerId,
    /// The request.
    pub request: AnyRequest,
    /// Returned together with the response.
    pub purpose: TxnRpcPurpose,
}

/// The purpose of a [`TxnRpc`].
#[derive(Debug)]
pub enum TxnRpcPurpose {
    /// A leader verifies with the coordinator that writes belong to a transaction.
    Verification(Verification),
    /// A coordinator sends transaction markers to a leader.
    Markers(DeliveryId),
}
