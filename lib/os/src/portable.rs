//! The implementation for any Unix. The module `linux` says what each item is for, and this one how it differs.
//!
//! On macOS, neither `fsync` nor `O_DSYNC` flushes the drive's cache. The standard library's [`File::sync_data`] and
//! [`File::sync_all`] use `F_FULLFSYNC` there, which does, so everything becomes durable through them.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, IoSlice};
use std::ops::Range;
use std::os::fd::{BorrowedFd, OwnedFd};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use rustix::io::{Errno, FdFlags};
use rustix::net::{AddressFamily, SocketType};
use rustix::process::{Pid, Resource, getrlimit};

use crate::{DiskQuota, VectoredWrite};

/// Bytes of a file that one call sends.
const COPY_BYTES_MAX: usize = 64 * 1024;

/// `OPEN_MAX` of macOS, which reports no hard limit, and yet may reject a higher one.
const OPEN_MAX: u64 = 10_240;

const MARK_VARIABLE: &str = "STARTED_BY_HIGHWATER_TEST";

/// Finds none.
pub fn disk_quotas(_directory: &File) -> Vec<DiskQuota> {
    Vec::new()
}

/// Opens the file for buffered writes.
pub fn open_durable(path: &Path, _is_direct: bool) -> io::Result<File> {
    File::options().write(true).open(path)
}

/// Writes, and then syncs.
pub fn write_durably(file: &File, bytes: &[u8], position: u64) -> io::Result<()> {
    file.write_all_at(bytes, position)?;
    file.sync_data()
}

/// Syncs all file systems, and then the directory, which flushes the drive's cache.
pub fn sync_file_system(directory: &File) -> io::Result<()> {
    rustix::fs::sync();
    directory.sync_all()
}

/// Waits for the device if it must.
pub fn read_cached(file: &File, out: &mut [u8], position: u64) -> io::Result<usize> {
    file.read_at(out, position)
}

/// Sets the socket's flags with further calls.
pub fn tcp_socket(family: AddressFamily) -> io::Result<OwnedFd> {
    let socket = rustix::net::socket(family, SocketType::STREAM, None)?;
    rustix::io::fcntl_setfd(&socket, FdFlags::CLOEXEC)?;
    rustix::io::ioctl_fionbio(&socket, true)?;
    Ok(socket)
}

/// Never waits for more. Rust programs ignore SIGPIPE, so it needs no flag against that.
pub fn send(socket: BorrowedFd<'_>, slices: &[IoSlice<'_>], _more: bool) -> io::Result<usize> {
    Ok(rustix::io::writev(socket, slices)?)
}

/// Copies through a buffer.
pub fn send_file(socket: BorrowedFd<'_>, file: &File, position: u64, len: usize) -> io::Result<usize> {
    let mut bytes = vec![0; len.min(COPY_BYTES_MAX)];
    let read = file.read_at(&mut bytes, position)?;
    send(socket, &[IoSlice::new(&bytes[..read])], false)
}

/// Takes whatever was written for acknowledged.
pub fn unacknowledged_bytes(_socket: BorrowedFd<'_>) -> io::Result<usize> {
    Ok(0)
}

/// The hard limit, or else what macOS allows.
pub fn descriptors_max() -> Option<u64> {
    let limit = getrlimit(Resource::Nofile);
    limit.maximum.or(limit.current.map(|current| current.max(OPEN_MAX)))
}

/// Sets the flag of each descriptor that `/dev/fd` lists.
pub fn set_close_on_exec() {
    let names = fs::read_dir("/dev/fd").into_iter().flatten().flatten().map(|entry| entry.file_name());
    for descriptor in names.filter_map(|name| name.to_str()?.parse().ok()).filter(|it| *it > libc::STDERR_FILENO) {
        // SAFETY: the call takes only numbers, and fails if the descriptor has been closed.
        unsafe { libc::fcntl(descriptor, libc::F_SETFD, libc::FD_CLOEXEC) };
    }
}

/// Asks `ps`, which joins the arguments with spaces.
pub fn has_flag(pid: Pid, flag: &str, value: &OsStr) -> bool {
    let Ok(listed) = Command::new("ps").args(["-ww", "-o", "args=", "-p", &pid.to_string()]).output() else {
        return false;
    };
    String::from_utf8_lossy(&listed.stdout).replace('\n', " ").contains(&format!(" {flag} {} ", value.display()))
}

/// Sets a variable, which a process loses if it clears or overwrites its environment.
pub fn mark_descendants(command: &mut Command, mark: u64) {
    command.env(MARK_VARIABLE, mark.to_string());
}

