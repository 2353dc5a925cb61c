//! Requested leader elections, and the periodic preferred leader election. A failover elects in `transition`.
//!
//! Sources: KIP-183, KIP-460.

use highwater_base::ids::PartitionIndex;
use highwater_metadata::record::Record;
use highwater_metadata::{Image, Partition, Topic};
use highwater_wire::ErrorCode;
use highwater_wire::elect_leaders::{
    ElectLeadersRequest, ElectLeadersResponse, PartitionResult, ReplicaElectionResult, TopicPartitions,
};

use super::draft::Draft;
use super::transition::{Election, Transition, transition_all};
use crate::error::ApiError;

/// Codes of election types.
const PREFERRED: i8 = 0;
const UNCLEAN: i8 = 1;

/// Decides an ElectLeaders request. Each partition succeeds or fails independently. The response to a request for all
/// partitions lists every topic, but only the partitions that needed an election.
pub(super) fn decide_elect(draft: &mut Draft, request: &ElectLeadersRequest) -> ElectLeadersResponse {
    let election = match request.election_type {
        PREFERRED => Election::Preferred,
        UNCLEAN => Election::Unclean,
        _ => {
            return reject_elect(request, &ApiError::new(ErrorCode::InvalidRequest, "unknown election type"));
        }
    };

    let wanted = request.topic_partitions.clone().unwrap_or_else(|| all(draft.image()));
    let mut replica_election_results = Vec::new();
    for TopicPartitions { topic, partitions } in wanted {
        let results = partitions.into_iter().map(|index| (index, elect(draft, &topic, index, election)));
        let mut results: Vec<_> = results.collect();
        if request.topic_partitions.is_none() {
            results
                .retain(|(_, result)| !result.as_ref().is_err_and(|error| error.code == ErrorCode::ElectionNotNeeded));
        }

        let partition_result = results.iter().map(|(index, result)| outcome(*index, result.as_ref().err())).collect();
        replica_election_results.push(ReplicaElectionResult { topic, partition_result });
    }
    ElectLeadersResponse { replica_election_results, ..Default::default() }
}

/// Rejects every partition that an ElectLeaders request names with the same error.
pub(super) fn reject_elect(request: &ElectLeadersRequest, error: &ApiError) -> ElectLeadersResponse {
    let refuse = |topic: &TopicPartitions| ReplicaElectionResult {
        topic: topic.topic.clone(),
        partition_result: topic.partitions.iter().map(|index| outcome(*index, Some(error))).collect(),
    };
    let replica_election_results = request.topic_partitions.iter().flatten().map(refuse).collect();
    ElectLeadersResponse { error_code: error.code.code(), replica_election_results, ..Default::default() }
}

/// Elects preferred leaders that are in sync.
pub(super) fn decide_balance(draft: &mut Draft) {
    let is_imbalanced = |partition: &Partition| partition.leader.is_some() && !has_preferred_leader(partition);
    transition_all(
        draft,
        |_, partition| is_imbalanced(partition),
        |transition| transition.electing(Election::Preferred),
    );
}

fn all(image: &Image) -> Vec<TopicPartitions> {
    let topic = |topic: &Topic| TopicPartitions {
        topic: topic.name.to_string(),
        partitions: topic.partitions().map(|(index, _)| index.0).collect(),
    };
    image.topics().map(topic).collect()
}

fn elect(draft: &mut Draft, name: &str, index: i32, election: Election) -> Result<(), ApiError> {
    let image = draft.image();
    let index = PartitionIndex(index);
    let found = image.topic(name).and_then(|topic| Some((topic, topic.partition(index)?)));
    let unknown =
        || ApiError::new(ErrorCode::UnknownTopicOrPartition, format!("partition {name}-{index} does not exist"));
    let (topic, before) = found.ok_or_else(unknown)?;

    let is_needed = match election {
        Election::Preferred => !has_preferred_leader(before),
        Election::Unclean | Election::Keep | Election::Successor(_) => before.leader.is_none(),
    };
    if !is_needed {
        return Err(ErrorCode::ElectionNotNeeded.into());
    }

    let after = Transition::new(image, topic, before).electing(election).finish();
    let after = after.unwrap_or_else(|| before.clone());
    let result = match election {
        // A handover that has begun counts as success.
        Election::Preferred if after.successor.or(after.leader) != after.replicas.first().copied() => {
            Err(ErrorCode::PreferredLeaderNotAvailable.into())
        }
        Election::Unclean | Election::Keep | Election::Successor(_) if after.leader.is_none() => {
            Err(ErrorCode::EligibleLeadersNotAvailable.into())
        }
        _ => Ok(()),
    };

    if after != *before {
        let record = after.to_record(topic.id, index);
        draft.push(Record::Partition(record));
    }
    result
}

fn has_preferred_leader(partition: &Partition) -> bool {
    partition.leader == partition.replicas.first().copied()
}

fn outcome(index: i32, error: Option<&ApiError>) -> PartitionResult {
    PartitionResult {
        partition_id: index,
        error_code: error.map_or(0, |error| error.code.code()),
        error_message: error.map(|error| error.message.clone()),
    }
}
