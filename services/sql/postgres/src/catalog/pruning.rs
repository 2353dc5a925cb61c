//! Removes the parts of a statement that no row can reach.
//!
//! The hardest queries of tools are about indexes, constraints and domains, of which there are none. Two facts make
//! them simple:
//! * A SELECT that inner-joins an empty system table has no input, whatever its conditions are.
//! * A branch of CASE for a kind of type that does not occur is never taken.
//!
//! Invariant: the rows, the names of the columns and the number of parameters stay the same. A column of a SELECT
//! without rows may lose its type, and an error in what is removed is not reported.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    BinaryOperator, Expr, FunctionArguments, GroupByExpr, JoinConstraint, JoinOperator, OrderBy, Query, Select,
    SelectItem, SetExpr, Statement, TableFactor, TableWithJoins, Value, Visit, VisitMut, Visitor, VisitorMut,
    visit_expressions,
};

use super::casts::is_array_cast;
use super::definitions::Definition;
use super::rows::{Rows, TYPE_KINDS};
use crate::planning;
use crate::syntax::tree::{called, contains, fold, split, take, without_brackets};

const SET_RETURNING_FUNCTIONS: [&str; 3] = ["unnest", "generate_subscripts", "_pg_expandarray"];

pub(super) fn rewrite(statement: &mut Statement, lists_functions: bool) {
    let mut pruner = Pruner { named_queries: BTreeSet::new(), lists_functions };
    let ControlFlow::Continue(()) = VisitMut::visit(statement, &mut pruner);
}

struct Pruner {
    /// The names of all `WITH` queries so far, each of which may hide a system table.
    named_queries: BTreeSet<String>,
    /// Whether `pg_proc` has rows.
    lists_functions: bool,
}

impl Pruner {
    fn prune(&self, body: &mut SetExpr, order_by: Option<&OrderBy>) {
        match body {
            SetExpr::Select(select) if self.has_no_input(select) => {
                let removed = if has_total(select, order_by) { Vec::new() } else { self.take_results(select) };
                reject_all_rows(select, removed);
            }
            SetExpr::Select(select) => self.prune_branches(select),
            SetExpr::SetOperation { left, right, .. } => {
                self.prune(left, None);
                self.prune(right, None);
            }
            _ => {}
        }
    }

    fn definition(&self, factor: &TableFactor) -> Option<&'static Definition> {
        let TableFactor::Table { name, args: None, .. } = factor else { return None };
        let (schema, name) = split(name);
        Definition::find(schema.as_deref(), &name).filter(|_| schema.is_some() || !self.named_queries.contains(&name))
    }

    fn has_no_rows(&self, query: &Query) -> bool {
        matches!(&*query.body, SetExpr::Select(select) if self.has_no_input(select) && !has_total(select, query.order_by.as_ref()))
    }

    fn has_no_input(&self, select: &Select) -> bool {
        select.from.iter().any(|joined| self.is_empty_join(joined))
    }

    fn is_empty_join(&self, joined: &TableWithJoins) -> bool {
        let mut is_empty = self.is_empty(&joined.relation);
        for join in &joined.joins {
            is_empty = match join.join_operator {
                JoinOperator::Join(_) | JoinOperator::Inner(_) | JoinOperator::CrossJoin(_) => {
                    is_empty || self.is_empty(&join.relation)
                }
                JoinOperator::Left(_) | JoinOperator::LeftOuter(_) => is_empty,
                _ => false,
            };
        }
        is_empty
    }

    fn is_empty(&self, factor: &TableFactor) -> bool {
        match factor {
            TableFactor::Derived { subquery, .. } => self.has_no_rows(subquery),
            TableFactor::NestedJoin { table_with_joins, .. } => self.is_empty_join(table_with_joins),
            _ => self.definition(factor).is_some_and(|definition| {
                matches!(Rows::of(definition), Rows::Empty) || (definition.name == "pg_proc" && !self.lists_functions)
            }),
        }
    }

    /// Replaces the hard results of a SELECT without rows by NULL, and returns what they were.
    fn take_results(&self, select: &mut Select) -> Vec<Expr> {
        let is_pruned = |factor| matches!(factor, &TableFactor::Derived { .. }) && self.is_empty(factor);
        let may_lack_types = factors(select).any(is_pruned);
        let qualifiers: Vec<_> = factors(select).filter_map(qualifier).collect();

        let mut removed = Vec::new();
        for result in results(select) {
            let is_column = matches!(result, Expr::Identifier(_) | Expr::CompoundIdentifier(_));
            if (may_lack_types && !is_column) || contains(result, &mut |part| is_hard(part, &qualifiers)) {
                removed.push(take(result));
            }
        }
        removed
    }

    /// Detaches the subqueries in branches such as `CASE WHEN t.typtype = 'd'` from the outer row.
    fn prune_branches(&self, select: &mut Select) {
        let is_pg_type = |factor: &&TableFactor| self.definition(factor).is_some_and(|table| table.name == "pg_type");
        let qualifiers: Vec<_> = factors(select).filter(is_pg_type).filter_map(qualifier).collect();

        for mut result in results(select) {
            while let Expr::Nested(inner) = result {
                result = inner;
            }
            let Expr::Case { operand: None, conditions, .. } = result else { continue };
            for branch in conditions.iter_mut().filter(|branch| is_absent_kind(&branch.condition, &qualifiers)) {
                let ControlFlow::Continue(()) = VisitMut::visit(&mut branch.result, &mut Unreachable);
            }
        }
    }
}

