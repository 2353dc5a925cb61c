//! The state of a log's idempotent producers.
//!
//! For each producer id it holds the epoch and the last five batches, to detect duplicates and sequence gaps. The state
//! is derived only from the log's batches, so it is the same on every replica.
//!
//! A producer expires after a period without writes, regardless of its records' timestamps. The period counts only
//! while the log is open, since no producer can write while the broker is down. It is measured on the monotonic clock,
//! so a wall clock jump expires nothing, and checkpoints carry it across restarts.
//!
//! Invariants, asserted by [`Producers::check`]:
//! * A producer's batches are of its newest epoch, at growing offsets, at most five.
//!
//! Sources: KIP-98, KIP-360 (the state outlives its records). `unknown_producers` decides where a producer may start.

mod transactional;

use std::collections::{BTreeMap, VecDeque};

use bytes::BufMut;
use highwater_base::ids::{Offset, ProducerEpoch, ProducerId};
use highwater_base::limits::PRODUCER_BATCHES_REMEMBERED;
use highwater_base::planted::{self, Bug, refuses};
use highwater_base::time::WallMs;
use highwater_wire::records::{BatchHeader, Marker};

use super::compaction::LastProducerBatches;
use super::small_file::{self, Contents, SmallFileError};
use super::validate::AppendError;

const TAG: [u8; 4] = *b"HWps";
const VERSION: u16 = 3;

/// The version without transaction markers.
const VERSION_WITHOUT_MARKERS: u16 = 2;

/// The version that stored the timestamp of the last record instead of the idle time.
const VERSION_WITHOUT_IDLE_TIMES: u16 = 1;

/// The producers that a log knows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Producers {
    states: BTreeMap<ProducerId, ProducerState>,
    /// The transactions that are open, by their first offsets.
    open: BTreeMap<Offset, ProducerId>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct ProducerState {
    epoch: ProducerEpoch,
    /// The idle time at the last check; `None` if the producer has written since.
    idle_ms: Option<i64>,
    /// The first offset of the transaction that is open.
    transaction_start: Option<Offset>,
    last_marker: Option<transactional::LastMarker>,
    batches: VecDeque<ProducerBatch>,
}

/// One batch of a producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ProducerBatch {
    pub first_sequence: i32,
    pub last_sequence: i32,
    pub base_offset: Offset,
    pub last_offset: Offset,
    pub timestamp: i64,
}

impl ProducerBatch {
    const LEN: usize = 32;

    fn of(header: &BatchHeader) -> Self {
        Self {
            first_sequence: header.base_sequence,
            last_sequence: header.last_sequence(),
            base_offset: Offset(header.base_offset),
            last_offset: Offset(header.last_offset()),
            timestamp: header.max_timestamp,
        }
    }
}

impl ProducerState {
    const LEN_MIN: usize = 30;

    fn new(epoch: ProducerEpoch) -> Self {
        Self { epoch, idle_ms: None, transaction_start: None, last_marker: None, batches: VecDeque::new() }
    }

    /// It is 0 for a producer that is known in this epoch from a transaction's marker only.
    fn next_sequence(&self) -> i32 {
        self.batches.back().and_then(|last| last.last_sequence.checked_add(1)).unwrap_or(0)
    }
}

impl Producers {
    /// Whether no producer is known.
    pub fn is_empty(&self) -> bool {
        self.states.is_empty()
    }

    pub fn contains(&self, id: ProducerId) -> bool {
        self.states.contains_key(&id)
    }

    /// The stored batch that `header` duplicates, if it is a retry.
    pub fn duplicate_of(&self, header: &BatchHeader) -> Option<ProducerBatch> {
        let state = self.states.get(&ProducerId(header.producer_id))?;
        let same = |known: &&ProducerBatch| {
            known.first_sequence == header.base_sequence && known.last_sequence == header.last_sequence()
        };
        state.batches.iter().find(same).filter(|_| state.epoch.0 == header.producer_epoch).copied()
    }

