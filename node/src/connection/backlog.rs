//! Read-ahead for lagging consumers, throttled to leave disk time for writes.
//!
//! While an fsync is in progress, a shard's reads run one at a time, with pauses between them. With a share of 25 %,
//! the next read begins 6 ms after one of 2 ms, whose records are sent meanwhile. Followers are never throttled: until
//! one has caught up, its partition is under-replicated.

use std::cell::RefCell;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use highwater_core::disk::FileSlice;
use tokio::sync::{Mutex, Semaphore};
use tokio::time::Instant;

use super::read_ahead::{Load, Plan, ReadAhead};
use crate::disk::{DiskWaits, is_cached, prefetch, read_ahead_range};

/// Chunks that one lane reads at once. That keeps the device busy, and a sync that begins finds its queue short.
const LOADS_IN_FLIGHT_MAX: usize = 2;

/// Caps the pause, so that one read that hit a disk stall does not delay readers for several times as long.
const PAUSE_MAX: Duration = Duration::from_millis(500);

/// How much of an overlong pause is deducted from the next ones. Timers are late by up to a millisecond, and a consumer
/// takes a few to send its next fetch.
const CREDIT_MAX: Duration = Duration::from_millis(10);

/// The reads of one shard's connections that the page cache cannot serve.
#[derive(Debug)]
pub struct Backlog {
    waits: Arc<DiskWaits>,
    /// How much of the time reads may take while syncs wait (`fetch.backlog.disk.percent`).
    percent: u32,
    /// When the pause after the last read ends.
    resumes_at: Mutex<Instant>,
    consumers: Lane,
    followers: Lane,
}

/// The read-ahead for one kind of reader, so that no follower waits for a consumer's throttled read.
#[derive(Debug)]
struct Lane {
    read_ahead: RefCell<ReadAhead>,
    loads: Semaphore,
}

impl Backlog {
    /// `waits` reports when an fsync is in progress.
    pub fn new(waits: Arc<DiskWaits>, percent: u32) -> Self {
        Self { waits, percent, resumes_at: Mutex::new(Instant::now()), consumers: Lane::new(), followers: Lane::new() }
    }

    /// Reads ahead of a slice that is about to be sent. Returns what to wait for, unless the reader's next fetch is
    /// cached already.
    ///
    /// # Errors
    /// The file cannot be read.
    pub(super) fn read_ahead(
        self: &Rc<Self>,
        slice: &FileSlice,
        is_for_replica: bool,
    ) -> io::Result<Option<impl Future<Output = io::Result<()>> + use<>>> {
        let plan = self.lane(is_for_replica).read_ahead.borrow_mut().advance(slice)?;
        let Some(Plan { loads, awaited }) = plan else { return Ok(None) };
        for load in loads {
            tokio::task::spawn_local(Rc::clone(self).load(load, is_for_replica));
        }

        let backlog = Rc::clone(self);
        let next_fetch = read_ahead_range(slice);
        Ok(Some(async move {
            for mut loaded in awaited {
                let _closed = loaded.changed().await;
            }
            if is_cached(&next_fetch)? {
                return Ok(());
            }
            // Chunks cover neither the end of a file nor the readers beyond their limit.
            backlog.in_turn(off_thread(move || prefetch(&next_fetch)), is_for_replica).await
        }))
    }

    async fn load(self: Rc<Self>, load: Load, is_for_replica: bool) {
        let lane = self.lane(is_for_replica);
        let _permit = lane.loads.acquire().await.expect("the semaphore is never closed");
        let id = load.id;
        let loaded = self.in_turn(off_thread(move || load.run()), is_for_replica).await;
        lane.read_ahead.borrow_mut().handle_loaded(id, loaded);
    }

    fn lane(&self, is_for_replica: bool) -> &Lane {
        if is_for_replica { &self.followers } else { &self.consumers }
    }

    async fn in_turn<T>(&self, read: impl Future<Output = T>, is_for_replica: bool) -> T {
        if is_for_replica || self.percent == 100 || !self.waits.is_syncing() {
            return read.await;
        }
        let mut resumes_at = self.resumes_at.lock().await;
        if Instant::now() < *resumes_at {
            tokio::time::sleep_until(*resumes_at).await;
        }
        let began = Instant::now();
        let outcome = read.await;
        let pause = (began.elapsed() * (100 - self.percent) / self.percent).min(PAUSE_MAX);
        *resumes_at = Instant::now() + pause - (began - *resumes_at).min(CREDIT_MAX);
        outcome
    }
}

impl Lane {
    fn new() -> Self {
        Self { read_ahead: RefCell::default(), loads: Semaphore::new(LOADS_IN_FLIGHT_MAX) }
    }
}

/// Waits for the disk on another thread than the shard's.
pub(super) async fn off_thread<T: Send + 'static>(read: impl FnOnce() -> T + Send + 'static) -> T {
    let read = tokio::task::spawn_blocking(read).await;
    read.expect("reading a file does not panic, and the runtime outlives its connections")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::Thread;

    /// Milliseconds until two reads of 10 ms each, begun together, are over, while such a thread waits for the disk.
    async fn two_reads(waiting: Thread, percent: u32, is_for_replica: bool) -> u128 {
        let waits = Arc::new(DiskWaits::default());
        let _waits = waits.waiter(waiting).wait();
        let (backlog, began) = (Backlog::new(waits, percent), Instant::now());
        let read = || backlog.in_turn(async { tokio::time::sleep(Duration::from_millis(10)).await }, is_for_replica);
        tokio::join!(read(), read());
        began.elapsed().as_millis()
    }

    #[tokio::test(start_paused = true)]
    async fn consumers_together_keep_to_their_share_while_a_sync_waits() {
        assert_eq!(two_reads(Thread::Sync, 25, false).await, 10 + 30 + 10);
        assert_eq!(two_reads(Thread::Sync, 1, false).await, 10 + PAUSE_MAX.as_millis() + 10);
    }

    #[tokio::test(start_paused = true)]
    async fn nobody_else_is_held_back() {
        assert_eq!(two_reads(Thread::Sync, 25, true).await, 10, "a follower");
        assert_eq!(two_reads(Thread::Sync, 100, false).await, 10, "turned off");
        assert_eq!(two_reads(Thread::Wal, 25, false).await, 10, "rounds leave the disk nearly idle");
    }
}
