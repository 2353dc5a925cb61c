//! A folder as a store, with a file for each object. Several processes may share it. It must be on one file system.
//!
//! Invariants:
//! * An object is written under a temporary name, fsynced and renamed. Then every directory above it is fsynced.
//! * No request creates or removes the root, so a folder that has vanished is not mistaken for an empty one.
//! * An object is as private as the data directory, except towards those who may write to the root.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind, Read as _, Seek as _, SeekFrom, Write as _};
use std::ops::Range;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, fchown};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use highwater_remote::names::CLAIMS;
use highwater_remote::store::{NAMES_MAX, Operation, StoreError, StoreResponse, StoreResult, WHOLE_OBJECT_BYTES_MAX};
use highwater_s3::is_url_part;
use tokio::sync::Semaphore;

use crate::BLOCKING_THREADS_MAX;

/// The directory of the files that are being written.
const UPLOADS: &str = ".uploads";
/// The prefix of the files whose locks make swaps atomic.
const LOCK: &str = ".lock";
/// The age at which such a file counts as left by a crash. Removing one too early only fails its request.
const ABANDONED_AFTER: Duration = Duration::from_secs(3600);
/// How often a rename is tried, since a concurrent deletion may remove its empty target directory.
const RENAME_ATTEMPTS_MAX: usize = 8;

#[derive(Debug)]
pub(crate) struct Folder {
    root: PathBuf,
    data_directory: PathBuf,
    /// Requests wait here and not in Tokio's queue, so that a timeout drops their payload.
    threads: Arc<Semaphore>,
    /// Whether a request has found claims. They are never deleted, so a folder without them is then a bare mount point.
    had_claims: AtomicBool,
}

impl Folder {
    pub(crate) fn new(root: PathBuf, data_directory: PathBuf) -> Self {
        Self {
            root,
            data_directory,
            threads: Arc::new(Semaphore::new(BLOCKING_THREADS_MAX)),
            had_claims: AtomicBool::new(false),
        }
    }

    pub(crate) fn create(&self) -> io::Result<()> {
        let missing_count = self.root.ancestors().position(Path::exists).unwrap_or_default();
        fs::create_dir_all(&self.root)?;
        self.root.ancestors().skip(1).take(missing_count).try_for_each(sync)
    }

    pub(crate) async fn perform(self: Arc<Self>, operation: Operation) -> StoreResult {
        let permit = Arc::clone(&self.threads).acquire_owned().await.expect("the semaphore is never closed");
        let buffer = read_buffer(&operation);
        let job = tokio::task::spawn_blocking(move || {
            let _permit = permit;
            self.perform_blocking(&operation, buffer)
        });
        job.await.expect("the runtime outlives its requests")
    }

    fn perform_blocking(&self, operation: &Operation, buffer: Vec<u8>) -> StoreResult {
        self.check_mount()?;
        let empty = StoreResponse::default();
        let result = match operation {
            Operation::Put { name, parts } => self.put(name, parts).map(|()| empty),
            Operation::Swap { name, expected, body } => self
                .swap(name, expected.as_ref(), body)
                .map(|is_locked| StoreResponse { is_unconditional: !is_locked, ..empty }),
            Operation::Get { name, range } => {
                self.get(name, range.clone(), buffer).map(|body| StoreResponse { body, ..empty })
            }
            Operation::Delete(names) => self.delete(names).map(|()| empty),
            Operation::List { prefix, after } => {
                self.list(prefix, after.as_deref().unwrap_or_default()).map(|names| StoreResponse { names, ..empty })
            }
        };

        let root = self.root.display();
        if self.root.try_exists().is_ok_and(|exists| !exists) {
            let remedy = "create or mount it, or correct remote.storage.url";
            return Err(StoreError::Rejected(format!("the folder {root} does not exist; {remedy}")));
        }
        self.check_mount()?;

        result.map_err(|error| match error.kind() {
            ErrorKind::NotFound if matches!(operation, Operation::Get { .. }) => StoreError::NotFound,
            ErrorKind::AlreadyExists if matches!(operation, Operation::Swap { .. }) => StoreError::Conflict,
            kind if needs_operator(kind) => StoreError::Rejected(format!("folder {root}: {error}")),
            _ => StoreError::Unavailable(format!("folder {root}: {error}")),
        })
    }

