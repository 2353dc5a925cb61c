//! Preallocation of a WAL file.
//!
//! The first write to a block updates file system metadata; only a later overwrite avoids that. The file is therefore
//! filled with zeros first, one piece with each sync that a WAL would have saved. A shard with few writes never pays
//! for a whole file.

use std::io;

use highwater_base::ids::{FileId, ShardId};
use highwater_base::limits::{WAL_FILL_BYTES, WAL_FREE_SPACE_FACTOR, WAL_WRITE_BYTES_MAX};

use super::{BLOCK_BYTES, WalFile, directory};
use crate::disk::SyncRequest;
use crate::disk::{Disk, LogPath, OpenMode};

/// A WAL file that is still being filled with zeros, one piece with each sync that a WAL would have saved.
#[derive(Debug)]
pub struct PreallocatingWal {
    path: LogPath,
    salt: u64,
    size: u64,
    file: Option<FileId>,
    len: u64,
}

impl PreallocatingWal {
    /// A WAL of about `size` bytes with nothing on disk yet. `salt` must not be known outside this machine.
    pub fn new(shard: ShardId, salt: u64, size: u64) -> Self {
        let path = directory().join(&format!("{shard}.{salt:016x}"));
        Self { path, salt, size: size / BLOCK_BYTES * BLOCK_BYTES, file: None, len: 0 }
    }

    /// Its file, once that is created.
    pub fn path(&self) -> Option<&LogPath> {
        self.file.map(|_| &self.path)
    }

    /// Whether no piece is missing.
    pub fn is_whole(&self) -> bool {
        self.len == self.size
    }

    /// Writes the next piece if the disk has enough free space, and adds the file to `sync`.
    ///
    /// # Errors
    /// An I/O error, including a full disk.
    pub fn fill(&mut self, disk: &mut dyn Disk, sync: &mut SyncRequest) -> io::Result<()> {
        if disk.space()?.usable < self.size * WAL_FREE_SPACE_FACTOR {
            return Ok(());
        }
        let file = match self.file {
            Some(file) => file,
            None => {
                disk.create_dir(&directory())?;
                let made = disk.open(&self.path, OpenMode::New)?;
                sync.directories.extend([directory(), LogPath::root()]);
                *self.file.insert(made)
            }
        };
        let wanted = (WAL_FILL_BYTES * (1 + sync.files.len() as u64)).min(WAL_WRITE_BYTES_MAX);
        let piece = vec![0; (self.size - self.len).min(wanted) as usize];
        self.len = disk.append(file, &[&piece])?;
        sync.files.push(disk.pin(file));
        Ok(())
    }

    /// Returns the usable WAL, once the last piece is synced.
    pub fn into_wal(self, disk: &mut dyn Disk) -> WalFile {
        assert!(self.is_whole(), "WAL writes go only to preallocated blocks");
        self.file.into_iter().for_each(|file| disk.close(file));
        WalFile::new(self.path, self.salt, self.size)
    }
}

/// The salt in the name of a WAL file.
pub(super) fn salt_of(name: &str) -> Option<u64> {
    let (shard, salt) = name.split_once('.')?;
    u64::from_str_radix(salt, 16).ok().filter(|_| shard.parse::<u16>().is_ok())
}
