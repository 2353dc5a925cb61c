//! One partition's log on a [`Disk`]: segments of record batches, their indexes, and the state derived from them.
//!
//! A log knows nothing of replication. Its end offset is what was written and [`Log::synced_offset`] what is durable;
//! the owner decides what readers may see. [`Log::dirty`] returns what a sync must cover, and [`Log::mark_synced`]
//! reports its completion. Alternatively the owner writes the [`Log::tail`] to the WAL, or syncs only that
//! ([`Log::begin_tail_sync`]).
//!
//! A [`Log`] consists of parts that own their state and know nothing of it. This file creates, opens and closes a log,
//! and `ops` composes the parts for all other operations. Work that spans several syncs orders its steps by the change
//! numbers of `Durability`.
//!
//! Files in a log's directory, where `N` is an offset in 20 digits:
//! * `N.log`: batches as received, or encrypted ([`crate::encryption`]). The first is at `N`, or later after a gap.
//! * `N.index`: the segment's offset and timestamp index (`index`).
//! * `N.G.log`, `N.G.index`: the same after the `G`th rewrite by compaction. The checkpoint names the valid generation.
//! * `N.snapshot`: the producers' state before `N`.
//! * `initial-producers`: the same before the first record of a replica of a tiered partition (`tiering`).
//! * `N.spare`, `log-end`: a deleted segment that is kept for reuse, and where the log ends meanwhile (`recycling`).
//! * `checkpoint`, `log-start-offset`, `tombstones-from`: small files with a version and a checksum.
//!
//! Invariants, asserted by [`Log::check`]:
//! * `start <= synced <= end`, or `synced < start` if unsynced records were deleted.
//! * Segments follow one another without overlap, and the last one is active.
//! * An append that fails for lack of space leaves the log unchanged.
//!
//! Sources: Kafka's log layout, KIP-98, KIP-101.

mod checkpoint;
mod checkpointer;
mod compaction;
mod config;
pub mod copy;
pub mod cut;
mod direct;
mod durability;
mod empty_batches;
mod end_file;
mod export;
#[cfg(test)]
mod fixtures;
mod gap;
mod history;
mod index;
pub mod inspect;
mod leader_epochs;
mod live_records;
mod names;
mod ops;
mod producer_tracker;
mod producers;
mod read;
mod recovery;
mod recovery_points;
mod recycling;
pub mod reencryption;
mod removals;
mod retention;
mod rollback;
mod scan;
mod scrub;
mod search;
mod segment;
mod segments;
pub mod small_file;
mod start;
mod tiering;
mod transactions;
mod truncation;
mod unknown_producers;
mod validate;

use std::io;

use checkpointer::Checkpointer;
use compaction::Compactor;
pub use compaction::{Cleanable, Compacted, CompactionLimits, CompactionProgress, CompactionStep, CompactionStepDone};
pub use config::{CompressionPolicy, LogConfig};
use direct::DirectAppends;
pub use direct::{SyncContext, WritePolicy};
use durability::Durability;
pub use durability::{Dirty, SyncNeed, Tail};
pub use export::Export;
use highwater_base::ids::Offset;
use highwater_base::planted::{self, Bug};
use highwater_base::time::Now;
pub use history::History;
use leader_epochs::LeaderEpochs;
pub use ops::{Appended, DeleteRecordsError, EpochAhead, RemovedSegment};
use producer_tracker::ProducerTracker;
use producers::Producers;
pub use read::{LogRead, ReadError};
use recovery::Opening;
pub use recovery::{OpenLogError, Recovery, remedy};
pub use recovery_points::{RecoveryPoints, RecoveryPointsError};
use recycling::Recycling;
use removals::Removals;
pub use retention::AgeLimit;
pub use rollback::{RollbackPoint, RollbackScan};
pub use scrub::{Corruption, Scrub, ScrubStep, ScrubStepDone};
pub use search::{TimestampAndOffset, TimestampAnswer, TimestampSearch};
use segment::Segment;
use segments::Segments;
use start::StartOffsets;
pub use tiering::{LogStart, uploaded_producers};
use transactions::EndedTransactions;
pub use transactions::{ProducerTxnStatus, TransactionEnd};
use truncation::Truncation;
pub use unknown_producers::{EarlierBatches, REJECTION_DOUBT};
pub use validate::{AppendError, RecordError, Rejection};

