//! Read-ahead for lagging consumers, throttled to leave disk time for writes.
//!
//! While an fsync is in progress, a shard's reads run one at a time, with pauses between them. With a share of 25 %,
//! the next read begins 6 ms after one of 2 ms, whose records are sent meanwhile. Followers are never throttled: until
//! one has caught up, its partition is under-replicated.

use std::cell::RefCell;
use std::io;
use std::ops::Range;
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
        let plan = self.lane(is_for_replica).read_ahead.borrow_mut().advance(Instant::now(), slice)?;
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
        lane.read_ahead.borrow_mut().handle_loaded(Instant::now(), id, loaded);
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
        *resumes_at = self.end_of_pause(*resumes_at, began..Instant::now());
        outcome
    }

    /// When the next read may begin, after one that was allowed to begin at `due`.
    fn end_of_pause(&self, due: Instant, read: Range<Instant>) -> Instant {
        let pause = (read.end - read.start) * (100 - self.percent) / self.percent;
        let credit = read.start - due;
        read.end + pause.min(PAUSE_MAX) - credit.min(CREDIT_MAX)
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
    use std::future::{pending, ready};
    use std::pin::{Pin, pin};
    use std::task::{Context, Waker};

    use super::*;
    use crate::disk::Thread;

    fn is_ready(future: Pin<&mut impl Future>) -> bool {
        future.poll(&mut Context::from_waker(Waker::noop())).is_ready()
    }

    /// Whether a read waits for another one in progress, while such a thread waits for the disk.
    fn waits_for_its_turn(waiting: Thread, percent: u32, is_for_replica: bool) -> bool {
        let waits = Arc::new(DiskWaits::default());
        let _waits = waits.waiter(waiting).wait();
        let backlog = Backlog::new(waits, percent);

        let mut in_progress = pin!(backlog.in_turn(pending::<()>(), false));
        assert!(!is_ready(in_progress.as_mut()));
        !is_ready(pin!(backlog.in_turn(ready(()), is_for_replica)))
    }

    #[test]
    fn only_consumers_take_turns_and_only_while_a_sync_waits() {
        assert!(waits_for_its_turn(Thread::Sync, 25, false));
        assert!(!waits_for_its_turn(Thread::Sync, 25, true), "a follower");
        assert!(!waits_for_its_turn(Thread::Sync, 100, false), "turned off");
        assert!(!waits_for_its_turn(Thread::Wal, 25, false), "WAL writes leave the disk nearly idle");
    }

    #[test]
    fn a_pause_keeps_consumers_to_their_share() {
        let pause_after_10_ms = |percent, late_ms| {
            let due = Instant::now();
            let began = due + Duration::from_millis(late_ms);
            let ended = began + Duration::from_millis(10);
            Backlog::new(Arc::default(), percent).end_of_pause(due, began..ended) - ended
        };
        assert_eq!(pause_after_10_ms(25, 0), Duration::from_millis(30));
        assert_eq!(pause_after_10_ms(25, 4), Duration::from_millis(26));
        assert_eq!(pause_after_10_ms(25, 1000), Duration::from_millis(30) - CREDIT_MAX);
        assert_eq!(pause_after_10_ms(1, 0), PAUSE_MAX);
    }

    #[tokio::test]
    async fn a_consumer_waits_for_the_pause_after_the_last_read() {
        let waits = Arc::new(DiskWaits::default());
        let _waits = waits.waiter(Thread::Sync).wait();
        let backlog = Backlog::new(waits, 25);
        let before = *backlog.resumes_at.lock().await;
        backlog.in_turn(tokio::task::yield_now(), false).await;
        assert!(*backlog.resumes_at.lock().await > before, "a read sets the pause");

        *backlog.resumes_at.lock().await += Duration::from_secs(3600);
        assert!(!is_ready(pin!(backlog.in_turn(ready(()), false))));
    }
}
