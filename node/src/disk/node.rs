//! The length of an open file, and the disk space that it has beyond that.

use std::io;
use std::sync::Arc;

use highwater_core::disk::LogPath;

use super::{OpenFile, storage_full_or, write_all_at, writeback};

/// The file length at which preallocation starts.
pub(super) const RESERVE_FROM_BYTES: u64 = 4 * 1024 * 1024;

/// Maximum preallocation; below that, a quarter of the file's length.
const RESERVE_BYTES_MAX: u64 = 8 * 1024 * 1024;

/// Maximum truncated bytes of a pinned file that the shard reads into memory. A deposed leader truncates its
/// uncommitted records, which is usually less; an unclean election may discard whole segments.
const TRUNCATED_KEPT_BYTES_MAX: u64 = 8 * 1024 * 1024;

/// A file that is open once or several times. Its preallocated space is released on drop.
#[derive(Debug)]
pub(super) struct Node {
    pub bytes: Arc<OpenFile>,
    /// Where it is now, `None` once it was removed or another file took its name.
    pub path: Option<LogPath>,
    pub len: u64,
    /// The end of the preallocated space.
    pub reserved: u64,
    pub handles: usize,
}

impl Node {
    /// Preallocates space for a growing file, so that the file system need not allocate blocks at every fsync.
    fn reserve(&mut self, additional: u64) {
        let end = self.len + additional;
        if end <= self.reserved || end < RESERVE_FROM_BYTES {
            return;
        }
        self.reserved = end + (end / 4).min(RESERVE_BYTES_MAX);
        // If this fails, the write itself reports a full disk.
        let Ok(file) = self.bytes.file() else { return };
        let _ = rustix::fs::fallocate(&file, rustix::fs::FallocateFlags::KEEP_SIZE, self.len, self.reserved - self.len);
    }

    /// Gives up the bytes from `len` on. Returns whether there were any, which the caller then frees.
    pub fn shorten(&mut self, len: u64) -> io::Result<bool> {
        assert!(len <= self.len, "truncation to {len} cannot lengthen a file of {} bytes", self.len);
        if let Some(tail) = self.bytes.tail() {
            tail.request_trim();
            tail.flush_now(&self.bytes)?;
        }
        if len == self.len {
            return Ok(false);
        }
        if Arc::get_mut(&mut self.bytes).is_none() {
            let kept = Some(self.len - len).filter(|truncated| *truncated <= TRUNCATED_KEPT_BYTES_MAX).unwrap_or(0);
            self.bytes = self.bytes.truncate(len, kept as usize)?;
        }
        (self.len, self.reserved) = (len, len);
        self.bytes.tail().inspect(|tail| tail.reset(len, false));
        Ok(true)
    }

    pub fn append(&mut self, parts: &[&[u8]]) -> io::Result<u64> {
        self.bytes.tail().map_or(Ok(()), |tail| tail.deactivate(&self.bytes))?;
        self.reserve(parts.iter().map(|part| part.len() as u64).sum());
        let written = write_all_at(&*self.bytes.file_to_write()?, self.len, parts).map_err(storage_full_or);
        if written.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::StorageFull) {
            self.release_reserve()?;
        }
        let before = std::mem::replace(&mut self.len, written?);
        self.bytes.tail().inspect(|tail| tail.note_len(self.len));
        writeback::after_append(&self.bytes, before..self.len);
        Ok(self.len)
    }

    /// Truncates the file to its length, which releases the preallocated space.
    pub fn release_reserve(&mut self) -> io::Result<()> {
        self.bytes.file_to_write()?.set_len(self.len)?;
        self.reserved = self.len;
        Ok(())
    }

    /// Releases preallocated space after the last append. On failure, the space is freed with the file.
    pub fn stop_growing(&mut self) {
        if self.reserved > self.len {
            let _ = self.release_reserve();
            self.reserved = self.len;
        }
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.stop_growing();
    }
}
