//! Direct I/O, preallocation and durable writes.

use std::fs::{self, File};
use std::io;
use std::ops::Range;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::{FileExt as _, MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use rustix::fs::{AtFlags, FallocateFlags, StatxFlags};

/// The magic numbers of ext4 and XFS.
const IN_PLACE_FILE_SYSTEMS: [rustix::fs::FsWord; 2] = [0xEF53, 0x5846_5342];

/// Whether a directory is on ext4 or XFS, where a write to preallocated space cannot run out of it.
pub fn overwrites_in_place(directory: &Path) -> bool {
    rustix::fs::statfs(directory).is_ok_and(|found| IN_PLACE_FILE_SYSTEMS.contains(&found.f_type))
}

/// Opens a file for [`write_durably`]. One that `is_direct` bypasses the page cache.
pub fn open_durable(path: &Path, is_direct: bool) -> io::Result<File> {
    let flags = libc::O_DSYNC | if is_direct { libc::O_DIRECT } else { 0 };
    File::options().write(true).custom_flags(flags).open(path)
}

/// Writes to a file of [`open_durable`]. The bytes are durable when it returns.
pub fn write_durably(file: &File, bytes: &[u8], position: u64) -> io::Result<()> {
    file.write_all_at(bytes, position)
}

/// Another descriptor of an open file, whatever its name is now, whose writes are direct and durable.
pub fn reopen_direct(file: &File) -> io::Result<File> {
    open_durable(&path_of_descriptor(file), true)
}

/// The alignment that direct I/O needs in a file, if the kernel reports it. It is 0 if the file has no direct I/O.
pub fn direct_alignment(file: &File) -> Option<usize> {
    let stat = rustix::fs::statx(file, "", AtFlags::EMPTY_PATH, StatxFlags::DIOALIGN).ok()?;
    (stat.stx_mask & StatxFlags::DIOALIGN.bits() != 0).then_some(stat.stx_dio_offset_align as usize)
}

/// Allocates the blocks of a range, and extends the file to its end.
pub fn allocate(file: &File, range: Range<u64>) -> io::Result<()> {
    Ok(rustix::fs::fallocate(file, FallocateFlags::empty(), range.start, range.end - range.start)?)
}

/// Allocates the blocks of a range without changing the file's length.
pub fn reserve(file: &File, range: Range<u64>) -> io::Result<()> {
    Ok(rustix::fs::fallocate(file, FallocateFlags::KEEP_SIZE, range.start, range.end - range.start)?)
}

/// An update of the access time makes even a cached read wait for the journal. Only the file's owner may turn it off.
pub fn disable_atime(file: &File) {
    let _ = rustix::fs::fcntl_setfl(file, rustix::fs::OFlags::NOATIME);
}

/// Makes everything on a directory's file system durable.
pub fn sync_file_system(directory: &File) -> io::Result<()> {
    Ok(rustix::fs::syncfs(directory)?)
}

/// Where sysfs describes the block device that holds a directory.
pub fn sysfs_directory(directory: &Path) -> Option<PathBuf> {
    let device = fs::metadata(directory).ok()?.dev();
    fs::canonicalize(format!("/sys/dev/block/{}:{}", rustix::fs::major(device), rustix::fs::minor(device))).ok()
}

pub(super) fn path_of_descriptor(file: &File) -> PathBuf {
    format!("/proc/self/fd/{}", file.as_raw_fd()).into()
}
