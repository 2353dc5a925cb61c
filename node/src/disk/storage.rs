//! Where the disks of a broker's shards come from.

use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;

use highwater_core::Disk;
use highwater_core::disk::{LogPath, Pin};
use highwater_core::outbox::Overwrite;

use super::{DirectoryDisk, DiskWaits, FileIds, Overwriter, Syncer, Thread};

/// What all shards of a broker store in.
pub trait Storage {
    /// What one shard sees of it.
    type Disk: Disk + Send + 'static;
    /// What makes durable what such a disk is told.
    type Syncer: MakeDurable;
    /// What writes ahead for it.
    type Overwriter: OverwriteDurably;

    /// One shard's part. Whoever uses the disk, or waits for the medium, says so to `waits`.
    fn of_shard(&self, waits: &DiskWaits) -> ShardStorage<Self::Disk, Self::Syncer, Self::Overwriter>;
}

/// What a shard and its two lanes store with.
#[derive(Debug)]
pub struct ShardStorage<D, S, O> {
    /// For the shard's own thread.
    pub disk: D,
    /// For its syncs.
    pub syncer: S,
    /// For what it writes ahead.
    pub overwriter: O,
}

/// Waits for the medium, on a thread of its own.
pub trait MakeDurable: Send + 'static {
    /// Makes the bytes of files durable, then the names in directories: a name that survives without its bytes would look like
    /// damage.
    ///
    /// # Errors
    /// An I/O error; the state on the medium is unknown then.
    fn make_durable(&self, files: &[Pin], directories: &BTreeSet<LogPath>) -> impl Future<Output = io::Result<()>>;
}

/// Waits for the medium too, on another thread.
pub trait OverwriteDurably: Send + 'static {
    /// Returns when the bytes are durable.
    ///
    /// # Errors
    /// An I/O error; the state on the medium is unknown then.
    fn overwrite(&mut self, write: &Overwrite) -> impl Future<Output = io::Result<()>>;
}

/// A directory of the operating system.
#[derive(Debug)]
pub struct DataDirectory {
    root: PathBuf,
    ids: FileIds,
}

impl DataDirectory {
    /// The directory `root`, which must exist.
    pub fn new(root: PathBuf) -> Self {
        Self { root, ids: FileIds::default() }
    }
}

impl Storage for DataDirectory {
    type Disk = DirectoryDisk;
    type Syncer = Syncer;
    type Overwriter = Overwriter;

    fn of_shard(&self, waits: &DiskWaits) -> ShardStorage<DirectoryDisk, Syncer, Overwriter> {
        let disk = DirectoryDisk::new(self.root.clone(), self.ids.clone()).watched_by(waits.waiter(Thread::Shard));
        let syncer = disk.syncer().watched_by(waits.waiter(Thread::Sync));
        ShardStorage { disk, syncer, overwriter: Overwriter::new(self.root.clone(), waits.waiter(Thread::Ahead)) }
    }
}

impl MakeDurable for Syncer {
    async fn make_durable(&self, files: &[Pin], directories: &BTreeSet<LogPath>) -> io::Result<()> {
        self.sync(files, directories)
    }
}

impl OverwriteDurably for Overwriter {
    async fn overwrite(&mut self, write: &Overwrite) -> io::Result<()> {
        self.write(write)
    }
}
