//! The administrator's requests. Each can be repeated, since a response may be lost.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_client_machine::{Answer, Event, Operation, Target, TopicPartition};
use highwater_core::ids::{BrokerId, CommandId, PartitionIndex, TopicId};
use highwater_core::metadata::Image;
use highwater_sim::clock::SimTime;
use highwater_sim::tenant::Host;
use highwater_wire::create_topics::{CreatableTopic, CreatableTopicConfig, CreateTopicsRequest};
use highwater_wire::delete_groups::DeleteGroupsRequest;
use highwater_wire::delete_records::{DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic};
use highwater_wire::delete_topics::{DeleteTopicState, DeleteTopicsRequest};
use highwater_wire::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use highwater_wire::list_offsets::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic};
use highwater_wire::offset_commit::{OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use highwater_wire::offset_fetch::{OffsetFetchRequest, OffsetFetchRequestGroup};
use highwater_wire::{AnyRequest, ErrorCode, Uuid};

use crate::link::{BROKERS, Link, Owner};

const RETRY_PAUSE: Duration = Duration::from_millis(50);
const TIMEOUT_MS: i32 = 1_000;
const TOPIC_RESOURCE: i8 = 2;
const EARLIEST: i64 = -2;
const LATEST: i64 = -1;

pub(super) type Offsets = BTreeMap<TopicPartition, i64>;

/// Makes one call at a time.
pub(super) struct Caller {
    pub link: Link,
    state: State,
    /// A request for a group goes to each broker in turn, until it reaches the coordinator.
    failures: usize,
}

enum State {
    ReadyAt(SimTime),
    Waiting,
    Completed(Option<Answer>),
}

#[derive(Clone, Debug)]
pub(super) enum Call {
    /// With the number of partitions.
    CreateTopics(Vec<String>, i32),
    DeleteTopics(Vec<TopicId>),
    Configure {
        topic: String,
        key: String,
        value: String,
    },
    StartOffset(TopicPartition),
    EndOffset(TopicPartition),
    DeleteRecords(TopicPartition, i64),
    FetchOffsets(String),
    CommitOffsets(String, Offsets),
    DeleteGroup(String),
}

impl Caller {
    pub fn new() -> Self {
        Self { link: Link::new(Owner::Administrator), state: State::ReadyAt(SimTime(0)), failures: 0 }
    }

    pub fn poll(&mut self, host: &mut Host<'_>) {
        for event in self.link.poll(host) {
            if let Event::Answered { outcome, .. } = event {
                self.state = State::Completed(outcome.ok());
            }
        }
    }

    /// Must be given the same call until it returns the offsets of the response, which may be none.
    pub fn attempt(&mut self, call: &Call, image: &Image, host: &mut Host<'_>) -> Option<Offsets> {
        match &self.state {
            State::ReadyAt(at) if *at <= host.now() => {
                let coordinator = Target::Broker(BrokerId((self.failures % BROKERS) as i32 + 1));
                let (target, request) = call.request(coordinator, image);
                self.link.submit(vec![Operation::Call { id: CommandId(0), target, request: Box::new(request) }], host);
                self.state = State::Waiting;
                None
            }
            State::ReadyAt(_) | State::Waiting => None,
            State::Completed(answer) => {
                let result = answer.as_ref().and_then(|answer| call.result(answer, image));
                if result.is_none() {
                    // A client does not read the response to a call, so it would keep asking a former leader.
                    self.link.reset(host);
                    self.failures += 1;
                }
                self.state = State::ReadyAt(if result.is_some() { host.now() } else { host.now() + RETRY_PAUSE });
                result
            }
        }
    }
}

impl Call {
    fn request(&self, coordinator: Target, image: &Image) -> (Target, AnyRequest) {
        match self.clone() {
            Self::CreateTopics(names, partitions) => (Target::Controller, creation(names, partitions).into()),
            Self::DeleteTopics(ids) => {
                let topics = ids.iter().map(|id| DeleteTopicState { name: None, topic_id: Uuid(id.0) }).collect();
                (
                    Target::Controller,
                    DeleteTopicsRequest { topics, timeout_ms: TIMEOUT_MS, ..Default::default() }.into(),
                )
            }
            Self::Configure { topic, key, value } => {
                let configs = vec![AlterableConfig { name: key, config_operation: 0, value: Some(value) }];
                let resources =
                    vec![AlterConfigsResource { resource_type: TOPIC_RESOURCE, resource_name: topic, configs }];
                (Target::Controller, IncrementalAlterConfigsRequest { resources, validate_only: false }.into())
            }
            Self::StartOffset(partition) => listing(partition, EARLIEST),
            Self::EndOffset(partition) => listing(partition, LATEST),
            Self::DeleteRecords(partition, offset) => {
                let partitions = vec![DeleteRecordsPartition { partition_index: partition.index.0, offset }];
                let topics = vec![DeleteRecordsTopic { name: partition.topic.clone(), partitions }];
                (Target::Leader(partition), DeleteRecordsRequest { topics, timeout_ms: TIMEOUT_MS }.into())
            }
            Self::FetchOffsets(group_id) => {
                let groups = vec![OffsetFetchRequestGroup { group_id, topics: None, ..Default::default() }];
                (coordinator, OffsetFetchRequest { groups, require_stable: true, ..Default::default() }.into())
            }
            Self::CommitOffsets(group, offsets) => (coordinator, commit(group, &offsets, image).into()),
            Self::DeleteGroup(group) => (coordinator, DeleteGroupsRequest { groups_names: vec![group] }.into()),
        }
    }

    /// `None` if it has failed.
    fn result(&self, answer: &Answer, image: &Image) -> Option<Offsets> {
        let is_done = |code: i16, if_repeated: ErrorCode| code == 0 || code == if_repeated.code();
        let has_succeeded = match self {
            Self::CreateTopics(..) => {
                let topics = answer.decode::<CreateTopicsRequest>().ok()?.topics;
                topics.iter().all(|topic| is_done(topic.error_code, ErrorCode::TopicAlreadyExists))
            }
            Self::DeleteTopics(_) => {
                let topics = answer.decode::<DeleteTopicsRequest>().ok()?.responses;
                topics.iter().all(|topic| is_done(topic.error_code, ErrorCode::UnknownTopicId))
            }
            Self::Configure { .. } => {
                answer.decode::<IncrementalAlterConfigsRequest>().ok()?.responses.pop()?.error_code == 0
            }
            Self::StartOffset(partition) | Self::EndOffset(partition) => {
                let row = answer.decode::<ListOffsetsRequest>().ok()?.topics.pop()?.partitions.pop()?;
                return (row.error_code == 0).then(|| [(partition.clone(), row.offset)].into());
            }
            Self::DeleteRecords(..) => {
                answer.decode::<DeleteRecordsRequest>().ok()?.topics.pop()?.partitions.pop()?.error_code == 0
            }
            Self::FetchOffsets(_) => return committed_offsets(answer, image),
            Self::CommitOffsets(..) => {
                let topics = answer.decode::<OffsetCommitRequest>().ok()?.topics;
                topics.iter().flat_map(|topic| &topic.partitions).all(|row| row.error_code == 0)
            }
            Self::DeleteGroup(_) => {
                let group = answer.decode::<DeleteGroupsRequest>().ok()?.results.pop()?;
                is_done(group.error_code, ErrorCode::GroupIdNotFound)
            }
        };
        has_succeeded.then(Offsets::new)
    }
}

fn creation(names: Vec<String>, partitions: i32) -> CreateTopicsRequest {
    let configs = [("min.insync.replicas", "2"), ("message.timestamp.after.max.ms", "9223372036854775807")]
        .map(|(name, value)| CreatableTopicConfig { name: name.to_owned(), value: Some(value.to_owned()) });
    let topic = |name| CreatableTopic {
        name,
        num_partitions: partitions,
        replication_factor: BROKERS as i16,
        configs: configs.to_vec(),
        ..Default::default()
    };
    CreateTopicsRequest { topics: names.into_iter().map(topic).collect(), timeout_ms: TIMEOUT_MS, validate_only: false }
}

fn listing(partition: TopicPartition, timestamp: i64) -> (Target, AnyRequest) {
    let partitions = vec![ListOffsetsPartition { partition_index: partition.index.0, timestamp, ..Default::default() }];
    let topics = vec![ListOffsetsTopic { name: partition.topic.clone(), partitions }];
    (Target::Leader(partition), ListOffsetsRequest { replica_id: -1, topics, ..Default::default() }.into())
}

fn commit(group_id: String, offsets: &Offsets, image: &Image) -> OffsetCommitRequest {
    let mut topics = Vec::new();
    for topic in image.topics() {
        let row = |(partition, offset): (&TopicPartition, &i64)| OffsetCommitRequestPartition {
            partition_index: partition.index.0,
            committed_offset: *offset,
            ..Default::default()
        };
        let partitions: Vec<_> =
            offsets.iter().filter(|(partition, _)| partition.topic == *topic.name).map(row).collect();
        if !partitions.is_empty() {
            topics.push(OffsetCommitRequestTopic {
                name: topic.name.to_string(),
                topic_id: Uuid(topic.id.0),
                partitions,
            });
        }
    }
    OffsetCommitRequest { group_id, topics, ..Default::default() }
}

fn committed_offsets(answer: &Answer, image: &Image) -> Option<Offsets> {
    let group = answer.decode::<OffsetFetchRequest>().ok()?.groups.pop().filter(|group| group.error_code == 0)?;
    let mut offsets = Offsets::new();
    for topic in group.topics {
        let name = image.topic_by_id(TopicId(topic.topic_id.0)).map_or(topic.name, |known| known.name.to_string());
        for row in topic.partitions {
            if row.error_code != 0 {
                return None;
            }
            offsets.insert(TopicPartition::new(&name, PartitionIndex(row.partition_index)), row.committed_offset);
        }
    }
    Some(offsets)
}
