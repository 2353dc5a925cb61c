//! The changes of topics and their records.

use highwater_wire::{
    CreatePartitionsRequest, CreatePartitionsResponse, CreateTopicsRequest, CreateTopicsResponse, DeleteRecordsRequest,
    DeleteRecordsResponse, DeleteTopicsRequest, DeleteTopicsResponse, ErrorCode, WriteTxnMarkersRequest,
    WriteTxnMarkersResponse,
};

use super::changes::{Changes, Codes};
use super::configs::setting;
use crate::config::topic_key;
use crate::gateway::call::Context;

pub(super) const TOPIC: &str = "Topic";

pub(super) fn create(request: &CreateTopicsRequest, response: &CreateTopicsResponse, changes: &mut Changes<'_>) {
    let codes = Codes::new(response.topics.iter().map(|row| (&row.name, row.error_code)));
    let or_default = |count: i32| if count == -1 { "default".to_owned() } else { count.to_string() };

    for topic in &request.topics {
        let (partitions, replicas) = match topic.assignments.first() {
            Some(first) => (topic.assignments.len().to_string(), first.broker_ids.len().to_string()),
            None => (or_default(topic.num_partitions), or_default(topic.replication_factor.into())),
        };

        let code = codes.of(&topic.name);
        changes.add(TOPIC, &topic.name, code, format_args!("partitions={partitions}, replicas={replicas}"));
        for config in &topic.configs {
            changes.add(TOPIC, &topic.name, code, setting(topic_key, &config.name, config.value.as_deref()));
        }
    }
}

/// Reports the topics that a Metadata request has asked the controller for. Without a response, they may yet exist.
pub(in crate::gateway) fn report_automatic(
    context: &mut Context<'_>,
    names: &[String],
    response: Option<&CreateTopicsResponse>,
) {
    let mut changes = Changes::new(context.image, response.is_some());
    create_automatically(names, response, &mut changes);
    changes.report(context.caller, context.out);
}

pub(super) fn create_automatically(
    names: &[String],
    response: Option<&CreateTopicsResponse>,
    changes: &mut Changes<'_>,
) {
    let rows = response.into_iter().flat_map(|response| &response.topics);
    let codes = Codes::new(rows.map(|row| (&row.name, row.error_code)));

    for name in names.iter().filter(|name| codes.of(name) != ErrorCode::TopicAlreadyExists.code()) {
        changes.add(TOPIC, name, codes.of(name), "automatic creation");
    }
}

pub(super) fn grow(request: &CreatePartitionsRequest, response: &CreatePartitionsResponse, changes: &mut Changes<'_>) {
    let codes = Codes::new(response.results.iter().map(|row| (&row.name, row.error_code)));
    for topic in &request.topics {
        changes.add(TOPIC, &topic.name, codes.of(&topic.name), format_args!("partitions={}", topic.count));
    }
}

pub(super) fn delete(request: &DeleteTopicsRequest, response: &DeleteTopicsResponse, changes: &mut Changes<'_>) {
    for row in &response.responses {
        let name = changes.topic_name(row.name.as_deref().unwrap_or_default(), row.topic_id);
        changes.add(TOPIC, &name, row.error_code, "");
    }
    if !response.responses.is_empty() {
        return;
    }

    let unknown = ErrorCode::UnknownServerError.code();
    for name in &request.topic_names {
        changes.add(TOPIC, name, unknown, "");
    }
    for topic in &request.topics {
        let name = changes.topic_name(topic.name.as_deref().unwrap_or_default(), topic.topic_id);
        changes.add(TOPIC, &name, unknown, "");
    }
}

pub(super) fn delete_records(
    request: &DeleteRecordsRequest,
    response: &DeleteRecordsResponse,
    changes: &mut Changes<'_>,
) {
    let codes = Codes::new(
        response
            .topics
            .iter()
            .flat_map(|topic| topic.partitions.iter().map(|row| ((&topic.name, row.partition_index), row.error_code))),
    );

    for topic in &request.topics {
        for partition in &topic.partitions {
            let index = partition.partition_index;
            let end = if partition.offset == -1 { "the end".to_owned() } else { partition.offset.to_string() };
            changes.add(
                TOPIC,
                &topic.name,
                codes.of((&topic.name, index)),
                format_args!("partition {index} before {end}"),
            );
        }
    }
}

/// An operator ends a hanging transaction.
pub(super) fn write_markers(
    request: &WriteTxnMarkersRequest,
    response: &WriteTxnMarkersResponse,
    changes: &mut Changes<'_>,
) {
    let topics =
        response.markers.iter().flat_map(|marker| marker.topics.iter().map(|topic| (marker.producer_id, topic)));
    let codes = Codes::new(topics.flat_map(|(producer, topic)| {
        topic.partitions.iter().map(move |row| ((producer, &topic.name, row.partition_index), row.error_code))
    }));

    for marker in &request.markers {
        let producer = marker.producer_id;
        let end = if marker.transaction_result { "commit" } else { "abort" };
        for topic in &marker.topics {
            for index in &topic.partition_indexes {
                let code = codes.of((producer, &topic.name, *index));
                changes.add(TOPIC, &topic.name, code, format_args!("{end} producer {producer} in partition {index}"));
            }
        }
    }
}
