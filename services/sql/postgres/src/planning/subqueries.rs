//! Subqueries in expressions.
//!
//! EXISTS and IN at the top of a WHERE become semi-joins or anti-joins. Every other subquery becomes an aggregation
//! without keys, which has exactly one row.

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::{JoinType, ScalarValue};
use datafusion::functions_aggregate::array_agg::array_agg_udaf;
use datafusion::functions_aggregate::expr_fn::{bool_or, count, first_value};
use datafusion::logical_expr::expr::AggregateFunction;
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, ident, lit, scalar_subquery};
use datafusion::sql::sqlparser::ast;

use super::binder::{Binder, Deferred, Relation, Stage, outer_reference};
use super::decorrelation::Decorrelation;
use super::nodes;
use crate::dialect::{Type, Typed, lists, summaries};
use crate::{Result, SqlState};

/// A condition that a subquery has rows, or has none.
pub(super) struct SemiJoin {
    rows: LogicalPlan,
    negated: bool,
    /// What must hold in addition.
    conditions: Vec<Expr>,
}

/// The comparison of some operands with each row of a subquery.
struct Comparison {
    operands: Vec<Typed>,
    subquery: Relation,
    /// In terms of the subquery's columns.
    test: Expr,
}

impl Binder<'_> {
    pub fn scalar_subquery(&mut self, query: &ast::Query) -> Result<Typed> {
        let relation = self.query(query)?;
        let column = only_column(&relation)?;
        if let Some((aggregation, value)) = as_aggregation(&relation.plan, column.expr.clone())? {
            return self.subquery_value(aggregation, Typed::new(value, column.ty));
        }

        let first = self.new_name("first");
        let rows = self.new_name("count");
        let aggregates = vec![first_value(column.expr, Vec::new()).alias(&first), count(lit(1_i64)).alias(&rows)];
        let value =
            summaries::single(Typed::new(ident(first), column.ty), Typed::new(ident(rows), DataType::Int64.into()));
        self.subquery_value(nodes::aggregate(first_rows(relation.plan, 2)?, Vec::new(), aggregates)?, value)
    }

    pub fn array_subquery(&mut self, query: &ast::Query) -> Result<Typed> {
        let relation = self.query(query)?;
        let column = only_column(&relation)?;
        let aggregate =
            AggregateFunction::new_udf(array_agg_udaf(), vec![column.expr], false, None, relation.order, None);
        let array = self.summarize(relation.plan, Expr::AggregateFunction(aggregate), column.ty.array())?;
        self.coalesce(vec![array, lists::array(Vec::new(), &column.ty)])
    }

    pub fn exists(&mut self, query: &ast::Query) -> Result<Typed> {
        let rows = self.query(query)?.plan;
        self.has_rows(rows).map(Typed::boolean)
    }

    /// `left symbol ANY (query)`, or the same with ALL.
    pub fn compare_with_subquery(
        &mut self,
        left: &ast::Expr,
        symbol: &str,
        query: &ast::Query,
        is_all: bool,
    ) -> Result<Typed> {
        let comparison = self.comparison(left, symbol, query)?;
        let decisive = if is_all { !comparison.test.clone() } else { comparison.test.clone() };
        let found = self.has_rows(nodes::filter(comparison.subquery.plan.clone(), vec![decisive])?)?;
        let any = found.or(self.has_unknown(comparison)?.and(lit(ScalarValue::Boolean(None))));
        Ok(Typed::boolean(if is_all { !any } else { any }))
    }

    pub fn semi_join(&mut self, condition: &ast::Expr) -> Result<Option<SemiJoin>> {
        Ok(Some(match condition {
            ast::Expr::Exists { subquery, negated } => {
                SemiJoin { rows: self.query(subquery)?.plan, negated: *negated, conditions: Vec::new() }
            }
            ast::Expr::InSubquery { expr, subquery, negated } => {
                let comparison = self.comparison(expr, "=", subquery)?;
                let rows = nodes::filter(comparison.subquery.plan.clone(), vec![comparison.test.clone()])?;
                let conditions = if *negated { vec![!self.has_unknown(comparison)?] } else { Vec::new() };
                SemiJoin { rows, negated: *negated, conditions }
            }
            _ => return Ok(None),
        }))
    }

    pub fn apply_semi_join(&mut self, stage: &mut Stage, semi_join: SemiJoin) -> Result<()> {
        let SemiJoin { rows, negated, mut conditions } = semi_join;
        let inputs = self.scope.inputs_of(&rows);
        if inputs.is_empty() {
            let has_rows = self.has_rows(rows)?;
            conditions.push(if negated { !has_rows } else { has_rows });
        } else {
            let outer = self.provide_inputs(stage, &inputs)?;
            let (rows, on) = Decorrelation::new(self, &outer, inputs).existence(&rows)?;
            let kind = if negated { JoinType::LeftAnti } else { JoinType::LeftSemi };
            stage.plan = nodes::join(stage.plan.clone(), rows, kind, on)?;
        }
        self.filter_stage(stage, conditions)
    }

    /// Adds the column of a deferred subquery to a stage.
    pub fn join_value(&mut self, stage: &mut Stage, aggregation: &LogicalPlan, value: Expr) -> Result<()> {
        let all_inputs = self.scope.inputs_of(&nodes::project(aggregation.clone(), vec![value.clone()])?);
        let outer = self.provide_inputs(stage, &all_inputs)?;
        let mut columns = nodes::columns_of(&stage.plan);
        columns.push(nodes::localize(value, &all_inputs)?);

        let inputs = self.scope.inputs_of(aggregation);
        let joined = match aggregation {
            LogicalPlan::Aggregate(aggregate) if !inputs.is_empty() => {
                let keys = inputs.iter().map(ident).collect();
                Decorrelation::new(self, &outer, inputs).join_aggregate(stage.plan.clone(), keys, aggregate)?
            }
            _ => nodes::join(aggregation.clone(), stage.plan.clone(), JoinType::Inner, Vec::new())?,
        };
        stage.plan = nodes::project(joined, columns)?;
        Ok(())
    }

    /// Adds columns to a stage, and returns the simplest plan that has their values.
    fn provide_inputs(&mut self, stage: &mut Stage, inputs: &[String]) -> Result<LogicalPlan> {
        for input in inputs {
            self.provide(stage, input)?;
        }
        let is_in_base = inputs.iter().all(|input| nodes::has_column(&stage.base, input));
        Ok(if is_in_base { stage.base.clone() } else { stage.plan.clone() })
    }

    fn comparison(&mut self, left: &ast::Expr, symbol: &str, query: &ast::Query) -> Result<Comparison> {
        let mut operands = self.row_members(left)?;
        let subquery = self.query(query)?;

        let mut references = Vec::new();
        for operand in &mut operands {
            if operand.expr.as_literal().is_some() {
                references.push(operand.clone());
                continue;
            }
            if operand.expr.try_as_col().is_none() {
                *operand = self.defer("operand", Deferred::Value(operand.expr.clone()), operand.ty.clone());
            }
            references.push(outer_reference(operand));
        }
        let test = self.compare_rows(symbol, references, subquery.values())?.expr;
        Ok(Comparison { operands, subquery, test })
    }

    /// Whether a comparison is NULL for any row.
    fn has_unknown(&mut self, comparison: Comparison) -> Result<Expr> {
        let rows = self.copy(&comparison.subquery.plan)?;
        if let [operand] = &comparison.operands[..]
            && let [column] = &comparison.subquery.columns[..]
        {
            let has_null =
                self.summarize(rows, bool_or(column.value.expr.clone().is_null()), DataType::Boolean.into())?.expr;
            return Ok(has_null.clone().is_true().or(operand.expr.clone().is_null().and(has_null.is_not_null())));
        }
        self.has_rows(nodes::filter(rows, vec![comparison.test.is_null()])?)
    }

    fn has_rows(&mut self, rows: LogicalPlan) -> Result<Expr> {
        let row_count = self.summarize(first_rows(rows, 1)?, count(lit(1_i64)), DataType::Int64.into())?;
        Ok(row_count.expr.gt(lit(0_i64)))
    }

    fn summarize(&mut self, rows: LogicalPlan, aggregate: Expr, ty: Type) -> Result<Typed> {
        let name = self.new_name("summary");
        let aggregation = nodes::aggregate(rows, Vec::new(), vec![aggregate.alias(&name)])?;
        self.subquery_value(aggregation, Typed::new(ident(name), ty))
    }

    fn subquery_value(&mut self, aggregation: LogicalPlan, value: Typed) -> Result<Typed> {
        // The optimiser's time is exponential in the depth of nested subqueries, unless they are joins.
        let has_subquery = |expr: &Expr| nodes::any_part(expr, &mut |part| matches!(part, Expr::ScalarSubquery(_)));
        let is_nested = has_subquery(&value.expr)
            || nodes::any_node(&aggregation, &mut |node| node.expressions().iter().any(has_subquery));
        if is_nested || value.expr.contains_outer() || !nodes::outer_references(&aggregation).is_empty() {
            return Ok(self.defer("subquery", Deferred::Subquery(Arc::new(aggregation), value.expr), value.ty));
        }
        let plan = nodes::project(aggregation, vec![value.expr.alias(self.new_name("subquery"))])?;
        Ok(Typed::new(scalar_subquery(Arc::new(plan)), value.ty))
    }
}

