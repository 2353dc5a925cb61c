//! Reusing the files of deleted segments for new ones.
//!
//! A write to blocks that were written before changes no file system metadata, so its sync waits for no journal commit.
//! A log under bulk traffic therefore keeps the files that retention deletes as *spares*, and rolls into them.
//!
//! Invariants:
//! * A spare stays in its log's directory. No other partition gets its bytes, and it is deleted with its topic.
//! * A spare is reused only when its name and the log's [`EndFile`] are durable, and nothing else refers to it: no
//!   pin, no hard link, no other process. Otherwise it is unlinked with its bytes unchanged.
//! * The end file is removed only when the removal of all stale bytes is durable.
//! * The batches of the end file's last durable entry stay in place: the log is not truncated while the file exists,
//!   and segments are removed only after a newer entry.
//! * The syncs of a log with an end file do not overlap, since each writes the next entry of that file.
//! * The first sync after [`SPARE_AGE_MAX`] removes what is left of a deleted segment's records.
//!
//! Deliberately absent: compacted logs, and spares that outlive the process.

use std::collections::VecDeque;
use std::io;

use highwater_base::ids::{FileId, Offset};
use highwater_base::limits::{SPARE_AGE_MAX, SPARE_FREE_SPACE_FACTOR, SPARES_PER_LOG_MAX};
use highwater_base::planted::{self, Bug};
use highwater_base::time::Instant;
use highwater_wire::records::BatchHeader;

use super::direct::{DirectAppends, SyncContext};
use super::durability::Durability;
use super::end_file::EndFile;
use super::names::{self, Generation};
use super::removals::{Removals, remove_derived_files, remove_files};
use super::segment::Segment;
use super::segments::Segments;
use crate::disk::{Disk, LogPath, is_resource_exhausted};

/// A log's spares and its end file, if it has one.
#[derive(Debug, Default)]
pub(super) struct Recycling(Option<Box<State>>);

/// The parts of a log that recycling uses when a sync is prepared.
pub(super) struct SyncParts<'a> {
    pub dir: &'a LogPath,
    pub segment_bytes: u32,
    pub segments: &'a Segments,
    pub removals: &'a mut Removals,
    pub direct: &'a mut DirectAppends,
    pub durability: &'a mut Durability,
}

/// The state of a log that has an end file.
#[derive(Debug)]
struct State {
    end_file: EndFile,
    phase: Phase,
    /// The oldest first.
    spares: VecDeque<Spare>,
    /// If the active segment reuses a spare: when that spare's old segment was deleted.
    stale_since: Option<Instant>,
}

/// Each phase after the first lasts until a sync is submitted, or until that completes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// Spares are collected and used.
    Active,
    /// The log was opened, and recovery has truncated the stale bytes.
    Recovered,
    /// The sync under way removes the stale bytes.
    Trimming,
    /// The end file is no longer needed.
    Trimmed,
    /// The sync under way removes the end file.
    Ending,
}

#[derive(Debug)]
struct Spare {
    path: LogPath,
    file: FileId,
    bytes: u64,
    since: Instant,
    /// The change that gave it its name.
    change: u64,
}

impl Recycling {
    /// Whether the log has an end file.
    pub fn is_on(&self) -> bool {
        self.0.is_some()
    }

    /// Whether another sync is needed to stop recycling.
    pub fn awaits_sync(&self) -> bool {
        self.phase() == Some(Phase::Trimmed)
    }

    /// The bytes of the spare files.
    pub fn spare_bytes(&self) -> u64 {
        self.0.iter().flat_map(|state| &state.spares).map(|spare| spare.bytes).sum()
    }

    /// The offset up to which recovery accepts batches after a sync that is submitted now, if the end file limits it.
    pub fn recoverable_end(&self) -> Option<Offset> {
        self.0.as_ref().filter(|state| state.phase != Phase::Ending).map(|state| state.end_file.recorded_end())
    }

    /// Whether the log has no end file, or a tail sync may write its next entry.
    pub fn allows_tail_sync(&self, durability: &Durability) -> bool {
        self.phase().is_none_or(|phase| phase == Phase::Active && !durability.is_syncing())
    }

    /// Takes over the end file that recovery has found in a log that ends at `end`.
    pub fn inherit(
        &mut self,
        disk: &mut dyn Disk,
        dir: &LogPath,
        durability: &mut Durability,
        end: Offset,
    ) -> io::Result<()> {
        let end_file = EndFile::inherit(disk, dir, end)?;
        durability.touch(end_file.file);
        durability.touch_directory();
        self.0 = Some(State::new(end_file, Phase::Recovered));
        Ok(())
    }

    /// Adds the last batch of `segment`, whose stored header this is, to the end file's next entry.
    pub fn note_append(&mut self, segment: &Segment, header: &BatchHeader) {
        if let Some(state) = &mut self.0 {
            state.end_file.note(segment, header);
        }
    }

    /// Writes the end file's entry for a tail sync. Returns the file, if that sync must cover one.
    pub fn prepare_tail_sync(&mut self, disk: &mut dyn Disk) -> io::Result<Option<FileId>> {
        let Some(state) = &mut self.0 else { return Ok(None) };
        state.end_file.record(disk)?;
        Ok((!planted::is(Bug::EndNotSynced)).then_some(state.end_file.file))
    }

