//! Turns the records of chunks into runs, in offset order, and decides what to read next.

use std::ops::Range;
use std::sync::Arc;

use highwater_wire::records::{IndexedRecord, crc32c};
use highwater_wire::update_share_state::{StateRange, Status};

use super::{Queue, instant_of, wall_ms_after};
use crate::event::ShareWarning;
use crate::job::Chunk;
use crate::share::CLOCK_SKEW_MS_MAX;
use crate::share::journal::Entry;
use crate::share::runs::{Key, Run, State};
use crate::time::{Instant, Now};

/// Scans pause while so many changes are unconfirmed, since every gap adds one.
const JOURNAL_ENTRIES_MAX: usize = 4096;

/// A read for tracked records also covers those within so many offsets.
const REREAD_OFFSETS_MAX: i64 = 4096;

/// The chunks of one queue. With order by key, the ready records are spread over many.
const CHUNKS_MAX: usize = 4;
const ORDERED_CHUNKS_MAX: usize = 64;

impl Queue {
    /// Adds a chunk, and drops those whose records are all delivered or wait for a time.
    pub fn add_chunk(&mut self, chunk: Chunk) {
        self.chunks.retain(|offsets| Some(offsets.end) > self.end || self.runs.has_upcoming(offsets));
        self.chunks.insert(chunk);
        self.chunks.truncate(if self.config.orders_by_key { ORDERED_CHUNKS_MAX } else { CHUNKS_MAX });
    }

    /// Scans as far as the chunks in memory and the limits allow.
    pub fn scan(&mut self, now: Now) {
        // With order by key each gap holds deliveries back, so scanning on meanwhile could hold them forever.
        if !self.journal.is_confirmed(self.held_until) {
            return;
        }
        let scans_records = self.scans_records();
        while let Some((first, run)) = self.next_unscanned()
            && let Some(chunk) = self.chunks.at(first)
        {
            // Missing offsets take no capacity, and a restore leaves billions of them.
            let is_new_gap = Some(first) == self.end && chunk.front_of(first..run.end).1.is_none();
            let (offsets, batch) = chunk.front_of(first..if is_new_gap { i64::MAX } else { run.end });
            self.end = self.end.max(Some(offsets.end));
            let Some(batch) = batch else {
                self.skip_missing(now.mono, offsets);
                continue;
            };

            self.runs.take(offsets.clone());
            if scans_records {
                let index = Arc::clone(batch.index().expect("chunks are read for the current settings"));
                for record in index.records(&offsets) {
                    self.admit_record(now, &record, run);
                }
            } else {
                self.runs.admit(now.mono, first, Run { end: offsets.end, key: Key::Unordered, ..run });
            }
        }
    }

    /// The offsets that should be read for the next fetches, if any. The read may stop short of their end.
    pub fn next_read(&self) -> Option<Range<i64>> {
        let end = self.end.filter(|_| self.is_delivering())?;
        let ready = self.runs.first_in(State::Ready).map(|(first, _)| (first, self.chunks.end_at(first)));
        let has_enough = match ready {
            Some((first, None)) => return Some(self.tracked_from(first)),
            Some((_, Some(chunk_end))) => chunk_end < end || self.runs.counts().ready >= self.config.locks_max,
            None => false,
        };

        let (first, _) = self.next_unscanned().filter(|(first, _)| self.chunks.end_at(*first).is_none())?;
        if first < end { Some(self.tracked_from(first)) } else { (!has_enough).then_some(end..i64::MAX) }
    }

    /// The offsets to read for the tracked record at `first` and its neighbours.
    pub fn tracked_from(&self, first: i64) -> Range<i64> {
        let last = self.runs.within(first..first + REREAD_OFFSETS_MAX).next_back();
        first..last.map_or(first + 1, |(_, run)| run.end)
    }

    /// Whether a job must index the batches that it reads.
    pub fn needs_index(&self) -> bool {
        self.scans_records() || self.splits_batches || self.has_letters_to_write()
    }

    /// The first offset that a fetch could get.
    pub fn next_offset(&self) -> Option<i64> {
        self.runs.first_in(State::Ready).map(|(first, _)| first).or(self.end)
    }

    /// Whether the limit of unfinished records holds back others below `visible_end`.
    pub fn is_stalled(&self, visible_end: i64) -> bool {
        let has_more = self.end.is_some_and(|end| end < visible_end);
        has_more && self.free_capacity() == 0 && self.runs.counts().ready == 0
    }

    /// Passes offsets for which a chunk has no records: markers, aborted records, and gaps that compaction has left.
    /// Those that were delivered, delayed or redriven before become dead.
    pub(super) fn skip_missing(&mut self, now: Instant, offsets: Range<i64>) {
        let known = self.runs.within(offsets.clone()).filter(|(_, run)| run.deliveries > 0 || run.due != Run::NO_DUE);
        let mut next = offsets.start;
        for (first, run) in known.collect::<Vec<_>>() {
            if next < first {
                self.skip(now, next..first);
            }
            self.warnings.raise(now, ShareWarning::Compacted(first));
            self.give_up_removed(now, first..run.end);
            next = run.end;
        }
        if next < offsets.end {
            self.skip(now, next..offsets.end);
        }
    }

    pub(super) fn scans_records(&self) -> bool {
        self.config.orders_by_key || !self.config.delay.is_zero()
    }

    /// The lowest offsets that are to be scanned: tracked ones, and then new ones.
    fn next_unscanned(&self) -> Option<(i64, Run)> {
        let end = self.end.filter(|_| self.journal.len() < JOURNAL_ENTRIES_MAX)?;
        let new = Run::unscanned(end.saturating_add(self.free_capacity()));
        self.runs.first_in(State::Unscanned).or((end < new.end).then_some((end, new)))
    }

    fn admit_record(&mut self, now: Now, record: &IndexedRecord<'_>, mut run: Run) {
        run.end = record.offset + 1;
        run.key = record
            .key
            .filter(|_| self.config.orders_by_key)
            .map_or(Key::Unordered, |key| Key::Hash(crc32c(&[key]).to_le_bytes()));
        if run.deliveries == 0 && run.due == Run::NO_DUE && !self.config.delay.is_zero() {
            run.due = self.end_of_delay(now, record);
        }
        self.runs.admit(now.mono, record.offset, run);
    }

    fn end_of_delay(&mut self, now: Now, record: &IndexedRecord<'_>) -> Instant {
        let delay = self.config.delay;
        if record.timestamp > now.wall.0.saturating_add(CLOCK_SKEW_MS_MAX) {
            self.counters.future_timestamps += 1;
            self.warnings.raise(now.mono, ShareWarning::FutureTimestamp(record.offset));
        } else if record.timestamp >= 0 {
            return instant_of(now, record.timestamp.saturating_add(delay.as_millis() as i64));
        }

        // The time is stored, or each new leader would start the delay again.
        let range = StateRange::new(record.offset..record.offset + 1, Status::Available);
        self.journal.push(Entry::Applied(StateRange { due_ms: wall_ms_after(now, delay), ..range }));
        now.mono + delay
    }
}
