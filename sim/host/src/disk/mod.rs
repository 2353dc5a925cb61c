//! A simulated file system that can lose power, fail and fill up.
//!
//! * The process sees every operation at once. A sync makes durable what was done before it was *submitted*, and
//!   nothing later. An overwrite makes only its own bytes durable.
//! * A kill keeps everything, since the page cache survives a process. The exceptions are a replaced file, which may
//!   revert to its old contents until its directory is synced, and unsynced direct writes.
//! * A power loss keeps what is durable and any subset of the rest: sectors survive, vanish or tear in any order,
//!   lengths and truncations may be undone, and directory entries may or may not appear. Only `replace` is atomic.
//! * A failed sync behaves as on Linux: the pages stay readable and count as clean, but reach the medium only if they
//!   are written again. A kill keeps them, and a power loss reveals the medium.
//! * A sync through a pin whose file has been truncated covers nothing after the truncation, because the real disk
//!   tracks later writes apart from that pin.
//! * Every process reads a flipped bit until its file is removed or truncated. [`SimDisk::undisturbed`] shows what was
//!   written.
//!
//! Deliberately absent: misdirected writes.

mod differential;
mod directory;
mod file;
mod filesystem;
mod pace;
mod steps;

use std::collections::BTreeSet;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

pub use differential::differential;
use file::{AsWritten, Content, FileImage};
use filesystem::FileSystem;
pub use filesystem::{DiskFaults, INJECTED, OUT_OF_DESCRIPTORS, SyncScope};
use highwater_base::ids::FileId;
use highwater_base::planted::{self, Bug};
use highwater_storage::disk::Disk;
use highwater_storage::disk::Overwrite;
use highwater_storage::disk::{Block, DirEntry, FileSlice, LogPath, OpenMode, Pin, Space, SyncPostponed};
pub use pace::{Calls, Hang, Pace};
use steps::END_FILE;
pub use steps::LogStep;

use crate::rng::Stream;

/// Whether reading this slice returns other bytes than were written.
pub fn is_flipped(slice: &FileSlice) -> bool {
    let content = slice.bytes.as_any().downcast_ref::<Content>();
    content.is_some_and(|content| content.is_flipped_within(slice.pos, slice.stored(u64::MAX).len))
}

/// The same slice without bit flips.
pub fn as_written(slice: &FileSlice) -> FileSlice {
    FileSlice { bytes: Arc::new(AsWritten(Pin::clone(&slice.bytes))), ..slice.clone() }
}

/// Names a file or directory, whatever its names are.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct InodeId(u64);

/// A handle on a simulated file system; every shard of a broker holds one.
#[derive(Clone, Debug)]
pub struct SimDisk(Arc<Mutex<FileSystem>>);

impl SimDisk {
    /// An empty file system that draws its losses from `rng`.
    pub fn new(rng: Stream) -> Self {
        Self(Arc::new(Mutex::new(FileSystem::new(rng))))
    }

    /// What a sync of these files and directories will make durable if it is submitted now.
    pub fn submit(&self, files: &[Pin], directories: &[LogPath]) -> SyncScope {
        self.lock().submit(files, directories)
    }

    /// Begins a write that is durable once it is [complete](Self::complete). Until then a loss of power may tear it.
    pub fn begin_overwrite(&self, write: &Overwrite) -> SyncScope {
        self.lock().begin_overwrite(&write.path, write.position, &write.bytes)
    }

    /// Checks that there is space to complete a submitted sync.
    ///
    /// # Errors
    /// The sync is [postponed](SyncPostponed).
    pub fn reserve_for_sync(&self, scope: &SyncScope) -> io::Result<()> {
        self.lock().reserve_for_sync(scope).map_err(SyncPostponed::if_full)
    }

    /// Checks that there is space to complete an overwrite.
    ///
    /// # Errors
    /// The disk is full, and the write stays as a power loss may tear it.
    pub fn reserve_for_overwrite(&self) -> io::Result<()> {
        self.lock().reserve_for_overwrite()
    }

