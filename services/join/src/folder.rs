//! A member's folder, which only its user may enter and only one process uses.

use std::fmt::Display;
use std::fs::{self, DirBuilder, File, TryLockError};
use std::io::{self, Write as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use highwater_program::failure::Failure;
use highwater_text::{Comments, text_file};
use tempfile::NamedTempFile;

/// The certificates that the member trusts.
pub(crate) const AUTHORITY: &str = "ca.pem";
/// The private key with its certificate, in one file so that they change together.
pub(crate) const KEYSTORE: &str = "listener.pem";
/// The user, the password and the brokers. Joining writes it last.
pub(crate) const MEMBER: &str = "member.json";

const FILE_BYTES_MAX: u64 = 1 << 20;

pub(crate) struct Folder {
    pub path: PathBuf,
    /// The open directory, which holds the lock.
    directory: File,
}

impl Folder {
    /// Creates the folder if it is missing.
    pub fn lock(path: &Path) -> Result<Self, Failure> {
        let open = || -> io::Result<Self> {
            let path = std::path::absolute(path)?;
            if !path.exists() {
                DirBuilder::new().recursive(true).mode(0o700).create(&path)?;
                File::open(path.join(".."))?.sync_all()?;
            }
            Ok(Self { directory: File::open(&path)?, path })
        };
        let folder = open().map_err(|error| failed("open", path, format_args!("{error}; set --identity DIR")))?;

        match folder.directory.try_lock() {
            Ok(()) => Ok(folder),
            Err(TryLockError::WouldBlock) => {
                Err(failed("lock", path, "another process uses it; give each its own token and --identity DIR"))
            }
            Err(TryLockError::Error(error)) => Err(failed("lock", path, error)),
        }
    }

    pub fn has(&self, name: &str) -> bool {
        self.path.join(name).exists()
    }

    pub fn read(&self, name: &str) -> Result<String, Failure> {
        let path = self.path.join(name);
        text_file::read(&path, FILE_BYTES_MAX, Comments::None).map_err(|error| failed("read", &path, error))
    }

    /// Replaces a file atomically and durably. Only its owner can read it.
    pub fn write(&self, name: &str, text: &str) -> Result<(), Failure> {
        let path = self.path.join(name);
        let write = || {
            let mut file = NamedTempFile::new_in(&self.path)?;
            file.write_all(text.as_bytes())?;
            file.as_file().sync_all()?;
            file.persist(&path)?;
            self.directory.sync_all()
        };
        write().map_err(|error| failed("write", &path, error))
    }

    pub fn remove(&self, name: &str) -> Result<(), Failure> {
        let path = self.path.join(name);
        fs::remove_file(&path).map_err(|error| failed("remove", &path, error))
    }
}

fn failed(action: &str, path: &Path, reason: impl Display) -> Failure {
    Failure::failed(format_args!("cannot {action} {}: {reason}", path.display()))
}
