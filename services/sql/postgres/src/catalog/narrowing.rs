//! Carries the conditions on `pg_class` across a join to `pg_attribute`.
//!
//! Tools ask for a table's columns by joining the two with a condition on `relname`. Without this rule, that would
//! sample every topic.

use std::sync::Arc;

use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, JoinType, NullEquality, Result};
use datafusion::datasource::source_as_provider;
use datafusion::logical_expr::{Expr, Filter, LogicalPlan, TableScan, lit};
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};

use super::table::SystemTable;

/// Adds a filter on `attrelid` below the join, which the optimiser's next pass pushes into the scan.
#[derive(Debug)]
pub(super) struct Narrowing;

impl OptimizerRule for Narrowing {
    fn name(&self) -> &str {
        "narrow_pg_attribute"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::BottomUp)
    }

    fn rewrite(&self, plan: LogicalPlan, _config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        let mut join = match plan {
            LogicalPlan::Join(join) if join.null_equality == NullEquality::NullEqualsNothing => join,
            other => return Ok(Transformed::no(other)),
        };

        // Only a side whose unmatched rows are dropped may lose them earlier.
        let mut has_changed = false;
        for (left_key, right_key) in &join.on {
            if matches!(join.join_type, JoinType::Inner | JoinType::Left) {
                has_changed |= maybe_narrow(&mut join.right, right_key, &join.left, left_key)?;
            }
            if matches!(join.join_type, JoinType::Inner | JoinType::Right | JoinType::LeftSemi) {
                has_changed |= maybe_narrow(&mut join.left, left_key, &join.right, right_key)?;
            }
        }
        Ok(Transformed::new_transformed(LogicalPlan::Join(join), has_changed))
    }
}

fn maybe_narrow(side: &mut Arc<LogicalPlan>, key: &Expr, other: &LogicalPlan, other_key: &Expr) -> Result<bool> {
    let Some((attributes, "attrelid")) = origin(side, key) else { return Ok(false) };
    let Some((classes, "oid")) = origin(other, other_key) else { return Ok(false) };
    let is_narrow = attributes.filters.iter().flat_map(Expr::column_refs).any(|column| column.name == "attrelid");
    if is_narrow || classes.filters.is_empty() {
        return Ok(false);
    }

    let provider = source_as_provider(&classes.source)?;
    let table = provider.downcast_ref::<SystemTable>().filter(|table| table.definition.name == "pg_class");
    let Some(table) = table else { return Ok(false) };

    let relations = table.relations(&classes.filters)?;
    let oids = relations.iter().map(|(entry, _)| lit(i64::from(entry.oid))).collect();
    *side = Arc::new(LogicalPlan::Filter(Filter::try_new(key.clone().in_list(oids, false), Arc::clone(side))?));
    Ok(true)
}

/// The scan and the name of the column that every value of an expression comes from, unless it is NULL.
fn origin<'a>(plan: &'a LogicalPlan, expr: &Expr) -> Option<(&'a TableScan, &'a str)> {
    if let Expr::Alias(alias) = expr {
        return origin(plan, &alias.expr);
    }

    let index = plan.schema().maybe_index_of_column(expr.try_as_col()?)?;
    match plan {
        LogicalPlan::TableScan(scan) => Some((scan, scan.projected_schema.field(index).name())),
        LogicalPlan::Filter(filter) => origin(&filter.input, expr),
        LogicalPlan::Projection(projection) => origin(&projection.input, &projection.expr[index]),
        LogicalPlan::Join(join) => origin(&join.left, expr).or_else(|| origin(&join.right, expr)),
        LogicalPlan::SubqueryAlias(alias) => {
            origin(&alias.input, &Expr::Column(Column::from(alias.input.schema().qualified_field(index))))
        }
        _ => None,
    }
}
