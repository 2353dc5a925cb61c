//! Operations that can fail on a full disk although no file grows.
//!
//! Sources: rename(2), which fails with `ENOSPC` if the directory has no room for the entry; ioctl_ficlone(2).

use std::io;

use super::{BLOCK, FileSystem, Inode, SyncScope};

impl FileSystem {
    pub(in crate::disk) fn reserve_for_overwrite(&mut self) -> io::Result<()> {
        if self.is_copy_on_write { self.reserve(BLOCK) } else { Ok(()) }
    }

    /// A sync carries out direct writes, and renames replaced files into place.
    pub(in crate::disk) fn reserve_for_sync(&mut self, scope: &SyncScope) -> io::Result<()> {
        let may_be_full = self.faults.room.is_some() || self.faults.full_per_mille > 0;
        if may_be_full && self.adds_name(scope) { self.reserve(BLOCK) } else { self.reserve_for_overwrite() }
    }

    fn adds_name(&self, scope: &SyncScope) -> bool {
        scope.inodes.iter().any(|(inode, _)| match self.inodes.get(inode) {
            Some(Inode::Directory(directory)) => {
                self.replaced.iter().any(|(file, replaced)| replaced.durable.is_none() && directory.has(*file))
            }
            Some(Inode::File(_)) | None => false,
        })
    }
}

impl SyncScope {
    /// Adds what a postponed sync has left undone.
    pub fn include(&mut self, postponed: Self) {
        self.inodes.extend(postponed.inodes);
    }
}
