//! The tree of files and directories behind every [`SimDisk`](super::SimDisk) of one broker.

mod damage;
mod space;
mod unsynced;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};

use highwater_base::ids::FileId;
use highwater_storage::directory::PARTITIONS;
use highwater_storage::disk::{DirEntry, LogPath, OpenMode, Pin, Space};

use super::InodeId;
use super::directory::DirectoryImage;
use super::file::{Content, FileImage, ForgedBatches};
use super::pace::Calls;
use super::steps::LogStep;
use crate::digest::Digest;
use crate::rng::Stream;

const ROOT: InodeId = InodeId(0);

/// The size of the file system unless a fault fills it.
const CAPACITY: u64 = 1 << 40;

/// The unit of allocation: a full disk has no space for a small file either.
const BLOCK: u64 = 4096;

/// How often a read of a file that was written directly finds nothing in memory.
const CACHE_MISS_PER_MILLE: u32 = 30;

/// The prefix of every injected I/O error.
pub const INJECTED: &str = "injected";

/// The message of the error for a reached descriptor limit.
pub const OUT_OF_DESCRIPTORS: &str = "too many open files";

/// The faults of a file system; none by default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskFaults {
    /// How often an operation fails with an I/O error.
    pub error_per_mille: u32,
    /// How often a sync fails.
    pub sync_error_per_mille: u32,
    /// How often an operation that needs space fails with `ENOSPC`.
    pub full_per_mille: u32,
    /// The free space in bytes, counted from now.
    pub room: Option<u64>,
    /// The file descriptors for partitions. An open file needs one only while it has unsynced writes.
    pub descriptors: Option<u32>,
}

/// What a sync makes durable when it ends: each file and directory up to one of its operations.
#[derive(Debug)]
pub struct SyncScope {
    inodes: Vec<(InodeId, u64)>,
    /// Whether it covers only that one operation, as a write with `O_DSYNC` does.
    is_overwrite: bool,
}

#[derive(Debug)]
enum Inode {
    File(FileImage),
    Directory(DirectoryImage),
}

/// Whose name a file has taken.
#[derive(Clone, Debug)]
struct Replaced {
    /// The number of the change.
    seq: u64,
    /// The inode of the name at the directory's last sync.
    durable: Option<InodeId>,
    /// The inodes of the name since then, with the numbers of those changes.
    passing: Vec<(u64, InodeId)>,
}

#[derive(Debug)]
pub(super) struct FileSystem {
    inodes: BTreeMap<InodeId, Inode>,
    open: BTreeMap<FileId, InodeId>,
    inodes_made: u64,
    files_opened: u64,
    /// Numbers the operations, so that a sync covers what came before it.
    seq: u64,
    used: u64,
    capacity: u64,
    faults: DiskFaults,
    /// Files that have replaced others. A kill may undo the replacement.
    replaced: BTreeMap<InodeId, Replaced>,
    /// Whether faults are suspended.
    pub(super) is_undisturbed: bool,
    errors_fired: u64,
    refusals_fired: u64,
    pub(super) calls: Calls,
    /// How many files were recycled.
    pub(super) recycled: u64,
    pub(super) forged: ForgedBatches,
    /// The steps that logs have taken since the simulation last asked.
    pub(super) steps: BTreeSet<LogStep>,
    /// How many calls failed for lack of descriptors.
    pub(super) descriptors_denied: u64,
    /// Whether overwriting needs space, as after a reflink copy.
    pub(super) is_copy_on_write: bool,
    sync_failed: bool,
    rng: Stream,
    digest: Digest,
}

impl Replaced {
    /// Everything up to a change is durable; none if that is all.
    fn synced(mut self, upto: u64) -> Option<Self> {
        let synced = self.passing.iter().take_while(|(seq, _)| *seq <= upto).count();
        self.durable = self.passing.drain(..synced).next_back().map(|(_, inode)| inode).or(self.durable);
        (self.seq > upto).then_some(self)
    }
}