    /// Fails if the root is there, but has lost its claims.
    fn check_mount(&self) -> Result<(), StoreError> {
        let had_claims = self.had_claims.load(Ordering::Relaxed);
        if self.root.join(CLAIMS).exists() {
            self.had_claims.store(true, Ordering::Relaxed);
        } else if had_claims && self.root.exists() {
            let root = self.root.display();
            return Err(StoreError::Rejected(format!("the folder {root} has lost {CLAIMS}; check that it is mounted")));
        }
        Ok(())
    }

    fn put(&self, name: &str, parts: &[Bytes]) -> io::Result<()> {
        let target = self.path_of(name)?;
        let uploads = self.root.join(UPLOADS);
        ensure_directory(&uploads)?;
        remove_abandoned(&uploads)?;

        let temporary = uploads.join(format!("{:032x}", u128::from_le_bytes(highwater_os::seed()?)));
        let written = self.create_file(&temporary).and_then(|file| write(file, parts));
        if let Err(error) = written.and_then(|()| self.publish(&temporary, &target)) {
            // If this fails too, a later request removes the file.
            _ = fs::remove_file(&temporary);
            return Err(error);
        }

        // Whoever has created one of these directories may not have fsynced its name yet.
        self.directories_above(&target).try_for_each(sync)?;
        sync(&self.root)
    }

    /// Returns whether the file system has granted a lock. Other contents are [`ErrorKind::AlreadyExists`].
    fn swap(&self, name: &str, expected: Option<&Bytes>, body: &Bytes) -> io::Result<bool> {
        let path = self.root.join(format!("{LOCK}-{}", name.replace('/', "-")));
        let lock = self.create_file(&path).or_else(|_| File::options().write(true).open(&path))?;
        let is_locked = match lock.try_lock() {
            Ok(()) => true,
            Err(TryLockError::Error(_)) => false,
            Err(TryLockError::WouldBlock) => {
                return Err(io::Error::other(format!("another process is writing {name}")));
            }
        };

        if if_found(self.get(name, None, Vec::new()))?.as_ref() != expected {
            return Err(ErrorKind::AlreadyExists.into());
        }
        self.put(name, std::slice::from_ref(body)).map(|()| is_locked)
    }

    fn create_file(&self, path: &Path) -> io::Result<File> {
        let root = self.root.metadata()?;
        let data_mode = self.data_directory.metadata().map_or(root.mode(), |data| data.mode());
        // Brokers that run as different users share the folder through its write permissions.
        let writers = root.mode() & 0o022;
        let mode = (data_mode | writers << 1 | writers | 0o600) & 0o666;
        let file = File::options().write(true).create_new(true).mode(mode).open(path)?;

        // What an operator writes as root must stay readable for the brokers. For any other user this fails.
        _ = fchown(&file, Some(root.uid()), None);
        Ok(file)
    }

    fn publish(&self, temporary: &Path, target: &Path) -> io::Result<()> {
        let directories: Vec<_> = self.directories_above(target).collect();
        for _ in 1..RENAME_ATTEMPTS_MAX {
            if if_found(fs::rename(temporary, target))?.is_some() {
                return Ok(());
            }
            if_found(directories.iter().copied().rev().try_for_each(ensure_directory))?;
        }
        fs::rename(temporary, target)
    }

    /// Reads into the empty `body`. Returns fewer bytes if the file ends within the range.
    fn get(&self, name: &str, range: Option<Range<u64>>, mut body: Vec<u8>) -> io::Result<Bytes> {
        let mut file = File::open(self.path_of(name)?)?;
        let range = range.unwrap_or(0..u64::MAX);
        let len = range.end.min(file.metadata()?.len()).saturating_sub(range.start);
        if len > WHOLE_OBJECT_BYTES_MAX {
            return Err(ErrorKind::FileTooLarge.into());
        }

        body.reserve_exact(len as usize);
        file.seek(SeekFrom::Start(range.start))?;
        file.take(len).read_to_end(&mut body)?;
        Ok(body.into())
    }

