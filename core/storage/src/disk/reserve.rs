//! Reserved disk space for the operations that free space.
//!
//! A new log start offset is written before old segments are removed, and a topic's deletion before its partitions are.
//! The [threshold](super::space) leaves space for that, but another process may take it, and the disk would stay full.
//! Each shard therefore keeps a few placeholder files. An operation that runs out of space removes one and retries.
//!
//! Invariants:
//! * A write whose [`Purpose`] has no share of the reserve runs only while the reserve is complete, so it never
//!   consumes the space that was released for another.
//! * Cleanup leaves enough space for the sync that it waits for.
//! * A reserve file is either complete or absent, even after a crash.
//!
//! Deliberately absent: a guarantee. Other processes may take the released space first.

use std::any::Any;
use std::collections::{BTreeMap, BTreeSet};
use std::io;

use highwater_base::ids::{FileId, ShardId, SyncToken};
use highwater_base::limits::{FULL_DISK_RETRY, RESERVE_FILE_BYTES};
use highwater_base::time::{Instant, Reason};

use super::space::{Purpose, SpaceConfig, SpaceGauge, SpaceLevel, SpaceReport};
use super::{Block, CacheMiss, DirEntry, Disk, FileSlice, LogPath, OpenMode, Pin, Space, SyncRequest, TailSlot};
use crate::wal::BLOCK_BYTES;

const DIRECTORY: &str = "reserve";

/// A shard's disk. It admits each write by its [`Purpose`], and falls back on the shard's reserve for the urgent ones.
#[derive(Debug)]
pub struct DiskWithReserve {
    disk: Box<dyn Disk>,
    shard: ShardId,
    gauge: SpaceGauge,
    /// How many files the complete reserve has.
    files: usize,
    /// The numbers of the files that are not there.
    missing: BTreeSet<usize>,
    /// Whether the next sync must cover the directory.
    is_dirty: bool,
    /// What the current operation is for.
    purpose: Purpose,
    /// Whether reads must not wait for the device.
    is_nonblocking: bool,
    unsynced: Unsynced,
}

/// The work of a shard's syncs that may still need space.
#[derive(Debug, Default)]
struct Unsynced {
    /// Replaced files that are not renamed into place yet. Each rename may add a block to its directory.
    replacements: u64,
    /// Those of them that the sync in flight covers.
    submitted: u64,
    /// The syncs that have been postponed, and when to submit each again unless that is done.
    postponed: BTreeMap<SyncToken, Option<Instant>>,
}

impl DiskWithReserve {
    /// Opens the reserve of one shard, in a broker with `shards` data shards, and creates its missing files as far as
    /// space allows.
    ///
    /// # Errors
    /// An I/O error other than a full disk.
    pub fn open(disk: Box<dyn Disk>, shard: ShardId, shards: u16, config: SpaceConfig) -> io::Result<Self> {
        let files = (config.reserve_bytes / RESERVE_FILE_BYTES as u64) as usize;
        let present: BTreeSet<_> = list_files(disk.as_ref())?.into_iter().collect();
        let mut opened = Self {
            disk,
            shard,
            gauge: SpaceGauge::new(config, shards + 1),
            files,
            missing: (0..files).filter(|number| !present.contains(&(shard, *number))).collect(),
            is_dirty: false,
            purpose: Purpose::Essential,
            is_nonblocking: false,
            unsynced: Unsynced::default(),
        };
        opened.refill()?;
        opened.measure();
        Ok(opened)
    }

    /// Removes the files that are left from more shards, or from larger reserves.
    ///
    /// # Errors
    /// An I/O error.
    pub fn remove_beyond(&mut self, shards: u16) -> io::Result<()> {
        for (shard, number) in list_files(self.disk.as_ref())? {
            if shard.0 > shards || number >= self.files {
                self.disk.remove(&path(shard, number))?;
            }
        }
        Ok(())
    }

    /// Runs an operation whose writes have this purpose. All other writes are [`Purpose::Essential`].
    pub fn for_purpose<T>(&mut self, purpose: Purpose, operation: impl FnOnce(&mut Self) -> T) -> T {
        let outer = std::mem::replace(&mut self.purpose, purpose);
        let result = operation(self);
        self.purpose = outer;
        result
    }

