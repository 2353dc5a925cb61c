//! An open file as its shard sees it, and the changes of its length.

use std::io;
use std::sync::Arc;
use std::time::Instant;

use highwater_core::disk::LogPath;

use super::{OpenFile, storage_full_or, writeback};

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
    pub handles: usize,
}

impl Node {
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
        self.len = len;
        self.bytes.trusted.clear();
        self.bytes.allocation.reset(len);
        self.bytes.tail().inspect(|tail| tail.reset(len, false));
        Ok(true)
    }

    pub fn append(&mut self, parts: &[&[u8]]) -> io::Result<u64> {
        self.bytes.tail().map_or(Ok(()), |tail| tail.deactivate(&self.bytes))?;
        let written = self.bytes.allocation.append(self.len, parts).map_err(storage_full_or);
        if written.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::StorageFull) {
            self.trim_now()?;
        }
        let before = std::mem::replace(&mut self.len, written?);
        self.bytes.tail().inspect(|tail| tail.note_len(self.len));
        self.bytes.trusted.add(before..self.len, Instant::now());
        writeback::after_append(&self.bytes, before..self.len);
        Ok(self.len)
    }

    /// Truncates the file to its length, which releases the preallocated space.
    pub fn trim_now(&self) -> io::Result<()> {
        self.bytes.allocation.reset(self.len);
        self.bytes.file_to_write()?.set_len(self.len)
    }

    /// Empties the file but keeps its blocks, unless anything else can read them, in this process or another.
    pub fn recycle(&mut self) -> bool {
        if Arc::get_mut(&mut self.bytes).is_none() {
            return false;
        }
        // The descriptor for direct writes would count as another reader.
        if let Some(tail) = self.bytes.tail() {
            tail.close_if_written();
        }
        let Some(file) = self.bytes.file().ok().filter(|file| highwater_os::is_exclusive(file)) else { return false };

        // No other thread may change the length once it is read.
        self.bytes.allocation.release();
        let Ok(metadata) = file.metadata() else { return false };
        self.len = 0;
        self.bytes.readers.reset();
        self.bytes.trusted.clear();
        self.bytes.allocation.recycle(metadata.len());
        self.bytes.tail_or_new(0).reset(0, true);
        true
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.bytes.allocation.release();
    }
}
