//! Measures how long a broker's threads have been blocked on the disk.
//!
//! A thread marks itself as waiting for the duration of each call. Reading a clock would cost more than many of the
//! calls, so time is counted in beats, which the watchdog thread advances. If that thread gets no CPU either, no time
//! passes, so an overloaded machine is not mistaken for a hung disk.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

/// The marker of a thread that is not waiting.
const NOT_WAITING: u64 = u64::MAX;

/// The wait markers of all threads that use the disk.
#[derive(Debug, Default)]
pub struct DiskWaits {
    beat: Arc<AtomicU64>,
    waiters: Mutex<Vec<(Thread, Waiter)>>,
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
pub struct Waiter {
    beat: Arc<AtomicU64>,
    since: Arc<AtomicU64>,
}

/// Marks a thread as waiting until it is dropped.
#[derive(Debug)]
pub struct Wait(Arc<AtomicU64>);

/// A lower bound on the longest current wait, in beats.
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
        let waiter = Waiter { beat: Arc::clone(&self.beat), since: Arc::new(AtomicU64::new(NOT_WAITING)) };
        self.waiters.lock().unwrap_or_else(PoisonError::into_inner).push((thread, waiter.clone()));
        waiter
    }

    /// Whether an fsync is in progress.
    pub fn is_syncing(&self) -> bool {
        let waiters = self.waiters.lock().unwrap_or_else(PoisonError::into_inner);
        waiters
            .iter()
            .any(|(thread, waiter)| *thread == Thread::Sync && waiter.since.load(Ordering::Relaxed) != NOT_WAITING)
    }

    /// Advances time by one beat, and returns the longest waits.
    pub fn beat(&self) -> Waited {
        let now = self.beat.fetch_add(1, Ordering::Relaxed) + 1;
        let mut waited = Waited::default();
        for (thread, waiter) in &*self.waiters.lock().unwrap_or_else(PoisonError::into_inner) {
            // `NOT_WAITING` lies in the future, so it gives zero.
            let beats = now.saturating_sub(waiter.since.load(Ordering::Relaxed)).saturating_sub(1);
            waited.all = waited.all.max(beats);
            if *thread == Thread::Shard {
                waited.shards = waited.shards.max(beats);
            }
        }
        waited
    }
}

impl Waiter {
    /// Marks the thread as waiting until the guard is dropped.
    pub fn wait(&self) -> Wait {
        self.since.store(self.beat.load(Ordering::Relaxed), Ordering::Relaxed);
        Wait(Arc::clone(&self.since))
    }
}

impl Default for Waiter {
    /// A marker that is not watched.
    fn default() -> Self {
        DiskWaits::default().waiter(Thread::Sync)
    }
}

impl Drop for Wait {
    fn drop(&mut self) {
        self.0.store(NOT_WAITING, Ordering::Relaxed);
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
}
