//! The core's [`Disk`] on the operating system's files.
//!
//! I/O goes through the page cache, unless the core asks for `direct` I/O. [`OpenFile`] is the only type that knows
//! where a file's bytes are.
//!
//! Invariants:
//! * The bytes visible through a pinned [`OpenFile`] never change: appends go after them, and an existing pin either
//!   keeps the truncated bytes or ends before them.
//! * Names in the root that start with a dot belong to this module and to [`crate::data_dir`]; the core never sees
//!   them.
//! * Only a [`Syncer`], an [`Overwriter`] and the threads of `preallocator`, `removal` and `writeback` block on the
//!   device. The exceptions are a read that misses the page cache, which `cache` makes rare; a truncation that is not
//!   lazy; a rename that `moves` has to emulate; and any change but a direct append to a file whose direct write,
//!   allocation or lazy truncation is under way.
//! * Every file and directory that is needed is opened through `descriptor`, which closes others to make that succeed.

mod allocation;
mod block_buffer;
mod cache;
mod chunk;
mod concurrency;
mod descriptor;
mod descriptor_limit;
mod device;
mod direct;
mod moves;
mod names;
mod node;
mod open_file;
mod overwriter;
mod parallel_sync;
mod pool;
mod preallocator;
mod removal;
mod replacements;
mod space;
mod storage;
mod syncer;
mod usage;
mod verification;
mod waits;
mod wal_ring;
mod window;
mod writeback;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::io::IoSlice;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use highwater_core::Disk;
use highwater_core::disk::{Block, DirEntry, LogPath, OpenMode, Pin, Space};
use highwater_core::ids::FileId;
use rustix::io::Errno;

use self::allocation::{Allocation, Headroom};
pub use self::cache::{is_cached, prefetch, read_ahead_range, read_if_cached};
pub use self::chunk::{CHUNK_BYTES, Chunk, ChunkId, LoadedChunk};
use self::concurrency::Helpers;
use self::descriptor::{Descriptor, with_descriptor};
pub use self::descriptor_limit::Descriptors;
pub use self::device::has_fast_commit;
use self::direct::{DirectTail, SlabPool, Stager};
pub(crate) use self::moves::complete_all as complete_moves;
use self::names::Names;
use self::node::Node;
pub use self::open_file::{OpenFile, Source};
pub use self::overwriter::Overwriter;
use self::preallocator::Preallocator;
use self::replacements::Replacements;
pub(crate) use self::space::space_of;
pub use self::storage::{DataDirectory, MakeDurable, OverwriteDurably, ShardStorage, Storage};
pub use self::syncer::Syncer;
use self::usage::Usage;
pub use self::verification::{are_intact, is_trusted, is_verifiable, verify};
pub use self::waits::{BEAT, DiskWaits, Thread, Waited, Waiter};
pub use self::wal_ring::{RingOutcome, WalRing};

/// The subdirectory in which files are written before they replace others.
pub(crate) const SCRATCH_DIRECTORY: &str = ".scratch";

/// Parts of one vectored write: the kernel takes at most 1024 (`IOV_MAX`).
const PARTS_PER_WRITE: usize = 1024;

/// Counts `EDQUOT`, which is the only sign of a quota that the kernel does not report.
static QUOTA_ERRORS: AtomicU64 = AtomicU64::new(0);

/// The files below one data directory, as one shard sees them.
#[derive(Debug)]
pub struct DirectoryDisk {
    root: PathBuf,
    files: BTreeMap<FileId, Inode>,
    /// What [`files`](Self::files) stand for: a file that is open twice has one length.
    nodes: BTreeMap<Inode, Node>,
    /// The nodes by their paths.
    names: Names,
    /// Nodes that were still pinned when their last handle was closed. Reopening such a file must reuse its node.
    lingering: BTreeSet<Inode>,
    /// Replaced files that are not yet renamed into place.
    replacements: Replacements,
    ids: FileIds,
    descriptors: Descriptors,
    preallocator: Arc<Preallocator>,
    waiter: Waiter,
    usage: Usage,
    /// There if direct I/O is enabled.
    stager: Option<Stager>,
}

