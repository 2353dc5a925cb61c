//! Makes durable what a disk was told, and waits for the medium so that no shard has to.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use highwater_core::disk::{LogPath, Pin};

use super::replacements::Replacements;
use super::side_by_side::SideBySide;
use super::waits::Waiter;
use super::{OpenFile, absolute};

/// Syncs what one [`DirectoryDisk`](super::DirectoryDisk) has written, on threads of its own.
#[derive(Debug)]
pub struct Syncer {
    root: PathBuf,
    replacements: Replacements,
    threads: RefCell<SideBySide>,
}

impl Syncer {
    pub(super) fn new(root: PathBuf, replacements: Replacements) -> Self {
        Self { root, replacements, threads: RefCell::default() }
    }

    /// Lets somebody watch how long it waits.
    #[must_use]
    pub fn watched_by(mut self, waiter: Waiter) -> Self {
        self.threads.get_mut().waiter = waiter;
        self
    }

    /// What [`MakeDurable`](super::MakeDurable) promises.
    ///
    /// # Errors
    /// An I/O error; the state on the medium is unknown then.
    pub fn sync(&self, files: &[Pin], directories: &BTreeSet<LogPath>) -> io::Result<()> {
        for pin in files {
            OpenFile::of(pin).begin_writeback()?;
        }
        let threads = &mut *self.threads.borrow_mut();
        threads.sync(files, |pin| OpenFile::of(pin).sync())?;
        self.replacements.settle(&self.root, directories, threads)?;
        let directories: Vec<_> = directories.iter().map(|directory| absolute(&self.root, directory)).collect();
        threads.sync(&directories, |directory| sync_directory(directory))
    }
}

/// Makes the names in a directory durable. One that was removed or renamed since the sync was asked for has no names
/// that anybody waits for.
pub(super) fn sync_directory(directory: &Path) -> io::Result<()> {
    match File::open(directory) {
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
