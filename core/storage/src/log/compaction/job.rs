//! One step of a compaction, which runs off the shard's thread on pinned files.
//!
//! A step reads whole batches up to about its byte budget, and either indexes their keys or filters their records. It
//! returns its output in memory, and the shard writes it.
//!
//! Records of an aborted transaction are dropped and supersede nothing. Open transactions do not occur, because
//! compaction ends at the last stable offset.
//!
//! Sources: KIP-534 (delete horizons), KIP-98 (empty batches preserve a producer's last sequences: all that it may
//! retry, not only the newest as in Kafka; a marker stays as long as records of its transaction do).
//! Deliberately absent: KIP-280. Only offsets decide which record is newest.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use highwater_base::ids::{Offset, ProducerEpoch, ProducerId};
use highwater_base::limits::DECOMPRESSED_BATCH_BYTES_MAX;
use highwater_base::planted::{self, Bug};
use highwater_wire::records::{BatchError, BatchHeader, Codecs, Retained, StoredRecord, retain, verify_crc};

use super::offset_map::OffsetMap;
use crate::disk::FileSlice;
use crate::encryption::{Decryptor, PartitionKeys};
use crate::log::transactions::AbortedBatches;

/// A step to be run.
#[derive(Debug)]
pub struct CompactionStep {
    /// From the first batch that was not looked at to the end of its segment.
    pub(super) slice: FileSlice,
    /// The keys that decrypt its batches, if the topic is encrypted.
    pub(super) keys: Option<PartitionKeys>,
    /// About how many bytes to read; one batch may be larger.
    pub(super) budget: u64,
    pub(super) aborted: Arc<AbortedBatches>,
    pub(super) task: Task,
}

#[derive(Debug)]
pub(super) enum Task {
    /// Note the newest offset of each key.
    Index(OffsetMap),
    /// Select the records to keep.
    Rewrite(OffsetMap, Box<Rules>),
}

/// A step that has run.
#[derive(Debug)]
pub struct CompactionStepDone {
    /// Bytes of whole batches that were read.
    pub(super) bytes_read: u64,
    pub(super) result: io::Result<Done>,
}

#[derive(Debug)]
pub(super) enum Done {
    /// All keys were noted, unless the map is full.
    Indexed { map: OffsetMap, is_full: bool },
    /// The batches to keep, and their headers.
    Rewritten { map: OffsetMap, rules: Box<Rules>, bytes: Vec<u8>, headers: Vec<BatchHeader> },
}

/// The inputs and state, beside the offset map, that decide whether a record is kept.
#[derive(Debug)]
pub(super) struct Rules {
    /// The log start offset.
    pub start: Offset,
    /// The time when the compaction began.
    pub now: i64,
    /// The delete horizon for tombstones and markers that have none yet.
    pub delete_horizon: i64,
    /// Tombstones and markers from here on stay.
    pub tombstones_until: Offset,
    /// The offset after the last tombstone or marker that was dropped.
    pub dropped_tombstones: Offset,
    /// The last offset of the output segment. Its batch is kept even if empty, so that no gap follows.
    pub last_offset: Offset,
    pub producers: Arc<LastProducerBatches>,
    /// The newest leader epoch whose first batch was seen. That batch stays, so that replicas learn where the epoch
    /// began.
    pub epoch: i32,
    /// Where that batch begins.
    pub epoch_start: Offset,
    /// The producers whose current transaction has records that were kept, so that its marker must be kept too.
    pub transactions: BTreeSet<ProducerId>,
    /// Whether a batch of the current output was altered or removed. Sizes cannot tell: a delete horizon makes a batch
    /// longer, and may cancel out what was removed.
    pub has_changed: bool,
}

/// The batches from which a replica derives the producers' state. They are kept even if empty.
#[derive(Debug, Default)]
pub(in crate::log) struct LastProducerBatches {
    /// The last offset of each batch that a producer may still retry.
    pub last_offsets: BTreeSet<Offset>,
    /// The producers that are known only from a transaction marker.
    pub markers: BTreeSet<(ProducerId, ProducerEpoch)>,
}

impl CompactionStepDone {
    /// How many bytes were read, and will be written.
    pub fn bytes(&self) -> u64 {
        let written = match &self.result {
            Ok(Done::Rewritten { bytes, .. }) => bytes.len() as u64,
            Ok(Done::Indexed { .. }) | Err(_) => 0,
        };
        self.bytes_read + written
    }
}

impl CompactionStep {
    /// Reads and processes the step's batches. This blocks, so it runs off the shard's thread.
    pub fn run(self) -> CompactionStepDone {
        let mut source =
            Source { slice: self.slice, decryptor: self.keys.map(Decryptor::new), budget: self.budget, read: 0 };
        let result = match self.task {
            Task::Index(map) => index(&mut source, &self.aborted, map),
            Task::Rewrite(map, rules) => rewrite(&mut source, &self.aborted, map, rules),
        };
        CompactionStepDone { bytes_read: source.read, result }
    }
}

