//! Checks whether a slice is in memory, and reads ahead of lagging consumers.
//!
//! A shard finds the end of a fetch by reading batch headers, which a lagging consumer would have to wait for. So
//! before a slice of old records is sent, as many bytes after it are read on another thread, and the next fetch finds
//! them cached.

use std::io;
use std::os::unix::fs::FileExt as _;

use bytes::Bytes;
use highwater_core::disk::FileSlice;
use highwater_os::read_cached;

use super::{OpenFile, Source};

/// Maximum read-ahead after a slice.
const READ_AHEAD_BYTES_MAX: u64 = 8 * 1024 * 1024;

/// Bytes of them that one call reads.
const PIECE_BYTES: usize = 128 * 1024;

/// Whether the first and last byte of a slice are cached. That is enough, because read-ahead and eviction work on
/// longer runs than one call sends. Bytes past the end of the file count as cached.
///
/// # Errors
/// The file cannot be read.
pub fn is_cached(slice: &FileSlice) -> io::Result<bool> {
    // A simulated file is always in memory.
    let Some(bytes) = slice.bytes.as_any().downcast_ref::<OpenFile>() else { return Ok(true) };
    let is_cached = |pos| match bytes.read_at(pos, &mut [0], read_cached) {
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(false),
        read => read.map(|_| true),
    };
    Ok(is_cached(slice.pos)? && is_cached(slice.pos + slice.len - 1)?)
}

/// The bytes of an unencrypted slice, if all are in memory. An error is left to an ordinary read.
pub fn read_if_cached(slice: &FileSlice) -> Option<Bytes> {
    let file = slice.bytes.as_any().downcast_ref::<OpenFile>().filter(|_| slice.encrypted.is_none())?;
    let mut bytes = vec![0; usize::try_from(slice.len).ok()?];
    (file.read_at(slice.pos, &mut bytes, read_cached).ok()? == bytes.len()).then(|| bytes.into())
}

/// The range after a slice, of the same length. It may extend past the end of the file.
pub fn read_ahead_range(slice: &FileSlice) -> FileSlice {
    let FileSlice { bytes, pos, len, .. } = slice.stored(u64::MAX);
    FileSlice::new(bytes, pos + len, len.min(READ_AHEAD_BYTES_MAX))
}

/// Reads a slice into the page cache, as far as its file goes.
///
/// # Errors
/// The file cannot be read.
pub fn prefetch(slice: &FileSlice) -> io::Result<()> {
    let mut piece = vec![0; PIECE_BYTES];
    (slice.pos..slice.pos + slice.len).step_by(PIECE_BYTES).try_for_each(|pos| {
        OpenFile::of(&slice.bytes).with_source(pos, PIECE_BYTES, |source| match source {
            Source::File(file, len) => file.read_at(&mut piece[..len], pos).map(drop),
            Source::Memory(_) => Ok(()),
        })?
    })
}

#[cfg(test)]
mod tests {
    use std::fs::File;

    use highwater_core::disk::{Disk as _, LogPath, OpenMode};

    use super::*;
    use crate::disk::{DirectoryDisk, FileIds};

    const MIB: u64 = 1024 * 1024;

    #[test]
    fn the_sequel_of_a_slice_is_read_as_far_as_the_file_goes() {
        let root = tempfile::tempdir().unwrap();
        let file = File::create(root.path().join("log")).unwrap();
        file.write_all_at(&vec![7; 7 * MIB as usize], 0).unwrap();
        file.sync_data().unwrap();
        highwater_os::evict_all(&file);
        let mut disk = DirectoryDisk::new(root.path().to_owned(), FileIds::default());
        let opened = disk.open(&LogPath::root().join("log"), OpenMode::Existing).unwrap();
        let bytes = disk.pin(opened);
        let read_ahead = read_ahead_range(&FileSlice::new(bytes.clone(), MIB, 4 * MIB));
        assert_eq!((read_ahead.pos, read_ahead.len), (5 * MIB, 4 * MIB));
        prefetch(&read_ahead).unwrap();
        assert!(is_cached(&read_ahead).unwrap() && is_cached(&FileSlice::new(bytes, 6 * MIB, MIB)).unwrap());
    }
}
