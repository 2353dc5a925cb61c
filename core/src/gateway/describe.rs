//! Requests that are served from the metadata image alone.
//!
//! Sources: KIP-430 (authorized operations), KIP-516 (topic ids), KIP-700 and KIP-919 (DescribeCluster), KIP-966
//! (DescribeTopicPartitions). Lists leave out the topics that the caller may not see.

use std::collections::BTreeSet;

use highwater_security::acl::{Operation, Resource};
use highwater_wire::describe_cluster::{DescribeClusterBroker, DescribeClusterRequest, DescribeClusterResponse};
use highwater_wire::describe_topic_partitions::{
    Cursor, DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse, DescribeTopicPartitionsResponsePartition,
    DescribeTopicPartitionsResponseTopic,
};
use highwater_wire::metadata::{
    MetadataRequest, MetadataRequestTopic, MetadataResponse, MetadataResponseBroker, MetadataResponsePartition,
    MetadataResponseTopic,
};
use highwater_wire::{ErrorCode, Uuid};

use super::call::Context;
use crate::controller::check_topic_name;
use crate::ids::{BrokerId, PartitionId, PartitionIndex, TopicId};
use crate::limits;
use crate::metadata::{Broker, Image, Partition, Topic};

/// The field's value where a client did not ask.
const NOT_ASKED: i32 = i32::MIN;

/// The `endpoint_type` that asks for brokers.
const BROKERS: i8 = 1;
/// The `endpoint_type` that asks for controllers.
const CONTROLLERS: i8 = 2;

/// Handles Metadata, after missing topics were created as far as that is allowed.
pub(super) fn metadata(context: &mut Context<'_>, request: &MetadataRequest) -> MetadataResponse {
    let image = context.image;
    // Version 0 has no null: nothing named means all.
    let named = request.topics.as_ref().filter(|topics| context.version > 0 || !topics.is_empty());
    let mut topics: Vec<MetadataResponseTopic> = match named {
        None => image
            .topics()
            .filter(|topic| may_see(context, &topic.name))
            .map(|topic| metadata_topic(context, topic))
            .collect(),
        Some(named) => {
            // A row with an id asks for that id, whatever name it has too.
            let mut seen = BTreeSet::new();
            let different = named.iter().filter(|wanted| {
                seen.insert((wanted.topic_id, wanted.name.as_ref().filter(|_| wanted.topic_id == Uuid::ZERO)))
            });
            different.map(|wanted| named_topic(context, wanted)).collect()
        }
    };
    if request.include_topic_authorized_operations {
        for topic in topics.iter_mut().filter(|topic| topic.error_code != ErrorCode::TopicAuthorizationFailed.code()) {
            // Permissions cannot be evaluated for an unknown topic id.
            topic.topic_authorized_operations =
                topic.name.as_deref().map_or(NOT_ASKED, |name| context.operations(Resource::topic(name)));
        }
    }

    // Admin clients find the brokers to call with a request for no topics or for all, which lists no failed one.
    let lingers = |broker: BrokerId| {
        let mut partitions = topics.iter().flat_map(|topic| &topic.partitions);
        named.is_some()
            && context.suspected.has_just_failed(context.now.mono, broker)
            && partitions.any(|partition| partition.replica_nodes.contains(&broker.0))
    };
    let listed = image.brokers().filter(|broker| !broker.is_fenced || lingers(broker.id));
    let brokers = listed
        .filter_map(|broker| endpoint(context, broker))
        .map(|(node_id, host, port, rack)| MetadataResponseBroker { node_id, host, port, rack });
    MetadataResponse {
        brokers: brokers.collect(),
        cluster_id: Some(image.cluster_id().to_owned()),
        controller_id: controller_id(context),
        topics,
        cluster_authorized_operations: cluster_operations(context, request.include_cluster_authorized_operations),
        ..Default::default()
    }
}

/// A topic as Metadata names it: by its id if there is one, else by its name.
fn named_topic(context: &mut Context<'_>, wanted: &MetadataRequestTopic) -> MetadataResponseTopic {
    let refuse = |name: Option<&String>, code: ErrorCode| MetadataResponseTopic {
        error_code: code.code(),
        name: name.cloned(),
        topic_id: wanted.topic_id,
        ..Default::default()
    };
    let image = context.image;
    let mut require = |name| context.require(Operation::Describe, Resource::topic(name));

    if wanted.topic_id != Uuid::ZERO {
        let topic = image.topic_by_id(TopicId(wanted.topic_id.0)).ok_or(ErrorCode::UnknownTopicId);
        let allowed = topic.and_then(|topic| require(&topic.name).map(|()| topic));
        return allowed.map_or_else(|code| refuse(None, code), |topic| metadata_topic(context, topic));
    }

    let Some(name) = &wanted.name else { return refuse(None, ErrorCode::InvalidTopicException) };

    // Authorization comes first, so that the error does not reveal whether the topic exists.
    if let Err(code) = require(name) {
        return refuse(Some(name), code);
    }
    match image.topic(name) {
        Some(topic) => metadata_topic(context, topic),
        None if check_topic_name(name).is_err() => refuse(Some(name), ErrorCode::InvalidTopicException),
        None => refuse(Some(name), ErrorCode::UnknownTopicOrPartition),
    }
}

