//! The changes of replicas, leaders, features and nodes.

use highwater_wire::{
    AddRaftVoterRequest, AddRaftVoterResponse, AdmitNodeRequest, AdmitNodeResponse, AlterPartitionReassignmentsRequest,
    AlterPartitionReassignmentsResponse, DrainBrokerRequest, DrainBrokerResponse, ElectLeadersRequest,
    ElectLeadersResponse, ErrorCode, InviteNodeRequest, InviteNodeResponse, RemoveRaftVoterRequest,
    RemoveRaftVoterResponse, RevokeNodeRequest, RevokeNodeResponse, UnregisterBrokerRequest, UnregisterBrokerResponse,
    UnregisterControllerRequest, UnregisterControllerResponse, UpdateFeaturesRequest, UpdateFeaturesResponse,
};

use super::changes::{Changes, Codes};
use super::topics::TOPIC;

const NODE: &str = "Node";
/// The most replicas of a partition that are listed.
const REPLICAS_MAX: usize = 32;

pub(super) fn reassign(
    request: &AlterPartitionReassignmentsRequest,
    response: &AlterPartitionReassignmentsResponse,
    changes: &mut Changes<'_>,
) {
    let codes = Codes::new(
        response
            .responses
            .iter()
            .flat_map(|topic| topic.partitions.iter().map(|row| ((&topic.name, row.partition_index), row.error_code))),
    );

    for topic in &request.topics {
        for partition in &topic.partitions {
            let index = partition.partition_index;
            let detail = match &partition.replicas {
                Some(replicas) => format!("partition {index} to {:?}", &replicas[..replicas.len().min(REPLICAS_MAX)]),
                None => format!("partition {index} cancelled"),
            };
            changes.add(TOPIC, &topic.name, codes.of_or((&topic.name, index), response.error_code), detail);
        }
    }
}

/// A request may name no partitions, so those of the response are listed.
pub(super) fn elect(request: &ElectLeadersRequest, response: &ElectLeadersResponse, changes: &mut Changes<'_>) {
    let kind = if request.election_type == 0 { "preferred" } else { "unclean" };
    if response.replica_election_results.is_empty() {
        changes.add(TOPIC, "*", response.error_code, kind);
    }

    for topic in &response.replica_election_results {
        for row in &topic.partition_result {
            changes.add(TOPIC, &topic.topic, row.error_code, format_args!("{kind} in partition {}", row.partition_id));
        }
    }
}

pub(super) fn update_features(
    request: &UpdateFeaturesRequest,
    response: &UpdateFeaturesResponse,
    changes: &mut Changes<'_>,
) {
    let codes = Codes::new(response.results.iter().map(|row| (&row.feature, row.error_code)));
    for update in &request.feature_updates {
        let code = codes.of_or(&update.feature, response.error_code);
        changes.add("Feature", &update.feature, code, format_args!("level={}", update.max_version_level));
    }
}

pub(super) fn add_voter(request: &AddRaftVoterRequest, response: &AddRaftVoterResponse, changes: &mut Changes<'_>) {
    changes.add(NODE, &request.voter_id.to_string(), response.error_code, "");
}

pub(super) fn remove_voter(
    request: &RemoveRaftVoterRequest,
    response: &RemoveRaftVoterResponse,
    changes: &mut Changes<'_>,
) {
    changes.add(NODE, &request.voter_id.to_string(), response.error_code, "");
}

pub(super) fn drain(request: &DrainBrokerRequest, response: &DrainBrokerResponse, changes: &mut Changes<'_>) {
    changes.add(
        NODE,
        &request.broker_id.to_string(),
        response.error_code,
        format_args!("drained={}", request.is_drained),
    );
}

pub(super) fn unregister(
    request: &UnregisterBrokerRequest,
    response: &UnregisterBrokerResponse,
    changes: &mut Changes<'_>,
) {
    changes.add(NODE, &request.broker_id.to_string(), response.error_code, "");
}

pub(super) fn unregister_controller(
    request: &UnregisterControllerRequest,
    response: &UnregisterControllerResponse,
    changes: &mut Changes<'_>,
) {
    changes.add(NODE, &request.controller_id.to_string(), response.error_code, "");
}

pub(super) fn invite(request: &InviteNodeRequest, response: &InviteNodeResponse, changes: &mut Changes<'_>) {
    // The controller chooses the id if the request has none.
    let id = if response.cluster_id.is_empty() { request.node_id } else { response.node_id };
    changes.add(NODE, &id.to_string(), response.error_code, format_args!("valid_ms={}", request.valid_ms));
}

pub(super) fn admit(request: &AdmitNodeRequest, response: &AdmitNodeResponse, changes: &mut Changes<'_>) {
    // A join token is rejected with the code of a denial, but no ACL is involved, so nothing else reports it.
    let is_rejected = response.error_code == ErrorCode::ClusterAuthorizationFailed.code();
    let code = if is_rejected { ErrorCode::UnacceptableCredential.code() } else { response.error_code };
    changes.add(NODE, &request.node_id.to_string(), code, "");
}

pub(super) fn revoke(request: &RevokeNodeRequest, response: &RevokeNodeResponse, changes: &mut Changes<'_>) {
    changes.add(NODE, &request.node_id.to_string(), response.error_code, "");
}
