//! The file system interface of the core.
//!
//! A `Disk` offers files and directories below one data directory, not logs. Recovery is straight-line code over this
//! trait, and runs unchanged on the real and the simulated file system.
//!
//! Contract:
//! * Operations apply in call order and are visible to later reads at once.
//! * Nothing is durable until a *later* [`SyncRequest`] that names the file (for its bytes and length) or the directory
//!   (for its entries) has completed.
//! * After power loss, any subset of the unsynced sectors, lengths, truncations and names may have survived.
//! * `append`, `open` with a creating mode, `create_dir`, `rename` and `replace` may fail for lack of space
//!   ([`io::ErrorKind::StorageFull`]), and then they change nothing. The same holds for any operation that hits the
//!   limit of open files ([`io::ErrorKind::QuotaExceeded`], whose message names the limit).
//! * Overwriting needs space where blocks are copied on write. If it fails for that, any part may have been written.
//! * A sync that lacks space is [postponed](SyncPostponed).
//!
//! A disk that [has direct I/O](Disk::has_direct_io) adds to that:
//! * What is written directly may be only in the process's memory until it is synced, so a killed process may lose any
//!   part of it. A sync costs less in return.
//! * A file that was appended to directly is *padded*: the next process to open it may find zeros after its end. If it
//!   was [recycled](Disk::recycle), it may find arbitrary bytes there, and in the place of unsynced appends.
//! * The padding is gone once a [trim](Disk::trim) or a truncation has been synced.

mod durable;
pub mod memory;
pub mod reserve;
mod slice;
pub mod space;

use std::any::Any;
use std::fmt;
use std::io;
use std::sync::Arc;

pub use durable::{Overwrite, SyncPostponed, SyncRequest, TailSlot};
use highwater_base::ids::FileId;
pub use slice::{CacheMiss, EncryptedRun, FileSlice, Unreadable, is_corruption};

/// The unit of direct I/O.
pub type Block = [u8; crate::wal::BLOCK_BYTES as usize];

/// How [`Disk::open`] treats a file that is or is not there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenMode {
    /// The file must exist; else [`io::ErrorKind::NotFound`].
    Existing,
    /// The file must not exist; else [`io::ErrorKind::AlreadyExists`].
    New,
}

/// A path below the data directory: names joined by `/`, no `.`, no `..`, not absolute, possibly empty (the root).
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LogPath(String);

impl LogPath {
    /// The data directory itself.
    pub fn root() -> Self {
        Self(String::new())
    }

    /// The entry `name` of this directory.
    ///
    /// # Panics
    /// If `name` is empty, `.` or `..`, or holds a `/` or a NUL: names are made by the core, never by a client.
    #[must_use]
    pub fn join(&self, name: &str) -> Self {
        assert!(!matches!(name, "" | "." | ".."), "{name:?} does not name an entry");
        assert!(!name.contains(['/', '\0']), "{name:?} would leave its directory");
        if self.0.is_empty() { Self(name.to_owned()) } else { Self([&self.0, "/", name].concat()) }
    }

    /// The path that [`Self::as_str`] shows like this; none if the text is no path of an entry.
    pub fn parse(text: &str) -> Option<Self> {
        let is_name = |name: &str| !matches!(name, "" | "." | "..") && !name.contains('\0');
        text.split('/').all(is_name).then(|| Self(text.to_owned()))
    }

    /// The directory that holds this entry, or `None` for the root.
    pub fn parent(&self) -> Option<Self> {
        if self.0.is_empty() {
            return None;
        }
        Some(self.0.rfind('/').map_or_else(Self::root, |at| Self(self.0[..at].to_owned())))
    }

    /// The last name of the path, empty for the root.
    pub fn name(&self) -> &str {
        self.0.rsplit('/').next().unwrap_or_default()
    }

