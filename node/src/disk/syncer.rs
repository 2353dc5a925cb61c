//! Fsyncs a disk's files and directories, so that no shard has to block on it.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use highwater_core::disk::{LogPath, Pin};

use super::descriptor::with_descriptor;
use super::direct::DirectWriter;
use super::parallel_sync::ParallelSync;
use super::replacements::Replacements;
use super::waits::Waiter;
use super::{OpenFile, absolute};

/// Syncs what one [`DirectoryDisk`](super::DirectoryDisk) has written, on threads of its own.
#[derive(Debug)]
pub struct Syncer {
    root: PathBuf,
    replacements: Replacements,
    threads: RefCell<ParallelSync>,
    direct: RefCell<DirectWriter>,
}

impl Syncer {
    pub(super) fn new(root: PathBuf, replacements: Replacements) -> Self {
        Self { root, replacements, threads: RefCell::default(), direct: RefCell::default() }
    }

    /// Reports to `waiter` how long fsyncs block.
    #[must_use]
    pub fn watched_by(mut self, waiter: Waiter) -> Self {
        self.threads.get_mut().waiter = waiter;
        self
    }

    /// What [`MakeDurable`](super::MakeDurable) promises.
    ///
    /// # Errors
    /// An I/O error; the state on disk is then unknown.
    pub fn sync(&self, files: &[Pin], directories: &BTreeSet<LogPath>) -> io::Result<()> {
        let threads = &mut *self.threads.borrow_mut();
        self.direct.borrow_mut().flush(files, &threads.waiter)?;
        let files: Vec<_> = files.iter().filter(|pin| OpenFile::of(pin).needs_fsync()).cloned().collect();
        for pin in &files {
            let _waits = threads.waiter.wait();
            OpenFile::of(pin).begin_writeback()?;
        }
        threads.sync(&files, |pin| OpenFile::of(pin).sync())?;
        self.replacements.commit(&self.root, directories, threads)?;
        let directories: Vec<_> = directories.iter().map(|directory| absolute(&self.root, directory)).collect();
        threads.sync(&directories, |directory| sync_directory(directory))
    }
}

/// Fsyncs a directory. One that was removed or renamed since the request needs no fsync.
pub(super) fn sync_directory(directory: &Path) -> io::Result<()> {
    match with_descriptor(|| File::open(directory)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        opened => opened?.sync_all(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A topic was deleted while a sync that named its directory was on its way: the broker took the missing directory
    /// for a failed sync and halted.
    #[test]
    fn a_directory_that_is_gone_needs_no_sync() {
        let root = tempfile::tempdir().unwrap();
        let directory = root.path().join("partitions");
        assert!(sync_directory(&directory).is_ok());
        std::fs::create_dir(&directory).unwrap();
        assert!(sync_directory(&directory).is_ok());
    }
}
