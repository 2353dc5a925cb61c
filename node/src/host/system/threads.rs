//! Threads, each of which runs its own futures.

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Wake, Waker};
use std::thread::{self, Thread};
use std::time::Duration;

use tokio::runtime::{Builder, Runtime};
use tokio::task::LocalSet;

use crate::heap;

/// Maximum threads for blocking jobs, per runtime.
const BLOCKING_THREADS_MAX: usize = 4;

/// What to do if threads or memory run out.
pub const EXHAUSTION_REMEDY: &str =
    "raise the limits on address space (ulimit -v) and threads (ulimit -u, pids.max), or lower num.shards";

/// Runs a future, and all that it spawns, on this thread.
///
/// # Errors
/// The runtime cannot be created.
pub fn block_on<F: Future>(future: F) -> io::Result<F::Output> {
    let runtime = runtime("main")?;
    Ok(LocalSet::new().block_on(&runtime, future))
}

/// Runs the future that `begin` makes, and all that it spawns, on a thread of its own.
///
/// # Errors
/// A thread cannot be spawned.
pub fn start_thread<F: Future<Output = ()>>(name: &str, begin: impl FnOnce() -> F + Send + 'static) -> io::Result<()> {
    let runtime = Detached(Some(runtime(name)?));
    spawn(name, move || runtime.block_on(begin()))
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
    spawn(name, run)
}

/// Tokio panics if it has no thread for a blocking job and cannot create one. So the first is created at once and
/// kept, and a limit on threads cannot end a broker that has started.
fn runtime(name: &str) -> io::Result<Runtime> {
    let runtime = Builder::new_current_thread()
        .enable_all()
        .max_blocking_threads(BLOCKING_THREADS_MAX)
        .thread_keep_alive(Duration::MAX)
        .thread_name(format!("{name}-jobs"))
        .build()?;
    runtime.spawn_blocking(|| ());
    runtime.spawn(heap::keep_collecting());
    Ok(runtime)
}

fn spawn(name: &str, run: impl FnOnce() + Send + 'static) -> io::Result<()> {
    let explained = |error: io::Error| io::Error::new(error.kind(), format!("{error}; {EXHAUSTION_REMEDY}"));
    thread::Builder::new().name(name.to_owned()).spawn(run).map(drop).map_err(explained)
}

/// A runtime that does not wait for its jobs when it is dropped. If its thread cannot be spawned, it is dropped inside
/// another runtime, where Tokio would panic instead of waiting.
struct Detached(Option<Runtime>);

impl Detached {
    fn block_on(&self, future: impl Future<Output = ()>) {
        LocalSet::new().block_on(self.0.as_ref().expect("only `drop` takes it"), future);
    }
}

impl Drop for Detached {
    fn drop(&mut self) {
        self.0.take().into_iter().for_each(Runtime::shutdown_background);
    }
}

/// Wakes a thread that has parked itself.
struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}
