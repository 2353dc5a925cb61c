//! How long the disk has kept the threads of a broker waiting.
//!
//! A thread says before a call that it waits, and after it that it does not. To read a clock for that would cost more than many of
//! the calls do, so time is counted in beats, which the thread gives that watches the others. Where that one gets no processor
//! either, no time counts as passed, so a busy machine is not taken for a broken disk.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

/// What a thread says that does not wait.
const NOT_WAITING: u64 = u64::MAX;

/// Watches over the threads that use the disk.
#[derive(Debug, Default)]
pub struct DiskWaits {
    beat: Arc<AtomicU64>,
    waiters: Mutex<Vec<(Thread, Waiter)>>,
}

/// What a thread does that uses the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Thread {
    /// It serves connections: nobody gets an answer while it waits.
    Shard,
    /// It syncs.
    Sync,
    /// It writes ahead.
    Ahead,
}

/// One thread's word on whether it waits for the disk.
#[derive(Clone, Debug)]
pub struct Waiter {
    beat: Arc<AtomicU64>,
    since: Arc<AtomicU64>,
}

/// Says for as long as it lives that a thread waits.
#[derive(Debug)]
pub struct Wait(Arc<AtomicU64>);

/// For how many beats, at least, the thread has waited that waits the longest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Waited {
    /// Of those that serve connections.
    pub shards: u64,
    /// Of all.
    pub all: u64,
}

impl DiskWaits {
    /// Another thread to watch.
    pub fn waiter(&self, thread: Thread) -> Waiter {
        let waiter = Waiter { beat: Arc::clone(&self.beat), since: Arc::new(AtomicU64::new(NOT_WAITING)) };
        self.waiters.lock().unwrap_or_else(PoisonError::into_inner).push((thread, waiter.clone()));
        waiter
    }

    /// Whether a sync waits at this moment.
    pub fn is_syncing(&self) -> bool {
        let waiters = self.waiters.lock().unwrap_or_else(PoisonError::into_inner);
        waiters
            .iter()
            .any(|(thread, waiter)| *thread == Thread::Sync && waiter.since.load(Ordering::Relaxed) != NOT_WAITING)
    }

    /// Another beat has passed; tells who still waits.
    pub fn beat(&self) -> Waited {
        let now = self.beat.fetch_add(1, Ordering::Relaxed) + 1;
        let mut waited = Waited::default();
        for (thread, waiter) in &*self.waiters.lock().unwrap_or_else(PoisonError::into_inner) {
            // A thread that does not wait says so by a beat that is yet to come.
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
    /// The thread waits from now on until the answer is dropped.
    pub fn wait(&self) -> Wait {
        self.since.store(self.beat.load(Ordering::Relaxed), Ordering::Relaxed);
        Wait(Arc::clone(&self.since))
    }
}

impl Default for Waiter {
    /// A thread that nobody watches.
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
