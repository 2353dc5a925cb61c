//! Builds a transactional producer's requests to its coordinators, and parses the responses.

use std::collections::BTreeMap;

use highwater_base::ids::{BrokerId, Producer};
use highwater_wire::add_partitions_to_txn::AddPartitionsToTxnTopic;
use highwater_wire::records::ControlType;
use highwater_wire::txn_offset_commit::{TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic};
use highwater_wire::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, AnyRequest, DecodeError, EndTxnRequest, ErrorCode,
    FindCoordinatorRequest, InitProducerIdRequest, TxnOffsetCommitRequest, Uuid,
};

use super::GroupOffsets;
use crate::admin::{by_topic, coordinators, transactions};
use crate::{Answer, TopicPartition, TransactionalConfig, error_of};

/// The last version of AddPartitionsToTxn that is for clients.
const ADD_PARTITIONS_VERSION_MAX: i16 = 3;

/// The last versions of EndTxn and TxnOffsetCommit for a producer that keeps its epoch.
const SAME_EPOCH_VERSION_MAX: i16 = 4;

/// The last version of TxnOffsetCommit that names topics.
const OFFSETS_BY_NAME_VERSION_MAX: i16 = 5;

/// The kind of coordinator.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Role {
    Transactions,
    Group(String),
}

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Question {
    Find(Role),
    Init,
    AddPartitions(Vec<TopicPartition>),
    AddOffsets(GroupOffsets),
    CommitOffsets(GroupOffsets),
    End(ControlType),
}

/// The content of a successful response.
#[derive(Clone, Copy)]
pub(super) enum Reply {
    Coordinator(BrokerId),
    Producer(Producer),
    Done,
}

impl Question {
    /// The coordinator that it is for, or about.
    pub fn role(&self) -> Role {
        match self {
            Self::Find(role) => role.clone(),
            Self::CommitOffsets(offsets) => Role::Group(offsets.group.clone()),
            Self::Init | Self::AddPartitions(_) | Self::AddOffsets(_) | Self::End(_) => Role::Transactions,
        }
    }

    /// The request, and the last version in which it means what is wanted.
    pub fn request(
        &self,
        config: &TransactionalConfig,
        producer: Producer,
        metadata: &BTreeMap<TopicPartition, String>,
    ) -> (AnyRequest, i16) {
        let (transactional_id, producer_id, producer_epoch) = (config.id.clone(), producer.id.0, producer.epoch.0);
        let by_protocol = if config.bumps_epochs { i16::MAX } else { SAME_EPOCH_VERSION_MAX };
        match self {
            Self::Find(role) => {
                let (key_type, key) = match role {
                    Role::Group(group) => (FindCoordinatorRequest::GROUPS, group.clone()),
                    Role::Transactions => (FindCoordinatorRequest::TRANSACTIONS, transactional_id),
                };
                (coordinators::find(key_type, &key).into(), i16::MAX)
            }
            Self::Init => {
                let transaction_timeout_ms = i32::try_from(config.timeout.as_millis()).unwrap_or(i32::MAX);
                let mut request = transactions::init_producer(Some(transactional_id), transaction_timeout_ms);
                request.producer_id = producer_id;
                request.producer_epoch = producer_epoch;
                (request.into(), i16::MAX)
            }
            Self::AddPartitions(partitions) => {
                (add_partitions(transactional_id, producer, partitions).into(), ADD_PARTITIONS_VERSION_MAX)
            }
            Self::AddOffsets(offsets) => {
                let group_id = offsets.group.clone();
                (AddOffsetsToTxnRequest { transactional_id, producer_id, producer_epoch, group_id }.into(), i16::MAX)
            }
            Self::CommitOffsets(offsets) => {
                let request = commit_offsets(transactional_id, producer, offsets, metadata);
                let has_ids = request.topics.iter().all(|topic| topic.topic_id != Uuid::ZERO);
                (request.into(), if has_ids { by_protocol } else { by_protocol.min(OFFSETS_BY_NAME_VERSION_MAX) })
            }
            Self::End(control) => {
                let committed = *control == ControlType::Commit;
                (EndTxnRequest { transactional_id, producer_id, producer_epoch, committed }.into(), by_protocol)
            }
        }
    }

