//! A task's committed state on the local disk: one file, with a log-structured merge tree for each store.
//!
//! The file's first sector is its *header*, which points to the *manifest*. That lists the tables of all trees, and the
//! changelog offsets that they are complete up to. A flush writes tables and a new manifest to free space, fsyncs,
//! replaces the header, and fsyncs again. The file is only a copy, so any damage is put right by deleting it.
//!
//! Invariants:
//! * A flush overwrites nothing that the previous manifest refers to. So a crash leaves one version or the other, and
//!   the task reads the previous version meanwhile, without a lock.
//! * Every byte that is read is covered by a checksum.
//!
//! Deliberately absent: a write-ahead log (the changelog is one), threads (each flush does a share of the compaction).

mod block;
mod builder;
mod cache;
mod compaction;
mod cursor;
mod filter;
mod legacy;
mod reader;
mod space;
mod table;
#[cfg(test)]
mod test_file;
#[cfg(test)]
mod tests;
mod tree;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::{fmt, io};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use self::block::{CHECKSUM_BYTES, append_checksum};
use self::builder::RunBuilder;
pub(super) use self::cursor::MergeCursor;
pub(crate) use self::legacy::Conversion;
pub(super) use self::reader::Reader;
use self::space::{FreeSpace, Region};
use self::tree::Tree;
use super::{File, Layer, Shape};
use crate::{Bug, Settings};

/// The size at which a table is closed. A flush holds one table in memory.
pub(crate) const TABLE_BYTES: usize = 2 << 20;

/// One sector, which a disk writes whole or not at all.
const HEADER_BYTES: usize = 512;
const HEADER_ID: u64 = 0;
/// Names the format and its version.
const MAGIC: [u8; 8] = *b"HWSTATE1";

/// One version of a file. It stays readable until the flush after the next begins.
#[derive(Clone)]
pub(crate) struct Disk {
    file: Arc<dyn File>,
    options: DiskOptions,
    manifest: Arc<Manifest>,
    manifest_region: Region,
    /// False for the version that was opened: its writer may have been killed before the last fsync.
    is_durable: bool,
}

#[derive(Clone, Copy)]
pub(crate) struct DiskOptions {
    table_bytes: usize,
    verifies_checksums: bool,
}

/// What the entries are complete up to.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Marks {
    /// The topic id of each store's changelog.
    pub topics: BTreeMap<String, u128>,
    /// By partition, as it prints. The encoding admits no new field, so the leader epochs are here too.
    pub offsets: BTreeMap<String, i64>,
    /// When they were up to date, by the wall clock.
    pub current_at: i64,
}

/// The changes of one store in a flush.
pub(crate) struct Changes {
    pub(super) store: String,
    pub(super) shape: Shape,
    pub(super) layer: Arc<Layer>,
}

#[derive(Debug)]
pub(crate) enum DiskError {
    Damaged(String),
    /// It cannot be written, as when the disk is full.
    Failed(String),
}

#[derive(Serialize, Deserialize)]
struct Header {
    magic: [u8; 8],
    manifest: Region,
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct Manifest {
    /// `None` before the first flush.
    marks: Option<Marks>,
    trees: Vec<Tree>,
}

/// A flush under way.
struct Transaction<'a> {
    previous: &'a Disk,
    free: FreeSpace,
    /// The id of the next region that is written.
    next_id: u64,
}

impl Disk {
    /// Reads only the header and the manifest, also after a crash.
    pub fn open(file: Arc<dyn File>, options: DiskOptions) -> Result<Self, DiskError> {
        let size = file.size()?;
        let mut sector = [0; HEADER_BYTES];
        if size > 0 {
            file.read(0, &mut sector)?;
        }
        let mut disk =
            Self { file, options, manifest: Arc::default(), manifest_region: Region::default(), is_durable: false };
        if sector == [0; HEADER_BYTES] {
            return Ok(disk);
        }

        let header: Header = disk.decode(&sector, HEADER_ID)?;
        if header.magic != MAGIC {
            return Err(DiskError::damaged("it has an unknown format"));
        }
        header.manifest.check_within(size)?;
        let bytes = header.manifest.read(&*disk.file, 0..header.manifest.len)?;
        disk.manifest = Arc::new(disk.decode(&bytes, header.manifest.id)?);
        disk.manifest_region = header.manifest;

        for region in disk.regions() {
            region.check_within(size)?;
        }
        Ok(disk)
    }