fn index(source: &mut Source, aborted: &AbortedBatches, mut map: OffsetMap) -> io::Result<Done> {
    let mut codecs = Codecs::default();
    for (header, batch) in source.batches()? {
        if !aborted.contains(&header) && !index_keys(&mut codecs, &header, &batch, &mut map)? {
            return Ok(Done::Indexed { map, is_full: true });
        }
        map.advance_to(Offset(header.next_offset()));
    }
    Ok(Done::Indexed { map, is_full: false })
}

/// Adds the keys of a batch to `map`. Returns false if the map is full.
fn index_keys(codecs: &mut Codecs, header: &BatchHeader, batch: &Bytes, map: &mut OffsetMap) -> io::Result<bool> {
    if header.is_control() || Offset(header.next_offset()) <= map.end() {
        return Ok(true);
    }

    // `retain` only serves to visit the records here, so none is kept.
    let mut fits = true;
    let noted = retain(codecs, batch, DECOMPRESSED_BATCH_BYTES_MAX, |record| {
        if let Some(key) = record.key.as_deref().filter(|_| fits && Offset(record.offset) >= map.end()) {
            fits = map.insert(key, Offset(record.offset));
        }
        false
    });
    noted.map_err(invalid)?;
    Ok(fits)
}

fn rewrite(source: &mut Source, aborted: &AbortedBatches, map: OffsetMap, mut rules: Box<Rules>) -> io::Result<Done> {
    let mut bytes = Vec::new();
    let mut headers = Vec::new();
    let mut codecs = Codecs::default();
    for (header, batch) in source.batches()? {
        rules.note_epoch(&header);
        let outcome = rules.outcome(&mut codecs, &map, aborted, &header, &batch)?;
        rules.has_changed |= !matches!(outcome, BatchOutcome::Keep);
        match outcome {
            BatchOutcome::Keep => {
                bytes.extend_from_slice(&batch);
                headers.push(header);
            }
            BatchOutcome::Replace(rewritten) => {
                headers.push(BatchHeader::parse(&rewritten).expect("what was made is a batch"));
                bytes.extend_from_slice(&rewritten);
            }
            BatchOutcome::Remove => {}
        }
    }
    Ok(Done::Rewritten { map, rules, bytes, headers })
}

/// What becomes of a record.
#[derive(Clone, Copy, PartialEq, Eq)]
enum RecordOutcome {
    Keep,
    /// The record is superseded, aborted, below the log start offset, or has no key.
    Obsolete,
    /// The record is a tombstone whose delete horizon has passed.
    Expired,
}

/// What becomes of a batch.
enum BatchOutcome {
    Keep,
    Replace(Vec<u8>),
    Remove,
}

impl Rules {
    /// Records the next batch's leader epoch.
    fn note_epoch(&mut self, header: &BatchHeader) {
        let is_live = Offset(header.last_offset()) >= self.start;
        if is_live && header.partition_leader_epoch > self.epoch && !planted::is(Bug::EpochStartsGuessed) {
            self.epoch = header.partition_leader_epoch;
            self.epoch_start = Offset(header.base_offset);
        }
    }

    fn outcome(
        &mut self,
        codecs: &mut Codecs,
        map: &OffsetMap,
        aborted: &AbortedBatches,
        header: &BatchHeader,
        batch: &Bytes,
    ) -> io::Result<BatchOutcome> {
        if Offset(header.base_offset) >= map.end() {
            return Ok(BatchOutcome::Keep);
        }
        if header.is_control() {
            return self.outcome_of_marker(codecs, header, batch);
        }

        let mut dropped = self.dropped_tombstones;
        let is_aborted = aborted.contains(header);
        let retained = retain(codecs, batch, DECOMPRESSED_BATCH_BYTES_MAX, |record| {
            let record_outcome =
                if is_aborted { RecordOutcome::Obsolete } else { self.record_outcome(map, header, record) };
            if record_outcome == RecordOutcome::Expired {
                dropped = dropped.max(Offset(record.offset + 1));
            }
            record_outcome == RecordOutcome::Keep
        });
        let retained = retained.map_err(invalid)?;
        self.dropped_tombstones = dropped;

        if retained.is_empty() {
            return Ok(self.outcome_of_emptied(codecs, header, &retained));
        }
        if header.is_transactional() {
            self.transactions.insert(ProducerId(header.producer_id));
        }

        // The first compaction that sees a tombstone writes the delete horizon into its batch (KIP-534).
        let is_new_tombstone = retained.has_tombstone() && header.delete_horizon().is_none();
        if retained.is_whole() && !is_new_tombstone {
            return Ok(BatchOutcome::Keep);
        }
        Ok(BatchOutcome::Replace(retained.to_batch(codecs, is_new_tombstone.then_some(self.delete_horizon))))
    }

