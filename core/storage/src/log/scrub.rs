//! Scrubbing: reading a log's batches back to find corruption that no reader has met yet.
//!
//! A [`Scrub`] passes over a range of offsets in steps, which run off the shard's thread on pinned files. A step checks
//! each batch's length and checksum, and authenticates it if it is encrypted. No checksum covers the base offset and the
//! leader epoch, so these are compared with the neighbouring batches and with the log's epochs.
//!
//! The log may change between and during steps. The result of a step counts only if its segment is still the same;
//! otherwise the step is repeated on the segment that has taken its place.
//!
//! Nothing behind a corrupt batch can be found until the next index entry, so a [`Corruption`] reaches up to there.
//!
//! Deliberately absent: pacing and repair, which are the shard's.

use std::io;
use std::ops::Range;

use bytes::Bytes;
use highwater_base::ids::{LeaderEpoch, Offset};
use highwater_wire::records::{BatchHeader, verify_crc};

use super::index::IndexEntry;
use super::leader_epochs::LeaderEpochs;
use super::names::Generation;
use super::read::View;
use super::scan::Headers;
use super::segment::Segment;
use crate::disk::{Disk, FileSlice, LogPath, is_resource_exhausted};
use crate::encryption::{Decryptor, PartitionKeys};

/// A pass over a part of one log.
#[derive(Clone, Debug)]
pub struct Scrub {
    /// The offsets that remain to be checked.
    remaining: Range<Offset>,
    /// Where the last step ended, or the running one began.
    place: Option<(Version, Cursor)>,
}

/// Identifies the bytes of a segment, which only grow while this stays the same.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Version {
    base: Offset,
    generation: Generation,
    truncation: u64,
}

/// A batch boundary in a segment.
#[derive(Clone, Copy, Debug)]
struct Cursor {
    position: u64,
    /// The offset after the batch that ends here.
    next: Offset,
    /// The offset after the batch before that one.
    previous: Offset,
}

/// Batches that cannot be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Corruption {
    /// Their offsets.
    pub offsets: Range<Offset>,
    /// Their segment.
    pub file: LogPath,
    /// Where the defect was detected in it.
    pub position: u64,
    /// What is wrong.
    pub reason: String,
}

/// A step to be run.
#[derive(Debug)]
pub struct ScrubStep {
    /// From the cursor to the end of its segment.
    slice: FileSlice,
    cursor: Cursor,
    /// About how many bytes to read; one batch may be larger.
    budget: u64,
    /// The offset after the segment's last batch.
    segment_next: Offset,
    /// Of deleted batches only the framing and the checksum are checked: their epochs and keys may be forgotten.
    log_start: Offset,
    epochs: Vec<(LeaderEpoch, Offset)>,
    keys: Option<PartitionKeys>,
}

/// A step that has run.
#[derive(Debug)]
pub struct ScrubStepDone {
    /// The end of the intact batches.
    reached: Cursor,
    bytes: u64,
    defect: Option<Defect>,
}

/// What is wrong with the batch at a cursor.
#[derive(Debug)]
struct Defect {
    /// The first offset that cannot be trusted.
    from: Offset,
    error: io::Error,
}

impl Scrub {
    pub(super) fn new(offsets: Range<Offset>) -> Self {
        Self { remaining: offsets, place: None }
    }

    /// The next step, of about `budget` bytes; `None` if the pass is complete. `truncation` is the change number of the
    /// log's last truncation.
    pub(super) fn next_step(
        &mut self,
        disk: &dyn Disk,
        log: View<'_>,
        epochs: &LeaderEpochs,
        truncation: u64,
        budget: u64,
    ) -> Option<ScrubStep> {
        let from = self.remaining.start.max(log.start);
        if from >= self.remaining.end.min(log.segments.end_offset()) {
            return None;
        }

        let segment = log.segments.ending_after(from).next()?;
        let version = Version::of(segment, truncation);
        let cursor = match self.place {
            Some((known, cursor)) if known == version => cursor,
            _ => segment.cursor_before(disk, from),
        };
        self.place = Some((version, cursor));

        Some(ScrubStep {
            slice: FileSlice::new(disk.pin(segment.file), cursor.position, segment.size - cursor.position),
            cursor,
            budget,
            segment_next: segment.next,
            log_start: log.start,
            epochs: epochs.after(None).collect(),
            keys: log.keys.cloned(),
        })
    }

    /// Takes the result of a step. Returns the corruption that it found, after which the pass continues.
    pub(super) fn finish_step(
        &mut self,
        disk: &dyn Disk,
        dir: &LogPath,
        log: View<'_>,
        truncation: u64,
        done: ScrubStepDone,
    ) -> Option<Corruption> {
        let (version, _) = self.place.take()?;
        let segment = log.segments.get(version.base).filter(|segment| Version::of(segment, truncation) == version)?;

        // A lack of file descriptors is no corruption: the next step reads the same bytes again.
        let defect = done.defect.filter(|defect| !is_resource_exhausted(&defect.error));
        let cursor = if defect.is_some() { segment.cursor_after(disk, done.reached.position) } else { done.reached };
        self.place = Some((version, cursor));
        self.remaining.start = self.remaining.start.max(cursor.next);

        let Defect { from, error } = defect.filter(|_| cursor.next > log.start)?;
        Some(Corruption {
            offsets: from.max(log.start)..cursor.next,
            file: segment.path(dir),
            position: done.reached.position,
            reason: error.to_string(),
        })
    }
}

impl Version {
    fn of(segment: &Segment, truncation: u64) -> Self {
        Self { base: segment.base, generation: segment.generation, truncation }
    }
}

