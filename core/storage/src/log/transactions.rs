//! A log's completed transactions: which were aborted, and how that limits what readers see.
//!
//! Open transactions belong to their [producers](super::producers). All state here is derived from the batches.
//! Checkpoints store the aborted transactions, so that recovery need not read the whole log.
//!
//! Example: A writes 10, B writes 11, A aborts at 12, B commits at 13. With the high watermark at 12 the last stable
//! offset is 10, at 13 it is 11, at 14 it is 14. A reader of 10 to 13 is told "A from 10", and drops A's records until
//! it meets A's marker.
//!
//! Invariants:
//! * Both lists are in the order of their markers.
//! * A transaction is listed as aborted while a record of it is there, and never longer than its marker: without that,
//!   a reader would drop the producer's later transactions too.
//!
//! Source: KIP-98.

use std::collections::{BTreeMap, VecDeque};

use bytes::BufMut;
use highwater_base::ids::{Offset, Producer, ProducerId};
use highwater_base::limits::ABORTED_TRANSACTIONS_MAX;
use highwater_base::planted::{self, Bug};
use highwater_wire::fetch::AbortedTransaction;
use highwater_wire::records::{BatchHeader, ControlType, Marker};

use super::export::AbortedRange;
use super::producers::Producers;
use super::small_file::{Contents, SmallFileError};
use super::validate::AppendError;
use crate::encryption::marker_of;

/// The end of a transaction, as a partition is told to write it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TransactionEnd {
    /// Whose transaction it is.
    pub producer: Producer,
    /// How it ends.
    pub marker: Marker,
    /// Whether the epoch is already that of the next transaction (KIP-890).
    pub bumps_epoch: bool,
    /// Where the coordinator's log has the decision; none if an operator has made it.
    pub decision: Option<Offset>,
}

/// A log's state for a producer that wants to write in a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProducerTxnStatus {
    /// The producer is unknown or has expired.
    Unknown,
    /// The producer has no open transaction of this epoch.
    Idle,
    /// The producer has an open transaction of this epoch.
    InTransaction,
    /// The log has a later epoch of the producer.
    Fenced,
}

/// The completed transactions that still affect `read_committed` consumers and compaction.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct EndedTransactions {
    aborted: VecDeque<Ended>,
    /// The transactions, committed or aborted, whose markers may be above the high watermark.
    recent: VecDeque<Ended>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Ended {
    producer: ProducerId,
    first: Offset,
    marker: Offset,
    /// Where the oldest transaction began that was open just before the marker. None that ends later begins before.
    oldest_open: Offset,
}

/// The first offsets of aborted transactions by producer and marker, for a compaction.
#[derive(Debug, Default)]
pub(super) struct AbortedBatches(BTreeMap<(ProducerId, Offset), Offset>);

impl EndedTransactions {
    /// Applies an appended batch to the transactions and to `producers`.
    pub fn note(&mut self, producers: &mut Producers, header: &BatchHeader, batch: &[u8]) {
        let producer = ProducerId(header.producer_id);
        let marker = marker_of(header, batch);
        if let Some(Marker { control, .. }) = marker
            && let Some((first, oldest_open)) = producers.open_since(producer).zip(producers.oldest_open())
        {
            let ended = Ended { producer, first, marker: Offset(header.base_offset), oldest_open };
            self.recent.push_back(ended);
            if control == ControlType::Abort {
                self.aborted.push_back(ended);
            }
        }
        producers.update(header, marker);
    }

    /// Checks that the list of aborted transactions has space for the one that a client's batch may add.
    pub fn admit(&self, header: &BatchHeader) -> Result<(), AppendError> {
        if header.is_transactional() && self.aborted.len() >= ABORTED_TRANSACTIONS_MAX {
            return Err(AppendError::InvalidTxnState(format!(
                "the partition holds {ABORTED_TRANSACTIONS_MAX} aborted transactions; delete old records to continue"
            )));
        }
        Ok(())
    }

    /// Where the oldest transaction began that was open at `offset` and has ended since.
    pub fn oldest_open_at(&self, offset: Offset) -> Option<Offset> {
        // After a restart from a checkpoint only the aborted ones are known, and a compaction must not act on those
        // early.
        let first = |list| ending_from(list, offset).next().map(|ended| ended.oldest_open);
        [&self.recent, &self.aborted].into_iter().filter_map(first).min()
    }

