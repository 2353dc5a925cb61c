//! The memory of direct I/O: slabs of one huge page, which the shards fill in the order of their appends.
//!
//! A slab holds whole blocks of any number of files. Once the budget is spent, the oldest slab that nothing holds is
//! filled again. Unwritten blocks hold theirs, and so do readers for the length of one system call.
//!
//! Invariant: bytes that an [`Extent`] refers to do not change for as long as their slab can be reached.

use std::collections::VecDeque;
use std::ops::Range;
use std::ptr::{self, NonNull};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use bytes::{Buf, Bytes};

use super::{BLOCK, DirectTail};

const SLAB_BYTES: usize = 2 * 1024 * 1024;

/// A shard fills one slab while another is being written.
const SLABS_PER_SHARD_MIN: usize = 2;

/// The slabs of a broker.
#[derive(Clone, Debug)]
pub struct SlabPool(Arc<Mutex<Slabs>>);

#[derive(Debug)]
struct Slabs {
    /// How many more may be allocated.
    unallocated: usize,
    /// The oldest first.
    full: VecDeque<Slab>,
}

#[derive(Debug)]
struct Slab {
    memory: Arc<HugePage>,
    used: usize,
    /// The files that have extents in it.
    tails: Vec<Weak<DirectTail>>,
}

/// Copies one shard's appends into slabs.
#[derive(Debug)]
pub struct Stager {
    pool: SlabPool,
    current: Option<Slab>,
}

/// Whole blocks in a slab, until that is filled again.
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
        Self(Arc::new(Mutex::new(Slabs { unallocated, full: VecDeque::new() })))
    }

    /// Takes a full slab back, and returns an empty one unless all are held.
    fn exchange(&self, full: Option<Slab>) -> Option<Slab> {
        self.lock().full.extend(full);
        let (memory, evicted) = self.lock().take_free()?;
        evicted.iter().filter_map(Weak::upgrade).for_each(|tail| tail.forget_evicted());
        Some(Slab { memory: Arc::new(memory), used: 0, tails: Vec::new() })
    }

    fn lock(&self) -> MutexGuard<'_, Slabs> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Slabs {
    fn take_free(&mut self) -> Option<(HugePage, Vec<Weak<DirectTail>>)> {
        if self.unallocated > 0
            && let Some(memory) = HugePage::map()
        {
            self.unallocated -= 1;
            return Some((memory, Vec::new()));
        }
        for at in 0..self.full.len() {
            let slab = self.full.remove(at)?;
            match Arc::try_unwrap(slab.memory) {
                Ok(memory) => return Some((memory, slab.tails)),
                Err(memory) => self.full.insert(at, Slab { memory, ..slab }),
            }
        }
        None
    }
}

impl Stager {
    pub fn new(pool: SlabPool) -> Self {
        Self { pool, current: None }
    }

    /// Takes as many whole blocks from `bytes` as fit into one slab, for `tail`. `None` if all slabs are held.
    pub(super) fn stage(&mut self, tail: &Arc<DirectTail>, bytes: &mut impl Buf) -> Option<(Extent, Bytes)> {
        if self.current.as_ref().is_none_or(|slab| slab.used == SLAB_BYTES) {
            self.current = self.pool.exchange(self.current.take());
        }
        let slab = self.current.as_mut()?;
        let range = slab.used..SLAB_BYTES.min(slab.used + bytes.remaining() / BLOCK * BLOCK);
        // SAFETY: the range is inside the mapping. No extent refers to bytes from `used` on, and only the owner of the
        // slab writes there.
        bytes.copy_to_slice(unsafe { &mut *slab.memory.slice(&range) });
        slab.used = range.end;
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

    /// Its bytes, which keep the slab from being filled again.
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