    /// Measures the free space, which other shards and processes change too.
    pub fn measure(&mut self) {
        self.gauge.measure(self.disk.as_ref());
    }

    /// The level that follows from the last measurement.
    pub fn measured_level(&self) -> SpaceLevel {
        self.gauge.measured_level()
    }

    /// The level of the whole broker.
    pub fn level(&self) -> SpaceLevel {
        self.gauge.level
    }

    /// Adopts the level of the whole broker.
    pub fn set_level(&mut self, level: SpaceLevel) {
        self.gauge.level = level;
    }

    /// The current figures, if the file system gives any.
    pub fn report(&self) -> Option<SpaceReport> {
        self.gauge.report(self.disk.as_ref())
    }

    /// How many replaced files wait for a sync.
    pub fn unsynced_replacements(&self) -> u64 {
        self.unsynced.replacements
    }

    /// The shard submits a sync.
    pub fn begin_sync(&mut self) {
        self.unsynced.submitted = self.unsynced.replacements;
    }

    /// The shard's full sync has completed.
    pub fn end_sync(&mut self) {
        self.unsynced.replacements -= std::mem::take(&mut self.unsynced.submitted);
        self.unsynced.postponed.retain(|token, _| TailSlot::of(*token).is_some());
    }

    /// A tail sync has completed.
    pub fn end_tail_sync(&mut self, slot: TailSlot) {
        self.unsynced.postponed.remove(&slot.token());
    }

    /// A sync was [postponed](super::SyncPostponed). Releases space for it, and schedules its retry.
    ///
    /// # Errors
    /// An I/O error.
    pub fn postpone_sync(&mut self, now: Instant, token: SyncToken) -> io::Result<()> {
        let retry_at = if self.release_file(0)? { now } else { now + FULL_DISK_RETRY };
        self.unsynced.postponed.insert(token, Some(retry_at));
        self.measure();
        Ok(())
    }

    /// Whether a postponed sync has used up the reserve.
    pub fn is_sync_blocked(&self) -> bool {
        !self.unsynced.postponed.is_empty() && self.missing.len() == self.files
    }

    /// When [`Self::take_sync_retry`] returns a request.
    pub fn poll_timeout(&self) -> Option<(Instant, Reason)> {
        self.unsynced.postponed.values().flatten().min().map(|at| (*at, "sync on a full disk"))
    }

    /// The request that completes a postponed sync, if it is due.
    pub fn take_sync_retry(&mut self, now: Instant) -> Option<SyncRequest> {
        let (&token, retry_at) = self.unsynced.postponed.iter_mut().find(|(_, at)| at.is_some_and(|at| at <= now))?;
        *retry_at = None;
        Some(SyncRequest { token, files: Vec::new(), directories: Vec::new() })
    }

    /// While this is set, a read that would wait for the device fails with a [`CacheMiss`].
    pub fn set_nonblocking(&mut self, is_nonblocking: bool) {
        self.is_nonblocking = is_nonblocking;
    }

    /// Whether a part of the reserve is missing.
    pub fn is_short(&self) -> bool {
        !self.missing.is_empty()
    }

    /// Recreates missing reserve files as far as space allows.
    ///
    /// # Errors
    /// An I/O error other than a full disk.
    pub fn refill(&mut self) -> io::Result<()> {
        match self.try_refill() {
            Err(error) if super::is_resource_exhausted(&error) => Ok(()),
            refilled => refilled,
        }
    }

    /// The directory of the reserve, if the next sync must cover it.
    pub fn take_dirty(&mut self) -> Option<LogPath> {
        std::mem::take(&mut self.is_dirty).then(directory)
    }

    /// Whether [`take_dirty`](Self::take_dirty) has something.
    pub fn is_dirty(&self) -> bool {
        self.is_dirty
    }

    /// The underlying disk.
    pub fn inner(&self) -> &dyn Disk {
        self.disk.as_ref()
    }

    /// The disk itself, if it is a `D`: tests change its capacity.
    pub fn downcast_mut<D: Disk>(&mut self) -> Option<&mut D> {
        (self.disk.as_mut() as &mut dyn Any).downcast_mut()
    }

