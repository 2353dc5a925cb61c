//! The responses that a proxy changes or makes up.

use std::collections::BTreeMap;

use highwater_client_machine::Acks;
use highwater_wire::produce::{PartitionProduceResponse, TopicProduceResponse};
use highwater_wire::{AnyRequest, AnyResponse, ErrorCode, ProduceResponse};

use crate::cluster::HOST;
use crate::traffic::Groups;

/// Replaces the brokers' addresses with the proxy's. One that is missed would take a client past all faults.
pub fn rewrite_addresses(response: &mut AnyResponse, ports: &BTreeMap<i32, i32>) {
    // Each message has a type of its own for a broker.
    macro_rules! addresses {
        ($brokers:expr) => {
            $brokers.iter_mut().map(|broker| (&mut broker.host, &mut broker.port)).collect()
        };
    }

    let addresses: Vec<_> = match response {
        AnyResponse::Metadata(response) => addresses!(response.brokers),
        AnyResponse::DescribeCluster(response) => addresses!(response.brokers),
        AnyResponse::FindCoordinator(response) => match response.coordinators.is_empty() {
            true => vec![(&mut response.host, &mut response.port)],
            false => addresses!(response.coordinators),
        },
        AnyResponse::Produce(response) => addresses!(response.node_endpoints),
        AnyResponse::Fetch(response) => addresses!(response.node_endpoints),
        AnyResponse::ShareFetch(response) => addresses!(response.node_endpoints),
        AnyResponse::ShareAcknowledge(response) => addresses!(response.node_endpoints),
        _ => return,
    };
    for (host, port) in addresses {
        if let Some(own) = ports.get(port) {
            *host = HOST.to_owned();
            *port = *own;
        }
    }
}

/// Gives a group the offset 0 where it has none, as if it had run before. With `auto.offset.reset=latest`, a fault before
/// its first commit would otherwise lose records, which a group in production does not.
pub fn start_groups_at_zero(request: &AnyRequest, response: &mut AnyResponse, groups: &Groups) {
    let (AnyRequest::OffsetFetch(request), AnyResponse::OffsetFetch(response)) = (request, response) else { return };
    if groups.is_established(&request.group_id) {
        for row in response.topics.iter_mut().flat_map(|topic| &mut topic.partitions).filter(|row| row.error_code == 0)
        {
            row.committed_offset = row.committed_offset.max(0);
        }
    }

    for group in response.groups.iter_mut().filter(|group| groups.is_established(&group.group_id)) {
        for row in group.topics.iter_mut().flat_map(|topic| &mut topic.partitions).filter(|row| row.error_code == 0) {
            row.committed_offset = row.committed_offset.max(0);
        }
    }
}

/// `code`, or another retriable error if Kafka would not return that one. It counts the replicas only for `acks=all`.
pub fn possible_error(request: &AnyRequest, code: ErrorCode) -> ErrorCode {
    let awaits_replicas = matches!(request, AnyRequest::Produce(produce) if produce.acks == Acks::All.code());
    if code == ErrorCode::NotEnoughReplicas && !awaits_replicas { ErrorCode::NotLeaderOrFollower } else { code }
}

/// The response of a broker that appends no batch of a produce request.
pub fn rejection(request: &AnyRequest, code: ErrorCode) -> Option<AnyResponse> {
    let AnyRequest::Produce(request) = request else { return None };
    let failed =
        |index| PartitionProduceResponse { index, error_code: code.code(), base_offset: -1, ..Default::default() };
    let responses = request.topic_data.iter().map(|topic| TopicProduceResponse {
        name: topic.name.clone(),
        topic_id: topic.topic_id,
        partition_responses: topic.partition_data.iter().map(|row| failed(row.index)).collect(),
    });
    Some(AnyResponse::Produce(ProduceResponse { responses: responses.collect(), ..Default::default() }))
}
