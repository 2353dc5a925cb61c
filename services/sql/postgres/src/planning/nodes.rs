//! Builds and inspects the nodes of plans whose columns have unique, unqualified names.

use std::collections::BTreeSet;
use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNode as _, TreeNodeRecursion};
use datafusion::common::{Column, JoinType};
use datafusion::functions_window::nth_value::first_value_udwf;
use datafusion::functions_window::row_number::row_number_udwf;
use datafusion::logical_expr::expr::WindowFunction;
use datafusion::logical_expr::{
    Aggregate, Expr, Filter, LogicalPlan, LogicalPlanBuilder, Projection, SortExpr, Window, WindowFrame, ident, lit,
};

use crate::Result;
use crate::dialect::{Type, Typed};

pub(super) fn one_row() -> Result<LogicalPlan> {
    Ok(LogicalPlanBuilder::empty(true).build()?)
}

pub(super) fn project(input: LogicalPlan, exprs: Vec<Expr>) -> Result<LogicalPlan> {
    Ok(LogicalPlan::Projection(Projection::try_new(exprs, Arc::new(input))?))
}

/// Adds columns after those of the input.
pub(super) fn extend(input: LogicalPlan, exprs: Vec<Expr>) -> Result<LogicalPlan> {
    let all = [columns_of(&input), exprs].concat();
    project(input, all)
}

pub(super) fn filter(input: LogicalPlan, conditions: Vec<Expr>) -> Result<LogicalPlan> {
    let Some(predicate) = combine(conditions, Expr::and) else { return Ok(input) };
    Ok(LogicalPlan::Filter(Filter::try_new(predicate, Arc::new(input))?))
}

pub(super) fn join(left: LogicalPlan, right: LogicalPlan, kind: JoinType, on: Vec<Expr>) -> Result<LogicalPlan> {
    let left = LogicalPlanBuilder::from(left);
    let joined = match combine(on, Expr::and) {
        None if kind == JoinType::Inner => left.cross_join(right)?,
        condition => left.join_on(right, kind, [condition.unwrap_or(lit(true))])?,
    };
    Ok(joined.build()?)
}

pub(super) fn aggregate(input: LogicalPlan, keys: Vec<Expr>, aggregates: Vec<Expr>) -> Result<LogicalPlan> {
    Ok(LogicalPlan::Aggregate(Aggregate::try_new(Arc::new(input), keys, aggregates)?))
}

pub(super) fn distinct(input: LogicalPlan) -> Result<LogicalPlan> {
    let keys = columns_of(&input);
    aggregate(input, keys, Vec::new())
}

/// Hides that columns are unique. The optimiser would still assume so after `unnest` has repeated their rows, and then
/// drop the other keys of a sort or a group.
pub(super) fn without_unique_keys(input: LogicalPlan) -> Result<LogicalPlan> {
    let schema = input.schema();
    let mut exprs = columns_of(&input);
    for index in schema.functional_dependencies().iter().flat_map(|dependency| &dependency.source_indices) {
        let field = schema.field(*index);
        let column = Typed::new(ident(field.name()), Type::of(field));
        exprs[*index] = column.opaque().expr.alias(field.name());
    }
    project(input, exprs)
}

pub(super) fn window(input: LogicalPlan, function: Expr) -> Result<LogicalPlan> {
    Ok(LogicalPlan::Window(Window::try_new(vec![function], Arc::new(input))?))
}

/// Adds a column that numbers the rows of each partition from 1.
pub(super) fn number_rows(
    input: LogicalPlan,
    partition: Vec<Expr>,
    order: Vec<SortExpr>,
    name: &str,
) -> Result<LogicalPlan> {
    let mut function = WindowFunction::new(row_number_udwf(), Vec::new());
    function.params.partition_by = partition;
    function.params.order_by = order;
    function.params.window_frame = WindowFrame::new(Some(true));
    window(input, Expr::from(function).alias(name))
}

/// Gives a column the same one of its values in all rows that have an equal key. `name` must be unused.
pub(super) fn unify(input: LogicalPlan, column: &Expr, key: Expr, name: &str) -> Result<LogicalPlan> {
    let own_name = name_of(column);
    let unified = |other: Expr| if name_of(&other) == own_name { ident(name).alias(&own_name) } else { other };
    let columns = columns_of(&input).into_iter().map(unified).collect();

    let mut function = WindowFunction::new(first_value_udwf(), vec![column.clone()]);
    function.params.partition_by = vec![key];
    function.params.window_frame = WindowFrame::new(Some(true));
    project(window(input, Expr::from(function).alias(name))?, columns)
}

/// Joins expressions with an associative operator, in a tree of logarithmic depth.
pub(super) fn combine(mut exprs: Vec<Expr>, operator: fn(Expr, Expr) -> Expr) -> Option<Expr> {
    if exprs.len() < 2 {
        return exprs.pop();
    }
    let second_half = exprs.split_off(exprs.len() / 2);
    Some(operator(combine(exprs, operator)?, combine(second_half, operator)?))
}

pub(super) fn columns_of(plan: &LogicalPlan) -> Vec<Expr> {
    plan.schema().columns().into_iter().map(Expr::Column).collect()
}

pub(super) fn has_column(plan: &LogicalPlan, name: &str) -> bool {
    plan.schema().has_column_with_unqualified_name(name)
}

pub(super) fn name_of(expr: &Expr) -> String {
    expr.qualified_name().1
}

/// The columns that an expression takes from its input.
pub(super) fn references(expr: &Expr) -> BTreeSet<String> {
    expr.column_refs().into_iter().map(|column| column.name.clone()).collect()
}

/// The columns that a plan takes from enclosing queries.
pub(super) fn outer_references(plan: &LogicalPlan) -> BTreeSet<String> {
    plan.all_out_ref_exprs().iter().filter_map(outer_name).cloned().collect()
}

pub(super) fn outer_name(expr: &Expr) -> Option<&String> {
    if let Expr::OuterReferenceColumn(_, Column { name, .. }) = expr { Some(name) } else { None }
}

/// Replaces the largest parts of an expression for which there is a replacement.
pub(super) fn replace(expr: Expr, replacement: &dyn Fn(&Expr) -> Option<Expr>) -> Result<Expr> {
    let replaced = expr.transform_down(|part| {
        Ok(match replacement(&part) {
            Some(new) => Transformed::new(new, true, TreeNodeRecursion::Jump),
            None => Transformed::no(part),
        })
    })?;
    Ok(replaced.data)
}

/// Turns references to these columns of an enclosing query into ordinary ones.
pub(super) fn localize(expr: Expr, names: &[String]) -> Result<Expr> {
    replace(expr, &|part| outer_name(part).filter(|name| names.contains(name)).map(ident))
}

/// Whether any part of an expression passes a test.
pub(super) fn any_part(expr: &Expr, test: &mut dyn FnMut(&Expr) -> bool) -> bool {
    expr.exists(|part| Ok(test(part))).expect("the test does not fail")
}

/// Whether any node of a plan passes a test.
pub(super) fn any_node(plan: &LogicalPlan, test: &mut dyn FnMut(&LogicalPlan) -> bool) -> bool {
    plan.exists(|node| Ok(test(node))).expect("the test does not fail")
}

pub(super) fn is_volatile(plan: &LogicalPlan) -> bool {
    any_node(plan, &mut |node| node.expressions().iter().any(Expr::is_volatile))
}
