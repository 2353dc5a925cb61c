//! AddPartitionsToTxn and AddOffsetsToTxn.

use highwater_security::acl::{Operation, Resource};
use highwater_wire::add_partitions_to_txn::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnResult, AddPartitionsToTxnTopicResult,
    AddPartitionsToTxnTransaction,
};
use highwater_wire::{AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, ErrorCode};

use super::{Asked, TransactionsCall, ask};
use crate::gateway::call::{Context, Outcome};
use crate::gateway::gather::Gather;
use crate::ids::Producer;
use crate::metadata::{OFFSETS_TOPIC, coordinator_index, coordinator_partition, is_internal};
use crate::txn::{PartitionNames, TxnCall, TxnReply, TxnResponse};

/// The first version that only brokers send.
const BROKERS_VERSION: i16 = 4;

/// The response for one transaction, with the errors of the partitions that cannot be in any.
pub(super) type Adding = AddPartitionsToTxnResult;

impl TransactionsCall {
    /// Handles AddPartitionsToTxn. Each transaction gets all of its partitions or none; with `verify_only` they are
    /// only checked.
    ///
    /// # Errors
    /// The response to a caller without ClusterAction that uses a version for brokers.
    pub(in crate::gateway) fn add_partitions(
        context: &mut Context<'_>,
        request: AddPartitionsToTxnRequest,
    ) -> Result<Self, Outcome> {
        let is_broker = context.version >= BROKERS_VERSION;
        if is_broker {
            let refuse = |code: ErrorCode| AddPartitionsToTxnResponse { error_code: code.code(), ..Default::default() };
            context.require(Operation::ClusterAction, Resource::CLUSTER).map_err(refuse)?;
        }

        let transactions = if is_broker { request.transactions } else { vec![only_transaction(request)] };
        let mut answers = Gather::new(transactions.len());
        let mut asked = Vec::new();
        for (index, transaction) in transactions.into_iter().enumerate() {
            let producer = Producer::new(transaction.producer_id, transaction.producer_epoch);
            let partitions =
                PartitionNames::of_topics(transaction.topics.iter().map(|topic| (&topic.name, &topic.partitions)));
            let topic_results: Vec<_> =
                partitions.topics().map(|topic| look_up(context, &transaction.transactional_id, topic)).collect();
            let call = match transaction.verify_only {
                true => TxnCall::Verify { producer, partitions },
                false => TxnCall::Add { producer, partitions, bumps_epoch: is_broker },
            };

            match topic_results
                .iter()
                .flat_map(|topic| &topic.results_by_partition)
                .all(|row| row.partition_error_code == 0)
            {
                true => ask(&mut answers, index, context, &transaction.transactional_id, call),
                false => answers.set(index, Err(ErrorCode::OperationNotAttempted)),
            }
            asked.push(Adding { transactional_id: transaction.transactional_id, topic_results });
        }

        Ok(Self { asked: Asked::AddPartitions(asked), answers, awaits_producer_id: false })
    }

    /// Adds the partition that holds a group's offsets, or will when its topic is made.
    pub(in crate::gateway) fn add_offsets(context: &mut Context<'_>, request: &AddOffsetsToTxnRequest) -> Self {
        let index = match coordinator_partition(context.image, OFFSETS_TOPIC, &request.group_id) {
            Some(partition) => partition.index,
            None => coordinator_index(&request.group_id, context.config.offsets_topic.partitions),
        };
        let add = TxnCall::Add {
            producer: Producer::new(request.producer_id, request.producer_epoch),
            partitions: PartitionNames::from_iter([(OFFSETS_TOPIC, index.0)]),
            bumps_epoch: false,
        };
        let mut call = Self::new(Asked::AddOffsets, 1);
        let allowed = context.require(Operation::Write, Resource::transactional_id(&request.transactional_id));
        match allowed.and_then(|()| context.require(Operation::Read, Resource::group(&request.group_id))) {
            Ok(()) => ask(&mut call.answers, 0, context, &request.transactional_id, add),
            Err(code) => call.answers.set(0, Err(code)),
        }
        call
    }
}

/// The response, from what each transaction's coordinator says.
pub(super) fn added(mut results: Vec<Adding>, answers: &[TxnResponse], version: i16) -> AddPartitionsToTxnResponse {
    for (result, answer) in results.iter_mut().zip(answers) {
        for topic in &mut result.topic_results {
            for row in topic.results_by_partition.iter_mut().filter(|row| row.partition_error_code == 0) {
                row.partition_error_code = match answer {
                    Ok(TxnReply::Lacks(lacking)) if lacking.contains((&topic.name, row.partition_index)) => {
                        ErrorCode::TransactionAbortable.code()
                    }
                    Ok(_) => ErrorCode::None.code(),
                    Err(code) => code.code(),
                };
            }
        }
    }

    match version >= BROKERS_VERSION {
        true => AddPartitionsToTxnResponse { results_by_transaction: results, ..Default::default() },
        false => AddPartitionsToTxnResponse {
            results_by_topic_v3_and_below: results.remove(0).topic_results,
            ..Default::default()
        },
    }
}

fn only_transaction(request: AddPartitionsToTxnRequest) -> AddPartitionsToTxnTransaction {
    AddPartitionsToTxnTransaction {
        transactional_id: request.v3_and_below_transactional_id,
        producer_id: request.v3_and_below_producer_id,
        producer_epoch: request.v3_and_below_producer_epoch,
        verify_only: false,
        topics: request.v3_and_below_topics,
    }
}

fn look_up(context: &mut Context<'_>, id: &str, (name, indexes): (String, Vec<i32>)) -> AddPartitionsToTxnTopicResult {
    let allowed = if context.version < BROKERS_VERSION { require_writing(context, id, &name) } else { Ok(()) };
    let rows = indexes.into_iter().map(|partition_index| {
        let exists =
            || context.image.partition_named((&name, partition_index)).ok_or(ErrorCode::UnknownTopicOrPartition);
        let error = allowed.and_then(|()| exists()).err().unwrap_or(ErrorCode::None);
        AddPartitionsToTxnPartitionResult { partition_index, partition_error_code: error.code() }
    });
    AddPartitionsToTxnTopicResult { results_by_partition: rows.collect(), name }
}

fn require_writing(context: &mut Context<'_>, id: &str, topic: &str) -> Result<(), ErrorCode> {
    context.require(Operation::Write, Resource::transactional_id(id))?;
    if is_internal(topic) {
        context.note_denial(Operation::Write, Resource::topic(topic));
        Err(ErrorCode::TopicAuthorizationFailed)
    } else {
        context.require(Operation::Write, Resource::topic(topic))
    }
}