/// A file's device and inode number, which are unique while the file is open or linked.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Inode {
    device: u64,
    number: u64,
}

/// Allocates file ids; shared by all disks of a broker.
#[derive(Clone, Debug, Default)]
pub struct FileIds(Arc<AtomicU64>);

impl FileIds {
    fn draw(&self) -> u64 {
        self.0.fetch_add(1, Ordering::Relaxed)
    }
}

impl DirectoryDisk {
    /// A disk over the directory `root`, which must exist.
    pub fn new(root: PathBuf, ids: FileIds) -> Self {
        Self {
            preallocator: Preallocator::new(root.clone()),
            root,
            files: BTreeMap::new(),
            nodes: BTreeMap::new(),
            names: Names::default(),
            lingering: BTreeSet::new(),
            replacements: Replacements::default(),
            ids,
            descriptors: Descriptors::of_process(),
            waiter: Waiter::default(),
            usage: Usage::default(),
            stager: None,
        }
    }

    /// Reports to `waiter` how long calls to this disk block.
    #[must_use]
    pub fn watched_by(self, waiter: Waiter) -> Self {
        Self { waiter, ..self }
    }

    fn with_preallocator(self, preallocator: Arc<Preallocator>) -> Self {
        Self { preallocator, ..self }
    }

    fn with_direct_io(self, slabs: Option<SlabPool>) -> Self {
        Self { stager: slabs.map(Stager::new), ..self }
    }

    fn with_descriptors(self, descriptors: Descriptors) -> Self {
        Self { descriptors, ..self }
    }

    fn with_usage(self, usage: Usage) -> Self {
        Self { usage, ..self }
    }

    /// A syncer for the files written through this disk.
    pub fn syncer(&self) -> Syncer {
        self.syncer_with(Helpers::ALL)
    }

    fn syncer_with(&self, helpers: Helpers) -> Syncer {
        Syncer::new(self.root.clone(), self.replacements.clone(), helpers)
    }

    fn absolute(&self, path: &LogPath) -> PathBuf {
        absolute(&self.root, path)
    }

    fn inode(&self, file: FileId) -> Inode {
        *self.files.get(&file).expect("core uses only files that it has open")
    }

    fn node(&self, file: FileId) -> &Node {
        self.nodes.get(&self.inode(file)).expect("an open file has a node")
    }

    fn node_mut(&mut self, file: FileId) -> &mut Node {
        self.node_of(self.inode(file))
    }

    fn node_of(&mut self, inode: Inode) -> &mut Node {
        self.nodes.get_mut(&inode).expect("an open file has a node")
    }

    /// The tail of a file, ready for direct writes. `None` without direct I/O, or without a descriptor to spare.
    fn active_tail(&self, file: FileId) -> io::Result<Option<Arc<DirectTail>>> {
        let node = self.node(file);
        let active = node.bytes.tail().filter(|tail| tail.is_active());
        if active.is_some() || self.stager.is_none() {
            return Ok(active.cloned());
        }
        let direct = highwater_os::reopen_direct(&*node.bytes.file()?).ok();
        let Some(direct) = direct.filter(|direct| !self.descriptors.are_scarce(direct)) else { return Ok(None) };
        let tail = node.bytes.tail_or_new(node.len);
        tail.activate(&node.bytes, direct)?;
        Ok(Some(Arc::clone(tail)))
    }

    /// Appends in memory, and returns the new length. `None` without allocated space, a descriptor or memory for that.
    fn maybe_stage(&mut self, file: FileId, parts: &[&[u8]]) -> io::Result<Option<u64>> {
        let node = self.node(file);
        let tail = node.bytes.tail_or_new(node.len);
        let end = node.len + parts.iter().map(|part| part.len() as u64).sum::<u64>();
        if tail.is_trim_due() || !node.bytes.allocation.admit_direct(end, !tail.is_active()) {
            return Ok(None);
        }

        let tail = self.active_tail(file)?.zip(self.stager.as_mut());
        Ok(tail.and_then(|(tail, stager)| tail.append(stager, parts)))
    }

