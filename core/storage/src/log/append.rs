//! Appending to a log: a producer's batch, an internal batch, or batches replicated from the leader.

use std::io;

use bytes::Bytes;
use highwater_base::ids::{LeaderEpoch, Offset};
use highwater_base::planted::refuses;
use highwater_base::time::Now;
use highwater_wire::records::{BatchHeader, Codecs, SoundBatches};

use super::direct::WritePath;
use super::history::{History, first_batch_of};
use super::segment::Segment;
use super::validate::{Accepted, AppendError, Origin, validate};
use super::{Log, names};
use crate::disk::Disk;

/// The result of an append.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Appended {
    /// The first record's offset.
    pub base_offset: Offset,
    /// The last record's offset.
    pub last_offset: Offset,
    /// The broker's timestamp for the records, if the topic uses `LogAppendTime`.
    pub log_append_time: Option<i64>,
    /// Whether the batch was in the log already; the offsets are the ones it has there.
    pub duplicate: bool,
    /// Where the log starts.
    pub log_start_offset: Offset,
    /// The first offset of the segment that was opened for the batch.
    pub rolled: Option<Offset>,
}

impl Log {
    /// Appends a producer's `records`, which must be exactly one valid batch, as the leader in `epoch`.
    ///
    /// A retry of one of the producer's last batches is not appended again, and gets the original's offsets. The caller
    /// has verified a batch that begins a transaction.
    ///
    /// # Errors
    /// One of Kafka's error codes, a full disk, or a broken one.
    pub fn append_as_leader(
        &mut self,
        disk: &mut dyn Disk,
        codecs: &mut Codecs,
        epoch: LeaderEpoch,
        records: &Bytes,
        now: Now,
    ) -> Result<Appended, AppendError> {
        self.append_batch(disk, codecs, epoch, records, now, Origin::Client)
    }

    /// Appends a batch that this broker has built. It may be a transaction marker, and its sequence is not checked.
    ///
    /// # Errors
    /// As [`Self::append_as_leader`].
    pub fn append_internal(
        &mut self,
        disk: &mut dyn Disk,
        epoch: LeaderEpoch,
        records: &Bytes,
        now: Now,
    ) -> Result<Appended, AppendError> {
        self.append_batch(disk, &mut Codecs::default(), epoch, records, now, Origin::Internal)
    }

    fn append_batch(
        &mut self,
        disk: &mut dyn Disk,
        codecs: &mut Codecs,
        epoch: LeaderEpoch,
        records: &Bytes,
        now: Now,
        origin: Origin,
    ) -> Result<Appended, AppendError> {
        assert!(self.latest_epoch().is_none_or(|latest| latest <= epoch), "only the newest leader appends");
        let accepted = validate(codecs, &self.config, records, origin, epoch, self.end_offset(), now)?;
        let Accepted { header, body, log_append_time } = accepted;

        if origin == Origin::Client && header.has_producer_id() {
            // A retry would fail the sequence check, so duplicates are detected first.
            if let Some(original) = self.producers.duplicate_of(&header) {
                return Ok(self.duplicate_at(original.base_offset, original.last_offset));
            }
            self.producers.admit(&header)?;
            self.ended.admit(&header)?;
        }

        let rolled = self.maybe_roll(disk, &header).map_err(AppendError::of_disk)?;
        self.epochs.assign(epoch, self.end_offset());
        self.write(disk, &header, &body).map_err(AppendError::of_disk)?;

        // The producer's state changes only after the write. Otherwise the retry of a failed append would be
        // acknowledged as a duplicate.
        self.ended.note(&mut self.producers, &header, records);
        Ok(Appended {
            base_offset: Offset(header.base_offset),
            last_offset: Offset(header.last_offset()),
            log_append_time,
            duplicate: false,
            log_start_offset: self.start,
            rolled,
        })
    }

    pub(super) fn duplicate_at(&self, base_offset: Offset, last_offset: Offset) -> Appended {
        Appended {
            base_offset,
            last_offset,
            log_append_time: None,
            duplicate: true,
            log_start_offset: self.start,
            rolled: None,
        }
    }

    /// Appends the leader's batches with their offsets and leader epochs unchanged.
    ///
    /// # Errors
    /// A batch is corrupt or begins below the log end offset, or the disk is full or has failed. The batches before
    /// that one stay appended.
    pub fn append_as_follower(&mut self, disk: &mut dyn Disk, records: &Bytes) -> Result<Appended, AppendError> {
        self.append_replicated(disk, records, &History::default())
    }

    /// Appends the leader's batches unchanged, together with the history that they do not carry.
    ///
    /// # Errors
    /// As [`Self::append_as_follower`].
    pub fn append_replicated(
        &mut self,
        disk: &mut dyn Disk,
        records: &Bytes,
        history: &History,
    ) -> Result<Appended, AppendError> {
        let base_offset = self.end_offset();
        let mut rolled = None;
        for batch in SoundBatches(records.clone()) {
            let (header, bytes) = batch.map_err(|error| AppendError::CorruptMessage(error.to_string()))?;
            // A gap is valid, since the leader's log may be compacted. An overlap is not.
            let is_behind = Offset(header.base_offset) < self.end_offset() || header.last_offset_delta < 0;
            if refuses("Replicated batch below the log end offset", is_behind) {
                let end = self.end_offset();
                let base = header.base_offset;
                let message = format!("a batch at offset {base} cannot follow a log that ends at {end}");
                return Err(AppendError::CorruptMessage(message));
            }

            for first in self.epoch_placeholders_before(&header, history) {
                rolled = self.append_replicated_batch(disk, &first, &[])?.or(rolled);
            }
            // A response lists a limited number of epochs. The next fetch brings the later ones.
            if history.ends_before(Offset(header.base_offset)) {
                break;
            }

            rolled = self.append_replicated_batch(disk, &header, &bytes[BatchHeader::LEN..])?.or(rolled);
            // Older batches must not revive producers that have expired on the leader.
            if Offset(header.last_offset()) >= history.producers_from || header.is_transactional() {
                self.ended.note(&mut self.producers, &header, &bytes);
            }
        }

        Ok(Appended {
            base_offset,
            last_offset: Offset(self.end_offset().0 - 1),
            log_append_time: None,
            duplicate: false,
            log_start_offset: self.start,
            rolled,
        })
    }

