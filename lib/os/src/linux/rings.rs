//! Writes through io_uring.

use std::fs::File;
use std::os::fd::{AsRawFd as _, FromRawFd as _, OwnedFd};
use std::time::Duration;
use std::{io, thread};

use io_uring::{EnterFlags, IoUring, cqueue, opcode, types};
use rustix::io::Errno;

use crate::VectoredWrite;

/// How often a ring that has failed is checked for the writes that it had taken before.
const POLL_INTERVAL: Duration = Duration::from_micros(200);

/// A ring for a thread that submits many writes together, and waits for them.
pub struct BatchRing(IoUring);

/// A ring for a thread that must not wait. It belongs to the thread that creates it.
///
/// It needs Linux 6.1, which lets the thread collect completions when it chooses. Before that, they would interrupt its
/// other system calls.
pub struct EventRing(IoUring);

/// Checks that this process may use io_uring.
pub fn probe_io_uring() -> io::Result<()> {
    // A sandbox may allow the one system call and forbid the other.
    IoUring::new(1)?.submit().map(drop)
}

impl BatchRing {
    /// Creates a ring for so many writes at a time.
    pub fn new(writes_max: u32) -> io::Result<Self> {
        IoUring::new(writes_max).map(Self)
    }

    /// Submits writes, waits for those that the kernel takes, and sets their `results`. Returns the ring unless it has
    /// failed: closing it is the only way to withdraw the other writes.
    pub fn write(self, writes: &[VectoredWrite<'_>], results: &mut [Result<usize, Errno>]) -> Option<Self> {
        let Self(mut ring) = self;
        assert_eq!(writes.len(), results.len(), "each write has a result");
        for (index, VectoredWrite { file, position, parts }) in writes.iter().enumerate() {
            let entry = opcode::Writev::new(types::Fd(file.as_raw_fd()), parts.as_ptr().cast(), parts.len() as u32);
            // SAFETY: `IoSlice` has the layout of `iovec`. The descriptor, the slices and their bytes outlive the loop
            // below, which ends only when the kernel has completed every entry that it will ever take.
            let pushed = unsafe { ring.submission().push(&entry.offset(*position).build().user_data(index as u64)) };
            pushed.expect("the queue is empty, and has an entry for each write");
        }

        let mut pending = writes.len();
        let mut has_failed = false;
        while pending > 0 {
            if has_failed {
                thread::sleep(POLL_INTERVAL);
            } else if ring.submit_and_wait(pending).is_err_and(|error| error.kind() != io::ErrorKind::Interrupted) {
                has_failed = true;
                pending -= ring.submission().len();
            }
            for (index, result) in ring.completion().map(outcome) {
                results[index] = result;
                pending -= 1;
            }
        }
        (!has_failed).then_some(Self(ring))
    }
}

impl EventRing {
    /// Creates a ring for so many writes at a time, and an eventfd that the kernel signals for each completion.
    pub fn new(writes_max: u32) -> io::Result<(Self, OwnedFd)> {
        let ring =
            IoUring::builder().setup_single_issuer().setup_defer_taskrun().setup_taskrun_flag().build(writes_max)?;

        // SAFETY: the call takes no memory.
        let descriptor = unsafe { libc::eventfd(0, libc::EFD_CLOEXEC | libc::EFD_NONBLOCK) };
        if descriptor < 0 {
            return Err(io::Error::last_os_error());
        }
        // SAFETY: the descriptor is new, so nothing else owns it.
        let signal = unsafe { OwnedFd::from_raw_fd(descriptor) };
        ring.submitter().register_eventfd(descriptor)?;
        Ok((Self(ring), signal))
    }

    /// Begins a write, whose completion has `tag`.
    ///
    /// # Safety
    /// The bytes must stay unchanged until the write has completed, or can no longer begin. After an error nothing more
    /// may be submitted, since the entry may still be queued.
    pub unsafe fn submit(&mut self, tag: usize, file: &File, bytes: &[u8], position: u64) -> io::Result<()> {
        let entry = opcode::Write::new(types::Fd(file.as_raw_fd()), bytes.as_ptr(), bytes.len() as u32);
        // SAFETY: the caller keeps the bytes. The kernel takes its own reference to the file.
        let pushed = unsafe { self.0.submission().push(&entry.offset(position).build().user_data(tag as u64)) };
        pushed.expect("each entry is submitted before the next");

        if self.0.submit()? == 1 { Ok(()) } else { Err(io::ErrorKind::WouldBlock.into()) }
    }

    /// Whether [`Self::take_completed`] may have something.
    pub fn has_completions(&mut self) -> bool {
        self.0.submission().taskrun() || !self.0.completion().is_empty()
    }

    /// The tag and the result of the next write that has completed.
    pub fn take_completed(&mut self) -> io::Result<Option<(usize, Result<usize, Errno>)>> {
        if self.0.submission().taskrun() {
            // SAFETY: the call submits nothing and passes no memory. It makes the kernel post its completions.
            unsafe { self.0.submitter().enter::<libc::sigset_t>(0, 0, EnterFlags::GETEVENTS.bits(), None) }?;
        }
        Ok(self.0.completion().next().map(outcome))
    }
}

fn outcome(done: cqueue::Entry) -> (usize, Result<usize, Errno>) {
    (done.user_data() as usize, usize::try_from(done.result()).map_err(|_| Errno::from_raw_os_error(-done.result())))
}