    /// An unused path in the scratch directory.
    fn scratch_path(&self) -> io::Result<PathBuf> {
        let directory = self.root.join(SCRATCH_DIRECTORY);
        fs::create_dir_all(&directory).map_err(storage_full_or)?;
        Ok(directory.join(self.ids.draw().to_string()))
    }

    /// A new file in the scratch directory.
    fn scratch(&self) -> io::Result<(PathBuf, File)> {
        let path = self.scratch_path()?;
        let file = with_descriptor(|| File::create_new(&path)).map_err(storage_full_or)?;
        Ok((path, file))
    }

    /// Opens a file, or its pending replacement.
    fn open_file(&self, path: &LogPath, mode: OpenMode) -> io::Result<(Arc<Descriptor>, fs::Metadata)> {
        let waiting = self.replacements.lock();
        let replacement = waiting.contents_of(path);
        if replacement.is_some() && mode == OpenMode::New {
            return Err(io::ErrorKind::AlreadyExists.into());
        }

        let found = replacement.map_or_else(|| self.absolute(path), Path::to_owned);
        let open = || File::options().read(true).write(true).create_new(mode == OpenMode::New).open(&found);
        let file = with_descriptor(open).map_err(storage_full_or)?;
        let metadata = file.metadata()?;
        let descriptor = Descriptor::new(file, found, self.descriptors);

        // A sync may rename a replacement at any time.
        if replacement.is_some() {
            descriptor.keep(|| self.scratch_path())?;
        }
        Ok((descriptor, metadata))
    }

    fn read_with(&self, file: FileId, pos: u64, out: &mut [u8], read_file: open_file::ReadFile) -> io::Result<usize> {
        let _waits = self.waiter.wait();
        self.node(file).bytes.read_at(pos, out, read_file)
    }

    /// Keeps the open files at or below `path` reachable, before their paths become invalid.
    fn keep_open(&self, path: &LogPath) -> io::Result<()> {
        for (_, inode) in self.names.within(path) {
            self.nodes[&inode].bytes.descriptor.keep(|| self.scratch_path())?;
        }
        Ok(())
    }

    /// Forgets the closed files that are no longer pinned.
    fn forget_unpinned(&mut self) {
        let Self { nodes, names, lingering, .. } = self;
        lingering.retain(|inode| {
            let node = nodes.get_mut(inode).expect("a lingering file has a node");
            // A file without a name cannot be opened again. It is left to its pins, so that the last one frees it.
            let is_needed = node.path.is_some() && Arc::get_mut(&mut node.bytes).is_none();
            if !is_needed {
                names.note(*inode, node.path.take(), None);
                nodes.remove(inode);
            }
            is_needed
        });
    }

    /// Keeps the paths of open files true after `from` has become `to`.
    fn note_rename(&mut self, from: &LogPath, to: &LogPath) {
        self.note_gone(to);
        for (path, inode) in self.names.within(from) {
            self.set_path(inode, rebased(&path, from, to));
            // A file inside a renamed directory may be a pending replacement, which has no path yet.
            if path == *from {
                self.nodes[&inode].bytes.descriptor.move_to(self.absolute(to));
            }
        }
    }

    /// Checks that a file can be written at `path`: its directory exists, and it is not itself a directory.
    fn check_place(&self, path: &LogPath) -> io::Result<()> {
        match fs::symlink_metadata(self.absolute(path)) {
            Ok(found) if found.is_dir() => Err(io::ErrorKind::IsADirectory.into()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                fs::metadata(self.absolute(&path.parent().ok_or(io::ErrorKind::IsADirectory)?)).map(drop)
            }
            found => found.map(drop),
        }
    }

    /// Forgets the path of an open file that has lost it.
    fn note_gone(&mut self, path: &LogPath) {
        let gone = self.names.within(path).into_iter().filter(|(name, _)| name == path);
        for (_, inode) in gone {
            self.set_path(inode, None);
            self.nodes[&inode].bytes.descriptor.removed_at.get_or_init(Instant::now);
        }
        self.forget_unpinned();
    }