    /// An empty batch for each leader epoch that begins between the log end offset and `next`. Compaction has removed
    /// the first batches of those epochs on the leader.
    fn epoch_placeholders_before(&self, next: &BatchHeader, history: &History) -> Vec<BatchHeader> {
        let end = self.end_offset();
        let latest = self.latest_epoch();
        let is_emptied = |&&(epoch, start): &&(LeaderEpoch, Offset)| {
            let is_next = latest.is_none_or(|latest| latest < epoch) && epoch.0 <= next.partition_leader_epoch;
            is_next && (end.0..next.base_offset).contains(&start.0)
        };
        history.epochs.iter().filter(is_emptied).map(|&(epoch, start)| first_batch_of(epoch, start, next)).collect()
    }

    /// Appends one batch as it is. Returns the first offset of the segment that was opened for it.
    fn append_replicated_batch(
        &mut self,
        disk: &mut dyn Disk,
        header: &BatchHeader,
        records: &[u8],
    ) -> Result<Option<Offset>, AppendError> {
        let rolled = self.maybe_roll(disk, header).map_err(AppendError::of_disk)?;
        let epoch = LeaderEpoch(header.partition_leader_epoch);
        self.epochs.assign(epoch, Offset(header.base_offset));
        if let Err(error) = self.write(disk, header, records) {
            // After a gap, the epoch that was just assigned would begin beyond the log end offset.
            self.end_epoch();
            return Err(AppendError::of_disk(error));
        }
        Ok(rolled)
    }

    /// Writes one batch to the active segment. It is not durable until a sync or a WAL write covers it.
    fn write(&mut self, disk: &mut dyn Disk, header: &BatchHeader, records: &[u8]) -> io::Result<()> {
        let interval = self.config.index_interval_bytes;
        let path = self.choose_write_path(header.size_in_bytes() as u64);
        let segment = self.segments.last_entry().expect("a log always has a segment").into_mut();
        let mut stored = *header;
        match &mut self.encryptor {
            None => segment.append(disk, path, &[&header.to_bytes(), records], &[stored], interval)?,
            Some(encryptor) => {
                stored = segment.append_encrypted(disk, path, encryptor, [(header, records)], interval)?[0]
            }
        }

        if path == WritePath::Direct {
            self.direct.end = segment.next;
        }
        if let Some(recycling) = &mut self.recycling {
            recycling.end_file.note(segment, &stored);
        }

        // An append means that the owner has given up the truncation that it prepared.
        self.truncation.clear_pending();
        self.durability.touch(segment.file);
        Ok(())
    }

    /// Opens a new segment if the batch does not belong into the current one. Returns its base offset.
    fn maybe_roll(&mut self, disk: &mut dyn Disk, header: &BatchHeader) -> io::Result<Option<Offset>> {
        let active = self.active();
        let size = active.size + header.size_in_bytes() as u64 + self.overhead();
        let span_ms = active.first_timestamp.map_or(0, |first| header.max_timestamp.saturating_sub(first));
        // The index stores offsets relative to the segment's base, in 32 bits.
        let overflows_index = active.relative(Offset(header.next_offset())).is_none();
        let is_full = size > u64::from(self.config.segment_bytes) || span_ms > self.config.roll_ms() || overflows_index;

        if active.is_empty() || !is_full {
            return Ok(None);
        }
        self.roll(disk).map(Some)
    }

    /// Closes the active segment and opens the next one. A full disk leaves the log unchanged.
    pub(super) fn roll(&mut self, disk: &mut dyn Disk) -> io::Result<Offset> {
        let base = self.end_offset();
        // A truncation into the new segment rebuilds the producers' state from this snapshot.
        disk.replace(&names::snapshot(&self.dir, base), &self.producers.to_bytes(base))?;
        self.durability.touch_directory();
        self.flush_active_index(disk)?;

        let recycled = self.reuse_spare(disk, base)?;
        let is_padded = recycled.is_some();
        let next = recycled.map_or_else(|| Segment::create(disk, &self.dir, base), Ok)?;

        // All steps that need space have succeeded, so the log can switch to the new segment.
        self.trim_active(disk);
        self.direct.is_padded = is_padded;
        let created = self.durability.touch_new_segment(next.file);
        self.checkpointer.wait_for(created);

        let dir = self.dir.clone();
        let has_written = self.active_mut().close_index(disk, &dir)?;
        assert!(!has_written, "the index was flushed before");
        self.segments.insert(base, next);
        Ok(base)
    }

    pub(super) fn flush_active_index(&mut self, disk: &mut dyn Disk) -> io::Result<()> {
        let dir = self.dir.clone();
        if let Some(file) = self.active_mut().flush_index(disk, &dir)? {
            self.durability.touch(file);
            self.durability.touch_derived();
        }
        Ok(())
    }
}
