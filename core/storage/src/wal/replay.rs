//! Replay of the WAL files that the previous process left.
//!
//! Replay first compares the WALs with the segments without changing anything, so that the broker can refuse to start.
//! Then it takes these steps, with a sync after each. It is idempotent: after a crash, the next startup repeats it.
//!
//! 1. It frees the ballast. The sync also covers what the broker has recorded about the findings.
//! 2. It restores the bytes of the segments, a portion of them for each sync.
//! 3. It removes the markers.
//! 4. It removes the WAL files.
//!
//! | finding | meaning |
//! |---|---|
//! | an unconfirmed WAL write is missing or incomplete | a crash tore it before it was acknowledged, or it was damaged since |
//! | another needed WAL write is missing or incomplete | damage |
//! | a WAL file that has a marker is missing or too short | damage |
//! | a segment does not exist | retention or compaction removed it, or its partition left the broker |
//! | a segment ends before the bytes of an undamaged WAL begin | damage to that log, since they were durable |
//!
//! Of a damaged WAL, every intact write is restored that its segment reaches.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use highwater_base::ids::{FileId, ShardId};
use highwater_base::limits::{RECOVERY_PORTION_LOGS, WAL_BYTES_MAX};
use highwater_base::planted::{self, Bug};

use super::contents::{Contents, Run};
use super::names::{WalName, is_ballast};
use super::{DIRECTORY, directory};
use crate::Halt;
use crate::disk::{Disk, LogPath, OpenMode, Pin, read_file, reserve};
use crate::log::{self, RecoveryPoints};

/// The replay of the previous process's WAL files.
#[derive(Debug)]
pub struct Replay {
    wals: BTreeSet<WalName>,
    /// The WALs that have a marker, and their sizes.
    markers: BTreeMap<WalName, u64>,
    /// The WALs whose restoration has not begun. One at a time is in memory.
    unread: BTreeSet<WalName>,
    /// The segments of the current WAL that remain to be restored.
    unrestored: BTreeMap<LogPath, Vec<Run>>,
    /// The segments that the next sync must cover.
    restored: Vec<FileId>,
    /// Whether another sync is needed. The first always is: until then, a file that the previous process removed may
    /// reappear.
    is_pending: bool,
}

/// What the WAL files say about the end of the previous process.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Findings {
    /// Whether a WAL was in use, so that it may have held the only durable copy of acknowledged records.
    pub was_in_use: bool,
    /// How many bytes of the WALs the segments lack.
    pub lacking_bytes: u64,
    /// Whether an unconfirmed write of a WAL is incomplete.
    pub is_torn: bool,
    /// Damage that no crash explains.
    pub damage: Option<Damage>,
}

/// Why a WAL may have lost acknowledged records.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Damage {
    /// The file is gone.
    #[error("the file of shard {0} in {DIRECTORY} is missing")]
    Missing(ShardId),
    /// The file has lost its end.
    #[error("the file of shard {shard} in {DIRECTORY} has {len} bytes instead of {size}")]
    Truncated {
        /// The shard that wrote it.
        shard: ShardId,
        /// Its length.
        len: u64,
        /// The length that it had.
        size: u64,
    },
    /// A confirmed write is missing or incomplete.
    #[error("the file of shard {shard} in {DIRECTORY} is damaged: WAL write {number} is missing")]
    WriteMissing {
        /// The shard that wrote it.
        shard: ShardId,
        /// The write.
        number: u64,
    },
}

/// The result of comparing a segment with its runs.
struct Comparison<'a> {
    /// The runs to write.
    runs: Vec<&'a Run>,
    lacking_bytes: u64,
    /// The first run that the segment does not reach: the length that it has, and the one that it needs.
    hole: Option<(u64, u64)>,
}

impl Replay {
    /// Reads all WAL files and compares them with the segments. Changes nothing.
    ///
    /// # Errors
    /// A damaged segment, or an I/O error.
    pub fn inspect(disk: &mut dyn Disk) -> Result<(Self, Findings), Halt> {
        let wals: BTreeSet<_> = names_in(disk, &directory())?.iter().filter_map(|name| WalName::parse(name)).collect();
        let markers = names_in(disk, &RecoveryPoints::directory())?;
        let markers: BTreeMap<_, _> = markers.iter().filter_map(|name| WalName::parse_marker(name)).collect();

        let mut findings = Findings { was_in_use: !markers.is_empty(), ..Findings::default() };
        let missing = markers.keys().find(|name| !wals.contains(name) && !planted::is(Bug::MissingWalIgnored));
        findings.damage = missing.map(|name| Damage::Missing(name.shard));
        for name in &wals {
            findings.add_wal(disk, *name, markers.get(name).copied().unwrap_or(0))?;
        }

        let replay = Self {
            unread: wals.clone(),
            wals,
            markers,
            unrestored: BTreeMap::new(),
            restored: Vec::new(),
            is_pending: true,
        };
        Ok((replay, findings))
    }

