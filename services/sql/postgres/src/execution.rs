//! Runs a plan.
//!
//! Invariants:
//! * The operators of a statement have one thread of their own, so a client that does not read holds up only itself.
//! * An error, a panic or a drop of the cursor releases the statement's memory, spill files and threads.
//!
//! Hash joins do not spill. A statement that runs out of memory before its first row starts again with merge joins and
//! small batches, at the same offsets.

mod joins;
mod memory;
mod spill;
pub(crate) mod windows;
mod worker;

use std::sync::Arc;
use std::task::Poll;
use std::time::{Duration, Instant};

use datafusion::arrow::array::RecordBatch;
use datafusion::common::tree_node::{TreeNode as _, TreeNodeRecursion};
use datafusion::execution::disk_manager::DiskManagerBuilder;
use datafusion::execution::object_store::ObjectStoreUrl;
use datafusion::execution::runtime_env::{RuntimeEnv, RuntimeEnvBuilder};
use datafusion::execution::{SessionState, SessionStateBuilder};
use datafusion::logical_expr::{Expr, LogicalPlan};

use self::joins::JoinRule;
use self::memory::Memory;
use self::spill::Spills;
use self::windows::WindowRule;
use self::worker::Worker;
pub(crate) use self::worker::{check_stop, spawn};
use crate::error::contain;
use crate::notices::Notices;
use crate::planning::Materialized;
use crate::scan::Readers;
use crate::{Context, Result, SqlState};

/// The time between two looks at the client.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);
/// The rows of a batch in each attempt. A merge of spilled runs holds several batches, so wide rows need small ones.
const BATCH_ROWS: [usize; 3] = [8192, 1024, 32];
/// The copies of constants in one batch.
const CONSTANT_BYTES_MAX: usize = 64 << 20;
/// A sort keeps this fraction of the statement's memory for its merge.
const MERGE_DIVISOR: usize = 128;

/// The rows of a running query.
pub struct Cursor {
    context: Context,
    state: SessionState,
    plan: LogicalPlan,
    readers: Arc<Readers>,
    notices: Notices,
    /// `None` after the end or an error.
    worker: Option<Worker>,
    attempt: usize,
    has_returned_rows: bool,
    reported_at: Instant,
}

impl Cursor {
    /// Starts a plan that is optimised already.
    pub(crate) fn new(context: &Context, state: SessionState, plan: LogicalPlan, notices: Notices) -> Result<Self> {
        let mut cursor = Self {
            context: context.clone(),
            state,
            plan,
            readers: Arc::new(Readers::new(context, notices.clone())),
            notices,
            worker: None,
            attempt: 0,
            has_returned_rows: false,
            reported_at: Instant::now(),
        };
        cursor.worker = Some(cursor.start()?);
        Ok(cursor)
    }

    /// Waits for the next rows; `None` at the end. It calls `progress` several times a second, with the offsets that its
    /// scans have read and must read.
    ///
    /// # Errors
    /// The query or `progress` fails. The cursor has then ended.
    pub fn next(&mut self, progress: &mut dyn FnMut(u64, u64) -> Result<()>) -> Result<Option<RecordBatch>> {
        loop {
            match self.wait(progress) {
                Err(error) if error.state == SqlState::OUT_OF_MEMORY && self.may_restart() => {
                    self.attempt += 1;
                    self.readers = Arc::new(Readers::new(&self.context, self.notices.clone()));
                    self.worker = Some(contain(|| self.start())?);
                }
                outcome => return outcome,
            }
        }
    }

    /// A warning about the records that were skipped as unreadable. It also writes them to the processing log.
    pub fn take_warning(&mut self) -> Option<String> {
        self.readers.take_warning()
    }

    /// The notices about its result since the last call.
    pub fn take_notices(&mut self) -> Vec<String> {
        self.notices.take()
    }

    fn may_restart(&self) -> bool {
        !self.has_returned_rows && self.attempt + 1 < BATCH_ROWS.len()
    }

    fn start(&self) -> Result<Worker> {
        let mut config = self.state.config().clone().with_extension(Arc::clone(&self.readers));
        config = config.with_target_partitions(1).with_batch_size(self.batch_rows()?);
        let options = config.options_mut();
        options.optimizer.enable_dynamic_filter_pushdown = false;
        options.optimizer.enable_join_dynamic_filter_pushdown = false;
        options.execution.sort_spill_reservation_bytes = self.context.limits.memory_bytes / MERGE_DIVISOR;

        let resources = self.resources()?;
        let mut rules = self.state.physical_optimizers().to_vec();
        if self.attempt > 0 {
            rules.insert(0, Arc::new(JoinRule::Merge));
        }
        rules.push(Arc::new(JoinRule::Interrupt));
        rules.push(Arc::new(WindowRule(Arc::clone(&resources.memory_pool))));

        let state = SessionStateBuilder::new_from_existing(self.state.clone())
            .with_config(config)
            .with_runtime_env(resources)
            .with_physical_optimizer_rules(rules)
            .build();
        // Planning blocks on the brokers, which is not allowed inside a runtime.
        let plan = futures::executor::block_on(state.query_planner().create_physical_plan(&self.plan, &state))?;
        Worker::start(plan, state.task_ctx())
    }

    /// DataFusion copies a constant to each row of a batch, without asking for the memory.
    fn batch_rows(&self) -> Result<usize> {
        let bytes = constant_bytes(&self.plan)?.max(1);
        Ok((CONSTANT_BYTES_MAX / bytes).clamp(1, BATCH_ROWS[self.attempt]))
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
        let Some(worker) = self.worker.take() else { return Ok(None) };
        loop {
            if self.reported_at.elapsed() >= PROGRESS_INTERVAL {
                self.reported_at = Instant::now();
                let (done, total) = self.readers.progress();
                progress(done, total)?;
            }

            let Poll::Ready(next) = worker.poll(PROGRESS_INTERVAL) else { continue };
            let Some(batch) = next.transpose()? else { return Ok(None) };
            self.has_returned_rows = true;
            self.worker = Some(worker);
            return Ok(Some(batch));
        }
    }
}

/// The size of the constants in a plan, and in the queries that it materializes.
fn constant_bytes(plan: &LogicalPlan) -> Result<usize> {
    let mut bytes = 0;
    plan.apply_with_subqueries(|step| {
        if let Some(query) = Materialized::plan_of(step) {
            bytes += constant_bytes(&query)?;
        }

        let mut add = |expr: &Expr| {
            if let Some(constant) = expr.as_literal() {
                bytes += constant.size() - size_of_val(constant);
            }
            Ok(TreeNodeRecursion::Continue)
        };
        step.apply_expressions(|expr| expr.apply(&mut add))
    })?;
    Ok(bytes)
}
