//! The system calls that only Linux has, and their portable substitutes. Random seeds come from [`seed`].
//!
//! Two modules export the same names, and the crate exports those of one. Production uses `linux`. [`portable`] is for
//! development on macOS: it is as durable, but has no direct I/O, io_uring, preallocation or zero-copy sends.
//!
//! Deliberately absent: the files below `/proc` and `/sys` that are only hints. Their readers do without them.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod entropy;
#[cfg(target_os = "linux")]
pub mod linux;
pub mod portable;

use std::fs::File;
use std::io::IoSlice;

use rustix::io::Errno;

pub use self::entropy::seed;
#[cfg(all(target_os = "linux", not(feature = "portable")))]
pub use self::linux::*;
#[cfg(any(not(target_os = "linux"), feature = "portable"))]
pub use self::portable::*;

/// The size of a huge page.
pub const HUGE_PAGE_BYTES: u64 = 2 * 1024 * 1024;

/// One write of a [`BatchRing`].
#[derive(Debug)]
pub struct VectoredWrite<'a> {
    /// The file.
    pub file: &'a File,
    /// Where the first part begins.
    pub position: u64,
    /// The bytes.
    pub parts: Vec<IoSlice<'a>>,
}

/// A disk quota of a user or a group. `None` is no limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskQuota {
    /// Its space.
    pub bytes: Option<Allowance>,
    /// Its files and directories.
    pub inodes: Option<Allowance>,
}

/// One limit of a [`DiskQuota`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Allowance {
    /// How much may be used.
    pub limit: u64,
    /// How much is used, which may be more.
    pub used: u64,
}

/// Whether a call that is only an optimization failed because the kernel, a sandbox or the file system lacks it.
pub fn is_unsupported(errno: Errno) -> bool {
    matches!(errno, Errno::NOSYS | Errno::OPNOTSUPP | Errno::INVAL | Errno::PERM | Errno::ACCESS)
}
