//! The limits on expressions and types, which can be much larger than their text.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::{TreeNode as _, TreeNodeRecursion};
use datafusion::logical_expr::Expr;

use super::nodes;
use crate::dialect::Typed;
use crate::{Result, SqlState};

/// The parts of an expression. Some operands are repeated in the plan, so nested ones could grow exponentially.
const PARTS_MAX: usize = 200_000;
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
