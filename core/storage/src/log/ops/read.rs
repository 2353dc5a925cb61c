//! Reading a log: its batches, its leader epochs, and the state of its producers. Nothing here changes it.

use std::io;
use std::ops::Range;

use bytes::Bytes;
use highwater_base::ids::{LeaderEpoch, Offset, Producer, ProducerId};
use highwater_base::limits::EPOCHS_PER_RESPONSE_MAX;
use highwater_base::planted::{self, Bug};
use highwater_wire::describe_producers::ProducerState;
use highwater_wire::fetch::AbortedTransaction;

use crate::disk::Disk;
use crate::log::export::Export;
use crate::log::history::History;
use crate::log::names::Generation;
use crate::log::read::{LogRead, ReadError, View};
use crate::log::scrub::{Corruption, Scrub, ScrubStep, ScrubStepDone};
use crate::log::search::{self, TimestampAnswer};
use crate::log::transactions::ProducerTxnStatus;
use crate::log::{Log, empty_batches, live_records};

impl Log {
    /// Finds whole batches from the one that contains `from`, or follows it after a gap, up to `end`, in at most
    /// `bytes_max` bytes; with `at_least_one` the first batch may be larger.
    ///
    /// # Errors
    /// `from` lies outside of the log, or the disk fails.
    pub fn read(
        &self,
        disk: &dyn Disk,
        from: Offset,
        end: Offset,
        bytes_max: u64,
        at_least_one: bool,
    ) -> Result<LogRead, ReadError> {
        self.view().read(disk, from..end, bytes_max, at_least_one)
    }

    /// Like [`Self::read`], without empty batches.
    ///
    /// # Errors
    /// As [`Self::read`].
    pub fn read_for_consumer(
        &self,
        disk: &dyn Disk,
        from: Offset,
        end: Offset,
        bytes_max: u64,
        at_least_one: bool,
    ) -> Result<LogRead, ReadError> {
        // A topic keeps its compacted segments when its cleanup policy changes.
        let is_rewritten =
            self.segments.ending_after(from).next().is_some_and(|first| first.generation != Generation::ORIGINAL);
        if !self.config.compact && !is_rewritten {
            return self.read(disk, from, end, bytes_max, at_least_one);
        }
        empty_batches::read(disk, self.view(), from..end, bytes_max, at_least_one)
    }

    /// An offset above all records of `read`, since which the log must not have changed.
    ///
    /// # Errors
    /// The disk fails.
    pub fn end_of(&self, disk: &dyn Disk, read: &LogRead) -> io::Result<Offset> {
        read.end_offset(disk, &self.segments)
    }

    /// About how many bytes a read from `from` up to `end` would find; never 0 if there is something.
    pub fn bytes_between(&self, from: Offset, end: Offset) -> u64 {
        self.segments.bytes_between(from.max(self.start.offset()), end)
    }

    /// A lower bound of the bytes from `offset` on: those of the segments that begin there or later.
    pub fn whole_segment_bytes_from(&self, offset: Offset) -> u64 {
        self.segments.range(offset..).map(|segment| segment.size).sum()
    }

    /// The offsets of the batch that holds `offset` without beginning there.
    ///
    /// # Errors
    /// The disk fails, or a header is corrupt.
    pub fn batch_around(&self, disk: &dyn Disk, offset: Offset) -> io::Result<Option<Range<Offset>>> {
        self.segments.batch_around(disk, offset)
    }

    /// Looks for the first record whose timestamp is at least `timestamp`.
    ///
    /// # Errors
    /// An I/O error.
    pub fn find_timestamp(&self, disk: &dyn Disk, timestamp: i64) -> io::Result<TimestampAnswer> {
        search::find_timestamp(disk, self.view(), timestamp)
    }

    /// The largest timestamp of any record; -1 if there is none.
    pub fn largest_timestamp(&self) -> i64 {
        self.segments.iter().map(|segment| segment.max_timestamp).max().unwrap_or(-1)
    }

    /// The offset from which there are only markers and aborted records up to the high watermark, or 0 if the log has
    /// nothing else. The result is too high if very many such batches follow each other.
    ///
    /// # Errors
    /// An I/O error.
    pub fn records_end(&self, disk: &dyn Disk, high_watermark: Offset) -> io::Result<Offset> {
        live_records::end(disk, self.view(), self.producers.ended(), high_watermark)
    }

    /// The first timestamp of the first batch from `from` up to `end` that has records and is not aborted. Timestamps
    /// above `timestamp_max` are skipped.
    ///
    /// # Errors
    /// An I/O error.
    pub fn first_timestamp(
        &self,
        disk: &dyn Disk,
        from: Offset,
        end: Offset,
        timestamp_max: i64,
    ) -> io::Result<Option<i64>> {
        live_records::first_timestamp(disk, self.view(), self.producers.ended(), from..end, timestamp_max)
    }

    /// The lowest offset that can be exported. Deleted records can be, until their segment is removed or compacted.
    pub fn first_stored_offset(&self) -> Offset {
        let start = self.start.offset();
        let is_rewritten = self.segments.range(..start).any(|segment| segment.generation != Generation::ORIGINAL);
        if is_rewritten { start } else { self.segments.first().base }
    }