    fn try_refill(&mut self) -> io::Result<()> {
        // A refill would take back the space that was released for the postponed sync.
        if !self.unsynced.postponed.is_empty() {
            return Err(io::ErrorKind::StorageFull.into());
        }
        if self.is_short() {
            self.disk.create_dir(&directory())?;
        }
        while let Some(&number) = self.missing.first() {
            self.disk.replace(&path(self.shard, number), &noise(self.shard, number))?;
            self.missing.pop_first();
            self.is_dirty = true;
        }
        Ok(())
    }

    /// Removes a file of the reserve; false if no more than `kept` are left.
    fn release_file(&mut self, kept: usize) -> io::Result<bool> {
        let mut present = (0..self.files).filter(|number| !self.missing.contains(number));
        let Some(number) = present.nth(kept) else { return Ok(false) };
        self.missing.insert(number);
        match self.disk.remove(&path(self.shard, number)) {
            // The file was removed already to free space.
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(true),
            removed => removed.map(|()| true),
        }
    }

    /// Runs a write of about `bytes`, if its purpose allows. Releases reserve files for as long as it lacks space.
    fn write<T>(&mut self, bytes: usize, mut call: impl FnMut(&mut dyn Disk) -> io::Result<T>) -> io::Result<T> {
        let kept = self.admit(bytes as u64 + BLOCK_BYTES)?;
        loop {
            match call(self.disk.as_mut()) {
                Err(error) if error.kind() == io::ErrorKind::StorageFull => {
                    self.measure();
                    if !self.release_file(kept)? {
                        return Err(error);
                    }
                }
                done => return done,
            }
        }
    }

    /// Checks that a write may begin. Returns how many files of the reserve it must leave.
    fn admit(&mut self, bytes: u64) -> io::Result<usize> {
        self.gauge.admit(self.disk.as_ref(), self.purpose, bytes)?;
        match self.purpose {
            Purpose::Essential => Ok(0),
            Purpose::Cleanup => {
                let kept = self.files.div_ceil(4);
                self.check_space_for_renames(kept).map(|()| kept)
            }
            Purpose::Optional | Purpose::Records | Purpose::Maintenance | Purpose::Coordination => {
                self.try_refill().map(|()| self.files)
            }
        }
    }

    /// Cleanup frees space only after a sync. It pauses before the renames of that sync could leave less than half of
    /// the space of the `kept` files.
    fn check_space_for_renames(&mut self, kept: usize) -> io::Result<()> {
        let needed = self.unsynced.replacements * BLOCK_BYTES + (kept * RESERVE_FILE_BYTES / 2) as u64;
        let reserved = (kept.min(self.files - self.missing.len()) * RESERVE_FILE_BYTES) as u64;
        let fits = needed <= reserved
            || self.gauge.measure(self.disk.as_ref()).is_none_or(|space| space.usable >= needed - reserved);
        if fits && self.unsynced.postponed.is_empty() { Ok(()) } else { Err(io::ErrorKind::StorageFull.into()) }
    }

    /// Like [`Self::write`], for a call that takes an inode.
    fn create<T>(&mut self, bytes: usize, call: impl FnMut(&mut dyn Disk) -> io::Result<T>) -> io::Result<T> {
        let created = self.write(bytes, call);
        self.gauge.note_new_file();
        created
    }
}

impl Disk for DiskWithReserve {
    fn open(&mut self, path: &LogPath, mode: OpenMode) -> io::Result<FileId> {
        match mode {
            OpenMode::Existing => self.disk.open(path, mode),
            OpenMode::New => self.create(0, |disk| disk.open(path, mode)),
        }
    }

    fn close(&mut self, file: FileId) {
        self.disk.close(file);
    }

    fn len(&self, file: FileId) -> io::Result<u64> {
        self.disk.len(file)
    }

    fn append(&mut self, file: FileId, parts: &[&[u8]]) -> io::Result<u64> {
        self.write(total_len(parts), |disk| disk.append(file, parts))
    }

    fn overwrite(&mut self, file: FileId, pos: u64, bytes: &[u8]) -> io::Result<()> {
        self.write(0, |disk| disk.overwrite(file, pos, bytes))
    }