impl FileSystem {
    pub(super) fn new(rng: Stream) -> Self {
        Self {
            inodes: BTreeMap::from([(ROOT, Inode::Directory(DirectoryImage::default()))]),
            open: BTreeMap::new(),
            inodes_made: 0,
            files_opened: 0,
            seq: 0,
            used: 0,
            capacity: CAPACITY,
            faults: DiskFaults::default(),
            replaced: BTreeMap::new(),
            is_undisturbed: false,
            errors_fired: 0,
            refusals_fired: 0,
            calls: Calls::default(),
            recycled: 0,
            forged: ForgedBatches::default(),
            steps: BTreeSet::new(),
            descriptors_denied: 0,
            is_copy_on_write: false,
            sync_failed: false,
            rng,
            digest: Digest::default(),
        }
    }

    pub(super) fn set_faults(&mut self, faults: DiskFaults) {
        self.capacity = faults.room.map_or(CAPACITY, |room| self.used + room);
        self.faults = faults;
    }

    pub(super) fn wipe(&mut self) {
        self.note(b"wipe", &[]);
        self.inodes = BTreeMap::from([(ROOT, Inode::Directory(DirectoryImage::default()))]);
        self.open.clear();
        self.replaced.clear();
        self.used = 0;
        self.set_faults(self.faults);
    }

    pub(super) fn faults_fired(&self) -> (u64, u64) {
        (self.errors_fired, self.refusals_fired)
    }

    pub(super) fn used(&self) -> u64 {
        self.used
    }

    pub(super) fn unsynced_bytes(&self) -> u64 {
        let bytes = |inode: &Inode| if let Inode::File(file) = inode { file.unsynced_bytes() } else { 0 };
        self.inodes.values().map(bytes).sum()
    }

    pub(super) fn digest(&self) -> u64 {
        self.digest.value()
    }

    pub(super) fn open(&mut self, path: &LogPath, mode: OpenMode) -> io::Result<FileId> {
        self.maybe_fail()?;
        self.require_descriptor(path)?;
        let found = self.find(path);
        let inode = match (mode, found) {
            (OpenMode::Existing, Some(inode)) => inode,
            (OpenMode::Existing, None) => return Err(ErrorKind::NotFound.into()),
            (OpenMode::New, Some(_)) => return Err(ErrorKind::AlreadyExists.into()),
            (OpenMode::New, None) => {
                let parent = self.parent(path)?;
                self.reserve(BLOCK)?;
                let inode = self.make(|inode| Inode::File(FileImage::new(inode, Vec::new())));
                self.link(parent, path, Some(inode));
                inode
            }
        };
        if matches!(self.inodes[&inode], Inode::Directory(_)) {
            return Err(ErrorKind::IsADirectory.into());
        }
        self.note(b"open", path.as_str().as_bytes());
        self.files_opened += 1;
        let file = FileId(self.files_opened);
        self.open.insert(file, inode);
        Ok(file)
    }

    pub(super) fn close(&mut self, file: FileId) {
        let closed = self.open.remove(&file);
        assert!(closed.is_some(), "file {file} is closed, but it was not open");
    }

    pub(super) fn len(&mut self, file: FileId) -> io::Result<u64> {
        self.maybe_fail()?;
        Ok(self.file(file).len())
    }

    pub(super) fn append(&mut self, file: FileId, parts: &[&[u8]], is_direct: bool) -> io::Result<u64> {
        let len: usize = parts.iter().map(|part| part.len()).sum();
        let image = self.file(file);
        self.reserve(room(image.len() + len as u64).saturating_sub(room(image.stored_len())))?;
        if let Err(error) = self.maybe_fail() {
            let torn = parts.concat();
            let written = self.rng.index(len + 1);
            self.write(file, &[&torn[..written]], is_direct);
            return Err(error);
        }
        Ok(self.write(file, parts, is_direct))
    }