    /// Parses the response, or returns its first error that is not the consequence of another.
    pub fn parse_reply(&self, answer: &Answer) -> Result<Reply, ErrorCode> {
        let (codes, heard) = self.decode(answer).map_err(|_| ErrorCode::UnknownServerError)?;
        codes
            .into_iter()
            .filter_map(error_of)
            .min_by_key(|code| *code == ErrorCode::OperationNotAttempted)
            .map_or(Ok(heard), Err)
    }

    fn decode(&self, answer: &Answer) -> Result<(Vec<i16>, Reply), DecodeError> {
        let given = |id: i64, epoch| if id < 0 { Reply::Done } else { Reply::Producer(Producer::new(id, epoch)) };
        Ok(match self {
            Self::Find(_) => match answer.decode::<FindCoordinatorRequest>()?.coordinators.first() {
                Some(found) => (vec![found.error_code], Reply::Coordinator(BrokerId(found.node_id))),
                None => (vec![ErrorCode::UnknownServerError.code()], Reply::Done),
            },
            Self::Init => {
                let response = answer.decode::<InitProducerIdRequest>()?;
                (vec![response.error_code], given(response.producer_id, response.producer_epoch))
            }
            Self::AddPartitions(_) => {
                let topics = answer.decode::<AddPartitionsToTxnRequest>()?.results_by_topic_v3_and_below;
                let rows = topics.iter().flat_map(|topic| &topic.results_by_partition);
                (rows.map(|row| row.partition_error_code).collect(), Reply::Done)
            }
            Self::AddOffsets(_) => (vec![answer.decode::<AddOffsetsToTxnRequest>()?.error_code], Reply::Done),
            Self::CommitOffsets(_) => {
                let topics = answer.decode::<TxnOffsetCommitRequest>()?.topics;
                (topics.iter().flat_map(|topic| &topic.partitions).map(|row| row.error_code).collect(), Reply::Done)
            }
            Self::End(_) => {
                let response = answer.decode::<EndTxnRequest>()?;
                (vec![response.error_code], given(response.producer_id, response.producer_epoch))
            }
        })
    }
}

fn add_partitions(id: String, producer: Producer, partitions: &[TopicPartition]) -> AddPartitionsToTxnRequest {
    let topics = by_topic(partitions.iter().map(|partition| (partition, partition.index.0))).into_iter();
    AddPartitionsToTxnRequest {
        v3_and_below_transactional_id: id,
        v3_and_below_producer_id: producer.id.0,
        v3_and_below_producer_epoch: producer.epoch.0,
        v3_and_below_topics: topics.map(|(name, partitions)| AddPartitionsToTxnTopic { name, partitions }).collect(),
        ..Default::default()
    }
}

fn commit_offsets(
    transactional_id: String,
    producer: Producer,
    read: &GroupOffsets,
    metadata: &BTreeMap<TopicPartition, String>,
) -> TxnOffsetCommitRequest {
    let rows = read.offsets.iter().map(|(partition, offset)| {
        let (partition_index, committed_offset) = (partition.index.0, offset.0);
        let mut row = TxnOffsetCommitRequestPartition { partition_index, committed_offset, ..Default::default() };
        row.committed_metadata = metadata.get(partition).cloned().or(row.committed_metadata);
        (partition, row)
    });
    let topics = by_topic(rows).into_iter().map(|(name, partitions)| TxnOffsetCommitRequestTopic {
        topic_id: read.topic_ids.get(&name).map_or(Uuid::ZERO, |id| Uuid(id.0)),
        name,
        partitions,
    });
    TxnOffsetCommitRequest {
        transactional_id,
        group_id: read.group.clone(),
        producer_id: producer.id.0,
        producer_epoch: producer.epoch.0,
        generation_id: read.generation,
        member_id: read.member_id.clone(),
        group_instance_id: None,
        topics: topics.collect(),
    }
}
