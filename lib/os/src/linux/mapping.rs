//! Keeps a file open without a descriptor: a memory mapping refers to the open file just as a descriptor does.

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd as _;
use std::ptr;
use std::sync::atomic::{AtomicUsize, Ordering};

/// A quarter of the kernel's default for `vm.max_map_count`.
const MAPPINGS_MAX: usize = 16 * 1024;

static MAPPINGS: AtomicUsize = AtomicUsize::new(0);

/// An inaccessible mapping of a file's first page.
#[derive(Debug)]
pub struct Mapping(*mut libc::c_void);

impl Mapping {
    /// `None` if there are too many mappings, or the file cannot be mapped.
    pub fn of(file: &File) -> Option<Self> {
        if MAPPINGS.load(Ordering::Relaxed) >= MAPPINGS_MAX {
            return None;
        }
        // SAFETY: a mapping at an address that the kernel chooses affects no other memory.
        let address = unsafe { libc::mmap(ptr::null_mut(), 1, libc::PROT_NONE, libc::MAP_SHARED, file.as_raw_fd(), 0) };
        if address == libc::MAP_FAILED {
            return None;
        }
        MAPPINGS.fetch_add(1, Ordering::Relaxed);
        Some(Self(address))
    }

    /// Reports a writeback error anywhere in the file, as an fsync of the original descriptor would.
    pub fn check_writeback(&self) -> io::Result<()> {
        // SAFETY: the range is this mapping, and the call changes no memory.
        let result = unsafe { libc::msync(self.0, 1, libc::MS_SYNC) };
        if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
    }
}

impl Drop for Mapping {
    fn drop(&mut self) {
        // SAFETY: the range is this mapping, into which nothing refers.
        unsafe { libc::munmap(self.0, 1) };
        MAPPINGS.fetch_sub(1, Ordering::Relaxed);
    }
}

// SAFETY: it owns its mapping, which is tied to no thread.
unsafe impl Send for Mapping {}
