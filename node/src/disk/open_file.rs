//! A file's bytes, whose descriptor need not be open all the time.
//!
//! A broker may have more files than a process may have descriptors, and clients take some too. So a file that nobody uses, and in
//! which nothing waits to be synced, can be closed for a while: whoever needs it opens it again by its path.
//!
//! Invariants:
//! * A file that may lose its name or get another is [kept open](OpenFile::keep) from then on, for whoever has a share in it.
//! * What was written is synced before the descriptor is closed: the error of a late write could be lost with that.
//! * A share that is older than a [cut](OpenFile::cut) reads the bytes that the file had before it.

use std::any::Any;
use std::fmt;
use std::fs::File;
use std::io::{self, Read as _};
use std::ops::Deref;
use std::os::fd::AsRawFd;
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};

use highwater_core::disk::{FileBytes, Pin};
use rustix::process::{Resource, getrlimit};

/// Of the last descriptors, so many at most are for files alone.
const FOR_FILES_MAX: u64 = 500;

/// Of those, so many at most are for what is open for a moment only.
const FOR_MOMENTS_MAX: u64 = 100;

/// The bytes of one file, shared between a disk and whoever reads or syncs slices of it.
#[derive(Debug)]
pub struct OpenFile {
    descriptor: Mutex<Descriptor>,
    /// Whether something was written that no sync has begun to cover.
    is_written: AtomicBool,
    /// Readers hold this lock while they read, so that the file is not cut under them.
    cut: RwLock<Option<Cut>>,
}

/// What the older shares in a file read after it was cut.
struct Cut {
    at: u64,
    /// The file as it goes on, which has the bytes before `at`.
    head: Arc<OpenFile>,
    /// The bytes that were cut off.
    tail: Vec<u8>,
}

impl fmt::Debug for Cut {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes truncated at {}", self.tail.len(), self.at)
    }
}

/// Where a run of bytes begins.
#[derive(Debug)]
pub enum Source<'a> {
    /// In this file, which has so many of them.
    File(&'a File, usize),
    /// In memory; empty behind the end.
    Memory(&'a [u8]),
}

/// A file that is being written to. A sync that runs meanwhile may cover the write or not, so one that begins later counts.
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
        Self { descriptor, is_written: AtomicBool::new(false), cut: RwLock::default() }
    }

    /// The open file behind a pin.
    ///
    /// # Panics
    /// If the pin came from another kind of disk: a process has one kind.
    pub fn of(pin: &Pin) -> &Self {
        pin.as_any().downcast_ref().expect("every pin of this process is an open file")
    }

    /// Shows `read` where the first of `len` bytes from `pos` on are. They stay there until it returns.
    ///
    /// # Errors
    /// The file was closed, and cannot be opened again.
    pub fn with_source<T>(&self, pos: u64, len: usize, read: impl FnOnce(Source<'_>) -> T) -> io::Result<T> {
        let cut = self.cut.read().unwrap_or_else(PoisonError::into_inner);
        match &*cut {
            None => Ok(read(Source::File(&*self.file()?, len))),
            Some(cut) if pos < cut.at => cut.head.with_source(pos, (cut.at - pos).min(len as u64) as usize, read),
            Some(cut) => {
                let rest = cut.tail.get((pos - cut.at) as usize..).unwrap_or_default();
                Ok(read(Source::Memory(&rest[..len.min(rest.len())])))
            }
        }
    }

    /// Keeps the last `len` bytes, from `at` on, in memory for the shares that exist. Returns the file as it goes on: that one may be cut.
    pub(super) fn cut(&self, at: u64, len: usize) -> io::Result<Arc<Self>> {
        let file = self.file()?;
        let mut tail = vec![0; len];
        file.read_exact_at(&mut tail, at)?;
        let descriptor = Mutex::new(Descriptor { file: Some(file), path: self.lock().path.take() });
        let head = Arc::new(Self { descriptor, is_written: AtomicBool::new(true), cut: RwLock::default() });
        *self.cut.write().unwrap_or_else(PoisonError::into_inner) = Some(Cut { at, head: Arc::clone(&head), tail });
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

    /// Begins to write what is not on the medium yet, without waiting for it: whoever syncs several files lets them be written
    /// together. It makes nothing durable.
    pub(super) fn begin_writeback(&self) -> io::Result<()> {
        let file = self.lock().file.clone();
        file.map_or(Ok(()), |file| super::begin_writeback(&file))
    }

    /// Makes durable what was written before. A file that was closed is closed again after that.
    pub(super) fn sync(&self) -> io::Result<()> {
        let file = {
            let descriptor = self.lock();
            // Not sooner: somebody could close the file before it is synced.
            self.is_written.store(false, Ordering::Release);
            descriptor.file.clone().map_or_else(|| descriptor.open_again().map(Arc::new), Ok)?
        };
        file.sync_data()
    }

    /// Whether a descriptor is open.
    pub(super) fn is_open(&self) -> bool {
        self.lock().file.is_some()
    }

    /// Keeps the file open from now on: its name may lead to another one, or nowhere.
    pub(super) fn keep(&self) -> io::Result<()> {
        self.file()?;
        self.lock().path = None;
        Ok(())
    }

    /// Closes the file until it is needed, if nobody uses it now.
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
    fn read_exact_at(&self, mut pos: u64, mut out: &mut [u8]) -> io::Result<()> {
        while !out.is_empty() {
            let read = self.with_source(pos, out.len(), |source| match source {
                Source::File(file, len) => file.read_exact_at(&mut out[..len], pos).map(|()| len),
                Source::Memory([]) => Err(io::ErrorKind::UnexpectedEof.into()),
                Source::Memory(mut bytes) => bytes.read(out),
            })??;
            pos += read as u64;
            out = &mut out[read..];
        }
        Ok(())
    }

    fn as_any(&self) -> &dyn Any {
        self
    }
}

/// How many descriptors the process may have, and who may take the last ones. The system gives out the lowest number that is free,
/// so a new descriptor's number says how many are taken.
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

    /// Refuses a connection that has got one of those that are kept for files.
    ///
    /// # Errors
    /// It has; the message names the limit.
    pub fn admit_connection(self, socket: &impl AsRawFd) -> io::Result<()> {
        self.refuse_from(self.max - (self.max / 4).min(FOR_FILES_MAX), socket)
    }

    /// Refuses to open another log where only those are left that everything else needs.
    pub(super) fn admit_file(self, file: &File) -> io::Result<()> {
        self.refuse_from(self.max - (self.max / 16).min(FOR_MOMENTS_MAX), file)
    }

    /// Whether files that nobody uses are to be closed, now that this one is open.
    pub(super) fn are_scarce(self, file: &File) -> bool {
        number(file) >= self.max - (self.max / 2).min(2 * FOR_FILES_MAX)
    }

    /// What is said where none is left.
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
