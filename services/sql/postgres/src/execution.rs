//! Runs a plan, on the thread that asks for its rows.
//!
//! Invariants:
//! * Operators run only inside [`Cursor::next`]. So a statement takes one core besides its scans, and a client that
//!   does not read holds up only itself.
//! * An error, a panic or a drop of the cursor releases the statement's memory, spill files and threads.
//!
//! Hash joins do not spill. A statement that runs out of memory before its first row starts again with merge joins and
//! small batches, at the same offsets.

mod joins;
mod memory;
mod spill;

use std::sync::Arc;
use std::time::{Duration, Instant};

use datafusion::arrow::array::RecordBatch;
use datafusion::execution::disk_manager::DiskManagerBuilder;
use datafusion::execution::object_store::ObjectStoreUrl;
use datafusion::execution::runtime_env::{RuntimeEnv, RuntimeEnvBuilder};
use datafusion::execution::{SendableRecordBatchStream, SessionState, SessionStateBuilder};
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_plan::execute_stream;
use futures::TryStreamExt as _;
use tokio::runtime::{Builder, Runtime};

use self::joins::JoinRule;
use self::memory::Memory;
use self::spill::Spills;
use crate::error::contain;
use crate::scan::Readers;
use crate::{Context, Result, SqlState};

/// The time between two looks at the client.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);
/// The rows of a batch in each attempt. A merge of spilled runs holds several batches, so wide rows need small ones.
const BATCH_ROWS: [usize; 3] = [8192, 1024, 32];
/// A sort keeps this fraction of the statement's memory for its merge.
const MERGE_DIVISOR: usize = 128;

/// The rows of a running query.
pub struct Cursor {
    context: Context,
    state: SessionState,
    plan: LogicalPlan,
    readers: Arc<Readers>,
    /// `None` after the end or an error.
    running: Option<Running>,
    attempt: usize,
    has_returned_rows: bool,
    reported_at: Instant,
}

struct Running {
    batches: SendableRecordBatchStream,
    runtime: Runtime,
}

impl Cursor {
    /// Starts a plan that is optimised already.
    pub(crate) fn new(context: &Context, state: SessionState, plan: LogicalPlan) -> Result<Self> {
        let mut cursor = Self {
            context: context.clone(),
            state,
            plan,
            readers: Arc::new(Readers::new(Arc::clone(&context.caller))),
            running: None,
            attempt: 0,
            has_returned_rows: false,
            reported_at: Instant::now(),
        };
        cursor.running = Some(cursor.start()?);
        Ok(cursor)
    }

    /// Waits for the next rows; `None` at the end. It calls `progress` several times a second, with the offsets that its
    /// scans have read and must read.
    ///
    /// # Errors
    /// The query or `progress` fails. The cursor has then ended.
    pub fn next(&mut self, progress: &mut dyn FnMut(u64, u64) -> Result<()>) -> Result<Option<RecordBatch>> {
        loop {
            match contain(|| self.wait(progress)) {
                Err(error) if error.state == SqlState::OUT_OF_MEMORY && self.may_restart() => {
                    self.attempt += 1;
                    self.readers = Arc::new(Readers::new(Arc::clone(&self.context.caller)));
                    self.running = Some(contain(|| self.start())?);
                }
                outcome => return outcome,
            }
        }
    }

    /// A warning about the records that were skipped as unreadable. It also writes them to the processing log.
    pub fn take_warning(&mut self) -> Option<String> {
        self.readers.take_warning()
    }

    fn may_restart(&self) -> bool {
        !self.has_returned_rows && self.attempt + 1 < BATCH_ROWS.len()
    }

    fn start(&self) -> Result<Running> {
        let mut config = self.state.config().clone().with_extension(Arc::clone(&self.readers));
        config = config.with_target_partitions(1).with_batch_size(BATCH_ROWS[self.attempt]);
        let options = config.options_mut();
        options.optimizer.enable_dynamic_filter_pushdown = false;
        options.optimizer.enable_join_dynamic_filter_pushdown = false;
        options.execution.sort_spill_reservation_bytes = self.context.limits.memory_bytes / MERGE_DIVISOR;

        let mut rules = self.state.physical_optimizers().to_vec();
        if self.attempt > 0 {
            rules.insert(0, Arc::new(JoinRule::Merge));
        }
        rules.push(Arc::new(JoinRule::Yield));

        let state = SessionStateBuilder::new_from_existing(self.state.clone())
            .with_config(config)
            .with_runtime_env(self.resources()?)
            .with_physical_optimizer_rules(rules)
            .build();
        // Planning blocks on the brokers, which is not allowed inside a runtime.
        let plan = futures::executor::block_on(state.query_planner().create_physical_plan(&self.plan, &state))?;

        let runtime = Builder::new_current_thread().enable_time().event_interval(1).build();
        let runtime = runtime.map_err(|error| SqlState::INSUFFICIENT_RESOURCES.error(error))?;
        let _entered = runtime.enter();
        Ok(Running { batches: execute_stream(plan, state.task_ctx())?, runtime })
    }

    fn resources(&self) -> Result<Arc<RuntimeEnv>> {
        let limits = &self.context.limits;
        let memory = Memory::new(limits.memory_bytes, self.readers.platform().reserve_memory());
        let disk = DiskManagerBuilder::default().with_temp_file_factory(Arc::new(Spills::new(limits)));
        let resources =
            RuntimeEnvBuilder::new().with_memory_pool(Arc::new(memory)).with_disk_manager_builder(disk).build_arc()?;

        resources.deregister_object_store(ObjectStoreUrl::local_filesystem().as_ref())?;
        Ok(resources)
    }

    fn wait(&mut self, progress: &mut dyn FnMut(u64, u64) -> Result<()>) -> Result<Option<RecordBatch>> {
        let Some(mut running) = self.running.take() else { return Ok(None) };
        loop {
            if self.reported_at.elapsed() >= PROGRESS_INTERVAL {
                self.reported_at = Instant::now();
                let (done, total) = self.readers.progress();
                progress(done, total)?;
            }

            let next = async { tokio::time::timeout(PROGRESS_INTERVAL, running.batches.try_next()).await };
            let Ok(outcome) = running.runtime.block_on(next) else { continue };
            let Some(batch) = outcome? else { return Ok(None) };
            if batch.num_rows() > 0 {
                self.has_returned_rows = true;
                self.running = Some(running);
                return Ok(Some(batch));
            }
        }
    }
}
