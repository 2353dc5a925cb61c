//! What the page cache has of a slice, and how it gets what a reader will ask for next.
//!
//! A shard finds the end of a fetch by reading batch headers there, and would wait for the medium wherever a reader is far behind.
//! So whoever sends a slice of old records has as many bytes behind it read first, on another thread: the next fetch finds them.

use std::fs::File;
use std::io::{self, IoSliceMut};
use std::os::unix::fs::FileExt as _;

use highwater_core::disk::FileSlice;
use rustix::io::{Errno, ReadWriteFlags};

use super::{OpenFile, Source};

/// Bytes behind a slice that are read ahead, at most.
const SEQUEL_BYTES_MAX: u64 = 8 * 1024 * 1024;

/// Bytes of them that one call reads.
const PIECE_BYTES: usize = 128 * 1024;

/// Whether a slice's ends are in memory, which says enough about what lies between: read-ahead and eviction work on longer runs than
/// one call sends. What lies behind the end of the file counts as there.
///
/// # Errors
/// The file cannot be read.
pub fn is_cached(slice: &FileSlice) -> io::Result<bool> {
    // A simulated file never is anywhere else.
    let Some(bytes) = slice.bytes.as_any().downcast_ref::<OpenFile>() else { return Ok(true) };
    let file = bytes.file()?;
    Ok(is_byte_cached(&file, slice.pos)? && is_byte_cached(&file, slice.pos + slice.len - 1)?)
}

/// The bytes behind a slice, as many as it has. The file may end before they do.
pub fn sequel_of(slice: &FileSlice) -> FileSlice {
    let FileSlice { bytes, pos, len, .. } = slice.stored(u64::MAX);
    FileSlice::new(bytes, pos + len, len.min(SEQUEL_BYTES_MAX))
}

/// Reads a slice into the page cache, as far as its file goes.
///
/// # Errors
/// The file cannot be read.
pub fn bring_in(slice: &FileSlice) -> io::Result<()> {
    let mut piece = vec![0; PIECE_BYTES];
    (slice.pos..slice.pos + slice.len).step_by(PIECE_BYTES).try_for_each(|pos| {
        OpenFile::of(&slice.bytes).with_source(pos, PIECE_BYTES, |source| match source {
            Source::File(file, len) => file.read_at(&mut piece[..len], pos).map(drop),
            Source::Memory(_) => Ok(()),
        })?
    })
}

fn is_byte_cached(file: &File, pos: u64) -> io::Result<bool> {
    let mut byte = [0];
    match rustix::io::preadv2(file, &mut [IoSliceMut::new(&mut byte)], pos, ReadWriteFlags::NOWAIT) {
        Ok(_) => Ok(true),
        Err(Errno::AGAIN) => Ok(false),
        // A file system that cannot tell: it is read like any other.
        Err(Errno::OPNOTSUPP) => Ok(true),
        Err(errno) => Err(errno.into()),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    const MIB: u64 = 1024 * 1024;

    #[test]
    fn the_sequel_of_a_slice_is_read_as_far_as_the_file_goes() {
        let file = tempfile::tempfile().unwrap();
        file.write_all_at(&vec![7; 7 * MIB as usize], 0).unwrap();
        file.sync_data().unwrap();
        rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed).unwrap();
        let bytes = Arc::new(OpenFile::new(file, None));
        let sequel = sequel_of(&FileSlice::new(bytes.clone(), MIB, 4 * MIB));
        assert_eq!((sequel.pos, sequel.len), (5 * MIB, 4 * MIB));
        bring_in(&sequel).unwrap();
        assert!(is_cached(&sequel).unwrap() && is_cached(&FileSlice::new(bytes, 6 * MIB, MIB)).unwrap());
    }
}