    fn set_path(&mut self, inode: Inode, path: Option<LogPath>) {
        let before = std::mem::replace(&mut self.node_of(inode).path, path.clone());
        self.names.note(inode, before, path);
    }
}

impl Disk for DirectoryDisk {
    fn open(&mut self, path: &LogPath, mode: OpenMode) -> io::Result<FileId> {
        let _waits = self.waiter.wait();
        let (descriptor, metadata) = self.open_file(path, mode)?;
        let (inode, len) = (inode_of(&metadata), metadata.len());
        let node = self.nodes.entry(inode).or_insert_with(|| {
            self.names.note(inode, None, Some(path.clone()));
            let allocation = Allocation::new(Arc::clone(&descriptor), Arc::clone(&self.preallocator), len);
            let bytes = Arc::new(OpenFile::new(descriptor, allocation));
            Node { bytes, path: Some(path.clone()), len, handles: 0 }
        });
        node.handles += 1;
        self.lingering.remove(&inode);
        let id = FileId(self.ids.draw());
        self.files.insert(id, inode);
        Ok(id)
    }

    fn close(&mut self, file: FileId) {
        let inode = self.inode(file);
        self.files.remove(&file);
        let node = self.node_of(inode);
        node.handles -= 1;
        if node.handles == 0 {
            // Not when the last pin goes: another shard may have appended by then.
            node.bytes.allocation.release();
            self.lingering.insert(inode);
            self.forget_unpinned();
        }
    }

    fn len(&self, file: FileId) -> io::Result<u64> {
        Ok(self.node(file).len)
    }

    fn append(&mut self, file: FileId, parts: &[&[u8]]) -> io::Result<u64> {
        let _waits = self.waiter.wait();
        let node = self.node_mut(file);
        let len = node.append(parts)?;
        node.bytes.allocation.maybe_request(Headroom::KeepSize);
        Ok(len)
    }

    fn overwrite(&mut self, file: FileId, pos: u64, bytes: &[u8]) -> io::Result<()> {
        let _waits = self.waiter.wait();
        let node = self.node(file);
        assert!(pos + bytes.len() as u64 <= node.len, "only bytes that are there are written over");
        node.bytes.file_to_write()?.write_all_at(bytes, pos)
    }

    fn read_at(&self, file: FileId, pos: u64, out: &mut [u8]) -> io::Result<usize> {
        self.read_with(file, pos, out, File::read_at)
    }

    fn read_cached(&self, file: FileId, pos: u64, out: &mut [u8]) -> io::Result<usize> {
        self.read_with(file, pos, out, highwater_os::read_cached)
    }

    fn truncate(&mut self, file: FileId, len: u64) -> io::Result<()> {
        let _waits = self.waiter.wait();
        let _stays_open = self.node(file).bytes.file()?;
        let node = self.node_mut(file);
        if node.shorten(len)? { node.trim_now() } else { Ok(()) }
    }

    fn truncate_lazily(&mut self, file: FileId, len: u64) -> io::Result<()> {
        let _waits = self.waiter.wait();
        let _stays_open = self.node(file).bytes.file()?;
        let node = self.node_mut(file);
        if node.shorten(len)? {
            node.bytes.tail_or_new(len).request_trim();
        }
        Ok(())
    }

    fn pin(&self, file: FileId) -> Pin {
        let bytes: Arc<OpenFile> = Arc::clone(&self.node(file).bytes);
        bytes
    }

