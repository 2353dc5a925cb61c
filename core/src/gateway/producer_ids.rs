//! Producer ids come from blocks that the controller gives out, so most cost no round trip.
//!
//! Source: KIP-98, KIP-730 (blocks).

use std::ops::Range;

use highwater_wire::{AllocateProducerIdsRequest, AllocateProducerIdsResponse, ErrorCode, InitProducerIdRequest};

use super::call::Context;
use crate::controller::{ControllerRequest, ControllerResponse};
use crate::ids::{BrokerId, ProducerId};
use crate::metadata::Image;
use crate::rpc::{BrokerRpc, RpcPurpose};

/// The unused ids of this shard's block.
#[derive(Debug, Default)]
pub(super) struct ProducerIds(Range<i64>);

impl ProducerIds {
    /// The request for a first block, if `own` has just become active in a cluster. Idempotent producers can then start
    /// while there is no controller.
    pub(super) fn prefetch(&self, own: BrokerId, before: &Image, after: &Image) -> Option<BrokerRpc> {
        let is_in_cluster = |image: &Image| image.is_active(own) && image.brokers().nth(1).is_some();
        (self.0.is_empty() && is_in_cluster(after) && !is_in_cluster(before)).then(|| {
            let request = InitProducerIdRequest { transactional_id: None, ..Default::default() }.into();
            BrokerRpc { to: own, request, purpose: RpcPurpose::ProducerIds }
        })
    }
}

/// Takes an unused id. None if a block had to be asked for: its response goes to [`take_from_block`].
pub(super) fn take(context: &mut Context<'_>) -> Option<Result<ProducerId, ErrorCode>> {
    if let Some(id) = context.producer_ids.0.next() {
        return Some(Ok(ProducerId(id)));
    }
    let Some(broker) = context.image.broker(context.config.node_id) else {
        return Some(Err(ErrorCode::CoordinatorNotAvailable));
    };
    let request = AllocateProducerIdsRequest { broker_id: broker.id.0, broker_epoch: broker.epoch };
    context.ask_controller(ControllerRequest::AllocateProducerIds(request));
    None
}

/// Takes the first id of a new block. What another request's block still holds is left unused: ids are not scarce.
pub(super) fn take_from_block(
    context: &mut Context<'_>,
    response: ControllerResponse,
) -> Result<ProducerId, ErrorCode> {
    let ControllerResponse::AllocateProducerIds(response) = response else {
        unreachable!("a block was asked for: {response:?}")
    };
    context.producer_ids.0 = block(&response)?;
    Ok(ProducerId(context.producer_ids.0.next().expect("a block is not empty")))
}

/// The ids that the controller has given out.
fn block(response: &AllocateProducerIdsResponse) -> Result<Range<i64>, ErrorCode> {
    let ids = response.producer_id_start..response.producer_id_start.saturating_add(response.producer_id_len.into());
    match ErrorCode::try_from(response.error_code).unwrap_or(ErrorCode::UnknownServerError) {
        ErrorCode::None if !ids.is_empty() => Ok(ids),
        // A transient error between the broker and the controller.
        ErrorCode::None | ErrorCode::NotController | ErrorCode::StaleBrokerEpoch | ErrorCode::BrokerIdNotRegistered => {
            Err(ErrorCode::CoordinatorNotAvailable)
        }
        code => Err(code),
    }
}