use crate::disk::{Disk, LogPath};
use crate::encryption::{Encryptor, OVERHEAD, PartitionKeys};

/// One partition's log.
#[derive(Debug)]
pub struct Log {
    dir: LogPath,
    config: LogConfig,
    /// Present if the topic is encrypted.
    encryptor: Option<Encryptor>,
    segments: Segments,
    start: StartOffsets,
    epochs: LeaderEpochs,
    producers: ProducerTracker,
    durability: Durability,
    direct: DirectAppends,
    recycling: Recycling,
    checkpointer: Checkpointer,
    compactor: Compactor,
    truncation: Truncation,
    removals: Removals,
}

impl Log {
    /// Creates an empty log at offset 0, and its directory. The directory's parent must exist.
    ///
    /// # Errors
    /// An I/O error; [`io::ErrorKind::AlreadyExists`] if there is a log.
    pub fn create(disk: &mut dyn Disk, dir: LogPath, config: LogConfig) -> io::Result<Self> {
        Self::create_at(disk, dir, config, Offset(0))
    }

    /// Creates an empty log that starts at `start`. Neither the log nor its start offset is durable before a sync.
    ///
    /// # Errors
    /// As [`Self::create`].
    pub fn create_at(disk: &mut dyn Disk, dir: LogPath, config: LogConfig, start: Offset) -> io::Result<Self> {
        disk.create_dir(&dir)?;
        if start > Offset(0) {
            disk.replace(&dir.join(names::START), &start::start_to_bytes(start))?;
        }
        Self::create_segment(disk, dir, config, start)
    }

    /// Creates an empty log at `start`.
    ///
    /// # Errors
    /// As [`Self::create`].
    pub fn create_from(disk: &mut dyn Disk, dir: LogPath, config: LogConfig, start: &LogStart) -> io::Result<Self> {
        let Ok(producers) = Producers::from_bytes(&start.producers, start.offset) else {
            return Self::create_at(disk, dir, config, start.offset);
        };
        disk.create_dir(&dir)?;
        disk.replace(&dir.join(names::INITIAL_PRODUCERS), &start.producers)?;
        let producers = ProducerTracker::new(producers, EndedTransactions::default());
        Ok(Self { producers, ..Self::create_segment(disk, dir, config, start.offset)? })
    }

    /// Creates the first segment in a new directory.
    fn create_segment(disk: &mut dyn Disk, dir: LogPath, config: LogConfig, start: Offset) -> io::Result<Self> {
        let first = Segment::create(disk, &dir, start)?;
        let mut durability = Durability::new(Offset(0));
        durability.touch(first.file);
        let created = durability.touch_parent();

        // A log without a durable start offset recovers as one that starts at 0.
        let start_change = if start > Offset(0) { created } else { 0 };
        let mut checkpointer = Checkpointer::default();
        checkpointer.wait_for(created);

        let start = StartOffsets::new(start, Offset(0), start_change);
        let log = Self::new(dir, config, Segments::new([first]), start, durability, checkpointer);
        Ok(Self { direct: DirectAppends::after(start_change), ..log })
    }

    /// A log with these parts, whose other parts are empty.
    fn new(
        dir: LogPath,
        config: LogConfig,
        segments: Segments,
        start: StartOffsets,
        durability: Durability,
        checkpointer: Checkpointer,
    ) -> Self {
        Self {
            dir,
            config,
            encryptor: None,
            segments,
            start,
            epochs: LeaderEpochs::default(),
            producers: ProducerTracker::default(),
            durability,
            direct: DirectAppends::default(),
            recycling: Recycling::default(),
            checkpointer,
            compactor: Compactor::new(Offset(0)),
            truncation: Truncation::default(),
            removals: Removals::default(),
        }
    }

    /// Opens the log in `dir`. The records below `recovery_point` were synced, so they must be present and intact.
    ///
    /// # Errors
    /// Damage, or an I/O error.
    pub fn open(
        disk: &mut dyn Disk,
        dir: LogPath,
        config: LogConfig,
        recovery_point: Offset,
        now: Now,
    ) -> Result<(Self, Recovery), OpenLogError> {
        let opening = Opening::begin(disk, dir.clone(), config, recovery_point)?;
        let has_end_file = opening.has_end_file();
        let (mut log, recovery) = opening.run(disk)?;

        log.producers.resume(now.mono);
        if planted::is(Bug::ProducersExpireByTimestamp) {
            log.producers.expire(now, log.config.producer_id_expiration_ms, log.end_offset());
        }

        let start = log.start.offset();
        let Err(error) = log.finish_opening(disk, recovery, has_end_file) else { return Ok((log, recovery)) };

        log.close(disk);
        Err(OpenLogError::after_scan(dir, start, error))
    }