    fn write(&mut self, file: FileId, parts: &[&[u8]], is_direct: bool) -> u64 {
        parts.iter().for_each(|part| self.note(b"append", part));
        self.change_file(file, |image, seq| match is_direct {
            true => image.append_direct(seq, &parts.concat()),
            false => image.append(seq, parts),
        });
        self.file(file).len()
    }

    /// Applies the next operation to a file, and accounts for its space.
    fn change_file(&mut self, file: FileId, change: impl FnOnce(&mut FileImage, u64)) {
        self.seq += 1;
        let seq = self.seq;
        let image = self.file_mut(file);
        let before = room(image.stored_len());
        change(image, seq);
        let after = room(image.stored_len());
        if image.linked {
            self.used = self.used + after - before;
        }
    }

    pub(super) fn overwrite_direct(&mut self, file: FileId, pos: u64, bytes: &[u8]) -> io::Result<()> {
        self.maybe_fail()?;
        self.note(b"overwrite", bytes);
        self.change_file(file, |image, seq| image.overwrite_direct(seq, pos, bytes));
        Ok(())
    }

    pub(super) fn trim(&mut self, file: FileId) {
        self.note(b"trim", &[]);
        self.steps.extend(self.file(file).has_old_contents().then_some(LogStep::TrimsOldContents));
        self.change_file(file, FileImage::trim);
    }

    pub(super) fn recycle(&mut self, file: FileId) -> bool {
        let forged = self.forged.clone();
        let is_recycled = self.file_mut(file).recycle(forged);
        self.steps.extend(is_recycled.then_some(LogStep::ReusesSpare));
        self.recycled += u64::from(is_recycled);
        is_recycled
    }

    pub(super) fn overwrite(&mut self, file: FileId, pos: u64, bytes: &[u8]) -> io::Result<()> {
        self.maybe_fail()?;
        self.reserve_for_overwrite()?;
        self.write_over(self.open[&file], pos, bytes);
        Ok(())
    }

    /// Overwrites bytes of a file, which need not be open. Returns the sync that makes the write durable.
    pub(super) fn begin_overwrite(&mut self, path: &LogPath, pos: u64, bytes: &[u8]) -> SyncScope {
        let inode = self.find(path).expect("an overwritten file exists");
        self.write_over(inode, pos, bytes);
        SyncScope { inodes: vec![(inode, self.seq)], is_overwrite: true }
    }

    fn write_over(&mut self, inode: InodeId, pos: u64, bytes: &[u8]) {
        self.note(b"overwrite", bytes);
        self.seq += 1;
        let Some(Inode::File(image)) = self.inodes.get_mut(&inode) else { panic!("only files are overwritten") };
        image.overwrite(self.seq, pos, bytes);
    }

    pub(super) fn read_at(&mut self, file: FileId, pos: u64, out: &mut [u8]) -> io::Result<usize> {
        self.maybe_fail()?;
        Ok(self.file(file).read_at(pos, out, self.is_undisturbed))
    }

    pub(super) fn misses_cache(&mut self, file: FileId) -> bool {
        self.file(file).may_be_cold() && self.rng.chance(CACHE_MISS_PER_MILLE)
    }

    pub(super) fn truncate(&mut self, file: FileId, len: u64, apply: fn(&mut FileImage, u64, u64)) -> io::Result<()> {
        self.maybe_fail()?;
        self.note(b"truncate", &len.to_le_bytes());
        self.change_file(file, |image, seq| apply(image, seq, len));
        Ok(())
    }

    pub(super) fn pin(&self, file: FileId) -> Pin {
        self.file(file).content().clone()
    }

