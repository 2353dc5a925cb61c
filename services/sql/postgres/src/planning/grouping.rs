//! GROUP BY and HAVING.

use std::collections::BTreeSet;

use datafusion::functions_aggregate::expr_fn::first_value;
use datafusion::logical_expr::utils::find_out_reference_exprs;
use datafusion::logical_expr::{Expr, GroupingSet, LogicalPlan, SortExpr, ident};
use datafusion::sql::sqlparser::ast::{self, GroupByExpr, Select};

use super::binder::{Binder, Deferred, Named, Stage, find};
use super::nodes;
use crate::dialect::{Typed, unsupported};
use crate::syntax::tree::{fold, without_brackets};
use crate::{Result, SqlState};

const GROUPING_SETS_MAX: usize = 256;

/// Each set has the positions of its keys.
type Sets = Vec<Vec<usize>>;

impl Binder<'_> {
    /// Aggregates the rows if the SELECT asks for that, and returns whether it does.
    pub fn group(&mut self, stage: &mut Stage, select: &Select, outputs: &[Named], order: &[SortExpr]) -> Result<bool> {
        let items = match &select.group_by {
            GroupByExpr::Expressions(items, modifiers) if modifiers.is_empty() => items,
            other => return Err(unsupported(other)),
        };
        let mut keys = Vec::new();
        let mut sets = vec![Vec::new()];
        for item in items {
            sets = product(&sets, &self.grouping_sets(item, outputs, &mut keys)?)?;
        }
        let having = select.having.as_ref().map(|having| self.condition(having)).transpose()?;

        let has_aggregates = self.scope.deferred.iter().any(|(_, deferred)| matches!(deferred, Deferred::Aggregate(_)));
        if items.is_empty() && having.is_none() && !has_aggregates {
            return Ok(false);
        }
        // DataFusion needs a key or an aggregate.
        if keys.is_empty() && !has_aggregates {
            self.count_rows();
        }

        let results = outputs.iter().map(|output| &output.value.expr).chain(order.iter().map(|key| &key.expr));
        let used = self.columns_after_grouping(results.chain(&having));
        self.add_dependent_keys(&used, &mut keys, &mut sets);

        let keys = self.key_columns(stage, keys, sets.len() > 1 || self.calls_grouping())?;
        let plan = self.aggregation(stage, &keys, &sets)?;
        let varying = keys.into_iter().filter(|(key, _)| key.as_literal().is_none() || sets.len() > 1);
        *stage = Stage { keys: varying.collect(), ..Stage::new(plan) };
        self.filter_stage(stage, having.into_iter().collect())?;
        Ok(true)
    }

    fn grouping_sets(&mut self, item: &ast::Expr, outputs: &[Named], keys: &mut Vec<Expr>) -> Result<Sets> {
        let lists = match item {
            ast::Expr::Rollup(lists) | ast::Expr::Cube(lists) | ast::Expr::GroupingSets(lists) => lists.clone(),
            ast::Expr::Tuple(list) => vec![list.clone()],
            single => vec![vec![single.clone()]],
        };
        let mut parts: Sets = Vec::new();
        for list in lists {
            parts.push(list.iter().map(|expr| self.key(expr, outputs, keys)).collect::<Result<_>>()?);
        }

        match item {
            ast::Expr::Rollup(_) => {
                Ok((0..=parts.len().min(GROUPING_SETS_MAX)).map(|end| parts[..end].concat()).collect())
            }
            ast::Expr::Cube(_) => {
                parts.into_iter().try_fold(vec![Vec::new()], |sets, part| product(&sets, &[part, Vec::new()]))
            }
            _ => Ok(parts),
        }
    }

    /// The position of a key. Unlike in ORDER BY, a column of the input takes precedence over one of the output.
    fn key(&mut self, expr: &ast::Expr, outputs: &[Named], keys: &mut Vec<Expr>) -> Result<usize> {
        let value = match without_brackets(expr) {
            ast::Expr::Identifier(name) if find(&self.scope.columns, None, &fold(name))?.is_some() => {
                self.expression(expr)?
            }
            _ => self.output_or_expression(expr, outputs)?,
        };
        let sort_key = self.comparable(value.clone())?;
        if sort_key != value.expr {
            self.scope.inexact_keys.push(value.clone());
        }

        let position = keys.iter().position(|key| *key == value.expr).unwrap_or(keys.len());
        if position == keys.len() {
            keys.push(value.expr);
        }
        Ok(position)
    }

    /// The columns that some results use outside of aggregates.
    fn columns_after_grouping<'e>(&self, results: impl Iterator<Item = &'e Expr>) -> BTreeSet<String> {
        let mut used: BTreeSet<_> = results.flat_map(nodes::references).collect();
        // A deferred column refers only to earlier ones.
        for (name, deferred) in self.scope.deferred.iter().rev() {
            if !used.contains(name) {
                continue;
            }
            match deferred {
                Deferred::Aggregate(_) => {}
                Deferred::Window(expr) | Deferred::Set(expr) | Deferred::Value(expr) => {
                    used.extend(nodes::references(expr))
                }
                Deferred::Subquery(plan, value) => {
                    used.extend(self.scope.inputs_of(plan));
                    used.extend(find_out_reference_exprs(value).iter().filter_map(nodes::outer_name).cloned());
                }
            }
        }
        used
    }

    /// Makes keys of the used columns of each table whose primary key is in all sets. They divide no group.
    fn add_dependent_keys(&self, used: &BTreeSet<String>, keys: &mut Vec<Expr>, sets: &mut Sets) {
        for column in &self.scope.columns {
            let Some(table_key) = &column.table_key else { continue };
            let expr = &column.value.expr;
            if keys.contains(expr) || !used.contains(&nodes::name_of(expr)) {
                continue;
            }

            let is_in_all_sets = |part: &Expr| sets.iter().all(|set| set.iter().any(|key| keys[*key] == *part));
            if table_key.iter().all(is_in_all_sets) {
                for set in sets.iter_mut() {
                    set.push(keys.len());
                }
                keys.push(expr.clone());
            }
        }
    }

    /// Pairs each key with a column of the stage that has its value. With `has_sets`, intervals and `jsonb` get a copy,
    /// since their equal values will be made the same, and aggregates must see them as they were.
    fn key_columns(&mut self, stage: &mut Stage, keys: Vec<Expr>, has_sets: bool) -> Result<Vec<(Expr, Expr)>> {
        self.expand_sets(stage, keys.clone(), false)?;
        let mut pairs = Vec::new();
        let mut computed = Vec::new();
        for key in keys {
            let mut column = self.compute(stage, key.clone())?;
            let is_inexact = self.scope.inexact_keys.iter().any(|value| value.expr == key);
            if column.try_as_col().is_none() || has_sets && is_inexact {
                let name = self.new_name("key");
                computed.push(column.alias(&name));
                column = ident(name);
            }
            pairs.push((key, column));
        }
        stage.plan = nodes::extend(stage.plan.clone(), computed)?;
        Ok(pairs)
    }

    /// Groups intervals and `jsonb` by their sort keys. Returns the aggregates that pick a value for each such key.
    fn merge_equal_keys(&mut self, stage: &mut Stage, keys: &[(Expr, Expr)], groups: &mut [Expr]) -> Result<Vec<Expr>> {
        let calls_grouping = self.calls_grouping();
        let mut picks = Vec::new();
        for (key, column) in keys {
            let Some(value) = self.scope.inexact_keys.iter().find(|value| value.expr == *key) else { continue };
            let sort_key = self.comparable(Typed::new(column.clone(), value.ty.clone()))?;

            // Grouping sets and `grouping` need the key's own column, so its equal values are made the same.
            let Some(group) = groups.iter_mut().find(|group| *group == column && !calls_grouping) else {
                stage.plan = nodes::unify(stage.plan.clone(), column, sort_key, &self.new_name("first"))?;
                continue;
            };

            let name = self.new_name("key");
            stage.plan = nodes::extend(stage.plan.clone(), vec![sort_key.alias(&name)])?;
            *group = ident(name);
            picks.push(first_value(column.clone(), Vec::new()).alias(nodes::name_of(column)));
        }
        Ok(picks)
    }

    fn calls_grouping(&self) -> bool {
        self.scope.deferred.iter().any(|(_, deferred)| {
            let Deferred::Aggregate(Expr::AggregateFunction(call)) = deferred else { return false };
            call.func.name() == "grouping"
        })
    }

    fn aggregation(&mut self, stage: &mut Stage, keys: &[(Expr, Expr)], sets: &Sets) -> Result<LogicalPlan> {
        let mut outputs: Vec<_> = keys.iter().map(|(_, column)| column.clone()).collect();
        let columns_of = |set: &Vec<usize>| set.iter().map(|key| outputs[*key].clone()).collect();
        let mut groups = match &sets[..] {
            [set] => columns_of(set),
            _ => vec![Expr::GroupingSet(GroupingSet::GroupingSets(sets.iter().map(columns_of).collect()))],
        };

        let mut aggregates = self.merge_equal_keys(stage, keys, &mut groups)?;

        // The arguments of `grouping` must be the columns of keys.
        stage.keys = keys.iter().filter(|(key, _)| key.as_literal().is_none()).cloned().collect();
        let mut taken = BTreeSet::new();
        for (name, deferred) in self.scope.deferred.clone() {
            let Deferred::Aggregate(aggregate) = deferred else { continue };
            let mut aggregate = self.compute(stage, aggregate)?;
            // Some rules of the optimiser skip an aggregate that has an alias.
            if !taken.insert(nodes::name_of(&aggregate)) {
                aggregate = aggregate.alias(&name);
            }
            outputs.push(ident(nodes::name_of(&aggregate)).alias(name));
            aggregates.push(aggregate);
        }
        nodes::project(nodes::aggregate(stage.plan.clone(), groups, aggregates)?, outputs)
    }
}

/// The union of each set on the left with each on the right.
fn product(left: &[Vec<usize>], right: &[Vec<usize>]) -> Result<Sets> {
    if left.len() * right.len() > GROUPING_SETS_MAX {
        return Err(SqlState::STATEMENT_TOO_COMPLEX
            .error(format_args!("a query has at most {GROUPING_SETS_MAX} grouping sets")));
    }
    let mut sets = Vec::new();
    for first in left {
        for second in right {
            let mut set = [first.as_slice(), second].concat();
            set.sort_unstable();
            set.dedup();
            sets.push(set);
        }
    }
    Ok(sets)
}
