//! A consumer's part in a producer's transactions (KIP-447).
//!
//! Invariants:
//! * No position is committed after a record whose results were aborted, unless the application has chosen it since.
//! * No transaction is committed with the results of records whose partition the consumer no longer has.
//! * No record is returned, and no partition released, while a transaction ends.

use std::sync::Arc;

use highwater_client_machine::{GroupOffsets, Position, TopicPartition};

use super::commits::Offsets;
use super::driver::Shared;
use super::partition::{Lookup, Validity};
use super::state::State;
use crate::Error;
use crate::typed::aborts::{AbortCount, TransactionStatus};

#[derive(Debug, Default)]
pub(super) struct Transactions {
    /// The producer of the last transaction.
    producer: Option<Arc<TransactionStatus>>,
    /// Its last abort that a poll has acted on.
    followed_abort: AbortCount,
    pub is_ending: bool,
    /// Whether a partition with uncommitted records has gone.
    pub has_lost_records: bool,
    /// Whether a cancelled call's transaction has failed, and no record was returned since.
    pub has_unreported_failure: bool,
}

/// How a transaction has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Committed,
    Aborted,
    Unknown,
}

/// Why a consumer's positions cannot be committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum AbortReason {
    #[error("the consumer's partitions have moved")]
    PartitionsMoved,
    #[error("a partition that the consumer has read is missing")]
    PartitionMissing,
    #[error("the consumer has returned records for an earlier transaction that was not committed")]
    EarlierAbort,
}

/// The records that a transaction has consumed. The consumer waits until this is dropped.
#[derive(Debug)]
pub(crate) struct TransactionInput {
    consumer: Arc<Shared>,
    offsets: Result<Option<GroupOffsets>, AbortReason>,
    /// When the first of the records was returned.
    since: Option<AbortCount>,
    outcome: Outcome,
}

impl TransactionInput {
    /// Takes the positions of a consumer whose last transaction has ended.
    pub(super) fn new(consumer: &Arc<Shared>, producer: &Arc<TransactionStatus>) -> Result<Self, Error> {
        let mut state = consumer.lock();
        if state.settings.group.is_none() || state.settings.auto_commit_interval.is_some() {
            let reason = "a transaction needs a consumer with a group.id and enable.auto.commit=false";
            return Err(Error::Config(reason.to_owned()));
        }
        assert!(!state.transactions.is_ending, "a consumer is in one transaction at a time");
        state.transactions.is_ending = true;

        let since = state.partitions.values().filter_map(|partition| Some(partition.uncommitted?.since)).min();
        let mut offsets = state.offsets_for_transaction();

        // The results may have gone to a producer that this one replaces.
        let former = state.transactions.producer.replace(Arc::clone(producer));
        if let Some(former) = former.filter(|former| !Arc::ptr_eq(former, producer))
            && since.is_some_and(|since| former.has_records() || since < former.last_abort())
        {
            offsets = Err(AbortReason::EarlierAbort);
        }
        Ok(Self { consumer: Arc::clone(consumer), offsets, since, outcome: Outcome::Unknown })
    }

    /// The offsets to commit, if there are any.
    pub fn offsets(&self, producer: &TransactionStatus) -> Result<Option<GroupOffsets>, AbortReason> {
        if self.since.is_some_and(|since| since < producer.last_abort()) {
            return Err(AbortReason::EarlierAbort);
        }
        self.offsets.clone()
    }

    pub fn end(mut self, outcome: Outcome) {
        self.outcome = outcome;
    }
}

impl Drop for TransactionInput {
    fn drop(&mut self) {
        let sent = self.offsets.as_mut().ok().and_then(Option::take).map(|sent| sent.offsets).unwrap_or_default();
        self.consumer.update(|state| state.end_transaction(self.outcome, &sent));
        self.consumer.wake_application();
    }
}

impl State {
    /// Returns to the last commit after an abort by the last transaction's producer.
    pub fn follow_aborts(&mut self) {
        let Some(producer) = &self.transactions.producer else { return };
        let abort = producer.last_abort();
        let is_new = std::mem::replace(&mut self.transactions.followed_abort, abort) != abort;

        // What was sent since may be results of the same records, so then the next `commit_with` aborts it too.
        if !is_new || producer.has_records() {
            return;
        }
        for name in self.partitions_with_aborted_records() {
            self.settle(&name, Outcome::Aborted, &Offsets::new());
        }
    }

    pub fn partitions_with_aborted_records(&self) -> Vec<TopicPartition> {
        let abort = self.transactions.producer.as_ref().map(|producer| producer.last_abort()).unwrap_or_default();
        self.names_where(|partition| partition.uncommitted.is_some_and(|records| records.since < abort))
    }

    fn offsets_for_transaction(&self) -> Result<Option<GroupOffsets>, AbortReason> {
        if self.transactions.has_lost_records {
            return Err(AbortReason::PartitionsMoved);
        }
        if self.transactions.has_unreported_failure {
            return Err(AbortReason::EarlierAbort);
        }

        let mut offsets = Offsets::new();
        for (name, partition) in &self.partitions {
            let has_records = partition.uncommitted.is_some();
            match partition.validity {
                Validity::Missing if has_records => return Err(AbortReason::PartitionMissing),
                Validity::Valid if has_records || partition.stored.is_some() => {
                    offsets.extend(partition.position.map(|position| (name.clone(), position)));
                }
                Validity::Valid | Validity::Missing | Validity::OutOfRange => {}
            }
        }
        if offsets.is_empty() {
            return Ok(None);
        }

        let topic_id = |name: &TopicPartition| Some((name.topic.clone(), self.partitions[name].topic_id?));
        let topic_ids = offsets.keys().filter_map(topic_id).collect();
        if self.membership.is_subscribed() {
            let identity = self.membership.identity.clone().ok_or(AbortReason::PartitionsMoved)?;
            return Ok(Some(GroupOffsets { offsets, topic_ids, ..identity }));
        }
        let group = self.settings.group.as_ref().expect("a transaction needs a group").group.clone();
        Ok(Some(GroupOffsets { group, member_id: String::new(), generation: -1, offsets, topic_ids }))
    }

    fn end_transaction(&mut self, outcome: Outcome, sent: &Offsets) {
        self.transactions.is_ending = false;
        self.transactions.has_lost_records = false;
        self.transactions.has_unreported_failure = outcome != Outcome::Committed;
        for name in self.names_where(|partition| partition.uncommitted.is_some() || partition.stored.is_some()) {
            self.settle(&name, outcome, sent);
        }
    }

    /// Puts a partition where the outcome of a transaction with these offsets leaves it.
    fn settle(&mut self, name: &TopicPartition, outcome: Outcome, sent: &Offsets) {
        let partition = self.partition_mut(name);
        let end = sent.get(name).copied();
        let first = partition.uncommitted.take().map(|records| records.first);
        match (outcome, first) {
            (Outcome::Committed, _) if partition.stored == end => partition.store(None),
            (Outcome::Committed, _) | (_, None) => {}
            // The records cannot be read again, and the position is about to be reset.
            _ if partition.validity == Validity::OutOfRange => {}
            (Outcome::Aborted, Some(first)) => self.read_from(name, Position::Offset(first)),
            (Outcome::Unknown, Some(first)) => self.look_up(name, Lookup::Transaction { first, end }),
        }
    }
}
