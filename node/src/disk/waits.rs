//! Measures how long a broker's threads have been blocked on a disk that makes no progress.
//!
//! A thread marks itself as waiting for the duration of each call. Reading a clock would cost more than many of the
//! calls, so time is counted in beats, which the watchdog thread advances. If that thread gets no CPU either, no time
//! passes, so an overloaded machine is not mistaken for a hung disk.
//!
//! A call may take long because it queues behind other I/O. Those requests are then slow too, but they complete. So a
//! beat does not count if it lies within a slow request that has completed: a call of any thread, or a request in the
//! device's statistics. Fast requests excuse nothing, since they show that there is no queue.

use std::collections::VecDeque;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use super::device::DeviceStatistics;
use super::lock;

/// The time between two beats.
pub const BEAT: Duration = Duration::from_millis(100);

/// A call that lasts longer than this, a minute, is stuck whatever else completes.
const EXCUSED_BEATS_MAX: usize = 600;

/// The marker of a thread that is not waiting.
const NOT_WAITING: u64 = u64::MAX;

/// The wait markers of all threads that use the disk.
#[derive(Debug, Default)]
pub struct DiskWaits {
    clock: Arc<Clock>,
    waiters: Mutex<Vec<(Thread, Waiter)>>,
    progress: Mutex<Progress>,
}

#[derive(Debug, Default)]
struct Clock {
    beat: AtomicU64,
    /// The beats of the slowest call that has completed since the last beat.
    slowest_completed: AtomicU64,
}

#[derive(Debug, Default)]
struct Progress {
    device: Option<DeviceStatistics>,
    /// For the latest beats, the newest first: whether the disk was working off a queue.
    was_busy: VecDeque<bool>,
}

/// The role of a thread that uses the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Thread {
    /// Serves connections: no response is sent while it waits.
    Shard,
    /// Fsyncs files.
    Sync,
    /// Writes the WAL.
    Wal,
}

/// One thread's wait marker.
#[derive(Clone, Debug)]
pub struct Waiter(Arc<Marker>);

#[derive(Debug)]
struct Marker {
    clock: Arc<Clock>,
    since: AtomicU64,
    /// The last beat at which an asynchronous call was known to be unfinished. In the future for a blocking one.
    until: AtomicU64,
}

/// Marks a thread as waiting until it is dropped.
#[derive(Debug)]
pub struct Wait(Arc<Marker>);

/// A lower bound on the longest current wait without progress, in beats.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Waited {
    /// Among shard threads.
    pub shards: u64,
    /// Among all threads.
    pub all: u64,
}

impl DiskWaits {
    /// Another thread to watch.
    pub fn waiter(&self, thread: Thread) -> Waiter {
        let waiter = Waiter(Arc::new(Marker {
            clock: Arc::clone(&self.clock),
            since: AtomicU64::new(NOT_WAITING),
            until: AtomicU64::new(u64::MAX),
        }));
        lock(&self.waiters).push((thread, waiter.clone()));
        waiter
    }

    /// Also counts the progress of the device that holds `directory`, if the kernel reports it.
    pub(super) fn watch_device_of(&self, directory: &Path) {
        let device = DeviceStatistics::of(directory);
        lock(&self.progress).device = device;
    }

    /// Whether an fsync is in progress.
    pub fn is_syncing(&self) -> bool {
        let waiters = lock(&self.waiters);
        waiters
            .iter()
            .any(|(thread, waiter)| *thread == Thread::Sync && waiter.0.since.load(Ordering::Relaxed) != NOT_WAITING)
    }

    /// Advances time by one beat, and returns the longest waits.
    pub fn beat(&self) -> Waited {
        let now = self.clock.beat.fetch_add(1, Ordering::Relaxed) + 1;
        let mut progress = lock(&self.progress);
        progress.advance(self.clock.slowest_completed.swap(0, Ordering::Relaxed));

        let mut waited = Waited::default();
        for (thread, waiter) in &*lock(&self.waiters) {
            let beats = progress.unexcused(waiter.0.beats(now).saturating_sub(1));
            waited.all = waited.all.max(beats);
            if *thread == Thread::Shard {
                waited.shards = waited.shards.max(beats);
            }
        }
        waited
    }
}