    fn record_outcome(&self, map: &OffsetMap, header: &BatchHeader, record: &StoredRecord) -> RecordOutcome {
        let offset = Offset(record.offset);
        if offset < self.start {
            return RecordOutcome::Obsolete;
        }
        if offset >= map.end() {
            return RecordOutcome::Keep;
        }

        // A record without a key dates from before the topic's policy was `compact`.
        let Some(key) = &record.key else { return RecordOutcome::Obsolete };
        let is_superseded = map.get(key).is_some_and(|newest| match planted::is(Bug::CompactionDropsNewest) {
            true => newest >= offset,
            false => newest > offset,
        });
        match is_superseded {
            true => RecordOutcome::Obsolete,
            false if record.has_value || !self.has_expired(header, offset) => RecordOutcome::Keep,
            false => RecordOutcome::Expired,
        }
    }

    /// Whether a tombstone or a marker may go.
    fn has_expired(&self, header: &BatchHeader, offset: Offset) -> bool {
        let is_old = header.delete_horizon().is_some_and(|horizon| self.now >= horizon);
        (is_old || planted::is(Bug::TombstonesGoAtOnce))
            && (offset < self.tombstones_until || planted::is(Bug::TombstonesWaitForNobody))
    }

    /// A marker stays as long as a record of its transaction, and then until its horizon.
    fn outcome_of_marker(
        &mut self,
        codecs: &mut Codecs,
        header: &BatchHeader,
        batch: &Bytes,
    ) -> io::Result<BatchOutcome> {
        if self.transactions.remove(&ProducerId(header.producer_id)) {
            return Ok(BatchOutcome::Keep);
        }
        if header.delete_horizon().is_none() {
            let whole = retain(codecs, batch, DECOMPRESSED_BATCH_BYTES_MAX, |_| true).map_err(invalid)?;
            return Ok(BatchOutcome::Replace(whole.to_batch(codecs, Some(self.delete_horizon))));
        }
        let last_offset = Offset(header.last_offset());
        if !self.has_expired(header, last_offset) {
            return Ok(BatchOutcome::Keep);
        }

        self.dropped_tombstones = self.dropped_tombstones.max(last_offset.advanced(1));
        let emptied = retain(codecs, batch, DECOMPRESSED_BATCH_BYTES_MAX, |_| false).map_err(invalid)?;
        Ok(self.outcome_of_emptied(codecs, header, &emptied))
    }

    /// An emptied batch is kept if it carries a producer's state, begins a leader epoch, or ends the segment.
    fn outcome_of_emptied(&self, codecs: &mut Codecs, header: &BatchHeader, emptied: &Retained) -> BatchOutcome {
        let last_offset = Offset(header.last_offset());
        let producer = (ProducerId(header.producer_id), ProducerEpoch(header.producer_epoch));
        let is_known = self.producers.last_offsets.contains(&last_offset) && !planted::is(Bug::ProducersCompactedAway);
        let is_last_of_producer =
            header.has_producer_id() && is_known || header.is_control() && self.producers.markers.contains(&producer);
        let begins_epoch = Offset(header.base_offset) == self.epoch_start;

        match is_last_of_producer || begins_epoch || last_offset == self.last_offset {
            true if header.record_count == 0 => BatchOutcome::Keep,
            true => BatchOutcome::Replace(emptied.to_batch(codecs, None)),
            false => BatchOutcome::Remove,
        }
    }
}

/// The batches of one step.
struct Source {
    slice: FileSlice,
    decryptor: Option<Decryptor>,
    budget: u64,
    read: u64,
}

impl Source {
    /// Reads whole batches, at least one, and checks them.
    fn batches(&mut self) -> io::Result<Vec<(BatchHeader, Bytes)>> {
        let mut chunk = self.slice.stored(self.budget).read()?;
        if let Some(need) = first_batch_len(&chunk).map_err(invalid)?.filter(|need| *need > chunk.len()) {
            chunk = self.slice.stored(need as u64).read()?;
        }

        let mut batches = Vec::new();
        while let Some(need) = first_batch_len(&chunk).map_err(invalid)?.filter(|need| *need <= chunk.len()) {
            let batch = chunk.split_to(need);
            verify_crc(&batch).map_err(invalid)?;
            batches.push(match &mut self.decryptor {
                Some(decryptor) => decryptor.decrypt(&batch)?,
                None => (BatchHeader::parse(&batch).map_err(invalid)?, batch),
            });
            self.read += need as u64;
        }
        if batches.is_empty() { Err(io::ErrorKind::InvalidData.into()) } else { Ok(batches) }
    }
}

/// The length of the batch at the start of `chunk`; `None` if its header is incomplete.
fn first_batch_len(chunk: &[u8]) -> Result<Option<usize>, BatchError> {
    if chunk.len() < BatchHeader::LEN {
        return Ok(None);
    }
    BatchHeader::parse(chunk).map(|header| Some(header.size_in_bytes()))
}

fn invalid(error: BatchError) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}