    /// Pins the stored batches from the one that holds `offsets.start` to the last that ends within `offsets`. Of the
    /// segments after the first, it takes only enough for `bytes_max`.
    ///
    /// # Errors
    /// An index cannot be read.
    pub fn export(&self, disk: &dyn Disk, offsets: Range<Offset>, bytes_max: u64) -> io::Result<Export> {
        Export::pin(disk, &self.segments, self.producers.ended(), &self.epochs, offsets, bytes_max)
    }

    /// Begins a pass over those of `offsets` that the log has now.
    pub fn scrub(&self, offsets: Range<Offset>) -> Scrub {
        Scrub::new(offsets.start..offsets.end.min(self.end_offset()))
    }

    /// The next step of a pass, of about `budget` bytes; `None` if the pass is complete.
    pub fn scrub_step(&self, disk: &dyn Disk, scrub: &mut Scrub, budget: u64) -> Option<ScrubStep> {
        scrub.next_step(disk, self.view(), &self.epochs, self.truncation.last_change(), budget)
    }

    /// Takes the result of a step. Returns the corruption that it found, after which the pass continues.
    pub fn continue_scrub(&self, disk: &dyn Disk, scrub: &mut Scrub, done: ScrubStepDone) -> Option<Corruption> {
        scrub.finish_step(disk, &self.dir, self.view(), self.truncation.last_change(), done)
    }

    fn view(&self) -> View<'_> {
        View { segments: &self.segments, start: self.start.offset(), keys: self.keys() }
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

    /// The leader epochs after this one, or all, and where they begin.
    pub fn epochs_after(&self, epoch: Option<LeaderEpoch>) -> impl Iterator<Item = (LeaderEpoch, Offset)> {
        self.epochs.after(epoch)
    }

    /// What a replica must know whose log ends at `offset`, with a record of `last_epoch` if it has any, and that
    /// is sent `read`.
    pub fn history(&self, offset: Offset, last_epoch: Option<LeaderEpoch>, read: &LogRead) -> History {
        let sends_epochs = !(self.config.compact && planted::is(Bug::EpochStartsGuessed));
        let epochs = self.epochs.after(last_epoch).filter(|(_, start)| sends_epochs && *start < self.end_offset());
        let producers_from = Some(self.producers.expired_below()).filter(|from| *from > offset).unwrap_or_default();
        let tombstones_from = self.start.tombstones_from();

        // A read has one slice of each segment.
        let segments =
            self.segments.ending_after(offset.max(self.start.offset())).filter(|segment| !segment.is_empty());
        let append_times =
            segments.take(read.slices.len()).map_while(|segment| Some((segment.next, segment.appended_ms?)));
        History {
            epochs: epochs.take(EPOCHS_PER_RESPONSE_MAX).collect(),
            append_times: append_times.collect(),
            producers_from,
            tombstones_from,
            ..History::default()
        }
    }

    /// The last stable offset: every transaction that began below it has its marker below `high_watermark`.
    pub fn last_stable_offset(&self, high_watermark: Offset) -> Offset {
        self.producers.last_stable_offset(self.start.offset(), high_watermark)
    }

    /// The aborted transactions that reach into the offsets from `from` up to `end`.
    pub fn aborted_between(&self, from: Offset, end: Offset) -> impl Iterator<Item = AbortedTransaction> {
        self.producers.ended().aborted_for_fetch(from, end)
    }

    /// The log's transactional state for a producer.
    pub fn txn_status_of(&self, producer: Producer) -> ProducerTxnStatus {
        self.producers.state().txn_status_of(producer)
    }

    /// All producers that the log knows.
    pub fn describe_producers(&self) -> Vec<ProducerState> {
        self.producers.state().describe()
    }

    /// The producer and first offset of the oldest open transaction, if nothing was written in it for so many
    /// milliseconds.
    pub fn stalled_transaction(&self, idle_ms: i64) -> Option<(ProducerId, Offset)> {
        self.producers.state().stalled(idle_ms)
    }

    /// The number of open transactions.
    pub fn open_transaction_count(&self) -> usize {
        self.producers.state().open_count()
    }

    /// The producer and first offset of the oldest open transaction.
    pub fn oldest_transaction(&self) -> Option<(ProducerId, Offset)> {
        self.producers.state().oldest_transaction()
    }

    /// Whether the log has no records, but still knows producers from deleted ones. It is then not as good as a new
    /// log: an open transaction would wait forever for a marker that compaction has dropped elsewhere.
    pub fn has_only_producer_state(&self) -> bool {
        self.start.offset() == self.end_offset() && !self.producers.state().is_empty()
    }

    /// The highest offset up to `offset` at which the producers' state is stored, or else where the log starts.
    pub fn snapshot_offset(&self, offset: Offset) -> Offset {
        let batch = self.start.batch();
        self.segments.floor(offset).map_or(batch, |segment| batch.max(segment.base))
    }

    /// The producers' state before `offset`, for a replica that starts there.
    ///
    /// # Errors
    /// An I/O error; [`io::ErrorKind::InvalidData`] if the state cannot be known.
    pub fn producers_at(&self, disk: &mut dyn Disk, offset: Offset) -> io::Result<Bytes> {
        Ok(self.rollback().producers_before(disk, offset)?.producers.to_bytes(offset).into())
    }
}
