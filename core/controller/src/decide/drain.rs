//! Draining brokers.
//!
//! Leadership is handed over where another replica can lead. Replicas are reassigned a few at a time, to the brokers
//! that hold the fewest. A replica stays until a broker can take it that keeps the spread over the racks even.

use highwater_base::ids::BrokerId;
use highwater_base::limits::MOVED_PARTITIONS_MAX;
use highwater_base::planted::{self, Bug};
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

/// Starts or stops draining a broker. Reassignments in progress still complete after a drain is stopped.
pub(super) fn decide_drain(draft: &mut Draft, request: &DrainBrokerRequest) -> DrainBrokerResponse {
    let DrainBrokerRequest { broker_id, is_drained } = *request;
    let Some(before) = draft.image().broker(BrokerId(broker_id)) else {
        let message = format!("broker {broker_id} is not registered");
        return reject_drain(&ApiError::new(ErrorCode::BrokerIdNotRegistered, message));
    };
    if before.is_drained != is_drained {
        apply_change(draft, BrokerChangeRecord { broker_id, is_drained: Some(is_drained), ..Default::default() });
    }
    DrainBrokerResponse::default()
}

/// Rejects a DrainBroker request.
pub(super) fn reject_drain(error: &ApiError) -> DrainBrokerResponse {
    DrainBrokerResponse { error_code: error.code.code(), error_message: Some(error.message.clone()) }
}

/// Starts reassignments away from drained brokers, up to the concurrency limit. Called after every decision, because
/// any decision may complete a reassignment or add a broker that can take a replica.
pub(super) fn advance(draft: &mut Draft) {
    let image = draft.image();
    let drained: Vec<_> = image.brokers().filter(|broker| broker.is_drained).map(|broker| broker.id).collect();
    if drained.iter().all(|broker| image.replica_counts().get(broker) == 0) || !may_unblock(draft, &drained) {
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

    for record in begun {
        draft.push(record);
    }
}

/// Whether the decision has changed a broker, or a partition with a replica on a drained one.
fn may_unblock(draft: &Draft, drained: &[BrokerId]) -> bool {
    let before = draft.before();
    let after = draft.image();
    let is_draining = |partition: &Partition| partition.replicas.iter().any(|replica| drained.contains(replica));
    let states = |id| [before.partition(id), after.partition(id)].into_iter().flatten();
    after.have_brokers_changed_since(before)
        || after.partitions_changed_since(before).into_iter().flat_map(states).any(is_draining)
}

/// The new replicas of a partition that is not being reassigned; `None` if it need not or cannot move.
fn target(image: &Image, partition: &Partition, drained: &[BrokerId], load: &Load) -> Option<Vec<BrokerId>> {
    if partition.is_reassigning() || partition.leader.is_none() {
        return None;
    }
    let mut target = partition.replicas.clone();
    let stays = |replica: &BrokerId| !drained.contains(replica) || planted::is(Bug::DrainIgnoresRacks);
    let mut staying: Vec<_> = target.iter().copied().filter(stays).collect();
    for replica in target.iter_mut().filter(|replica| drained.contains(replica)) {
        let Some(replacement) = replacement(image, &staying, load) else { break };
        *replica = replacement;
        staying.push(replacement);
    }
    (target != partition.replicas).then_some(target)
}
