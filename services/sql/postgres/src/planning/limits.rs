//! The limits on expressions and types, which can be much larger than their text.

use std::collections::HashMap;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::{Transformed, TreeNode as _, TreeNodeRecursion};
use datafusion::logical_expr::{Expr, LogicalPlan};

use super::nodes;
use crate::dialect::Typed;
use crate::{Result, SqlState};

/// The parts of an expression. Some operands are repeated in the plan, so nested ones could grow exponentially.
const PARTS_MAX: usize = 200_000;
/// The parts that a condition gains when the optimiser replaces its columns by their definitions.
const INLINED_PARTS_MAX: usize = 20_000;
/// The levels of functions and arithmetic. The optimiser's time is cubic in them.
const CALL_DEPTH_MAX: usize = 100;
/// The levels of rows and arrays. Each doubles the quotes in a value's text.
const TYPE_DEPTH_MAX: usize = 4;
const TYPE_PARTS_MAX: usize = 2000;

pub(super) fn check_value(value: &Typed) -> Result<()> {
    check_size(&value.expr, 1)?;
    if call_depth(&value.expr) > CALL_DEPTH_MAX {
        let message = format!("an expression has at most {CALL_DEPTH_MAX} levels of functions and arithmetic");
        return Err(SqlState::STATEMENT_TOO_COMPLEX.error(message));
    }
    if !is_small(&value.ty.data, 0, &mut 0) {
        let message = format!("a row or array has at most {TYPE_DEPTH_MAX} levels and {TYPE_PARTS_MAX} columns");
        return Err(SqlState::PROGRAM_LIMIT_EXCEEDED.error(message));
    }
    Ok(())
}

/// Checks that a plan may have this many copies of an expression.
pub(super) fn check_size(expr: &Expr, copies: usize) -> Result<()> {
    if exceeds(expr, copies, &mut 0) {
        return Err(SqlState::STATEMENT_TOO_COMPLEX.error("an expression is too large"));
    }
    Ok(())
}

/// Checks the conditions of a plan. Each subquery in a chain can multiply their size.
pub(super) fn check_inlining(plan: &LogicalPlan) -> Result<()> {
    let mut definitions = DefinitionSizes::default();
    let mut is_too_large = false;
    plan.clone().transform_up_with_subqueries(|node| {
        if matches!(node, LogicalPlan::Filter(_) | LogicalPlan::Join(_)) {
            is_too_large |= node.expressions().iter().any(|test| definitions.parts(test, 0) > INLINED_PARTS_MAX);
        }
        definitions.add(&node);
        Ok(Transformed::no(node))
    })?;

    if is_too_large {
        return Err(SqlState::STATEMENT_TOO_COMPLEX.error("a condition uses a column that too many subqueries compute"));
    }
    Ok(())
}

/// The parts that inlining adds for each use of a column, by its name.
#[derive(Default)]
struct DefinitionSizes(HashMap<String, usize>);

impl DefinitionSizes {
    fn add(&mut self, node: &LogicalPlan) {
        match node {
            LogicalPlan::Projection(projection) => self.define(node, &projection.expr),
            LogicalPlan::Aggregate(aggregate) => self.define(node, &aggregate.group_expr),
            LogicalPlan::Union(union) => {
                for input in &union.inputs {
                    self.define(node, &input.schema().iter().map(Expr::from).collect::<Vec<_>>());
                }
            }
            _ => {}
        }
    }

    fn define(&mut self, node: &LogicalPlan, exprs: &[Expr]) {
        for (field, expr) in node.schema().fields().iter().zip(exprs) {
            let parts = self.parts(expr, 1);
            let most = self.0.entry(field.name().clone()).or_default();
            *most = parts.max(*most);
        }
    }

    /// The parts of the definitions in an expression, and `own_weight` for each of its other parts.
    fn parts(&self, expr: &Expr, own_weight: usize) -> usize {
        let mut total = 0_usize;
        nodes::any_part(expr, &mut |part| {
            total = total.saturating_add(match part {
                Expr::Column(column) => self.0.get(&column.name).copied().unwrap_or(0),
                Expr::Alias(_) => 0,
                _ => own_weight,
            });
            false
        });
        total
    }
}

fn exceeds(expr: &Expr, copies: usize, count: &mut usize) -> bool {
    nodes::any_part(expr, &mut |part| {
        *count += copies;
        let Expr::ScalarSubquery(subquery) = part else { return *count > PARTS_MAX };
        nodes::any_node(&subquery.subquery, &mut |node| {
            node.expressions().iter().any(|expr| exceeds(expr, copies, count))
        })
    })
}

fn call_depth(expr: &Expr) -> usize {
    let mut deepest = 0;
    let measure = |operand: &Expr| {
        deepest = call_depth(operand).max(deepest);
        Ok(TreeNodeRecursion::Continue)
    };
    expr.apply_children(measure).expect("measuring does not fail");
    deepest + usize::from(matches!(expr, Expr::ScalarFunction(_)))
}

fn is_small(data: &DataType, depth: usize, count: &mut usize) -> bool {
    *count += 1;
    match data {
        _ if depth > TYPE_DEPTH_MAX || *count > TYPE_PARTS_MAX => false,
        DataType::List(element) => is_small(element.data_type(), depth + 1, count),
        DataType::Struct(fields) => fields.iter().all(|field| is_small(field.data_type(), depth + 1, count)),
        _ => true,
    }
}