    /// Sets whether overwriting needs space.
    pub fn set_copy_on_write(&self, is_copy_on_write: bool) {
        self.lock().is_copy_on_write = is_copy_on_write;
    }

    /// A submitted sync ends.
    ///
    /// # Errors
    /// As [`DiskFaults`] draws. Then the page cache holds what the disk may not, and no later sync writes it.
    pub fn complete(&self, scope: &SyncScope) -> io::Result<()> {
        self.lock().complete(scope)
    }

    /// The process died: its open files are closed, and the page cache stays. Returns whether one of its syncs failed.
    pub fn kill(&self) -> bool {
        self.lock().kill()
    }

    /// Loses power: any unsynced data may be gone.
    pub fn lose_power(&self) {
        self.lock().lose_power();
    }

    /// Replaces the file system with an empty one.
    pub fn wipe(&self) {
        self.lock().wipe();
    }

    /// A copy of the disk with the data that is certain to survive a power loss now.
    pub fn durable(&self, rng: Stream) -> Self {
        Self(Arc::new(Mutex::new(self.lock().durable(rng))))
    }

    /// A disk without faults whose root is a copy of a directory of files. A crash has the same possible outcomes there.
    pub fn fork(&self, directory: &LogPath, rng: Stream) -> Self {
        Self(Arc::new(Mutex::new(self.lock().fork(directory, rng))))
    }

    /// Whether a power loss could change a directory or one of its files.
    pub fn has_unsynced(&self, directory: &LogPath) -> bool {
        self.lock().has_unsynced(directory)
    }

    /// The bytes that a submitted sync has to write.
    pub fn bytes_to_write(&self, scope: &SyncScope) -> u64 {
        self.lock().bytes_to_write(scope)
    }

    /// Whether a stored batch is one that the disk has put among the old contents of a recycled file.
    pub fn is_forged(&self, batch: &[u8]) -> bool {
        self.lock().forged.contains(batch)
    }

    /// Takes the steps of all logs since the last call.
    pub fn take_steps(&self) -> BTreeSet<LogStep> {
        std::mem::take(&mut self.lock().steps)
    }

    /// How many calls have failed for lack of descriptors.
    pub fn descriptors_denied(&self) -> u64 {
        self.lock().descriptors_denied
    }

    /// Flips a bit of a file. False if the file is not there, or ends before.
    pub fn flip(&self, path: &LogPath, at: u64, bit: u8) -> bool {
        self.lock().flip(path, at, bit)
    }

    /// The files in which bits have flipped.
    pub fn rotten(&self) -> Vec<LogPath> {
        self.lock().rotten()
    }

    /// A directory is as on another disk from now on, with all that is in it, while no process runs.
    pub fn put_back(&self, copy: &Self, directory: &LogPath) {
        let copied = copy.lock().contents(directory);
        self.lock().put_back(directory, copied);
    }

    /// Whether a path exists.
    pub fn has(&self, path: &LogPath) -> bool {
        self.lock().has(path)
    }

    /// Removes a directory while no process runs, as an operator would.
    pub fn take_away(&self, directory: &LogPath) {
        self.lock().take_away(directory);
    }

    /// Sets the faults from now on.
    pub fn set_faults(&self, faults: DiskFaults) {
        self.lock().set_faults(faults);
    }

    /// Inspects the disk without faults and without affecting the trace.
    pub fn undisturbed<T>(&self, look: impl FnOnce(&Self) -> T) -> T {
        self.lock().is_undisturbed = true;
        let seen = look(self);
        self.lock().is_undisturbed = false;
        seen
    }

    /// The number of injected errors so far: I/O errors, then `ENOSPC`.
    pub fn faults_fired(&self) -> (u64, u64) {
        self.lock().faults_fired()
    }

    /// The number of calls so far.
    pub fn calls(&self) -> Calls {
        self.lock().calls
    }

    /// How many files were recycled so far.
    pub fn recycled(&self) -> u64 {
        self.lock().recycled
    }

    /// The space used by files that have a name.
    pub fn used(&self) -> u64 {
        self.lock().used()
    }