    fn read_at(&self, file: FileId, pos: u64, out: &mut [u8]) -> io::Result<usize> {
        if !self.is_nonblocking {
            return self.disk.read_at(file, pos, out);
        }
        self.disk.read_cached(file, pos, out).map_err(|error| match error.kind() {
            io::ErrorKind::WouldBlock => {
                io::Error::other(CacheMiss(FileSlice::new(self.pin(file), pos, out.len() as u64).into()))
            }
            _ => error,
        })
    }

    fn truncate(&mut self, file: FileId, len: u64) -> io::Result<()> {
        self.disk.truncate(file, len)
    }

    fn truncate_lazily(&mut self, file: FileId, len: u64) -> io::Result<()> {
        self.disk.truncate_lazily(file, len)
    }

    fn pin(&self, file: FileId) -> Pin {
        self.disk.pin(file)
    }

    fn create_dir(&mut self, path: &LogPath) -> io::Result<()> {
        self.create(0, |disk| disk.create_dir(path))
    }

    fn list(&self, dir: &LogPath) -> io::Result<Vec<DirEntry>> {
        self.disk.list(dir)
    }

    fn rename(&mut self, from: &LogPath, to: &LogPath) -> io::Result<()> {
        self.write(0, |disk| disk.rename(from, to))
    }

    /// Removes an entry, and refills the reserve from the freed space before anything else can take it.
    fn remove(&mut self, path: &LogPath) -> io::Result<()> {
        self.disk.remove(path)?;
        self.refill()
    }

    fn replace(&mut self, path: &LogPath, bytes: &[u8]) -> io::Result<()> {
        self.create(bytes.len(), |disk| disk.replace(path, bytes))?;
        self.unsynced.replacements += 1;
        Ok(())
    }

    fn space(&self) -> io::Result<Space> {
        self.disk.space()
    }

    fn allocated_bytes(&self) -> Option<u64> {
        self.disk.allocated_bytes()
    }

    fn has_direct_io(&self) -> bool {
        self.disk.has_direct_io()
    }

    fn append_direct(&mut self, file: FileId, parts: &[&[u8]]) -> io::Result<u64> {
        self.write(total_len(parts), |disk| disk.append_direct(file, parts))
    }

    fn overwrite_direct(&mut self, file: FileId, pos: u64, block: &Block) -> io::Result<()> {
        self.write(0, |disk| disk.overwrite_direct(file, pos, block))
    }

    fn trim(&mut self, file: FileId) {
        self.disk.trim(file);
    }

    fn recycle(&mut self, file: FileId) -> bool {
        self.disk.recycle(file)
    }
}

pub(crate) fn directory() -> LogPath {
    LogPath::root().join(DIRECTORY)
}

fn path(shard: ShardId, number: usize) -> LogPath {
    directory().join(&format!("{shard}.{number}"))
}

/// The reserve files of all shards, with their numbers.
fn list_files(disk: &dyn Disk) -> io::Result<Vec<(ShardId, usize)>> {
    let entries = match disk.list(&directory()) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        listed => listed?,
    };
    let parse = |entry: &DirEntry| {
        let (shard, number) = entry.name.split_once('.')?;
        Some((ShardId(shard.parse().ok()?), number.parse().ok()?))
    };
    Ok(entries.iter().filter_map(parse).collect())
}

fn total_len(parts: &[&[u8]]) -> usize {
    parts.iter().map(|part| part.len()).sum()
}