/// Asks `ps`, which prints the environment after the arguments.
pub fn marked_processes(mark: u64) -> Vec<Pid> {
    let entry = format!("{MARK_VARIABLE}={mark}");
    let Ok(listed) = Command::new("ps").args(["axeww", "-o", "pid=", "-o", "args="]).output() else {
        return Vec::new();
    };
    let text = String::from_utf8_lossy(&listed.stdout);
    let marked = text.lines().filter(|line| line.split(' ').any(|word| word == entry));
    marked
        .filter_map(|line| Pid::from_raw(line.split_whitespace().next()?.parse().ok().filter(|id| *id > 0)?))
        .collect()
}

/// A shell command that does nothing, so a daemon outlives a process that is killed.
pub fn kill_marked_script(_mark: u64) -> String {
    "true".to_owned()
}

/// Does nothing, so the children of a process that is killed keep running.
pub fn end_with_parent(_command: &mut Command) {}

/// Is false, which turns direct I/O off.
pub fn overwrites_in_place(_directory: &Path) -> bool {
    false
}

/// Is false, which turns the recycling of segments off.
pub fn is_exclusive(_file: &File) -> bool {
    false
}

/// Is false, so a folder source goes only by a file's age.
pub fn has_writer(_file: &File) -> bool {
    false
}

/// Is unknown, so each restart after a crash counts as a power loss.
pub fn boot_id() -> Option<u128> {
    None
}

/// Is unknown.
pub fn direct_alignment(_file: &File) -> Option<usize> {
    None
}

/// Is unknown.
pub fn sysfs_directory(_directory: &Path) -> Option<PathBuf> {
    None
}

/// Is unsupported.
pub fn reopen_direct(_file: &File) -> io::Result<File> {
    unsupported()
}

/// Is unsupported.
pub fn allocate(_file: &File, _range: Range<u64>) -> io::Result<()> {
    unsupported()
}

/// Is unsupported.
pub fn reserve(_file: &File, _range: Range<u64>) -> io::Result<()> {
    unsupported()
}

/// Is unsupported.
pub fn probe_io_uring() -> io::Result<()> {
    unsupported()
}

/// Leaves the pages to the next sync.
pub fn begin_writeback(_file: &File, _range: Range<u64>) -> io::Result<()> {
    Ok(())
}

/// Leaves the pages to the next sync.
pub fn complete_writeback(_file: &File, _range: Range<u64>) -> io::Result<()> {
    Ok(())
}

/// Leaves read-ahead to the kernel.
pub fn load_huge_page(_file: &File, _position: u64) -> bool {
    false
}

/// Does nothing.
pub fn evict(_file: &File, _range: Range<u64>) {}

/// Does nothing.
pub fn evict_all(_file: &File) {}

/// Does nothing.
pub fn disable_atime(_file: &File) {}

/// Does nothing.
pub fn prefer_huge_pages(_memory: *mut [u8]) {}

/// Does nothing.
pub fn disable_huge_pages() -> io::Result<()> {
    Ok(())
}

/// Cannot be created, so a file is synced before its descriptor is closed.
#[derive(Debug)]
pub enum Mapping {}

/// Cannot be created, so threads make the writes.
pub enum BatchRing {}

/// Cannot be created, so threads make the writes.
pub enum EventRing {}

#[expect(missing_docs, reason = "the type has no values")]
impl Mapping {
    pub fn of(_file: &File) -> Option<Self> {
        None
    }

    pub fn check_writeback(&self) -> io::Result<()> {
        match *self {}
    }
}

#[expect(missing_docs, reason = "the type has no values")]
impl BatchRing {
    pub fn new(_writes_max: u32) -> io::Result<Self> {
        unsupported()
    }

    pub fn write(self, _writes: &[VectoredWrite<'_>], _results: &mut [Result<usize, Errno>]) -> Option<Self> {
        match self {}
    }
}

#[expect(missing_docs, clippy::missing_safety_doc, reason = "the type has no values")]
impl EventRing {
    pub fn new(_writes_max: u32) -> io::Result<(Self, OwnedFd)> {
        unsupported()
    }

    pub unsafe fn submit(&mut self, _tag: usize, _file: &File, _bytes: &[u8], _position: u64) -> io::Result<()> {
        match *self {}
    }

    pub fn has_completions(&mut self) -> bool {
        match *self {}
    }

    pub fn take_completed(&mut self) -> io::Result<Option<(usize, Result<usize, Errno>)>> {
        match *self {}
    }
}

fn unsupported<T>() -> io::Result<T> {
    Err(Errno::OPNOTSUPP.into())
}
