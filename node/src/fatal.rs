//! How the process ends when it cannot continue: a bug aborts it, a lack of memory or threads exits with a message.
//!
//! Either way the whole broker ends at once, and is recovered when it starts again.

use std::alloc::{GlobalAlloc, Layout};

use mimalloc::MiMalloc;

use crate::exit::Exit;
use crate::host::EXHAUSTION_REMEDY;
use crate::{heap, services};

/// The beginnings of the panics with which Tokio and the standard library report that a thread cannot be created.
/// They offer no way to receive that as an error.
const NO_THREAD_PANICS: [&str; 3] =
    ["OS can't spawn worker thread", "failed to spawn thread", "failed to allocate an alternative stack"];

/// The beginnings of the names of the threads that run the services and their jobs.
const SERVICE_THREADS: [&str; 2] = [services::THREAD, "registry"];

/// With less free address space, an abort is attributed to its limit. Other threads may free some meanwhile.
const EXHAUSTED_BYTES: usize = 256 << 20;

/// mimalloc, which exits with a message where the standard library would abort.
///
/// A request's frame is a few hundred kilobytes, and glibc gives such pieces back to the system at once: touching them
/// again for every request costs more than all the rest (measured: 2.7 s of CPU for each GB produced, against 1.1 s).
#[derive(Debug)]
pub struct Allocator;

// SAFETY: every call is passed to `MiMalloc` unchanged, and so is its result.
unsafe impl GlobalAlloc for Allocator {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        heap::maybe_collect(layout.size());
        // SAFETY: the caller upholds the same contract.
        allocated(unsafe { MiMalloc.alloc(layout) })
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        heap::maybe_collect(layout.size());
        // SAFETY: the caller upholds the same contract.
        allocated(unsafe { MiMalloc.alloc_zeroed(layout) })
    }

    #[inline]
    unsafe fn realloc(&self, memory: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        heap::maybe_collect(size);
        // SAFETY: the caller upholds the same contract.
        allocated(unsafe { MiMalloc.realloc(memory, layout, size) })
    }

    #[inline]
    unsafe fn dealloc(&self, memory: *mut u8, layout: Layout) {
        // SAFETY: the caller upholds the same contract.
        unsafe { MiMalloc.dealloc(memory, layout) }
    }
}

/// A bug in one thread must not leave the others serving. The [services] recover by themselves.
pub fn end_on_panic() {
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        let message = panic.payload_as_str().unwrap_or_default();
        if NO_THREAD_PANICS.iter().any(|beginning| message.starts_with(beginning)) {
            exit_exhausted("cannot create a thread");
        }
        report(panic);
        let is_service = |name: &str| SERVICE_THREADS.iter().any(|prefix| name.starts_with(prefix));
        if !std::thread::current().name().is_some_and(is_service) {
            std::process::abort();
        }
    }));
}

/// glibc aborts if it has no memory for a new thread's own data, and offers no way to receive that as an error.
pub fn explain_aborts() {
    // SAFETY: the handler makes only system calls.
    unsafe { libc::signal(libc::SIGABRT, handle_abort as *const () as libc::sighandler_t) };
}

extern "C" fn handle_abort(signal: libc::c_int) {
    let flags = libc::MAP_PRIVATE | libc::MAP_ANONYMOUS;
    // SAFETY: a new anonymous mapping replaces no memory.
    if unsafe { libc::mmap(std::ptr::null_mut(), EXHAUSTED_BYTES, libc::PROT_NONE, flags, -1, 0) } == libc::MAP_FAILED {
        exit_exhausted("out of memory");
    }
    // SAFETY: the calls take no memory. The signal is delivered when the handler returns.
    unsafe {
        libc::signal(signal, libc::SIG_DFL);
        libc::raise(signal);
    }
}

#[inline]
fn allocated(memory: *mut u8) -> *mut u8 {
    if memory.is_null() {
        exit_exhausted("out of memory");
    }
    memory
}

/// Allocates nothing and takes no lock.
#[cold]
fn exit_exhausted(what: &str) -> ! {
    let line = ["highwater: ", what, "; ", EXHAUSTION_REMEDY, "\n"].map(|part| std::io::IoSlice::new(part.as_bytes()));
    let _ = rustix::io::writev(std::io::stderr(), &line);
    // SAFETY: the call takes no memory and does not return.
    unsafe { libc::_exit(Exit::Failed as i32) }
}