    /// Makes the changes that the next full sync must cover. Recycling begins or stops as `is_wanted` says.
    pub fn prepare_sync(
        &mut self,
        disk: &mut dyn Disk,
        log: &mut SyncParts<'_>,
        context: SyncContext,
        is_wanted: bool,
    ) -> io::Result<()> {
        let Some(state) = &mut self.0 else {
            return if is_wanted { self.collect_spares(disk, log, context) } else { Ok(()) };
        };

        match state.phase {
            Phase::Active if is_wanted => {
                state.record_end(disk, log.durability)?;
                state.remove_stale(disk, log, |since| context.now - since >= SPARE_AGE_MAX)?;
                self.collect_spares(disk, log, context)?;
            }
            Phase::Active => {
                state.record_end(disk, log.durability)?;
                state.remove_stale(disk, log, |_| true)?;
                state.phase = Phase::Trimming;
                if planted::is(Bug::EndFileRemovedEarly) {
                    state.remove_end_file(disk, log)?;
                }
            }
            Phase::Recovered => state.phase = Phase::Trimming,
            Phase::Trimmed => state.remove_end_file(disk, log)?,
            Phase::Trimming | Phase::Ending => unreachable!("no sync is under way"),
        }
        Ok(())
    }

    /// Moves to the next phase after a full sync has completed.
    pub fn mark_synced(&mut self) {
        let Some(state) = &mut self.0 else { return };
        match state.phase {
            Phase::Trimming => state.phase = Phase::Trimmed,
            Phase::Ending => self.0 = None,
            Phase::Active | Phase::Recovered | Phase::Trimmed => {}
        }
    }

    /// Turns the oldest usable spare whose name is durable into the empty segment at `base`.
    pub fn reuse_spare(
        &mut self,
        disk: &mut dyn Disk,
        dir: &LogPath,
        durability: &mut Durability,
        base: Offset,
    ) -> io::Result<Option<Segment>> {
        let Some(state) = &mut self.0 else { return Ok(None) };
        while let Some(spare) = state.take_ready_spare(durability) {
            if !disk.recycle(spare.file) {
                spare.remove(disk, durability)?;
                continue;
            }
            if let Err(error) = disk.rename(&spare.path, &names::log(dir, base, Generation::ORIGINAL)) {
                state.spares.push_front(spare);
                return Err(error);
            }
            state.stale_since = Some(spare.since);
            return Ok(Some(Segment::empty(base, Generation::ORIGINAL, spare.file)));
        }
        Ok(None)
    }

    pub fn close(self, disk: &mut dyn Disk) {
        let Some(state) = self.0 else { return };
        for spare in &state.spares {
            disk.close(spare.file);
        }
        if state.phase != Phase::Ending {
            disk.close(state.end_file.file);
        }
    }

    /// Keeps or removes the segments whose deletion is durable.
    fn collect_spares(&mut self, disk: &mut dyn Disk, log: &mut SyncParts<'_>, context: SyncContext) -> io::Result<()> {
        while let Some(segment) = log.removals.take_removable(log.durability) {
            let path = names::spare(log.dir, segment.base);
            let done = match self.maybe_rename_as_spare(disk, log, &segment, &path, context) {
                Ok(true) => {
                    let file = segment.file;
                    let bytes = segment.size;
                    let change = log.durability.touch_directory();
                    let state = self.0.as_mut().expect("a log with a spare has an end file");
                    state.spares.push_back(Spare { path, file, bytes, since: context.now, change });
                    remove_derived_files(disk, log.dir, log.segments, log.durability, &segment)
                }
                Err(error) if !is_resource_exhausted(&error) => return Err(error),
                Ok(false) | Err(_) => remove_files(disk, log.dir, log.segments, log.durability, segment),
            };
            unless_exhausted(done)?;
        }
        Ok(())
    }

    fn maybe_rename_as_spare(
        &mut self,
        disk: &mut dyn Disk,
        log: &mut SyncParts<'_>,
        segment: &Segment,
        path: &LogPath,
        context: SyncContext,
    ) -> io::Result<bool> {
        let is_useful = segment.size > u64::from(log.segment_bytes / 2)
            && segment.generation == Generation::ORIGINAL
            && self.0.as_ref().is_none_or(|state| state.spares.len() < SPARES_PER_LOG_MAX)
            && self.spare_bytes() + segment.size <= context.spare_bytes_max
            && disk.space()?.usable >= SPARE_FREE_SPACE_FACTOR * segment.size;
        if !is_useful {
            return Ok(false);
        }

        // Recovery needs the end file before any segment can have stale records after its end.
        if self.0.is_none() {
            self.0 = Some(State::new(EndFile::create(disk, log.dir, log.segments.end_offset())?, Phase::Active));
            log.durability.touch_directory();
        }
        disk.rename(&segment.path(log.dir), path).map(|()| true)
    }

    fn phase(&self) -> Option<Phase> {
        self.0.as_ref().map(|state| state.phase)
    }
}