    pub(super) fn create_dir(&mut self, path: &LogPath) -> io::Result<()> {
        self.maybe_fail()?;
        match self.find(path).map(|inode| &self.inodes[&inode]) {
            Some(Inode::Directory(_)) => return Ok(()),
            Some(Inode::File(_)) => return Err(ErrorKind::AlreadyExists.into()),
            None => {}
        }
        let parent = self.parent(path)?;
        self.reserve(BLOCK)?;
        self.note(b"mkdir", path.as_str().as_bytes());
        let inode = self.make(|_| Inode::Directory(DirectoryImage::default()));
        self.link(parent, path, Some(inode));
        Ok(())
    }

    pub(super) fn list(&mut self, dir: &LogPath) -> io::Result<Vec<DirEntry>> {
        self.maybe_fail()?;
        let inode = self.find(dir).ok_or(ErrorKind::NotFound)?;
        let entry = |(name, inode): (&String, &InodeId)| DirEntry {
            name: name.clone(),
            is_dir: matches!(self.inodes[inode], Inode::Directory(_)),
        };
        Ok(self.directory(inode)?.names().iter().map(entry).collect())
    }

    pub(super) fn rename(&mut self, from: &LogPath, to: &LogPath) -> io::Result<()> {
        self.maybe_fail()?;
        let inode = self.find(from).ok_or(ErrorKind::NotFound)?;
        let (old_parent, new_parent) = (self.parent(from)?, self.parent(to)?);
        if to.as_str().strip_prefix(from.as_str()).is_some_and(|rest| rest.starts_with('/')) {
            return Err(ErrorKind::InvalidInput.into());
        }
        if let Some(replaced) = self.find(to) {
            if replaced == inode {
                return Ok(());
            }
            match (&self.inodes[&inode], &self.inodes[&replaced]) {
                (Inode::Directory(_), Inode::File(_)) => return Err(ErrorKind::NotADirectory.into()),
                (Inode::File(_), Inode::Directory(_)) => return Err(ErrorKind::IsADirectory.into()),
                (Inode::Directory(_), Inode::Directory(_)) | (Inode::File(_), Inode::File(_)) => {}
            }
            self.check_removable(replaced)?;
            self.unlink(replaced);
        } else {
            self.reserve(BLOCK)?;
        }
        self.replaced.remove(&inode);
        self.note(b"rename", from.as_str().as_bytes());
        self.note(b"to", to.as_str().as_bytes());
        self.seq += 1;
        let gone = (from.name().to_owned(), None);
        let there = (to.name().to_owned(), Some(inode));
        if old_parent == new_parent {
            self.change_names(old_parent, vec![gone, there], None);
            return Ok(());
        }
        self.change_names(old_parent, vec![gone], Some(new_parent));
        self.change_names(new_parent, vec![there], Some(old_parent));
        Ok(())
    }

    pub(super) fn remove(&mut self, path: &LogPath) -> io::Result<()> {
        self.maybe_fail()?;
        let inode = self.find(path).ok_or(ErrorKind::NotFound)?;
        let parent = self.parent(path)?;
        self.check_removable(inode)?;
        self.note(b"remove", path.as_str().as_bytes());
        self.replaced.remove(&inode);
        self.unlink(inode);
        self.link(parent, path, None);
        Ok(())
    }

    pub(super) fn replace(&mut self, path: &LogPath, bytes: &[u8]) -> io::Result<()> {
        self.maybe_fail()?;
        let parent = self.parent(path)?;
        let old = self.find(path);
        if old.is_some_and(|inode| matches!(self.inodes[&inode], Inode::Directory(_))) {
            return Err(ErrorKind::IsADirectory.into());
        }
        self.reserve(room(bytes.len() as u64).max(BLOCK))?;
        self.note(b"replace", path.as_str().as_bytes());
        self.note(b"with", bytes);
        old.into_iter().for_each(|inode| self.unlink(inode));
        let (durable, passing) = match old.and_then(|old| Some((old, self.replaced.remove(&old)?))) {
            None => (old, Vec::new()),
            Some((old, Replaced { seq, durable, mut passing })) => {
                passing.push((seq, old));
                (durable, passing)
            }
        };
        let inode = self.make(|inode| Inode::File(FileImage::new(inode, bytes.to_vec())));
        self.used += room(bytes.len() as u64);
        self.link(parent, path, Some(inode));
        self.replaced.insert(inode, Replaced { seq: self.seq, durable, passing });
        Ok(())
    }