    fn create_dir(&mut self, path: &LogPath) -> io::Result<()> {
        let _waits = self.waiter.wait();
        self.replacements.lock().commit_now(&self.root, |waiting| waiting == path)?;
        match fs::create_dir(self.absolute(path)) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists && self.absolute(path).is_dir() => Ok(()),
            other => other.map_err(storage_full_or),
        }
    }

    fn list(&self, dir: &LogPath) -> io::Result<Vec<DirEntry>> {
        let _waits = self.waiter.wait();
        let at_root = dir.parent().is_none();
        let waiting = self.replacements.lock();
        let mut entries: BTreeSet<DirEntry> = waiting.entries(dir).collect();
        for entry in with_descriptor(|| fs::read_dir(self.absolute(dir)))? {
            let entry = entry?;
            // The core creates only UTF-8 names, so any other file is not ours.
            let Ok(name) = entry.file_name().into_string() else { continue };
            if at_root && name.starts_with('.') {
                continue;
            }
            entries.insert(DirEntry { name, is_dir: entry.file_type()?.is_dir() });
        }
        Ok(entries.into_iter().collect())
    }

    fn rename(&mut self, from: &LogPath, to: &LogPath) -> io::Result<()> {
        let _waits = self.waiter.wait();
        {
            let mut waiting = self.replacements.lock();
            // The kernel must see pending replacements before the rename.
            let matters = |path: &LogPath| path == from || rebased(path, to, to).is_some();
            waiting.commit_now(&self.root, matters)?;
            if from != to {
                self.keep_open(from)?;
                self.keep_open(to)?;
            }
            moves::rename(&self.root, from, to, || self.ids.draw())?;
            waiting.note_rename(from, to);
        }
        if from != to {
            self.note_rename(from, to);
        }
        Ok(())
    }

    fn remove(&mut self, path: &LogPath) -> io::Result<()> {
        let _waits = self.waiter.wait();
        let absolute = self.absolute(path);
        {
            let mut waiting = self.replacements.lock();
            if absolute.is_dir() {
                waiting.commit_now(&self.root, |inside| rebased(inside, path, path).is_some())?;
                return fs::remove_dir(absolute);
            }
            self.keep_open(path)?;
            let was_waiting = waiting.forget(path);
            match removal::remove_file(&absolute) {
                Err(error) if error.kind() == io::ErrorKind::NotFound && was_waiting => {}
                removed => removed?,
            }
        }
        self.note_gone(path);
        Ok(())
    }

    fn replace(&mut self, path: &LogPath, bytes: &[u8]) -> io::Result<()> {
        let _waits = self.waiter.wait();
        self.check_place(path)?;
        let (scratch, file) = self.scratch()?;
        if let Err(error) = file.write_all_at(bytes, 0) {
            discard(&scratch);
            return Err(storage_full_or(error));
        }
        self.keep_open(path).inspect_err(|_| discard(&scratch))?;
        // Many files may wait for one sync.
        let kept = Some(file).filter(|file| !self.descriptors.are_scarce(file));
        self.replacements.lock().insert(path, scratch, kept);
        self.note_gone(path);
        Ok(())
    }

    fn space(&self) -> io::Result<Space> {
        space_of(&self.root)
    }

    fn allocated_bytes(&self) -> Option<u64> {
        self.usage.bytes()
    }

    fn has_direct_io(&self) -> bool {
        self.stager.is_some()
    }

    fn append_direct(&mut self, file: FileId, parts: &[&[u8]]) -> io::Result<u64> {
        if !self.has_direct_io() {
            return self.append(file, parts);
        }

        let _waits = self.waiter.wait();
        let staged = self.maybe_stage(file, parts)?;
        let node = self.node_mut(file);
        node.len = match staged {
            Some(len) => len,
            None => node.append(parts)?,
        };
        node.bytes.allocation.maybe_request(Headroom::Padding);
        Ok(node.len)
    }

    fn overwrite_direct(&mut self, file: FileId, pos: u64, block: &Block) -> io::Result<()> {
        let _waits = self.waiter.wait();
        let Some(tail) = self.active_tail(file)? else { return self.overwrite(file, pos, block) };
        tail.overwrite(pos, block);
        Ok(())
    }

    fn trim(&mut self, file: FileId) {
        let node = self.node(file);
        if node.bytes.tail().is_some() || node.bytes.allocation.has_headroom() {
            node.bytes.tail_or_new(node.len).request_trim();
        }
    }

    fn recycle(&mut self, file: FileId) -> bool {
        let _waits = self.waiter.wait();
        self.has_direct_io() && self.node_mut(file).recycle()
    }
}