    pub fn marks(&self) -> Option<&Marks> {
        self.manifest.marks.as_ref()
    }

    /// Whether a compaction is unfinished, so that a flush has work to do even without changes.
    pub fn is_compacting(&self) -> bool {
        self.manifest.trees.iter().any(Tree::is_compacting)
    }

    /// Blocks until the changes are durable, and returns the next version.
    pub fn write(&self, changes: &[Changes], marks: Marks) -> Result<Self, DiskError> {
        let mut transaction = Transaction::begin(self)?;
        let mut trees = self.manifest.trees.clone();

        for Changes { store, shape, layer } in changes {
            let index = trees.iter().position(|tree| tree.store == *store).unwrap_or(trees.len());
            if index == trees.len() {
                trees.push(Tree::new(store, *shape));
            }
            let tree = &mut trees[index];

            let mut builder = RunBuilder::new(&mut transaction, tree.prefixes, !tree.runs.is_empty());
            for (key, value) in layer.iter() {
                builder.add(key, value)?;
            }
            let added_bytes = tree.push_run(builder.finish()?);
            tree.compact(added_bytes, &mut transaction)?;
            tree.check();
        }
        transaction.commit(Manifest { marks: Some(marks), trees })
    }

    /// All that this version refers to.
    fn regions(&self) -> impl Iterator<Item = &Region> {
        let tables = self.manifest.trees.iter().flat_map(|tree| &tree.runs).flat_map(|run| &run.tables);
        tables.map(|table| &table.region).chain([&self.manifest_region])
    }

    fn decode<T: DeserializeOwned>(&self, bytes: &[u8], id: u64) -> Result<T, DiskError> {
        postcard::from_bytes(block::verify(bytes, (id, 0), self.options)?).map_err(DiskError::damaged)
    }
}

impl<'a> Transaction<'a> {
    fn begin(previous: &'a Disk) -> Result<Self, DiskError> {
        // A power loss could otherwise bring back an older header, whose space is about to be reused.
        if !previous.is_durable {
            previous.file.sync()?;
        }
        Ok(Self { previous, free: FreeSpace::around(previous.regions()), next_id: previous.manifest_region.id + 1 })
    }

    /// Writes the region `next_id`, and leaves `bytes` empty.
    fn write_region(&mut self, bytes: &mut Vec<u8>) -> Result<Region, DiskError> {
        let region = self.free.allocate(self.next_id, bytes.len());
        self.next_id += 1;
        region.write(&*self.previous.file, bytes)?;
        bytes.clear();
        Ok(region)
    }

    fn commit(mut self, manifest: Manifest) -> Result<Disk, DiskError> {
        let file = &self.previous.file;
        let mut bytes = postcard::to_allocvec(&manifest).expect("its sequences have known lengths");
        append_checksum(&mut bytes, (self.next_id, 0));
        let header = Header { magic: MAGIC, manifest: self.write_region(&mut bytes)? };
        file.sync()?;

        let mut sector = vec![0; HEADER_BYTES - CHECKSUM_BYTES];
        postcard::to_slice(&header, &mut sector).expect("a region has few extents");
        append_checksum(&mut sector, (HEADER_ID, 0));
        file.write(0, &sector)?;
        file.sync()?;

        let manifest = Arc::new(manifest);
        let next = Disk { manifest, manifest_region: header.manifest, is_durable: true, ..self.previous.clone() };

        // A short free tail stays, since overwriting is cheaper than growing the file again.
        let end = self.previous.regions().chain(next.regions()).map(Region::end).fold(0, u64::max);
        if file.size()? > end + end / 2 {
            file.resize(end)?;
        }
        Ok(next)
    }
}

impl DiskOptions {
    pub fn new(settings: &Settings) -> Self {
        Self { table_bytes: settings.table_bytes, verifies_checksums: !settings.has(Bug::NoChecksums) }
    }
}

impl DiskError {
    fn damaged(reason: impl fmt::Display) -> Self {
        Self::Damaged(reason.to_string())
    }
}

impl From<io::Error> for DiskError {
    fn from(error: io::Error) -> Self {
        use io::ErrorKind::{InvalidData, InvalidInput, UnexpectedEof};
        match error.kind() {
            InvalidData | InvalidInput | UnexpectedEof => Self::damaged(error),
            _ => Self::Failed(error.to_string()),
        }
    }
}

impl fmt::Display for DiskError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Damaged(reason) | Self::Failed(reason)) = self;
        f.write_str(reason)
    }
}