fn metadata_topic(context: &Context<'_>, topic: &Topic) -> MetadataResponseTopic {
    let image = context.image;
    let leader = |index, partition| context.leader_in(PartitionId { topic: topic.id, index }, partition);
    let partitions = topic.partitions().map(|(index, partition)| MetadataResponsePartition {
        error_code: leader_code(leader(index, partition)).code(),
        partition_index: index.0,
        leader_id: leader_id(leader(index, partition)),
        leader_epoch: partition.leader_epoch.0,
        replica_nodes: ids(&partition.replicas),
        isr_nodes: ids(&partition.isr),
        offline_replicas: offline_replicas(image, partition),
    });

    MetadataResponseTopic {
        name: Some(topic.name.to_string()),
        topic_id: Uuid(topic.id.0),
        is_internal: topic.is_internal(),
        partitions: partitions.collect(),
        ..Default::default()
    }
}

/// Handles DescribeCluster.
pub(super) fn cluster(context: &Context<'_>, request: &DescribeClusterRequest) -> DescribeClusterResponse {
    let rejection = match request.endpoint_type {
        BROKERS => None,
        CONTROLLERS => {
            Some((ErrorCode::MismatchedEndpointType, "this is a broker listener, not a controller listener"))
        }
        _ => Some((ErrorCode::UnsupportedEndpointType, "the endpoint type must be brokers or controllers")),
    };
    if let Some((code, message)) = rejection {
        let error_message = Some(message.to_owned());
        return DescribeClusterResponse { error_code: code.code(), error_message, ..Default::default() };
    }

    let wanted = context.image.brokers().filter(|broker| !broker.is_fenced || request.include_fenced_brokers);
    let brokers = wanted.filter_map(|broker| {
        let (broker_id, host, port, rack) = endpoint(context, broker)?;
        Some(DescribeClusterBroker { broker_id, host, port, rack, is_fenced: broker.is_fenced })
    });

    DescribeClusterResponse {
        cluster_id: context.image.cluster_id().to_owned(),
        controller_id: controller_id(context),
        brokers: brokers.collect(),
        cluster_authorized_operations: cluster_operations(context, request.include_cluster_authorized_operations),
        ..Default::default()
    }
}

/// Handles DescribeTopicPartitions: topics by name, from the cursor up to the partition limit.
pub(super) fn topic_partitions(
    context: &mut Context<'_>,
    request: &DescribeTopicPartitionsRequest,
) -> DescribeTopicPartitionsResponse {
    let named: BTreeSet<&str> = request.topics.iter().map(|topic| topic.name.as_str()).collect();
    if request.cursor.as_ref().is_some_and(|cursor| !is_among(cursor, &named)) {
        let refused = named.into_iter().map(|name| DescribeTopicPartitionsResponseTopic {
            error_code: ErrorCode::InvalidRequest.code(),
            name: Some(name.to_owned()),
            ..Default::default()
        });
        return DescribeTopicPartitionsResponse { topics: refused.collect(), ..Default::default() };
    }

    let (from, first) = request.cursor.as_ref().map_or(("", 0), |cursor| (&cursor.topic_name, cursor.partition_index));
    let wants_all = named.is_empty();
    let names: Box<dyn Iterator<Item = &str>> = if wants_all {
        Box::new(context.image.topics_from(from).map(|topic| &*topic.name))
    } else {
        Box::new(named.into_iter().filter(|name| *name >= from))
    };

    let limit = usize::try_from(request.response_partition_limit).unwrap_or(0);
    let mut remaining = limit.clamp(1, limits::DESCRIBED_PARTITIONS_MAX);
    let mut response = DescribeTopicPartitionsResponse::default();
    for name in names {
        if wants_all && !may_see(context, name) {
            continue;
        }
        let begin = PartitionIndex(if name == from { first } else { 0 });
        if remaining == 0 {
            response.next_cursor = Some(Cursor { topic_name: name.to_owned(), partition_index: begin.0 });
            break;
        }

        let (topic, cursor) = described_topic(context, name, begin, remaining);
        remaining -= topic.partitions.len();
        response.topics.push(topic);
        if cursor.is_some() {
            response.next_cursor = cursor;
            break;
        }
    }
    response
}