impl VisitorMut for Pruner {
    type Break = Infallible;

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<Infallible> {
        let named = query.with.iter().flat_map(|with| &with.cte_tables);
        self.named_queries.extend(named.map(|named| fold(&named.alias.name)));
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, query: &mut Query) -> ControlFlow<Infallible> {
        self.prune(&mut query.body, query.order_by.as_ref());
        ControlFlow::Continue(())
    }
}

/// Empties every SELECT of an expression that is never evaluated. The expression keeps its type.
struct Unreachable;

impl VisitorMut for Unreachable {
    type Break = Infallible;

    fn post_visit_select(&mut self, select: &mut Select) -> ControlFlow<Infallible> {
        reject_all_rows(select, Vec::new());
        ControlFlow::Continue(())
    }
}

/// Stops at the first aggregate of a SELECT. One in a subquery counts if it may use a column of that SELECT.
struct AggregateSearch<'a> {
    select: &'a Select,
    depth: usize,
}

impl AggregateSearch<'_> {
    fn may_be_own_column(&self, expr: &Expr) -> bool {
        match expr {
            Expr::Identifier(name) => factors(self.select).any(|factor| may_have_column(factor, &fold(name))),
            Expr::CompoundIdentifier(parts) => {
                let table = parts.iter().nth_back(1).map(fold);
                factors(self.select).map(qualifier).any(|own| own.is_none() || own == table)
            }
            _ => false,
        }
    }
}

impl Visitor for AggregateSearch<'_> {
    type Break = ();

    fn pre_visit_query(&mut self, _: &Query) -> ControlFlow<()> {
        self.depth += 1;
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &Query) -> ControlFlow<()> {
        self.depth -= 1;
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
        let is_own =
            is_aggregate(expr) && (self.depth == 0 || contains(expr, &mut |part| self.may_be_own_column(part)));
        if is_own { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    }
}

/// Whether a query may have a row without any input.
fn has_total(select: &Select, order_by: Option<&OrderBy>) -> bool {
    let GroupByExpr::Expressions(keys, _) = &select.group_by else { return true };
    if !keys.is_empty() {
        let is_set = |key| matches!(key, &Expr::Rollup(_) | Expr::Cube(_) | Expr::GroupingSets(_) | Expr::Tuple(_));
        return keys.iter().any(is_set);
    }

    let mut search = AggregateSearch { select, depth: 0 };
    select.having.is_some()
        || Visit::visit(&select.projection, &mut search).is_break()
        || order_by.is_some_and(|order_by| Visit::visit(order_by, &mut search).is_break())
}

/// Only the columns of system tables are known before planning.
fn may_have_column(factor: &TableFactor, wanted: &str) -> bool {
    let TableFactor::Table { name, .. } = factor else { return true };
    let (schema, name) = split(name);
    let definition = Definition::find(schema.as_deref(), &name);
    definition.is_none_or(|definition| definition.columns.iter().any(|column| column.name == wanted))
}

/// The aggregates of JSON become the planner's only in a later rewrite.
fn is_aggregate(expr: &Expr) -> bool {
    called(expr).is_some_and(|name| planning::is_aggregate(&name) || name.ends_with("_agg"))
}

