//! One partition's log on a [`Disk`]: segments of record batches, their indexes, and the state derived from them.
//!
//! A log knows nothing of replication. Its end offset is what was written and [`Log::synced_offset`] what is durable;
//! the owner decides what readers may see. [`Log::dirty`] returns what a sync must cover, and [`Log::mark_synced`]
//! reports its completion. Alternatively the owner writes the [`Log::tail`] to the WAL, or syncs only that
//! (`tail_sync`).
//!
//! Three types own the state of the work that spans several syncs: `Checkpointer`, `Truncation` and `Compactor`. They
//! order their steps by the change numbers of `Durability`.
//!
//! Files in a log's directory, where `N` is an offset in 20 digits:
//! * `N.log`: batches as received, or encrypted (`encryption`). The first is at `N`, or later after a gap.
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

mod append;
mod checkpoint;
mod checkpointer;
mod compaction;
mod config;
pub mod copy;
pub mod cut;
mod direct;
mod durability;
mod empty_batches;
mod encryption;
mod end_file;
mod export;
mod history;
mod index;
pub mod inspect;
mod leader_epochs;
mod names;
mod producers;
mod read;
mod recovery;
mod recovery_points;
mod recycling;
pub mod reencryption;
mod retention;
mod rollback;
mod scan;
mod scrub;
mod search;
mod segment;
pub mod small_file;
mod tail_sync;
mod tiering;
mod tombstones;
mod transactions;
mod truncation;
mod unknown_producers;
mod validate;

use std::collections::{BTreeMap, VecDeque};
use std::io;

pub use append::Appended;
use checkpointer::Checkpointer;
use compaction::Compactor;
pub use compaction::{Cleanable, Compacted, CompactionLimits, CompactionProgress, CompactionStep, CompactionStepDone};
pub use config::{CompressionPolicy, LogConfig};
use direct::DirectAppends;
pub use direct::{SyncContext, WritePolicy};
use durability::Durability;
pub use durability::{Dirty, Tail};
pub use export::Export;
use highwater_base::ids::{LeaderEpoch, Offset};
use highwater_base::planted::{self, Bug};
use highwater_base::time::{Instant, Now};
pub use history::History;
use leader_epochs::LeaderEpochs;
use producers::Producers;
pub use read::{LogRead, ReadError};
pub use recovery::{OpenLogError, Recovery, remedy};
pub use recovery_points::{RecoveryPoints, RecoveryPointsError};
use recycling::Recycling;
use retention::Removing;
pub use retention::{DeleteRecordsError, RemovedSegment};
pub use rollback::{RollbackPoint, RollbackScan};
pub use scrub::{Corruption, Scrub, ScrubStep, ScrubStepDone};
pub use search::{TimestampAndOffset, TimestampAnswer, TimestampSearch};
use segment::Segment;
pub use tail_sync::SyncNeed;
pub use tiering::{AgeLimit, LogStart, uploaded_producers};
use transactions::EndedTransactions;
pub use transactions::{ProducerTxnStatus, TransactionEnd};
use truncation::Truncation;
use unknown_producers::UnknownProducers;
pub use validate::{AppendError, RecordError, Rejection};

use crate::disk::{Disk, LogPath};
use crate::encryption::Encryptor;

