//! Inspects and copies what is not durable yet, without changing it.

use std::collections::BTreeMap;

use highwater_storage::disk::LogPath;

use super::{FileSystem, Inode, InodeId, ROOT, SyncScope, used};
use crate::rng::Stream;

impl FileSystem {
    /// The bytes that a sync has to write.
    pub(in crate::disk) fn bytes_to_write(&self, scope: &SyncScope) -> u64 {
        let bytes = |(inode, upto): &(InodeId, u64)| match self.inodes.get(inode) {
            Some(Inode::File(file)) => file.bytes_to_write(*upto),
            Some(Inode::Directory(_)) | None => 0,
        };
        scope.inodes.iter().map(bytes).sum()
    }

    /// Whether a power loss could change a directory or one of its files.
    pub(in crate::disk) fn has_unsynced(&self, path: &LogPath) -> bool {
        let Some(Ok(directory)) = self.find(path).map(|inode| self.directory(inode)) else { return false };
        let is_unsynced = |inode| matches!(&self.inodes[inode], Inode::File(file) if file.differs_from_medium());
        directory.unsynced().next().is_some() || directory.names().values().any(is_unsynced)
    }

    /// A file system whose root is a copy of this directory and its files, with their unsynced changes.
    pub(in crate::disk) fn fork(&self, path: &LogPath, rng: Stream) -> Self {
        let directory =
            self.find(path).and_then(|inode| self.directory(inode).ok()).expect("a copied directory exists");
        let mut inodes = BTreeMap::from([(ROOT, Inode::Directory(directory.clone()))]);
        let mut replaced = BTreeMap::new();
        for inode in directory.reachable() {
            let Inode::File(file) = &self.inodes[&inode] else { panic!("a copied directory has only files") };
            inodes.insert(inode, Inode::File(file.fork()));
            replaced.extend(self.replaced.get(&inode).map(|earlier| (inode, earlier.clone())));
        }
        Self {
            used: used(&inodes),
            inodes,
            replaced,
            inodes_made: self.inodes_made,
            seq: self.seq,
            forged: self.forged.clone(),
            ..Self::new(rng)
        }
    }
}
