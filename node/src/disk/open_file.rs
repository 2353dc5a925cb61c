//! The bytes of a file, wherever they are: on the disk, in the memory of direct I/O, or kept from a truncation.
//!
//! Invariant: a pin that is older than a [truncation](OpenFile::truncate) never reads bytes that were appended after it.

use std::any::Any;
use std::fmt;
use std::fs::File;
use std::io::{self, IoSlice, Write as _};
use std::os::unix::fs::FileExt as _;
use std::sync::{Arc, OnceLock, PoisonError, RwLock};
use std::time::Duration;

use highwater_core::disk::{FileBytes, Pin};

use super::allocation::Allocation;
use super::chunk::Readers;
use super::descriptor::{Descriptor, Writing};
use super::direct::{DirectTail, Location};
use super::verification::TrustedRanges;

/// A positioned read.
pub(super) type ReadFile = fn(&File, &mut [u8], u64) -> io::Result<usize>;

/// The bytes of one file, shared between a disk and the threads that read or fsync it.
#[derive(Debug)]
pub struct OpenFile {
    /// Readers hold this lock while they read, so that the file is not truncated under them.
    truncation: RwLock<Option<Truncation>>,
    /// There once the file was written directly or truncated lazily.
    tail: OnceLock<Arc<DirectTail>>,
    pub(super) allocation: Arc<Allocation>,
    pub(super) readers: Arc<Readers>,
    pub(super) trusted: TrustedRanges,
    /// Dropped after the tail's descriptor, because it leaves the freeing of a deleted file to another thread.
    pub(super) descriptor: Arc<Descriptor>,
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

impl OpenFile {
    pub(super) fn new(descriptor: Arc<Descriptor>, allocation: Arc<Allocation>) -> Self {
        Self {
            truncation: RwLock::default(),
            tail: OnceLock::new(),
            allocation,
            readers: Arc::default(),
            trusted: TrustedRanges::default(),
            descriptor,
        }
    }

    /// The open file behind a pin.
    ///
    /// # Panics
    /// If the pin did not come from this process's disk.
    pub fn of(pin: &Pin) -> &Self {
        pin.as_any().downcast_ref().expect("every pin of the disk is an open file")
    }

    /// How long ago the file was deleted or replaced, if it was.
    pub fn removed_for(&self) -> Option<Duration> {
        self.descriptor.removed_at.get().map(|removed_at| removed_at.elapsed())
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
        self.tail().is_none() || !self.descriptor.is_synced()
    }

    /// Keeps `len` bytes from `at` on in memory for existing pins. Returns the live file, which may then be
    /// truncated.
    pub(super) fn truncate(&self, at: u64, len: usize) -> io::Result<Arc<Self>> {
        let file = self.file()?;
        let mut tail = vec![0; len];
        file.read_exact_at(&mut tail, at)?;
        let head = Arc::new(Self::new(Arc::clone(&self.descriptor), Arc::clone(&self.allocation)));
        *self.truncation.write().unwrap_or_else(PoisonError::into_inner) =
            Some(Truncation { at, head: Arc::clone(&head), tail });
        Ok(head)
    }

    /// The file, which is opened again if it was closed.
    pub(super) fn file(&self) -> io::Result<Arc<File>> {
        self.descriptor.file()
    }

    /// The file, for a change that the next sync must cover.
    pub(super) fn file_to_write(&self) -> io::Result<Writing<'_>> {
        self.descriptor.file_to_write()
    }

    /// Starts writeback without waiting for it. It makes nothing durable.
    pub(super) fn begin_writeback(&self) -> io::Result<()> {
        super::writeback::begin_all(&*self.file()?)
    }

    /// Makes durable what was written before.
    pub(super) fn sync(&self) -> io::Result<()> {
        self.descriptor.sync()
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
