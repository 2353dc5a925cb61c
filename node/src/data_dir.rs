//! Locks the data directory for one process.
//!
//! The lock is an `flock`, so it is released however the process ends. The file only records the owner's pid.
//!
//! Nothing is written to a directory that this version must not use, and only the lock file before every check of a
//! start has passed: Kafka does not start with a foreign subdirectory in its data directory.

use std::fs::{self, File, TryLockError};
use std::io::{self, Read as _};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use highwater_core::config::BrokerConfig;
use highwater_core::controller::{KAFKA_FILE, META_FILE, check_directory};
use highwater_core::ids::BrokerId;
use highwater_core::outbox::Halt;

use crate::disk::{DirectoryDisk, FileIds, SCRATCH_DIRECTORY, complete_moves};

const LOCK_FILE: &str = ".lock";

/// A data directory that no other process uses for as long as this value lives.
#[derive(Debug)]
pub struct DataDir {
    path: PathBuf,
    _lock: File,
}

/// Why a data directory cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum DataDirError {
    /// It cannot be created, read or written.
    #[error("data directory {}: cannot {action}: {error}", path.display())]
    Io {
        /// The directory.
        path: PathBuf,
        /// What was tried.
        action: &'static str,
        /// The operating system's error.
        error: io::Error,
    },
    /// Another process has it.
    #[error("data directory {} is in use by {owner}; stop it, or choose another directory with --data", path.display())]
    Locked {
        /// The directory.
        path: PathBuf,
        /// The other process, if it can be identified.
        owner: String,
    },
    /// It belongs to Kafka, to another node or to a newer version, or its identity is damaged.
    #[error("{}: {halt}", path.display())]
    Unusable {
        /// The directory.
        path: PathBuf,
        /// Why.
        halt: Halt,
    },
    /// It would be created inside a data directory of Kafka.
    #[error("data directory {} would lie inside one of Apache Kafka; choose another with --data", .0.display())]
    InsideKafka(PathBuf),
}

impl DataDir {
    /// [`Self::lock`] and [`Self::prepare`] in one step.
    ///
    /// # Errors
    /// Those of either.
    pub fn open(path: &Path) -> Result<Self, DataDirError> {
        let directory = Self::lock(path)?;
        directory.prepare()?;
        Ok(directory)
    }

    /// Creates the directory if needed, and locks it.
    ///
    /// # Errors
    /// This version must not use it, another process holds the lock, or a system call fails.
    pub fn lock(path: &Path) -> Result<Self, DataDirError> {
        let failed = |action| move |error| DataDirError::Io { path: path.to_owned(), action, error };
        if path.is_dir() {
            check(path, None)?;
        } else if is_inside_kafka(&std::path::absolute(path).map_err(failed("resolve its path"))?) {
            return Err(DataDirError::InsideKafka(path.to_owned()));
        }
        fs::create_dir_all(path).map_err(failed("create it"))?;
        let path = path.canonicalize().map_err(failed("resolve its path"))?;
        let lock = lock(&path)?;
        Ok(Self { path, _lock: lock })
    }

    /// Checks that the directory is new, or belongs to the configured node and cluster.
    ///
    /// # Errors
    /// It belongs to another.
    pub fn check_owner(&self, config: &BrokerConfig) -> Result<(), DataDirError> {
        check(&self.path, Some(config))
    }

    /// Makes the directory ready for writing: finishes or removes an earlier process's scratch files.
    ///
    /// # Errors
    /// A system call fails.
    pub fn prepare(&self) -> Result<(), DataDirError> {
        let failed = |action| move |error| DataDirError::Io { path: self.path.clone(), action, error };
        let scratch = self.path.join(SCRATCH_DIRECTORY);
        // Keep the directory itself: on a full disk it could not be created again.
        fs::create_dir_all(&scratch).map_err(failed("write to it"))?;
        complete_moves(&self.path).map_err(failed("complete an interrupted rename"))?;
        clear(&scratch).map_err(failed("clear its scratch files"))
    }

    /// The directory's absolute path.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Its birth time in nanoseconds since 1970, which no copy of its files preserves.
    pub fn created_ns(&self) -> Option<u64> {
        let created = fs::metadata(&self.path).ok()?.created().ok()?;
        created.duration_since(UNIX_EPOCH).ok()?.as_nanos().try_into().ok()
    }

    /// The cluster and the node that have used it; none if it is new. The core checks that file when it opens.
    pub fn owner(&self) -> Option<(String, BrokerId)> {
        let text = fs::read_to_string(self.path.join(META_FILE)).ok()?;
        let value = |key: &str| text.lines().find_map(|line| line.strip_prefix(key));
        Some((value("cluster.id=")?.to_owned(), BrokerId(value("node.id=")?.parse().ok()?)))
    }
}

fn check(path: &Path, node: Option<&BrokerConfig>) -> Result<(), DataDirError> {
    let mut disk = DirectoryDisk::new(path.to_owned(), FileIds::default());
    check_directory(&mut disk, node).map_err(|halt| DataDirError::Unusable { path: path.to_owned(), halt })
}

/// Whether creating a directory would add an entry to a data directory of Kafka.
fn is_inside_kafka(path: &Path) -> bool {
    path.ancestors().find(|ancestor| ancestor.exists()).is_some_and(|parent| parent.join(KAFKA_FILE).exists())
}

fn clear(scratch: &Path) -> io::Result<()> {
    fs::read_dir(scratch)?.try_for_each(|entry| fs::remove_file(entry?.path()))
}

fn lock(directory: &Path) -> Result<File, DataDirError> {
    let failed = |action| move |error| DataDirError::Io { path: directory.to_owned(), action, error };
    let mut options = File::options();
    options.read(true).write(true).create(true).truncate(false);
    let mut file = options.open(directory.join(LOCK_FILE)).map_err(failed("open its lock file"))?;
    match file.try_lock() {
        Ok(()) => {}
        Err(TryLockError::WouldBlock) => {
            return Err(DataDirError::Locked { path: directory.to_owned(), owner: owner(&mut file) });
        }
        Err(TryLockError::Error(error)) => return Err(failed("lock it")(error)),
    }
    // Overwrite the old pid in place, which needs no free space.
    let note = std::process::id().to_string();
    let noted = file.write_all_at(note.as_bytes(), 0).and_then(|()| file.set_len(note.len() as u64));
    match noted {
        Err(error) if error.kind() == io::ErrorKind::StorageFull => {}
        noted => noted.map_err(failed("write its lock file"))?,
    }
    Ok(file)
}

/// The lock's owner. A process writes its pid only after it has the lock, so the pid may be missing briefly.
fn owner(file: &mut File) -> String {
    let mut note = String::new();
    let read = file.take(20).read_to_string(&mut note);
    match (read, note.trim().parse::<u32>()) {
        (Ok(_), Ok(pid)) => format!("process {pid}"),
        _ => "another process".to_owned(),
    }
}
