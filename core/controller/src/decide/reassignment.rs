//! Partition reassignment.
//!
//! During a reassignment a partition has both its new replicas, listed first, and its old ones. The old ones are
//! removed when the new ones are in sync (see `transition`). A reassignment can be replaced or cancelled: replicas that
//! only the earlier one was adding are then removed immediately, a leader after its handover.
//!
//! Sources: KIP-455, KIP-860.

use std::collections::BTreeSet;

use highwater_base::ids::{BrokerId, PartitionIndex};
use highwater_base::planted::{self, Bug, refuses};
use highwater_metadata::record::Record;
use highwater_metadata::{Image, Partition, Topic};
use highwater_wire::ErrorCode;
use highwater_wire::alter_partition_reassignments::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse, ReassignablePartition,
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use highwater_wire::list_partition_reassignments::{
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse, OngoingPartitionReassignment,
    OngoingTopicReassignment,
};

use super::draft::Draft;
use super::growth;
use super::placement::check_assignment;
use super::rules::{self, Scope};
use super::transition::Transition;
use crate::error::ApiError;

/// Decides an AlterPartitionReassignments request. Each partition succeeds or fails independently, but a rule for
/// topics rejects all partitions of its topic.
pub(super) fn decide_alter(
    draft: &mut Draft,
    request: &AlterPartitionReassignmentsRequest,
) -> AlterPartitionReassignmentsResponse {
    let may_resize = request.allow_replication_factor_change;
    let mut responses = Vec::new();
    for topic in &request.topics {
        let errors = rules::enforce(draft, Scope::Topic(&topic.name), |draft| {
            Ok(topic.partitions.iter().map(|wanted| alter(draft, &topic.name, wanted, may_resize).err()).collect())
        });
        let errors: Vec<_> = errors.unwrap_or_else(|violation| vec![Some(violation); topic.partitions.len()]);

        let partitions = topic.partitions.iter().zip(errors).map(|(wanted, error)| ReassignablePartitionResponse {
            partition_index: wanted.partition_index,
            error_code: error.as_ref().map_or(0, |error| error.code.code()),
            error_message: error.map(|error| error.message),
        });
        responses.push(ReassignableTopicResponse { name: topic.name.clone(), partitions: partitions.collect() });
    }
    AlterPartitionReassignmentsResponse { allow_replication_factor_change: may_resize, responses, ..Default::default() }
}

/// Rejects an AlterPartitionReassignments request.
pub(super) fn reject_alter(error: &ApiError) -> AlterPartitionReassignmentsResponse {
    let error_message = Some(error.message.clone());
    AlterPartitionReassignmentsResponse { error_code: error.code.code(), error_message, ..Default::default() }
}

/// Rejects a ListPartitionReassignments request.
pub(super) fn reject_list(error: &ApiError) -> ListPartitionReassignmentsResponse {
    let error_message = Some(error.message.clone());
    ListPartitionReassignmentsResponse { error_code: error.code.code(), error_message, ..Default::default() }
}

/// Handles a ListPartitionReassignments request.
pub(super) fn list(image: &Image, request: &ListPartitionReassignmentsRequest) -> ListPartitionReassignmentsResponse {
    let ongoing = |topic: &Topic, indexes: Option<&[i32]>| {
        let wanted: BTreeSet<PartitionIndex> = match indexes {
            Some(indexes) => indexes.iter().copied().map(PartitionIndex).collect(),
            None => topic.partitions().map(|(index, _)| index).collect(),
        };
        let found = wanted.into_iter().filter_map(|index| Some((index, topic.partition(index)?)));
        let moved = found.filter(|(_, partition)| partition.is_reassigning());
        let partitions = moved.map(|(index, partition)| OngoingPartitionReassignment {
            partition_index: index.0,
            replicas: numbers(&partition.replicas),
            adding_replicas: numbers(&partition.adding),
            removing_replicas: numbers(&partition.removing),
        });
        OngoingTopicReassignment { name: topic.name.to_string(), partitions: partitions.collect() }
    };

    let mut topics: Vec<_> = match &request.topics {
        None => image.topics().map(|topic| ongoing(topic, None)).collect(),
        Some(topics) => topics
            .iter()
            .filter_map(|wanted| Some(ongoing(image.topic(&wanted.name)?, Some(&wanted.partition_indexes))))
            .collect(),
    };
    topics.retain(|topic| !topic.partitions.is_empty());
    ListPartitionReassignmentsResponse { topics, ..Default::default() }
}

