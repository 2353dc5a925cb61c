//! Reassigns partitions regardless of their contents and of dead brokers, cancels reassignments in progress, and drains
//! brokers.

use highwater_core::ids::{BrokerId, PartitionId};
use highwater_core::metadata::{Image, Partition};
use highwater_wire::alter_partition_reassignments::{ReassignablePartition, ReassignableTopic};
use highwater_wire::drain_broker::DrainBrokerRequest;
use highwater_wire::{AlterPartitionReassignmentsRequest, AnyResponse, ErrorCode};

use super::Operation;
use crate::client::Context;
use crate::client::admin::About;
use crate::client::link::Link;
use crate::rng::Stream;

/// An operator that reassigns partitions and drains brokers.
#[derive(Debug)]
pub struct Reassignments {
    rng: Stream,
    brokers: usize,
}

/// The request.
#[derive(Debug)]
pub enum Reassignment {
    /// A partition is to live on these brokers.
    To(PartitionId, Vec<BrokerId>),
    /// A partition is to stay where it was.
    CallOff(PartitionId),
    /// A broker is to get rid of its replicas, or not any longer.
    Drain,
}

/// How often an idle admin starts a reassignment.
const ACTS_PER_MILLE: u32 = 500;

/// How often a reassignment in progress is cancelled.
const CALLS_OFF_PER_MILLE: u32 = 400;
const DRAINS_PER_MILLE: u32 = 100;

/// Replicas of one partition at most.
const REPLICAS_MAX: usize = 3;

impl Reassignments {
    /// No reassignment has been requested yet.
    pub fn new(rng: Stream, brokers: usize) -> Self {
        Self { rng, brokers }
    }

    /// May request a reassignment; returns whether it did.
    pub fn maybe_act(&mut self, link: &mut Link<About>, context: &mut Context<'_>) -> bool {
        let Some(image) = context.oracle.newest_image().filter(|_| self.rng.chance(ACTS_PER_MILLE)) else {
            return false;
        };
        if self.rng.chance(DRAINS_PER_MILLE) {
            self.drain(&image, link, context);
            return true;
        }
        let rows = || image.partitions().map(|(topic, index, row)| (PartitionId { topic: topic.id, index }, row));
        let moving: Vec<_> = rows().filter(|(_, row)| row.is_reassigning()).collect();
        if !moving.is_empty() && self.rng.chance(CALLS_OFF_PER_MILLE) {
            let (id, _) = *self.rng.pick(&moving);
            ask(&image, id, None, link, context);
            return true;
        }
        let all: Vec<_> = rows().collect();
        if all.is_empty() {
            return false;
        }
        let (id, row) = *self.rng.pick(&all);
        let target = self.target(&image, id, row);
        ask(&image, id, Some(target), link, context);
        true
    }

    /// Any brokers, as many as before, or others, but never so few that less than before must be in sync.
    fn target(&mut self, image: &Image, id: PartitionId, row: &Partition) -> Vec<BrokerId> {
        // Unless it is configured, a minimum of two takes three replicas.
        let is_configured =
            image.topic_by_id(id.topic).is_some_and(|topic| image.min_insync_replicas(&topic.configs).is_some());
        let least = row.isr_min + usize::from(!is_configured && row.isr_min > 1);
        let before = row.replicas_before().count();
        let most = REPLICAS_MAX.min(self.brokers).max(before);
        let count = if self.rng.chance(300) { self.rng.between(least as u64, most as u64) as usize } else { before };
        let mut brokers: Vec<_> = (1..=self.brokers as i32).map(BrokerId).collect();
        (0..count).map(|_| brokers.swap_remove(self.rng.index(brokers.len()))).collect()
    }

    /// Starts draining a broker, or cancels a drain.
    fn drain(&mut self, image: &Image, link: &mut Link<About>, context: &mut Context<'_>) {
        let drained = image.brokers().find(|broker| broker.is_drained).map(|broker| broker.id);
        let broker = drained.unwrap_or_else(|| BrokerId(self.rng.between(1, self.brokers as u64) as i32));
        context.oracle.drain_asked(broker);
        let request = DrainBrokerRequest { broker_id: broker.0, is_drained: drained.is_none() };
        link.ask(request, 0, About::Operation(Operation::Reassignment(Reassignment::Drain)), context);
    }
}

/// Requests or cancels the reassignment of a partition.
fn ask(
    image: &Image,
    id: PartitionId,
    target: Option<Vec<BrokerId>>,
    link: &mut Link<About>,
    context: &mut Context<'_>,
) {
    let replicas = target.as_ref().map(|brokers| brokers.iter().map(|broker| broker.0).collect());
    let partitions = vec![ReassignablePartition { partition_index: id.index.0, replicas }];
    let name = image.topic_by_id(id.topic).expect("it was found there").name.to_string();
    let topics = vec![ReassignableTopic { name, partitions }];
    let request = AlterPartitionReassignmentsRequest { topics, ..AlterPartitionReassignmentsRequest::default() };
    context.oracle.reassignment_asked(id);
    let asked = target.map_or(Reassignment::CallOff(id), |target| Reassignment::To(id, target));
    context.trace.log(context.now, link.name(), || format!("requests {asked:?}"));
    link.ask(request, 1, About::Operation(Operation::Reassignment(asked)), context);
}

/// Handles the response to a reassignment request.
pub fn answered(asked: &Reassignment, response: &AnyResponse, context: &mut Context<'_>) {
    let code = match response {
        AnyResponse::AlterPartitionReassignments(response) if response.error_code == 0 => {
            let row = response.responses.first().and_then(|topic| topic.partitions.first());
            row.map(|row| row.error_code)
        }
        AnyResponse::AlterPartitionReassignments(response) => Some(response.error_code),
        AnyResponse::DrainBroker(response) => Some(response.error_code),
        _ => None,
    };
    let error = code.and_then(|code| ErrorCode::try_from(code).ok());
    match (asked, error) {
        (Reassignment::To(id, target), Some(ErrorCode::None)) => context.oracle.reassignment_begun(*id, target),
        (Reassignment::CallOff(id), Some(ErrorCode::None)) => context.oracle.reassignment_cancelled(*id),
        (Reassignment::Drain, Some(ErrorCode::None | ErrorCode::BrokerIdNotRegistered)) => {}
        // It has finished, would leave too few replicas, or names a broker that has not joined yet.
        (Reassignment::CallOff(_), Some(ErrorCode::NoReassignmentInProgress | ErrorCode::InvalidReplicaAssignment)) => {
        }
        (Reassignment::To(..), Some(ErrorCode::InvalidReplicaAssignment)) => {}
        (_, Some(error)) if error.retriable() => lost(asked, context),
        (_, error) => context.oracle.require(false, "Answers", || format!("{asked:?} failed with {error:?}")),
    }
}

/// A request got no response or a retriable error, so it may take effect at any time.
pub fn lost(asked: &Reassignment, context: &mut Context<'_>) {
    match asked {
        Reassignment::To(id, _) | Reassignment::CallOff(id) => context.oracle.reassignment_unclear(*id),
        Reassignment::Drain => {}
    }
}
