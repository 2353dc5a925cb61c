//! A source that follows a file, sources that read the files of a folder, and a sink that appends to a file.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod sink;
mod source;
mod spool;

use std::fs::{File, OpenOptions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;
use std::sync::Arc;

use highwater_connect_api::{Access, Connector, Error, Result};
use highwater_connect_net::allowed_path;

/// `FileStreamSource`, `FileStreamSink` and SpoolDir's sources.
pub fn connectors() -> Vec<Arc<dyn Connector>> {
    let mut connectors: Vec<Arc<dyn Connector>> =
        vec![Arc::new(source::FileStreamSource), Arc::new(sink::FileStreamSink)];
    connectors.extend(spool::connectors());
    connectors
}

/// Opens a regular file that `access` allows. Returns `None` if it, or its folder, does not exist.
fn open_regular(access: &Access, path: &Path, options: &mut OpenOptions) -> Result<Option<File>> {
    let resolved = allowed_path(access, path)?;
    let irregular = || {
        Error::config(format_args!("{} is not a regular file", path.display()))
            .with_remedy("Name a file, not a folder, a device or a pipe.")
    };

    // Opening a device can have effects, so the type is checked first. The flags cover a replacement in between.
    if resolved.metadata().is_ok_and(|metadata| !metadata.is_file()) {
        return Err(irregular());
    }

    match options.custom_flags(libc::O_NOFOLLOW | libc::O_NONBLOCK).open(resolved) {
        Ok(file) if file.metadata().is_ok_and(|metadata| metadata.is_file()) => Ok(Some(file)),
        Ok(_) => Err(irregular()),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(explain(&error).about(format_args!("cannot open {}", path.display()))),
    }
}

/// Reads `length` bytes, or as many as the file has.
fn read_at(file: &File, position: u64, length: usize) -> Result<Vec<u8>> {
    let available = file.metadata().map_err(|error| explain(&error))?.len().saturating_sub(position);
    let mut bytes = vec![0; available.min(length as u64) as usize];
    match file.read_exact_at(&mut bytes, position) {
        Ok(()) => Ok(bytes),
        // It has just been truncated.
        Err(error) if error.kind() == ErrorKind::UnexpectedEof => Ok(Vec::new()),
        Err(error) => Err(explain(&error)),
    }
}

/// Classifies an error of the file system, and adds a remedy.
fn explain(error: &io::Error) -> Error {
    match error.kind() {
        ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem => {
            Error::config(error).with_remedy("Give the worker's user access to the file and its folder.")
        }
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => {
            Error::unavailable(error).with_remedy("Free some space on this file system.")
        }
        _ => Error::failed(error),
    }
}

/// Runs file work on another thread, since the task's heartbeats share this one.
async fn unblock<T: Send + 'static>(work: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    tokio::task::spawn_blocking(work).await.map_err(Error::failed)?
}
