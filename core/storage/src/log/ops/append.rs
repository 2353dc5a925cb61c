//! Appending to a log: a producer's batch, an internal batch, or batches replicated from the leader.

use std::collections::BTreeSet;
use std::io;

use bytes::Bytes;
use highwater_base::ids::{LeaderEpoch, Offset, ProducerId};
use highwater_base::planted::{self, Bug, refuses};
use highwater_base::time::{Instant, Now};
use highwater_wire::records::{BatchHeader, Codecs, SoundBatches};

use crate::disk::{Disk, LogPath};
use crate::log::direct::WritePath;
use crate::log::history::History;
use crate::log::segment::Segment;
use crate::log::transactions::TransactionEnd;
use crate::log::validate::{Accepted, AppendError, Origin, validate};
use crate::log::{EarlierBatches, Log, gap, names, recovery};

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

/// Why a leader cannot begin its epoch on a log: it has records of a later one.
#[derive(Debug, thiserror::Error)]
#[error(
    "{dir} has records of leader epoch {latest}, but the cluster has only reached epoch {epoch}: the log is damaged \
     or belongs to another cluster; {}", recovery::remedy(.dir)
)]
pub struct EpochAhead {
    /// The log's directory.
    pub dir: LogPath,
    /// The log's newest epoch.
    pub latest: LeaderEpoch,
    /// The epoch that the leader wanted to begin.
    pub epoch: LeaderEpoch,
}

impl Log {
    /// Begins a leader's `epoch` at the log end offset. Nothing is written, since each batch carries its epoch.
    ///
    /// # Errors
    /// The log has records of a later epoch. A batch's epoch is outside its checksum, so corruption of it is detected
    /// only here. Recovery would mistake this leader's appends for an older leader's leftovers and truncate them.
    pub fn begin_epoch(&mut self, epoch: LeaderEpoch) -> Result<(), EpochAhead> {
        if let Some(latest) = self.latest_epoch().filter(|latest| *latest > epoch) {
            return Err(EpochAhead { dir: self.dir.clone(), latest, epoch });
        }

        self.epochs.assign(epoch, self.end_offset());
        self.producers.begin_epoch();
        Ok(())
    }

    /// Drops an epoch without records when a leader becomes a follower. Otherwise replicated records of an earlier
    /// epoch would be attributed to it.
    pub fn end_epoch(&mut self) {
        self.epochs.truncate_end(self.end_offset());
    }

    /// The offset that the next record gets: the log end offset, unless a restore has left a gap after that.
    pub fn next_offset(&self) -> Offset {
        self.end_offset().max(self.config.offset_floor)
    }

    /// Whether a client's batch must be retried, because it may have overtaken the first one of its producer.
    /// The leader asks this before it has any other reason to reject the batch.
    pub fn defers_batch(&mut self, now: Instant, header: &BatchHeader, earlier: EarlierBatches) -> bool {
        self.producers.defers(now, header, earlier)
    }

    /// Notes that a batch may have been rejected which [`Self::defers_batch`] does not wait for.
    pub fn doubt_first_batches(&mut self, now: Instant) {
        self.producers.doubt_first_batches(now);
    }

    /// Stops waiting for a producer's first batch, which was appended or rejected for good.
    pub fn settle_first_batch(&mut self, producer: ProducerId) {
        self.producers.settle_first_batch(producer);
    }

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

