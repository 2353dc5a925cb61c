//! The memory of direct I/O: slabs of one huge page, which the shards fill in the order of their appends.
//!
//! A slab holds whole blocks of any number of files. Once the budget is spent, the oldest slab that nothing holds is
//! filled again. Unwritten blocks hold theirs, and so do readers for the length of one system call.
//!
//! A slab that has not been appended to for half a minute returns to the system. Otherwise a single burst, such as the
//! copy of a moved replica, would occupy the whole budget for good.
//!
//! Invariant: bytes that an [`Extent`] refers to do not change for as long as their slab can be reached.

use std::collections::VecDeque;
use std::ops::Range;
use std::ptr::{self, NonNull};
use std::sync::{Arc, Mutex, Weak};
use std::thread;
use std::time::Duration;

use bytes::{Buf, Bytes};

use super::{BLOCK, DirectTail};
use crate::disk::lock;

const SLAB_BYTES: usize = 2 * 1024 * 1024;

/// A shard fills one slab while another is being written.
const SLABS_PER_SHARD_MIN: usize = 2;

const SWEEP_INTERVAL: Duration = Duration::from_secs(10);

/// The sweeps after its last append that a slab survives.
pub(super) const IDLE_SWEEPS_MAX: u32 = 3;

/// The slabs of a broker.
#[derive(Clone, Debug)]
pub struct SlabPool(Arc<Mutex<Slabs>>);

#[derive(Debug)]
struct Slabs {
    /// How many more may be allocated.
    unallocated: usize,
    /// The oldest first.
    full: VecDeque<Slab>,
    /// One for each stager.
    current: Vec<CurrentSlab>,
}

/// The slab that a stager is filling. A sweep may take it away.
type CurrentSlab = Arc<Mutex<Option<Slab>>>;

#[derive(Debug)]
struct Slab {
    memory: Arc<HugePage>,
    used: usize,
    /// The files that have extents in it.
    tails: Vec<Weak<DirectTail>>,
    /// The sweeps since its last append.
    idle_sweeps: u32,
}

/// Memory to which no extent refers any more, and the files that had extents in it.
type Evicted = (HugePage, Vec<Weak<DirectTail>>);

/// Copies one shard's appends into slabs.
#[derive(Debug)]
pub struct Stager {
    pool: SlabPool,
    current: CurrentSlab,
}

/// Whole blocks in a slab, until that is filled again or freed.
#[derive(Debug)]
pub(super) struct Extent {
    memory: Weak<HugePage>,
    range: Range<usize>,
}

/// An extent whose slab is held.
struct Held(Arc<HugePage>, Range<usize>);

/// A mapping of twice the size, of which only the aligned part is ever touched.
#[derive(Debug)]
struct HugePage(NonNull<u8>);

impl SlabPool {
    /// A pool of at most `bytes`, unless the `shards` need more.
    pub fn new(bytes: u64, shards: u16) -> Self {
        let slabs = usize::try_from(bytes).unwrap_or(usize::MAX) / SLAB_BYTES;
        let unallocated = slabs.max(SLABS_PER_SHARD_MIN * usize::from(shards));
        Self(Arc::new(Mutex::new(Slabs { unallocated, full: VecDeque::new(), current: Vec::new() })))
    }

    /// Sweeps until the last clone is dropped. If no thread can be spawned, the slabs stay allocated.
    pub fn start_sweeper(&self) {
        let slabs = Arc::downgrade(&self.0);
        let run = move || {
            loop {
                thread::sleep(SWEEP_INTERVAL);
                let Some(slabs) = slabs.upgrade() else { return };
                Self(slabs).sweep();
            }
        };
        let _ = thread::Builder::new().name("slab-sweeper".to_owned()).spawn(run);
    }

    /// Frees the idle slabs that nothing holds.
    pub(super) fn sweep(&self) {
        // A stager locks its slab before the pool, so the pool is not locked meanwhile.
        let current = lock(&self.0).current.clone();
        let mut abandoned = Vec::new();
        for slab in &current {
            abandoned.extend(lock(slab).take_if(Slab::note_sweep));
        }

        let mut slabs = lock(&self.0);
        slabs.full.extend(abandoned);
        let idle = slabs.take_idle();
        drop(slabs);

        for (memory, tails) in idle {
            drop(memory);
            forget_evicted(&tails);
        }
    }

    /// Takes a full slab back, and returns an empty one unless all are held.
    fn exchange(&self, full: Option<Slab>) -> Option<Slab> {
        lock(&self.0).full.extend(full);
        let (memory, evicted) = lock(&self.0).take_free()?;
        forget_evicted(&evicted);
        Some(Slab { memory: Arc::new(memory), used: 0, tails: Vec::new(), idle_sweeps: 0 })
    }
}

impl Slabs {
    fn take_free(&mut self) -> Option<Evicted> {
        if self.unallocated > 0
            && let Some(memory) = HugePage::map()
        {
            self.unallocated -= 1;
            return Some((memory, Vec::new()));
        }
        for at in 0..self.full.len() {
            match self.full.remove(at)?.try_evict() {
                Ok(evicted) => return Some(evicted),
                Err(held) => self.full.insert(at, held),
            }
        }
        None
    }

