//! Changes to the joins of a physical plan.

use std::sync::Arc;

use datafusion::arrow::compute::SortOptions;
use datafusion::common::Result;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult as _, TreeNode as _};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::coop::CooperativeExec;
use datafusion::physical_plan::joins::{HashJoinExec, SortMergeJoinExec};

type Plan = Arc<dyn ExecutionPlan>;

#[derive(Debug)]
pub(super) enum JoinRule {
    /// Replaces hash joins with merge joins, which spill. DataFusion chooses those only for several threads. This must
    /// be the first rule, since later ones add the sorts.
    Merge,
    /// Lets each join yield. DataFusion yields only in scans, and a join can work for hours on a few of their batches.
    Yield,
}

impl PhysicalOptimizerRule for JoinRule {
    fn optimize(&self, plan: Plan, _: &ConfigOptions) -> Result<Plan> {
        match self {
            Self::Merge => plan.transform_up(merging).data(),
            Self::Yield => plan.transform_up(|plan| Ok(yielding(plan))).data(),
        }
    }

    fn name(&self) -> &str {
        match self {
            Self::Merge => "MergeJoins",
            Self::Yield => "YieldInJoins",
        }
    }

    fn schema_check(&self) -> bool {
        true
    }
}

fn merging(plan: Plan) -> Result<Transformed<Plan>> {
    // Only the hash join treats NULL as `NOT IN` needs it.
    let Some(join) = plan.downcast_ref::<HashJoinExec>().filter(|join| !join.null_aware) else {
        return Ok(Transformed::no(plan));
    };
    let merge = SortMergeJoinExec::try_new(
        Arc::clone(join.left()),
        Arc::clone(join.right()),
        join.on().to_vec(),
        join.filter().cloned(),
        *join.join_type(),
        vec![SortOptions::default(); join.on().len()],
        join.null_equality(),
    )?;
    Ok(Transformed::yes(Arc::new(merge)))
}

fn yielding(plan: Plan) -> Transformed<Plan> {
    if plan.children().len() < 2 {
        Transformed::no(plan)
    } else {
        Transformed::yes(Arc::new(CooperativeExec::new(plan)))
    }
}
