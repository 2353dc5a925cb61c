//! Makes the joins of a physical plan spill, and end when their statement does.

use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::compute::SortOptions;
use datafusion::arrow::datatypes::{FieldRef, Schema};
use datafusion::common::Result;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult as _, TreeNode as _};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::coop::CooperativeExec;
use datafusion::physical_plan::joins::utils::JoinFilter;
use datafusion::physical_plan::joins::{
    HashJoinExec, NestedLoopJoinExec, NestedLoopJoinExecBuilder, SortMergeJoinExec,
};
use datafusion::physical_plan::{ColumnarValue, ExecutionPlan, PhysicalExpr};

use super::check_stop;

type Plan = Arc<dyn ExecutionPlan>;

#[derive(Debug)]
pub(super) enum JoinRule {
    /// Replaces hash joins with merge joins, which spill. DataFusion chooses those only for several threads. This must
    /// be the first rule, since later ones add the sorts.
    Merge,
    /// DataFusion yields only in scans, and a join can work for hours on a few of their batches. With this rule a join
    /// yields between its own batches, and its filter checks the signal, in case that it rejects all pairs.
    Interrupt,
}

/// A join's filter that fails after the signal.
#[derive(Debug)]
struct Interruptible {
    test: Arc<dyn PhysicalExpr>,
}

impl PhysicalOptimizerRule for JoinRule {
    fn optimize(&self, plan: Plan, _: &ConfigOptions) -> Result<Plan> {
        match self {
            Self::Merge => plan.transform_up(merge).data(),
            Self::Interrupt => plan.transform_up(interrupt).data(),
        }
    }

    fn name(&self) -> &str {
        match self {
            Self::Merge => "MergeJoins",
            Self::Interrupt => "InterruptJoins",
        }
    }

    fn schema_check(&self) -> bool {
        true
    }
}

impl Interruptible {
    fn wrap(filter: Option<&JoinFilter>) -> Option<JoinFilter> {
        let filter = filter?;
        let test = Self { test: Arc::clone(filter.expression()) };
        Some(JoinFilter::new(Arc::new(test), filter.column_indices().to_vec(), Arc::clone(filter.schema())))
    }
}

impl PhysicalExpr for Interruptible {
    fn return_field(&self, schema: &Schema) -> Result<FieldRef> {
        self.test.return_field(schema)
    }

    fn evaluate(&self, batch: &RecordBatch) -> Result<ColumnarValue> {
        check_stop()?;
        self.test.evaluate(batch)
    }

    fn children(&self) -> Vec<&Arc<dyn PhysicalExpr>> {
        vec![&self.test]
    }

    fn with_new_children(self: Arc<Self>, mut children: Vec<Arc<dyn PhysicalExpr>>) -> Result<Arc<dyn PhysicalExpr>> {
        Ok(Arc::new(Self { test: children.remove(0) }))
    }

    fn fmt_sql(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.test.fmt_sql(f)
    }
}

impl fmt::Display for Interruptible {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.test, f)
    }
}

impl PartialEq for Interruptible {
    fn eq(&self, other: &Self) -> bool {
        self.test.eq(&other.test)
    }
}

impl Eq for Interruptible {}

impl Hash for Interruptible {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.test.hash(state);
    }
}

fn merge(plan: Plan) -> Result<Transformed<Plan>> {
    // Only the hash join treats NULL as `NOT IN` needs it.
    let Some(join) = plan.downcast_ref::<HashJoinExec>().filter(|join| !join.null_aware) else {
        return Ok(Transformed::no(plan));
    };
    let merging = SortMergeJoinExec::try_new(
        Arc::clone(join.left()),
        Arc::clone(join.right()),
        join.on().to_vec(),
        Interruptible::wrap(join.filter()),
        *join.join_type(),
        vec![SortOptions::default(); join.on().len()],
        join.null_equality(),
    )?;
    Ok(Transformed::yes(Arc::new(merging)))
}

fn interrupt(mut plan: Plan) -> Result<Transformed<Plan>> {
    if plan.children().len() < 2 {
        return Ok(Transformed::no(plan));
    }

    if let Some(join) = plan.downcast_ref::<HashJoinExec>() {
        plan = join.builder().with_filter(Interruptible::wrap(join.filter())).build_exec()?;
    } else if let Some(join) = plan.downcast_ref::<NestedLoopJoinExec>() {
        let filter = Interruptible::wrap(join.filter());
        plan = Arc::new(NestedLoopJoinExecBuilder::from(join).with_filter(filter).build()?);
    }
    Ok(Transformed::yes(Arc::new(CooperativeExec::new(plan))))
}