    pub(super) fn space(&mut self) -> io::Result<Space> {
        self.maybe_fail()?;
        Ok(Space { total: self.capacity, usable: self.capacity.saturating_sub(self.used), inodes: None })
    }

    pub(super) fn submit(&self, files: &[Pin], directories: &[LogPath]) -> SyncScope {
        let files = files.iter().map(|pin| {
            let content = pin.as_any().downcast_ref::<Content>().expect("every pin comes from this disk");
            (content.inode, content.retired_by().unwrap_or(self.seq + 1) - 1)
        });
        let directories = directories.iter().filter_map(|path| Some((self.find(path)?, self.seq)));
        SyncScope { inodes: files.chain(directories).collect(), is_overwrite: false }
    }

    pub(super) fn complete(&mut self, scope: &SyncScope) -> io::Result<()> {
        if self.rng_chance(self.faults.sync_error_per_mille) {
            self.errors_fired += 1;
            self.sync_failed = true;
            for (inode, upto) in &scope.inodes {
                if let Some(Inode::File(file)) = self.inodes.get_mut(inode) {
                    file.fail_sync(*upto, &mut self.rng);
                }
            }
            return Err(io::Error::other(format!("{INJECTED}: the device lost a write")));
        }
        for (inode, upto) in &scope.inodes {
            match self.inodes.get_mut(inode) {
                Some(Inode::File(file)) if scope.is_overwrite => file.make_overwrite_durable(*upto),
                Some(_) | None => self.make_durable(*inode, *upto),
            }
        }
        Ok(())
    }

    /// Marks the changes to a file or directory up to an operation as durable, with the other halves of its renames.
    fn make_durable(&mut self, inode: InodeId, upto: u64) {
        let mut pending = vec![(inode, upto)];
        while let Some((inode, upto)) = pending.pop() {
            match self.inodes.get_mut(&inode) {
                Some(Inode::File(file)) => file.make_durable(upto),
                Some(Inode::Directory(directory)) => {
                    let inside = self.replaced.extract_if(.., |inode, _| directory.has(*inode));
                    let left = inside.filter_map(|(inode, replaced)| Some((inode, replaced.synced(upto)?)));
                    let left: Vec<_> = left.collect();
                    self.replaced.extend(left);
                    pending.extend(directory.make_durable(upto));
                }
                None => {}
            }
        }
    }

    pub(super) fn kill(&mut self) -> bool {
        self.note(b"kill", &[]);
        self.open.clear();
        for inode in self.inodes.values_mut() {
            let Inode::File(file) = inode else { continue };
            let before = room(file.stored_len());
            file.lose_staged(&mut self.rng);
            if file.linked {
                self.used = self.used + room(file.stored_len()) - before;
            }
        }
        self.undo_replacements();
        std::mem::take(&mut self.sync_failed)
    }

    /// Of the files that were replaced since their directories were synced, some have the old contents.
    fn undo_replacements(&mut self) {
        for (inode, Replaced { durable: earlier, passing, .. }) in std::mem::take(&mut self.replaced) {
            if !self.rng.chance(500) {
                continue;
            }
            let files: Vec<_> = passing.into_iter().map(|(_, inode)| inode).chain([inode]).collect();
            let mut directories = self.inodes.values_mut().filter_map(|inode| match inode {
                Inode::Directory(directory) => Some(directory),
                Inode::File(_) => None,
            });
            if !directories.any(|directory| directory.take_back(&files, earlier)) {
                continue;
            }
            self.note(b"taken back", &inode.0.to_le_bytes());
            self.unlink(inode);
            if let Some(Inode::File(file)) = earlier.and_then(|earlier| self.inodes.get_mut(&earlier)) {
                file.linked = true;
                self.used += room(file.stored_len());
            }
        }
    }

