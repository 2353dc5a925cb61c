//! Broker heartbeats, fencing, controlled shutdown and unregistration.
//!
//! Sources: KIP-631 (heartbeats, fencing), KIP-841 (controlled shutdown).

use highwater_base::ids::{BrokerId, Offset};
use highwater_base::planted::{self, Bug};
use highwater_base::time::Instant;
use highwater_metadata::features::CapabilityLevel;
use highwater_metadata::leaps::Leaps;
use highwater_metadata::record::{BrokerChangeRecord, Record, RemoveBrokerRecord};
use highwater_metadata::{Broker, Image};
use highwater_wire::ErrorCode;
use highwater_wire::broker_heartbeat::{BrokerHeartbeatRequest, BrokerHeartbeatResponse};
use highwater_wire::unregister_broker::{UnregisterBrokerRequest, UnregisterBrokerResponse};

use super::draft::Draft;
use super::handover;
use super::liveness::{Liveness, Soft, deadline, suspect_deadline};
use super::roster;
use super::transition::transition_all;
use crate::error::ApiError;

/// Decides a heartbeat. A broker that has caught up with its registration is unfenced. A broker in controlled shutdown
/// hands over the partitions that others can lead, and may stop once all other active brokers have seen that.
pub(super) fn decide_heartbeat(
    draft: &mut Draft,
    liveness: &Liveness,
    now: Instant,
    request: &BrokerHeartbeatRequest,
) -> (BrokerHeartbeatResponse, Option<Soft>) {
    let id = BrokerId(request.broker_id);
    let Some(before) = draft.image().broker(id).filter(|broker| broker.epoch == request.broker_epoch).cloned() else {
        return (reject_heartbeat(ErrorCode::StaleBrokerEpoch), None);
    };

    // The broker then registers again, and that is rejected with the reason.
    if CapabilityLevel(request.capability_level) < CapabilityLevel::required_by(draft.image()) {
        return (reject_heartbeat(ErrorCode::StaleBrokerEpoch), None);
    }

    let metadata_offset = Offset(request.current_metadata_offset);

    // A broker's epoch is the offset of its registration in the metadata log.
    let is_caught_up = metadata_offset.0 >= before.epoch || planted::is(Bug::UnfencedBeforeCaughtUp);

    if request.is_disk_full != before.is_disk_full {
        let is_disk_full = Some(request.is_disk_full);
        apply_change(draft, BrokerChangeRecord { broker_id: id.0, is_disk_full, ..Default::default() });
    }
    apply_requested_state(draft, &before, is_caught_up, request);
    maybe_record_leaps(draft, request);

    // A broker whose disk has stalled applies no metadata, so it would never confirm a successor.
    if !request.offline_log_dirs.is_empty() {
        handover::skip(draft, id);
    }

    let broker = draft.image().broker(id).expect("a heartbeat does not remove its broker");
    let contact =
        Soft::Heartbeat { broker: id, epoch: broker.epoch, deadline: deadline(draft.image(), now), metadata_offset };

    // A broker that stopped before the others know the new leaders would still have clients sent to it.
    let is_replaced = |since| {
        liveness.have_all_reached(draft.image(), since, id)
            && ![draft.before(), draft.image()].iter().any(|image| handover::is_pending(image, id))
    };
    let may_stop = broker.stopping_since.is_none_or(is_replaced) || planted::is(Bug::GoesBeforeOthersKnow);

    let response = BrokerHeartbeatResponse {
        is_caught_up,
        is_fenced: broker.is_fenced,
        should_shut_down: request.want_shut_down && (broker.is_fenced || may_stop),
        ..Default::default()
    };
    (response, Some(contact))
}

/// Rejects a heartbeat.
pub(super) fn reject_heartbeat(code: ErrorCode) -> BrokerHeartbeatResponse {
    BrokerHeartbeatResponse { error_code: code.code(), ..Default::default() }
}

/// Moves a broker to the state that its heartbeat requests.
fn apply_requested_state(draft: &mut Draft, broker: &Broker, is_caught_up: bool, request: &BrokerHeartbeatRequest) {
    let same = BrokerChangeRecord { broker_id: broker.id.0, ..Default::default() };
    let changed = match (broker.is_fenced, request.want_fence, request.want_shut_down) {
        (true, false, false) if is_caught_up => BrokerChangeRecord { is_fenced: Some(false), ..same },
        (false, true, _) => BrokerChangeRecord { is_fenced: Some(true), ..same },
        // A broker that began to hand over because of a hung disk resumes when the disk responds again.
        (false, false, is_stopping) if broker.stopping_since.is_some() != is_stopping => {
            BrokerChangeRecord { is_stopping: Some(is_stopping), ..same }
        }
        _ => return,
    };
    apply_change(draft, changed);
}

