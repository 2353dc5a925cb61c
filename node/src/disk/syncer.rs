//! Fsyncs a disk's files and directories, so that no shard has to block on it.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use highwater_core::disk::{LogPath, Pin, SyncPostponed};

use super::concurrency::Helpers;
use super::descriptor::with_descriptor;
use super::direct::DirectWriter;
use super::parallel_sync::ParallelSync;
use super::replacements::Replacements;
use super::waits::Waiter;
use super::window::Window;
use super::{OpenFile, absolute, storage_full_or, writeback};

/// Syncs what one [`DirectoryDisk`](super::DirectoryDisk) has written, on threads of its own.
#[derive(Debug)]
pub struct Syncer {
    root: PathBuf,
    replacements: Replacements,
    threads: RefCell<ParallelSync>,
    direct: RefCell<DirectWriter>,
    window: RefCell<Window>,
}

impl Syncer {
    pub(super) fn new(root: PathBuf, replacements: Replacements, helpers: Helpers) -> Self {
        Self {
            root,
            replacements,
            threads: RefCell::new(ParallelSync::new(helpers.for_fsyncs)),
            direct: RefCell::new(DirectWriter::new(helpers.for_writes)),
            window: RefCell::default(),
        }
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
    /// The sync is [postponed](SyncPostponed), or an I/O error; the state on disk is then unknown.
    pub fn sync(&self, files: &[Pin], directories: &BTreeSet<LogPath>) -> io::Result<()> {
        let threads = &mut *self.threads.borrow_mut();
        let window = &mut *self.window.borrow_mut();
        let flushed = self.direct.borrow_mut().flush(files, window, &threads.waiter);
        flushed.map_err(storage_full_or).map_err(SyncPostponed::if_full)?;

        let files: Vec<_> = files.iter().filter(|pin| OpenFile::of(pin).needs_fsync()).cloned().collect();
        sync_files(&files, window, threads)?;
        // Another syncer may hold the lock of the replacements.
        if directories.is_empty() {
            return Ok(());
        }

        self.replacements.commit(&self.root, directories, threads)?;
        let directories: Vec<_> = directories.iter().map(|directory| absolute(&self.root, directory)).collect();
        threads.sync(&directories, |directory| sync_directory(directory))
    }
}

/// Fsyncs files, as many at a time as fit into the window.
fn sync_files(mut files: &[Pin], window: &mut Window, threads: &mut ParallelSync) -> io::Result<()> {
    while let Some((first, others)) = files.split_first() {
        let first_bytes = write_excess(OpenFile::of(first), window, &threads.waiter)?;
        let dirty = others.iter().map(|pin| OpenFile::of(pin).allocation.dirty_range());
        let (count, bytes) = window.fit([first_bytes].into_iter().chain(dirty.map(|range| range.end - range.start)));

        let (batch, later) = files.split_at(count);
        window.measure(bytes, || {
            for pin in batch {
                let _waits = threads.waiter.wait();
                OpenFile::of(pin).begin_writeback()?;
            }
            threads.sync(batch, |pin| OpenFile::of(pin).sync())
        })?;
        files = later;
    }
    Ok(())
}

/// Writes a file's dirty bytes in steps until the rest fits into the window, and returns the size of that rest.
fn write_excess(file: &OpenFile, window: &mut Window, waiter: &Waiter) -> io::Result<u64> {
    let mut dirty = file.allocation.dirty_range();
    while dirty.end - dirty.start > window.bytes() {
        let _waits = waiter.wait();
        let step = dirty.start..dirty.start + window.bytes();
        dirty.start = step.end;
        window.measure(window.bytes(), || file.descriptor.sync_step(|| writeback::complete(&*file.file()?, step)))?;
    }
    Ok(dirty.end - dirty.start)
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
    use highwater_core::disk::{Disk as _, OpenMode};

    use super::*;
    use crate::disk::{DirectoryDisk, FileIds};

    #[test]
    fn a_writeback_error_that_one_syncer_has_consumed_fails_the_other() {
        let root = tempfile::tempdir().unwrap();
        let mut disk = DirectoryDisk::new(root.path().to_owned(), FileIds::default());
        let file = disk.open(&LogPath::root().join("segment"), OpenMode::New).unwrap();
        let pin = disk.pin(file);
        OpenFile::of(&pin).tail_or_new(0);

        OpenFile::of(&pin).descriptor.sync_step(|| Err(io::Error::other("lost"))).unwrap_err();
        assert_eq!(disk.syncer().sync(&[pin], &BTreeSet::new()).unwrap_err().to_string(), "lost");
    }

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
