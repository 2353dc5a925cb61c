//! The three cases of docs/transactions.md in which the brokers respond differently. Random sequences rarely reach them.

use highwater_wire::offset_fetch::OffsetFetchRequestTopic;
use highwater_wire::records::Batches;
use highwater_wire::txn_offset_commit::{TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic};
use highwater_wire::{
    AddOffsetsToTxnRequest, AnyResponse, ErrorCode, OffsetFetchRequest, Records, TxnOffsetCommitRequest, fetch,
};

use super::script::Script;
use super::{GROUP, TOPIC};
use crate::Failure;
use crate::differences::Known;
use crate::run::Brokers;
use crate::side::Answer;

const FIRST: &str = "keeps";
const SECOND: &str = "follows";
const ACCEPTED: [ErrorCode; 2] = [ErrorCode::None; 2];

/// Plays the cases on both brokers.
///
/// # Errors
/// A broker cannot be reached, or does not respond as a case describes.
pub fn play(brokers: &mut impl Brokers, known: &mut Known) -> Result<(), Failure> {
    resent_batch(Script::begin(brokers, known, &[FIRST])?)?;
    superseded_commit(Script::begin(brokers, known, &[FIRST, SECOND])?)?;
    abort_after_the_records(Script::begin(brokers, known, &[FIRST, SECOND])?)
}

/// A producer resends a committed batch between two transactions, and then sends its next one.
///
/// Both brokers reject the resent batch. Kafka then rejects the next one too, because it still waits for the sequence
/// that it failed to verify. Highwater accepts it, and its log has each record once.
fn resent_batch(mut script: Script<'_, impl Brokers>) -> Result<(), Failure> {
    script.add_partition(FIRST)?;
    script.produce(FIRST, 0, ACCEPTED)?;
    script.commit(FIRST)?;
    script.produce(FIRST, 0, [ErrorCode::TransactionAbortable; 2])?;
    script.add_partition(FIRST)?;
    script.produce(FIRST, 1, [ErrorCode::OutOfOrderSequenceNumber, ErrorCode::None])?;
    script.commit(FIRST)?;

    let sequences = first_sequences(fetched(&script.fetch_committed()?.highwater)?)?;
    if sequences != [0, 1] {
        return Err(format!("after a resent batch, Highwater's log has the sequences {sequences:?}").into());
    }
    Ok(())
}

/// Two transactions commit an offset for one partition, and the later one ends first.
///
/// Only Kafka makes a reader wait for the earlier one. Highwater's response is final: both brokers still return the
/// later offset after the earlier transaction has been committed.
fn superseded_commit(mut script: Script<'_, impl Brokers>) -> Result<(), Failure> {
    commit_offset(&mut script, FIRST, 10)?;
    commit_offset(&mut script, SECOND, 20)?;
    expect_stable_offsets(&mut script, [None, None])?;
    script.commit(SECOND)?;
    expect_stable_offsets(&mut script, [None, Some(20)])?;
    script.commit(FIRST)?;
    expect_stable_offsets(&mut script, [Some(20), Some(20)])
}

/// A transaction is aborted behind one that is still open, so a `read_committed` consumer gets none of its records.
///
/// Only Kafka lists it in the response, which the comparison ignores.
fn abort_after_the_records(mut script: Script<'_, impl Brokers>) -> Result<(), Failure> {
    script.add_partition(FIRST)?;
    script.produce(FIRST, 0, ACCEPTED)?;
    script.abort(FIRST)?;
    script.add_partition(FIRST)?;
    script.produce(FIRST, 1, ACCEPTED)?;
    script.add_partition(SECOND)?;
    script.produce(SECOND, 0, ACCEPTED)?;
    script.abort(SECOND)?;

    let outcome = script.fetch_committed()?;
    let listed = [aborted_offsets(fetched(&outcome.kafka)?), aborted_offsets(fetched(&outcome.highwater)?)];
    if listed != [vec![0, 3], vec![0]] || !outcome.differences.is_empty() {
        return Err(format!("with an abort after the returned records: {outcome:?}").into());
    }
    Ok(())
}

fn commit_offset(script: &mut Script<'_, impl Brokers>, id: &str, committed_offset: i64) -> Result<(), Failure> {
    let producer = script.producer(id)?;
    let add = AddOffsetsToTxnRequest {
        transactional_id: id.to_owned(),
        producer_id: producer.id,
        producer_epoch: producer.epoch,
        group_id: GROUP.to_owned(),
    };
    let partitions = vec![TxnOffsetCommitRequestPartition { committed_offset, ..Default::default() }];
    let commit = TxnOffsetCommitRequest {
        transactional_id: id.to_owned(),
        group_id: GROUP.to_owned(),
        producer_id: producer.id,
        producer_epoch: producer.epoch,
        topics: vec![TxnOffsetCommitRequestTopic { name: TOPIC.to_owned(), partitions, ..Default::default() }],
        ..Default::default()
    };

    script.ask(add.into(), 4)?;
    script.ask(commit.into(), 4)?;
    Ok(())
}

/// `expected` has Kafka's offset, and then Highwater's. `None` stands for `UNSTABLE_OFFSET_COMMIT`.
fn expect_stable_offsets(script: &mut Script<'_, impl Brokers>, expected: [Option<i64>; 2]) -> Result<(), Failure> {
    let topics = Some(vec![OffsetFetchRequestTopic { name: TOPIC.to_owned(), partition_indexes: vec![0] }]);
    let request = OffsetFetchRequest { group_id: GROUP.to_owned(), topics, require_stable: true, ..Default::default() };
    let outcome = script.ask(request.into(), 7)?;

    for (answer, expected) in [outcome.kafka, outcome.highwater].iter().zip(expected) {
        let Answer::Response(AnyResponse::OffsetFetch(response)) = answer else {
            return Err(format!("{answer:?} is no response to OffsetFetch").into());
        };
        let row = &response.topics[0].partitions[0];
        let offset = (row.error_code != ErrorCode::UnstableOffsetCommit.code()).then_some(row.committed_offset);
        if offset != expected {
            return Err(format!("around a superseded commit: {answer:?}, not {expected:?}").into());
        }
    }
    Ok(())
}

fn fetched(answer: &Answer) -> Result<&fetch::PartitionData, Failure> {
    match answer {
        Answer::Response(AnyResponse::Fetch(response)) => Ok(&response.responses[0].partitions[0]),
        _ => Err(format!("{answer:?} is no response to Fetch").into()),
    }
}

/// The first offset of each aborted transaction that a response lists.
fn aborted_offsets(partition: &fetch::PartitionData) -> Vec<i64> {
    partition.aborted_transactions.iter().flatten().map(|transaction| transaction.first_offset).collect()
}

/// The first sequence of each batch that is not a marker.
fn first_sequences(partition: &fetch::PartitionData) -> Result<Vec<i32>, Failure> {
    let Records::Inline(bytes) = &partition.records else { return Ok(Vec::new()) };
    let mut sequences = Vec::new();
    for batch in Batches(bytes.clone()) {
        let (header, _) = batch?;
        if !header.is_control() {
            sequences.push(header.base_sequence);
        }
    }
    Ok(sequences)
}