    /// Aligns the log start offset and the epochs with the recovered batches, and prepares the first sync.
    fn finish_opening(&mut self, disk: &mut dyn Disk, recovery: Recovery, has_end_file: bool) -> io::Result<()> {
        let end = self.end_offset();
        if self.start.offset() > end {
            // The new log start offset survived a power loss, but the records below it did not. Their offsets will be
            // assigned again.
            self.move_start(disk, end)?;
        }
        self.start.find_batch(disk, &self.segments)?;
        self.epochs.truncate_end(end);
        self.epochs.truncate_start(self.start.offset(), self.start.batch());

        recovery::prepare_first_sync(disk, &self.segments, &mut self.durability, &mut self.checkpointer, recovery)?;
        if has_end_file {
            self.recycling.inherit(disk, &self.dir, &mut self.durability, end)?;
        }
        self.check();
        Ok(())
    }

    /// Closes the log's files, whose pins stay readable.
    pub fn close(mut self, disk: &mut dyn Disk) {
        self.recycling.close(disk);

        let removing = self.removals.into_segments();
        let replaced = self.checkpointer.into_replaced();
        let rewritten = self.compactor.abandon();
        for segment in self.segments.into_segments().chain(removing).chain(replaced).chain(rewritten) {
            segment.close(disk);
        }
    }

    /// The log's directory.
    pub fn dir(&self) -> &LogPath {
        &self.dir
    }

    /// The log's configuration.
    pub fn config(&self) -> &LogConfig {
        &self.config
    }

    /// Applies a new configuration to all later operations.
    pub fn set_config(&mut self, config: LogConfig) {
        if config.compact && !self.config.compact {
            // Compaction relies on the checkpoint, which may not have been synced since the log was opened.
            self.checkpointer.sync_again(&mut self.durability);
        }
        self.config = config;
    }

    /// Encrypts all further appends. An encrypted log opens without keys, but needs them before it is used.
    pub fn encrypt_with(&mut self, encryptor: Encryptor) {
        self.encryptor = Some(encryptor);
    }

    /// The keys that decrypt its batches, if it is encrypted.
    pub fn keys(&self) -> Option<&PartitionKeys> {
        self.encryptor.as_ref().map(Encryptor::keys)
    }

    /// The bytes that encryption adds to each stored batch.
    pub fn overhead(&self) -> u64 {
        if self.encryptor.is_some() { OVERHEAD as u64 } else { 0 }
    }

    /// The first offset that may be read.
    pub fn start_offset(&self) -> Offset {
        self.start.offset()
    }

    /// The base offset of the batch that holds the log start offset. A new replica starts there, since batches are
    /// replicated whole.
    pub fn start_batch_offset(&self) -> Offset {
        self.start.batch()
    }

    /// The offset from which the log has every tombstone that no newer record supersedes.
    pub fn tombstones_from(&self) -> Offset {
        self.start.tombstones_from()
    }

    /// The base offset of the active segment.
    pub fn active_base(&self) -> Offset {
        self.segments.active().base
    }

    /// The offset of the next record.
    pub fn end_offset(&self) -> Offset {
        self.segments.end_offset()
    }

    /// Bytes of all batches.
    pub fn size_bytes(&self) -> u64 {
        self.segments.size_bytes()
    }

    /// How many segments there are.
    pub fn segment_count(&self) -> usize {
        self.segments.len()
    }

    /// Asserts the invariants.
    ///
    /// # Panics
    /// If one does not hold.
    pub fn check(&self) {
        let end = self.end_offset();
        assert!(self.checkpointed() <= end, "a checkpoint covers what there is");
        assert!(self.compactor.cleaned_offset() <= end, "compaction has been over what there is");

        self.segments.check();
        self.start.check(&self.segments);
        self.epochs.check(end);
        self.producers.check(end);
        self.durability.check(end);
    }
}

#[cfg(test)]
mod tests;
