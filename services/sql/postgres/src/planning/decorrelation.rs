//! Turns a subquery that depends on columns of the enclosing query into one that has its rows for all of their values.
//!
//! Those values, the *domain*, are joined where the subquery first needs them, and pass through its other nodes as
//! additional *keys*. Where a filter equates them with columns of the subquery, these serve as the keys instead.
//! DataFusion's own rules cover few subqueries, and some of them not with SQL's meaning of NULL.
//!
//! Source: Neumann and Kemper, "Unnesting Arbitrary Queries" (2015).

use datafusion::common::JoinType;
use datafusion::logical_expr::utils::split_conjunction_owned;
use datafusion::logical_expr::{
    Aggregate, BinaryExpr, Expr, FetchType, Filter, Join, Limit, LogicalPlan, LogicalPlanBuilder, Operator, SkipType,
    Union, Window, ident, lit, when,
};

use super::binder::Binder;
use super::{nodes, set_operations};
use crate::Result;
use crate::dialect::lists::join_key;
use crate::dialect::unsupported;

/// The decorrelation of one subquery.
pub(super) struct Decorrelation<'a, 'b> {
    binder: &'a mut Binder<'b>,
    outer: &'a LogicalPlan,
    /// The columns of `outer` that the subquery refers to.
    inputs: Vec<String>,
    /// Only then can a key that is NULL have rows.
    uses_domain: bool,
}

/// A plan, with a key for each input.
struct Keyed {
    plan: LogicalPlan,
    keys: Vec<Expr>,
}

impl<'a, 'b> Decorrelation<'a, 'b> {
    pub fn new(binder: &'a mut Binder<'b>, outer: &'a LogicalPlan, inputs: Vec<String>) -> Self {
        Self { binder, outer, inputs, uses_domain: false }
    }

    /// The rows of a subquery, and the conditions that join them to the enclosing query.
    pub fn rows(mut self, plan: &LogicalPlan) -> Result<(LogicalPlan, Vec<Expr>)> {
        let keyed = self.rewrite(plan)?;
        Ok((keyed.plan, self.equalities(self.inputs.iter().map(ident).collect(), keyed.keys)))
    }

    /// The same, if only the existence of rows matters.
    pub fn existence(self, plan: &LogicalPlan) -> Result<(LogicalPlan, Vec<Expr>)> {
        match plan {
            LogicalPlan::Projection(projection) => self.existence(&projection.input),
            LogicalPlan::Filter(filter) => {
                let (correlated, own) = self.split(filter);
                let localized = correlated.into_iter().map(|condition| nodes::localize(condition, &self.inputs));
                let mut conditions = localized.collect::<Result<Vec<_>>>()?;

                let mut rows = nodes::filter(LogicalPlan::clone(&filter.input), own)?;
                let remaining = self.binder.scope.inputs_of(&rows);
                if !remaining.is_empty() {
                    let (keyed, equalities) = Self { inputs: remaining, ..self }.rows(&rows)?;
                    rows = keyed;
                    conditions.extend(equalities);
                }
                Ok((rows, conditions))
            }
            _ => self.rows(plan),
        }
    }

    /// Adds the results of an aggregation without keys to each row of `left`, also where it has no input.
    pub fn join_aggregate(&mut self, left: LogicalPlan, keys: Vec<Expr>, aggregate: &Aggregate) -> Result<LogicalPlan> {
        let mut columns = nodes::columns_of(&left);
        for function in &aggregate.aggr_expr {
            let name = nodes::name_of(function);
            let is_count =
                matches!(function.clone().unalias(), Expr::AggregateFunction(call) if call.func.name() == "count");
            let or_zero = when(ident(&name).is_null(), lit(0_i64)).otherwise(ident(&name))?;
            columns.push(if is_count { or_zero.alias(name) } else { ident(name) });
        }

        // The first input of a hash join is held in memory, and the second keeps its order.
        let groups = self.groups(aggregate)?;
        let conditions = self.equalities(groups.keys, keys);
        nodes::project(nodes::join(groups.plan, left, JoinType::Right, conditions)?, columns)
    }

