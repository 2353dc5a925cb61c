//! Adding partitions to topics.

use highwater_base::ids::{BrokerId, PartitionIndex};
use highwater_base::limits::CREATED_PARTITIONS_MAX;
use highwater_metadata::{Image, Topic};
use highwater_wire::ErrorCode;
use highwater_wire::create_partitions::{
    CreatePartitionsAssignment, CreatePartitionsRequest, CreatePartitionsResponse, CreatePartitionsTopic,
    CreatePartitionsTopicResult,
};

use super::draft::Draft;
use super::placement::{check_new_assignment, place};
use super::rules::{self, Scope};
use super::topics::{decide_each, push_partition, spend};
use super::{audit_topic, schemas_topic};
use crate::error::ApiError;

/// Decides a CreatePartitions request. Each topic succeeds or fails independently.
pub(super) fn decide_create(
    draft: &mut Draft,
    request: &CreatePartitionsRequest,
    entropy: u128,
) -> CreatePartitionsResponse {
    let mut budget = CREATED_PARTITIONS_MAX;
    let decided = decide_each(
        &request.topics,
        |topic| &topic.name,
        entropy,
        |topic, entropy| {
            rules::enforce(draft, Scope::Topic(&topic.name), |draft| add_partitions(draft, topic, entropy, &mut budget))
        },
    );
    let results = decided.into_iter().map(|(topic, result)| outcome(topic, result.err().as_ref())).collect();
    if request.validate_only {
        draft.discard();
    }
    CreatePartitionsResponse { results, ..CreatePartitionsResponse::default() }
}

/// Rejects every topic of a CreatePartitions request with the same error.
pub(super) fn reject_create(request: &CreatePartitionsRequest, error: &ApiError) -> CreatePartitionsResponse {
    let results = request.topics.iter().map(|topic| outcome(topic, Some(error))).collect();
    CreatePartitionsResponse { results, ..CreatePartitionsResponse::default() }
}

fn add_partitions(
    draft: &mut Draft,
    wanted: &CreatePartitionsTopic,
    entropy: u128,
    budget: &mut usize,
) -> Result<(), ApiError> {
    let image = draft.image();
    let topic = image.topic(&wanted.name).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    let id = topic.id;
    let count = topic.partition_count();
    let added = added_count(topic, wanted.count)?;
    audit_topic::check_partitions(&topic.name, count + added)?;
    schemas_topic::check_partitions(&topic.name, count + added)?;
    spend(budget, added)?;

    let factor = topic.partition(PartitionIndex(0)).map_or(1, |partition| partition.replicas_after().count());
    let assigned = match &wanted.assignments {
        None => place(image, &topic.configs, added, factor, entropy)?,
        Some(assignments) => assign_manually(image, assignments, added, factor)?,
    };

    for (index, replicas) in assigned.into_iter().enumerate() {
        push_partition(draft, id, count + index, replicas, wanted.assignments.is_some());
    }
    Ok(())
}

fn added_count(topic: &Topic, wanted: i32) -> Result<usize, ApiError> {
    let count = topic.partition_count();
    let added = usize::try_from(wanted).ok().and_then(|wanted| wanted.checked_sub(count));
    added.filter(|added| *added > 0).ok_or_else(|| {
        let message = format!("{} already has {count} partitions; {wanted} would not be an increase", topic.name);
        ApiError::new(ErrorCode::InvalidPartitions, message)
    })
}

fn assign_manually(
    image: &Image,
    assignments: &[CreatePartitionsAssignment],
    added: usize,
    factor: usize,
) -> Result<Vec<Vec<BrokerId>>, ApiError> {
    let refuse = |message: String| Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, message));
    if assignments.len() != added {
        return refuse(format!("{added} partitions are to be added, but {} are assigned", assignments.len()));
    }

    let mut assigned = Vec::new();
    for assignment in assignments {
        let replicas = check_new_assignment(image, &assignment.broker_ids)?;
        if replicas.len() != factor {
            return refuse(format!("the topic has {factor} replicas of each partition, not {}", replicas.len()));
        }
        assigned.push(replicas);
    }
    Ok(assigned)
}

fn outcome(topic: &CreatePartitionsTopic, error: Option<&ApiError>) -> CreatePartitionsTopicResult {
    CreatePartitionsTopicResult {
        name: topic.name.clone(),
        error_code: error.map_or(0, |error| error.code.code()),
        error_message: error.map(|error| error.message.clone()),
    }
}
