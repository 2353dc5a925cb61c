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
    /// Select what stays.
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
    /// What stays, and the headers of its batches.
    Rewritten { map: OffsetMap, rules: Box<Rules>, bytes: Vec<u8>, headers: Vec<BatchHeader> },
}

/// What decides whether a record stays, apart from newer ones.
#[derive(Debug)]
pub(super) struct Rules {
    /// Records below were deleted.
    pub start: Offset,
    /// The time when the compaction began.
    pub now: i64,
    /// Tombstones that are met for the first time may go then.
    pub delete_horizon: i64,
    /// Tombstones and markers from here on stay.
    pub tombstones_until: Offset,
    /// Behind the last of those that are gone.
    pub dropped_tombstones: Offset,
    /// The batch that ends here is the last one of its segment, and stands for its offsets even if it is empty.
    pub last_offset: Offset,
    pub producers: Arc<LastOfProducers>,
    /// The newest leader epoch whose first batch was seen. That batch stays, so that replicas learn where the epoch
    /// began.
    pub epoch: i32,
    /// Where that batch begins.
    pub epoch_start: Offset,
    /// Producers with records of a transaction that stay and whose marker was not met.
    pub transactions: BTreeSet<ProducerId>,
    /// Whether a batch of the current output was altered or removed. Sizes cannot tell: a delete horizon makes a batch
    /// longer, and may cancel out what was removed.
    pub has_changed: bool,
}

/// The batches that a producer's state rests on.
#[derive(Debug, Default)]
pub(in crate::log) struct LastOfProducers {
    /// Where the last batches of each one end, those that it may repeat.
    pub last_offsets: BTreeSet<Offset>,
    /// Those of which only a marker is known.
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
    /// Does the work.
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
        if !aborted.contains(&header) && !is_noted(&mut codecs, &header, &batch, &mut map)? {
            return Ok(Done::Indexed { map, is_full: true });
        }
        map.advance_to(Offset(header.next_offset()));
    }
    Ok(Done::Indexed { map, is_full: false })
}

/// Notes the keys of a batch. False if the map is full.
fn is_noted(codecs: &mut Codecs, header: &BatchHeader, batch: &Bytes, map: &mut OffsetMap) -> io::Result<bool> {
    if header.is_control() || Offset(header.next_offset()) <= map.end() {
        return Ok(true);
    }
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
        rules.has_changed |= !matches!(outcome, Outcome::Stays);
        match outcome {
            Outcome::Stays => {
                bytes.extend_from_slice(&batch);
                headers.push(header);
            }
            Outcome::Becomes(rewritten) => {
                headers.push(BatchHeader::parse(&rewritten).expect("what was made is a batch"));
                bytes.extend_from_slice(&rewritten);
            }
            Outcome::Goes => {}
        }
    }
    Ok(Done::Rewritten { map, rules, bytes, headers })
}

/// What becomes of a record.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Fate {
    Stays,
    /// A newer record of its key is there, or its absence says nothing.
    IsSuperseded,
    /// It is a tombstone, and has stood long enough.
    Expires,
}

/// What becomes of a batch.
enum Outcome {
    Stays,
    Becomes(Vec<u8>),
    Goes,
}