fn alter(draft: &mut Draft, name: &str, wanted: &ReassignablePartition, may_resize: bool) -> Result<(), ApiError> {
    let image = draft.image();
    let index = PartitionIndex(wanted.partition_index);
    let found = image.topic(name).and_then(|topic| Some((topic, topic.partition(index)?)));
    let unknown =
        || ApiError::new(ErrorCode::UnknownTopicOrPartition, format!("partition {name}-{index} does not exist"));
    let (topic, partition) = found.ok_or_else(unknown)?;

    let target = match &wanted.replicas {
        None if !partition.is_reassigning() => return Err(ErrorCode::NoReassignmentInProgress.into()),
        None if planted::is(Bug::CancelledMoveKeepsAll) => partition.replicas.clone(),
        None => partition.replicas_before().collect(),
        Some(replicas) => check_assignment(image, replicas)?,
    };
    if !may_resize && target.len() != partition.replicas_before().count() {
        let message = "the reassignment would change the replication factor, which the request does not allow";
        return Err(ApiError::new(ErrorCode::InvalidReplicationFactor, message));
    }

    let shrunk = (target.len() < partition.replicas_after().count()).then_some(topic.id);
    let after = towards(Transition::new(image, topic, partition), target)?.assigned_manually().finish();
    if let Some(record) = after.map(|after| after.to_record(topic.id, index)) {
        draft.push(Record::Partition(record));
    }

    if let Some(topic) = shrunk {
        growth::drop_goal(draft, topic);
    }
    Ok(())
}

/// The reassignment of a partition to `target`.
///
/// # Errors
/// Too few complete replicas would remain without those that an earlier reassignment added.
pub(super) fn towards(transition: Transition<'_>, target: Vec<BrokerId>) -> Result<Transition<'_>, ApiError> {
    let partition = transition.before();
    let before: Vec<_> = partition.replicas_before().collect();
    let adding = without(&target, &before);
    let removing = without(&before, &target);
    let replicas: Vec<_> = target.into_iter().chain(removing.iter().copied()).collect();
    check_remaining(partition, &replicas)?;
    Ok(transition.with_replicas(replicas, adding, removing))
}

/// Checks that `replicas` retain enough of the ISR to keep a leader, and enough of ISR and ELR together: the broker
/// with the only complete replica may be down briefly.
fn check_remaining(partition: &Partition, replicas: &[BrokerId]) -> Result<(), ApiError> {
    let keeps_enough = |members: &[BrokerId]| {
        let staying = members.iter().filter(|member| replicas.contains(member)).count();
        staying >= partition.isr_min.min(members.len())
    };
    let whole = [&partition.isr[..], &partition.elr].concat();
    let is_enough =
        keeps_enough(&partition.isr) && (keeps_enough(&whole) || planted::is(Bug::ReassignmentDropsEligible));
    if !refuses("Reassignment leaving too small an ISR", !is_enough) {
        return Ok(());
    }
    let message = "too few in-sync replicas would remain without those that the earlier reassignment added";
    Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, message))
}

fn without(brokers: &[BrokerId], others: &[BrokerId]) -> Vec<BrokerId> {
    brokers.iter().copied().filter(|broker| !others.contains(broker)).collect()
}

fn numbers(brokers: &[BrokerId]) -> Vec<i32> {
    brokers.iter().map(|broker| broker.0).collect()
}
