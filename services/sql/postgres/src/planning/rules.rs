//! DataFusion's optimiser rules, with corrections for the conditions that they rewrite wrongly.
//!
//! The binder cannot avoid those conditions, since they also arise when rules merge filters and inline columns.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNode as _, TreeNodeRecursion};
use datafusion::common::{Column, Result, ScalarValue};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{BinaryExpr, Expr, LogicalPlan, Operator, binary_expr, lit};
use datafusion::optimizer::push_down_filter::PushDownFilter;
use datafusion::optimizer::simplify_expressions::SimplifyExpressions;
use datafusion::optimizer::{ApplyOrder, Optimizer, OptimizerConfig, OptimizerRule};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_optimizer::optimizer::PhysicalOptimizer;

use super::barrier::AddBarriers;
use super::guards::lazy_case;
use super::nodes;
use super::operators::{add_signed_zeros, is_join};

/// A rule of DataFusion with its corrections.
#[derive(Debug)]
enum Corrected {
    SimplifyExpressions,
    PushDownFilter,
}

impl OptimizerRule for Corrected {
    fn name(&self) -> &str {
        match self {
            Self::SimplifyExpressions => "simplify_expressions",
            Self::PushDownFilter => "push_down_filter",
        }
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        match self {
            Self::SimplifyExpressions => SimplifyExpressions::new().apply_order(),
            Self::PushDownFilter => PushDownFilter::new().apply_order(),
        }
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        match self {
            Self::SimplifyExpressions => rewrite_parts(plan, separate_lists)?
                .transform_data(|plan| SimplifyExpressions::new().rewrite(plan, config))?
                .transform_data(|plan| rewrite_parts(plan, complete_list)),
            Self::PushDownFilter => {
                normalize_filters(plan)?.transform_data(|plan| PushDownFilter::new().rewrite(plan, config))
            }
        }
    }
}

pub(super) fn logical() -> Vec<Arc<dyn OptimizerRule + Send + Sync>> {
    let mut rules = Optimizer::new().rules;
    for corrected in [Corrected::SimplifyExpressions, Corrected::PushDownFilter] {
        let original = rules.iter_mut().find(|rule| rule.name() == corrected.name());
        *original.expect("DataFusion has a rule of this name") = Arc::new(corrected);
    }
    rules
}

pub(super) fn physical() -> Vec<Arc<dyn PhysicalOptimizerRule + Send + Sync>> {
    let mut rules = PhysicalOptimizer::new().rules;
    rules.insert(0, Arc::new(AddBarriers));
    rules
}

/// Rewrites each part of a node's expressions, and keeps the names of its columns.
fn rewrite_parts(plan: LogicalPlan, rewrite: fn(Expr) -> Transformed<Expr>) -> Result<Transformed<LogicalPlan>> {
    let names = NamePreserver::new(&plan);
    plan.map_expressions(|expr| {
        if !nodes::any_part(&expr, &mut |part| matches!(part, Expr::BinaryExpr(_) | Expr::InList(_))) {
            return Ok(Transformed::no(expr));
        }
        let name = names.save(&expr);
        let rewritten = expr.transform_up(|part| Ok(rewrite(part)))?;
        Ok(rewritten.update_data(|expr| name.restore(expr)))
    })
}

/// Normalises a filter and those directly below it, which are merged in one step.
fn normalize_filters(plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    if !matches!(plan, LogicalPlan::Filter(_)) {
        return Ok(Transformed::no(plan));
    }
    rewrite_parts(plan, normalize_comparison)?.transform_data(|plan| plan.map_children(normalize_filters))
}

/// DataFusion merges the bounds of a column correctly only if each constant is on the right, and is not NULL. It takes
/// `1 = a AND a = 1` for a contradiction.
fn normalize_comparison(expr: Expr) -> Transformed<Expr> {
    let Expr::BinaryExpr(BinaryExpr { left, op, right }) = &expr else { return Transformed::no(expr) };
    if !matches!(op, Operator::Eq | Operator::Lt | Operator::LtEq | Operator::Gt | Operator::GtEq) {
        return Transformed::no(expr);
    }

    if [left, right].iter().any(|side| side.as_literal().is_some_and(ScalarValue::is_null)) {
        return Transformed::yes(lit(ScalarValue::Boolean(None)));
    }
    if left.as_literal().is_some() && right.try_as_col().is_some() {
        let mirrored = op.swap().expect("a comparison can be mirrored");
        return Transformed::yes(binary_expr(Expr::clone(right), mirrored, Expr::clone(left)));
    }
    Transformed::no(expr)
}

/// Hides one of two IN lists that DataFusion would intersect. It reduces disjoint ones to true or false, also for NULL.
fn separate_lists(expr: Expr) -> Transformed<Expr> {
    match expr {
        Expr::BinaryExpr(binary) if may_intersect(&binary) => {
            let identity = vec![(lit(true), lit(true)), (lit(false), lit(false))];
            let hidden = lazy_case(*binary.right, identity, lit(ScalarValue::Boolean(None)));
            Transformed::yes(binary_expr(*binary.left, binary.op, hidden))
        }
        other => Transformed::no(other),
    }
}

fn may_intersect(BinaryExpr { left, op, right }: &BinaryExpr) -> bool {
    if !matches!(op, Operator::And | Operator::Or) {
        return false;
    }
    let operands = listed_columns(right);
    if operands.is_empty() || operands.is_disjoint(&listed_columns(left)) {
        return false;
    }

    // A condition with the key of a join is not a list, and the optimiser must see it.
    let has = |mut test: fn(&Expr) -> bool| nodes::any_part(left, &mut test) || nodes::any_part(right, &mut test);
    !has(is_join) && (*op == Operator::And || has(may_negate))
}

/// The columns in the operands of a condition's lists, with `None` for an operand that has none, such as a subquery.
/// Two equalities can also become a list.
fn listed_columns(condition: &Expr) -> BTreeSet<Option<&Column>> {
    let mut listed = BTreeSet::new();
    let mut equalities = BTreeMap::<_, usize>::new();
    let visited = condition.apply(|part| {
        match part {
            Expr::Case(case) if case.expr.is_some() => return Ok(TreeNodeRecursion::Jump),
            Expr::InList(list) if list.expr.any_column_refs() => {
                listed.extend(list.expr.column_refs().into_iter().map(Some));
            }
            Expr::InList(_) => {
                listed.insert(None);
            }
            Expr::BinaryExpr(BinaryExpr { op: Operator::Eq | Operator::NotEq, .. }) => {
                for column in part.column_refs() {
                    *equalities.entry(column).or_default() += 1;
                }
            }
            _ => {}
        }
        Ok(TreeNodeRecursion::Continue)
    });
    visited.expect("the visitor does not fail");

    equalities.retain(|_, count| *count > 1);
    listed.extend(equalities.into_keys().map(Some));
    listed
}

fn may_negate(expr: &Expr) -> bool {
    match expr {
        Expr::Not(_) | Expr::Literal(ScalarValue::Boolean(Some(false)), _) => true,
        Expr::InList(list) => list.negated,
        Expr::BinaryExpr(binary) => binary.op == Operator::NotEq,
        _ => false,
    }
}

/// Gives both zeros to a list that DataFusion has made of equalities.
fn complete_list(expr: Expr) -> Transformed<Expr> {
    let Expr::InList(mut test) = expr else { return Transformed::no(expr) };
    let length = test.list.len();
    add_signed_zeros(&mut test.list);
    let has_grown = test.list.len() > length;
    Transformed::new_transformed(Expr::InList(test), has_grown)
}