    /// The path as text, relative to the data directory.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for LogPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Display for LogPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Whether an operation failed for lack of disk space or file descriptors, and may succeed later.
pub fn is_resource_exhausted(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// One name in a directory.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct DirEntry {
    /// The last component of its path.
    pub name: String,
    /// Whether it is a directory.
    pub is_dir: bool,
}

/// The file system's capacity and free space, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Space {
    /// Its whole size.
    pub total: u64,
    /// What this process may still use.
    pub usable: u64,
    /// `None` if the file system has no fixed number of them.
    pub inodes: Option<Inodes>,
}

/// The file system's inodes. Each file and directory needs one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Inodes {
    /// How many there are.
    pub total: u64,
    /// How many this process may still use.
    pub usable: u64,
}

/// The bytes of one file. They never change while they are held, even if the file is removed or truncated.
pub trait FileBytes: Any + Send + Sync + fmt::Debug {
    /// Fills `out` from `pos` on.
    ///
    /// # Errors
    /// Whatever reading fails with; [`io::ErrorKind::UnexpectedEof`] where the file ends before `out` is full.
    fn read_exact_at(&self, pos: u64, out: &mut [u8]) -> io::Result<()>;

    /// For a driver that knows which type it handed out.
    fn as_any(&self) -> &dyn Any;
}

/// A reference to a file's bytes that keeps them readable after the file is removed or [truncated](Disk::truncate).
pub type Pin = Arc<dyn FileBytes>;

/// The files below one data directory. A change is visible at once, but durable only after a later sync.
///
/// Storage code takes `dyn Disk`, so it is compiled once and not again for each driver.
pub trait Disk: Any + fmt::Debug {
    /// Opens a file for reading and appending.
    ///
    /// # Errors
    /// `NotFound` or `AlreadyExists` as [`OpenMode`] says, `StorageFull` when creating.
    fn open(&mut self, path: &LogPath, mode: OpenMode) -> io::Result<FileId>;

    /// Forgets an open file. Pins of it stay readable; its id is never used again.
    fn close(&mut self, file: FileId);

    /// The file's length in bytes.
    ///
    /// # Errors
    /// An I/O error.
    fn len(&self, file: FileId) -> io::Result<u64>;

    /// Writes `parts` one after the other at the file's end and returns its new length.
    ///
    /// # Errors
    /// `StorageFull` leaves the file as it was; after any other error its tail is unknown.
    fn append(&mut self, file: FileId, parts: &[&[u8]]) -> io::Result<u64>;

    /// Overwrites existing bytes from `pos` on. The file must not be pinned.
    ///
    /// # Errors
    /// An I/O error.
    fn overwrite(&mut self, file: FileId, pos: u64, bytes: &[u8]) -> io::Result<()>;

    /// Reads from `pos` into `out` until it is full or the file ends; returns how much was read.
    ///
    /// # Errors
    /// An I/O error.
    fn read_at(&self, file: FileId, pos: u64, out: &mut [u8]) -> io::Result<usize>;

    /// Like [`Self::read_at`], but never waits for the device.
    ///
    /// # Errors
    /// [`io::ErrorKind::WouldBlock`] if the bytes are not cached; an I/O error.
    fn read_cached(&self, file: FileId, pos: u64, out: &mut [u8]) -> io::Result<usize> {
        self.read_at(file, pos, out)
    }

    /// Truncates the file to `len`, which is at most its length. Pins keep the truncated bytes, unless those are
    /// megabytes: then the file may end at `len` for them, whatever is appended later.
    ///
    /// # Errors
    /// An I/O error.
    fn truncate(&mut self, file: FileId, len: u64) -> io::Result<()>;

    /// Like [`Self::truncate`], but the file's next sync frees the blocks. Until then, a killed process may leave the
    /// file as it was, and any other change of it may have to wait for the device.
    ///
    /// # Errors
    /// An I/O error.
    fn truncate_lazily(&mut self, file: FileId, len: u64) -> io::Result<()> {
        self.truncate(file, len)
    }

    /// Pins the file's bytes, for slices that outlive this call.
    fn pin(&self, file: FileId) -> Pin;