    /// Checks a batch's producer epoch and sequence number against its producer's state.
    pub fn admit(&self, header: &BatchHeader) -> Result<(), AppendError> {
        let id = header.producer_id;
        let epoch = header.producer_epoch;
        if epoch < 0 {
            return Err(AppendError::InvalidProducerEpoch(format!(
                "the batch has producer id {id} and the epoch {epoch}"
            )));
        }

        // `unknown_producers` decides with which sequence number an unknown producer may begin.
        let Some(state) = self.states.get(&ProducerId(id)) else { return Ok(()) };
        if refuses("Produce with a stale producer epoch", epoch < state.epoch.0) {
            return Err(AppendError::InvalidProducerEpoch(format!(
                "producer {id} has epoch {}, the batch has the older epoch {epoch}",
                state.epoch
            )));
        }

        let expected = if epoch > state.epoch.0 { 0 } else { state.next_sequence() };
        if !refuses("Produce with an out-of-order sequence", header.base_sequence != expected)
            || header.base_sequence > expected && planted::is(Bug::SequenceGapAccepted)
        {
            return state.admit_kind(header);
        }
        Err(AppendError::OutOfOrderSequence(format!(
            "producer {id} in epoch {epoch} must continue with sequence number {expected}, the batch has {}",
            header.base_sequence
        )))
    }

    /// Records a batch that is in the log.
    pub fn update(&mut self, header: &BatchHeader, marker: Option<Marker>) {
        if !header.has_producer_id() {
            return;
        }

        let epoch = ProducerEpoch(header.producer_epoch);
        let state = self.states.entry(ProducerId(header.producer_id)).or_insert_with(|| ProducerState::new(epoch));
        if epoch > state.epoch {
            state.epoch = epoch;
            state.batches.clear();
        }
        state.idle_ms = None;

        if header.is_control() {
            if let Some(start) = state.transaction_start.take() {
                self.open.remove(&start);
            }
            state.last_marker = marker.map(|marker| transactional::LastMarker::of(header, marker));
            return;
        }

        // A batch that compaction has emptied may outlive its marker.
        if header.is_transactional() && header.record_count > 0 && state.transaction_start.is_none() {
            state.transaction_start = Some(Offset(header.base_offset));
            self.open.insert(Offset(header.base_offset), ProducerId(header.producer_id));
        }

        let remembered = if planted::is(Bug::OneBatchRemembered) { 1 } else { PRODUCER_BATCHES_REMEMBERED };
        if state.batches.len() == remembered {
            state.batches.pop_front();
        }
        state.batches.push_back(ProducerBatch::of(header));
    }

    /// Expires producers that have been idle for `after_ms`; `elapsed_ms` have passed since the last call. A producer
    /// that wrote in between becomes idle now, so none expires early.
    pub fn expire(&mut self, now: WallMs, elapsed_ms: i64, after_ms: i64) {
        self.states.retain(|_, state| {
            let idle_ms = state.idle_ms.map_or(0, |idle_ms| idle_ms.saturating_add(elapsed_ms));
            state.idle_ms = Some(idle_ms);
            let is_idle = match planted::is(Bug::ProducersExpireByTimestamp) {
                true => state.batches.back().is_some_and(|last| now.0.saturating_sub(last.timestamp) >= after_ms),
                false => idle_ms >= after_ms,
            };
            !is_idle || state.transaction_start.is_some()
        });
    }

    /// Keeps only the `count` producers with the newest batches, and treats their transactions as ended.
    pub fn retain_newest(&mut self, count: usize) {
        let mut states: Vec<_> = std::mem::take(self).states.into_iter().collect();
        states.sort_by_key(|(_, state)| state.batches.back().map(|batch| batch.base_offset));
        for (id, state) in states.into_iter().rev().take(count) {
            self.states.insert(id, ProducerState { transaction_start: None, ..state });
        }
    }

    /// The lowest offset of a batch that the state is derived from; `None` if there is no producer.
    pub fn first_offset(&self) -> Option<Offset> {
        let first = |state: &ProducerState| {
            let batch = state.batches.front().map_or(Offset(0), |batch| batch.base_offset);
            state.transaction_start.map_or(batch, |start| start.min(batch))
        };
        self.states.values().map(first).min()
    }

    /// The batches that compaction must keep, even if empty, for replicas to derive the state.
    pub fn last_batches(&self) -> LastProducerBatches {
        let mut last = LastProducerBatches::default();
        for (id, state) in &self.states {
            last.last_offsets.extend(state.batches.iter().map(|batch| batch.last_offset));
            if state.batches.is_empty() {
                last.markers.insert((*id, state.epoch));
            }
        }
        last
    }

    /// The contents of a snapshot.
    pub fn to_bytes(&self, offset: Offset) -> Vec<u8> {
        let mut contents = Vec::new();
        contents.put_i64(offset.0);
        self.put(&mut contents);
        self.put_markers(&mut contents);
        small_file::frame(TAG, VERSION, &contents)
    }