/// One partition's log.
#[derive(Debug)]
pub struct Log {
    dir: LogPath,
    config: LogConfig,
    /// Present if the topic is encrypted.
    encryptor: Option<Encryptor>,
    /// The segments by base offset. There is always at least one.
    segments: BTreeMap<Offset, Segment>,
    start: Offset,
    /// The base offset of the batch that holds `start`, or `start` if none does.
    start_batch: Offset,
    /// The change whose sync makes `start` durable.
    start_change: u64,
    /// The offset below which compaction may have dropped tombstones.
    tombstones_from: Offset,
    epochs: LeaderEpochs,
    producers: Producers,
    unknown_producers: UnknownProducers,
    ended: EndedTransactions,
    /// When the producers' idle times were last updated.
    idle_checked_at: Option<Instant>,
    /// Producers that have written nothing from this offset on have expired.
    producers_from: Offset,
    durability: Durability,
    direct: DirectAppends,
    recycling: Option<Box<Recycling>>,
    checkpointer: Checkpointer,
    compactor: Compactor,
    truncation: Truncation,
    /// Segments that have left the log. Their files stay until that is durable.
    removing: VecDeque<Removing>,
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
            disk.replace(&dir.join(names::START), &retention::start_to_bytes(start))?;
        }
        Self::create_segment(disk, dir, config, start)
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

        Ok(Self {
            dir,
            config,
            encryptor: None,
            segments: BTreeMap::from([(first.base, first)]),
            start,
            start_batch: start,
            start_change,
            tombstones_from: Offset(0),
            epochs: LeaderEpochs::default(),
            producers: Producers::default(),
            ended: EndedTransactions::default(),
            idle_checked_at: None,
            producers_from: Offset(0),
            durability,
            direct: DirectAppends::after(start_change),
            recycling: None,
            checkpointer,
            compactor: Compactor::new(Offset(0)),
            truncation: Truncation::default(),
            unknown_producers: UnknownProducers::default(),
            removing: VecDeque::new(),
        })
    }

    /// The log's directory.
    pub fn dir(&self) -> &LogPath {
        &self.dir
    }

    /// The first offset that may be read.
    pub fn start_offset(&self) -> Offset {
        self.start
    }

    /// Whether the log start offset and `tombstones_from` are durable.
    pub fn is_start_synced(&self) -> bool {
        self.durability.is_change_synced(self.start_change)
    }

    /// The base offset of the batch that holds the log start offset. A new replica starts there, since batches are
    /// replicated whole.
    pub fn start_batch_offset(&self) -> Offset {
        self.start_batch
    }

    /// The offset of the next record.
    pub fn end_offset(&self) -> Offset {
        self.active().next
    }

    /// The offset below which all records are durable, in the segments or in the WAL.
    pub fn synced_offset(&self) -> Offset {
        self.durability.synced()
    }

    /// The offset below which all records are durable in the segments, without the WAL.
    pub fn flushed_offset(&self) -> Offset {
        self.durability.flushed()
    }

    /// Bytes of all batches.
    pub fn size_bytes(&self) -> u64 {
        self.segments.values().map(|segment| segment.size).sum()
    }

    /// How many segments there are.
    pub fn segment_count(&self) -> usize {
        self.segments.len()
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

    /// Closes the log's files, whose pins stay readable.
    pub fn close(mut self, disk: &mut dyn Disk) {
        if let Some(recycling) = &self.recycling {
            recycling.close(disk);
        }

        let removing = self.removing.into_iter().map(Removing::into_segment);
        let replaced = self.checkpointer.into_replaced();
        let rewritten = self.compactor.abandon();
        for segment in self.segments.into_values().chain(removing).chain(replaced).chain(rewritten) {
            segment.close(disk);
        }
    }

    fn expire_producers(&mut self, now: Now) {
        let elapsed = now.mono - self.idle_checked_at.unwrap_or(now.mono);
        self.idle_checked_at = Some(now.mono);

        let elapsed_ms = i64::try_from(elapsed.as_millis()).unwrap_or(i64::MAX);
        for (producer, sequence) in self.producers.expire(now.wall, elapsed_ms, self.config.producer_id_expiration_ms) {
            self.unknown_producers.note_expired(producer, sequence);
        }
        self.producers_from = self.producers.first_offset().unwrap_or(self.end_offset());
    }

    fn active(&self) -> &Segment {
        self.segments.last_key_value().expect("a log always has a segment").1
    }

    fn active_mut(&mut self) -> &mut Segment {
        self.segments.last_entry().expect("a log always has a segment").into_mut()
    }
}

/// Durability.
impl Log {
    /// What the next sync must cover: all changes since the last call, or `None` if there are none.
    ///
    /// Each result must be returned through [`Self::mark_synced`], in order.
    pub fn dirty(&mut self, disk: &dyn Disk) -> Option<Dirty> {
        let end = self.recoverable_end();
        let len = self.active().size;
        self.durability.submit(disk, &self.dir, end, len)
    }

