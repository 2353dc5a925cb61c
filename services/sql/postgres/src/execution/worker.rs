//! The thread that runs the operators of one statement. It is at most one batch ahead of its reader.

use std::cell::RefCell;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, SyncSender};
use std::task::Poll;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use datafusion::arrow::array::RecordBatch;
use datafusion::execution::TaskContext;
use datafusion::physical_plan::{ExecutionPlan, execute_stream};
use futures::TryStreamExt as _;
use tokio::runtime::Builder;

use crate::error::contain;
use crate::{Result, SqlState};

/// Operators and expressions call their inputs recursively. Only the pages in use take memory.
const STACK_BYTES: usize = 64 << 20;
/// How long the thread waits for its operators before it looks at its signal.
const SIGNAL_INTERVAL: Duration = Duration::from_millis(20);

thread_local! {
    /// The signal of the worker on this thread. DataFusion passes no context to functions.
    static SIGNAL: RefCell<StopSignal> = RefCell::default();
}

/// Dropping it waits for the end of the thread, and so for the release of the operators' memory and files.
pub(super) struct Worker {
    /// Dropped first, since the thread may be waiting to send.
    batches: Receiver<Result<RecordBatch>>,
    _thread: Thread,
}

/// Tells a worker to end.
#[derive(Clone, Default)]
struct StopSignal(Arc<AtomicBool>);

struct Thread {
    handle: Option<JoinHandle<()>>,
    signal: StopSignal,
}

impl Worker {
    pub fn start(plan: Arc<dyn ExecutionPlan>, context: Arc<TaskContext>) -> Result<Self> {
        let (output, batches) = mpsc::sync_channel(0);
        let signal = StopSignal::default();
        let shared = signal.clone();
        let handle = spawn("operators", move || {
            SIGNAL.set(shared);
            if let Err(error) = contain(|| run(plan, context, &output)) {
                _ = output.send(Err(error));
            }
        })?;
        Ok(Self { batches, _thread: Thread { handle: Some(handle), signal } })
    }

    /// The next batch, which is not empty; `None` at the end.
    pub fn poll(&self, timeout: Duration) -> Poll<Option<Result<RecordBatch>>> {
        match self.batches.recv_timeout(timeout) {
            Err(RecvTimeoutError::Timeout) => Poll::Pending,
            received => Poll::Ready(received.ok()),
        }
    }
}

impl Drop for Thread {
    fn drop(&mut self) {
        self.signal.0.store(true, Ordering::Relaxed);
        if let Some(handle) = self.handle.take() {
            _ = handle.join();
        }
    }
}

/// Fails once the statement whose operators run on this thread is to end.
pub(crate) fn check_stop() -> Result<()> {
    if SIGNAL.with_borrow(|signal| signal.0.load(Ordering::Relaxed)) {
        return Err(SqlState::QUERY_CANCELED.error("the statement has ended"));
    }
    Ok(())
}

/// Starts a thread for a part of a statement.
pub(crate) fn spawn(name: &str, work: impl FnOnce() + Send + 'static) -> Result<JoinHandle<()>> {
    let spawned = thread::Builder::new().name(name.to_owned()).stack_size(STACK_BYTES).spawn(work);
    spawned.map_err(|error| SqlState::INSUFFICIENT_RESOURCES.error(format_args!("cannot start a thread: {error}")))
}

fn run(
    plan: Arc<dyn ExecutionPlan>,
    context: Arc<TaskContext>,
    output: &SyncSender<Result<RecordBatch>>,
) -> Result<()> {
    let runtime = Builder::new_current_thread().enable_time().event_interval(1).build();
    runtime.map_err(|error| SqlState::INSUFFICIENT_RESOURCES.error(error))?.block_on(async {
        let mut batches = execute_stream(plan, context)?;
        loop {
            check_stop()?;
            let Ok(next) = tokio::time::timeout(SIGNAL_INTERVAL, batches.try_next()).await else { continue };
            let Some(batch) = next? else { return Ok(()) };
            if batch.num_rows() > 0 && output.send(Ok(batch)).is_err() {
                return Ok(());
            }
        }
    })
}
