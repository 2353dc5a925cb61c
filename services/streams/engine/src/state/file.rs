//! The file system, as a driver provides it.

use std::io;
use std::sync::Arc;

/// A folder for the state of one thread.
#[expect(clippy::missing_errors_doc, reason = "the errors are the file system's")]
pub trait Directory {
    /// Opens a file, which is created if it is missing.
    fn open(&self, name: &str) -> io::Result<Arc<dyn File>>;
    /// Removes a file. Whoever has it open can still use it.
    fn remove(&self, name: &str) -> io::Result<()>;
    /// The names of the files.
    fn list(&self) -> io::Result<Vec<String>>;
}

/// A file, as Linux has it.
#[expect(clippy::missing_errors_doc, reason = "the errors are the file system's")]
pub trait File: Send + Sync {
    /// Its length.
    fn size(&self) -> io::Result<u64>;
    /// Fills `out`, or fails.
    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()>;
    /// Writes all of `data`.
    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()>;
    /// Truncates it, or extends it with zeros.
    fn resize(&self, size: u64) -> io::Result<()>;
    /// `fdatasync`.
    fn sync(&self) -> io::Result<()>;
}
