//! A file whose descriptor can be closed and reopened on demand.
//!
//! A broker may have more files than its descriptor limit, and connections need descriptors too. So an idle file with
//! no unsynced writes can be closed, and is reopened by its path when needed.
//!
//! Invariants:
//! * A file that may be unlinked or renamed is [kept open](OpenFile::keep) for its pins, until it has a new name.
//! * Writes are fsynced before the descriptor is closed: otherwise a writeback error could be lost.
//! * A pin that is older than a [truncation](OpenFile::truncate) never reads bytes that were appended after it.

use std::any::Any;
use std::fmt;
use std::fs::File;
use std::io::{self, IoSlice, Write as _};
use std::ops::Deref;
use std::os::fd::AsRawFd;
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, RwLock};

use highwater_core::disk::{FileBytes, Pin};
use rustix::process::{Resource, getrlimit};

use super::direct::{DirectTail, Location};

/// Maximum number of descriptors reserved for files.
const FOR_FILES_MAX: u64 = 500;

/// Maximum number of those that are reserved for short-lived opens.
const FOR_MOMENTS_MAX: u64 = 100;

/// A positioned read.
pub(super) type ReadFile = fn(&File, &mut [u8], u64) -> io::Result<usize>;

/// The bytes of one file, shared between a disk and the threads that read or fsync it.
#[derive(Debug)]
pub struct OpenFile {
    descriptor: Mutex<Descriptor>,
    /// Whether something was written that no sync has begun to cover.
    is_written: AtomicBool,
    /// Readers hold this lock while they read, so that the file is not truncated under them.
    truncation: RwLock<Option<Truncation>>,
    /// There once the file was written directly or truncated lazily.
    tail: OnceLock<Arc<DirectTail>>,
}

/// What older pins read after the file was truncated.
struct Truncation {
    at: u64,
    /// The live file, which has the bytes before `at`.
    head: Arc<OpenFile>,
    /// The truncated bytes, if they were kept.
    tail: Vec<u8>,
}

impl fmt::Debug for Truncation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes truncated at {}", self.tail.len(), self.at)
    }
}

/// Where a run of bytes begins.
#[derive(Debug)]
pub enum Source<'a> {
    /// In this file, which has this many of them.
    File(&'a File, usize),
    /// In these pieces of memory; empty behind the end.
    Memory(&'a [IoSlice<'a>]),
}

/// A write in progress. A concurrent fsync may or may not cover it, so the file is marked dirty when the write ends.
#[derive(Debug)]
pub(super) struct Writing<'a> {
    file: Arc<File>,
    is_written: &'a AtomicBool,
}

impl Deref for Writing<'_> {
    type Target = File;

    fn deref(&self) -> &File {
        &self.file
    }
}

impl Drop for Writing<'_> {
    fn drop(&mut self) {
        self.is_written.store(true, Ordering::Release);
    }
}

#[derive(Debug)]
struct Descriptor {
    file: Option<Arc<File>>,
    /// Where the file can be opened again; none if it stays open.
    path: Option<PathBuf>,
}

impl OpenFile {
    /// A file that was opened at `path`, or that has no path to keep.
    pub(super) fn new(file: File, path: Option<PathBuf>) -> Self {
        let descriptor = Mutex::new(Descriptor { file: Some(Arc::new(file)), path });
        Self { descriptor, is_written: AtomicBool::new(false), truncation: RwLock::default(), tail: OnceLock::new() }
    }

    /// The open file behind a pin.
    ///
    /// # Panics
    /// If the pin came from another kind of disk: a process has one kind.
    pub fn of(pin: &Pin) -> &Self {
        pin.as_any().downcast_ref().expect("every pin of this process is an open file")
    }

