//! Runs the calls of asynchronous operators on Tokio.

use std::sync::mpsc::{self, Receiver, SyncSender};
use std::sync::{Mutex, PoisonError};
use std::task::Waker;
use std::time::Duration;

use highwater_streams_engine::{Call, CallOutcome, Executor, RunningCall};
use tokio::runtime::{Builder, Handle};
use tokio::task::AbortHandle;

use crate::Result;
use crate::instance::unavailable;

/// The limits of an asynchronous operator, such as [`map_values_async`](crate::Stream::map_values_async).
///
/// Its futures run on a Tokio runtime with timers and sockets, also under a [`TestDriver`](crate::TestDriver) and in a
/// simulation. By default that is one thread for the whole process, so blocking work belongs in `spawn_blocking`.
///
/// # Examples
/// ```
/// # use std::time::Duration;
/// # use highwater_streams::{Builder, Calls, TestDriver};
/// # async fn fetch_discount(_customer: &str) -> highwater_streams::Result<i64> { Ok(50) }
/// let builder = Builder::new();
/// let calls = Calls::new(16, Duration::from_secs(30));
/// builder
///     .stream::<String, i64>("orders")
///     .map_values_async("discounts", calls, |customer, cents| async move {
///         Ok(cents - fetch_discount(&customer).await?)
///     })
///     .to("invoices");
///
/// let mut driver = TestDriver::new(&builder.build()?)?;
/// driver.pipe("orders", "ann", 250_i64, 0)?;
/// assert_eq!(driver.read::<String, i64>("invoices")?[0].value, 200);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug)]
#[must_use]
pub struct Calls {
    concurrency: usize,
    timeout: Duration,
    runtime: Option<Handle>,
}

struct Spawned {
    outcome: Receiver<CallOutcome>,
    /// `None` if there is no runtime.
    task: Option<AbortHandle>,
}

/// Delivers an outcome when it is dropped, so that a runtime that shuts down leaves no task waiting.
struct Reply {
    outcome: Option<CallOutcome>,
    sender: SyncSender<CallOutcome>,
    waker: Option<Waker>,
}

impl Calls {
    /// At most `concurrency` calls at once in each task, from 1 to 10,000. Each is cancelled after `timeout`.
    pub fn new(concurrency: usize, timeout: Duration) -> Self {
        Self { concurrency, timeout, runtime: None }
    }

    /// Runs the calls on the application's own runtime. That needs timers, and must not depend on the thread of a
    /// `TestDriver` or a simulation, which block for each result.
    pub fn on(self, runtime: Handle) -> Self {
        Self { runtime: Some(runtime), ..self }
    }
}

impl Executor for Calls {
    fn concurrency(&self) -> usize {
        self.concurrency
    }

    fn timeout(&self) -> Duration {
        self.timeout
    }

    fn spawn(&self, call: Call, waker: Option<Waker>) -> Box<dyn RunningCall> {
        let (sender, outcome) = mpsc::sync_channel(1);
        let reply = Reply { outcome: None, sender, waker };
        let runtime = match self.runtime.clone().map_or_else(shared_runtime, Ok) {
            Ok(runtime) => runtime,
            Err(error) => {
                reply.send(CallOutcome::Returned(Err(error)));
                return Box::new(Spawned { outcome, task: None });
            }
        };

        let timeout = self.timeout;
        let task = runtime.spawn(async move {
            let output = tokio::time::timeout(timeout, call).await;
            reply.send(output.map_or(CallOutcome::TimedOut, CallOutcome::Returned));
        });
        Box::new(Spawned { outcome, task: Some(task.abort_handle()) })
    }
}

impl RunningCall for Spawned {
    fn try_finish(&mut self) -> Option<CallOutcome> {
        self.outcome.try_recv().ok()
    }

    fn finish(&mut self) -> CallOutcome {
        self.outcome.recv().expect("every reply delivers an outcome")
    }
}

impl Drop for Spawned {
    fn drop(&mut self) {
        if let Some(task) = &self.task {
            task.abort();
        }
    }
}

impl Reply {
    fn send(mut self, outcome: CallOutcome) {
        self.outcome = Some(outcome);
    }
}

impl Drop for Reply {
    fn drop(&mut self) {
        let lost =
            || CallOutcome::Returned(Err(unavailable("the runtime of the calls has shut down, or has no timers")));
        if self.sender.send(self.outcome.take().unwrap_or_else(lost)).is_ok()
            && let Some(waker) = self.waker.take()
        {
            waker.wake();
        }
    }
}

/// The default runtime for calls. It never ends, since a connection pool opened on it may outlive any topology.
fn shared_runtime() -> Result<Handle> {
    static SHARED: Mutex<Option<Handle>> = Mutex::new(None);
    let mut shared = SHARED.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(handle) = &*shared {
        return Ok(handle.clone());
    }

    let runtime = Builder::new_current_thread().enable_all().build().map_err(unavailable)?;
    let handle = runtime.handle().clone();
    let thread = std::thread::Builder::new().name("streams-calls".to_owned());
    thread.spawn(move || runtime.block_on(std::future::pending::<()>())).map_err(unavailable)?;
    Ok(shared.insert(handle).clone())
}
