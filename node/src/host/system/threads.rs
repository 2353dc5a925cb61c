//! Threads, each of which runs its own futures.

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Wake, Waker};
use std::thread::{self, Thread};

use tokio::runtime::Builder;
use tokio::task::LocalSet;

/// Maximum threads for blocking jobs, per runtime.
const BLOCKING_THREADS_MAX: usize = 4;

/// Runs a future, and all that it spawns, on this thread.
///
/// # Errors
/// The runtime cannot be created.
pub fn block_on<F: Future>(future: F) -> io::Result<F::Output> {
    let runtime = Builder::new_current_thread().enable_all().build()?;
    Ok(LocalSet::new().block_on(&runtime, future))
}

/// Runs the future that `begin` makes, and all that it spawns, on a thread of its own.
///
/// # Errors
/// A thread cannot be spawned.
pub fn start_thread<F: Future<Output = ()>>(name: &str, begin: impl FnOnce() -> F + Send + 'static) -> io::Result<()> {
    let runtime = Builder::new_current_thread()
        .enable_all()
        .max_blocking_threads(BLOCKING_THREADS_MAX)
        .thread_name(format!("{name}-jobs"))
        .build()?;
    let run = move || {
        LocalSet::new().block_on(&runtime, begin());
        runtime.shutdown_background();
    };
    thread::Builder::new().name(name.to_owned()).spawn(run).map(drop)
}

/// Like [`start_thread`], for a future that only waits for other threads. Without an I/O driver and timers, the thread
/// wakes faster.
///
/// # Errors
/// A thread cannot be spawned.
pub fn start_worker<F: Future<Output = ()>>(name: &str, begin: impl FnOnce() -> F + Send + 'static) -> io::Result<()> {
    let run = move || {
        let waker = Waker::from(Arc::new(Unpark(thread::current())));
        let (mut future, mut context) = (pin!(begin()), Context::from_waker(&waker));
        while future.as_mut().poll(&mut context).is_pending() {
            thread::park();
        }
    };
    thread::Builder::new().name(name.to_owned()).spawn(run).map(drop)
}

/// Wakes a thread that has parked itself.
struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}
