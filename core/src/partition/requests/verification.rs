//! A transaction's first write to a partition waits until the coordinator confirms that the transaction includes it.
//!
//! For example, a batch is delayed, its producer aborts, the marker is written, and then the batch arrives. Without
//! verification it would open a transaction that no coordinator knows. No marker would follow, and `read_committed`
//! consumers would wait forever.
//!
//! Invariants:
//! * The writes of one producer to one partition keep their order.
//! * A response is valid only if no marker of that producer epoch can have been written since the request.
//!
//! Source: KIP-890.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use highwater_wire::add_partitions_to_txn::{AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction};
use highwater_wire::{AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, ErrorCode};

use super::ProduceId;
use crate::group::GroupRequest;
use crate::ids::{BrokerId, LeaderEpoch, PartitionId, Producer};
use crate::limits::UNVERIFIED_WRITES_MAX;
use crate::log::{EarlierBatches, ProducerTxnStatus, TransactionEnd};
use crate::message::{Acks, InTransaction, ProduceRejection};
use crate::metadata::{Image, TRANSACTIONS_TOPIC, coordinator_partition};
use crate::partition::replicas::Replicas;
use crate::planted::{self, Bug};
use crate::replicated::Origin;
use crate::rpc::{BrokerRpc, RpcPurpose, Verification};
use crate::txn::PartitionNames;

/// The error for a write that cannot be verified at the moment. Every client retries after it.
const TRY_AGAIN: ErrorCode = ErrorCode::NotEnoughReplicas;

/// A producer in one partition.
pub(in crate::partition) type WriterKey = (PartitionId, Producer);

/// A write within a transaction.
pub(in crate::partition) enum TxnWrite {
    Batch(TxnBatch),
    Offsets(Origin, GroupRequest),
}

/// A transactional batch.
pub(in crate::partition) struct TxnBatch {
    pub(in crate::partition) bytes: Bytes,
    /// The sequence number of its first record.
    pub(in crate::partition) sequence: i32,
    pub(in crate::partition) acks: Acks,
    pub(in crate::partition) earlier: EarlierBatches,
    /// The request, and the batch's index in it.
    pub(in crate::partition) waiter: (ProduceId, usize),
}

/// The writes of a shard that wait for verification.
#[derive(Default)]
pub(in crate::partition) struct Verifications {
    waiting: BTreeMap<WriterKey, Waiting>,
    writes: usize,
    /// The verifications that have not been sent yet.
    unsent: BTreeMap<(InTransaction, Producer), BTreeSet<PartitionId>>,
    /// The lowest rejected sequence number of each producer that its log does not know. Such a producer may start at
    /// any sequence number, but its second batch must not overtake its first.
    first_rejected: BTreeMap<WriterKey, i32>,
}

struct Waiting {
    writes: Vec<TxnWrite>,
    /// The leader epoch in which the response is valid. `None` if a marker has been written since the request.
    valid_in: Option<LeaderEpoch>,
}

impl Verifications {
    /// Returns the write with its verdict if it needs no verification, or cannot wait for one. Otherwise parks it.
    pub(in crate::partition) fn admit(
        &mut self,
        key @ (id, producer): WriterKey,
        transaction: InTransaction,
        write: TxnWrite,
        is_stopping: bool,
        replicas: &Replicas,
    ) -> Option<(TxnWrite, Result<(), ErrorCode>)> {
        let verdict = match txn_status(key, replicas) {
            Err(code) => Err(code),
            Ok(ProducerTxnStatus::InTransaction) if !self.waiting.contains_key(&key) => Ok(()),
            Ok(_) if !transaction.adds_partition && planted::is(Bug::ProduceUnverified) => Ok(()),
            Ok(_) if self.writes >= UNVERIFIED_WRITES_MAX || is_stopping => Err(TRY_AGAIN),
            Ok(_) => {
                let waiting = self.waiting.entry(key).or_insert_with(|| {
                    self.unsent.entry((transaction, producer)).or_default().insert(id);
                    Waiting { writes: Vec::new(), valid_in: Some(replicas.leaders[&id].state().leader_epoch) }
                });
                self.writes += 1;
                waiting.writes.push(write);
                return None;
            }
        };
        Some((write, verdict))
    }