    /// Calls `read` with the location of the first of `len` bytes at `pos`. The location is valid until it returns.
    ///
    /// # Errors
    /// The file was closed, and cannot be opened again.
    pub fn with_source<T>(&self, pos: u64, len: usize, read: impl FnOnce(Source<'_>) -> T) -> io::Result<T> {
        let truncation = self.truncation.read().unwrap_or_else(PoisonError::into_inner);
        match &*truncation {
            None => match self.tail().map_or(Location::File(len), |tail| tail.locate(pos, len)) {
                Location::File(len) => Ok(read(Source::File(&*self.file()?, len))),
                Location::Memory(pieces) => {
                    Ok(read(Source::Memory(&pieces.iter().map(|piece| IoSlice::new(piece)).collect::<Vec<_>>())))
                }
            },
            Some(truncation) if pos < truncation.at => {
                truncation.head.with_source(pos, (truncation.at - pos).min(len as u64) as usize, read)
            }
            Some(truncation) => {
                let rest = truncation.tail.get((pos - truncation.at) as usize..).unwrap_or_default();
                Ok(read(Source::Memory(&[IoSlice::new(&rest[..len.min(rest.len())])])))
            }
        }
    }

    /// Reads from `pos` until `out` is full or the file ends, and returns how much that was. `read_file` reads what
    /// is not in this process's memory.
    pub(super) fn read_at(&self, pos: u64, out: &mut [u8], read_file: ReadFile) -> io::Result<usize> {
        let mut filled = 0;
        while filled < out.len() {
            let (pos, mut rest) = (pos + filled as u64, &mut out[filled..]);
            let read = self.with_source(pos, rest.len(), |source| match source {
                Source::File(file, len) => read_file(file, &mut rest[..len], pos),
                Source::Memory(pieces) => rest.write_vectored(pieces),
            });
            match read? {
                Ok(0) => break,
                Ok(read) => filled += read,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(filled)
    }

    /// Its direct appends, if it ever had any.
    pub(super) fn tail(&self) -> Option<&Arc<DirectTail>> {
        self.tail.get()
    }

    /// The same, for a file of `len` bytes that is about to have some.
    pub(super) fn tail_or_new(&self, len: u64) -> &Arc<DirectTail> {
        self.tail.get_or_init(|| {
            let tail = Arc::<DirectTail>::default();
            tail.note_len(len);
            tail
        })
    }

    /// Whether a sync needs more than its direct writes.
    pub(super) fn needs_fsync(&self) -> bool {
        self.tail().is_none() || self.is_written.load(Ordering::Acquire)
    }

    /// Keeps `len` bytes from `at` on in memory for existing pins. Returns the live file, which may then be
    /// truncated.
    pub(super) fn truncate(&self, at: u64, len: usize) -> io::Result<Arc<Self>> {
        let file = self.file()?;
        let mut tail = vec![0; len];
        file.read_exact_at(&mut tail, at)?;
        let descriptor = Mutex::new(Descriptor { file: Some(file), path: self.lock().path.take() });
        let head = Arc::new(Self {
            descriptor,
            is_written: AtomicBool::new(true),
            truncation: RwLock::default(),
            tail: OnceLock::new(),
        });
        *self.truncation.write().unwrap_or_else(PoisonError::into_inner) =
            Some(Truncation { at, head: Arc::clone(&head), tail });
        Ok(head)
    }

    /// The file, which is opened again if it was closed.
    pub(super) fn file(&self) -> io::Result<Arc<File>> {
        let mut descriptor = self.lock();
        if let Some(file) = &descriptor.file {
            return Ok(Arc::clone(file));
        }
        let file = Arc::new(descriptor.open_again()?);
        descriptor.file = Some(Arc::clone(&file));
        Ok(file)
    }

    /// The file, to be written to. It stays open until it is synced.
    pub(super) fn file_to_write(&self) -> io::Result<Writing<'_>> {
        Ok(Writing { file: self.file()?, is_written: &self.is_written })
    }

    /// Starts writeback without waiting for it, if the file is open. It makes nothing durable.
    pub(super) fn begin_writeback(&self) -> io::Result<()> {
        let file = self.lock().file.clone();
        file.map_or(Ok(()), |file| super::writeback::begin_all(&file))
    }

    /// Makes durable what was written before. A file that was closed is closed again after that.
    pub(super) fn sync(&self) -> io::Result<()> {
        let file = {
            let descriptor = self.lock();
            // Only under the lock: otherwise the file could be closed before the fsync.
            self.is_written.store(false, Ordering::Release);
            descriptor.file.clone().map_or_else(|| descriptor.open_again().map(Arc::new), Ok)?
        };
        file.sync_data()
    }

    /// Whether a descriptor is open.
    pub(super) fn is_open(&self) -> bool {
        self.lock().file.is_some()
    }

    /// Keeps the file open from now on, because its path may become invalid.
    pub(super) fn keep(&self) -> io::Result<()> {
        self.file()?;
        self.lock().path = None;
        Ok(())
    }

    /// The file was renamed, and can be opened again at `path`.
    pub(super) fn move_to(&self, path: PathBuf) {
        self.lock().path = Some(path);
    }

    /// Closes the file until it is needed again, if it is idle.
    pub(super) fn close_if_idle(&self) {
        let mut descriptor = self.lock();
        let is_used = descriptor.file.as_ref().is_some_and(|file| Arc::strong_count(file) > 1);
        if descriptor.path.is_some() && !is_used && !self.is_written.load(Ordering::Acquire) {
            descriptor.file = None;
        }
    }

    fn lock(&self) -> MutexGuard<'_, Descriptor> {
        self.descriptor.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Descriptor {
    fn open_again(&self) -> io::Result<File> {
        let path = self.path.as_ref().expect("a file without a path stays open");
        File::options().read(true).write(true).open(path)
    }
}

impl Drop for Descriptor {
    fn drop(&mut self) {
        // Only a file that was kept open can have lost its name.
        let kept = self.file.take().filter(|_| self.path.is_none());
        kept.and_then(Arc::into_inner).into_iter().for_each(super::removal::close);
    }
}

impl FileBytes for OpenFile {
    fn read_exact_at(&self, pos: u64, out: &mut [u8]) -> io::Result<()> {
        if self.read_at(pos, out, File::read_at)? == out.len() {
            Ok(())
        } else {
            Err(io::ErrorKind::UnexpectedEof.into())
        }
    }

    fn as_any(&self) -> &dyn Any {
        self
    }
}

/// The descriptor limit, and the reserves below it. The kernel allocates the lowest free number, so a new descriptor's
/// number shows how many are in use.
#[derive(Clone, Copy, Debug)]
pub struct Descriptors {
    max: u64,
}

impl Descriptors {
    /// What the system allows now.
    pub fn of_process() -> Self {
        Self { max: getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX) }
    }

    #[cfg(test)]
    pub(super) fn up_to(max: u64) -> Self {
        Self { max }
    }

    /// Rejects a connection whose descriptor is in the range reserved for files.
    ///
    /// # Errors
    /// The descriptor is reserved; the message names the limit.
    pub fn admit_connection(self, socket: &impl AsRawFd) -> io::Result<()> {
        self.refuse_from(self.max - (self.max / 4).min(FOR_FILES_MAX), socket)
    }

    /// Rejects another log file if only the descriptors for short-lived opens are left.
    pub(super) fn admit_file(self, file: &File) -> io::Result<()> {
        self.refuse_from(self.max - (self.max / 16).min(FOR_MOMENTS_MAX), file)
    }

    /// Whether idle files should be closed, now that this one is open.
    pub(super) fn are_scarce(self, file: &File) -> bool {
        number(file) >= self.max - (self.max / 2).min(2 * FOR_FILES_MAX)
    }

    /// The error for a reached limit.
    pub(super) fn exhausted(self) -> io::Error {
        let message = format!("too many open files and connections for the limit of {} (ulimit -n)", self.max);
        io::Error::new(io::ErrorKind::QuotaExceeded, message)
    }

    fn refuse_from(self, first: u64, descriptor: &impl AsRawFd) -> io::Result<()> {
        if number(descriptor) < first { Ok(()) } else { Err(self.exhausted()) }
    }
}

/// Whether the process, or the machine, has no descriptor left.
pub(super) fn is_out_of_descriptors(error: &io::Error) -> bool {
    let errors = [rustix::io::Errno::MFILE, rustix::io::Errno::NFILE];
    errors.iter().any(|errno| error.raw_os_error() == Some(errno.raw_os_error()))
}

pub(super) fn number(descriptor: &impl AsRawFd) -> u64 {
    u64::try_from(descriptor.as_raw_fd()).expect("an open descriptor has a number from 0 on")
}