/// Whether a cursor points into what is asked for: nothing named means all.
fn is_among(cursor: &Cursor, named: &BTreeSet<&str>) -> bool {
    cursor.partition_index >= 0 && (named.is_empty() || named.contains(cursor.topic_name.as_str()))
}

fn described_topic(
    context: &mut Context<'_>,
    name: &str,
    begin: PartitionIndex,
    remaining: usize,
) -> (DescribeTopicPartitionsResponseTopic, Option<Cursor>) {
    let image = context.image;
    let resource = Resource::topic(name);
    let refuse = |code: ErrorCode, topic_authorized_operations| DescribeTopicPartitionsResponseTopic {
        error_code: code.code(),
        name: Some(name.to_owned()),
        topic_authorized_operations,
        ..Default::default()
    };

    if let Err(code) = context.require(Operation::Describe, resource) {
        return (refuse(code, NOT_ASKED), None);
    }
    let Some(topic) = image.topic(name) else {
        let code =
            check_topic_name(name).map_or(ErrorCode::InvalidTopicException, |()| ErrorCode::UnknownTopicOrPartition);
        return (refuse(code, context.operations(resource)), None);
    };

    let leader = |index, partition| context.leader_in(PartitionId { topic: topic.id, index }, partition);
    let mut rest = topic.partitions_from(begin);
    let partitions = rest.by_ref().take(remaining).map(|(index, partition)| DescribeTopicPartitionsResponsePartition {
        error_code: leader_code(leader(index, partition)).code(),
        partition_index: index.0,
        leader_id: leader_id(leader(index, partition)),
        leader_epoch: partition.leader_epoch.0,
        replica_nodes: ids(&partition.replicas),
        isr_nodes: ids(&partition.isr),
        eligible_leader_replicas: Some(ids(&partition.elr)),
        last_known_elr: Some(partition.last_known_leader.iter().map(|broker| broker.0).collect()),
        offline_replicas: offline_replicas(image, partition),
    });

    let described = DescribeTopicPartitionsResponseTopic {
        name: Some(name.to_owned()),
        topic_id: Uuid(topic.id.0),
        is_internal: topic.is_internal(),
        partitions: partitions.collect(),
        topic_authorized_operations: context.operations(resource),
        ..Default::default()
    };

    let next = rest.next();
    (described, next.map(|(index, _)| Cursor { topic_name: name.to_owned(), partition_index: index.0 }))
}

/// A broker as a client of this listener reaches it: id, host, port, rack.
pub(super) fn endpoint(context: &Context<'_>, broker: &Broker) -> Option<(i32, String, i32, Option<String>)> {
    let endpoint = broker.endpoint(context.listener_name())?;
    Some((broker.id.0, endpoint.host.clone(), endpoint.port as i32, broker.rack.clone()))
}

/// The controller id to advertise. Every broker forwards controller requests, so it is this broker, unless it is fenced
/// and therefore not listed.
fn controller_id(context: &Context<'_>) -> i32 {
    let is_told = |broker: &&Broker| !broker.is_fenced && endpoint(context, broker).is_some();
    let own = context.image.broker(context.config.node_id).filter(is_told);
    own.or_else(|| context.image.brokers().find(is_told)).map_or(-1, |broker| broker.id.0)
}

/// The replicas that do not run.
fn offline_replicas(image: &Image, partition: &Partition) -> Vec<i32> {
    let offline = partition.replicas.iter().filter(|replica| !image.is_unfenced(**replica));
    offline.map(|replica| replica.0).collect()
}

fn may_see(context: &Context<'_>, topic: &str) -> bool {
    context.may(Operation::Describe, Resource::topic(topic))
}

fn cluster_operations(context: &Context<'_>, is_asked: bool) -> i32 {
    match is_asked {
        true if context.may(Operation::Describe, Resource::CLUSTER) => context.operations(Resource::CLUSTER),
        true => 0,
        false => NOT_ASKED,
    }
}

fn leader_code(leader: Option<BrokerId>) -> ErrorCode {
    if leader.is_some() { ErrorCode::None } else { ErrorCode::LeaderNotAvailable }
}

fn leader_id(leader: Option<BrokerId>) -> i32 {
    leader.map_or(-1, |leader| leader.0)
}

fn ids(brokers: &[BrokerId]) -> Vec<i32> {
    brokers.iter().map(|broker| broker.0).collect()
}