    /// The next verification that has not been sent to its coordinator.
    pub(in crate::partition) fn take_unsent(&mut self) -> Option<Verification> {
        let ((transaction, producer), partitions) = self.unsent.pop_first()?;
        Some(Verification { transaction, producer, partitions })
    }

    /// Takes the writes to one partition that waited for `verification`, with their verdict.
    pub(in crate::partition) fn resolve(
        &mut self,
        verification: &Verification,
        key @ (id, _): WriterKey,
        codes: &ErrorCodes<'_>,
        replicas: &Replicas,
    ) -> Option<(Vec<TxnWrite>, Result<(), ErrorCode>)> {
        let Waiting { writes, valid_in } = self.waiting.remove(&key)?;
        self.writes -= writes.len();

        let code = name_of(id, replicas).and_then(|name| codes.get(&name).copied());
        let verdict = txn_status(key, replicas).and(verdict(code));

        // The transaction may have ended since the coordinator's response, by a marker here or under another leader.
        let is_valid = replicas.leaders.get(&id).map(|leader| leader.state().leader_epoch) == valid_in;
        let verdict = verdict.and(if is_valid { Ok(()) } else { Err(TRY_AGAIN) });

        if verification.transaction.adds_partition && txn_status(key, replicas) == Ok(ProducerTxnStatus::Unknown) {
            // Such a producer starts each transaction at sequence 0.
            self.record_rejected(key, 0);
        }
        Some((writes, verdict))
    }

    /// Takes every parked write, at shutdown.
    pub(in crate::partition) fn take_all(&mut self) -> impl Iterator<Item = (WriterKey, TxnWrite)> + use<> {
        let waiting = std::mem::take(self).waiting.into_iter();
        waiting.flat_map(|(key, waiting)| waiting.writes.into_iter().map(move |write| (key, write)))
    }

    /// Whether the log has no state for the producer, so that it would accept any sequence number.
    pub(in crate::partition) fn is_unknown(key: WriterKey, replicas: &Replicas) -> bool {
        txn_status(key, replicas) == Ok(ProducerTxnStatus::Unknown)
    }

    /// Checks whether a batch with this verdict may be appended.
    ///
    /// # Errors
    /// The verification failed, or the producer `is_unknown` and the batch would overtake a rejected one.
    pub(in crate::partition) fn check_batch(
        &self,
        key: WriterKey,
        sequence: i32,
        verdict: Result<(), ErrorCode>,
        is_unknown: bool,
        replicas: &Replicas,
    ) -> Result<(), ProduceRejection> {
        verdict.map_err(rejection)?;
        if is_unknown && self.first_rejected.get(&key).is_some_and(|first| *first < sequence) {
            let log_start_offset = Some(replicas.leaders[&key.0].replica.start_offset());
            return Err(ProduceRejection { log_start_offset, ..ErrorCode::OutOfOrderSequenceNumber.into() });
        }
        Ok(())
    }

    /// Records the outcome of a batch. If it was rejected and its producer is unknown, it `blocks_later` batches.
    pub(in crate::partition) fn record_outcome(&mut self, key: WriterKey, sequence: i32, blocks_later: bool) {
        if blocks_later {
            self.record_rejected(key, sequence);
        } else {
            self.first_rejected.remove(&key);
        }
    }

    /// Invalidates a verification that a marker has overtaken. A marker that bumps the epoch fences the writes by
    /// itself.
    pub(in crate::partition) fn note_marker(&mut self, id: PartitionId, end: &TransactionEnd) {
        if let Some(waiting) = self.waiting.get_mut(&(id, end.producer)).filter(|_| !end.bumps_epoch) {
            waiting.valid_in = None;
        }
    }