    pub(super) fn lose_power(&mut self) {
        self.open.clear();
        self.replaced.clear();
        self.sync_failed = false;
        let survived = self.surviving_names();
        self.inodes = surviving(&self.inodes, &survived, |file| file.after_power_loss(&mut self.rng));
        self.used = used(&self.inodes);
        // A file system reuses blocks only once their release is durable, so no other process has taken those of the
        // files that have returned.
        self.capacity = self.capacity.max(self.used);
        self.note(b"power loss", &self.used.to_le_bytes());
    }

    /// Draws which unsynced changes of names a loss of power leaves: none, all, the oldest, or any.
    fn surviving_names(&mut self) -> BTreeSet<u64> {
        let directories = self.inodes.values().filter_map(|inode| match inode {
            Inode::Directory(directory) => Some(directory.unsynced()),
            Inode::File(_) => None,
        });
        let unsynced: BTreeSet<u64> = directories.flatten().collect();
        match self.rng.below(4) {
            0 => BTreeSet::new(),
            1 => unsynced,
            2 => {
                let kept = self.rng.index(unsynced.len() + 1);
                unsynced.into_iter().take(kept).collect()
            }
            _ => unsynced.into_iter().filter(|_| self.rng.chance(500)).collect(),
        }
    }

    /// Draws an I/O error.
    fn maybe_fail(&mut self) -> io::Result<()> {
        if !self.is_undisturbed && self.rng_chance(self.faults.error_per_mille) {
            self.errors_fired += 1;
            return Err(io::Error::other(format!("{INJECTED}: the device failed")));
        }
        Ok(())
    }

    /// Fails if a partition's file is to be opened, and all descriptors for those are in use.
    fn require_descriptor(&mut self, path: &LogPath) -> io::Result<()> {
        let is_limited = |path: &LogPath| path.as_str().starts_with(PARTITIONS);
        let Some(max) = self.faults.descriptors.filter(|_| is_limited(path) && !self.is_undisturbed) else {
            return Ok(());
        };
        let is_dirty = |inode: &InodeId| matches!(&self.inodes[inode], Inode::File(file) if file.is_dirty());
        let in_use: BTreeSet<_> = self.open.values().copied().filter(is_dirty).collect();
        let limited = || self.walk().iter().filter(|(path, inode)| is_limited(path) && in_use.contains(*inode)).count();
        if in_use.len() < max as usize || limited() < max as usize {
            return Ok(());
        }
        self.refusals_fired += 1;
        self.descriptors_denied += 1;
        Err(io::Error::new(ErrorKind::QuotaExceeded, OUT_OF_DESCRIPTORS))
    }

    /// Fails if the bytes do not fit.
    fn reserve(&mut self, bytes: u64) -> io::Result<()> {
        if self.used + bytes > self.capacity || self.rng_chance(self.faults.full_per_mille) {
            self.refusals_fired += 1;
            return Err(ErrorKind::StorageFull.into());
        }
        Ok(())
    }

    /// Draws no random number at a probability of zero, so that a disk without faults costs nothing.
    fn rng_chance(&mut self, per_mille: u32) -> bool {
        per_mille > 0 && self.rng.chance(per_mille)
    }

    fn note(&mut self, verb: &[u8], subject: &[u8]) {
        self.digest.bytes(verb);
        self.digest.bytes(subject);
    }

    fn make(&mut self, inode: impl FnOnce(InodeId) -> Inode) -> InodeId {
        self.inodes_made += 1;
        let id = InodeId(self.inodes_made);
        self.inodes.insert(id, inode(id));
        id
    }