/// A panic ends the process, so no lock is ever found poisoned.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// How many writes of this process have failed because a disk quota was exceeded.
#[cfg(not(madsim))]
pub(crate) fn quota_errors() -> u64 {
    QUOTA_ERRORS.load(Ordering::Relaxed)
}

fn inode_of(metadata: &fs::Metadata) -> Inode {
    Inode { device: metadata.dev(), number: metadata.ino() }
}

fn absolute(root: &Path, path: &LogPath) -> PathBuf {
    if path.as_str().is_empty() { root.to_owned() } else { root.join(path.as_str()) }
}

/// `path` as it is called after `from` has become `to`, or `None` if it lies elsewhere.
fn rebased(path: &LogPath, from: &LogPath, to: &LogPath) -> Option<LogPath> {
    let rest = path.as_str().strip_prefix(from.as_str())?;
    if rest.is_empty() {
        return Some(to.clone());
    }
    Some(rest.strip_prefix('/')?.split('/').fold(to.clone(), |path, name| path.join(name)))
}

/// Writes `parts` one after the other from `pos` on and returns where they end.
fn write_all_at(file: &File, mut pos: u64, parts: &[&[u8]]) -> io::Result<u64> {
    for group in parts.chunks(PARTS_PER_WRITE) {
        let mut slices: Vec<IoSlice<'_>> = group.iter().map(|part| IoSlice::new(part)).collect();
        let mut rest = &mut slices[..];
        IoSlice::advance_slices(&mut rest, 0);
        while !rest.is_empty() {
            match rustix::io::pwritev(file, rest, pos) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(written) => {
                    pos += written as u64;
                    IoSlice::advance_slices(&mut rest, written);
                }
                Err(Errno::INTR) => {}
                Err(errno) => return Err(errno.into()),
            }
        }
    }
    Ok(pos)
}

/// Removes a scratch file after an error; what stays behind is swept away at the next start.
fn discard(scratch: &Path) {
    let _ = fs::remove_file(scratch);
}

