//! Control of the page cache: reads that never wait, read-ahead, eviction and early writeback.

use std::fs::{self, File};
use std::io::{self, IoSliceMut};
use std::num::NonZeroU64;
use std::ops::Range;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::FileExt as _;
use std::ptr;

use rustix::fs::{Advice, fadvise};
use rustix::io::{Errno, ReadWriteFlags};

use super::files::{disable_atime, path_of_descriptor};
use crate::{HUGE_PAGE_BYTES, is_unsupported};

/// The kernel shortens a request for read-ahead to the device's limit, which is at least this by default.
const ADVICE_BYTES: u64 = 128 * 1024;

/// The size of the smallest page.
const PAGE_BYTES: usize = 4096;

/// The kernel's boot id, which containers see too. The page cache lasts as long as it does.
pub fn boot_id() -> Option<u128> {
    let text = fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
    u128::from_str_radix(&text.trim().replace('-', ""), 16).ok()
}

/// Reads from the page cache, or fails with [`io::ErrorKind::WouldBlock`]. Where the kernel cannot tell, it waits.
pub fn read_cached(file: &File, out: &mut [u8], pos: u64) -> io::Result<usize> {
    match rustix::io::preadv2(file, &mut [IoSliceMut::new(out)], pos, ReadWriteFlags::NOWAIT) {
        // Linux 5.9 and 5.10 may return 0 before the end of the file.
        Ok(0) => file.read_at(out, pos),
        Err(errno) if is_unsupported(errno) => file.read_at(out, pos),
        read => Ok(read?),
    }
}

/// Drops the clean pages of a range, if the kernel can. An empty range reaches to the end of the file.
pub fn evict(file: &File, range: Range<u64>) {
    let _ = fadvise(file, range.start, NonZeroU64::new(range.end - range.start), Advice::DontNeed);
}

/// Drops all clean pages of a file, if the kernel can.
pub fn evict_all(file: &File) {
    evict(file, 0..0);
}

/// Submits dirty pages, and waits only while the device's queue is full. An empty range reaches to the end of the file.
pub fn begin_writeback(file: &File, range: Range<u64>) -> io::Result<()> {
    sync_file_range(file, range, libc::SYNC_FILE_RANGE_WRITE)
}

/// Writes dirty pages and waits for them. That does not make them durable, but consumes their error.
pub fn complete_writeback(file: &File, range: Range<u64>) -> io::Result<()> {
    sync_file_range(file, range, libc::SYNC_FILE_RANGE_WRITE | libc::SYNC_FILE_RANGE_WAIT_AFTER)
}

/// Reads [`HUGE_PAGE_BYTES`] of a file into the page cache. Returns whether it had to.
///
/// Most of the CPU time of a cold read goes into allocating and indexing small pages. A fault in a mapping with
/// `MADV_HUGEPAGE` makes the kernel read into a single folio, with one request to the device. Where the kernel or the
/// file system cannot do that, it reads small pages.
pub fn load_huge_page(file: &File, position: u64) -> bool {
    if let Some(mapping) = HugeMapping::of(file, position) {
        if mapping.is_cached() {
            return false;
        }
        mapping.fault_as_huge_page();
        if mapping.is_cached() {
            return true;
        }
    }

    let end = position + HUGE_PAGE_BYTES;
    for piece in (position..end).step_by(ADVICE_BYTES as usize) {
        let _ = fadvise(file, piece, NonZeroU64::new(ADVICE_BYTES), Advice::WillNeed);
    }
    file.read_exact_at(&mut [0], end - 1).is_ok()
}

fn sync_file_range(file: &File, range: Range<u64>, flags: libc::c_uint) -> io::Result<()> {
    let start = range.start.cast_signed();
    let len = (range.end - range.start).cast_signed();

    // SAFETY: the call takes a descriptor, which is open for as long as `file` lives, and no memory.
    let result = unsafe { libc::sync_file_range(file.as_raw_fd(), start, len, flags) };
    match (result != 0).then(io::Error::last_os_error) {
        Some(error) if !Errno::from_io_error(&error).is_some_and(is_unsupported) => Err(error),
        _ => Ok(()),
    }
}

/// A mapping of one huge page of a file, through which nothing is read.
struct HugeMapping(*mut libc::c_void);

impl HugeMapping {
    fn of(file: &File, position: u64) -> Option<Self> {
        let position = libc::off_t::try_from(position).ok()?;

        // The kernel counts the faults that miss for each open file, and reads single pages after a hundred.
        let file = File::open(path_of_descriptor(file)).ok()?;
        disable_atime(&file);

        // SAFETY: a mapping at an address that the kernel chooses affects no other memory.
        let address = unsafe {
            libc::mmap(
                ptr::null_mut(),
                HUGE_PAGE_BYTES as usize,
                libc::PROT_READ,
                libc::MAP_SHARED,
                file.as_raw_fd(),
                position,
            )
        };
        (address != libc::MAP_FAILED).then(|| Self(address))
    }

    /// Whether all its pages are cached. Unlike a read with `RWF_NOWAIT`, this starts no read-ahead in small pages.
    fn is_cached(&self) -> bool {
        // With larger pages, the kernel leaves the rest as it is.
        let mut pages = [1; HUGE_PAGE_BYTES as usize / PAGE_BYTES];
        // SAFETY: the range is this mapping, and `pages` has a byte for each of its pages.
        let result = unsafe { libc::mincore(self.0, HUGE_PAGE_BYTES as usize, pages.as_mut_ptr()) };
        result == 0 && pages.iter().all(|page| page & 1 == 1)
    }

    /// Faults the first page in. Where an access would raise `SIGBUS`, the advice only fails.
    fn fault_as_huge_page(&self) {
        // SAFETY: the ranges are inside this mapping, and the advice changes no contents.
        unsafe {
            libc::madvise(self.0, HUGE_PAGE_BYTES as usize, libc::MADV_HUGEPAGE);
            // Otherwise the kernel reads the next huge page too, which a direct write may be changing.
            libc::madvise(self.0, HUGE_PAGE_BYTES as usize, libc::MADV_RANDOM);
            libc::madvise(self.0, PAGE_BYTES, libc::MADV_POPULATE_READ);
        }
    }
}

impl Drop for HugeMapping {
    fn drop(&mut self) {
        // SAFETY: the range is this mapping, into which nothing refers.
        unsafe { libc::munmap(self.0, HUGE_PAGE_BYTES as usize) };
    }
}