    /// Frees the ballast, so that the replay has space even on a full disk.
    ///
    /// # Errors
    /// An I/O error.
    pub fn begin(&self, disk: &mut dyn Disk) -> Result<(), Halt> {
        for name in names_in(disk, &reserve::directory())?.iter().filter(|name| is_ballast(name)) {
            let path = reserve::directory().join(name);
            free(disk, &path).map_err(failed("cannot remove", &path))?;
        }
        Ok(())
    }

    /// Whether more syncs are needed before logs may be opened.
    pub fn is_pending(&self) -> bool {
        self.is_pending
    }

    /// Adds what the next sync must cover.
    pub fn add_dirty(&self, disk: &dyn Disk, files: &mut Vec<Pin>, directories: &mut Vec<LogPath>) {
        let restored = self.restored.iter().filter(|_| !planted::is(Bug::RingRemovedBeforeSync));
        files.extend(restored.map(|file| disk.pin(*file)));
        if self.is_pending {
            directories.extend([directory(), RecoveryPoints::directory()]);
        }
    }

    /// Takes the next step of the replay, once the sync of [`Self::add_dirty`] has completed.
    ///
    /// # Errors
    /// An I/O error.
    pub fn handle_synced(&mut self, disk: &mut dyn Disk) -> Result<(), Halt> {
        for file in self.restored.drain(..) {
            disk.close(file);
        }
        if !self.unread.is_empty() || !self.unrestored.is_empty() {
            return self.restore_portion(disk);
        }

        // The markers are removed one sync before the WALs, because a marker without its WAL means damage.
        let (directory, files): (_, Vec<_>) = if self.markers.is_empty() {
            (directory(), std::mem::take(&mut self.wals).into_iter().map(WalName::file).collect())
        } else {
            let markers = std::mem::take(&mut self.markers).into_iter();
            (RecoveryPoints::directory(), markers.map(|(name, size)| name.marker(size)).collect())
        };
        self.is_pending = !files.is_empty();
        for file in &files {
            disk.remove(file).map_err(failed("cannot remove from", &directory))?;
        }
        Ok(())
    }

    /// Restores as many segments as one sync may cover, or as there are file descriptors for.
    fn restore_portion(&mut self, disk: &mut dyn Disk) -> Result<(), Halt> {
        while self.restored.len() < RECOVERY_PORTION_LOGS || planted::is(Bug::ReplayKeepsSegmentsOpen) {
            match self.restore_next(disk) {
                Ok(true) => {}
                Ok(false) => break,
                Err(Halt::Io { error, .. }) if self.is_relieved_by_sync(&error) => break,
                Err(halt) => return Err(halt),
            }
        }
        Ok(())
    }

    fn is_relieved_by_sync(&self, error: &io::Error) -> bool {
        error.kind() == io::ErrorKind::QuotaExceeded
            && !self.restored.is_empty()
            && !planted::is(Bug::ReplayKeepsSegmentsOpen)
    }

    /// Restores one segment, or reads the next WAL. Returns false if nothing is left. May be repeated after an error.
    fn restore_next(&mut self, disk: &mut dyn Disk) -> Result<bool, Halt> {
        if let Some((segment, runs)) = self.unrestored.first_key_value() {
            if let Some(file) = open_segment(disk, segment)? {
                self.restored.push(file);
                restore(disk, file, runs).map_err(failed("cannot restore", segment))?;
            }
            self.unrestored.pop_first();
            return Ok(true);
        }

        let Some(&name) = self.unread.first() else { return Ok(false) };
        let wal = read_wal(disk, name)?;
        let is_truncated = self.markers.get(&name).is_some_and(|size| (wal.len() as u64) < *size);
        self.unrestored = Contents::parse(name.salt, &wal, is_truncated).into_segments().collect();
        self.unread.remove(&name);
        Ok(true)
    }
}

impl Findings {
    /// Whether the files show that more than the process was lost: a kill leaves the segments complete in the page
    /// cache, and tears no WAL write.
    pub fn shows_lost_writes(&self) -> bool {
        self.lacking_bytes > 0 || self.is_torn || self.damage.is_some()
    }

