//! Checks what a `read_committed` consumer would get from each replica, whether or not one is reading.
//!
//! The outcome of a transactional batch is that of its producer's next marker in the committed log. The oracle keeps
//! every marker, while replicas delete and compact theirs.
//!
//! Properties:
//! * **CommittedView**: below its last stable offset, a replica's batches and its list of aborted transactions give a
//!   consumer the records of committed transactions, and no others.
//! * **StableOffsetMoves**: a replica has no transaction open whose marker lies below its high watermark.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use highwater_core::ids::Offset;
use highwater_core::partition::ReplicaView;
use highwater_wire::records::{BatchHeader, Batches, ControlType, Marker};

use super::Failure;

/// The transactions of one partition, as far as they are below a high watermark.
#[derive(Debug, Default)]
pub struct Outcomes {
    /// By producer and offset.
    markers: BTreeMap<(i64, i64), ControlType>,
    /// The producer of each transactional batch with its base offset, by its last offset.
    batches: BTreeMap<i64, (i64, i64)>,
}

impl Outcomes {
    /// Whether there has been none.
    pub fn is_empty(&self) -> bool {
        self.batches.is_empty()
    }

    /// Records a committed batch.
    pub fn note(&mut self, header: &BatchHeader, batch: &Bytes) {
        if header.is_transactional() {
            self.batches.insert(header.last_offset(), (header.producer_id, header.base_offset));
        }
        if let Some(marker) = Marker::of(header, batch) {
            self.markers.insert((header.producer_id, header.base_offset), marker.control);
        }
    }

    /// Whether the record at an offset is a marker or was aborted, so that it is no value of its key.
    pub fn is_void(&self, offset: i64) -> bool {
        let Some((_, &(producer, _))) = self.batches.range(offset..).next().filter(|(_, (_, base))| *base <= offset)
        else {
            return false;
        };
        self.end_of(producer, offset).is_some_and(|(at, control)| at == offset || control == ControlType::Abort)
    }

    /// A producer's first marker at or after an offset.
    fn end_of(&self, producer: i64, offset: i64) -> Option<(i64, ControlType)> {
        let (&(_, at), control) = self.markers.range((producer, offset)..=(producer, i64::MAX)).next()?;
        Some((at, *control))
    }

    /// Reads a replica's batches from `from` up to `upto` as a consumer does. Markers are known below `known_end`.
    ///
    /// # Errors
    /// The consumer would get a record that is not committed, or miss one that is.
    pub fn judge_view(
        &self,
        view: &ReplicaView<'_>,
        batches: Bytes,
        (from, upto): (Offset, Offset),
        known_end: Offset,
    ) -> Result<(), Failure> {
        let mut listed: BTreeSet<_> =
            view.log.aborted_between(from, upto).map(|aborted| (aborted.first_offset, aborted.producer_id)).collect();
        let mut aborting = BTreeSet::new();
        for (header, batch) in Batches(batches).map_while(Result::ok) {
            while listed.first().is_some_and(|(first, _)| *first <= header.last_offset()) {
                aborting.extend(listed.pop_first().map(|(_, producer)| producer));
            }
            if Marker::of(&header, &batch).is_some_and(|marker| marker.control == ControlType::Abort) {
                aborting.remove(&header.producer_id);
            }
            if header.is_transactional() && !header.is_control() && header.record_count > 0 {
                self.judge_batch(&header, aborting.contains(&header.producer_id), view.log.end_offset(), known_end)?;
            }
        }
        Ok(())
    }

    fn judge_batch(
        &self,
        header: &BatchHeader,
        is_dropped: bool,
        log_end: Offset,
        known_end: Offset,
    ) -> Result<(), Failure> {
        let what = match self.end_of(header.producer_id, header.base_offset).filter(|(at, _)| *at < log_end.0) {
            // A decided transaction counts as stable if its marker was checkpointed before it was replicated.
            None if log_end > known_end => return Ok(()),
            None => "is below the last stable offset, but its transaction is open".to_owned(),
            Some((_, control)) if is_dropped == (control == ControlType::Abort) => return Ok(()),
            Some((at, _)) if is_dropped => format!("is listed as aborted, but was committed at {at}"),
            Some((at, _)) => format!("is visible to read_committed, but was aborted at {at}"),
        };
        Err(("CommittedView", format!("the batch of producer {} at {} {what}", header.producer_id, header.base_offset)))
    }

    /// Checks the transactions that hold a replica's last stable offset back.
    ///
    /// # Errors
    /// One of them has ended.
    pub fn judge_open(&self, view: &ReplicaView<'_>) -> Result<(), Failure> {
        for state in view.log.describe_producers().iter().filter(|state| state.current_txn_start_offset >= 0) {
            let (producer, first) = (state.producer_id, state.current_txn_start_offset);
            if let Some((at, _)) = self.end_of(producer, first).filter(|(at, _)| *at < view.high_watermark.0) {
                let what = format!("the transaction of producer {producer} from {first} is open, but ended at {at}");
                return Err(("StableOffsetMoves", what));
            }
        }
        Ok(())
    }
}