    /// Creates a directory unless it exists. Its parent must exist.
    ///
    /// # Errors
    /// `NotFound` without a parent, `StorageFull`.
    fn create_dir(&mut self, path: &LogPath) -> io::Result<()>;

    /// The entries of a directory, sorted by name.
    ///
    /// # Errors
    /// `NotFound` where there is no such directory.
    fn list(&self, dir: &LogPath) -> io::Result<Vec<DirEntry>>;

    /// Gives a file or directory another name, replacing a file or an empty directory that has it. Open files stay
    /// open.
    ///
    /// # Errors
    /// `NotFound` where there is nothing at `from`; `DirectoryNotEmpty`, `IsADirectory` or `NotADirectory` where `to`
    /// cannot be replaced by it; `InvalidInput` where `to` lies in `from`.
    fn rename(&mut self, from: &LogPath, to: &LogPath) -> io::Result<()>;

    /// Removes a file or an empty directory. An open file stays readable.
    ///
    /// # Errors
    /// `NotFound` where there is nothing at `path`, `DirectoryNotEmpty`.
    fn remove(&mut self, path: &LogPath) -> io::Result<()>;

    /// Atomically replaces the contents of a small file. After a process crash or power loss it holds either the old or
    /// the new contents; after the next sync of its directory it holds the new.
    ///
    /// # Errors
    /// `StorageFull` leaves the old contents.
    fn replace(&mut self, path: &LogPath, bytes: &[u8]) -> io::Result<()>;

    /// The capacity and the free space.
    ///
    /// # Errors
    /// An I/O error.
    fn space(&self) -> io::Result<Space>;

    /// The disk space that the data directory recently occupied, including preallocation; `None` if that is unknown.
    fn allocated_bytes(&self) -> Option<u64> {
        None
    }

    /// Whether the following methods bypass the page cache. A disk without direct I/O need not implement them.
    fn has_direct_io(&self) -> bool {
        false
    }

    /// As [`Self::append`], but the bytes may stay in memory until the file's next sync. Until then, any other change
    /// of the file may have to wait for the device.
    ///
    /// # Errors
    /// As [`Self::append`].
    fn append_direct(&mut self, file: FileId, parts: &[&[u8]]) -> io::Result<u64> {
        self.append(file, parts)
    }

    /// Overwrites the block at `pos`, no later than the file's next sync. The file must not be read or changed again
    /// before that has completed.
    ///
    /// # Errors
    /// An I/O error.
    fn overwrite_direct(&mut self, file: FileId, pos: u64, block: &Block) -> io::Result<()> {
        self.overwrite(file, pos, block)
    }

    /// Removes a file's padding and frees its preallocated space, no later than its next sync.
    fn trim(&mut self, _file: FileId) {}

    /// Empties a synced file but keeps its blocks, which are cheaper to overwrite than new ones are to allocate.
    /// Returns false if the file stays as it is, as it always does while it is pinned, has another link, or is open
    /// in another process.
    fn recycle(&mut self, _file: FileId) -> bool {
        false
    }
}

/// Reads a whole file, or `None` where there is none.
///
/// # Errors
/// An I/O error, or [`io::ErrorKind::FileTooLarge`] where the file is larger than `len_max` bytes.
pub fn read_file(disk: &mut dyn Disk, path: &LogPath, len_max: u64) -> io::Result<Option<Vec<u8>>> {
    let file = match disk.open(path, OpenMode::Existing) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error),
    };
    let read = read_open_file(disk, file, len_max);
    disk.close(file);
    read.map(Some)
}

fn read_open_file(disk: &dyn Disk, file: FileId, len_max: u64) -> io::Result<Vec<u8>> {
    let len = disk.len(file)?;
    if len > len_max {
        return Err(io::ErrorKind::FileTooLarge.into());
    }
    let mut bytes = vec![0; usize::try_from(len).map_err(|_| io::ErrorKind::FileTooLarge)?];
    let read = disk.read_at(file, 0, &mut bytes)?;
    bytes.truncate(read);
    Ok(bytes)
}
