//! A cache of file descriptors for the whole process.
//!
//! A broker may have more files than its descriptor limit, and connections need descriptors too. So any thread that
//! opens a file may close others, which are reopened by their paths when needed.
//!
//! Invariants:
//! * The highest descriptors are given only to files that can be closed again, so an open always finds one.
//! * A file is [kept reachable](Descriptor::keep) before its path becomes invalid.
//! * Closing a file with unsynced writes loses no writeback error: its next sync reports it.
//! * After a failed sync, no other sync of the file succeeds. The kernel reports the error to only one of them.
//!
//! Sources: PostgreSQL's virtual file descriptors.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::ops::Deref;
use std::os::fd::IntoRawFd as _;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::thread;
use std::time::{Duration, Instant};

use highwater_os::{Mapping, disable_atime};
use rustix::io::Errno;

use super::{Descriptors, lock, removal};

/// Files that one eviction tries to close.
const EVICTED_AT_ONCE: usize = 8;

/// How long an open is retried. It takes a machine without descriptors, or a limit below the broker's fixed needs.
const RETRY_MAX: Duration = Duration::from_secs(10);
const RETRY_PAUSE: Duration = Duration::from_millis(1);

static CACHE: Mutex<Cache> = Mutex::new(Cache { files: BTreeMap::new(), next: 0 });
static NEXT_ID: AtomicU64 = AtomicU64::new(0);

/// A file that is opened on demand.
#[derive(Debug)]
pub(super) struct Descriptor {
    id: u64,
    limit: Descriptors,
    state: Mutex<State>,
    /// Whether something was written that no sync has begun to cover.
    is_written: AtomicBool,
    /// What a sync has failed with. Locked during each call that may consume a writeback error.
    failure: Mutex<Option<String>>,
    /// When the file lost its name. Its space stays in use for as long as it is pinned.
    pub removed_at: OnceLock<Instant>,
}

#[derive(Debug, Default)]
struct State {
    file: Option<Arc<File>>,
    /// Where the file can be opened again; none if it stays open.
    path: Option<PathBuf>,
    /// Whether the path is a hard link that exists only for that.
    is_link: bool,
    /// Stands in for a descriptor that was closed with unsynced writes.
    mapping: Option<Mapping>,
    /// What closing such a descriptor has failed with.
    error: Option<io::Error>,
}

/// The open files that have a path. They are evicted in turn.
struct Cache {
    files: BTreeMap<u64, Weak<Descriptor>>,
    next: u64,
}

/// A write in progress. A concurrent fsync may or may not cover it, so the file is marked dirty when the write ends.
#[derive(Debug)]
pub(super) struct Writing<'a> {
    file: Arc<File>,
    is_written: &'a AtomicBool,
}

impl Descriptor {
    /// Takes over a file that was opened at `path`.
    pub fn new(file: File, path: PathBuf, limit: Descriptors) -> Arc<Self> {
        disable_atime(&file);
        maybe_evict(limit, &file);
        let state = Mutex::new(State { file: Some(Arc::new(file)), path: Some(path), ..State::default() });
        let id = NEXT_ID.fetch_add(1, Ordering::Relaxed);
        let descriptor = Arc::new(Self {
            id,
            limit,
            state,
            is_written: AtomicBool::new(false),
            failure: Mutex::default(),
            removed_at: OnceLock::new(),
        });
        descriptor.enter_cache();
        descriptor
    }

    /// A number that no other file of this process has had.
    pub fn id(&self) -> u64 {
        self.id
    }

    /// The file, which is opened again if it was closed. It stays open while the result is held.
    pub fn file(self: &Arc<Self>) -> io::Result<Arc<File>> {
        let mut state = lock(&self.state);
        if let Some(file) = &state.file {
            return Ok(Arc::clone(file));
        }

        let path = state.path.as_ref().expect("a file without a path stays open");
        let file = Arc::new(with_descriptor(|| File::options().read(true).write(true).open(path))?);
        disable_atime(&file);
        maybe_evict(self.limit, &file);
        state.file = Some(Arc::clone(&file));
        self.enter_cache();
        Ok(file)
    }