    /// Bytes that a loss of power could take now.
    pub fn unsynced_bytes(&self) -> u64 {
        self.lock().unsynced_bytes()
    }

    /// A hash of all operations on this file system, in order.
    pub fn digest(&self) -> u64 {
        self.lock().digest()
    }

    fn lock(&self) -> MutexGuard<'_, FileSystem> {
        // A panic during an operation ends the run, but destructors may still close files.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records a step if the file of this name is a log's end file.
    fn note_end_file(&self, name: &str, step: LogStep) {
        if name == END_FILE && !self.lock().is_undisturbed {
            self.lock().steps.insert(step);
        }
    }

    /// For a read-only call.
    fn read(&self) -> MutexGuard<'_, FileSystem> {
        let mut files = self.lock();
        files.calls.reads += 1;
        files
    }

    /// For a call that changes something.
    fn change(&self) -> MutexGuard<'_, FileSystem> {
        let mut files = self.lock();
        files.calls.changes += 1;
        files
    }
}

impl Disk for SimDisk {
    fn open(&mut self, path: &LogPath, mode: OpenMode) -> io::Result<FileId> {
        match mode {
            OpenMode::Existing => self.read().open(path, mode),
            OpenMode::New => self.change().open(path, mode),
        }
    }

    fn close(&mut self, file: FileId) {
        self.lock().close(file);
    }

    fn len(&self, file: FileId) -> io::Result<u64> {
        self.read().len(file)
    }

    fn append(&mut self, file: FileId, parts: &[&[u8]]) -> io::Result<u64> {
        self.change().append(file, parts, false)
    }

    fn overwrite(&mut self, file: FileId, pos: u64, bytes: &[u8]) -> io::Result<()> {
        self.change().overwrite(file, pos, bytes)
    }

    fn read_at(&self, file: FileId, pos: u64, out: &mut [u8]) -> io::Result<usize> {
        self.read().read_at(file, pos, out)
    }

    fn read_cached(&self, file: FileId, pos: u64, out: &mut [u8]) -> io::Result<usize> {
        let mut files = self.read();
        if files.misses_cache(file) { Err(io::ErrorKind::WouldBlock.into()) } else { files.read_at(file, pos, out) }
    }

    fn truncate(&mut self, file: FileId, len: u64) -> io::Result<()> {
        self.change().truncate(file, len, FileImage::truncate)
    }

    fn truncate_lazily(&mut self, file: FileId, len: u64) -> io::Result<()> {
        self.lock().steps.insert(LogStep::TruncatesLazily);
        self.change().truncate(file, len, FileImage::truncate_lazily)
    }

    fn pin(&self, file: FileId) -> Pin {
        self.lock().pin(file)
    }

    fn create_dir(&mut self, path: &LogPath) -> io::Result<()> {
        self.change().create_dir(path)
    }

    fn list(&self, dir: &LogPath) -> io::Result<Vec<DirEntry>> {
        let entries = self.read().list(dir)?;
        for entry in &entries {
            self.note_end_file(&entry.name, LogStep::FindsEndFile);
        }
        Ok(entries)
    }

    fn rename(&mut self, from: &LogPath, to: &LogPath) -> io::Result<()> {
        self.change().rename(from, to)
    }

    fn remove(&mut self, path: &LogPath) -> io::Result<()> {
        self.note_end_file(path.name(), LogStep::RemovesEndFile);
        self.change().remove(path)
    }

    fn replace(&mut self, path: &LogPath, bytes: &[u8]) -> io::Result<()> {
        self.note_end_file(path.name(), LogStep::CreatesEndFile);
        let mut files = self.change();
        files.calls.syncs += u64::from(planted::is(Bug::ReplaceSyncsInline));
        files.replace(path, bytes)
    }

    fn space(&self) -> io::Result<Space> {
        // The kernel has these counts in memory, so the call never waits for the device.
        self.lock().space()
    }

    fn has_direct_io(&self) -> bool {
        true
    }