impl Progress {
    /// Adds a beat, in which a call of `slowest_completed` beats has completed.
    fn advance(&mut self, slowest_completed: u64) {
        self.was_busy.push_front(false);
        self.was_busy.truncate(EXCUSED_BEATS_MAX);

        let latency = self.device.as_mut().and_then(DeviceStatistics::poll_busy).unwrap_or_default();
        let busy_beats = slowest_completed.max(latency.as_millis().div_ceil(BEAT.as_millis()) as u64);
        for was_busy in self.was_busy.iter_mut().take(busy_beats as usize) {
            *was_busy = true;
        }
    }

    /// How many of the latest `beats` count against a call that has lasted for all of them.
    fn unexcused(&self, beats: u64) -> u64 {
        if beats > EXCUSED_BEATS_MAX as u64 {
            return beats;
        }
        self.was_busy.iter().take(beats as usize).filter(|was_busy| !**was_busy).count() as u64
    }
}

impl Waiter {
    /// Marks the thread as waiting until the guard is dropped.
    pub fn wait(&self) -> Wait {
        self.0.since.store(self.0.clock.beat.load(Ordering::Relaxed), Ordering::Relaxed);
        self.0.until.store(u64::MAX, Ordering::Relaxed);
        Wait(Arc::clone(&self.0))
    }
}

impl Default for Waiter {
    /// A marker that is not watched.
    fn default() -> Self {
        DiskWaits::default().waiter(Thread::Sync)
    }
}

impl Marker {
    fn beats(&self, now: u64) -> u64 {
        // `NOT_WAITING` lies in the future, so it gives zero.
        now.min(self.until.load(Ordering::Relaxed)).saturating_sub(self.since.load(Ordering::Relaxed))
    }
}

impl Wait {
    /// Counts an asynchronous call up to now and no further, since its thread may be too busy to see it complete.
    pub fn note_unfinished(&self) {
        self.0.until.store(self.0.clock.beat.load(Ordering::Relaxed), Ordering::Relaxed);
    }
}

impl Drop for Wait {
    fn drop(&mut self) {
        let Marker { clock, since, .. } = &*self.0;
        let beats = self.0.beats(clock.beat.load(Ordering::Relaxed));
        since.store(NOT_WAITING, Ordering::Relaxed);
        // Even the fastest call may span one beat.
        if beats > 1 {
            clock.slowest_completed.fetch_max(beats, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_call_that_lasts_counts() {
        let waits = DiskWaits::default();
        let (shard, sync) = (waits.waiter(Thread::Shard), waits.waiter(Thread::Sync));
        let hangs = sync.wait();
        for _ in 0..5 {
            drop(shard.wait());
            waits.beat();
        }
        assert_eq!(waits.beat(), Waited { shards: 0, all: 5 });
        let also_hangs = shard.wait();
        drop(hangs);
        waits.beat();
        assert_eq!(waits.beat(), Waited { shards: 1, all: 1 });
        drop(also_hangs);
        assert_eq!(waits.beat(), Waited::default());
    }

    /// Producers offered more than the volumes' throughput limit, and all brokers gave up their leaderships.
    #[test]
    fn a_call_behind_slow_calls_that_complete_is_excused_for_a_minute() {
        let waits = DiskWaits::default();
        let sync = waits.waiter(Thread::Sync);
        let _queued = waits.waiter(Thread::Wal).wait();
        for _ in 0..EXCUSED_BEATS_MAX / 5 {
            let _slow = sync.wait();
            assert!((0..5).all(|_| waits.beat().all < 5));
        }
        waits.beat();
        assert!(waits.beat().all > EXCUSED_BEATS_MAX as u64);
    }
}