/// Records the leaps of a single broker's clock, for the brokers that join it later.
fn maybe_record_leaps(draft: &mut Draft, request: &BrokerHeartbeatRequest) {
    let Some(Ok(leaps)) = request.clock_leaps.as_deref().map(str::parse::<Leaps>) else { return };
    if draft.image().takes_leaps(&leaps) {
        draft.push(Record::Leaps(leaps));
    }
}

/// Fences the brokers whose sessions have expired. They are fenced together, since each one that was in sync until now
/// has all acknowledged records.
pub(super) fn decide_fencing(draft: &mut Draft, brokers: &[BrokerId]) {
    for broker in brokers {
        let fenced = BrokerChangeRecord { broker_id: broker.0, is_fenced: Some(true), ..Default::default() };
        draft.push(Record::BrokerChange(fenced));
    }

    // An empty transition is enough: `Transition::finish` drops fenced brokers from the ISR and elects leaders.
    if !brokers.is_empty() {
        transition_all(draft, |_, _| true, |transition| transition);
    }
}

/// Suspects a broker whose connection broke: its session ends soon unless its next heartbeat arrives.
pub(super) fn suspect(draft: &Draft, now: Instant, broker: BrokerId) -> Soft {
    Soft::Suspected { broker, deadline: suspect_deadline(draft.image(), now) }
}

/// Adds a broker change to the draft, with the resulting partition changes.
pub(super) fn apply_change(draft: &mut Draft, changed: BrokerChangeRecord) {
    let broker = BrokerId(changed.broker_id);
    draft.push(Record::BrokerChange(changed));
    transition_all(draft, |_, partition| partition.replicas.contains(&broker), |transition| transition);
}

/// Decides an UnregisterBroker request. The broker's replicas count as lost, and its node key is revoked.
pub(super) fn decide_unregister(
    draft: &mut Draft,
    now_ms: i64,
    request: &UnregisterBrokerRequest,
) -> UnregisterBrokerResponse {
    let id = BrokerId(request.broker_id);
    if let Err(error) = check_unregister(draft.image(), id) {
        return reject_unregister(&error);
    }
    roster::revoke(draft, now_ms, id);
    unregister(draft, id);
    UnregisterBrokerResponse::default()
}

/// Removes a broker, if it is registered. One that is running is fenced first, which moves its leaderships.
pub(super) fn unregister(draft: &mut Draft, id: BrokerId) {
    let Some(broker) = draft.image().broker(id) else { return };
    if !broker.is_fenced {
        decide_fencing(draft, &[id]);
    }

    if !planted::is(Bug::ForgottenBrokerEligible) {
        transition_all(draft, |_, partition| partition.replicas.contains(&id), |transition| transition.without(id));
    }
    draft.push(Record::RemoveBroker(RemoveBrokerRecord { broker_id: id.0 }));
}

/// Checks that a broker can be unregistered.
pub(crate) fn check_unregister(image: &Image, id: BrokerId) -> Result<(), ApiError> {
    match image.broker(id) {
        // The node is only a controller, or has never started.
        None if roster::knows(image, id) => Ok(()),
        None => Err(ApiError::new(ErrorCode::BrokerIdNotRegistered, format!("broker {id} is not registered"))),
        Some(broker) if !broker.is_fenced => Err(still_running(image, "broker", id)),
        Some(_) => Ok(()),
    }
}

/// The error for unregistering a broker or a node that is running.
pub(crate) fn still_running(image: &Image, kind: &str, id: BrokerId) -> ApiError {
    let can_revoke = roster::check_revoke(image, id).is_ok();
    let alternative = if can_revoke { ", or revoke its key with `highwater broker forget --force`" } else { "" };
    ApiError::new(ErrorCode::InvalidRequest, format!("{kind} {id} is running; stop it first{alternative}"))
}

/// Rejects an UnregisterBroker request.
pub(crate) fn reject_unregister(error: &ApiError) -> UnregisterBrokerResponse {
    let error_message = Some(error.message.clone());
    UnregisterBrokerResponse { error_code: error.code.code(), error_message, ..Default::default() }
}
