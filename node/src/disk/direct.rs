//! Direct I/O: appends that wait in memory, and that a sync writes with `O_DIRECT` and `O_DSYNC`.
//!
//! | module | job |
//! |---|---|
//! | `slabs` | aligned memory under one budget, which doubles as the cache of the newest records |
//! | `tail` | which bytes of one file are in that memory, and which of them are not written yet |
//! | `writer` | submits the writes of one sync together, through io_uring or on threads |
//!
//! An append that lacks memory, a descriptor or preallocated space goes through the page cache instead.

mod slabs;
mod tail;
mod writer;

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use highwater_core::disk::Block;

pub use self::slabs::SlabPool;
pub(super) use self::slabs::Stager;
pub(super) use self::tail::{DirectTail, Location};
use self::writer::AlignedBlock;
pub(super) use self::writer::{DirectWriter, RING_RETRY_PAUSE, is_left_to_threads};
use super::{SCRATCH_DIRECTORY, discard, storage_full_or};

pub(super) const BLOCK: usize = size_of::<Block>();

/// Tries direct I/O in a data directory.
///
/// # Errors
/// Why it cannot be used.
pub fn probe(root: &Path) -> Result<(), String> {
    if !highwater_os::overwrites_in_place(root) {
        return Err("the file system is neither ext4 nor XFS".to_owned());
    }
    let directory = root.join(SCRATCH_DIRECTORY);
    let path = directory.join("direct");
    let written = fs::create_dir_all(directory).and_then(|()| write_first_block(&path));
    discard(&path);

    let probed = match written.map_err(storage_full_or) {
        // The disk may have space again long before the next start.
        Err(error) if error.kind() == io::ErrorKind::StorageFull => open_any_file(root).map(drop),
        written => written,
    };
    probed.map_err(|error| format!("cannot write to a preallocated file with O_DIRECT: {error}"))
}

fn write_first_block(path: &Path) -> io::Result<()> {
    let file = reopen_checked(&File::create(path)?)?;
    highwater_os::allocate(&file, 0..BLOCK as u64)?;
    file.write_all_at(&AlignedBlock::padded(&[]).0, 0)
}

/// Opens one of a directory's files for direct writes. A data directory has at least its lock file.
fn open_any_file(directory: &Path) -> io::Result<File> {
    let entries = fs::read_dir(directory)?.flatten();
    let mut files = entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_file()));
    let opened = files.find_map(|entry| reopen_checked(&File::open(entry.path()).ok()?).ok());
    opened.ok_or_else(|| io::ErrorKind::Unsupported.into())
}

fn reopen_checked(file: &File) -> io::Result<File> {
    let file = highwater_os::reopen_direct(file)?;
    // With `data=journal`, ext4 accepts the flag and uses the page cache all the same.
    if highwater_os::direct_alignment(&file).is_some_and(|bytes| !(1..=BLOCK).contains(&bytes)) {
        return Err(io::ErrorKind::Unsupported.into());
    }
    Ok(file)
}

/// The start of the block that holds `position`.
pub(super) fn block_start(position: u64) -> u64 {
    position - position % BLOCK as u64
}

#[cfg(test)]
mod tests;
