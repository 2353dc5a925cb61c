//! Reserved disk space for the operations that free space.
//!
//! A new log start offset is written before old segments are removed, and a topic's deletion before its partitions are.
//! On a completely full disk neither write could succeed, and the disk would stay full. Each shard therefore keeps a
//! few placeholder files. An operation that runs out of space removes one and retries, until none is left.
//!
//! Invariants:
//! * Logs and metadata [grow](DiskWithReserve::growing) only while the reserve is complete, so they never consume the
//!   space that it releases.
//! * A reserve file is either complete or absent, even after a crash.
//!
//! Deliberately absent: a guarantee. Other processes may take the released space first.

use std::any::Any;
use std::collections::BTreeSet;
use std::io;

use highwater_base::ids::{FileId, ShardId};
use highwater_base::limits::{RESERVE_FILE_BYTES, RESERVE_FILES};

use super::{Block, CacheMiss, DirEntry, Disk, FileSlice, LogPath, OpenMode, Pin, Space};

const DIRECTORY: &str = "reserve";

/// A shard's disk, whose operations fall back on the shard's reserve when the disk is full.
#[derive(Debug)]
pub struct DiskWithReserve {
    disk: Box<dyn Disk>,
    shard: ShardId,
    /// The numbers of the files that are not there.
    missing: BTreeSet<usize>,
    /// Whether the next sync must cover the directory.
    is_dirty: bool,
    /// Whether the current operation must not use the reserve.
    is_growing: bool,
    /// Whether reads must not wait for the device.
    is_nonblocking: bool,
}

impl DiskWithReserve {
    /// Opens the shard's reserve, and creates its missing files as far as space allows.
    ///
    /// # Errors
    /// An I/O error other than a full disk.
    pub fn open(disk: Box<dyn Disk>, shard: ShardId) -> io::Result<Self> {
        let missing = (0..RESERVE_FILES).collect();
        let mut opened = Self { disk, shard, missing, is_dirty: false, is_growing: false, is_nonblocking: false };
        let there = match opened.disk.list(&directory()) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            listed => listed?,
        };
        opened.missing.retain(|&number| !there.iter().any(|entry| entry.name == name(shard, number)));
        opened.refill()?;
        Ok(opened)
    }

    /// Removes the reserves of shards that no longer exist, given the current shard count.
    ///
    /// # Errors
    /// An I/O error.
    pub fn remove_beyond(&mut self, shards: u16) -> io::Result<()> {
        let entries = match self.disk.list(&directory()) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            listed => listed?,
        };
        let is_left = |name: &str| name.split_once('.').and_then(|(shard, _)| shard.parse::<u16>().ok()) > Some(shards);
        entries.iter().filter(|entry| is_left(&entry.name)).try_for_each(|entry| self.disk.remove(&path(&entry.name)))
    }

    /// Runs an operation that grows logs or metadata. It sees a full disk while the reserve is incomplete.
    pub fn growing<T>(&mut self, grow: impl FnOnce(&mut Self) -> T) -> T {
        self.is_growing = true;
        let grown = grow(self);
        self.is_growing = false;
        grown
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
            Err(error) if error.kind() == io::ErrorKind::StorageFull => Ok(()),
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

    /// The disk itself, to look at.
    pub fn inner(&self) -> &dyn Disk {
        self.disk.as_ref()
    }

    /// The disk itself, if it is a `D`: tests change its capacity.
    pub fn downcast_mut<D: Disk>(&mut self) -> Option<&mut D> {
        (self.disk.as_mut() as &mut dyn Any).downcast_mut()
    }

    fn try_refill(&mut self) -> io::Result<()> {
        if self.is_short() {
            self.disk.create_dir(&directory())?;
        }
        while let Some(&number) = self.missing.first() {
            self.disk.replace(&path(&name(self.shard, number)), &noise(self.shard, number))?;
            self.missing.pop_first();
            self.is_dirty = true;
        }
        Ok(())
    }

    /// Removes a file of the reserve; false if none is left.
    fn give_up(&mut self) -> io::Result<bool> {
        let Some(number) = (0..RESERVE_FILES).find(|number| !self.missing.contains(number)) else { return Ok(false) };
        self.missing.insert(number);
        match self.disk.remove(&path(&name(self.shard, number))) {
            // The file was removed already to free space.
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(true),
            removed => removed.map(|()| true),
        }
    }

    /// Runs an operation, and releases reserve files for as long as it fails for lack of space.
    fn with_reserve<T>(&mut self, mut verb: impl FnMut(&mut dyn Disk) -> io::Result<T>) -> io::Result<T> {
        if self.is_growing {
            self.try_refill()?;
            return verb(self.disk.as_mut());
        }
        loop {
            match verb(self.disk.as_mut()) {
                Err(error) if error.kind() == io::ErrorKind::StorageFull && self.give_up()? => {}
                done => return done,
            }
        }
    }
}

