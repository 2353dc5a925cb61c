//! Carries out the direct writes of one sync. All are in flight together, so they share the device's cache flushes.

use std::fmt;
use std::fs::File;
use std::io::{self, IoSlice};
use std::os::fd::AsRawFd as _;
use std::sync::Arc;

use bytes::Bytes;
use highwater_core::disk::{Block, Pin};
use io_uring::{IoUring, opcode, types};
use rustix::io::Errno;

use super::BLOCK;
use super::tail::Flush;
use crate::disk::{OpenFile, PARTS_PER_WRITE, Waiter, write_all_at};

/// Writes of one shard that are in flight together.
const IN_FLIGHT_MAX: u32 = 256;

/// A shard's submission queue, which is created when it is first needed.
#[derive(Default)]
pub struct DirectWriter {
    ring: Option<IoUring>,
}

/// Adjacent blocks of a file.
pub(super) struct Write {
    pub file: Arc<File>,
    pub position: u64,
    pub blocks: Vec<Bytes>,
    pub last: Option<Box<AlignedBlock>>,
}

#[derive(Debug)]
#[repr(align(4096))]
pub(super) struct AlignedBlock(pub Block);

impl DirectWriter {
    /// Makes the direct appends and overwrites of these files durable, and trims those for which that is due.
    pub fn flush(&mut self, files: &[Pin], waiter: &Waiter) -> io::Result<()> {
        let mut files: Vec<_> = files.iter().map(OpenFile::of).filter_map(|file| Some((file.tail()?, file))).collect();
        // A second flush of a file would wait for the first.
        files.sort_unstable_by_key(|(tail, _)| Arc::as_ptr(tail));
        files.dedup_by_key(|(tail, _)| Arc::as_ptr(tail));
        for files in files.chunks(IN_FLIGHT_MAX as usize) {
            let _waits = waiter.wait();
            let flushes: Vec<_> = files.iter().map(|(tail, file)| tail.begin_flush(file)).collect();
            self.write(&flushes.iter().filter_map(|flush| flush.write.as_ref()).collect::<Vec<_>>())?;
            flushes.into_iter().try_for_each(Flush::finish)?;
        }
        Ok(())
    }

    fn write(&mut self, writes: &[&Write]) -> io::Result<()> {
        // Files are trimmed without direct I/O too, where io_uring may be forbidden.
        if writes.is_empty() {
            return Ok(());
        }
        self.ring = self.ring.take().or_else(|| IoUring::new(IN_FLIGHT_MAX).ok());
        let Some(ring) = &mut self.ring else { return writes.iter().try_for_each(|write| write.run()) };
        writes.iter().zip(submit(ring, writes)).try_for_each(|(write, result)| match result {
            Ok(written) if written == write.parts().map(<[u8]>::len).sum::<usize>() => Ok(()),
            // The write was short, or the kernel could not start a worker thread for it.
            Ok(_) | Err(Errno::AGAIN | Errno::CANCELED | Errno::INTR) => write.run(),
            Err(errno) => Err(errno.into()),
        })
    }
}

impl fmt::Debug for DirectWriter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("DirectWriter")
    }
}

impl Write {
    /// Writes on this thread.
    pub fn run(&self) -> io::Result<()> {
        write_all_at(&self.file, self.position, &self.parts().collect::<Vec<_>>()).map(drop)
    }

    fn parts(&self) -> impl Iterator<Item = &[u8]> {
        self.blocks.iter().map(|blocks| &blocks[..]).chain(self.last.iter().map(|last| &last.0[..]))
    }
}

impl AlignedBlock {
    /// A block that begins with `bytes`, followed by zeros.
    pub fn padded(bytes: &[u8]) -> Box<Self> {
        let mut block = Box::new(Self([0; BLOCK]));
        block.0[..bytes.len()].copy_from_slice(bytes);
        block
    }
}

/// Writes the first block of a file through io_uring.
pub(super) fn probe(file: File) -> io::Result<()> {
    let mut ring = IoUring::new(1)?;
    // A sandbox may allow the one system call and forbid the other.
    ring.submit()?;
    let write = Write { file: Arc::new(file), position: 0, blocks: Vec::new(), last: Some(AlignedBlock::padded(&[])) };
    submit(&mut ring, &[&write])[0]?;
    Ok(())
}

/// Submits writes, and waits for all. Returns how many bytes each has written.
fn submit(ring: &mut IoUring, writes: &[&Write]) -> Vec<Result<usize, Errno>> {
    let slices: Vec<Vec<_>> =
        writes.iter().map(|write| write.parts().take(PARTS_PER_WRITE).map(IoSlice::new).collect()).collect();
    for (index, (write, slices)) in writes.iter().zip(&slices).enumerate() {
        let entry = opcode::Writev::new(types::Fd(write.file.as_raw_fd()), slices.as_ptr().cast(), slices.len() as u32);
        // SAFETY: `IoSlice` has the layout of `iovec`. The descriptor, the slices and their bytes outlive the loop
        // below, which ends only when the kernel has completed every entry. A panic aborts the process.
        let pushed = unsafe { ring.submission().push(&entry.offset(write.position).build().user_data(index as u64)) };
        pushed.expect("the queue is empty, and has an entry for each write");
    }
    let (mut results, mut pending) = (vec![Ok(0); writes.len()], writes.len());
    while pending > 0 {
        if let Err(error) = ring.submit_and_wait(pending) {
            let errno = Errno::from_io_error(&error);
            assert!(matches!(errno, Some(Errno::INTR | Errno::AGAIN | Errno::NOMEM)), "io_uring_enter fails: {error}");
        }
        for done in ring.completion() {
            let result = usize::try_from(done.result()).map_err(|_| Errno::from_raw_os_error(-done.result()));
            results[done.user_data() as usize] = result;
            pending -= 1;
        }
    }
    results
}