    /// The unsynced bytes of the last segment, if nothing else is missing for the log to be durable. The log must not
    /// be truncated until they are returned through [`Self::mark_durable_in_wal`].
    pub fn tail(&self) -> Option<Tail> {
        let (position, change) = self.tail_start()?;
        let last = self.active();
        let len = u32::try_from(last.size - position).ok()?;
        let segment = last.path_in_wal.get_or_init(|| last.path(&self.dir)).clone();
        Some(Tail { segment, file: last.file, position, len, upto: last.next, change })
    }

    /// The length of [`Self::tail`].
    pub fn tail_len(&self) -> Option<u64> {
        self.tail_start().map(|(position, _)| self.active().size - position)
    }

    /// The bytes from [`Self::tail`] are in a WAL write, so the next tail begins after them. If that write fails, no
    /// later one may count before the log is synced.
    pub fn mark_submitted_to_wal(&mut self, tail: &Tail) {
        self.durability.mark_submitted_to_wal(tail);
    }

    /// The bytes from [`Self::tail`] are durable in the WAL, which is replayed before the log is opened again.
    pub fn mark_durable_in_wal(&mut self, tail: &Tail) {
        self.durability.mark_durable_in_wal(tail);
    }

    /// Completes the oldest sync in flight, whose [`Dirty::upto`] is `upto`.
    ///
    /// # Panics
    /// If no sync is in flight, or the oldest one has another `upto`.
    pub fn mark_synced(&mut self, upto: Offset) {
        self.durability.mark_synced(upto);
        self.mark_recycling_synced();
    }
}

/// Leader epochs.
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
        // Another broker may have rejected an earlier batch since.
        self.unknown_producers = UnknownProducers::default();
        if planted::is(Bug::ProducersForgottenByLeader) {
            self.producers = Producers::default();
        }
        Ok(())
    }

    /// Drops an epoch without records when a leader becomes a follower. Otherwise replicated records of an earlier
    /// epoch would be attributed to it.
    pub fn end_epoch(&mut self) {
        self.epochs.truncate_end(self.end_offset());
    }

    /// Where the records of `epoch` and all before it end, and the newest of these epochs that has records (KIP-101,
    /// KIP-279). None if the log knows no such epoch.
    pub fn end_offset_for_epoch(&self, epoch: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
        self.epochs.end_offset(epoch, self.end_offset())
    }

    /// Whether every epoch that the log knows is newer than `epoch`.
    pub fn starts_after(&self, epoch: LeaderEpoch) -> bool {
        self.epochs.after(None).next().is_some_and(|(first, _)| epoch < first)
    }

    /// The newest epoch that the log knows.
    pub fn latest_epoch(&self) -> Option<LeaderEpoch> {
        self.epochs.latest()
    }

    /// The epoch of the record at `offset`.
    pub fn epoch_at(&self, offset: Offset) -> Option<LeaderEpoch> {
        self.epochs.epoch_at(offset)
    }

    /// Asserts the invariants.
    ///
    /// # Panics
    /// If one does not hold.
    pub fn check(&self) {
        let end = self.end_offset();
        assert!(self.start <= end, "a log does not start behind its end");
        assert!(self.start_batch <= self.start, "the start is in its batch");
        assert!(self.checkpointed() <= end, "a checkpoint covers what there is");
        assert!(self.compactor.cleaned_offset() <= end, "compaction has been over what there is");

        let active = self.active().base;
        let mut previous_next = self.segments.keys().next().copied();
        for (base, segment) in &self.segments {
            assert_eq!(*base, segment.base, "segments are found by their base");
            assert!(previous_next.is_some_and(|next| next <= *base), "segments do not overlap");
            assert_eq!(segment.index.is_active(), *base == active, "only the last segment is written to");
            segment.check();
            previous_next = Some(segment.next);
        }
        assert!(self.segments.keys().next().is_some_and(|first| *first <= self.start), "the start is in a segment");

        self.epochs.check(end);
        self.producers.check(end);
        self.ended.check(end);
        self.durability.check(end);
    }
}

#[cfg(test)]
mod tests;