fn only_column(relation: &Relation) -> Result<Typed> {
    match &relation.columns[..] {
        [column] => Ok(column.value.clone()),
        _ => Err(SqlState::SYNTAX_ERROR.error("the subquery must have exactly one column")),
    }
}

/// Stops a subquery early. In a correlated one that would cost a sort.
fn first_rows(plan: LogicalPlan, count: usize) -> Result<LogicalPlan> {
    if !nodes::outer_references(&plan).is_empty() {
        return Ok(plan);
    }
    Ok(LogicalPlanBuilder::from(plan).limit(0, Some(count))?.build()?)
}

/// The aggregation without keys that a SELECT ends in, if any, and a value in terms of its columns.
fn as_aggregation(plan: &LogicalPlan, mut value: Expr) -> Result<Option<(LogicalPlan, Expr)>> {
    let LogicalPlan::Projection(list) = plan else { return Ok(None) };
    let LogicalPlan::Projection(renaming) = &*list.input else { return Ok(None) };
    if !matches!(&*renaming.input, LogicalPlan::Aggregate(aggregate) if aggregate.group_expr.is_empty()) {
        return Ok(None);
    }

    for projection in [list, renaming] {
        value = nodes::replace(value, &|part| {
            let index = projection.schema.maybe_index_of_column(part.try_as_col()?)?;
            Some(projection.expr[index].clone().unalias())
        })?;
    }
    Ok(Some((LogicalPlan::clone(&renaming.input), value)))
}