    fn rewrite(&mut self, plan: &LogicalPlan) -> Result<Keyed> {
        if !self.is_correlated(plan) {
            let Keyed { plan: domain, keys } = self.domain()?;
            return Ok(Keyed { plan: nodes::join(domain, plan.clone(), JoinType::Inner, Vec::new())?, keys });
        }
        match plan {
            LogicalPlan::Projection(projection) => {
                let Keyed { plan, keys } = self.rewrite(&projection.input)?;
                let exprs = [self.substitute(&projection.expr, &keys)?, keys.clone()].concat();
                Ok(Keyed { plan: nodes::project(plan, exprs)?, keys })
            }
            LogicalPlan::Aggregate(aggregate) if aggregate.group_expr.is_empty() => {
                let Keyed { plan, keys } = self.domain()?;
                Ok(Keyed { plan: self.join_aggregate(plan, keys.clone(), aggregate)?, keys })
            }
            LogicalPlan::Unnest(unnest) => {
                let Keyed { plan, keys } = self.rewrite(&unnest.input)?;
                let builder = LogicalPlanBuilder::from(nodes::without_unique_keys(plan)?);
                let builder =
                    builder.unnest_columns_with_options(unnest.exec_columns.clone(), unnest.options.clone())?;
                Ok(Keyed { plan: builder.build()?, keys })
            }
            LogicalPlan::Aggregate(aggregate) => self.groups(aggregate),
            LogicalPlan::Filter(filter) => self.filter(filter),
            LogicalPlan::Sort(sort) => self.rewrite(&sort.input),
            LogicalPlan::Limit(limit) => self.limit(limit),
            LogicalPlan::Window(window) => self.window(window),
            LogicalPlan::Join(join) => self.join(join),
            LogicalPlan::Union(union) => self.union(union),
            _ => Err(unsupported("a recursive query that refers to an enclosing query")),
        }
    }

    fn domain(&mut self) -> Result<Keyed> {
        self.uses_domain = true;
        let rows = self.binder.copy(&repeatable(self.outer, &self.inputs)?)?;
        let Keyed { plan, keys } = self.with_keys(rows, self.inputs.iter().map(ident).collect())?;
        Ok(Keyed { plan: nodes::aggregate(plan, keys.clone(), Vec::new())?, keys })
    }

    fn with_keys(&mut self, plan: LogicalPlan, values: Vec<Expr>) -> Result<Keyed> {
        let exprs: Vec<_> = values.into_iter().map(|value| value.alias(self.binder.new_name("outer"))).collect();
        let keys = exprs.iter().map(nodes::name_of).map(ident).collect();
        Ok(Keyed { plan: nodes::extend(plan, exprs)?, keys })
    }

    fn filter(&mut self, filter: &Filter) -> Result<Keyed> {
        let (correlated, own) = self.split(filter);
        let equal_to = |input| correlated.iter().find_map(|condition| equated(condition, input));
        let values: Option<Vec<_>> = self.inputs.iter().map(equal_to).collect();

        let input = LogicalPlan::clone(&filter.input);
        let (Keyed { plan, keys }, conditions) = match values {
            _ if self.is_correlated(&input) => (self.rewrite(&input)?, [own, correlated].concat()),
            // The equalities remain, and remove the keys that are NULL.
            Some(values) => (self.with_keys(nodes::filter(input, own)?, values)?, correlated),
            None => (self.rewrite(&nodes::filter(input, own)?)?, correlated),
        };
        Ok(Keyed { plan: nodes::filter(plan, self.substitute(&conditions, &keys)?)?, keys })
    }

    fn groups(&mut self, aggregate: &Aggregate) -> Result<Keyed> {
        if matches!(aggregate.group_expr[..], [Expr::GroupingSet(_)]) {
            return Err(unsupported("a correlated subquery with grouping sets"));
        }
        let Keyed { plan, keys } = self.rewrite(&aggregate.input)?;
        let mut functions = Vec::new();
        for (new, old) in self.substitute(&aggregate.aggr_expr, &keys)?.into_iter().zip(&aggregate.aggr_expr) {
            functions.push(new.alias_if_changed(nodes::name_of(old))?);
        }
        let groups = [aggregate.group_expr.clone(), keys.clone()].concat();
        Ok(Keyed { plan: nodes::aggregate(plan, groups, functions)?, keys })
    }

    fn limit(&mut self, limit: &Limit) -> Result<Keyed> {
        let (SkipType::Literal(skipped), FetchType::Literal(count)) = (limit.get_skip_type()?, limit.get_fetch_type()?)
        else {
            unreachable!("limits are constants");
        };
        let order = if let LogicalPlan::Sort(sort) = &*limit.input { sort.expr.clone() } else { Vec::new() };
        let Keyed { plan, keys } = self.rewrite(&limit.input)?;

        let number = self.binder.new_name("row_number");
        let mut conditions = vec![ident(&number).gt(lit(skipped as u64))];
        conditions.extend(count.map(|count| ident(&number).lt_eq(lit(skipped as u64 + count as u64))));
        Ok(Keyed { plan: nodes::filter(nodes::number_rows(plan, keys.clone(), order, &number)?, conditions)?, keys })
    }

    fn window(&mut self, window: &Window) -> Result<Keyed> {
        let Keyed { mut plan, keys } = self.rewrite(&window.input)?;
        for expr in self.substitute(&window.window_expr, &keys)? {
            let name = nodes::name_of(&expr);
            let Expr::WindowFunction(mut function) = expr.unalias() else {
                unreachable!("a window has only functions")
            };
            function.params.partition_by.extend(keys.clone());
            plan = nodes::window(plan, Expr::WindowFunction(function).alias(name))?;
        }
        Ok(Keyed { plan, keys })
    }

