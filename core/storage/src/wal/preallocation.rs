//! Preallocation of a WAL file.
//!
//! The first write to a block updates file system metadata; only a later overwrite avoids that. The file is therefore
//! filled with zeros first, one piece for each append that would have used it. A shard with few writes never pays
//! for a whole file.
//!
//! The ballast grows along with the WAL to the same size, because a replay may have to copy all of the WAL to the
//! segments. The marker is created last, once the WAL's name and length are durable.

use std::io;

use highwater_base::ids::{FileId, ShardId};
use highwater_base::limits::{WAL_FILL_BYTES, WAL_FREE_SPACE_FACTOR};
use highwater_base::planted::{self, Bug};

use super::names::WalName;
use super::{BLOCK_BYTES, WalFile};
use crate::disk::SyncRequest;
use crate::disk::{Disk, LogPath, OpenMode};

/// A WAL file that is still being filled with zeros.
#[derive(Debug)]
pub struct PreallocatingWal {
    name: WalName,
    size: u64,
    wal: Zeros,
    ballast: Zeros,
    marker: Zeros,
}

/// A file of zeros that is created on first use.
#[derive(Debug)]
struct Zeros {
    path: LogPath,
    file: Option<FileId>,
    len: u64,
}

impl PreallocatingWal {
    /// A WAL of about `size` bytes with nothing on disk yet. `salt` must not be known outside this machine.
    pub fn new(shard: ShardId, salt: u64, size: u64) -> Self {
        let name = WalName { shard, salt };
        let size = size / BLOCK_BYTES * BLOCK_BYTES;
        let [wal, ballast, marker] =
            [name.file(), name.ballast(), name.marker(size)].map(|path| Zeros { path, file: None, len: 0 });
        Self { name, size, wal, ballast, marker }
    }

    /// Whether nothing is missing.
    pub fn is_whole(&self) -> bool {
        self.marker.file.is_some()
    }

    /// Whether it occupies disk space.
    pub fn has_begun(&self) -> bool {
        self.ballast.file.is_some() || self.wal.file.is_some()
    }

    /// Takes the next step if the disk has enough free space, and adds it to `sync`. The sync of the previous step must
    /// have completed. A step adds so many `pieces` of [`WAL_FILL_BYTES`].
    ///
    /// # Errors
    /// An I/O error, including a full disk.
    pub fn fill(&mut self, disk: &mut dyn Disk, pieces: u64, sync: &mut SyncRequest) -> io::Result<()> {
        if self.wal.len == self.size {
            return self.marker.open(disk, sync).map(drop);
        }
        if disk.space()?.usable < self.size * WAL_FREE_SPACE_FACTOR {
            return Ok(());
        }

        let len = (self.wal.len + pieces * WAL_FILL_BYTES).min(self.size);
        if !planted::is(Bug::ReplayWithoutBallast) {
            self.ballast.extend_to(len, disk, sync)?;
        }
        self.wal.extend_to(len, disk, sync)
    }

    /// Returns the usable WAL, once the last step is synced.
    pub fn into_wal(self, disk: &mut dyn Disk) -> WalFile {
        assert!(self.is_whole(), "WAL writes go only to preallocated blocks");
        self.close(disk);
        WalFile::new(self.name, self.size)
    }

    /// Removes the files of a WAL that was never used.
    ///
    /// # Errors
    /// An I/O error.
    pub fn remove(self, disk: &mut dyn Disk) -> io::Result<()> {
        assert!(!self.is_whole(), "a marker is removed durably before its WAL");
        self.close(disk);
        super::remove_files(disk, self.name)
    }

    fn close(&self, disk: &mut dyn Disk) {
        for file in [self.wal.file, self.ballast.file, self.marker.file].into_iter().flatten() {
            disk.close(file);
        }
    }
}

impl Zeros {
    fn open(&mut self, disk: &mut dyn Disk, sync: &mut SyncRequest) -> io::Result<FileId> {
        if let Some(file) = self.file {
            return Ok(file);
        }
        let directory = self.path.parent().expect("the files of a WAL lie in directories");
        disk.create_dir(&directory)?;
        let file = disk.open(&self.path, OpenMode::New)?;
        sync.directories.extend([directory, LogPath::root()]);
        Ok(*self.file.insert(file))
    }

    fn extend_to(&mut self, len: u64, disk: &mut dyn Disk, sync: &mut SyncRequest) -> io::Result<()> {
        let file = self.open(disk, sync)?;
        self.len = disk.append(file, &[&vec![0; len.saturating_sub(self.len) as usize]])?;
        sync.files.push(disk.pin(file));
        Ok(())
    }
}
