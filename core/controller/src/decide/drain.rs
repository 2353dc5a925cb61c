//! Brokers that are to get rid of their replicas: leadership goes at once where another can lead, replicas a few at a time
//! to the brokers that hold the fewest. A replica for which there is no other broker stays until there is one.

use highwater_base::ids::BrokerId;
use highwater_base::limits::MOVED_PARTITIONS_MAX;
use highwater_metadata::record::{BrokerChangeRecord, Record};
use highwater_metadata::{Image, Partition};
use highwater_wire::ErrorCode;
use highwater_wire::drain_broker::{DrainBrokerRequest, DrainBrokerResponse};

use super::brokers::apply_change;
use super::draft::Draft;
use super::placement::{Load, replacement};
use super::reassignment::towards;
use super::transition::Transition;
use crate::error::ApiError;

/// Decides that a broker is to get rid of its replicas, or is not to any longer; what is under way then still ends.
pub(super) fn decide_drain(draft: &mut Draft, request: &DrainBrokerRequest) -> DrainBrokerResponse {
    let DrainBrokerRequest { broker_id, is_drained } = *request;
    let Some(before) = draft.image().broker(BrokerId(broker_id)) else {
        let message = format!("no broker {broker_id} is registered");
        return reject_drain(&ApiError::new(ErrorCode::BrokerIdNotRegistered, message));
    };
    if before.is_drained != is_drained {
        apply_change(draft, BrokerChangeRecord { broker_id, is_drained: Some(is_drained), ..Default::default() });
    }
    DrainBrokerResponse::default()
}

/// Answers a DrainBroker request with an error.
pub(super) fn reject_drain(error: &ApiError) -> DrainBrokerResponse {
    DrainBrokerResponse { error_code: error.code.code(), error_message: Some(error.message.clone()) }
}

/// Begins to move replicas off drained brokers, as many as may be moved at once. Called after every decision: whatever it
/// was, it may have ended a move, or brought a broker that can take one.
pub(super) fn advance(draft: &mut Draft) {
    let image = draft.image();
    let drained: Vec<_> = image.brokers().filter(|broker| broker.is_drained).map(|broker| broker.id).collect();
    if drained.is_empty() {
        return;
    }
    let is_reassigning = |partition: &Partition| partition.removing.iter().any(|replica| drained.contains(replica));
    let reassigning = image.partitions().filter(|(_, _, partition)| is_reassigning(partition)).count();
    let mut load = Load::of(image);
    let mut begun = Vec::new();
    for (topic, index, partition) in image.partitions() {
        if reassigning + begun.len() >= MOVED_PARTITIONS_MAX {
            break;
        }
        let Some(target) = target(image, partition, &drained, &load) else { continue };
        load.add(&target);
        let Ok(transition) = towards(Transition::new(image, topic, partition), target) else { continue };
        begun.extend(transition.finish().map(|after| Record::Partition(after.to_record(topic.id, index))));
    }
    begun.into_iter().for_each(|record| draft.push(record));
}

/// Where a partition without reassignment is to live instead; none if it may stay, or must.
fn target(image: &Image, partition: &Partition, drained: &[BrokerId], load: &Load) -> Option<Vec<BrokerId>> {
    if partition.is_reassigning() || partition.leader.is_none() {
        return None;
    }
    let mut target = partition.replicas.clone();
    for at in 0..target.len() {
        if drained.contains(&target[at])
            && let Some(replacement) = replacement(image, &target, load)
        {
            target[at] = replacement;
        }
    }
    (target != partition.replicas).then_some(target)
}