    /// Inspects one WAL, which must have at least `size` bytes.
    fn add_wal(&mut self, disk: &mut dyn Disk, name: WalName, size: u64) -> Result<(), Halt> {
        let wal = read_wal(disk, name)?;
        let shard = name.shard;
        let len = wal.len() as u64;
        let contents = Contents::parse(name.salt, &wal, len < size);
        let damage = match len < size && !planted::is(Bug::MissingWalIgnored) {
            true => Some(Damage::Truncated { shard, len, size }),
            false => contents.missing_write.map(|number| Damage::WriteMissing { shard, number }),
        };
        self.is_torn |= contents.is_torn;

        for (segment, runs) in contents.into_segments() {
            let Some(file) = open_segment(disk, &segment)? else { continue };
            let comparison = compare(disk, file, &runs);
            disk.close(file);
            let Comparison { lacking_bytes, hole, .. } = comparison.map_err(failed("cannot read", &segment))?;
            self.lacking_bytes += lacking_bytes;

            // If the WAL is intact, no lost write explains the hole, so the segment has lost synced bytes.
            if let Some((len, needed)) = hole.filter(|_| damage.is_none()) {
                let remedy = log::remedy(&segment.parent().unwrap_or_else(LogPath::root));
                return Err(Halt::Damaged(format!("{segment} has {len} bytes instead of at least {needed}; {remedy}")));
            }
        }
        self.damage = self.damage.take().or(damage);
        Ok(())
    }
}

/// Selects the runs that belong in a segment.
///
/// A missing write may have released the log, which was then truncated and continued with other records. So the runs
/// before it apply only if the segment contradicts none of them. A power loss leaves zeros, which contradict nothing.
fn compare<'a>(disk: &dyn Disk, file: FileId, runs: &'a [Run]) -> io::Result<Comparison<'a>> {
    let mut lacking = Vec::new();
    let mut is_superseded = false;
    for run in runs {
        let mut found = vec![0; run.bytes.len()];
        let read = disk.read_at(file, run.position, &mut found)?;
        let differing = found[..read].iter().zip(&run.bytes).filter(|(found, byte)| found != byte);
        is_superseded |= run.precedes_gap && differing.clone().any(|(found, _)| *found != 0);
        lacking.push((differing.count() + run.bytes.len() - read) as u64);
    }

    let mut comparison = Comparison { runs: Vec::new(), lacking_bytes: 0, hole: None };
    let mut len = disk.len(file)?;
    for (run, lacking) in runs.iter().zip(lacking).filter(|(run, _)| !(run.precedes_gap && is_superseded)) {
        if len < run.position {
            comparison.hole.get_or_insert((len, run.position));
            continue;
        }
        len = len.max(run.end());
        comparison.lacking_bytes += lacking;
        comparison.runs.push(run);
    }
    Ok(comparison)
}

/// Writes a segment's runs.
///
/// Bytes that already read correctly are written too. After a failed writeback Linux keeps them in the page cache as
/// clean, so no fsync would write them, and the WAL has the only durable copy.
fn restore(disk: &mut dyn Disk, file: FileId, runs: &[Run]) -> io::Result<()> {
    for run in compare(disk, file, runs)?.runs {
        let (inside, beyond) = run.bytes.split_at((disk.len(file)?.min(run.end()) - run.position) as usize);
        if !inside.is_empty() && !planted::is(Bug::TornSegmentNotRestored) {
            disk.overwrite(file, run.position, inside)?;
        }
        if !beyond.is_empty() {
            disk.append(file, &[beyond])?;
        }
    }
    Ok(())
}

/// Removes a file. It is truncated first, because a driver may free the blocks of a removed file later.
fn free(disk: &mut dyn Disk, path: &LogPath) -> io::Result<()> {
    let file = disk.open(path, OpenMode::Existing)?;
    let truncated = disk.truncate(file, 0);
    disk.close(file);
    truncated.and_then(|()| disk.remove(path))
}

fn read_wal(disk: &mut dyn Disk, name: WalName) -> Result<Vec<u8>, Halt> {
    let wal = read_file(disk, &name.file(), WAL_BYTES_MAX).map_err(failed("cannot read", &directory()))?;
    Ok(wal.unwrap_or_default())
}

fn open_segment(disk: &mut dyn Disk, segment: &LogPath) -> Result<Option<FileId>, Halt> {
    match disk.open(segment, OpenMode::Existing) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        opened => opened.map(Some).map_err(failed("cannot open", segment)),
    }
}

fn names_in(disk: &dyn Disk, directory: &LogPath) -> Result<Vec<String>, Halt> {
    match disk.list(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        listed => Ok(listed.map_err(failed("cannot list", directory))?.into_iter().map(|entry| entry.name).collect()),
    }
}

fn failed(action: &'static str, path: &LogPath) -> impl FnOnce(io::Error) -> Halt {
    move |error| Halt::Io { action, path: path.to_string(), error }
}
