//! Direct I/O: appends that wait in memory, and that a sync writes with `O_DIRECT` and `O_DSYNC`.
//!
//! | module | job |
//! |---|---|
//! | `slabs` | aligned memory under one budget, which doubles as the cache of the newest records |
//! | `tail` | which bytes of one file are in that memory, and which of them are not written yet |
//! | `writer` | submits the writes of one sync together, through io_uring |
//!
//! An append that lacks memory, a descriptor or preallocated space goes through the page cache instead.

mod slabs;
mod tail;
mod writer;

use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use highwater_core::disk::Block;
use rustix::fs::{AtFlags, FallocateFlags, StatxFlags};

pub use self::slabs::SlabPool;
pub(super) use self::slabs::Stager;
pub(super) use self::tail::{DirectTail, Location};
pub(super) use self::writer::DirectWriter;
use super::{SCRATCH_DIRECTORY, discard};

const BLOCK: usize = size_of::<Block>();

/// The magic numbers of ext4 and XFS. They overwrite in place, so a write to preallocated space cannot run out of it.
const FILE_SYSTEMS: [rustix::fs::FsWord; 2] = [0xEF53, 0x5846_5342];

/// Tries direct I/O in a data directory.
///
/// # Errors
/// Why it cannot be used.
pub fn probe(root: &Path) -> Result<(), String> {
    if !rustix::fs::statfs(root).is_ok_and(|found| FILE_SYSTEMS.contains(&found.f_type)) {
        return Err("the file system is neither ext4 nor XFS".to_owned());
    }
    let directory = root.join(SCRATCH_DIRECTORY);
    let path = directory.join("direct");
    let file = fs::create_dir_all(directory).and_then(|()| create_for_probe(&path));
    discard(&path);
    let file = file.map_err(|error| format!("cannot preallocate a file for O_DIRECT: {error}"))?;
    writer::probe(file).map_err(|error| format!("cannot write through io_uring: {error}"))
}

fn create_for_probe(path: &Path) -> io::Result<File> {
    let file = reopen(&File::create(path)?)?;
    // With `data=journal`, ext4 accepts the flag and uses the page cache all the same.
    let stat = rustix::fs::statx(&file, "", AtFlags::EMPTY_PATH, StatxFlags::DIOALIGN);
    if stat.is_ok_and(|stat| stat.stx_mask & StatxFlags::DIOALIGN.bits() != 0 && stat.stx_dio_offset_align == 0) {
        return Err(io::ErrorKind::Unsupported.into());
    }
    rustix::fs::fallocate(&file, FallocateFlags::empty(), 0, BLOCK as u64)?;
    Ok(file)
}

/// Another descriptor of an open file, whatever its name is now, whose writes are durable when they complete.
pub(super) fn reopen(file: &File) -> io::Result<File> {
    let path = format!("/proc/self/fd/{}", file.as_raw_fd());
    File::options().write(true).custom_flags(libc::O_DIRECT | libc::O_DSYNC).open(path)
}

#[cfg(test)]
mod tests;
