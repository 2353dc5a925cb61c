//! The clauses around the body of a query: WITH, ORDER BY, LIMIT, OFFSET and FETCH.

use std::ops::ControlFlow;
use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Schema};
use datafusion::catalog::cte_worktable::CteWorkTable;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, Sort, SortExpr, ident, lit};
use datafusion::sql::sqlparser::ast::{
    self, Cte, LimitClause, OrderBy, OrderByExpr, OrderByKind, SetExpr, SetOperator, SetQuantifier, Value, With,
    visit_relations,
};

use super::binder::{Binder, Named, NamedQuery, Relation, apply_alias, evaluate, find};
use super::preparation::path_of;
use super::{Materialized, nodes, read_only};
use crate::dialect::{Typed, numeric, unsupported};
use crate::syntax::tree::{fold, without_brackets};
use crate::{Result, SqlState};

impl Binder<'_> {
    pub fn query(&mut self, query: &ast::Query) -> Result<Relation> {
        self.query_count += 1;
        let order = checked_order(query)?;
        let visible = self.named_queries.len();
        if let Some(with) = &query.with {
            self.with(with, query)?;
        }

        let mut relation = match &*query.body {
            SetExpr::Select(select) => self.select(select, order)?,
            other => self.ordered_body(other, order)?,
        };
        let (skipped, count) = self.limits(query)?;
        relation.plan = self.sort_and_limit(relation.plan, &relation.order, skipped, count)?;

        self.named_queries.truncate(visible);
        Ok(relation)
    }

    pub fn body(&mut self, body: &SetExpr) -> Result<Relation> {
        match body {
            SetExpr::Select(select) => self.select(select, &[]),
            SetExpr::Query(query) => self.query(query),
            SetExpr::Values(values) => self.values(values),
            SetExpr::SetOperation { left, op, set_quantifier, right } => {
                let left = self.body(left)?;
                let right = self.body(right)?;
                self.set_operation(left, *op, *set_quantifier, right)
            }
            SetExpr::Table(_) => Err(unsupported("TABLE")),
            SetExpr::Insert(_) | SetExpr::Update(_) | SetExpr::Delete(_) | SetExpr::Merge(_) => Err(read_only()),
        }
    }

    /// The keys of an ORDER BY. With `outputs` they can be the names or positions of those.
    pub fn sort_keys(&mut self, order: &[OrderByExpr], outputs: Option<&[Named]>) -> Result<Vec<SortExpr>> {
        let mut keys = Vec::new();
        for key in order {
            let value = match outputs {
                Some(outputs) => self.output_or_expression(&key.expr, outputs)?,
                None => self.expression(&key.expr)?,
            };
            keys.push(self.sort_key(value, key)?);
        }
        Ok(keys)
    }

    pub fn sort_key(&mut self, value: Typed, key: &OrderByExpr) -> Result<SortExpr> {
        self.mark_ordered(&value);
        let ascending = key.options.asc.unwrap_or(true);
        Ok(self.comparable(value)?.sort(ascending, key.options.nulls_first.unwrap_or(!ascending)))
    }

    pub fn output_or_expression(&mut self, expr: &ast::Expr, outputs: &[Named]) -> Result<Typed> {
        match without_brackets(expr) {
            ast::Expr::Identifier(name) => match find(outputs, None, &fold(name))? {
                Some(output) => Ok(output.value.clone()),
                None => self.expression(expr),
            },
            ast::Expr::Value(constant) if !matches!(constant.value, Value::Placeholder(_)) => {
                let Ok(position) = constant.to_string().parse::<usize>() else {
                    return Err(
                        SqlState::SYNTAX_ERROR.error(format_args!("{constant} is not the position of a column"))
                    );
                };
                let output = position.checked_sub(1).and_then(|index| outputs.get(index));
                output.map(|output| output.value.clone()).ok_or_else(|| {
                    SqlState::INVALID_COLUMN_REFERENCE.error(format_args!("the select list has no column {position}"))
                })
            }
            _ => self.expression(expr),
        }
    }

    /// A constant `bigint`; `None` for NULL.
    pub fn constant_integer(&self, value: Typed, what: &str) -> Result<Option<i64>> {
        match evaluate(&self.cast(value, &DataType::Int64.into())?.expr)? {
            Some(ScalarValue::Int64(number)) => Ok(number),
            _ => Err(unsupported(format_args!("{what} that is not a constant"))),
        }
    }

    /// A use of the WITH query of this name, if there is one.
    pub fn named_query(&mut self, name: &str) -> Result<Option<Relation>> {
        let Some(named) = self.named_queries.iter_mut().rfind(|named| named.name == name) else { return Ok(None) };
        named.uses += 1;
        let mut relation = named.relation.clone();
        if named.uses > 1 {
            if nodes::is_volatile(&relation.plan) {
                return Err(unsupported("a second use of a WITH query that has random values"));
            }
            if nodes::any_node(&relation.plan, &mut picks_by_order) {
                return Err(unsupported("a second use of a correlated WITH query that limits or numbers rows"));
            }
            relation.plan = self.copy(&relation.plan)?;
        }
        self.materialize(relation).map(Some)
    }

    fn ordered_body(&mut self, body: &SetExpr, order: &[OrderByExpr]) -> Result<Relation> {
        let mut relation = self.body(body)?;
        if order.is_empty() {
            return Ok(relation);
        }
        self.enter(relation.columns.clone());
        relation.order = self.sort_keys(order, Some(&relation.columns))?;
        self.leave();
        self.materialize(relation)
    }

    fn with(&mut self, with: &With, query: &ast::Query) -> Result<()> {
        let first = self.named_queries.len();
        for definition in &with.cte_tables {
            let name = fold(&definition.alias.name);
            if self.named_queries[first..].iter().any(|named| named.name == name) {
                return Err(SqlState::DUPLICATE_ALIAS.error(format_args!("WITH defines \"{name}\" twice")));
            }
            let mut relation =
                if with.recursive { self.recursive(definition)? } else { self.query(&definition.query)? };
            apply_alias(&mut relation.columns, &definition.alias)?;

            // Inside a recursion, a query can have other rows in each step.
            let is_arbitrary = nodes::any_node(&relation.plan, &mut picks_by_order);
            if self.recursion_depth == 0
                && is_arbitrary
                && Materialized::suits(&relation.plan)
                && use_count(query, &name) > 1
            {
                relation.plan = Materialized::wrap(&self.new_name("with"), relation.plan, &self.environment.state)?;
            }
            self.named_queries.push(NamedQuery { name, relation, uses: 0 });
        }
        Ok(())
    }

    fn recursive(&mut self, definition: &Cte) -> Result<Relation> {
        let query = &definition.query;
        let SetExpr::SetOperation { left, op: SetOperator::Union, set_quantifier, right } = &*query.body else {
            return self.query(query);
        };
        let is_limited = query.limit_clause.is_some() || query.fetch.is_some();
        if is_limited || query.with.is_some() || !checked_order(query)?.is_empty() {
            return Err(unsupported("WITH, ORDER BY or LIMIT around the UNION of a recursive query"));
        }

        let start = self.body(left)?;
        let types: Vec<_> = start.values().into_iter().map(|value| numeric::widest(value.ty)).collect();
        let start = self.convert(start, &types)?;

        let table = self.new_name("recursion");
        let fields: Vec<_> = start.values().iter().map(|value| value.ty.field(&nodes::name_of(&value.expr))).collect();
        let mut previous = self.scan(&table, Arc::new(CteWorkTable::new(&table, Arc::new(Schema::new(fields)))))?;
        for (column, first) in previous.columns.iter_mut().zip(&start.columns) {
            column.name.clone_from(&first.name);
        }
        apply_alias(&mut previous.columns, &definition.alias)?;

        self.named_queries.push(NamedQuery { name: fold(&definition.alias.name), relation: previous, uses: 0 });
        self.recursion_depth += 1;
        let step = self.body(right)?;
        self.recursion_depth -= 1;
        if self.named_queries.pop().is_some_and(|named| named.uses == 0) {
            return self.set_operation(start, SetOperator::Union, *set_quantifier, step);
        }
        self.recursive_union(table, start, step, *set_quantifier != SetQuantifier::All)
    }

    /// The number of rows to skip, and the most to return.
    fn limits(&mut self, query: &ast::Query) -> Result<(usize, Option<usize>)> {
        let (limit, offset) = match &query.limit_clause {
            None => (None, None),
            Some(LimitClause::LimitOffset { limit, offset, limit_by }) if limit_by.is_empty() => {
                (limit.as_ref(), offset.as_ref().map(|offset| &offset.value))
            }
            Some(other) => return Err(unsupported(other.to_string().trim())),
        };
        let negative = SqlState::INVALID_ROW_COUNT_IN_LIMIT_CLAUSE;
        let count = match &query.fetch {
            None => self.row_count(limit, negative)?,
            Some(fetch) if fetch.percent || fetch.with_ties || limit.is_some() => return Err(unsupported(fetch)),
            Some(fetch) if fetch.quantity.is_none() => Some(1),
            Some(fetch) => self.row_count(fetch.quantity.as_ref(), negative)?,
        };
        let skipped = self.row_count(offset, SqlState::INVALID_ROW_COUNT_IN_RESULT_OFFSET_CLAUSE)?.unwrap_or(0);
        Ok((skipped, count))
    }

    fn sort_and_limit(
        &mut self,
        mut plan: LogicalPlan,
        order: &[SortExpr],
        mut skipped: usize,
        count: Option<usize>,
    ) -> Result<LogicalPlan> {
        // In a subquery, the optimiser removes the sort below an OFFSET that has no LIMIT.
        if !order.is_empty() && skipped > 0 && count.is_none() {
            let number = self.new_name("row_number");
            let numbered = nodes::number_rows(plan, Vec::new(), order.to_vec(), &number)?;
            plan = nodes::filter(numbered, vec![ident(number).gt(lit(skipped as u64))])?;
            skipped = 0;
        }

        if !order.is_empty() {
            plan = LogicalPlan::Sort(Sort { expr: order.to_vec(), input: Arc::new(plan), fetch: None });
        }
        if count.is_none() && skipped == 0 {
            return Ok(plan);
        }
        Ok(LogicalPlanBuilder::from(plan).limit(skipped, count)?.build()?)
    }

    fn row_count(&mut self, expr: Option<&ast::Expr>, negative: SqlState) -> Result<Option<usize>> {
        let Some(expr) = expr else { return Ok(None) };
        let value = self.expression(expr)?;
        let count = self.constant_integer(value, "a LIMIT or OFFSET")?;
        count.map(usize::try_from).transpose().map_err(|_| negative.error("LIMIT and OFFSET must not be negative"))
    }
}

