//! A transaction's first write to a partition waits until the coordinator says that the transaction has this partition.
//!
//! Example: a batch is delayed, its producer aborts, the marker is written, and then the batch arrives. Unasked, it would begin a
//! transaction that no coordinator knows: no marker would follow, and `read_committed` readers would wait for ever.
//!
//! Invariants:
//! * The writes of one producer to one partition keep their order.
//! * An answer counts only if no marker of that epoch can have been written since the question.
//!
//! Source: KIP-890.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use highwater_wire::add_partitions_to_txn::{AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction};
use highwater_wire::{AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, ErrorCode};

use super::Partitions;
use super::errands::{Errand, Purpose};
use super::produce::ProduceId;
use crate::group::GroupRequest;
use crate::ids::{LeaderEpoch, PartitionId, Producer};
use crate::limits::UNVERIFIED_WRITES_MAX;
use crate::log::{ProducerStanding, TransactionEnd};
use crate::message::{Acks, InTransaction, ProduceRefusal};
use crate::metadata::{TRANSACTIONS_TOPIC, coordinator_partition};
use crate::outbox::Outbox;
use crate::planted::{self, Bug};
use crate::replicated::Origin;
use crate::time::Now;
use crate::txn::PartitionNames;

/// What a write is refused with while its coordinator cannot tell: every client sends it again after that.
const TRY_AGAIN: ErrorCode = ErrorCode::NotEnoughReplicas;

type Key = (PartitionId, Producer);

/// Something that a producer writes in its transaction.
pub(super) enum Write {
    Batch { batch: Bytes, sequence: i32, acks: Acks, waiter: (ProduceId, usize) },
    Offsets(Origin, GroupRequest),
}

/// The writes of one shard that wait.
#[derive(Default)]
pub(super) struct Verifications {
    waiting: BTreeMap<Key, Waiting>,
    writes: usize,
    /// What no coordinator has been asked about yet.
    unasked: BTreeMap<(InTransaction, Producer), BTreeSet<PartitionId>>,
    /// The lowest sequence that was turned away of producers that a log does not know. Such a producer may begin anywhere, but its
    /// second batch must not overtake the first.
    turned_away: BTreeMap<Key, i32>,
}

struct Waiting {
    writes: Vec<Write>,
    /// The leader epoch in which the answer counts; none if a marker has overtaken it.
    counts_in: Option<LeaderEpoch>,
}

/// One question to a coordinator.
#[derive(Debug)]
pub struct Asked {
    transaction: InTransaction,
    producer: Producer,
    partitions: BTreeSet<PartitionId>,
}

impl Partitions {
    /// Writes at once where the producer's transaction is open already, and otherwise when its coordinator has agreed.
    pub(super) fn write_in_transaction(
        &mut self,
        now: Now,
        key @ (id, producer): Key,
        transaction: InTransaction,
        write: Write,
        out: &mut Outbox,
    ) {
        let verdict = match self.standing(key) {
            Err(code) => Err(code),
            Ok(ProducerStanding::InTransaction) if !self.verifications.waiting.contains_key(&key) => Ok(()),
            Ok(_) if !transaction.adds_partition && planted::is(Bug::ProduceUnverified) => Ok(()),
            Ok(_) if self.verifications.writes >= UNVERIFIED_WRITES_MAX || self.is_stopping() => Err(TRY_AGAIN),
            Ok(_) => {
                let Verifications { waiting, writes, unasked, .. } = &mut self.verifications;
                let waiting = waiting.entry(key).or_insert_with(|| {
                    unasked.entry((transaction, producer)).or_default().insert(id);
                    Waiting { writes: Vec::new(), counts_in: Some(self.replicas.leaders[&id].state().leader_epoch) }
                });
                *writes += 1;
                return waiting.writes.push(write);
            }
        };
        self.settle_write(now, key, write, verdict, out);
    }

    /// Asks coordinators about the writes that have come since the last call.
    pub(super) fn ask_for_verifications(&mut self, now: Now, errands: &mut Vec<Errand>, out: &mut Outbox) {
        while let Some(((transaction, producer), partitions)) = self.verifications.unasked.pop_first() {
            let asked = Asked { transaction, producer, partitions };
            let image = self.image.as_ref().expect("partitions are led by what an image says");
            let coordinator = coordinator_partition(image, TRANSACTIONS_TOPIC, &asked.transaction.id);
            let names = asked.partitions.iter().filter_map(|id| self.name_of(*id)).collect();
            match coordinator.and_then(|id| image.partition(id)?.leader) {
                Some(to) => errands.push(Errand {
                    to,
                    request: asked.request(&names).into(),
                    purpose: Purpose::Verification(asked),
                }),
                None => self.handle_verified(now, &asked, None, out),
            }
        }
    }

