//! Returns the unused pages of a thread's heap.
//!
//! A buffer that one thread fills and another frees stays in the first one's heap, until that thread collects it.
//! mimalloc does so after 10,000 slow allocations, which can take hours on a thread for jobs or object storage. Each of
//! them would meanwhile keep pages for every size of buffer that it has used.

use std::cell::Cell;
use std::time::{Duration, Instant};

/// Smaller allocations are too frequent to read the clock for each.
const BUFFER_BYTES_MIN: usize = 16 * 1024;
/// Pages that a collection returns to the system cost a page fault each if they are needed again.
const COLLECTION_INTERVAL: Duration = Duration::from_secs(5);

thread_local! {
    // It needs no allocation and no destructor, so an allocator may use it.
    static COLLECTED_AT: Cell<Option<Instant>> = const { Cell::new(None) };
}

// SAFETY: this is the declaration in `mimalloc.h`, and the function has no precondition.
unsafe extern "C" {
    safe fn mi_collect(force: bool);
}

/// Collects this thread's heap before it allocates a buffer of `size` bytes, at most once in an interval.
#[inline]
pub(super) fn maybe_collect(size: usize) {
    if size >= BUFFER_BYTES_MIN {
        collect_if_due();
    }
}

#[cold]
fn collect_if_due() {
    let now = Instant::now();
    if COLLECTED_AT.get().is_none_or(|at| now - at >= COLLECTION_INTERVAL) {
        COLLECTED_AT.set(Some(now));
        // Unless it is forced, the pages stay resident, and the next thread takes them for a single buffer.
        mi_collect(true);
    }
}