    fn delete(&self, names: &[String]) -> io::Result<()> {
        let mut directories = BTreeSet::new();
        for name in names {
            let path = self.path_of(name)?;
            if_found(fs::remove_file(&path))?;
            directories.extend(self.directories_above(&path).map(Path::to_owned));
        }

        // In this order a directory comes before its parent. Only an empty one can be removed.
        for directory in directories.iter().rev() {
            if fs::remove_dir(directory).is_err() {
                if_found(sync(directory))?;
            }
        }
        sync(&self.root)
    }

    fn list(&self, prefix: &str, after: &str) -> io::Result<Vec<String>> {
        let mut names = BTreeSet::new();
        let mut directories = BTreeSet::from([prefix.to_owned()]);
        while let Some(directory) = directories.pop_first() {
            if names.len() == NAMES_MAX && names.last() < Some(&directory) {
                break;
            }
            for entry in if_found(self.path_of(&directory)?.read_dir())?.into_iter().flatten() {
                let Some(name) = if_found(entry.and_then(|entry| name_of(&directory, &entry)))?.flatten() else {
                    continue;
                };
                if name.ends_with('/') && (name.as_str() > after || after.starts_with(&name)) {
                    directories.insert(name);
                } else if name.as_str() > after {
                    names.insert(name);
                }
                if names.len() > NAMES_MAX {
                    names.pop_last();
                }
            }
        }
        Ok(names.into_iter().collect())
    }

    /// A name may come from an object's contents, so it must not lead out of the folder.
    fn path_of(&self, name: &str) -> io::Result<PathBuf> {
        if !name.split_terminator('/').all(is_name_part) {
            return Err(io::Error::new(ErrorKind::InvalidFilename, format!("{name:?} is not the name of an object")));
        }
        Ok(self.root.join(name))
    }

    /// From a file's own directory upwards, without the root.
    fn directories_above<'a>(&self, file: &'a Path) -> impl Iterator<Item = &'a Path> {
        file.ancestors().take_while(|directory| *directory != self.root).skip(1)
    }
}

/// The buffer for a read of a range. It is allocated on the store's own thread, because a cache keeps it: every thread
/// has its own heap pages for each size, so buffers of many threads would take about twice their size.
fn read_buffer(operation: &Operation) -> Vec<u8> {
    match operation {
        Operation::Get { range: Some(range), .. } => {
            Vec::with_capacity(range.end.saturating_sub(range.start).min(WHOLE_OBJECT_BYTES_MAX) as usize)
        }
        _ => Vec::new(),
    }
}

/// An entry's name in the store, which ends with `/` for a directory. `None` if it cannot be an object's.
fn name_of(directory: &str, entry: &fs::DirEntry) -> io::Result<Option<String>> {
    let suffix = if entry.file_type()?.is_dir() { "/" } else { "" };
    Ok(entry.file_name().to_str().filter(|part| is_name_part(part)).map(|part| format!("{directory}{part}{suffix}")))
}

fn is_name_part(part: &str) -> bool {
    is_url_part(part, "-._")
}

fn write(mut file: File, parts: &[Bytes]) -> io::Result<()> {
    for part in parts {
        file.write_all(part)?;
    }
    file.sync_all()?;

    // The page cache is needed for local segments.
    highwater_os::evict_all(&file);
    Ok(())
}

fn remove_abandoned(uploads: &Path) -> io::Result<()> {
    for entry in uploads.read_dir()?.flatten() {
        let modified = entry.metadata().and_then(|metadata| metadata.modified());
        if modified.is_ok_and(|at| at.elapsed().is_ok_and(|age| age > ABANDONED_AFTER)) {
            // A file that cannot be removed must not stop uploads.
            _ = fs::remove_file(entry.path());
        }
    }
    Ok(())
}

fn ensure_directory(path: &Path) -> io::Result<()> {
    match fs::create_dir(path) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(()),
        result => result,
    }
}

fn sync(directory: &Path) -> io::Result<()> {
    File::open(directory)?.sync_all()
}

fn if_found<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

fn needs_operator(kind: ErrorKind) -> bool {
    matches!(
        kind,
        ErrorKind::PermissionDenied
            | ErrorKind::ReadOnlyFilesystem
            | ErrorKind::StorageFull
            | ErrorKind::QuotaExceeded
            | ErrorKind::NotADirectory
            | ErrorKind::IsADirectory
            | ErrorKind::CrossesDevices
            | ErrorKind::InvalidFilename
            | ErrorKind::FileTooLarge
    )
}