    fn join(&mut self, join: &Join) -> Result<Keyed> {
        // The keys come from the side all of whose rows can be in the result.
        let is_swapped = match join.join_type {
            JoinType::Full => return Err(unsupported("a full join that refers to an enclosing query")),
            JoinType::Inner => !self.is_correlated(&join.left),
            kind => kind == JoinType::Right,
        };
        let (kept, other) = if is_swapped { (&join.right, &join.left) } else { (&join.left, &join.right) };
        let Keyed { plan: kept, keys } = self.rewrite(kept)?;
        let mut conditions = self.substitute(join.filter.as_slice(), &keys)?;

        let mut other = LogicalPlan::clone(other);
        if self.is_correlated(&other) {
            let keyed = self.rewrite(&other)?;
            conditions.extend(self.equalities(keys.clone(), keyed.keys));
            other = keyed.plan;
        }
        let (left, right) = if is_swapped { (other, kept) } else { (kept, other) };
        Ok(Keyed { plan: nodes::join(left, right, join.join_type, conditions)?, keys })
    }

    fn union(&mut self, union: &Union) -> Result<Keyed> {
        let mut plans = Vec::new();
        for input in &union.inputs {
            let Keyed { plan, keys } = self.rewrite(input)?;
            plans.push(nodes::project(plan, [nodes::columns_of(input), keys].concat())?);
        }
        let plan = set_operations::union(plans)?;
        let keys = nodes::columns_of(&plan).split_off(union.schema.fields().len());
        Ok(Keyed { plan, keys })
    }

    fn is_correlated(&self, plan: &LogicalPlan) -> bool {
        nodes::outer_references(plan).iter().any(|name| self.inputs.contains(name))
    }

    fn position(&self, expr: &Expr) -> Option<usize> {
        let name = nodes::outer_name(expr)?;
        self.inputs.iter().position(|input| input == name)
    }

    /// The conditions that refer to the inputs, and the others.
    fn split(&self, filter: &Filter) -> (Vec<Expr>, Vec<Expr>) {
        let conditions = split_conjunction_owned(filter.predicate.clone()).into_iter();
        conditions.partition(|condition| nodes::any_part(condition, &mut |part| self.position(part).is_some()))
    }

    fn substitute(&self, exprs: &[Expr], keys: &[Expr]) -> Result<Vec<Expr>> {
        let key_of = |part: &Expr| self.position(part).map(|index| keys[index].clone());
        exprs.iter().map(|expr| nodes::replace(expr.clone(), &key_of)).collect()
    }

    fn equalities(&self, left: Vec<Expr>, right: Vec<Expr>) -> Vec<Expr> {
        if self.uses_domain {
            return vec![join_key(left).eq(join_key(right))];
        }
        left.into_iter().zip(right).map(|(left, right)| left.eq(right)).collect()
    }
}

/// The expression of the subquery's own columns that a condition equates with an input.
fn equated(condition: &Expr, input: &String) -> Option<Expr> {
    let Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) = condition else { return None };
    let (_, other) =
        [(left, right), (right, left)].into_iter().find(|(side, _)| nodes::outer_name(side) == Some(input))?;
    (!other.contains_outer() && !other.is_volatile()).then(|| Expr::clone(other))
}

/// A plan with at least the same values in some columns, whatever the order in which partitions are read. The domain
/// is a second run of the enclosing query, and must not miss a value of the first.
fn repeatable(plan: &LogicalPlan, columns: &[String]) -> Result<LogicalPlan> {
    let mut depends_on_order = |node: &LogicalPlan| matches!(node, LogicalPlan::Limit(_) | LogicalPlan::Window(_));
    if !nodes::any_node(plan, &mut depends_on_order) && !nodes::is_volatile(plan) {
        return Ok(plan.clone());
    }

    let has_all = |input: &LogicalPlan| columns.iter().all(|name| nodes::has_column(input, name));
    match plan {
        LogicalPlan::Projection(projection) => {
            let used: Vec<_> =
                projection.expr.iter().filter(|expr| columns.contains(&nodes::name_of(expr))).cloned().collect();
            if !used.iter().any(Expr::is_volatile) {
                let sources: Vec<_> = used.iter().flat_map(nodes::references).collect();
                return nodes::project(repeatable(&projection.input, &sources)?, used);
            }
        }
        LogicalPlan::Filter(_) | LogicalPlan::Sort(_) | LogicalPlan::Limit(_) | LogicalPlan::Window(_)
            if has_all(plan.inputs()[0]) =>
        {
            return repeatable(plan.inputs()[0], columns);
        }
        LogicalPlan::Join(join)
            if has_all(&join.left) && !matches!(join.join_type, JoinType::Right | JoinType::Full) =>
        {
            return repeatable(&join.left, columns);
        }
        LogicalPlan::Join(join)
            if has_all(&join.right) && matches!(join.join_type, JoinType::Inner | JoinType::Right) =>
        {
            return repeatable(&join.right, columns);
        }
        _ => {}
    }
    Err(unsupported("this correlated subquery over the result of a window function, LIMIT or random()"))
}