    fn record_rejected(&mut self, key: WriterKey, sequence: i32) {
        if self.first_rejected.len() >= UNVERIFIED_WRITES_MAX {
            self.first_rejected.pop_first();
        }
        self.first_rejected.entry(key).and_modify(|first| *first = sequence.min(*first)).or_insert(sequence);
    }
}

impl Verification {
    /// The producer in each partition that is being verified.
    pub(in crate::partition) fn keys(&self) -> impl Iterator<Item = WriterKey> {
        self.partitions.iter().map(|&id| (id, self.producer))
    }

    /// The broker that coordinates the transaction, if there is one.
    pub(in crate::partition) fn coordinator(&self, image: &Image) -> Option<BrokerId> {
        image.partition(coordinator_partition(image, TRANSACTIONS_TOPIC, &self.transaction.id)?)?.leader
    }

    /// The request to the coordinator on the broker `to`.
    pub(in crate::partition) fn into_rpc(self, to: BrokerId, replicas: &Replicas) -> BrokerRpc {
        let names = self.partitions.iter().filter_map(|id| name_of(*id, replicas)).collect();
        BrokerRpc { to, request: self.request(&names).into(), purpose: RpcPurpose::Verification(self) }
    }

    fn request(&self, names: &PartitionNames) -> AddPartitionsToTxnRequest {
        let transaction = AddPartitionsToTxnTransaction {
            transactional_id: self.transaction.id.to_string(),
            producer_id: self.producer.id.0,
            producer_epoch: self.producer.epoch.0,
            verify_only: !self.transaction.adds_partition,
            topics: names.topics().map(|(name, partitions)| AddPartitionsToTxnTopic { name, partitions }).collect(),
        };
        AddPartitionsToTxnRequest { transactions: vec![transaction], ..Default::default() }
    }
}

fn txn_status((id, producer): WriterKey, replicas: &Replicas) -> Result<ProducerTxnStatus, ErrorCode> {
    let status = replicas.leader(id)?.replica.log.txn_status_of(producer);
    if status == ProducerTxnStatus::Fenced { Err(ErrorCode::InvalidProducerEpoch) } else { Ok(status) }
}

fn name_of(id: PartitionId, replicas: &Replicas) -> Option<(&str, i32)> {
    Some((&replicas.leaders.get(&id)?.state().topic, id.index.0))
}

/// Error codes by topic name and partition index.
type ErrorCodes<'a> = BTreeMap<(&'a str, i32), i16>;

/// The error codes in a coordinator's response.
pub(in crate::partition) fn error_codes(response: &AddPartitionsToTxnResponse) -> ErrorCodes<'_> {
    let topics = response.results_by_transaction.iter().flat_map(|result| &result.topic_results);
    topics
        .flat_map(|topic| {
            topic
                .results_by_partition
                .iter()
                .map(|row| ((topic.name.as_str(), row.partition_index), row.partition_error_code))
        })
        .collect()
}

/// The verdict on a write, given the coordinator's error code.
fn verdict(code: Option<i16>) -> Result<(), ErrorCode> {
    match code.and_then(|code| ErrorCode::try_from(code).ok()) {
        Some(ErrorCode::None) => Ok(()),
        Some(ErrorCode::ProducerFenced) => Err(ErrorCode::InvalidProducerEpoch),
        Some(
            code @ (ErrorCode::TransactionAbortable | ErrorCode::InvalidProducerIdMapping | ErrorCode::InvalidRequest),
        ) => Err(code),
        _ => Err(TRY_AGAIN),
    }
}

fn rejection(code: ErrorCode) -> ProduceRejection {
    let message = match code {
        TRY_AGAIN => {
            "the transaction coordinator cannot verify at the moment that this partition is in the transaction"
        }
        ErrorCode::TransactionAbortable => "the partition has not been added to the producer's transaction",
        _ => return code.into(),
    };
    ProduceRejection { message: Some(message.to_owned()), ..code.into() }
}
