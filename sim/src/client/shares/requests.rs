//! Builds the requests of the share groups' clients.

use std::collections::BTreeMap;

use highwater_client_machine::admin::share_groups;
use highwater_wire::alter_partition_reassignments::{ReassignablePartition, ReassignableTopic};
use highwater_wire::create_topics::{CreatableTopic, CreatableTopicConfig};
use highwater_wire::delete_records::{DeleteRecordsPartition, DeleteRecordsTopic};
use highwater_wire::describe_share_group_offsets::DescribeShareGroupOffsetsRequestGroup;
use highwater_wire::incremental_alter_configs::{AlterConfigsResource, AlterableConfig};
use highwater_wire::share_acknowledge::{
    AcknowledgePartition, AcknowledgeTopic, AcknowledgeType, AcknowledgementBatch,
};
use highwater_wire::share_fetch::FetchTopic;
use highwater_wire::{
    AlterPartitionReassignmentsRequest, AlterShareGroupOffsetsRequest, CreateTopicsRequest, DeleteRecordsRequest,
    DescribeShareGroupOffsetsRequest, IncrementalAlterConfigsRequest, ShareAcknowledgeRequest, ShareFetchRequest,
};

use crate::options::{Cleanup, ShareGroupOptions, ShareOptions};
use crate::oracle::shares::{JOBS, Job, LETTERS};
use crate::rng::Stream;

/// The type of a group among the resources that can be configured.
const GROUP_RESOURCE: i8 = 32;

const MIN_ISR: &str = "min.insync.replicas";

/// Acknowledgements by partition.
pub type Batches = BTreeMap<i32, Vec<AcknowledgementBatch>>;

pub fn configure(groups: &[ShareGroupOptions]) -> IncrementalAlterConfigsRequest {
    IncrementalAlterConfigsRequest { resources: groups.iter().map(settings_of).collect(), validate_only: false }
}

fn settings_of(group: &ShareGroupOptions) -> AlterConfigsResource {
    let mut configs = vec![
        ("share.auto.offset.reset", "earliest".to_owned()),
        ("share.record.lock.duration.ms", group.lock.as_millis().to_string()),
    ];
    if group.has_defaults {
        return alteration(group, configs);
    }

    configs.extend([
        ("share.delivery.count.limit", group.deliveries_max.to_string()),
        ("share.partition.max.record.locks", group.locks_max.to_string()),
        ("share.partition.max.unfinished.records", group.unfinished_max.to_string()),
        ("share.retry.backoff.ms", group.backoff.as_millis().to_string()),
        ("share.retry.backoff.max.ms", group.backoff_max.as_millis().to_string()),
        ("share.delivery.delay.ms", group.delay.as_millis().to_string()),
        ("errors.deadletterqueue.copy.record.enable", group.copies_records.to_string()),
    ]);
    configs.extend(group.orders_by_key.then(|| ("share.ordering", "key".to_owned())));
    configs.extend((!group.reads_committed).then(|| ("share.isolation.level", "read_uncommitted".to_owned())));
    configs.extend(group.has_letters.then(|| ("errors.deadletterqueue.topic.name", LETTERS.to_owned())));
    alteration(group, configs)
}

pub fn set_letter_topic(group: &ShareGroupOptions) -> IncrementalAlterConfigsRequest {
    let setting = ("errors.deadletterqueue.topic.name", LETTERS.to_owned());
    IncrementalAlterConfigsRequest { resources: vec![alteration(group, vec![setting])], validate_only: false }
}

/// Changes one setting, but never so that the group promises less than with its drawn settings.
pub fn change_setting(group: &ShareGroupOptions, rng: &mut Stream) -> IncrementalAlterConfigsRequest {
    let extra_ms = u128::from(rng.below(200));
    let setting = match rng.below(8) {
        0 => ("share.record.lock.duration.ms", (group.lock.as_millis() + extra_ms).to_string()),
        1 => ("share.retry.backoff.ms", (group.backoff.as_millis() + extra_ms).to_string()),
        2 => ("share.partition.max.record.locks", rng.skewed(1, 2_000).to_string()),
        3 => ("share.partition.max.unfinished.records", rng.skewed(3, 2_000).to_string()),
        4 if !group.orders_by_key => ("share.ordering", (*rng.pick(&["key", "none"])).to_owned()),
        5 if !group.reads_committed => {
            ("share.isolation.level", (*rng.pick(&["read_committed", "read_uncommitted"])).to_owned())
        }
        _ => ("share.delivery.delay.ms", (group.delay.as_millis() + extra_ms).to_string()),
    };
    IncrementalAlterConfigsRequest { resources: vec![alteration(group, vec![setting])], validate_only: false }
}

pub fn reassign(partition_index: i32, replicas: Vec<i32>) -> AlterPartitionReassignmentsRequest {
    let partitions = vec![ReassignablePartition { partition_index, replicas: Some(replicas) }];
    let topics = vec![ReassignableTopic { name: JOBS.to_owned(), partitions }];
    AlterPartitionReassignmentsRequest { topics, ..Default::default() }
}

pub fn reset_to_beginning(group: &str, partitions: i32) -> AlterShareGroupOffsetsRequest {
    share_groups::alter_offsets(group, &(0..partitions).map(|index| ((JOBS.to_owned(), index), 0)).collect())
}