    /// The file, for a change that the next sync must cover.
    pub fn file_to_write(self: &Arc<Self>) -> io::Result<Writing<'_>> {
        Ok(Writing { file: self.file()?, is_written: &self.is_written })
    }

    /// Whether the file has changes that no sync has begun to cover.
    fn is_written(&self) -> bool {
        self.is_written.load(Ordering::Acquire)
    }

    /// Whether all changes through the page cache are durable. Waits for another thread's sync.
    pub fn is_synced(&self) -> bool {
        let failure = lock(&self.failure);
        failure.is_none() && !self.is_written()
    }

    /// Runs a step of a sync, unless one has failed before.
    pub fn sync_step(&self, step: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        let mut failure = lock(&self.failure);
        match &*failure {
            Some(earlier) => Err(io::Error::other(earlier.clone())),
            None => step().inspect_err(|error| *failure = Some(error.to_string())),
        }
    }

    /// Makes all later syncs fail.
    pub fn mark_failed(&self, error: &io::Error) {
        *lock(&self.failure) = Some(error.to_string());
    }

    /// Makes durable what was written before.
    pub fn sync(self: &Arc<Self>) -> io::Result<()> {
        self.sync_step(|| self.sync_data())
    }

    fn sync_data(self: &Arc<Self>) -> io::Result<()> {
        let file = self.file()?;
        // A plain store could erase the mark of a write that this thread, and so the fsync, does not see yet.
        self.is_written.swap(false, Ordering::AcqRel);
        file.sync_data()?;

        // A newer descriptor is not told of an error that another process has seen first.
        let mapping = lock(&self.state).mapping.take();
        if let Some(mapping) = mapping {
            mapping.check_writeback()?;
        }
        lock(&self.state).error.take().map_or(Ok(()), Err)
    }

    /// Keeps the file reachable although its path may become invalid. It stays open, or gets a hard link at
    /// `unused_path` if descriptors are scarce.
    pub fn keep(self: &Arc<Self>, unused_path: impl FnOnce() -> io::Result<PathBuf>) -> io::Result<()> {
        let file = self.file()?;
        let mut state = lock(&self.state);
        if state.is_link {
            return Ok(());
        }

        if let Some(path) = state.path.take()
            && self.limit.are_scarce(&file)
            && let Ok(link) = unused_path()
            && fs::hard_link(path, &link).is_ok()
        {
            state.path = Some(link);
            state.is_link = true;
        } else {
            self.leave_cache();
        }
        Ok(())
    }

    /// The file was renamed, and can be opened again at `path`.
    pub fn move_to(self: &Arc<Self>, path: PathBuf) {
        let mut state = lock(&self.state);
        state.remove_link();
        state.path = Some(path);
        if state.file.is_some() {
            self.enter_cache();
        }
    }

    /// Closes the file unless it is in use, and returns whether it did.
    fn maybe_close(&self) -> bool {
        // The caller may hold the lock of another file.
        let Ok(mut state) = self.state.try_lock() else { return false };
        if state.path.is_none() {
            return false;
        }
        let file = match state.file.take().map(Arc::try_unwrap) {
            Some(Ok(file)) => file,
            Some(Err(in_use)) => {
                state.file = Some(in_use);
                return false;
            }
            None => return false,
        };

        self.leave_cache();
        if self.is_written()
            && let Err(error) = state.close_unsynced(file)
        {
            state.error = Some(error);
        }
        true
    }

    fn enter_cache(self: &Arc<Self>) {
        lock(&CACHE).files.insert(self.id, Arc::downgrade(self));
    }

    fn leave_cache(&self) {
        lock(&CACHE).files.remove(&self.id);
    }
}

impl Drop for Descriptor {
    fn drop(&mut self) {
        self.leave_cache();
        let mut state = lock(&self.state);
        // The last reference to a deleted file frees its blocks, so it must be the one that `removal` gets.
        state.mapping = None;
        if let Some(file) = state.file.take().and_then(Arc::into_inner)
            && state.path.is_none()
        {
            removal::close(file);
        }
        state.remove_link();
    }
}

impl State {
    /// The kernel may forget the writeback error of a file that nothing holds open.
    fn close_unsynced(&mut self, file: File) -> io::Result<()> {
        self.mapping = self.mapping.take().or_else(|| Mapping::of(&file));
        if self.mapping.is_none() {
            return file.sync_data();
        }

        // Network file systems report writeback errors here, which dropping the file would ignore.
        // SAFETY: the descriptor is open, and has no other owner.
        let result = unsafe { libc::close(file.into_raw_fd()) };
        if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
    }

    /// A link that cannot be removed is cleared with the scratch directory at the next start.
    fn remove_link(&mut self) {
        if std::mem::take(&mut self.is_link)
            && let Some(link) = self.path.take()
        {
            let _ = removal::remove_file(&link);
        }
    }
}

impl Cache {
    fn next_candidate(&mut self) -> Option<Arc<Descriptor>> {
        let (id, descriptor) = self.files.range(self.next..).next().or_else(|| self.files.first_key_value())?;
        self.next = id + 1;
        descriptor.upgrade()
    }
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

/// Calls `open`, and closes cached files for as long as it finds no descriptor.
pub(super) fn with_descriptor<T>(open: impl Fn() -> io::Result<T>) -> io::Result<T> {
    let mut failing_since = None;
    loop {
        match open() {
            Err(error) if matches!(Errno::from_io_error(&error), Some(Errno::MFILE | Errno::NFILE)) => {}
            opened => return opened,
        }
        if failing_since.get_or_insert_with(Instant::now).elapsed() > RETRY_MAX {
            return Err(Descriptors::of_process().exhausted());
        }
        if !evict() {
            thread::sleep(RETRY_PAUSE);
        }
    }
}

/// Leaves descriptors for connections, now that this file is open.
fn maybe_evict(limit: Descriptors, opened: &File) {
    if limit.are_scarce(opened) && lock(&CACHE).files.len() as u64 > limit.for_files() / 2 {
        evict();
    }
}

/// Closes a few cached files. Returns false if all that it tried are in use.
fn evict() -> bool {
    let mut has_closed = false;
    for _ in 0..EVICTED_AT_ONCE {
        let candidate = lock(&CACHE).next_candidate();
        has_closed |= candidate.is_some_and(|descriptor| descriptor.maybe_close());
    }
    has_closed
}
