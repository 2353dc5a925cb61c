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
//! * Only a [`Syncer`], an [`Overwriter`] and the threads of `removal` and `writeback` block on the device. The
//!   exceptions are a read that misses the page cache, which `cache` makes rare; a removal while descriptors are
//!   scarce; a truncation that is not lazy; a rename that `moves` has to emulate; and any other change of a file whose
//!   direct appends or lazy truncation are outstanding.

mod cache;
mod direct;
mod moves;
mod names;
mod node;
mod open_file;
mod overwriter;
mod parallel_sync;
mod removal;
mod replacements;
mod storage;
mod syncer;
mod waits;
mod writeback;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::io::IoSlice;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use highwater_core::Disk;
use highwater_core::disk::{Block, DirEntry, LogPath, OpenMode, Pin, Space};
use highwater_core::ids::FileId;
use rustix::io::Errno;

pub use self::cache::{is_cached, prefetch, read_ahead_range};
use self::direct::{DirectTail, SlabPool, Stager};
pub(crate) use self::moves::complete_all as complete_moves;
use self::names::Names;
use self::node::Node;
pub use self::open_file::{Descriptors, OpenFile, Source};
pub use self::overwriter::Overwriter;
use self::replacements::Replacements;
pub use self::storage::{DataDirectory, MakeDurable, OverwriteDurably, ShardStorage, Storage};
pub use self::syncer::Syncer;
pub use self::waits::{DiskWaits, Thread, Waited, Waiter};

/// The subdirectory in which files are written before they replace others.
pub(crate) const SCRATCH_DIRECTORY: &str = ".scratch";

