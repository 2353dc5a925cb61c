//! The broker's budget for preallocated space, and the threads that allocate and release it.
//!
//! Invariants:
//! * Space is granted only while all unused space together stays within the budget, a share of the free space.
//! * Once the disk has filled so far that the unused space is twice the budget, the next sweep releases the excess.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::thread;
use std::time::Duration;

use super::allocation::Allocation;
use super::pool::Pool;
use super::{lock, space_of};

/// The allocations that run at once.
const THREADS_MAX: usize = 16;

/// The budget is one part in so many of the free space.
const FREE_SPACE_PARTS: u64 = 32;

const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

/// The budget and the threads for a broker's preallocated disk space.
#[derive(Debug)]
pub(super) struct Preallocator {
    root: PathBuf,
    /// Bytes that are granted, and hold no data yet.
    unused: AtomicU64,
    /// The files that may have such bytes, by their addresses.
    holders: Mutex<BTreeMap<usize, Weak<Allocation>>>,
    /// Its queue has one job for each file that waits for space.
    threads: Pool,
    has_sweeper: OnceLock<bool>,
}

impl Preallocator {
    /// A budget for the file system of `root`. Its threads start when they are first needed.
    pub fn new(root: PathBuf) -> Arc<Self> {
        Arc::new(Self {
            root,
            unused: AtomicU64::new(0),
            holders: Mutex::default(),
            threads: Pool::new("preallocator", THREADS_MAX),
            has_sweeper: OnceLock::new(),
        })
    }

    /// Has another thread call [`Allocation::extend`]. Returns false if there is none.
    pub fn submit(self: &Arc<Self>, allocation: Weak<Allocation>) -> bool {
        let extend = move || {
            if let Some(allocation) = allocation.upgrade() {
                allocation.extend();
            }
        };
        *self.has_sweeper.get_or_init(|| self.start_sweeper()) && self.threads.submit(extend)
    }

    /// How many bytes may be unused, given the free space now.
    pub fn budget(&self) -> u64 {
        space_of(&self.root).map_or(0, |space| space.usable / FREE_SPACE_PARTS)
    }

    /// Raises the unused bytes of a file from `held` to a number in `wanted`, which it returns. Above the minimum, all
    /// files get equal shares.
    pub fn grant(&self, to: &Arc<Allocation>, held: u64, wanted: RangeInclusive<u64>, budget: u64) -> Option<u64> {
        let mut holders = lock(&self.holders);
        let share = budget / (holders.len() as u64 + 1);
        let available = held + budget.saturating_sub(self.unused.load(Ordering::Relaxed));
        let granted = share.clamp(*wanted.start(), *wanted.end()).min(available);
        if granted < *wanted.start() || granted <= held {
            return None;
        }

        self.unused.fetch_add(granted - held, Ordering::Relaxed);
        holders.insert(Arc::as_ptr(to).addr(), Arc::downgrade(to));
        Some(granted)
    }

    /// Returns bytes to the budget that now hold data, or were released.
    pub fn refund(&self, bytes: u64) {
        let before = self.unused.fetch_sub(bytes, Ordering::Relaxed);
        assert!(bytes <= before, "only granted bytes are refunded");
    }

    /// Forgets a file that has no unused bytes any more.
    pub fn forget(&self, holder: &Allocation) {
        lock(&self.holders).remove(&std::ptr::from_ref(holder).addr());
    }

    /// Releases the space of files that have stopped growing, and of others if the budget has shrunk.
    pub fn sweep(&self, budget: u64) {
        let holders: Vec<_> = lock(&self.holders).values().cloned().collect();
        // The margin keeps a disk that fills slowly from releasing what was just granted.
        let is_exceeded = self.unused.load(Ordering::Relaxed) / 2 > budget;
        for holder in holders.iter().filter_map(Weak::upgrade) {
            let is_idle = holder.note_sweep();
            if is_idle || is_exceeded && self.unused.load(Ordering::Relaxed) > budget {
                holder.release();
            }
        }
    }

    fn start_sweeper(self: &Arc<Self>) -> bool {
        let preallocator = Arc::downgrade(self);
        let run = move || {
            loop {
                thread::sleep(SWEEP_INTERVAL);
                let Some(preallocator) = preallocator.upgrade() else { return };
                preallocator.sweep(preallocator.budget());
            }
        };
        thread::Builder::new().name("space-sweeper".to_owned()).spawn(run).is_ok()
    }
}