/// How often a query names a relation, whichever definition the name has there.
fn use_count(query: &ast::Query, name: &str) -> usize {
    let mut count = 0;
    let _: ControlFlow<()> = visit_relations(query, |relation| {
        count += usize::from(path_of(relation) == [name]);
        ControlFlow::Continue(())
    });
    count
}

/// Whether a node limits or numbers rows, which it does arbitrarily among ties.
fn picks_by_order(node: &LogicalPlan) -> bool {
    let mut is_numbering = |expr: &Expr| matches!(expr, Expr::WindowFunction(call) if call.fun.name() == "row_number");
    match node {
        LogicalPlan::Limit(_) => true,
        LogicalPlan::Window(window) => window.window_expr.iter().any(|expr| nodes::any_part(expr, &mut is_numbering)),
        _ => false,
    }
}

/// The ORDER BY of a query that has no clause of another dialect.
fn checked_order(query: &ast::Query) -> Result<&[OrderByExpr]> {
    if !query.locks.is_empty() {
        return Err(read_only());
    }
    let is_foreign = query.for_clause.is_some()
        || query.settings.is_some()
        || query.format_clause.is_some()
        || !query.pipe_operators.is_empty();
    match &query.order_by {
        _ if is_foreign => Err(SqlState::SYNTAX_ERROR.error("syntax error: the query has a clause of another dialect")),
        None => Ok(&[]),
        Some(OrderBy { kind: OrderByKind::Expressions(keys), interpolate: None }) => Ok(keys),
        Some(other) => Err(unsupported(other)),
    }
}
