//! Submits WAL writes through io_uring from the shard's own thread, which saves waking another thread and being woken
//! by it.
//!
//! The threads take all writes for a while after a failure, and repeat those that were not made.
//!
//! Invariant: the bytes of a slot and of its write stay unchanged until the kernel has completed their write, or can no
//! longer begin it.

use std::fs::File;
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::time::Instant;
use std::{fmt, io};

use highwater_core::disk::LogPath;
use highwater_core::outbox::Overwrite;
use highwater_core::wal::WRITES_IN_FLIGHT_MAX;
use highwater_os::{EventRing, is_unsupported};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

use super::block_buffer::{BLOCK, BlockBuffer};
use super::direct::{RING_RETRY_PAUSE, is_left_to_threads};
use super::overwriter::open_direct;
use super::waits::{Wait, Waiter};
use super::{absolute, storage_full_or};

/// A shard's io_uring for its WAL. It is created with the first write, and then belongs to that thread.
pub struct WalRing {
    root: PathBuf,
    queue: Option<Queue>,
    failed_at: Option<Instant>,
    slots: Vec<Slot>,
}

/// What has become of a write that was submitted.
#[derive(Debug)]
pub enum RingOutcome {
    /// The write at this position is durable, or has failed.
    Ended(u64, io::Result<()>),
    /// It must be repeated in another way.
    Declined(Overwrite),
}

struct Queue {
    ring: EventRing,
    /// An eventfd that the kernel signals for each completion. Only its edges are used, so it is never read.
    signal: AsyncFd<OwnedFd>,
}

struct Slot {
    /// The file that was written last. A shared descriptor would report a writeback error to only one of its writes.
    open: Option<(LogPath, File)>,
    blocks: BlockBuffer,
    waiter: Waiter,
    /// The write, and its mark for the watchdog.
    in_flight: Option<(Overwrite, Wait)>,
}

impl WalRing {
    pub(super) fn new(root: PathBuf, slots: usize, new_waiter: impl Fn() -> Waiter) -> Self {
        let slot = |_| Slot { open: None, blocks: BlockBuffer::default(), waiter: new_waiter(), in_flight: None };
        Self { root, queue: None, failed_at: None, slots: (0..slots).map(slot).collect() }
    }

    /// Begins a write.
    ///
    /// # Errors
    /// The write, if io_uring does not take it.
    pub fn submit(&mut self, mut write: Overwrite) -> Result<(), Overwrite> {
        let is_idle = self.slots.iter().all(|slot| slot.in_flight.is_none());
        if self.failed_at.take_if(|at| is_idle && at.elapsed() >= RING_RETRY_PAUSE).is_some() {
            self.queue = None;
        }

        let free = self.slots.iter().position(|slot| slot.in_flight.is_none());
        let Some(index) = free.filter(|_| self.failed_at.is_none()) else { return Err(write) };

        let wait = self.slots[index].waiter.wait();
        if self.submit_from(index, &mut write).is_err() {
            self.failed_at = Some(Instant::now());
            return Err(write);
        }
        wait.note_unfinished();
        self.slots[index].in_flight = Some((write, wait));
        Ok(())
    }

    /// Waits until a write may have completed. Cancel-safe.
    pub async fn completed(&mut self) {
        let Some(Queue { ring, signal }) = &mut self.queue else { return std::future::pending().await };
        while !ring.has_completions() {
            signal.readable().await.expect("the runtime outlives its shard").clear_ready();
        }
    }

    /// The next write that has completed.
    pub fn take_completed(&mut self) -> Option<RingOutcome> {
        let Some(Ok(completed)) = self.queue.as_mut().map(|queue| queue.ring.take_completed()) else {
            // Closing the ring cancels the writes that have not reached the device.
            if self.queue.take().is_some() {
                self.failed_at = Some(Instant::now());
            }
            return self.slots.iter_mut().find_map(Slot::abandon).map(RingOutcome::Declined);
        };

        let Some((slot, result)) = completed else {
            for (_, wait) in self.slots.iter().filter_map(|slot| slot.in_flight.as_ref()) {
                wait.note_unfinished();
            }
            return None;
        };

        let (write, _) = self.slots[slot].in_flight.take().expect("a write completes once");
        let padded_len = write.bytes.len().next_multiple_of(BLOCK);
        Some(match result {
            Ok(written) if written == padded_len => RingOutcome::Ended(write.position, Ok(())),
            Err(errno) if !is_left_to_threads(errno) => {
                RingOutcome::Ended(write.position, Err(storage_full_or(errno.into())))
            }
            declined => {
                if declined.is_err_and(is_unsupported) {
                    self.failed_at = Some(Instant::now());
                }
                RingOutcome::Declined(write)
            }
        })
    }

    /// After an error the queue must not be used again: the entry may still be queued.
    fn submit_from(&mut self, slot: usize, write: &mut Overwrite) -> io::Result<()> {
        let Queue { ring, .. } = match &mut self.queue {
            Some(queue) => queue,
            none => none.insert(Queue::new()?),
        };
        let Slot { open, blocks, .. } = &mut self.slots[slot];
        let (_, file) = match open {
            Some(open) if open.0 == write.path => open,
            other => other.insert((write.path.clone(), open_direct(&absolute(&self.root, &write.path))?)),
        };

        // Padding a large write in place may save its copy. A small one is cheaper to copy than to pad.
        if write.bytes.len() > BLOCK {
            write.bytes.resize(write.bytes.len().next_multiple_of(BLOCK), 0);
        }
        let blocks = blocks.aligned(&write.bytes);
        // SAFETY: the bytes outlive the write, by the module's invariant, and `submit` stops using a queue that fails.
        unsafe { ring.submit(slot, file, blocks, write.position) }
    }
}

impl fmt::Debug for WalRing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("WalRing")
    }
}

impl Queue {
    fn new() -> io::Result<Self> {
        let (ring, signal) = EventRing::new(WRITES_IN_FLIGHT_MAX as u32)?;
        // SAFETY: an `OwnedFd` keeps its one descriptor open.
        let signal = unsafe { AsyncFd::register_with_interest(signal, Interest::READABLE) }?;
        Ok(Self { ring, signal })
    }
}

impl Slot {
    /// Gives up the write in flight. Its memory is leaked, since the kernel may still read it.
    fn abandon(&mut self) -> Option<Overwrite> {
        let (write, _) = self.in_flight.take()?;
        std::mem::forget(std::mem::take(&mut self.blocks));
        Some(Overwrite { bytes: write.bytes.leak().to_vec(), ..write })
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.abandon();
    }
}
