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
//! * The first sync after [`SPARE_AGE_MAX`] removes what is left of a deleted segment's records.
//!
//! Deliberately absent: compacted logs, and spares that outlive the process.

use std::collections::VecDeque;
use std::io;

use highwater_base::ids::{FileId, Offset};
use highwater_base::limits::{SPARE_AGE_MAX, SPARE_FREE_SPACE_FACTOR, SPARES_PER_LOG_MAX};
use highwater_base::planted::{self, Bug};
use highwater_base::time::Instant;

use super::end_file::EndFile;
use super::names::{self, Generation};
use super::{Log, Segment, SyncContext};
use crate::disk::{Disk, LogPath, is_resource_exhausted};

/// The state of a log that has an end file.
#[derive(Debug)]
pub(super) struct Recycling {
    pub end_file: EndFile,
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
    fn new(end_file: EndFile, phase: Phase) -> Box<Self> {
        Box::new(Self { end_file, phase, spares: VecDeque::new(), stale_since: None })
    }

    pub fn close(&self, disk: &mut dyn Disk) {
        for spare in &self.spares {
            disk.close(spare.file);
        }
        if self.phase != Phase::Ending {
            disk.close(self.end_file.file);
        }
    }
}

impl Log {
    /// Whether the log reuses the files of deleted segments, or still has its end file from doing so.
    pub fn is_recycling(&self) -> bool {
        self.recycling.is_some()
    }

    /// Whether it needs another sync to stop recycling.
    pub fn awaits_sync(&self) -> bool {
        self.phase() == Some(Phase::Trimmed)
    }

    /// The bytes of its spare files.
    pub fn spare_bytes(&self) -> u64 {
        self.recycling.iter().flat_map(|recycling| &recycling.spares).map(|spare| spare.bytes).sum()
    }

    /// Takes over the end file that recovery has found.
    pub(super) fn inherit_end_file(&mut self, disk: &mut dyn Disk) -> io::Result<()> {
        let end_file = EndFile::inherit(disk, &self.dir, self.end_offset())?;
        self.durability.touch(end_file.file);
        self.durability.touch_directory();
        self.recycling = Some(Recycling::new(end_file, Phase::Recovered));
        Ok(())
    }

    /// The offset up to which recovery accepts batches after a sync that is submitted now.
    pub(super) fn recoverable_end(&self) -> Offset {
        let limiting = self.recycling.as_ref().filter(|recycling| recycling.phase != Phase::Ending);
        limiting.map_or(self.end_offset(), |recycling| recycling.end_file.recorded_end())
    }

    /// Whether the log has no end file, or a tail sync may write its next entry.
    pub(super) fn end_file_allows_tail_sync(&self) -> bool {
        self.phase().is_none_or(|phase| phase == Phase::Active && !self.durability.is_syncing())
    }

    /// Makes the changes that the next sync must cover.
    pub(super) fn advance_recycling(
        &mut self,
        disk: &mut dyn Disk,
        context: SyncContext,
        is_bulk: bool,
    ) -> io::Result<()> {
        let is_wanted = is_bulk && !self.config.compact && !self.truncation.is_pending();
        match self.phase() {
            None if is_wanted => self.collect_spares(disk, context)?,
            None => {}
            Some(Phase::Active) => {
                self.record_end(disk)?;
                if is_wanted {
                    self.remove_stale(disk, |since| context.now - since >= SPARE_AGE_MAX)?;
                    self.collect_spares(disk, context)?;
                } else {
                    self.remove_stale(disk, |_| true)?;
                    self.recycling_mut().phase = Phase::Trimming;
                    if planted::is(Bug::EndFileRemovedEarly) {
                        self.remove_end_file(disk)?;
                    }
                }
            }
            Some(Phase::Recovered) => self.recycling_mut().phase = Phase::Trimming,
            Some(Phase::Trimmed) => self.remove_end_file(disk)?,
            Some(Phase::Trimming | Phase::Ending) => unreachable!("no sync is under way"),
        }
        Ok(())
    }

    /// Moves to the next phase after a full sync has completed.
    pub(super) fn mark_recycling_synced(&mut self) {
        match self.phase() {
            Some(Phase::Trimming) => self.recycling_mut().phase = Phase::Trimmed,
            Some(Phase::Ending) => self.recycling = None,
            Some(Phase::Active | Phase::Recovered | Phase::Trimmed) | None => {}
        }
    }