    /// Reads a snapshot, which must be one of the state before `offset`.
    pub fn from_bytes(bytes: &[u8], offset: Offset) -> Result<Self, SmallFileError> {
        let (version, mut contents) = small_file::unframe_any(TAG, VERSION, bytes)?;
        if contents.i64()? != offset.0 {
            return Err(SmallFileError::Damaged);
        }

        let mut producers = Self::take(&mut contents, version > VERSION_WITHOUT_IDLE_TIMES)?;
        if version > VERSION_WITHOUT_MARKERS {
            producers.take_markers(&mut contents)?;
        }
        contents.end()?;
        Ok(producers)
    }

    /// Writes the state into a file's contents.
    pub fn put(&self, out: &mut Vec<u8>) {
        out.put_u32(u32::try_from(self.states.len()).expect("fewer producers than 2^32 fit into memory"));
        for (id, state) in &self.states {
            out.put_i64(id.0);
            out.put_i16(state.epoch.0);
            out.put_i64(state.idle_ms.unwrap_or(-1));
            out.put_i64(state.transaction_start.map_or(-1, |offset| offset.0));
            out.put_u32(u32::try_from(state.batches.len()).expect("at most five"));
            for batch in &state.batches {
                out.put_i32(batch.first_sequence);
                out.put_i32(batch.last_sequence);
                out.put_i64(batch.base_offset.0);
                out.put_i64(batch.last_offset.0);
                out.put_i64(batch.timestamp);
            }
        }
    }

    /// Reads the state from a file's contents. In a version without idle times, all producers count as just active.
    pub fn take(contents: &mut Contents<'_>, has_idle_times: bool) -> Result<Self, SmallFileError> {
        let mut producers = Self::default();
        for _ in 0..contents.count(ProducerState::LEN_MIN)? {
            let id = ProducerId(contents.i64()?);
            let mut state = ProducerState::new(ProducerEpoch(contents.i16()?));
            state.idle_ms = Some(contents.i64()?).filter(|idle_ms| has_idle_times && *idle_ms >= 0);
            state.transaction_start = Some(contents.i64()?).filter(|offset| *offset >= 0).map(Offset);

            for _ in 0..contents.count(ProducerBatch::LEN)? {
                state.batches.push_back(ProducerBatch {
                    first_sequence: contents.i32()?,
                    last_sequence: contents.i32()?,
                    base_offset: Offset(contents.i64()?),
                    last_offset: Offset(contents.i64()?),
                    timestamp: contents.i64()?,
                });
            }

            if let Some(start) = state.transaction_start {
                producers.open.insert(start, id);
            }
            producers.states.insert(id, state);
        }
        Ok(producers)
    }

    /// Asserts the invariants for a log that ends at `end`.
    pub fn check(&self, end: Offset) {
        let open = self.states.iter().filter_map(|(id, state)| Some((state.transaction_start?, *id)));
        assert_eq!(self.open, open.collect(), "open transactions are found by their first offsets");
        for state in self.states.values() {
            assert!(state.batches.len() <= PRODUCER_BATCHES_REMEMBERED, "no more batches than a retry can repeat");
            let ordered = state.batches.iter().is_sorted_by(|a, b| a.last_offset < b.base_offset);
            assert!(ordered, "a producer's batches follow one another");
            assert!(state.batches.back().is_none_or(|last| last.last_offset < end), "state comes from the log alone");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Older files store the last record's timestamp there, which says nothing about idle time.
    #[test]
    fn producers_of_an_old_file_have_just_written() {
        let mut state = ProducerState::new(ProducerEpoch(3));
        state.idle_ms = Some(1_700_000_000_000);
        let producers = Producers { states: BTreeMap::from([(ProducerId(7), state)]), ..Producers::default() };
        assert_eq!(Producers::from_bytes(&producers.to_bytes(Offset(5)), Offset(5)), Ok(producers.clone()));
        let mut contents = Vec::new();
        contents.put_i64(5);
        producers.put(&mut contents);
        let old = small_file::frame(TAG, VERSION_WITHOUT_IDLE_TIMES, &contents);
        let mut read = Producers::from_bytes(&old, Offset(5)).unwrap();
        assert_eq!(read.states[&ProducerId(7)].idle_ms, None);
        read.expire(WallMs(0), 60_000, 60_000);
        assert_eq!(read.states.len(), 1);
    }
}