impl Disk for DiskWithReserve {
    fn open(&mut self, path: &LogPath, mode: OpenMode) -> io::Result<FileId> {
        match mode {
            OpenMode::Existing => self.disk.open(path, mode),
            OpenMode::New => self.with_reserve(|disk| disk.open(path, mode)),
        }
    }

    fn close(&mut self, file: FileId) {
        self.disk.close(file);
    }

    fn len(&self, file: FileId) -> io::Result<u64> {
        self.disk.len(file)
    }

    fn append(&mut self, file: FileId, parts: &[&[u8]]) -> io::Result<u64> {
        self.with_reserve(|disk| disk.append(file, parts))
    }

    fn overwrite(&mut self, file: FileId, pos: u64, bytes: &[u8]) -> io::Result<()> {
        self.disk.overwrite(file, pos, bytes)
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
        self.with_reserve(|disk| disk.create_dir(path))
    }

    fn list(&self, dir: &LogPath) -> io::Result<Vec<DirEntry>> {
        self.disk.list(dir)
    }

    fn rename(&mut self, from: &LogPath, to: &LogPath) -> io::Result<()> {
        self.with_reserve(|disk| disk.rename(from, to))
    }

    /// Removes an entry, and refills the reserve from the freed space before anything else can take it.
    fn remove(&mut self, path: &LogPath) -> io::Result<()> {
        self.disk.remove(path)?;
        self.refill()
    }

    fn replace(&mut self, path: &LogPath, bytes: &[u8]) -> io::Result<()> {
        self.with_reserve(|disk| disk.replace(path, bytes))
    }

    fn space(&self) -> io::Result<Space> {
        self.disk.space()
    }

    fn has_direct_io(&self) -> bool {
        self.disk.has_direct_io()
    }

    fn append_direct(&mut self, file: FileId, parts: &[&[u8]]) -> io::Result<u64> {
        self.with_reserve(|disk| disk.append_direct(file, parts))
    }

    fn overwrite_direct(&mut self, file: FileId, pos: u64, block: &Block) -> io::Result<()> {
        self.disk.overwrite_direct(file, pos, block)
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

fn path(name: &str) -> LogPath {
    directory().join(name)
}

fn name(shard: ShardId, number: usize) -> String {
    format!("{shard}.{number}")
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

    fn full() -> DiskWithReserve {
        let mut disk = DiskWithReserve::open(Box::new(MemoryDisk::new()), SHARD).unwrap();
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
        assert!(is_full(disk.growing(|disk| disk.replace(&small, b"1"))));
        assert!(!disk.is_short(), "it is not for that");
        disk.replace(&small, b"12").unwrap();
        assert!(disk.is_short());
        assert!(is_full(disk.growing(|disk| disk.open(&LogPath::root().join("new"), OpenMode::New))));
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
        let disk = DiskWithReserve::open(disk.disk, SHARD).unwrap();
        assert_eq!(disk.missing.len(), 1, "there is no room for more");
        let mut disk = DiskWithReserve::open(disk.disk, ShardId::CONTROLLER).unwrap();
        assert_eq!(disk.missing.len(), RESERVE_FILES);
        disk.remove_beyond(1).unwrap();
        assert_eq!(disk.list(&directory()).unwrap().len(), RESERVE_FILES - 1);
        disk.remove_beyond(0).unwrap();
        assert!(disk.list(&directory()).unwrap().is_empty());
    }
}
