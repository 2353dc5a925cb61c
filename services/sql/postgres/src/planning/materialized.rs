//! A `WITH` query that runs once for all its uses. Without a unique order, each run of a `LIMIT` or of `row_number`
//! may pick other rows.
//!
//! The rows stay in the statement's memory and cannot spill, so any other query runs for each use.

use std::sync::Arc;

use async_trait::async_trait;
use datafusion::arrow::array::{RecordBatch, UInt32Array};
use datafusion::arrow::compute::take_record_batch;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::Result;
use datafusion::datasource::{provider_as_source, source_as_provider};
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::execution::{SendableRecordBatchStream, SessionState, TaskContext};
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, TableType};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::streaming::{PartitionStream, StreamingTableExec};
use datafusion::physical_plan::{ExecutionPlan, execute_stream};
use futures::{TryStreamExt as _, stream};
use tokio::sync::OnceCell;

use super::{nodes, optimize};

/// The query as a table.
#[derive(Debug)]
pub(crate) struct Materialized {
    /// It is optimised already.
    plan: LogicalPlan,
    /// The first use that runs fills it.
    rows: Arc<OnceCell<Rows>>,
}

#[derive(Debug)]
struct Rows {
    batches: Vec<RecordBatch>,
    memory: MemoryReservation,
}

/// One use of the query.
#[derive(Debug)]
struct Replay {
    plan: Arc<dyn ExecutionPlan>,
    schema: SchemaRef,
    rows: Arc<OnceCell<Rows>>,
}

impl Materialized {
    /// Whether a plan has columns, and does not depend on the row of an enclosing query.
    pub(super) fn suits(plan: &LogicalPlan) -> bool {
        !plan.schema().fields().is_empty() && nodes::outer_references(plan).is_empty()
    }

    /// A plan with the same columns, whose copies all have the same rows.
    pub(super) fn wrap(name: &str, plan: LogicalPlan, state: &SessionState) -> crate::Result<LogicalPlan> {
        let plan = optimize(state, plan)?;
        let table = provider_as_source(Arc::new(Self { plan, rows: Arc::default() }));
        let scan = LogicalPlanBuilder::scan(name, table, None)?.build()?;
        let columns = nodes::columns_of(&scan);
        let unqualified = columns.iter().map(|column| column.clone().alias(nodes::name_of(column)));
        nodes::project(scan, unqualified.collect())
    }

    /// The query that a node scans, if it is a materialized one.
    pub fn plan_of(node: &LogicalPlan) -> Option<LogicalPlan> {
        let LogicalPlan::TableScan(scan) = node else { return None };
        Some(source_as_provider(&scan.source).ok()?.downcast_ref::<Self>()?.plan.clone())
    }
}

#[async_trait]
impl TableProvider for Materialized {
    fn schema(&self) -> SchemaRef {
        Arc::clone(self.plan.schema().inner())
    }

    fn table_type(&self) -> TableType {
        TableType::Temporary
    }

    async fn scan(
        &self,
        state: &dyn Session,
        projection: Option<&Vec<usize>>,
        _filters: &[Expr],
        limit: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let state: &SessionState = state.as_any().downcast_ref().expect("a cursor plans with a SessionState");
        let plan = state.query_planner().create_physical_plan(&self.plan, state).await?;

        let schema = plan.schema();
        let replay = Arc::new(Replay { plan, schema: Arc::clone(&schema), rows: Arc::clone(&self.rows) });
        Ok(Arc::new(StreamingTableExec::try_new(schema, vec![replay], projection, [], false, limit)?))
    }
}

impl PartitionStream for Replay {
    fn schema(&self) -> &SchemaRef {
        &self.schema
    }

    fn execute(&self, context: Arc<TaskContext>) -> SendableRecordBatchStream {
        let plan = Arc::clone(&self.plan);
        let rows = Arc::clone(&self.rows);
        let batches = stream::once(async move {
            let collected = rows.get_or_try_init(|| collect(plan, context)).await;
            collected.map(|rows| stream::iter(rows.batches.clone().into_iter().map(Ok)))
        });
        Box::pin(RecordBatchStreamAdapter::new(Arc::clone(&self.schema), batches.try_flatten()))
    }
}

async fn collect(plan: Arc<dyn ExecutionPlan>, context: Arc<TaskContext>) -> Result<Rows> {
    let memory = MemoryConsumer::new("a WITH query").register(context.memory_pool());
    let mut rows = Rows { batches: Vec::new(), memory };

    let mut input = execute_stream(plan, context)?;
    while let Some(batch) = input.try_next().await? {
        // A slice would be charged for the whole batch that it is a part of.
        let copy = take_record_batch(&batch, &UInt32Array::from_iter_values(0..batch.num_rows() as u32))?;
        rows.memory.try_grow(copy.get_array_memory_size())?;
        rows.batches.push(copy);
    }
    Ok(rows)
}