impl Rules {
    /// Records the next batch's leader epoch.
    fn note_epoch(&mut self, header: &BatchHeader) {
        let is_there = Offset(header.last_offset()) >= self.start;
        if is_there && header.partition_leader_epoch > self.epoch && !planted::is(Bug::EpochStartsGuessed) {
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
    ) -> io::Result<Outcome> {
        if Offset(header.base_offset) >= map.end() {
            return Ok(Outcome::Stays);
        }
        if header.is_control() {
            return self.outcome_of_marker(codecs, header, batch);
        }
        let mut dropped = self.dropped_tombstones;
        let is_aborted = aborted.contains(header);
        let retained = retain(codecs, batch, DECOMPRESSED_BATCH_BYTES_MAX, |record| {
            let fate = if is_aborted { Fate::IsSuperseded } else { self.fate(map, header, record) };
            if fate == Fate::Expires {
                dropped = dropped.max(Offset(record.offset + 1));
            }
            fate == Fate::Stays
        });
        let retained = retained.map_err(invalid)?;
        self.dropped_tombstones = dropped;
        if retained.is_empty() {
            return Ok(self.outcome_of_emptied(codecs, header, &retained));
        }
        if header.is_transactional() {
            self.transactions.insert(ProducerId(header.producer_id));
        }
        let is_new_tombstone = retained.has_tombstone() && header.delete_horizon().is_none();
        if retained.is_whole() && !is_new_tombstone {
            return Ok(Outcome::Stays);
        }
        Ok(Outcome::Becomes(retained.to_batch(codecs, is_new_tombstone.then_some(self.delete_horizon))))
    }

    fn fate(&self, map: &OffsetMap, header: &BatchHeader, record: &StoredRecord) -> Fate {
        let offset = Offset(record.offset);
        if offset < self.start {
            return Fate::IsSuperseded;
        }
        if offset >= map.end() {
            return Fate::Stays;
        }
        // A record without a key was written before the topic was compacted, and stands for nothing.
        let Some(key) = &record.key else { return Fate::IsSuperseded };
        let is_superseded = map.get(key).is_some_and(|newest| match planted::is(Bug::CompactionDropsNewest) {
            true => newest >= offset,
            false => newest > offset,
        });
        match is_superseded {
            true => Fate::IsSuperseded,
            false if record.has_value || !self.is_over(header, offset) => Fate::Stays,
            false => Fate::Expires,
        }
    }

    /// Whether a tombstone or a marker may go.
    fn is_over(&self, header: &BatchHeader, offset: Offset) -> bool {
        let is_old = header.delete_horizon().is_some_and(|horizon| self.now >= horizon);
        (is_old || planted::is(Bug::TombstonesGoAtOnce))
            && (offset < self.tombstones_until || planted::is(Bug::TombstonesWaitForNobody))
    }

    /// A marker stays as long as a record of its transaction, and then until its horizon.
    fn outcome_of_marker(&mut self, codecs: &mut Codecs, header: &BatchHeader, batch: &Bytes) -> io::Result<Outcome> {
        if self.transactions.remove(&ProducerId(header.producer_id)) {
            return Ok(Outcome::Stays);
        }
        if header.delete_horizon().is_none() {
            let whole = retain(codecs, batch, DECOMPRESSED_BATCH_BYTES_MAX, |_| true).map_err(invalid)?;
            return Ok(Outcome::Becomes(whole.to_batch(codecs, Some(self.delete_horizon))));
        }
        let last_offset = Offset(header.last_offset());
        if !self.is_over(header, last_offset) {
            return Ok(Outcome::Stays);
        }
        self.dropped_tombstones = self.dropped_tombstones.max(last_offset.advanced(1));
        let emptied = retain(codecs, batch, DECOMPRESSED_BATCH_BYTES_MAX, |_| false).map_err(invalid)?;
        Ok(self.outcome_of_emptied(codecs, header, &emptied))
    }

    /// An empty batch stays where it is among its producer's last, where its leader epoch begins, or where readers need
    /// it to get on.
    fn outcome_of_emptied(&self, codecs: &mut Codecs, header: &BatchHeader, emptied: &Retained) -> Outcome {
        let last_offset = Offset(header.last_offset());
        let producer = (ProducerId(header.producer_id), ProducerEpoch(header.producer_epoch));
        let is_known = self.producers.last_offsets.contains(&last_offset) && !planted::is(Bug::ProducersCompactedAway);
        let is_last_of_producer =
            header.has_producer_id() && is_known || header.is_control() && self.producers.markers.contains(&producer);
        let begins_epoch = Offset(header.base_offset) == self.epoch_start;
        match is_last_of_producer || begins_epoch || last_offset == self.last_offset {
            true if header.record_count == 0 => Outcome::Stays,
            true => Outcome::Becomes(emptied.to_batch(codecs, None)),
            false => Outcome::Goes,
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
        if let Some(need) = whole_len(&chunk).map_err(invalid)?.filter(|need| *need > chunk.len()) {
            chunk = self.slice.stored(need as u64).read()?;
        }
        let mut batches = Vec::new();
        while let Some(need) = whole_len(&chunk).map_err(invalid)?.filter(|need| *need <= chunk.len()) {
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

/// The length of the batch at the start of `chunk`; `None` if even its length field is incomplete.
fn whole_len(chunk: &[u8]) -> Result<Option<usize>, BatchError> {
    if chunk.len() < BatchHeader::LEN {
        return Ok(None);
    }
    BatchHeader::parse(chunk).map(|header| Some(header.size_in_bytes()))
}

fn invalid(error: BatchError) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}