/// Treats an exceeded disk quota as a full disk, and counts it.
fn storage_full_or(error: io::Error) -> io::Error {
    if Errno::from_io_error(&error) != Some(Errno::DQUOT) {
        return error;
    }

    QUOTA_ERRORS.fetch_add(1, Ordering::Relaxed);
    io::Error::new(io::ErrorKind::StorageFull, error)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How many descriptors and mappings this process has of files below `root`.
    fn references(root: &Path) -> (usize, usize) {
        let descriptors = fs::read_dir("/proc/self/fd").unwrap();
        let targets = descriptors.filter_map(|entry| fs::read_link(entry.ok()?.path()).ok());
        let mappings = fs::read_to_string("/proc/self/maps").unwrap();
        (targets.filter(|target| target.starts_with(root)).count(), mappings.matches(root.to_str().unwrap()).count())
    }

    #[test]
    fn only_an_exceeded_quota_is_counted_and_only_once() {
        for (errno, expected) in [(Errno::NOSPC, 0), (Errno::DQUOT, 1)] {
            let before = quota_errors();

            // The error of a direct write is converted by the writer, and again by the syncer.
            let error = storage_full_or(storage_full_or(errno.into()));

            assert_eq!(error.kind(), io::ErrorKind::StorageFull);
            assert_eq!(quota_errors() - before, expected);
        }
    }

    /// A broker with more partitions than descriptors halted, at every start again.
    #[test]
    fn more_files_are_unsynced_pinned_or_removed_than_can_be_open() {
        let root = tempfile::tempdir().unwrap();
        let mut disk = DirectoryDisk::new(root.path().to_owned(), FileIds::default());
        disk.descriptors = Descriptors::up_to(40);
        let path = |at: usize| LogPath::root().join(&at.to_string());
        let files: Vec<_> = (0..200).map(|at| disk.open(&path(at), OpenMode::New).unwrap()).collect();
        for &file in &files {
            disk.append(file, &[&file.0.to_be_bytes()]).unwrap();
        }
        let (open, mapped) = references(root.path());
        assert!(open < 40 && open + mapped >= 200, "unsynced files are held: {open} open, {mapped} mapped");

        let pins: Vec<_> = files.iter().map(|file| disk.pin(*file)).collect();
        disk.syncer().sync(&pins, &BTreeSet::new()).unwrap();
        for (at, file) in files.iter().enumerate() {
            disk.close(*file);
            disk.remove(&path(at)).unwrap();
        }
        for (file, pin) in files.iter().zip(&pins) {
            let mut bytes = [0; 8];
            pin.read_exact_at(0, &mut bytes).unwrap();
            assert_eq!(bytes, file.0.to_be_bytes(), "a pinned file is readable even after its removal");
        }
        assert!(matches!(references(root.path()), (..40, 0)));

        // A deleted topic kept its space until the shard happened to close another file.
        drop(pins);
        assert_eq!(references(root.path()), (0, 0));
        assert_eq!(fs::read_dir(root.path().join(SCRATCH_DIRECTORY)).unwrap().count(), 0);
    }

    #[test]
    fn headroom_is_given_back_and_changes_no_byte() {
        for cause in ["close", "trim", "idle", "full disk"] {
            let root = tempfile::tempdir().unwrap();
            let path = root.path().join("grows");
            let mut disk = DirectoryDisk::new(root.path().to_owned(), FileIds::default());
            let file = disk.open(&LogPath::root().join("grows"), OpenMode::New).unwrap();
            let bytes = vec![7; allocation::KEEP_SIZE_FROM_BYTES as usize + 1];
            let len = disk.append(file, &[&bytes]).unwrap();
            disk.node(file).bytes.allocation.await_request();
            disk.syncer().sync(&[disk.pin(file)], &BTreeSet::new()).unwrap();
            let has_headroom = || fs::metadata(&path).unwrap().blocks() * 512 > len + (1 << 16);
            assert!(has_headroom() && fs::read(&path).unwrap() == bytes, "{cause}");

            match cause {
                "close" => disk.close(file),
                "trim" => {
                    disk.trim(file);
                    disk.syncer().sync(&[disk.pin(file)], &BTreeSet::new()).unwrap();
                }
                "idle" => (0..allocation::IDLE_SWEEPS_MAX).for_each(|_| disk.preallocator.sweep(u64::MAX)),
                _ => disk.preallocator.sweep(0),
            }
            assert!(!has_headroom() && fs::read(&path).unwrap() == bytes, "{cause}");
        }
    }

    /// A start restores segments on one shard's disk, and another shard's goes on with them.
    #[test]
    fn a_file_that_was_closed_is_not_cut_when_its_last_pin_goes() {
        let root = tempfile::tempdir().unwrap();
        let [mut first, mut second] = [(); 2].map(|()| DirectoryDisk::new(root.path().to_owned(), FileIds::default()));
        let path = LogPath::root().join("segment");
        let file = first.open(&path, OpenMode::New).unwrap();
        first.append(file, &[&vec![7; allocation::KEEP_SIZE_FROM_BYTES as usize]]).unwrap();
        first.node(file).bytes.allocation.await_request();
        let pin = first.pin(file);
        first.close(file);
        let file = second.open(&path, OpenMode::Existing).unwrap();
        let len = second.append(file, &[b"acknowledged"]).unwrap();
        drop((pin, first));
        assert_eq!(fs::metadata(root.path().join("segment")).unwrap().len(), len);
    }

    fn read_pinned(pin: &Pin, pos: u64, len: usize) -> io::Result<String> {
        let mut bytes = vec![0; len];
        pin.read_exact_at(pos, &mut bytes).map(|()| String::from_utf8(bytes).unwrap())
    }

    /// A deposed leader truncates its log while responses to its former followers are still queued. Its shard copied
    /// and fsynced the whole segment, and the broker halted if the disk had no space for that.
    #[test]
    fn a_file_that_is_being_read_is_cut_in_place() {
        let root = tempfile::tempdir().unwrap();
        let mut disk = DirectoryDisk::new(root.path().to_owned(), FileIds::default());
        let file = disk.open(&LogPath::root().join("log"), OpenMode::New).unwrap();
        let inode = disk.inode(file);
        let mut pins = Vec::new();
        for (truncated_to, appended) in [(0, "abcdef"), (4, "1234"), (2, "xy")] {
            disk.truncate(file, truncated_to).unwrap();
            disk.append(file, &[appended.as_bytes()]).unwrap();
            pins.push(disk.pin(file));
        }
        assert_eq!(disk.inode(file), inode, "no copy is made");
        assert_eq!(fs::read(root.path().join("log")).unwrap(), b"abxy");
        for (pin, had) in pins.iter().zip(["abcdef", "abcd1234", "abxy"]) {
            for pos in 0..had.len() {
                assert_eq!(read_pinned(pin, pos as u64, had.len() - pos).unwrap(), had[pos..]);
            }
            assert_eq!(read_pinned(pin, 0, had.len() + 1).unwrap_err().kind(), io::ErrorKind::UnexpectedEof);
        }
    }

    /// The shard copied and fsynced the whole segment if it was pinned, and otherwise freed its blocks.
    #[test]
    fn a_lazy_truncation_is_left_to_the_next_sync_or_append() {
        for (is_pinned, is_synced) in [(false, false), (false, true), (true, false), (true, true)] {
            let root = tempfile::tempdir().unwrap();
            let path = root.path().join("log");
            let sparse = File::create(&path).unwrap();
            sparse.write_all_at(b"abc", 0).and_then(|()| sparse.set_len(1 << 30)).unwrap();
            let mut disk = DirectoryDisk::new(root.path().to_owned(), FileIds::default());
            let file = disk.open(&LogPath::root().join("log"), OpenMode::Existing).unwrap();
            let pin = is_pinned.then(|| disk.pin(file));
            disk.truncate_lazily(file, 2).unwrap();
            assert_eq!((disk.len(file).unwrap(), disk.read_at(file, 0, &mut [0; 9]).unwrap()), (2, 2));
            assert_eq!(fs::metadata(&path).unwrap().len(), 1 << 30);
            if is_synced {
                disk.syncer().sync(&[disk.pin(file)], &BTreeSet::new()).unwrap();
                assert_eq!(fs::read(&path).unwrap(), b"ab");
            }
            disk.append(file, &[b"xy"]).unwrap();
            assert_eq!(fs::read(&path).unwrap(), b"abxy");
            if let Some(pin) = pin {
                assert_eq!(read_pinned(&pin, 0, 2).unwrap(), "ab");
                assert_eq!(read_pinned(&pin, 2, 1).unwrap_err().kind(), io::ErrorKind::UnexpectedEof);
            }
        }
    }

    /// Every checkpoint of a log blocked the shard on an fsync.
    #[test]
    fn new_contents_get_their_name_with_the_next_sync_of_the_directory() {
        let root = tempfile::tempdir().unwrap();
        let mut disk = DirectoryDisk::new(root.path().to_owned(), FileIds::default());
        let (dir, path) = (LogPath::root().join("log"), LogPath::root().join("log").join("checkpoint"));
        disk.create_dir(&dir).unwrap();
        let sync = |disk: &DirectoryDisk| disk.syncer().sync(&[], &BTreeSet::from([dir.clone()])).unwrap();
        let found_after_a_crash = || fs::read(root.path().join("log/checkpoint")).ok();
        let read = |disk: &mut DirectoryDisk| highwater_core::disk::read_file(disk, &path, 100).unwrap().unwrap();
        disk.replace(&path, b"old").unwrap();
        assert_eq!((read(&mut disk), found_after_a_crash()), (b"old".to_vec(), None));
        sync(&disk);
        disk.replace(&path, b"new").unwrap();
        assert_eq!((read(&mut disk), found_after_a_crash()), (b"new".to_vec(), Some(b"old".to_vec())));
        sync(&disk);
        assert_eq!((read(&mut disk), found_after_a_crash()), (b"new".to_vec(), Some(b"new".to_vec())));
    }
}
