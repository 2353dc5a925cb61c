//! Returns the unused pages of a thread's heap.
//!
//! A buffer that one thread fills and another frees stays in the first one's heap, until that thread collects it.
//! mimalloc does so after 10,000 slow allocations, which can take hours on a thread for jobs or object storage. Each of
//! them would meanwhile keep pages for every size of buffer that it has used.
//!
//! A busy thread collects before it allocates the next buffer. An idle one may never do that, so each runtime wakes its
//! threads in turn.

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
pub(crate) fn maybe_collect(size: usize) {
    if size >= BUFFER_BYTES_MIN {
        collect_if_due();
    }
}

/// Collects the heaps of the runtime's own thread and of its threads for blocking jobs. It never ends.
pub(crate) async fn keep_collecting() {
    loop {
        tokio::time::sleep(COLLECTION_INTERVAL).await;
        collect_next_threads().await;
    }
}

/// Tokio gives a job to the thread that has been idle for longest, so repeated calls reach all of them.
async fn collect_next_threads() {
    collect_if_due();
    // It fails only while the runtime shuts down.
    let _ = tokio::task::spawn_blocking(collect_if_due).await;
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

#[cfg(test)]
mod tests {
    use std::alloc::{GlobalAlloc, Layout};
    use std::sync::{Arc, Barrier};

    use mimalloc::MiMalloc;

    use super::*;

    const THREADS: usize = 3;
    const BUFFER: Layout = Layout::new::<[u8; 40 * 1024]>();

    /// Returns the address. Tests have another global allocator, so nothing else uses mimalloc.
    fn fill_buffer() -> usize {
        // SAFETY: the layout is not empty, and the write stays within it.
        unsafe {
            let buffer = MiMalloc.alloc(BUFFER);
            buffer.write_bytes(1, BUFFER.size());
            buffer.expose_provenance()
        }
    }

    fn is_resident(buffer: usize) -> bool {
        // The first buffer of a heap begins at a page of the system.
        let page = std::ptr::with_exposed_provenance_mut(buffer);
        let mut state = 0;
        // SAFETY: the call writes one byte for the one page.
        assert_eq!(unsafe { libc::mincore(page, 1, &raw mut state) }, 0);
        state & 1 == 1
    }

    /// A broker that had stopped reading from its bucket kept the freed buffers for good.
    #[tokio::test]
    async fn idle_threads_return_the_buffers_that_another_has_freed() {
        let barrier = Arc::new(Barrier::new(THREADS));
        let jobs = [(); THREADS].map(|()| {
            let barrier = Arc::clone(&barrier);
            tokio::task::spawn_blocking(move || {
                barrier.wait();
                fill_buffer()
            })
        });

        let mut buffers = Vec::new();
        for job in jobs {
            let buffer = job.await.unwrap();
            // SAFETY: `fill_buffer` has allocated it with this layout.
            unsafe { MiMalloc.dealloc(std::ptr::with_exposed_provenance_mut(buffer), BUFFER) };
            buffers.push(buffer);
        }
        assert!(buffers.iter().all(|&buffer| is_resident(buffer)));

        let collect = async {
            while buffers.iter().any(|&buffer| is_resident(buffer)) {
                collect_next_threads().await;
            }
        };
        tokio::time::timeout(Duration::from_secs(30), collect).await.expect("all buffers are returned");
    }
}