    /// Writes the end of a transaction, as the leader in `epoch`. One that was written before gets the log's last
    /// offset.
    ///
    /// # Errors
    /// Its producer or coordinator was replaced, or the disk is full or broken.
    pub fn append_marker(
        &mut self,
        disk: &mut dyn Disk,
        epoch: LeaderEpoch,
        end: &TransactionEnd,
        now: Now,
    ) -> Result<Appended, AppendError> {
        if self.producers.state().has_ended(end) && !planted::is(Bug::CompletedTwice) {
            let last = self.end_offset().advanced(-1);
            return Ok(self.duplicate_at(last, last));
        }

        self.producers.state().admit_marker(end)?;
        let batch = end.marker.to_batch(end.producer.id.0, end.producer.epoch.0, now.wall.0);
        let appended = self.append_internal(disk, epoch, &batch, now)?;
        self.producers.note_decision(end);
        Ok(appended)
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
        // A marker may have a lost record's offset: no reader would miss it.
        if self.end_offset() < self.config.offset_floor && BatchHeader::parse(records).is_ok_and(|it| !it.is_control())
        {
            self.append_gap(disk, epoch, now)?;
        }

        let accepted = validate(codecs, &self.config, records, origin, epoch, self.end_offset(), now)?;
        let Accepted { header, body, log_append_time } = accepted;

        if origin == Origin::Client
            && header.has_producer_id()
            && let Some(original) = self.producers.admit(&header)?
        {
            return Ok(self.duplicate_at(original.base_offset, original.last_offset));
        }

        let appended_ms = Some(now.wall.0.max(0));
        let rolled = self.maybe_roll(disk, &header, appended_ms).map_err(AppendError::of_disk)?;
        self.epochs.assign(epoch, self.end_offset());
        self.write(disk, &header, &body, appended_ms).map_err(AppendError::of_disk)?;

        // The producer's state changes only after the write. Otherwise the retry of a failed append would be
        // acknowledged as a duplicate.
        self.producers.note(&header, records);
        Ok(Appended {
            base_offset: Offset(header.base_offset),
            last_offset: Offset(header.last_offset()),
            log_append_time,
            duplicate: false,
            log_start_offset: self.start.offset(),
            rolled,
        })
    }

    /// Moves the log end offset to the floor. After a failure, the next append begins again.
    #[cold]
    fn append_gap(&mut self, disk: &mut dyn Disk, epoch: LeaderEpoch, now: Now) -> Result<(), AppendError> {
        let marker = gap::marker(now.wall);
        let header = BatchHeader::parse(&marker).expect("it was just built");
        for offset in BTreeSet::from([self.end_offset(), self.config.offset_floor.advanced(-1)]) {
            let header = BatchHeader { base_offset: offset.0, partition_leader_epoch: epoch.0, ..header };
            self.append_replicated_batch(disk, &header, &marker[BatchHeader::LEN..], Some(now.wall.0))?;
            self.producers.note(&header, &marker);
        }
        Ok(())
    }

    fn duplicate_at(&self, base_offset: Offset, last_offset: Offset) -> Appended {
        Appended {
            base_offset,
            last_offset,
            log_append_time: None,
            duplicate: true,
            log_start_offset: self.start.offset(),
            rolled: None,
        }
    }

    /// Records that the leader's log lacks tombstones below `offset`, before batches are replicated from it.
    /// [`Self::is_start_synced`] reports when that is durable.
    ///
    /// # Errors
    /// An I/O error.
    pub fn copy_without_tombstones(&mut self, disk: &mut dyn Disk, offset: Offset) -> io::Result<()> {
        if let Some(change) = self.start.raise_tombstones_from(disk, &self.dir, &mut self.durability, offset)? {
            self.start.wait_for(change);
        }
        Ok(())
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

            let appended_ms = history.appended_ms(Offset(header.base_offset));
            for first in history.placeholders(self.latest_epoch(), self.end_offset(), &header) {
                rolled = self.append_replicated_batch(disk, &first, &[], appended_ms)?.or(rolled);
            }
            // A response lists a limited number of epochs. The next fetch brings the later ones.
            if history.ends_before(Offset(header.base_offset)) {
                break;
            }

            rolled = self.append_replicated_batch(disk, &header, &bytes[BatchHeader::LEN..], appended_ms)?.or(rolled);
            // Older batches must not revive producers that have expired on the leader.
            if Offset(header.last_offset()) >= history.producers_from || header.is_transactional() {
                self.producers.note(&header, &bytes);
            }
        }