    fn append_direct(&mut self, file: FileId, parts: &[&[u8]]) -> io::Result<u64> {
        self.change().append(file, parts, true)
    }

    fn overwrite_direct(&mut self, file: FileId, pos: u64, block: &Block) -> io::Result<()> {
        self.lock().overwrite_direct(file, pos, block)
    }

    fn trim(&mut self, file: FileId) {
        self.lock().trim(file);
    }

    fn recycle(&mut self, file: FileId) -> bool {
        self.lock().recycle(file)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rng::Concern;

    fn disk(seed: u64) -> SimDisk {
        SimDisk::new(Stream::new(seed, Concern::Disk, 0))
    }

    fn path(name: &str) -> LogPath {
        LogPath::root().join(name)
    }

    fn sync(disk: &SimDisk, files: &[Pin], directories: &[LogPath]) {
        disk.complete(&disk.submit(files, directories)).unwrap();
    }

    fn names(disk: &SimDisk) -> Vec<String> {
        disk.list(&LogPath::root()).unwrap().into_iter().map(|entry| entry.name).collect()
    }

    #[test]
    fn the_disk_agrees_with_itself_on_random_verbs() {
        (0..50).for_each(|seed| differential(disk(0), disk(1), seed, 400));
    }

    #[test]
    fn a_name_survives_only_after_a_sync_of_its_directory() {
        let mut vanished = 0;
        for seed in 0..100 {
            let mut disk = disk(seed);
            disk.open(&path("durable"), OpenMode::New).unwrap();
            sync(&disk, &[], &[LogPath::root()]);
            disk.open(&path("unsynced"), OpenMode::New).unwrap();
            disk.lose_power();
            assert!(names(&disk).contains(&"durable".to_owned()), "seed {seed}");
            vanished += usize::from(names(&disk).len() == 1);
        }
        assert!((10..90).contains(&vanished), "{vanished} of 100 unsynced names vanished");
    }

    #[test]
    fn a_sync_covers_only_what_was_done_before_it_was_submitted() {
        let mut lost = 0;
        for seed in 0..100 {
            let mut disk = disk(seed);
            let file = disk.open(&path("f"), OpenMode::New).unwrap();
            disk.append(file, &[b"before"]).unwrap();
            let scope = disk.submit(&[disk.pin(file)], &[LogPath::root()]);
            disk.append(file, &[b"after"]).unwrap();
            disk.complete(&scope).unwrap();
            disk.lose_power();
            let bytes = highwater_storage::disk::read_file(&mut disk, &path("f"), 100).unwrap().unwrap();
            assert!(bytes.starts_with(b"before"), "seed {seed}");
            lost += usize::from(bytes == b"before");
        }
        assert!(lost > 10, "what came after the submission was lost {lost} times of 100");
    }

    #[test]
    fn an_overwrite_that_is_under_way_may_be_torn_but_harms_no_other_byte() {
        let mut seen = std::collections::BTreeSet::new();
        for seed in 0..100 {
            let mut disk = disk(seed);
            disk.replace(&path("f"), &[0; 4096]).unwrap();
            sync(&disk, &[], &[LogPath::root()]);
            let write = |position| Overwrite { path: path("f"), position, bytes: vec![1; 1024] };
            disk.begin_overwrite(&write(2048));
            disk.complete(&disk.begin_overwrite(&write(0))).unwrap();
            disk.lose_power();
            let bytes = highwater_storage::disk::read_file(&mut disk, &path("f"), 4096).unwrap().unwrap();
            let parts: Vec<_> = bytes.chunks(1024).map(|part| (part.contains(&0), part.contains(&1))).collect();
            assert_eq!([parts[0], parts[1], parts[3]], [(false, true), (true, false), (true, false)], "seed {seed}");
            seen.insert(parts[2]);
        }
        assert_eq!(seen.len(), 3, "it is lost, whole or torn");
    }

    #[test]
    fn a_replaced_file_is_whole_whatever_is_lost() {
        let mut seen = std::collections::BTreeSet::new();
        for seed in 0..100 {
            let mut disk = disk(seed);
            disk.replace(&path("f"), b"old").unwrap();
            sync(&disk, &[], &[LogPath::root()]);
            disk.replace(&path("f"), b"the new one").unwrap();
            disk.lose_power();
            seen.insert(highwater_storage::disk::read_file(&mut disk, &path("f"), 100).unwrap().unwrap());
        }
        assert_eq!(seen.into_iter().collect::<Vec<_>>(), [b"old".to_vec(), b"the new one".to_vec()]);
    }

    #[test]
    fn a_rename_survives_whole_or_not_at_all() {
        let mut seen = std::collections::BTreeSet::new();
        for seed in 0..100 {
            let mut disk = disk(seed);
            disk.open(&path("from"), OpenMode::New).unwrap();
            sync(&disk, &[], &[LogPath::root()]);
            disk.rename(&path("from"), &path("to")).unwrap();
            disk.lose_power();
            seen.insert(names(&disk));
        }
        assert_eq!(seen.into_iter().collect::<Vec<_>>(), [["from"], ["to"]]);
    }

    #[test]
    fn after_a_failed_sync_bytes_stay_readable_and_are_durable_only_if_they_are_written_again() {
        let read = |disk: &mut SimDisk| highwater_storage::disk::read_file(disk, &path("f"), 9000).unwrap().unwrap();
        for is_rewritten in [false, true] {
            let mut disk = disk(1);
            let file = disk.open(&path("f"), OpenMode::New).unwrap();
            disk.append(file, &[&[7; 9000]]).unwrap();
            disk.set_faults(DiskFaults { sync_error_per_mille: 1000, ..DiskFaults::default() });
            disk.complete(&disk.submit(&[disk.pin(file)], &[])).unwrap_err();
            disk.set_faults(DiskFaults::default());
            assert!(disk.kill());
            assert_eq!(read(&mut disk), [7; 9000]);
            let file = disk.open(&path("f"), OpenMode::Existing).unwrap();
            if is_rewritten {
                disk.overwrite(file, 0, &[7; 9000]).unwrap();
            }
            sync(&disk, &[disk.pin(file)], &[LogPath::root()]);
            disk.lose_power();
            assert_eq!(read(&mut disk) == [7; 9000], is_rewritten);
        }
    }

    #[test]
    fn removing_a_file_frees_space_after_a_power_loss_has_undone_another_removal() {
        for seed in 0..20 {
            let mut disk = disk(seed);
            disk.replace(&path("large"), &[1; 100_000]).unwrap();
            disk.replace(&path("small"), &[1; 8192]).unwrap();
            sync(&disk, &[], &[LogPath::root()]);
            disk.remove(&path("large")).unwrap();
            disk.set_faults(DiskFaults { room: Some(0), ..DiskFaults::default() });

            disk.lose_power();
            disk.remove(&path("small")).unwrap();
            assert_eq!(disk.space().unwrap().usable, 8192, "seed {seed}");
        }
    }

    #[test]
    fn a_full_disk_refuses_and_leaves_everything_as_it_was() {
        let mut disk = disk(1);
        let file = disk.open(&path("f"), OpenMode::New).unwrap();
        disk.append(file, &[&[1; 4000]]).unwrap();
        disk.set_faults(DiskFaults { room: Some(3), ..DiskFaults::default() });
        let full = |result: io::Result<u64>| result.unwrap_err().kind() == io::ErrorKind::StorageFull;
        assert!(full(disk.append(file, &[&[2; 97]])));
        assert_eq!(disk.append(file, &[&[2; 96]]).unwrap(), 4096, "a block that is begun is filled");
        assert!(full(disk.append(file, &[b"8"])));
        assert!(disk.replace(&path("small"), b"").is_err(), "nothing else is there for a byte");
        disk.truncate(file, 0).unwrap();
        assert_eq!(disk.append(file, &[b"abc"]).unwrap(), 3, "what is cut makes room");
        assert_eq!(disk.faults_fired(), (0, 3));
    }
}
