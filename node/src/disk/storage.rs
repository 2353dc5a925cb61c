//! The storage interface of a broker, which the real disk and `tests/faults/madsim` implement.

use std::collections::BTreeSet;
use std::io;
use std::iter::repeat_with;
use std::path::PathBuf;
use std::sync::Arc;

use highwater_core::Disk;
use highwater_core::config::BrokerConfig;
use highwater_core::disk::{LogPath, Pin};
use highwater_core::outbox::Overwrite;

use super::concurrency::Concurrency;
use super::direct::{self, SlabPool};
use super::preallocator::Preallocator;
use super::usage::Usage;
use super::{Descriptors, DirectoryDisk, DiskWaits, FileIds, Overwriter, Syncer, Thread, WalRing, storage_full_or};

/// The storage that all shards of a broker share.
pub trait Storage {
    /// What one shard sees of it.
    type Disk: Disk + Send + 'static;
    /// Fsyncs the files of such a disk.
    type Syncer: MakeDurable;
    /// Writes its WAL.
    type Overwriter: OverwriteDurably;

    /// One shard's storage, which reports blocking calls to `waits`.
    fn of_shard(&self, waits: &DiskWaits) -> ShardStorage<Self::Disk, Self::Syncer, Self::Overwriter>;
}

/// The storage handles of a shard and its worker threads.
#[derive(Debug)]
pub struct ShardStorage<D, S, O> {
    /// For the shard's own thread.
    pub disk: D,
    /// For its fsync thread.
    pub syncer: S,
    /// For the threads of its tail syncs: one for each that may be in flight, or fewer.
    pub tail_syncers: Vec<S>,
    /// For its WAL threads: one for each write that may be in flight, or fewer.
    pub overwriters: Vec<O>,
    /// What the shard tries before those threads.
    pub wal_ring: Option<WalRing>,
}

/// Fsyncs files and directories; runs on a dedicated thread.
pub trait MakeDurable: Send + 'static {
    /// Fsyncs files, then directories: a name that survived a crash without its bytes would look like corruption.
    ///
    /// # Errors
    /// An I/O error; the state on disk is then unknown.
    fn make_durable(&self, files: &[Pin], directories: &BTreeSet<LogPath>) -> impl Future<Output = io::Result<()>>;
}

/// Writes the WAL synchronously; runs on a dedicated thread.
pub trait OverwriteDurably: Send + 'static {
    /// Returns when the bytes are durable.
    ///
    /// # Errors
    /// An I/O error; the state on disk is then unknown.
    fn overwrite(&mut self, write: &Overwrite) -> impl Future<Output = io::Result<()>>;
}

/// A directory of the operating system.
#[derive(Debug)]
pub struct DataDirectory {
    root: PathBuf,
    ids: FileIds,
    usage: Usage,
    descriptors: Descriptors,
    concurrency: Concurrency,
    slabs: Option<SlabPool>,
    preallocator: Arc<Preallocator>,
}

impl DataDirectory {
    /// The directory `root`, which must exist, for a broker with so many data shards.
    pub fn new(root: PathBuf, config: &BrokerConfig, shards: u16) -> Self {
        let descriptors = Descriptors::of_broker(config, shards);
        Self {
            descriptors,
            concurrency: Concurrency::new(shards, descriptors),
            preallocator: Preallocator::new(root.clone()),
            usage: Usage::watch(root.clone()),
            root,
            ids: FileIds::default(),
            slabs: None,
        }
    }

    /// Lets the `shards` write directly, with `cache_bytes` of memory for all.
    ///
    /// # Errors
    /// Why the system cannot do that.
    pub fn enable_direct_io(&mut self, cache_bytes: u64, shards: u16) -> Result<(), String> {
        direct::probe(&self.root)?;
        self.slabs.insert(SlabPool::new(cache_bytes, shards)).start_sweeper();
        Ok(())
    }
}

impl Storage for DataDirectory {
    type Disk = DirectoryDisk;
    type Syncer = Syncer;
    type Overwriter = Overwriter;

    fn of_shard(&self, waits: &DiskWaits) -> ShardStorage<DirectoryDisk, Syncer, Overwriter> {
        waits.watch_device_of(&self.root);
        let disk = DirectoryDisk::new(self.root.clone(), self.ids.clone())
            .with_preallocator(Arc::clone(&self.preallocator))
            .with_descriptors(self.descriptors)
            .with_usage(self.usage.clone())
            .with_direct_io(self.slabs.clone())
            .watched_by(waits.waiter(Thread::Shard));
        let syncer = || disk.syncer_with(self.concurrency.helpers).watched_by(waits.waiter(Thread::Sync));
        let overwriter = || Overwriter::new(self.root.clone(), waits.waiter(Thread::Wal));

        let Concurrency { wal_writes, tail_syncs, .. } = self.concurrency;
        let tail_syncers = repeat_with(syncer).take(tail_syncs).collect();
        let overwriters = repeat_with(overwriter).take(wal_writes).collect();
        let wal_ring = || WalRing::new(self.root.clone(), wal_writes, || waits.waiter(Thread::Wal));
        let wal_ring = self.concurrency.has_wal_ring().then(wal_ring);
        ShardStorage { syncer: syncer(), disk, tail_syncers, overwriters, wal_ring }
    }
}

impl MakeDurable for Syncer {
    async fn make_durable(&self, files: &[Pin], directories: &BTreeSet<LogPath>) -> io::Result<()> {
        self.sync(files, directories)
    }
}

impl OverwriteDurably for Overwriter {
    async fn overwrite(&mut self, write: &Overwrite) -> io::Result<()> {
        self.write(write).map_err(storage_full_or)
    }
}