    /// Takes a coordinator's answer, or its loss.
    pub(super) fn handle_verified(
        &mut self,
        now: Now,
        asked: &Asked,
        response: Option<&AddPartitionsToTxnResponse>,
        out: &mut Outbox,
    ) {
        let codes = response.map(codes).unwrap_or_default();
        for &id in &asked.partitions {
            let key = (id, asked.producer);
            let Some(Waiting { writes, counts_in }) = self.verifications.waiting.remove(&key) else { continue };
            self.verifications.writes -= writes.len();
            let verdict = self.standing(key).and(verdict(self.name_of(id).and_then(|name| codes.get(&name).copied())));
            let counts = self.replicas.leaders.get(&id).map(|leader| leader.state().leader_epoch) == counts_in;
            let verdict = verdict.and(if counts { Ok(()) } else { Err(TRY_AGAIN) });
            if asked.transaction.adds_partition && self.standing(key) == Ok(ProducerStanding::Unknown) {
                // Each of its transactions counts from 0.
                self.verifications.note_turned_away(key, 0);
            }
            writes.into_iter().for_each(|write| self.settle_write(now, key, write, verdict, out));
        }
    }

    /// Refuses every write that waits: the shard stops.
    pub(super) fn refuse_unverified(&mut self, now: Now, out: &mut Outbox) {
        for (key, waiting) in std::mem::take(&mut self.verifications).waiting {
            waiting
                .writes
                .into_iter()
                .for_each(|write| self.settle_write(now, key, write, Err(ErrorCode::NotLeaderOrFollower), out));
        }
    }

    fn settle_write(&mut self, now: Now, key: Key, write: Write, verdict: Result<(), ErrorCode>, out: &mut Outbox) {
        let (batch, sequence, acks, waiter) = match write {
            Write::Offsets(origin, request) => {
                return self.commit_verified(now, key.0, (origin, request), verdict, out);
            }
            Write::Batch { batch, sequence, acks, waiter } => (batch, sequence, acks, waiter),
        };
        let is_unknown = self.standing(key) == Ok(ProducerStanding::Unknown);
        let overtakes = is_unknown && self.verifications.turned_away.get(&key).is_some_and(|first| *first < sequence);
        let outcome = match verdict {
            Ok(()) if overtakes => {
                let log_start_offset = Some(self.replicas.leaders[&key.0].replica.log.start_offset());
                Some(Err(ProduceRefusal { log_start_offset, ..ErrorCode::OutOfOrderSequenceNumber.into() }))
            }
            Ok(()) => self.append(now, key.0, &batch, acks, waiter, out),
            Err(code) => Some(Err(refusal(code))),
        };
        match outcome {
            Some(Err(_)) if is_unknown => self.verifications.note_turned_away(key, sequence),
            _ => drop(self.verifications.turned_away.remove(&key)),
        }
        if let Some(outcome) = outcome {
            self.produces.complete(waiter.0, waiter.1, outcome, out);
        }
    }

    fn standing(&self, (id, producer): Key) -> Result<ProducerStanding, ErrorCode> {
        let standing = self.replicas.leaders.get(&id).ok_or_else(|| self.absent(id))?.replica.log.standing_of(producer);
        if standing == ProducerStanding::Fenced { Err(ErrorCode::InvalidProducerEpoch) } else { Ok(standing) }
    }

    fn name_of(&self, id: PartitionId) -> Option<(&str, i32)> {
        Some((&self.replicas.leaders.get(&id)?.state().topic, id.index.0))
    }
}

impl Verifications {
    /// A marker was written. One with a bumped epoch fences its transaction's writes by itself.
    pub(super) fn note_marker(&mut self, id: PartitionId, end: &TransactionEnd) {
        if let Some(waiting) = self.waiting.get_mut(&(id, end.producer)).filter(|_| !end.bumps_epoch) {
            waiting.counts_in = None;
        }
    }

    fn note_turned_away(&mut self, key: Key, sequence: i32) {
        if self.turned_away.len() >= UNVERIFIED_WRITES_MAX {
            self.turned_away.pop_first();
        }
        self.turned_away.entry(key).and_modify(|first| *first = sequence.min(*first)).or_insert(sequence);
    }
}

impl Asked {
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

fn codes(response: &AddPartitionsToTxnResponse) -> BTreeMap<(&str, i32), i16> {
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

/// What a coordinator's word means for a write.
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

fn refusal(code: ErrorCode) -> ProduceRefusal {
    let message = match code {
        TRY_AGAIN => "the transaction's coordinator cannot tell now whether it has this partition",
        ErrorCode::TransactionAbortable => "the partition is in no transaction of the producer's",
        _ => return code.into(),
    };
    ProduceRefusal { message: Some(message.to_owned()), ..code.into() }
}
