//! Keeps conditions from being evaluated too early.

use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::utils::split_conjunction_owned;
use datafusion::logical_expr::{Case, Expr, LogicalPlan, LogicalPlanBuilder, lit};

use super::nodes;
use crate::Result;

/// The operations that users guard with another condition.
const PARTIAL_OPERATIONS: [&str; 8] = ["divide", "remainder", "parse", "sqrt", "ln", "log", "_to_json", "_to_jsonb"];

/// Puts a limit, which filters do not pass, above each aggregation that has a row even without input. The optimiser would
/// move a condition without columns below it, where that cannot remove the row.
pub(super) fn guard_totals(plan: LogicalPlan) -> Result<LogicalPlan> {
    let guarded = plan.transform_up_with_subqueries(|node| {
        let LogicalPlan::Aggregate(aggregate) = &node else { return Ok(Transformed::no(node)) };
        if !matches!(aggregate.group_expr[..], [] | [Expr::GroupingSet(_)]) {
            return Ok(Transformed::no(node));
        }
        LogicalPlanBuilder::from(node).limit_by_expr(None, Some(lit(i64::MAX)))?.build().map(Transformed::yes)
    })?;
    Ok(guarded.data)
}

/// Lets each filter of an optimised plan evaluate a condition that may fail only where the others hold, as in
/// `n <> 0 AND 1 / n > 0`. DataFusion evaluates both sides for a whole batch.
pub(super) fn guard_filters(plan: LogicalPlan) -> Result<LogicalPlan> {
    let guarded = plan.transform_up_with_subqueries(|node| match node {
        LogicalPlan::Filter(mut filter) if may_fail(&filter.predicate) => {
            filter.predicate = guard(filter.predicate);
            Ok(Transformed::yes(LogicalPlan::Filter(filter)))
        }
        other => Ok(Transformed::no(other)),
    })?;
    Ok(guarded.data)
}

pub(super) fn may_fail(expr: &Expr) -> bool {
    nodes::any_part(expr, &mut |part| {
        let Expr::ScalarFunction(call) = part else { return false };
        let is_partial = call.name().split_once('[').is_some_and(|(name, _)| PARTIAL_OPERATIONS.contains(&name));
        is_partial && call.args.last().is_some_and(Expr::any_column_refs)
    })
}

/// A CASE that the optimiser keeps, so that each result is computed only for its rows.
pub(super) fn lazy_case(operand: Expr, branches: Vec<(Expr, Expr)>, otherwise: Expr) -> Expr {
    let branches = branches.into_iter().map(|(test, result)| (Box::new(test), Box::new(result)));
    Expr::Case(Case::new(Some(Box::new(operand)), branches.collect(), Some(Box::new(otherwise))))
}

fn guard(predicate: Expr) -> Expr {
    let (failing, safe): (Vec<_>, Vec<_>) = split_conjunction_owned(predicate).into_iter().partition(may_fail);
    let in_order = nodes::combine(safe, Expr::and).into_iter().chain(failing);
    lazy_case(lit(true), in_order.map(|condition| (condition.is_not_true(), lit(false))).collect(), lit(true))
}
