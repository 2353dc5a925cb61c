//! Bounds the memory of window functions, for which DataFusion's operators reserve none.
//!
//! The rows that have entered an operator and not left it count towards the statement's limit.

pub(crate) mod arrays;
mod partitions;

use std::collections::VecDeque;
use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};

use datafusion::arrow::array::RecordBatch;
use datafusion::common::Result;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult as _, TreeNode as _, TreeNodeRecursion};
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryPool, MemoryReservation};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::execution_plan::replace_children_if_necessary;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::windows::{BoundedWindowAggExec, WindowAggExec};
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, PhysicalExpr, PlanProperties};
use futures::StreamExt as _;
use futures::stream::BoxStream;

use self::partitions::Partitions;

/// So many batches pass an operator without being charged, like those between any two operators.
const TRANSIT_BATCHES: usize = 2;

type Plan = Arc<dyn ExecutionPlan>;
type Batches = BoxStream<'static, Result<RecordBatch>>;

/// Must follow DataFusion's rules, which know only their own operators.
#[derive(Debug)]
pub(super) struct WindowRule(pub Arc<dyn MemoryPool>);

/// An operator that is a function of its input's batches.
#[derive(Clone)]
struct Adapter {
    name: &'static str,
    input: Plan,
    properties: Arc<PlanProperties>,
    adapt: Arc<dyn Fn(Batches) -> Batches + Send + Sync>,
}

/// The batches of an operator's input that lack results.
struct Waiting {
    /// The rows and bytes of each.
    batches: VecDeque<(usize, usize)>,
    bytes: usize,
    /// The rows of the first batch that have their results.
    finished_rows: usize,
    memory: MemoryReservation,
}

impl WindowRule {
    fn bound(&self, plan: Plan) -> Result<Transformed<Plan>> {
        let unbounded = plan.downcast_ref::<WindowAggExec>();
        if unbounded.is_none() && plan.downcast_ref::<BoundedWindowAggExec>().is_none() {
            return Ok(Transformed::no(plan));
        }

        let memory = MemoryConsumer::new("a window function").register(&self.0);
        let waiting = Arc::new(Mutex::new(Waiting { batches: VecDeque::new(), bytes: 0, finished_rows: 0, memory }));
        let input = metered("WindowInput", Arc::clone(plan.children()[0]), Arc::clone(&waiting), Waiting::add);

        let window: Plan = match unbounded.map(Partitions::new) {
            Some(partitions) => Arc::new(Adapter {
                name: "WindowPartitions",
                input,
                properties: Arc::clone(plan.properties()),
                adapt: Arc::new(move |batches| partitions.clone().evaluate(batches)),
            }),
            None => replace_children_if_necessary(plan, vec![input])?,
        };
        Ok(Transformed::yes(metered("WindowOutput", window, waiting, Waiting::finish)))
    }
}

impl PhysicalOptimizerRule for WindowRule {
    fn optimize(&self, plan: Plan, _: &ConfigOptions) -> Result<Plan> {
        plan.transform_up(|plan| self.bound(plan)).data()
    }

    fn name(&self) -> &str {
        "BoundWindows"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

impl Waiting {
    fn add(&mut self, batch: &RecordBatch) -> Result<()> {
        let mut bytes = 0;
        for column in batch.columns() {
            bytes += column.to_data().get_slice_memory_size()?;
        }
        // Rows without columns get results too.
        bytes += batch.num_rows() * size_of::<i64>();

        self.batches.push_back((batch.num_rows(), bytes));
        self.bytes += bytes;
        self.reserve()
    }

    fn finish(&mut self, results: &RecordBatch) -> Result<()> {
        arrays::release_results();

        self.finished_rows += results.num_rows();
        while let Some((rows, bytes)) = self.batches.pop_front_if(|(rows, _)| *rows <= self.finished_rows) {
            self.finished_rows -= rows;
            self.bytes -= bytes;
        }
        self.reserve()
    }

    fn reserve(&self) -> Result<()> {
        let in_transit: usize = self.batches.iter().rev().take(TRANSIT_BATCHES).map(|(_, bytes)| bytes).sum();
        self.memory.try_resize(self.bytes - in_transit)
    }
}

impl ExecutionPlan for Adapter {
    fn name(&self) -> &str {
        self.name
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Plan> {
        vec![&self.input]
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(self: Arc<Self>, mut children: Vec<Plan>) -> Result<Plan> {
        Ok(Arc::new(Self { input: children.remove(0), ..Arc::unwrap_or_clone(self) }))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let batches = (self.adapt)(self.input.execute(partition, context)?);
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), batches)))
    }
}

impl DisplayAs for Adapter {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}

impl fmt::Debug for Adapter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}

/// Passes each batch of `input` to `count`, and then on.
fn metered(
    name: &'static str,
    input: Plan,
    waiting: Arc<Mutex<Waiting>>,
    count: fn(&mut Waiting, &RecordBatch) -> Result<()>,
) -> Plan {
    let counted = move |batch: Result<RecordBatch>| {
        let batch = batch?;
        count(&mut waiting.lock().unwrap_or_else(PoisonError::into_inner), &batch)?;
        Ok(batch)
    };
    let adapt = Arc::new(move |batches: Batches| batches.map(counted.clone()).boxed());
    Arc::new(Adapter { name, properties: Arc::clone(input.properties()), input, adapt })
}