/// Parts of one vectored write: the kernel takes at most 1024 (`IOV_MAX`).
const PARTS_PER_WRITE: usize = 1024;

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
    /// Files opened since idle descriptors were last closed.
    opened: AtomicUsize,
    waiter: Waiter,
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
            root,
            files: BTreeMap::new(),
            nodes: BTreeMap::new(),
            names: Names::default(),
            lingering: BTreeSet::new(),
            replacements: Replacements::default(),
            ids,
            descriptors: Descriptors::of_process(),
            opened: AtomicUsize::new(0),
            waiter: Waiter::default(),
            stager: None,
        }
    }

    /// Reports to `waiter` how long calls to this disk block.
    #[must_use]
    pub fn watched_by(self, waiter: Waiter) -> Self {
        Self { waiter, ..self }
    }

    fn with_direct_io(self, slabs: Option<SlabPool>) -> Self {
        Self { stager: slabs.map(Stager::new), ..self }
    }

    /// A syncer for the files written through this disk.
    pub fn syncer(&self) -> Syncer {
        Syncer::new(self.root.clone(), self.replacements.clone())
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
    fn active_tail(&mut self, file: FileId) -> io::Result<Option<Arc<DirectTail>>> {
        let node = self.node(file);
        let active = node.bytes.tail().filter(|tail| tail.is_active());
        if active.is_some() || self.stager.is_none() {
            return Ok(active.cloned());
        }
        self.open_for_append(node)?;
        let direct = direct::reopen(&*node.bytes.file()?).ok();
        let Some(direct) = direct.filter(|direct| !self.descriptors.are_scarce(direct)) else { return Ok(None) };
        let node = self.node_mut(file);
        // From now on a trim releases the preallocated space.
        node.reserved = 0;
        let tail = node.bytes.tail_or_new(node.len);
        tail.activate(&node.bytes, direct)?;
        Ok(Some(Arc::clone(tail)))
    }

    /// A new file in the scratch directory.
    fn scratch(&self) -> io::Result<(PathBuf, File)> {
        let directory = self.root.join(SCRATCH_DIRECTORY);
        fs::create_dir_all(&directory).map_err(storage_full_or)?;
        let path = directory.join(self.ids.draw().to_string());
        let file = self.with_descriptor(|| File::options().read(true).write(true).create_new(true).open(&path))?;
        Ok((path, file))
    }

    /// Opens a file, and returns the path at which it can be reopened; `None` for a pending replacement.
    fn open_file(&self, path: &LogPath, mode: OpenMode) -> io::Result<(File, Option<PathBuf>)> {
        let mut options = File::options();
        options.read(true).write(true).create_new(mode == OpenMode::New);
        let waiting = self.replacements.lock();
        let (found, again) = match waiting.contents_of(path) {
            Some(_) if mode == OpenMode::New => return Err(io::ErrorKind::AlreadyExists.into()),
            Some(contents) => (contents.to_owned(), None),
            None => (self.absolute(path), Some(self.absolute(path))),
        };
        self.with_descriptor(|| options.open(&found)).map(|file| (file, again))
    }

    /// Calls `open`. If descriptors have run out, closes idle files and retries once.
    fn with_descriptor<T>(&self, open: impl Fn() -> io::Result<T>) -> io::Result<T> {
        let opened = match open() {
            Err(error) if open_file::is_out_of_descriptors(&error) => {
                self.close_idle();
                open()
            }
            opened => opened,
        };
        opened.map_err(|error| match open_file::is_out_of_descriptors(&error) {
            true => self.descriptors.exhausted(),
            false => storage_full_or(error),
        })
    }

    /// Lets the core have another file, if enough descriptors are left for everything else.
    fn admit(&self, file: File) -> io::Result<File> {
        self.note_opened(&file);
        if self.descriptors.admit_file(&file).is_ok() {
            return Ok(file);
        }
        self.close_idle();
        // The duplicate gets the lowest descriptor number that was just freed.
        let file = file.try_clone()?;
        self.descriptors.admit_file(&file).map(|()| file)
    }

    /// The file behind a node, which may have to be opened again.
    fn file_of(&self, node: &Node) -> io::Result<Arc<File>> {
        if node.bytes.is_open() {
            return node.bytes.file();
        }
        let file = self.with_descriptor(|| node.bytes.file())?;
        self.note_opened(&file);
        if self.descriptors.admit_file(&file).is_ok() {
            return Ok(file);
        }
        drop(file);
        self.close_idle();
        self.with_descriptor(|| node.bytes.file())
    }

    fn read_with(&self, file: FileId, pos: u64, out: &mut [u8], read_file: open_file::ReadFile) -> io::Result<usize> {
        let _waits = self.waiter.wait();
        let node = self.node(file);
        self.file_of(node)?;
        node.bytes.read_at(pos, out, read_file)
    }

    /// Opens a file again for an append. It then keeps its descriptor until a sync, so it may take none of those that
    /// the sync needs.
    fn open_for_append(&self, node: &Node) -> io::Result<()> {
        if node.bytes.is_open() {
            return Ok(());
        }
        let admitted = self.descriptors.admit_file(&*self.file_of(node)?);
        admitted.inspect_err(|_| node.bytes.close_if_idle())
    }

    /// Counts an opened file, and closes idle ones if descriptors are scarce.
    fn note_opened(&self, file: &File) {
        let opened = self.opened.fetch_add(1, Ordering::Relaxed);
        if self.descriptors.are_scarce(file) && opened > self.nodes.len() / 8 {
            self.close_idle();
        }
    }

    /// Closes the descriptors of idle files.
    fn close_idle(&self) {
        self.opened.store(0, Ordering::Relaxed);
        self.nodes.values().for_each(|node| node.bytes.close_if_idle());
    }

    /// Keeps the files at or below `path` open, before their paths become invalid.
    fn keep_open(&self, path: &LogPath) -> io::Result<()> {
        self.names.within(path).iter().try_for_each(|(_, inode)| self.nodes[inode].bytes.keep())
    }

    /// Closes files that are no longer open or pinned.
    fn forget_unpinned(&mut self) {
        let Self { nodes, names, lingering, .. } = self;
        lingering.retain(|inode| {
            let node = nodes.get_mut(inode).expect("a lingering file has a node");
            let is_pinned = Arc::get_mut(&mut node.bytes).is_none();
            if !is_pinned {
                names.note(*inode, node.path.take(), None);
                nodes.remove(inode);
            }
            is_pinned
        });
    }

    /// Keeps the paths of open files true after `from` has become `to`.
    fn note_rename(&mut self, from: &LogPath, to: &LogPath) {
        self.note_gone(to);
        for (path, inode) in self.names.within(from) {
            self.set_path(inode, rebased(&path, from, to));
            // A file inside a renamed directory may be a pending replacement, which has no path yet.
            if path == *from {
                self.nodes[&inode].bytes.move_to(self.absolute(to));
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
        gone.for_each(|(_, inode)| self.set_path(inode, None));
    }

    fn set_path(&mut self, inode: Inode, path: Option<LogPath>) {
        let before = std::mem::replace(&mut self.node_of(inode).path, path.clone());
        self.names.note(inode, before, path);
    }
}

impl Disk for DirectoryDisk {
    fn open(&mut self, path: &LogPath, mode: OpenMode) -> io::Result<FileId> {
        let _waits = self.waiter.wait();
        let (file, again) = self.open_file(path, mode)?;
        let file = self.admit(file).inspect_err(|_| {
            if let Some(made) = again.as_ref().filter(|_| mode == OpenMode::New) {
                discard(made);
            }
        })?;
        let metadata = file.metadata()?;
        let (inode, len) = (inode_of(&metadata), metadata.len());
        let node = self.nodes.entry(inode).or_insert_with(|| {
            self.names.note(inode, None, Some(path.clone()));
            let bytes = Arc::new(OpenFile::new(file, again));
            Node { bytes, path: Some(path.clone()), len, reserved: len, handles: 0 }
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
            node.stop_growing();
            self.lingering.insert(inode);
            self.forget_unpinned();
        }
    }

    fn len(&self, file: FileId) -> io::Result<u64> {
        Ok(self.node(file).len)
    }

    fn append(&mut self, file: FileId, parts: &[&[u8]]) -> io::Result<u64> {
        let _waits = self.waiter.wait();
        self.open_for_append(self.node(file))?;
        self.node_mut(file).append(parts)
    }

    fn overwrite(&mut self, file: FileId, pos: u64, bytes: &[u8]) -> io::Result<()> {
        let _waits = self.waiter.wait();
        let node = self.node(file);
        assert!(pos + bytes.len() as u64 <= node.len, "only bytes that are there are written over");
        self.file_of(node)?;
        node.bytes.file_to_write()?.write_all_at(bytes, pos)
    }

    fn read_at(&self, file: FileId, pos: u64, out: &mut [u8]) -> io::Result<usize> {
        self.read_with(file, pos, out, File::read_at)
    }

    fn read_cached(&self, file: FileId, pos: u64, out: &mut [u8]) -> io::Result<usize> {
        self.read_with(file, pos, out, cache::read_cached)
    }

    fn truncate(&mut self, file: FileId, len: u64) -> io::Result<()> {
        let _waits = self.waiter.wait();
        self.file_of(self.node(file))?;
        let node = self.node_mut(file);
        if node.shorten(len)? { node.release_reserve() } else { Ok(()) }
    }

    fn truncate_lazily(&mut self, file: FileId, len: u64) -> io::Result<()> {
        let _waits = self.waiter.wait();
        self.file_of(self.node(file))?;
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
        for entry in fs::read_dir(self.absolute(dir))? {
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
        self.forget_unpinned();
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
        self.keep_open(path)?;
        // Many files may wait for one sync.
        let kept = Some(file).filter(|file| !self.descriptors.are_scarce(file));
        self.replacements.lock().insert(path, scratch, kept);
        self.note_gone(path);
        Ok(())
    }

    fn space(&self) -> io::Result<Space> {
        let stat = rustix::fs::statvfs(&self.root)?;
        Ok(Space {
            total: stat.f_blocks.saturating_mul(stat.f_frsize),
            usable: stat.f_bavail.saturating_mul(stat.f_frsize),
        })
    }

    fn has_direct_io(&self) -> bool {
        self.stager.is_some()
    }

    fn append_direct(&mut self, file: FileId, parts: &[&[u8]]) -> io::Result<u64> {
        let _waits = self.waiter.wait();
        let tail = self.active_tail(file)?.zip(self.stager.as_mut());
        let Some(len) = tail.and_then(|(tail, stager)| tail.append(stager, parts)) else {
            return self.append(file, parts);
        };
        self.node_mut(file).len = len;
        Ok(len)
    }

    fn overwrite_direct(&mut self, file: FileId, pos: u64, block: &Block) -> io::Result<()> {
        let _waits = self.waiter.wait();
        let Some(tail) = self.active_tail(file)? else { return self.overwrite(file, pos, block) };
        tail.overwrite(pos, block);
        Ok(())
    }

    fn trim(&mut self, file: FileId) {
        self.node(file).bytes.tail().inspect(|tail| tail.request_trim());
    }

    fn recycle(&mut self, file: FileId) -> bool {
        let is_enabled = self.has_direct_io();
        let node = self.node_mut(file);
        let is_free = is_enabled && Arc::get_mut(&mut node.bytes).is_some();
        if is_free {
            (node.len, node.reserved) = (0, 0);
            node.bytes.tail_or_new(0).reset(0, true);
        }
        is_free
    }
}

/// Whether a call that is only an optimization failed because the kernel, a sandbox or the file system lacks it.
pub fn is_unsupported(errno: Errno) -> bool {
    matches!(errno, Errno::NOSYS | Errno::OPNOTSUPP | Errno::INVAL | Errno::PERM | Errno::ACCESS)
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

/// Treats an exceeded disk quota as a full disk.
fn storage_full_or(error: io::Error) -> io::Error {
    match error.kind() {
        io::ErrorKind::QuotaExceeded => io::Error::new(io::ErrorKind::StorageFull, error),
        _ => error,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A broker with more partitions than descriptors halted, at every start again.
    #[test]
    fn more_files_are_used_than_can_be_open() {
        let root = tempfile::tempdir().unwrap();
        let mut disk = DirectoryDisk::new(root.path().to_owned(), FileIds::default());
        let first = File::open(root.path()).unwrap();
        disk.descriptors = Descriptors::up_to(2 * (open_file::number(&first) + 20));
        let path = |at: usize| LogPath::root().join(&at.to_string());
        let sync = |disk: &DirectoryDisk, file| disk.syncer().sync(&[disk.pin(file)], &BTreeSet::new()).unwrap();
        let files: Vec<_> = (0..500).map(|at| disk.open(&path(at), OpenMode::New).unwrap()).collect();
        for &file in &files {
            disk.append(file, &[&file.0.to_be_bytes()]).unwrap();
            sync(&disk, file);
        }
        let open = disk.nodes.values().filter(|node| node.bytes.is_open()).count();
        assert!(open < 250, "{open} are open");
        let pins: Vec<_> = files.iter().map(|file| disk.pin(*file)).collect();
        (0..500).step_by(2).for_each(|at| disk.remove(&path(at)).unwrap());
        for (file, pin) in files.iter().zip(&pins) {
            let mut bytes = [0; 8];
            pin.read_exact_at(0, &mut bytes).unwrap();
            assert_eq!(bytes, file.0.to_be_bytes(), "a pinned file is readable even after its removal");
        }
    }

    #[test]
    fn room_ahead_of_a_file_is_given_back_and_changes_no_byte() {
        let root = tempfile::tempdir().unwrap();
        let mut disk = DirectoryDisk::new(root.path().to_owned(), FileIds::default());
        let path = LogPath::root().join("grows");
        let file = disk.open(&path, OpenMode::New).unwrap();
        let chunk = vec![7; 1 << 20];
        for _ in 0..9 {
            disk.append(file, &[&chunk, b"!"]).unwrap();
        }
        let written = || fs::metadata(root.path().join("grows")).unwrap();
        let len = 9 * (chunk.len() as u64 + 1);
        assert_eq!((disk.len(file).unwrap(), written().len()), (len, len));
        assert!(disk.node(file).reserved > len);
        drop(disk);
        assert_eq!(written().len(), len);
        assert!(written().blocks() * 512 < len + (1 << 16), "the file keeps no room that it does not use");
        let bytes = fs::read(root.path().join("grows")).unwrap();
        assert!(bytes.chunks(chunk.len() + 1).all(|part| part[..chunk.len()] == chunk && part[chunk.len()] == b'!'));
    }

    /// A start restores segments on one shard's disk, and another shard's goes on with them.
    #[test]
    fn a_file_that_was_closed_is_not_cut_when_its_last_pin_goes() {
        let root = tempfile::tempdir().unwrap();
        let [mut first, mut second] = [(); 2].map(|()| DirectoryDisk::new(root.path().to_owned(), FileIds::default()));
        let path = LogPath::root().join("segment");
        let file = first.open(&path, OpenMode::New).unwrap();
        first.append(file, &[&vec![7; node::RESERVE_FROM_BYTES as usize]]).unwrap();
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