        Ok(Appended {
            base_offset,
            last_offset: Offset(self.end_offset().0 - 1),
            log_append_time: None,
            duplicate: false,
            log_start_offset: self.start.offset(),
            rolled,
        })
    }

    /// Appends one batch as it is. Returns the first offset of the segment that was opened for it.
    fn append_replicated_batch(
        &mut self,
        disk: &mut dyn Disk,
        header: &BatchHeader,
        records: &[u8],
        appended_ms: Option<i64>,
    ) -> Result<Option<Offset>, AppendError> {
        let rolled = self.maybe_roll(disk, header, appended_ms).map_err(AppendError::of_disk)?;
        let epoch = LeaderEpoch(header.partition_leader_epoch);
        self.epochs.assign(epoch, Offset(header.base_offset));
        if let Err(error) = self.write(disk, header, records, appended_ms) {
            // After a gap, the epoch that was just assigned would begin beyond the log end offset.
            self.end_epoch();
            return Err(AppendError::of_disk(error));
        }
        Ok(rolled)
    }

    /// Writes one batch to the active segment. It is not durable until a sync or a WAL write covers it.
    fn write(
        &mut self,
        disk: &mut dyn Disk,
        header: &BatchHeader,
        records: &[u8],
        appended_ms: Option<i64>,
    ) -> io::Result<()> {
        let interval = self.config.index_interval_bytes;
        let segment = self.segments.active_mut();
        let len = header.size_in_bytes() as u64;
        let path = self.config.direct_bytes_min.map_or(WritePath::PageCache, |threshold| {
            self.direct.choose_path(threshold, len, segment.size, &self.durability, self.recycling.is_on())
        });

        // A clock that goes back must not age the earlier batches.
        let appended_ms = appended_ms.map(|time| segment.appended_ms.map_or(time, |earlier| earlier.max(time)));

        let mut stored = *header;
        match &mut self.encryptor {
            None => segment.append(disk, path, &[&header.to_bytes(), records], &[stored], interval)?,
            Some(encryptor) => {
                stored = segment.append_encrypted(disk, path, encryptor, [(header, records)], interval)?[0]
            }
        }
        segment.appended_ms = appended_ms;

        if path == WritePath::Direct {
            self.direct.note_append(segment.next);
        }
        self.recycling.note_append(segment, &stored);

        // An append means that the owner has given up the truncation that it prepared.
        self.truncation.clear_pending();
        self.durability.touch(segment.file);
        Ok(())
    }

    /// Opens a new segment if the batch does not belong into the current one. Returns its base offset.
    fn maybe_roll(
        &mut self,
        disk: &mut dyn Disk,
        header: &BatchHeader,
        appended_ms: Option<i64>,
    ) -> io::Result<Option<Offset>> {
        let active = self.segments.active();
        let is_over = appended_ms.is_some_and(|time| active.is_over_at(time, &self.config));
        if !is_over && !active.is_full_for(header, self.overhead(), &self.config) {
            return Ok(None);
        }
        self.roll(disk).map(Some)
    }

    /// Closes the active segment and opens the next one. A full disk leaves the log unchanged.
    pub(in crate::log) fn roll(&mut self, disk: &mut dyn Disk) -> io::Result<Offset> {
        let base = self.end_offset();
        // A truncation into the new segment rebuilds the producers' state from this snapshot.
        disk.replace(&names::snapshot(&self.dir, base), &self.producers.state().to_bytes(base))?;
        self.durability.touch_directory();
        self.segments.flush_active_index(disk, &self.dir, &mut self.durability)?;

        let recycled = self.recycling.reuse_spare(disk, &self.dir, &mut self.durability, base)?;
        let is_recycled = recycled.is_some();
        let next = recycled.map_or_else(|| Segment::create(disk, &self.dir, base), Ok)?;

        // All steps that need space have succeeded, so the log can switch to the new segment.
        self.direct.roll(disk, &mut self.durability, self.segments.active().file, is_recycled);
        let created = self.durability.touch_new_segment(next.file);
        self.checkpointer.wait_for(created);

        self.segments.roll(disk, &self.dir, next)?;
        Ok(base)
    }
}