/// Whether an expression needs more than one row of the relations with these qualifiers, or cannot be planned.
fn is_hard(expr: &Expr, qualifiers: &[String]) -> bool {
    match expr {
        Expr::CompoundIdentifier(parts) => {
            parts.iter().nth_back(1).is_some_and(|table| !qualifiers.contains(&fold(table)))
        }
        Expr::Subquery(_) | Expr::InSubquery { .. } | Expr::Exists { .. } => true,
        Expr::Function(function) if matches!(function.args, FunctionArguments::Subquery(_)) => true,
        // A later join may need the type of the elements.
        Expr::Function(_) if unnests_column(expr) => false,
        _ => is_array_cast(expr) || called(expr).is_some_and(|name| SET_RETURNING_FUNCTIONS.contains(&name.as_str())),
    }
}

fn unnests_column(expr: &Expr) -> bool {
    matches!(planning::arguments_of(expr, "unnest").as_deref(), Some([Expr::CompoundIdentifier(_)]))
}

/// Whether a condition asks for a `typtype` that no type has.
fn is_absent_kind(condition: &Expr, qualifiers: &[String]) -> bool {
    let Expr::BinaryOp { left, op: BinaryOperator::Eq, right } = without_brackets(condition) else { return false };
    let (Expr::CompoundIdentifier(parts), Expr::Value(value)) = (&**left, &**right) else { return false };
    let ([table, column], Value::SingleQuotedString(kind)) = (parts.as_slice(), &value.value) else { return false };
    qualifiers.contains(&fold(table))
        && fold(column) == "typtype"
        && !TYPE_KINDS.iter().any(|known| kind.starts_with(known))
}

/// Replaces the conditions of a SELECT by FALSE. The parameters of those and of other removed expressions stay in it.
fn reject_all_rows(select: &mut Select, mut removed: Vec<Expr>) {
    for join in select.from.iter_mut().flat_map(|joined| &mut joined.joins) {
        if let JoinOperator::Join(constraint)
        | JoinOperator::Inner(constraint)
        | JoinOperator::Left(constraint)
        | JoinOperator::LeftOuter(constraint) = &mut join.join_operator
            && let JoinConstraint::On(condition) = constraint
        {
            removed.push(std::mem::replace(condition, Expr::value(Value::Boolean(false))));
        }
    }

    let mut kept = vec![Expr::value(Value::Boolean(false))];
    let mut conditions: Vec<_> = select.selection.take().into_iter().collect();
    while let Some(condition) = conditions.pop() {
        match condition {
            Expr::BinaryOp { left, op: BinaryOperator::And, right } => conditions.extend([*right, *left]),
            // The type of such a parameter is inferred from its condition.
            _ if parameters(&condition).iter().any(is_parameter) => kept.push(Expr::Nested(Box::new(condition))),
            _ => removed.push(condition),
        }
    }
    kept.extend(removed.iter().flat_map(parameters).map(|parameter| Expr::IsNull(Box::new(parameter))));
    select.selection = Some(conjunction(kept));
}

/// A balanced tree of at least one condition, since there may be thousands.
fn conjunction(mut conditions: Vec<Expr>) -> Expr {
    if conditions.len() == 1 {
        return conditions.remove(0);
    }
    let right = Box::new(conjunction(conditions.split_off(conditions.len() / 2)));
    Expr::BinaryOp { left: Box::new(conjunction(conditions)), op: BinaryOperator::And, right }
}

/// The parameters in an expression, each with its cast if it has one.
fn parameters(expr: &Expr) -> Vec<Expr> {
    let mut found = Vec::new();
    let mut is_in_cast = false;
    let _: ControlFlow<()> = visit_expressions(expr, |part| {
        let is_cast = matches!(part, Expr::Cast { expr: operand, .. } if is_parameter(operand));
        if is_cast || (is_parameter(part) && !is_in_cast) {
            found.push(part.clone());
        }
        is_in_cast = is_cast;
        ControlFlow::Continue(())
    });
    found
}

fn is_parameter(expr: &Expr) -> bool {
    matches!(expr, Expr::Value(value) if matches!(value.value, Value::Placeholder(_)))
}

fn results(select: &mut Select) -> impl Iterator<Item = &mut Expr> {
    select.projection.iter_mut().filter_map(|item| match item {
        SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } => Some(expr),
        _ => None,
    })
}

fn factors(select: &Select) -> impl Iterator<Item = &TableFactor> {
    select.from.iter().flat_map(|joined| joined.joins.iter().map(|join| &join.relation).chain([&joined.relation]))
}

fn qualifier(factor: &TableFactor) -> Option<String> {
    match factor {
        TableFactor::Table { alias: Some(alias), .. } | TableFactor::Derived { alias: Some(alias), .. } => {
            Some(fold(&alias.name))
        }
        TableFactor::Table { name, .. } => Some(split(name).1),
        _ => None,
    }
}
