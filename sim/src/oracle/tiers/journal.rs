//! Every batch that a leader of one partition has had, whatever was deleted since.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use highwater_core::ids::{LeaderEpoch, Offset};
use highwater_core::partition::ReplicaView;
use highwater_wire::records::{BatchHeader, Codecs, ControlType, Marker, Record};

use crate::disk::SimDisk;
use crate::oracle::batches::open;
use crate::oracle::ledger::batches;
use crate::oracle::replicas::Failure;

/// A batch as consumers get it.
pub type Batch = (BatchHeader, Bytes);

/// Every batch that a leader of one partition has had, including deleted ones.
#[derive(Debug, Default)]
pub struct Journal {
    /// By base offset. An offset has several after a truncation or a compaction.
    batches: BTreeMap<i64, Vec<Written>>,
    /// The committed markers, by producer and offset.
    markers: BTreeMap<(i64, i64), ControlType>,
    /// The high watermark and the log end offset of each broker, incarnation and leader epoch.
    positions: BTreeMap<((usize, u64), LeaderEpoch), (Offset, Offset)>,
}

#[derive(Debug)]
struct Written {
    batch: Batch,
    stored_bytes: u64,
    is_committed: bool,
}

/// A record that `read_committed` consumers can get.
#[derive(Debug)]
pub struct Visible {
    /// The record.
    pub record: Record,
    /// The offset of its transaction's marker, or else its own.
    pub committed_at: i64,
}

impl Journal {
    /// Reads what a leader has appended or committed since its last turn.
    pub fn follow(&mut self, process: (usize, u64), view: &ReplicaView<'_>, disk: &SimDisk) {
        let position = (view.high_watermark, view.log.end_offset());
        let (committed, appended) =
            self.positions.insert((process, view.state.leader_epoch), position).unwrap_or_default();
        for batch in batches(view, appended.max(view.high_watermark), view.log.end_offset(), disk) {
            self.entry(batch, view);
        }
        for (header, bytes) in batches(view, committed, view.high_watermark, disk) {
            if let Some(marker) = Marker::of(&header, &bytes) {
                self.markers.insert((header.producer_id, header.base_offset), marker.control);
            }
            self.entry((header, bytes), view).is_committed = true;
        }
    }

    /// The batches that were below a high watermark, and begin within these offsets.
    pub fn committed(&self, offsets: std::ops::Range<i64>) -> impl Iterator<Item = &Batch> {
        let all = self.batches.range(offsets).flat_map(|(_, versions)| versions);
        all.filter(|written| written.is_committed).map(|written| &written.batch)
    }

    /// The committed records in offset order, without those of open and aborted transactions.
    pub fn visible(&self, codecs: &mut Codecs) -> Vec<Visible> {
        let mut visible = Vec::new();
        for (header, bytes) in self.committed(0..i64::MAX).filter(|(header, _)| !header.is_control()) {
            let marker = match self.marker_after(header) {
                _ if !header.is_transactional() => None,
                Some((offset, ControlType::Commit)) => Some(offset),
                Some(_) | None => continue,
            };
            let records = open(codecs, bytes).expect("a leader has validated the batch");
            visible.extend(
                records.into_iter().map(|record| Visible { committed_at: marker.unwrap_or(record.offset), record }),
            );
        }
        visible.sort_by_key(|visible| visible.record.offset);
        visible
    }

    /// The journal of a log that is restored up to `end`.
    pub fn truncated(mut self, end: i64) -> Self {
        self.batches.retain(|base, _| *base < end);
        self.markers.retain(|(_, offset), _| *offset < end);
        self.positions.clear();
        self
    }

    /// Whether a batch with these bytes was below a high watermark.
    pub fn has_committed(&self, (header, bytes): &Batch) -> bool {
        self.committed(header.base_offset..header.base_offset + 1).any(|(_, known)| known == bytes)
    }

    /// No leader has had more bytes than these from an offset on.
    pub fn bytes_from(&self, offset: i64) -> u64 {
        self.batches.range(offset..).flat_map(|(_, versions)| versions).map(|written| written.stored_bytes).sum()
    }

    /// The offset and the type of the committed marker that ends a batch's transaction.
    pub fn marker_after(&self, header: &BatchHeader) -> Option<(i64, ControlType)> {
        let producer = header.producer_id;
        let ((_, offset), control) =
            self.markers.range((producer, header.base_offset)..=(producer, i64::MAX)).next()?;
        Some((*offset, *control))
    }

    /// Checks whether consumers drop a transactional batch. Returns false if its marker is not committed yet.
    ///
    /// # Errors
    /// The marker says otherwise.
    pub fn judge_outcome(&self, header: &BatchHeader, is_dropped: bool) -> Result<bool, Failure> {
        let Some((marker, control)) = self.marker_after(header) else { return Ok(false) };
        if is_dropped == (control == ControlType::Abort) {
            return Ok(true);
        }
        let shown = if is_dropped { "aborted" } else { "committed" };
        let base = header.base_offset;
        Err((
            "TiersAgree",
            format!("the batch at {base} appears as {shown}, but its marker at {marker} is {control:?}"),
        ))
    }

    fn entry(&mut self, batch: Batch, view: &ReplicaView<'_>) -> &mut Written {
        let versions = self.batches.entry(batch.0.base_offset).or_default();
        let index = versions.iter().position(|written| written.batch.1 == batch.1).unwrap_or(versions.len());
        if index == versions.len() {
            let stored_bytes = batch.1.len() as u64 + view.log.overhead();
            versions.push(Written { batch, stored_bytes, is_committed: false });
        }
        &mut versions[index]
    }
}

/// The transactional data batches, each with whether a `read_committed` consumer drops it. `aborted` has the first
/// offset and the producer of each aborted transaction.
pub fn outcomes(batches: &[Batch], mut aborted: BTreeSet<(i64, i64)>) -> Vec<(BatchHeader, bool)> {
    let mut aborting = BTreeSet::new();
    let mut found = Vec::new();
    for (header, bytes) in batches {
        while aborted.first().is_some_and(|(first, _)| *first <= header.last_offset()) {
            aborting.extend(aborted.pop_first().map(|(_, producer)| producer));
        }
        if Marker::of(header, bytes).is_some_and(|marker| marker.control == ControlType::Abort) {
            aborting.remove(&header.producer_id);
        }
        if header.is_transactional() && !header.is_control() && header.record_count > 0 {
            found.push((*header, aborting.contains(&header.producer_id)));
        }
    }
    found
}