impl Segment {
    /// The last boundary at or before `offset` that the index knows, or the segment's start.
    fn cursor_before(&self, disk: &dyn Disk, offset: Offset) -> Cursor {
        let relative = self.relative(offset).filter(|relative| *relative > 0);
        let hint = relative.and_then(|at| self.index.last_where(disk, |entry| entry.relative_offset <= at).ok()?);
        hint.and_then(|hint| self.cursor_at(disk, hint)).unwrap_or(Cursor::new(0, self.base))
    }

    /// The first boundary behind `position` that the index knows, or the segment's end.
    fn cursor_after(&self, disk: &dyn Disk, position: u64) -> Cursor {
        let hint = self.index.first_after(disk, position).ok().flatten();
        hint.and_then(|hint| self.cursor_at(disk, hint)).unwrap_or(Cursor::new(self.size, self.next))
    }

    /// The boundary that an index entry names, if its batch does start there.
    fn cursor_at(&self, disk: &dyn Disk, hint: IndexEntry) -> Option<Cursor> {
        let cursor = Cursor::new(hint.position.into(), self.base.advanced(hint.relative_offset.into()));
        let header = Headers::new(disk, self.file, self.size).maybe_at(cursor.position).ok()??;
        (header.base_offset == cursor.next.0).then_some(cursor)
    }
}

impl Cursor {
    fn new(position: u64, next: Offset) -> Self {
        Self { position, next, previous: next }
    }

    fn defect(&self, error: io::Error) -> Defect {
        Defect { from: self.next, error }
    }
}

impl ScrubStepDone {
    /// How many bytes were found intact.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }
}

impl ScrubStep {
    /// Reads and checks the step's batches. This blocks, so it runs off the shard's thread.
    pub fn run(mut self) -> ScrubStepDone {
        let defect = self.check_batches().err();
        ScrubStepDone { reached: self.cursor, bytes: self.cursor.position - self.slice.pos, defect }
    }

    /// Moves the cursor over whole batches, at least one.
    fn check_batches(&mut self) -> Result<(), Defect> {
        let mut decryptor = self.keys.clone().map(Decryptor::new);
        let mut chunk = self.read().map_err(|error| self.cursor.defect(error))?;
        while chunk.len() >= BatchHeader::LEN {
            let header = BatchHeader::parse(&chunk).map_err(|error| self.cursor.defect(invalid(error)))?;
            if header.size_in_bytes() > chunk.len() {
                break;
            }
            let batch = chunk.split_to(header.size_in_bytes());
            self.check_contents(&header, &batch, decryptor.as_mut()).map_err(|error| self.cursor.defect(error))?;
            self.pass(&header)?;
        }
        Ok(())
    }

    /// Reads the budget, or the first batch if that is longer.
    fn read(&self) -> io::Result<Bytes> {
        let chunk = self.slice.stored(self.budget.max(BatchHeader::LEN as u64)).read()?;
        let len = BatchHeader::parse(&chunk).map_err(invalid)?.size_in_bytes() as u64;
        if len > self.slice.len {
            return Err(invalid(format!("a batch of {len} bytes reaches beyond the end of its segment")));
        }
        if len > chunk.len() as u64 { self.slice.stored(len).read() } else { Ok(chunk) }
    }

    fn check_contents(&self, header: &BatchHeader, batch: &[u8], decryptor: Option<&mut Decryptor>) -> io::Result<()> {
        verify_crc(batch).map_err(invalid)?;
        let last = Offset(header.last_offset());
        if last < self.log_start {
            return Ok(());
        }

        let epoch = header.partition_leader_epoch;
        let begun = self.epochs.partition_point(|(_, start)| *start <= last);
        if let Some((known, _)) = self.epochs[..begun].last().filter(|(known, _)| known.0 != epoch) {
            return Err(invalid(format!("a batch of leader epoch {known} has the epoch {epoch}")));
        }
        if let Some(decryptor) = decryptor {
            decryptor.decrypt(batch).map_err(invalid)?;
        }
        Ok(())
    }

    /// Moves the cursor behind a batch, if its offsets fit there.
    fn pass(&mut self, header: &BatchHeader) -> Result<(), Defect> {
        let position = self.cursor.position + header.size_in_bytes() as u64;
        let next = Offset(header.next_offset());
        let misplaced = || invalid(format!("a batch has the unexpected base offset {}", header.base_offset));
        if header.base_offset < self.cursor.next.0 {
            // The batch before may be the wrong one: a base offset that has grown looks like a gap.
            return Err(Defect { from: self.cursor.previous, error: misplaced() });
        }
        let is_last = position == self.slice.pos + self.slice.len;
        if next > self.segment_next || is_last != (next == self.segment_next) {
            return Err(self.cursor.defect(misplaced()));
        }

        self.cursor = Cursor { position, next, previous: self.cursor.next };
        Ok(())
    }
}

fn invalid(error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::fixtures::{dir, three_segments, view};

    #[test]
    fn a_corrupt_batch_is_reported_unless_the_log_was_truncated_during_its_step() {
        let (mut disk, segments) = three_segments();
        *disk.bytes_mut(&segments[Offset(4)].path(&dir())).unwrap().last_mut().unwrap() ^= 1;
        let log = view(&segments, 0);

        for (truncation, expected) in [(0, Some(Offset(6)..Offset(8))), (1, None)] {
            let mut scrub = Scrub::new(Offset(4)..Offset(12));
            let step = scrub.next_step(&disk, log, &LeaderEpochs::default(), 0, 1 << 20).unwrap();
            let found = scrub.finish_step(&disk, &dir(), log, truncation, step.run());
            assert_eq!(found.map(|corruption| corruption.offsets), expected);
            assert_eq!(scrub.remaining.start, expected.map_or(Offset(4), |offsets| offsets.end));
        }
    }
}