    /// The aborted transactions that reach into the offsets from `from` up to `end`, as a fetch response lists them.
    pub fn aborted_for_fetch(&self, from: Offset, end: Offset) -> impl Iterator<Item = AbortedTransaction> {
        self.aborted_between(from, end)
            .map(|ended| AbortedTransaction { producer_id: ended.producer.0, first_offset: ended.first.0 })
    }

    /// Whether a batch has records that are committed, or may yet be.
    pub fn has_live_records(&self, header: &BatchHeader) -> bool {
        let mut aborted = self.aborted_for_fetch(Offset(header.base_offset), Offset(header.next_offset()));
        let is_aborted = header.is_transactional() && aborted.any(|aborted| aborted.producer_id == header.producer_id);
        header.record_count > 0 && !header.is_control() && !is_aborted
    }

    /// The log was truncated to `end`.
    pub fn truncate(&mut self, end: Offset) {
        for list in [&mut self.aborted, &mut self.recent] {
            list.truncate(list.partition_point(|ended| ended.marker < end));
        }
    }

    /// Drops the recent transactions whose markers are below the high watermark.
    pub fn forget_recent(&mut self, high_watermark: Offset) {
        while self.recent.pop_front_if(|ended| ended.marker < high_watermark).is_some() {}
    }

    /// Drops the aborted transactions that ended below `offset`, whose records must have been removed.
    pub fn forget_aborted(&mut self, offset: Offset) {
        while self.aborted.pop_front_if(|ended| ended.marker < offset).is_some() {}
    }

    /// What a checkpoint at `offset` holds.
    pub fn before(&self, offset: Offset) -> Self {
        let aborted = self
            .aborted
            .iter()
            .copied()
            .take_while(|ended| ended.marker < offset && !planted::is(Bug::AbortsForgotten));
        Self { aborted: aborted.collect(), recent: VecDeque::new() }
    }

    /// The aborted transactions whose records a compaction up to `end` drops.
    pub fn aborted_batches(&self, end: Offset) -> AbortedBatches {
        let aborted = self.aborted_between(Offset(0), end).filter(|_| !planted::is(Bug::AbortedRecordsCompacted));
        AbortedBatches(aborted.map(|ended| ((ended.producer, ended.marker), ended.first)).collect())
    }

    /// The aborted transactions that reach into these offsets.
    pub fn aborted_ranges(&self, offsets: std::ops::Range<Offset>) -> Vec<AbortedRange> {
        let aborted = self.aborted_between(offsets.start, offsets.end);
        aborted.map(|ended| (ended.producer, ended.first..=ended.marker)).collect()
    }

    /// Writes the aborted ones into a file's contents.
    pub fn put(&self, out: &mut Vec<u8>) {
        out.put_u32(u32::try_from(self.aborted.len()).expect("their number is limited"));
        for Ended { producer, first, marker, oldest_open } in &self.aborted {
            for field in [producer.0, first.0, marker.0, oldest_open.0] {
                out.put_i64(field);
            }
        }
    }

    /// Reads what [`Self::put`] has written.
    pub fn take(contents: &mut Contents<'_>) -> Result<Self, SmallFileError> {
        let mut all = Self::default();
        for _ in 0..contents.count(size_of::<[i64; 4]>())? {
            all.aborted.push_back(Ended {
                producer: ProducerId(contents.i64()?),
                first: Offset(contents.i64()?),
                marker: Offset(contents.i64()?),
                oldest_open: Offset(contents.i64()?),
            });
        }
        Ok(all)
    }

    /// Asserts the invariants for a log that ends at `end`.
    pub fn check(&self, end: Offset) {
        for list in [&self.aborted, &self.recent] {
            assert!(
                list.iter().map(|ended| ended.marker).chain([end]).is_sorted_by(|a, b| a < b),
                "markers are in the log, in order"
            );
        }
    }

    fn aborted_between(&self, from: Offset, end: Offset) -> impl Iterator<Item = &Ended> {
        ending_from(&self.aborted, from)
            .take_while(move |ended| ended.oldest_open < end)
            .filter(move |ended| ended.first < end)
    }
}

impl AbortedBatches {
    /// Whether a batch of records belongs to an aborted transaction.
    pub fn contains(&self, header: &BatchHeader) -> bool {
        let producer = ProducerId(header.producer_id);
        let base = Offset(header.base_offset);
        header.is_transactional()
            && self
                .0
                .range((producer, base)..)
                .next()
                .is_some_and(|((next, _), first)| *next == producer && *first <= base)
    }
}

fn ending_from(list: &VecDeque<Ended>, offset: Offset) -> impl Iterator<Item = &Ended> {
    list.range(list.partition_point(|ended| ended.marker < offset)..)
}