fn alteration(group: &ShareGroupOptions, configs: Vec<(&str, String)>) -> AlterConfigsResource {
    let set = |(name, value): (&str, _)| AlterableConfig { name: name.into(), config_operation: 0, value: Some(value) };
    let configs = configs.into_iter().map(set).collect();
    AlterConfigsResource { resource_type: GROUP_RESOURCE, resource_name: group.name.clone(), configs }
}

pub fn create_jobs(options: &ShareOptions, brokers: usize) -> CreateTopicsRequest {
    let segment_bytes = options.segment_bytes.to_string();
    let mut configs = vec![("internal.segment.bytes", segment_bytes.as_str())];
    match options.cleanup {
        Cleanup::Never | Cleanup::DeleteRecords => {}
        Cleanup::Compaction => configs.extend([("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0")]),
        Cleanup::Retention => configs.push(("retention.bytes", "1024")),
    }
    if options.is_unclean {
        configs.extend([("unclean.leader.election.enable", "true"), (MIN_ISR, "1")]);
        return create(JOBS, options.partitions, 2, &configs);
    }
    create(JOBS, options.partitions, brokers, &configs)
}

pub fn create_letters(options: &ShareOptions, brokers: usize) -> CreateTopicsRequest {
    create(LETTERS, options.partitions.min(2), brokers, &[("errors.deadletterqueue.group.enable", "true")])
}

/// With two or more brokers every committed record is on two disks, as the fault budget requires.
fn create(name: &str, partitions: i32, brokers: usize, configs: &[(&str, &str)]) -> CreateTopicsRequest {
    let mut common = vec![(MIN_ISR, if brokers > 1 { "2" } else { "1" }), ("retention.ms", "-1")];
    common.retain(|(key, _)| configs.iter().all(|(own, _)| own != key));
    let config = |&(name, value): &(&str, &str)| CreatableTopicConfig { name: name.into(), value: Some(value.into()) };
    let topic = CreatableTopic {
        name: name.to_owned(),
        num_partitions: partitions,
        replication_factor: brokers.min(3) as i16,
        configs: common.iter().chain(configs).map(config).collect(),
        ..Default::default()
    };
    CreateTopicsRequest { topics: vec![topic], ..Default::default() }
}

pub fn delete_records(partition_index: i32, offset: i64) -> DeleteRecordsRequest {
    let partitions = vec![DeleteRecordsPartition { partition_index, offset }];
    DeleteRecordsRequest { topics: vec![DeleteRecordsTopic { name: JOBS.to_owned(), partitions }], timeout_ms: 500 }
}

pub fn describe_offsets(group: &str) -> DescribeShareGroupOffsetsRequest {
    let group = DescribeShareGroupOffsetsRequestGroup { group_id: group.to_owned(), topics: None };
    DescribeShareGroupOffsetsRequest { groups: vec![group] }
}

/// Joins ascending acknowledgements into ranges, with one type where all offsets have the same.
pub fn batches(acknowledgements: impl Iterator<Item = (Job, AcknowledgeType)>) -> Batches {
    let mut batches = Batches::new();
    for (Job { partition, offset, .. }, kind) in acknowledgements {
        let ranges = batches.entry(partition).or_default();
        match ranges.last_mut().filter(|last| last.last_offset + 1 == offset) {
            Some(last) => {
                last.last_offset = offset;
                last.acknowledge_types.push(kind as i8);
            }
            None => ranges.push(batch(offset, offset, &[kind as i8])),
        }
    }

    for AcknowledgementBatch { acknowledge_types: types, .. } in batches.values_mut().flatten() {
        if types.iter().all(|kind| *kind == types[0]) {
            types.truncate(1);
        }
    }
    batches
}

/// Acknowledgements around an offset that a broker must reject.
pub fn malformed(offset: i64, rng: &mut Stream) -> Vec<AcknowledgementBatch> {
    const ACCEPT: i8 = AcknowledgeType::Accept as i8;
    match rng.below(8) {
        0 => vec![batch(offset + 1, offset, &[ACCEPT])],
        1 => vec![batch(offset, offset, &[ACCEPT]); 2],
        2 => vec![batch(offset + 1, offset + 1, &[ACCEPT]), batch(offset, offset, &[ACCEPT])],
        3 => vec![batch(offset, offset, &[ACCEPT, ACCEPT])],
        4 => vec![batch(offset, offset, &[])],
        5 => vec![batch(offset, offset, &[*rng.pick(&[-1, AcknowledgeType::Renew as i8, 5])])],
        6 => vec![batch(i64::MIN, offset, &[ACCEPT])],
        _ => vec![batch(offset, i64::MAX - rng.below(2) as i64, &[ACCEPT])],
    }
}

fn batch(first_offset: i64, last_offset: i64, types: &[i8]) -> AcknowledgementBatch {
    AcknowledgementBatch { first_offset, last_offset, acknowledge_types: types.to_vec() }
}

/// The request with only the acknowledgements of a fetch.
pub fn without_fetch(request: ShareFetchRequest) -> ShareAcknowledgeRequest {
    let convert = |topic: FetchTopic| {
        let partitions = topic.partitions.into_iter().map(|row| AcknowledgePartition {
            partition_index: row.partition_index,
            acknowledgement_batches: row.acknowledgement_batches,
        });
        AcknowledgeTopic { topic_id: topic.topic_id, partitions: partitions.collect() }
    };
    let ShareFetchRequest { group_id, member_id, share_session_epoch, is_renew_ack, topics, .. } = request;
    let topics = topics.into_iter().map(convert).collect();
    ShareAcknowledgeRequest { group_id, member_id, share_session_epoch, is_renew_ack, topics }
}