    fn find(&self, path: &LogPath) -> Option<InodeId> {
        path.as_str().split('/').filter(|name| !name.is_empty()).try_fold(ROOT, |dir, name| match &self.inodes[&dir] {
            Inode::Directory(directory) => directory.names().get(name).copied(),
            Inode::File(_) => None,
        })
    }

    fn parent(&self, path: &LogPath) -> io::Result<InodeId> {
        let parent = path.parent().ok_or(ErrorKind::InvalidInput)?;
        let inode = self.find(&parent).ok_or(ErrorKind::NotFound)?;
        self.directory(inode).map(|_| inode)
    }

    fn directory(&self, inode: InodeId) -> io::Result<&DirectoryImage> {
        match &self.inodes[&inode] {
            Inode::Directory(directory) => Ok(directory),
            Inode::File(_) => Err(ErrorKind::NotADirectory.into()),
        }
    }

    /// Points the last component of a path at an inode, or removes it.
    fn link(&mut self, parent: InodeId, path: &LogPath, inode: Option<InodeId>) {
        self.seq += 1;
        self.change_names(parent, vec![(path.name().to_owned(), inode)], None);
    }

    fn change_names(&mut self, dir: InodeId, changes: Vec<(String, Option<InodeId>)>, partner: Option<InodeId>) {
        let Some(Inode::Directory(directory)) = self.inodes.get_mut(&dir) else {
            panic!("only a directory has names");
        };
        directory.change(self.seq, changes, partner);
    }

    fn check_removable(&self, inode: InodeId) -> io::Result<()> {
        match &self.inodes[&inode] {
            Inode::Directory(directory) if !directory.names().is_empty() => Err(ErrorKind::DirectoryNotEmpty.into()),
            Inode::Directory(_) | Inode::File(_) => Ok(()),
        }
    }

    /// Removes a name of the inode, whose bytes use no space from now on.
    fn unlink(&mut self, inode: InodeId) {
        if let Some(Inode::File(file)) = self.inodes.get_mut(&inode) {
            file.linked = false;
            self.used -= room(file.stored_len());
        }
    }

    fn file(&self, file: FileId) -> &FileImage {
        let inode = self.open.get(&file).expect("a file is open when it is used");
        let Inode::File(image) = &self.inodes[inode] else { panic!("only files are open") };
        image
    }

    fn file_mut(&mut self, file: FileId) -> &mut FileImage {
        let inode = self.open.get(&file).expect("a file is open when it is used");
        let Some(Inode::File(image)) = self.inodes.get_mut(inode) else { panic!("only files are open") };
        image
    }
}

/// The file system in which these directory changes survive, with the file contents that `bytes` returns.
fn surviving(
    inodes: &BTreeMap<InodeId, Inode>,
    names: &BTreeSet<u64>,
    mut bytes: impl FnMut(&FileImage) -> Vec<u8>,
) -> BTreeMap<InodeId, Inode> {
    let mut found = BTreeMap::new();
    let mut pending = vec![ROOT];
    while let Some(id) = pending.pop() {
        // Two names may lead to one inode, if the second of two renames across directories survived alone.
        let Some(inode) = inodes.get(&id).filter(|_| !found.contains_key(&id)) else { continue };
        let inode = match inode {
            Inode::Directory(directory) => {
                let directory = directory.after_power_loss(names);
                pending.extend(directory.names().values());
                Inode::Directory(directory)
            }
            Inode::File(file) => Inode::File(file.survivor(&mut bytes)),
        };
        found.insert(id, inode);
    }
    found
}

/// The space that these files use.
fn used(inodes: &BTreeMap<InodeId, Inode>) -> u64 {
    inodes.values().map(|inode| if let Inode::File(file) = inode { room(file.stored_len()) } else { 0 }).sum()
}

/// The space that a file of this length uses.
fn room(len: u64) -> u64 {
    len.next_multiple_of(BLOCK)
}