/// Incompressible bytes, so that the file occupies its full size on any file system.
fn noise(shard: ShardId, number: usize) -> Vec<u8> {
    let mut state = u64::from(shard.0) << 32 | (number as u64 + 1);
    let mut bytes = vec![0; RESERVE_FILE_BYTES];
    for word in bytes.chunks_exact_mut(size_of::<u64>()) {
        // Marsaglia's xorshift.
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        word.copy_from_slice(&state.to_le_bytes());
    }
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::memory::MemoryDisk;

    const SHARD: ShardId = ShardId(1);
    const RESERVE_FILES: usize = 32;
    const CONFIG: SpaceConfig =
        SpaceConfig { free_bytes_min: Some(0), reserve_bytes: (RESERVE_FILES * RESERVE_FILE_BYTES) as u64 };

    fn full() -> DiskWithReserve {
        let mut disk = DiskWithReserve::open(Box::new(MemoryDisk::new()), SHARD, 1, CONFIG).unwrap();
        let memory = disk.downcast_mut::<MemoryDisk>().unwrap();
        memory.set_capacity(memory.used());
        disk
    }

    fn is_full<T>(result: io::Result<T>) -> bool {
        result.is_err_and(|error| error.kind() == io::ErrorKind::StorageFull)
    }

    #[test]
    fn what_makes_room_finds_some_and_what_grows_waits_until_the_reserve_is_whole() {
        let mut disk = full();
        let small = LogPath::root().join("small");
        assert!(is_full(disk.for_purpose(Purpose::Records, |disk| disk.replace(&small, b"1"))));
        assert!(!disk.is_short(), "it is not for that");
        disk.replace(&small, b"12").unwrap();
        assert!(disk.is_short());
        assert!(is_full(
            disk.for_purpose(Purpose::Records, |disk| disk.open(&LogPath::root().join("new"), OpenMode::New))
        ));
        disk.remove(&small).unwrap();
        assert!(!disk.is_short(), "what is removed makes room for the reserve first");
    }

    #[test]
    fn a_write_that_needs_much_gets_all_that_there_is() {
        let mut disk = full();
        let large = LogPath::root().join("large");
        assert!(is_full(disk.replace(&large, &vec![0; RESERVE_FILES * RESERVE_FILE_BYTES + 1])));
        disk.refill().unwrap();
        disk.replace(&large, &vec![0; RESERVE_FILES * RESERVE_FILE_BYTES]).unwrap();
        assert!(is_full(disk.replace(&LogPath::root().join("small"), b"1")));
    }

    #[test]
    fn the_next_start_goes_on_with_what_is_left_and_takes_what_nobody_uses() {
        let mut disk = full();
        disk.replace(&LogPath::root().join("small"), b"1").unwrap();
        let disk = DiskWithReserve::open(disk.disk, SHARD, 1, CONFIG).unwrap();
        assert_eq!(disk.missing.len(), 1, "there is no room for more");
        let mut disk = DiskWithReserve::open(disk.disk, ShardId::CONTROLLER, 1, CONFIG).unwrap();
        assert_eq!(disk.missing.len(), RESERVE_FILES);
        disk.remove_beyond(1).unwrap();
        assert_eq!(disk.list(&directory()).unwrap().len(), RESERVE_FILES - 1);
        disk.remove_beyond(0).unwrap();
        assert!(disk.list(&directory()).unwrap().is_empty());
    }

    #[test]
    fn cleanup_works_in_portions_and_leaves_a_quarter_of_the_reserve() {
        let mut disk = full();
        let mut paths = (0..).map(|number| LogPath::root().join(&number.to_string()));
        let mut clean_up = |disk: &mut DiskWithReserve| {
            let replace = |disk: &mut DiskWithReserve| disk.replace(&paths.next().unwrap(), &[0; 4096]);
            disk.for_purpose(Purpose::Cleanup, replace).is_ok()
        };
        while clean_up(&mut disk) {}
        assert_eq!(disk.missing.len(), 5, "it waits for a sync");

        while disk.unsynced_replacements() > 0 {
            disk.begin_sync();
            disk.end_sync();
            while clean_up(&mut disk) {}
        }
        assert_eq!(disk.missing.len(), RESERVE_FILES * 3 / 4);
    }

    #[test]
    fn a_postponed_sync_gets_the_whole_reserve_and_then_waits_for_space() {
        let mut disk = full();
        let now = Instant(0);
        for _ in 0..RESERVE_FILES {
            disk.postpone_sync(now, SyncToken(7)).unwrap();
            disk.refill().unwrap();
            assert_eq!(disk.take_sync_retry(now).unwrap().token, SyncToken(7));
        }
        disk.postpone_sync(now, SyncToken(7)).unwrap();
        assert!(disk.take_sync_retry(now).is_none());
        assert!(disk.take_sync_retry(now + FULL_DISK_RETRY).is_some());

        disk.end_sync();
        disk.refill().unwrap();
        assert!(!disk.is_short());
    }
}