impl State {
    fn new(end_file: EndFile, phase: Phase) -> Box<Self> {
        Box::new(Self { end_file, phase, spares: VecDeque::new(), stale_since: None })
    }

    /// Takes the oldest spare, if its name is durable.
    fn take_ready_spare(&mut self, durability: &Durability) -> Option<Spare> {
        self.spares.pop_front_if(|spare| durability.is_change_synced(spare.change) || planted::is(Bug::SpareNotSynced))
    }

    fn record_end(&mut self, disk: &mut dyn Disk, durability: &mut Durability) -> io::Result<()> {
        self.end_file.record(disk)?;
        match planted::is(Bug::EndNotSynced) {
            true => drop(durability.touch_derived()),
            false => durability.touch(self.end_file.file),
        }
        Ok(())
    }

    /// Removes what is left of the segments that were deleted at a time that `is_due`.
    fn remove_stale(
        &mut self,
        disk: &mut dyn Disk,
        log: &mut SyncParts<'_>,
        is_due: impl Fn(Instant) -> bool,
    ) -> io::Result<()> {
        if self.stale_since.take_if(|since| is_due(*since)).is_some() {
            log.direct.trim(disk, log.durability, log.segments.active().file);
        }
        while let Some(spare) = self.spares.pop_front_if(|spare| is_due(spare.since)) {
            spare.remove(disk, log.durability)?;
        }
        Ok(())
    }

    fn remove_end_file(&mut self, disk: &mut dyn Disk, log: &mut SyncParts<'_>) -> io::Result<()> {
        self.phase = Phase::Ending;
        disk.close(self.end_file.file);
        log.durability.forget(self.end_file.file);
        log.durability.touch_directory();
        disk.remove(&log.dir.join(names::END))
    }
}

impl Spare {
    fn remove(self, disk: &mut dyn Disk, durability: &mut Durability) -> io::Result<()> {
        disk.close(self.file);
        durability.forget(self.file);
        durability.touch_derived();
        unless_exhausted(disk.remove(&self.path))
    }
}

/// A file that cannot be removed for lack of descriptors is removed at the next start.
fn unless_exhausted(removed: io::Result<()>) -> io::Result<()> {
    removed.or_else(|error| if is_resource_exhausted(&error) { Ok(()) } else { Err(error) })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::memory::MemoryDisk;
    use crate::log::fixtures::{dir, sync_up_to, three_segments};

    /// Three segments, of which the first is deleted.
    struct Fixture {
        disk: MemoryDisk,
        segments: Segments,
        removals: Removals,
        durability: Durability,
        recycling: Recycling,
        context: SyncContext,
    }

    impl Fixture {
        fn new() -> Self {
            let (disk, mut segments) = three_segments();
            let mut removals = Removals::default();
            removals.queue(segments.take_before(Offset(4)), 0);
            let context = SyncContext { now: Instant::default(), spare_bytes_max: u64::MAX, releases_space: false };
            Self {
                disk,
                segments,
                removals,
                durability: Durability::new(Offset(12)),
                recycling: Recycling::default(),
                context,
            }
        }

        fn sync(&mut self, is_wanted: bool) {
            let mut parts = SyncParts {
                dir: &dir(),
                segment_bytes: 200,
                segments: &self.segments,
                removals: &mut self.removals,
                direct: &mut DirectAppends::default(),
                durability: &mut self.durability,
            };
            self.recycling.prepare_sync(&mut self.disk, &mut parts, self.context, is_wanted).unwrap();
            sync_up_to(&self.disk, &mut self.durability, 12);
            self.recycling.mark_synced();
        }

        /// Whether there is a spare, and whether there is an end file.
        fn files(&self) -> (bool, bool) {
            let has_spare = self.disk.bytes(&names::spare(&dir(), Offset(0))).is_some();
            (has_spare, self.disk.bytes(&dir().join(names::END)).is_some())
        }
    }

    #[test]
    fn stopping_removes_the_spares_one_sync_before_the_end_file() {
        let mut fixture = Fixture::new();
        fixture.sync(true);
        assert_eq!(fixture.files(), (true, true));

        fixture.sync(false);
        assert_eq!(fixture.files(), (false, true));
        assert!(fixture.recycling.awaits_sync());

        fixture.sync(false);
        assert_eq!(fixture.files(), (false, false));
        assert!(!fixture.recycling.is_on());
    }

    #[test]
    fn an_unused_spare_expires() {
        let mut fixture = Fixture::new();
        fixture.sync(true);
        fixture.context.now = fixture.context.now + SPARE_AGE_MAX;
        fixture.sync(true);
        assert_eq!(fixture.files(), (false, true));
    }

    #[test]
    fn a_segment_beyond_the_budget_is_removed() {
        let mut fixture = Fixture::new();
        fixture.context.spare_bytes_max = fixture.segments.first().size - 1;
        fixture.sync(true);
        assert_eq!(fixture.files(), (false, false));
        assert_eq!(fixture.disk.bytes(&names::log(&dir(), Offset(0), Generation::ORIGINAL)), None);
    }
}