    /// Notes a sweep, and returns the budget of the slabs that it takes.
    fn take_idle(&mut self) -> Vec<Evicted> {
        let mut idle = Vec::new();
        for mut slab in std::mem::take(&mut self.full) {
            let outcome = if slab.note_sweep() { slab.try_evict() } else { Err(slab) };
            match outcome {
                Ok(evicted) => idle.push(evicted),
                Err(kept) => self.full.push_back(kept),
            }
        }
        self.unallocated += idle.len();
        idle
    }
}

impl Slab {
    /// Returns whether it has been idle for long enough to be freed.
    fn note_sweep(&mut self) -> bool {
        self.idle_sweeps = self.idle_sweeps.saturating_add(1);
        self.idle_sweeps > IDLE_SWEEPS_MAX
    }

    /// Invalidates its extents, unless one is held.
    fn try_evict(self) -> Result<Evicted, Self> {
        match Arc::try_unwrap(self.memory) {
            Ok(memory) => Ok((memory, self.tails)),
            Err(memory) => Err(Self { memory, ..self }),
        }
    }
}

fn forget_evicted(tails: &[Weak<DirectTail>]) {
    for tail in tails.iter().filter_map(Weak::upgrade) {
        tail.forget_evicted();
    }
}

impl Stager {
    pub fn new(pool: SlabPool) -> Self {
        let current = CurrentSlab::default();
        lock(&pool.0).current.push(Arc::clone(&current));
        Self { pool, current }
    }

    /// Takes as many whole blocks from `bytes` as fit into one slab, for `tail`. `None` if all slabs are held.
    pub(super) fn stage(&mut self, tail: &Arc<DirectTail>, bytes: &mut impl Buf) -> Option<(Extent, Bytes)> {
        let mut current = lock(&self.current);
        if current.as_ref().is_none_or(|slab| slab.used == SLAB_BYTES) {
            *current = self.pool.exchange(current.take());
        }

        let slab = current.as_mut()?;
        let range = slab.used..SLAB_BYTES.min(slab.used + bytes.remaining() / BLOCK * BLOCK);
        // SAFETY: the range is inside the mapping. No extent refers to bytes from `used` on, and only the owner of the
        // slab writes there.
        bytes.copy_to_slice(unsafe { &mut *slab.memory.slice(&range) });
        slab.used = range.end;
        slab.idle_sweeps = 0;
        slab.tails.push(Arc::downgrade(tail));

        let extent = Extent { memory: Arc::downgrade(&slab.memory), range };
        extent.hold().map(|held| (extent, held))
    }
}

impl Extent {
    pub fn len(&self) -> usize {
        self.range.len()
    }

    pub fn is_evicted(&self) -> bool {
        self.memory.strong_count() == 0
    }

    /// Its bytes, which keep the slab from being filled again or freed.
    pub fn hold(&self) -> Option<Bytes> {
        Some(Bytes::from_owner(Held(self.memory.upgrade()?, self.range.clone())))
    }
}

impl AsRef<[u8]> for Held {
    fn as_ref(&self) -> &[u8] {
        // SAFETY: the range is inside the mapping, and is written again only after `Arc::try_unwrap` has succeeded.
        unsafe { &*self.0.slice(&self.1) }
    }
}

impl HugePage {
    fn map() -> Option<Self> {
        let (access, kind) = (libc::PROT_READ | libc::PROT_WRITE, libc::MAP_PRIVATE | libc::MAP_ANONYMOUS);
        // SAFETY: an anonymous mapping at an address that the kernel chooses affects no other memory.
        let mapped = unsafe { libc::mmap(ptr::null_mut(), 2 * SLAB_BYTES, access, kind, -1, 0) };
        let page = NonNull::new(mapped.cast()).filter(|_| mapped != libc::MAP_FAILED).map(Self)?;
        highwater_os::prefer_huge_pages(page.slice(&(0..SLAB_BYTES)));
        Some(page)
    }

    fn slice(&self, range: &Range<usize>) -> *mut [u8] {
        assert!(range.start <= range.end && range.end <= SLAB_BYTES, "an extent lies in one slab");
        let start = self.0.as_ptr().map_addr(|mapped| mapped.next_multiple_of(SLAB_BYTES) + range.start);
        ptr::slice_from_raw_parts_mut(start, range.len())
    }
}

impl Drop for HugePage {
    fn drop(&mut self) {
        // SAFETY: this is the mapping of `map`, and every reference into it borrows from an owner of this value.
        unsafe { libc::munmap(self.0.as_ptr().cast(), 2 * SLAB_BYTES) };
    }
}

// SAFETY: it owns its mapping, which is tied to no thread.
unsafe impl Send for HugePage {}
// SAFETY: threads share only ranges that are no longer written.
unsafe impl Sync for HugePage {}