    /// Turns a spare into the empty segment at `base`, if one can be used.
    pub(super) fn reuse_spare(&mut self, disk: &mut dyn Disk, base: Offset) -> io::Result<Option<Segment>> {
        while let Some(spare) = self.take_ready_spare() {
            if !disk.recycle(spare.file) {
                self.remove_spare(disk, spare)?;
                continue;
            }
            if let Err(error) = disk.rename(&spare.path, &names::log(&self.dir, base, Generation::ORIGINAL)) {
                self.recycling_mut().spares.push_front(spare);
                return Err(error);
            }
            self.recycling_mut().stale_since = Some(spare.since);
            return Ok(Some(Segment::empty(base, Generation::ORIGINAL, spare.file)));
        }
        Ok(None)
    }

    /// Takes the oldest spare, if its name is durable.
    fn take_ready_spare(&mut self) -> Option<Spare> {
        let spares = &mut self.recycling.as_mut()?.spares;
        spares.pop_front_if(|spare| self.durability.is_change_synced(spare.change) || planted::is(Bug::SpareNotSynced))
    }

    fn remove_spare(&mut self, disk: &mut dyn Disk, spare: Spare) -> io::Result<()> {
        disk.close(spare.file);
        self.durability.forget(spare.file);
        self.durability.touch_derived();
        unless_exhausted(disk.remove(&spare.path))
    }

    fn record_end(&mut self, disk: &mut dyn Disk) -> io::Result<()> {
        let end_file = &mut self.recycling_mut().end_file;
        end_file.record(disk)?;
        let file = end_file.file;
        match planted::is(Bug::EndNotSynced) {
            true => drop(self.durability.touch_derived()),
            false => self.durability.touch(file),
        }
        Ok(())
    }

    /// Keeps or removes the segments whose deletion is durable.
    fn collect_spares(&mut self, disk: &mut dyn Disk, context: SyncContext) -> io::Result<()> {
        while let Some(segment) = self.take_removable() {
            let path = names::spare(&self.dir, segment.base);
            let done = match self.maybe_rename_as_spare(disk, &segment, &path, context) {
                Ok(true) => {
                    let file = segment.file;
                    let bytes = segment.size;
                    let change = self.durability.touch_directory();
                    self.recycling_mut().spares.push_back(Spare { path, file, bytes, since: context.now, change });
                    self.remove_derived_files(disk, &segment)
                }
                Err(error) if !is_resource_exhausted(&error) => return Err(error),
                Ok(false) | Err(_) => self.remove_files(disk, segment),
            };
            unless_exhausted(done)?;
        }
        Ok(())
    }

    fn maybe_rename_as_spare(
        &mut self,
        disk: &mut dyn Disk,
        segment: &Segment,
        path: &LogPath,
        context: SyncContext,
    ) -> io::Result<bool> {
        let is_useful = segment.size > u64::from(self.config.segment_bytes / 2)
            && segment.generation == Generation::ORIGINAL
            && self.recycling.as_ref().is_none_or(|recycling| recycling.spares.len() < SPARES_PER_LOG_MAX)
            && self.spare_bytes() + segment.size <= context.spare_bytes_max
            && disk.space()?.usable >= SPARE_FREE_SPACE_FACTOR * segment.size;
        if !is_useful {
            return Ok(false);
        }

        // Recovery needs the end file before any segment can have stale records after its end.
        if self.recycling.is_none() {
            self.recycling = Some(Recycling::new(EndFile::create(disk, &self.dir, self.end_offset())?, Phase::Active));
            self.durability.touch_directory();
        }
        disk.rename(&segment.path(&self.dir), path).map(|()| true)
    }

    /// Removes what is left of the segments that were deleted at a time that `is_due`.
    fn remove_stale(&mut self, disk: &mut dyn Disk, is_due: impl Fn(Instant) -> bool) -> io::Result<()> {
        if self.recycling_mut().stale_since.take_if(|since| is_due(*since)).is_some() {
            self.trim_active(disk);
        }
        while let Some(spare) = self.recycling_mut().spares.pop_front_if(|spare| is_due(spare.since)) {
            self.remove_spare(disk, spare)?;
        }
        Ok(())
    }

    fn remove_end_file(&mut self, disk: &mut dyn Disk) -> io::Result<()> {
        let recycling = self.recycling_mut();
        recycling.phase = Phase::Ending;
        let file = recycling.end_file.file;
        disk.close(file);
        self.durability.forget(file);
        self.durability.touch_directory();
        disk.remove(&self.dir.join(names::END))
    }

    fn phase(&self) -> Option<Phase> {
        self.recycling.as_ref().map(|recycling| recycling.phase)
    }

    fn recycling_mut(&mut self) -> &mut Recycling {
        self.recycling.as_mut().expect("the log has an end file")
    }
}

/// A file that cannot be removed for lack of descriptors is removed at the next start.
fn unless_exhausted(removed: io::Result<()>) -> io::Result<()> {
    removed.or_else(|error| if is_resource_exhausted(&error) { Ok(()) } else { Err(error) })
}
