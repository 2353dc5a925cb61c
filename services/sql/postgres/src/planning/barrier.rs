//! Hides what DataFusion infers wrongly about the rows of some operators, and would use to omit sort keys.
//!
//! * Outer joins and grouping sets keep the constants and equalities of their input, although they add NULLs.
//! * A join appends the order of one input to that of the other, although the latter may have ties.
//! * A union accepts a sort for its inputs, but cannot derive that order again if they have different constants.
//! * A merge join accepts a projection for its inputs, but keeps the old column positions in its filter.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult as _, TreeNode as _, TreeNodeRecursion};
use datafusion::common::{JoinType, Result, Statistics};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::EquivalenceProperties;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::expressions::Column;
use datafusion::physical_plan::joins::{HashJoinExec, NestedLoopJoinExec, SortMergeJoinExec};
use datafusion::physical_plan::projection::{ProjectionExec, make_with_child};
use datafusion::physical_plan::union::UnionExec;
use datafusion::physical_plan::{
    ChildStats, DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties as _, Partitioning, PhysicalExpr,
    PlanProperties, StatisticsArgs,
};

type Plan = Arc<dyn ExecutionPlan>;

/// Puts a barrier above each such operator. It must precede the rules that add and remove sorts.
#[derive(Debug)]
pub(super) struct AddBarriers;

/// The rows of its input, without a known order, constant or equality. Sorts and limits stay above it.
#[derive(Debug)]
struct BarrierExec {
    input: Plan,
    properties: Arc<PlanProperties>,
}

impl PhysicalOptimizerRule for AddBarriers {
    fn optimize(&self, plan: Plan, _: &ConfigOptions) -> Result<Plan> {
        plan.transform_up(|plan| {
            Ok(if needs_barrier(&plan) { Transformed::yes(BarrierExec::above(plan)) } else { Transformed::no(plan) })
        })
        .data()
    }

    fn name(&self) -> &'static str {
        "AddBarriers"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

impl BarrierExec {
    fn above(input: Plan) -> Plan {
        let properties = PlanProperties::new(
            EquivalenceProperties::new(input.schema()),
            Partitioning::UnknownPartitioning(input.output_partitioning().partition_count()),
            input.pipeline_behavior(),
            input.boundedness(),
        );
        Arc::new(Self { input, properties: Arc::new(properties) })
    }
}

impl ExecutionPlan for BarrierExec {
    fn name(&self) -> &'static str {
        "BarrierExec"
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
        Ok(Self::above(children.remove(0)))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        self.input.execute(partition, context)
    }

    fn child_stats_requests(&self, partition: Option<usize>) -> Vec<ChildStats> {
        vec![ChildStats::At(partition)]
    }

    fn statistics_from_inputs(&self, inputs: &[Arc<Statistics>], _: &StatisticsArgs) -> Result<Arc<Statistics>> {
        Ok(Arc::new(Statistics::clone(&inputs[0]).to_inexact()))
    }

    /// Lets a join omit unused columns. Other projections have constants or equalities that a sort may rely on.
    fn try_swapping_with_projection(&self, projection: &ProjectionExec) -> Result<Option<Plan>> {
        let columns = projection.expr().iter().filter_map(|output| output.expr.downcast_ref::<Column>());
        let distinct: BTreeSet<_> = columns.map(Column::index).collect();
        if distinct.len() < projection.expr().len() || self.input.is::<SortMergeJoinExec>() {
            return Ok(None);
        }
        Ok(Some(Self::above(make_with_child(projection, &self.input)?)))
    }
}

impl DisplayAs for BarrierExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

fn needs_barrier(plan: &Plan) -> bool {
    if let Some(aggregate) = plan.downcast_ref::<AggregateExec>() {
        return !aggregate.group_expr().is_single();
    }

    let has_both_sides = |kind: JoinType| kind == JoinType::Inner || kind.is_outer();
    if let Some(join) = plan.downcast_ref::<HashJoinExec>() {
        return has_both_sides(*join.join_type());
    }
    if let Some(join) = plan.downcast_ref::<NestedLoopJoinExec>() {
        return has_both_sides(*join.join_type());
    }
    plan.is::<SortMergeJoinExec>() || plan.is::<UnionExec>()
}
