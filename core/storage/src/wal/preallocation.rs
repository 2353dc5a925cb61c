//! A ring's file before it can be used.
//!
//! A file system must note where new blocks are, and that they were written. Only a block that was written before is overwritten
//! without that. So the file is filled with zeros first, a piece with each sync that a ring would have spared. A shard that is hardly
//! written to never pays for a whole one.

use std::io;

use highwater_base::ids::{FileId, ShardId};
use highwater_base::limits::{WRITE_AHEAD_FILL_BYTES, WRITE_AHEAD_ROOM_FACTOR, WRITE_AHEAD_ROUND_BYTES_MAX};

use super::{BLOCK_BYTES, Ring, directory};
use crate::disk::SyncRequest;
use crate::disk::{Disk, LogPath, OpenMode};

/// See the [module](self).
#[derive(Debug)]
pub struct Unfilled {
    path: LogPath,
    salt: u64,
    size: u64,
    file: Option<FileId>,
    len: u64,
}

impl Unfilled {
    /// A ring of about `size` bytes of which nothing is on the disk yet. Nobody outside of this machine may know `salt`.
    pub fn new(shard: ShardId, salt: u64, size: u64) -> Self {
        let path = directory().join(&format!("{shard}.{salt:016x}"));
        Self { path, salt, size: size / BLOCK_BYTES * BLOCK_BYTES, file: None, len: 0 }
    }

    /// Its file, if that was made.
    pub fn path(&self) -> Option<&LogPath> {
        self.file.map(|_| &self.path)
    }

    /// Whether no piece is missing.
    pub fn is_whole(&self) -> bool {
        self.len == self.size
    }

    /// Writes the next piece, if the disk has plenty of room, and has `sync` cover it.
    ///
    /// # Errors
    /// What the disk refuses or fails with.
    pub fn fill(&mut self, disk: &mut dyn Disk, sync: &mut SyncRequest) -> io::Result<()> {
        if disk.space()?.usable < self.size * WRITE_AHEAD_ROOM_FACTOR {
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
        let wanted = (WRITE_AHEAD_FILL_BYTES * (1 + sync.files.len() as u64)).min(WRITE_AHEAD_ROUND_BYTES_MAX);
        let piece = vec![0; (self.size - self.len).min(wanted) as usize];
        self.len = disk.append(file, &[&piece])?;
        sync.files.push(disk.pin(file));
        Ok(())
    }

    /// The sync of the last piece has ended.
    pub fn into_ring(self, disk: &mut dyn Disk) -> Ring {
        assert!(self.is_whole(), "rounds go only where zeros were");
        self.file.into_iter().for_each(|file| disk.close(file));
        Ring::new(self.path, self.salt, self.size)
    }
}

/// The salt in the name of a ring's file.
pub(super) fn salt_of(name: &str) -> Option<u64> {
    let (shard, salt) = name.split_once('.')?;
    u64::from_str_radix(salt, 16).ok().filter(|_| shard.parse::<u16>().is_ok())
}
