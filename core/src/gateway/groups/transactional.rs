//! TxnOffsetCommit, translated to OffsetCommit.

use highwater_wire::offset_commit::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use highwater_wire::txn_offset_commit::{TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic};
use highwater_wire::{
    ErrorCode, OffsetCommitRequest, OffsetCommitResponse, TxnOffsetCommitRequest, TxnOffsetCommitResponse,
};

use super::{Assemble, GroupsCall};
use crate::gateway::call::Context;
use crate::group::CommitKind;
use crate::ids::Producer;
use crate::message::InTransaction;

/// The first version whose clients ask again while the coordinator loads.
const LOADING_VERSION: i16 = 2;

/// The first version that knows TRANSACTION_ABORTABLE.
const ABORTABLE_VERSION: i16 = 4;

/// The first version that needs no AddOffsetsToTxn (KIP-890).
const ADDS_PARTITION_VERSION: i16 = 5;

/// The first version that names topics by id, and has the errors of the consumer protocol (KIP-1319).
pub(super) const TOPIC_ID_VERSION: i16 = 6;

impl GroupsCall {
    /// Stores offsets that count if a transaction commits.
    pub(in crate::gateway) fn commit_in_transaction(
        context: &mut Context<'_>,
        request: TxnOffsetCommitRequest,
    ) -> Self {
        let topics = request.topics.into_iter().map(|topic| {
            let partitions = topic.partitions.into_iter().map(|row| OffsetCommitRequestPartition {
                partition_index: row.partition_index,
                committed_offset: row.committed_offset,
                committed_leader_epoch: row.committed_leader_epoch,
                committed_metadata: row.committed_metadata,
            });
            OffsetCommitRequestTopic { name: topic.name, topic_id: topic.topic_id, partitions: partitions.collect() }
        });

        let commit = OffsetCommitRequest {
            group_id: request.group_id,
            generation_id_or_member_epoch: request.generation_id,
            member_id: request.member_id,
            group_instance_id: request.group_instance_id,
            topics: topics.collect(),
            ..Default::default()
        };

        let transaction = InTransaction {
            id: request.transactional_id.into(),
            adds_partition: context.version >= ADDS_PARTITION_VERSION,
        };
        let kind = CommitKind::Transactional(Producer::new(request.producer_id, request.producer_epoch), transaction);
        Self::commit_as(context, commit, kind, Assemble::CommitInTransaction)
    }
}

/// The response, with the errors that its version knows.
pub(super) fn committed(response: OffsetCommitResponse, version: i16) -> TxnOffsetCommitResponse {
    let known = |code| match ErrorCode::try_from(code) {
        Ok(ErrorCode::CoordinatorLoadInProgress) if version < LOADING_VERSION => {
            ErrorCode::CoordinatorNotAvailable.code()
        }
        Ok(ErrorCode::TransactionAbortable) if version < ABORTABLE_VERSION => ErrorCode::InvalidTxnState.code(),
        Ok(ErrorCode::GroupIdNotFound | ErrorCode::StaleMemberEpoch) if version < TOPIC_ID_VERSION => {
            ErrorCode::IllegalGeneration.code()
        }
        _ => code,
    };

    let topics = response.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|row| TxnOffsetCommitResponsePartition {
            partition_index: row.partition_index,
            error_code: known(row.error_code),
        });
        TxnOffsetCommitResponseTopic { partitions: partitions.collect(), name: topic.name, topic_id: topic.topic_id }
    });
    TxnOffsetCommitResponse { topics: topics.collect(), ..Default::default() }
}
