//! The relations and joins of FROM.

use std::sync::Arc;

use datafusion::catalog::TableProvider;
use datafusion::common::{JoinType, TableReference};
use datafusion::datasource::provider_as_source;
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, ident, lit};
use datafusion::sql::sqlparser::ast::{JoinConstraint, JoinOperator, ObjectName, TableFactor, TableWithJoins};

use super::binder::{Binder, Deferred, Named, Relation, Stage, Visibility, apply_alias, find, undefined_column};
use super::decorrelation::Decorrelation;
use super::nodes;
use super::preparation::path_of;
use super::sets::TableFunction;
use crate::dialect::{Type, Typed, unsupported};
use crate::scan::Table;
use crate::{Result, SqlState};

/// The columns and conditions of a join.
struct Matching {
    columns: Vec<Named>,
    conditions: Vec<Expr>,
    /// The definitions of the columns of USING.
    merged: Vec<Expr>,
}

impl Binder<'_> {
    pub fn tables(&mut self, tables: &[TableWithJoins]) -> Result<Relation> {
        let Some((first, rest)) = tables.split_first() else { return Ok(Relation::new(nodes::one_row()?, Vec::new())) };
        let mut relation = self.joined(first)?;
        for table in rest {
            // The comma binds less tightly than JOIN, which matters only to outer joins and to the names of USING.
            let is_associative = table.joins.iter().all(|join| {
                let parts = join_parts(&join.join_operator);
                matches!(parts, Some((JoinType::Inner | JoinType::Left, JoinConstraint::On(_) | JoinConstraint::None)))
            });
            let has_lateral = is_lateral(&table.relation) || table.joins.iter().any(|join| is_lateral(&join.relation));
            if has_lateral && is_associative {
                relation = self.join(relation, &table.relation, JoinType::Inner, &JoinConstraint::None)?;
                relation = self.apply_joins(relation, table)?;
            } else {
                let right = self.joined(table)?;
                relation = self.join_relations(relation, right, JoinType::Inner, &JoinConstraint::None)?;
            }
        }
        Ok(relation)
    }

    pub fn scan(&mut self, name: &str, table: Arc<dyn TableProvider>) -> Result<Relation> {
        let plan = LogicalPlanBuilder::scan(TableReference::bare(name), provider_as_source(table), None)?.build()?;
        let mut columns = Vec::new();
        for (field, expr) in plan.schema().fields().iter().zip(nodes::columns_of(&plan)) {
            let mut column = Named::new(field.name(), Typed::new(expr, Type::of(field)));
            column.table = Some(name.to_owned());
            if self.environment.pseudocolumns.contains(&field.name().as_str()) {
                column.visibility = Visibility::ByName;
            }
            columns.push(column);
        }
        self.materialize(Relation::new(plan, columns))
    }

    fn joined(&mut self, table: &TableWithJoins) -> Result<Relation> {
        let first = self.factor(&table.relation)?;
        self.apply_joins(first, table)
    }

    fn apply_joins(&mut self, mut relation: Relation, table: &TableWithJoins) -> Result<Relation> {
        for join in &table.joins {
            let Some((kind, constraint)) = join_parts(&join.join_operator) else {
                return Err(SqlState::SYNTAX_ERROR.error(format_args!("syntax error in {join}")));
            };
            relation = self.join(relation, &join.relation, kind, constraint)?;
        }
        Ok(relation)
    }

    fn factor(&mut self, factor: &TableFactor) -> Result<Relation> {
        if let Some(function) = TableFunction::of(factor) {
            return self.table_function(&Relation::new(nodes::one_row()?, Vec::new()), &function, false);
        }
        let (mut relation, alias) = match factor {
            TableFactor::Table {
                name, alias, args: None, with_hints, with_ordinality: false, sample: None, ..
            } if with_hints.is_empty() => (self.table(name)?, alias),
            TableFactor::Derived { subquery, alias, sample: None, .. } => (self.query(subquery)?, alias),
            TableFactor::NestedJoin { table_with_joins, alias } => (self.joined(table_with_joins)?, alias),
            other => return Err(unsupported(format_args!("FROM {other}"))),
        };
        if let Some(alias) = alias {
            apply_alias(&mut relation.columns, alias)?;
        }
        Ok(relation)
    }

    fn table(&mut self, name: &ObjectName) -> Result<Relation> {
        let path = path_of(name);
        if let [name] = &path[..]
            && let Some(relation) = self.named_query(name)?
        {
            return Ok(relation);
        }
        let table = self.environment.table(self.platform, &path)?;
        let mut relation = self.scan(&path[path.len() - 1], Arc::clone(&table))?;
        let Some(table) = table.downcast_ref::<Table>() else { return Ok(relation) };

        let column_at = |index: usize| relation.columns[index].value.expr.clone();
        let key = table.primary_key().map(|indexes| indexes.into_iter().map(column_at).collect());
        for (named, column) in relation.columns.iter_mut().zip(table.columns()) {
            named.table_key.clone_from(&key);
            self.origins.insert(nodes::name_of(&named.value.expr), Arc::clone(table.relation()));
            if let Some(field) = &column.untyped {
                self.untyped_fields.insert(nodes::name_of(&named.value.expr), Arc::clone(field));
            }
        }
        Ok(relation)
    }

    fn join(
        &mut self,
        left: Relation,
        factor: &TableFactor,
        kind: JoinType,
        constraint: &JoinConstraint,
    ) -> Result<Relation> {
        self.enter(if is_lateral(factor) { left.columns.clone() } else { Vec::new() });
        let query_count = self.query_count;
        let right = self.factor(factor)?;
        let is_correlated = !self.scope.inputs_of(&right.plan).is_empty();
        self.leave();

        // A function of the row on the left needs no join. It is bound again, unless that would repeat subqueries.
        let keeps_all =
            kind == JoinType::Left && matches!(constraint, JoinConstraint::On(on) if on.to_string() == "true");
        let function = TableFunction::of(factor).filter(|_| is_correlated && (kind == JoinType::Inner || keeps_all));
        let Some(function) = function.filter(|_| self.query_count == query_count) else {
            return self.join_relations(left, right, kind, constraint);
        };

        let right = self.table_function(&left, &function, keeps_all)?;
        self.enter([left.columns.clone(), right.columns.clone()].concat());
        let matching = self.matching(&left.columns, &right.columns, kind, constraint)?;
        let mut stage = Stage::new(right.plan);
        self.filter_stage(&mut stage, matching.conditions.clone())?;
        self.leave();
        matching.finish(stage.plan)
    }

    fn join_relations(
        &mut self,
        left: Relation,
        right: Relation,
        kind: JoinType,
        constraint: &JoinConstraint,
    ) -> Result<Relation> {
        self.enter([left.columns.clone(), right.columns.clone()].concat());
        let matching = self.matching(&left.columns, &right.columns, kind, constraint)?;
        let mut conditions = matching.conditions.clone();

        let mut right = right.plan;
        let inputs = self.scope.inputs_of(&right);
        if !inputs.is_empty() {
            if !matches!(kind, JoinType::Inner | JoinType::Left) {
                return Err(SqlState::INVALID_COLUMN_REFERENCE.error("LATERAL needs an inner or a left join"));
            }
            let (plan, equalities) = Decorrelation::new(self, &left.plan, inputs).rows(&right)?;
            right = plan;
            conditions.extend(equalities);
        }

        let plan = self.join_plans(left.plan, right, kind, conditions)?;
        self.leave();
        matching.finish(plan)
    }

    /// Joins two plans, and the subqueries of the conditions.
    fn join_plans(
        &mut self,
        left: LogicalPlan,
        right: LogicalPlan,
        kind: JoinType,
        conditions: Vec<Expr>,
    ) -> Result<LogicalPlan> {
        if kind == JoinType::Inner {
            let conditions = conditions.into_iter().flat_map(datafusion::logical_expr::utils::split_conjunction_owned);
            let is_plain =
                |expr: &Expr| nodes::references(expr).iter().all(|name| self.scope.definition(name).is_none());
            let (plain, others) = conditions.partition(is_plain);
            let mut stage = Stage::new(nodes::join(left, right, kind, plain)?);
            self.filter_stage(&mut stage, others)?;
            return Ok(stage.plan);
        }

        let mut sides = [Stage::new(left), Stage::new(right)];
        for (name, deferred) in self.scope.deferred.clone() {
            let inputs = match deferred {
                Deferred::Subquery(plan, value) => {
                    self.scope.inputs_of(&nodes::project(LogicalPlan::clone(&plan), vec![value])?)
                }
                Deferred::Value(expr) | Deferred::Aggregate(expr) | Deferred::Window(expr) | Deferred::Set(expr) => {
                    nodes::references(&expr).into_iter().collect()
                }
            };
            let side = sides.iter_mut().find(|side| inputs.iter().all(|input| nodes::has_column(&side.plan, input)));
            let side =
                side.ok_or_else(|| unsupported("a subquery that refers to both sides of an outer join in its ON"))?;
            self.provide(side, &name)?;
        }
        let [left, right] = sides;
        nodes::join(left.plan, right.plan, kind, conditions)
    }

    fn matching(
        &mut self,
        left: &[Named],
        right: &[Named],
        kind: JoinType,
        constraint: &JoinConstraint,
    ) -> Result<Matching> {
        let is_taken = |table: &&String| left.iter().any(|column| column.table.as_ref() == Some(table));
        if let Some(table) = right.iter().filter_map(|column| column.table.as_ref()).find(is_taken) {
            return Err(SqlState::DUPLICATE_ALIAS.error(format_args!("FROM has the name \"{table}\" twice")));
        }

        let mut matching = Matching { columns: [left, right].concat(), conditions: Vec::new(), merged: Vec::new() };
        for (index, column) in matching.columns.iter_mut().enumerate() {
            let other_side = if index < left.len() { JoinType::Right } else { JoinType::Left };
            column.is_optional |= kind == JoinType::Full || kind == other_side;
        }

        let mut shared = Vec::new();
        match constraint {
            JoinConstraint::None => {}
            JoinConstraint::On(condition) => matching.conditions.push(self.condition(condition)?),
            JoinConstraint::Using(names) => shared.extend(names.iter().map(|name| path_of(name).join("."))),
            JoinConstraint::Natural => {
                let names = left.iter().filter(|column| column.is_listed()).map(|column| column.name.clone());
                shared.extend(names.filter(|name| right.iter().any(|other| other.is_listed() && other.name == *name)));
            }
        }
        for name in &shared {
            let value_in =
                |side| find(side, None, name)?.map(|column| column.value.clone()).ok_or_else(|| undefined_column(name));
            self.merge(&mut matching, name, vec![value_in(left)?, value_in(right)?], kind)?;
        }
        matching.conditions.retain(|condition| *condition != lit(true));
        Ok(matching)
    }

    /// Replaces the two columns of a name in USING with one.
    fn merge(&mut self, matching: &mut Matching, name: &str, sides: Vec<Typed>, kind: JoinType) -> Result<()> {
        let mut sides = self.unify(sides)?;
        matching.conditions.push(self.operator("=", sides.clone())?.expr);
        let mut value = match kind {
            JoinType::Full => self.coalesce(sides)?,
            JoinType::Right => sides.remove(1),
            _ => sides.remove(0),
        };
        if value.expr.try_as_col().is_none() {
            let column = self.new_name(name);
            matching.merged.push(value.expr.alias(&column));
            value.expr = ident(column);
        }

        for column in matching.columns.iter_mut().filter(|column| column.name == name) {
            column.visibility = Visibility::Qualified;
        }
        matching.columns.insert(matching.conditions.len() - 1, Named::new(name, value));
        Ok(())
    }
}

impl Matching {
    fn finish(self, joined: LogicalPlan) -> Result<Relation> {
        let plan = if self.merged.is_empty() { joined } else { nodes::extend(joined, self.merged)? };
        Ok(Relation::new(plan, self.columns))
    }
}

fn is_lateral(factor: &TableFactor) -> bool {
    matches!(factor, TableFactor::Derived { lateral: true, .. }) || TableFunction::of(factor).is_some()
}

fn join_parts(operator: &JoinOperator) -> Option<(JoinType, &JoinConstraint)> {
    let (kind, constraint) = match operator {
        JoinOperator::CrossJoin(constraint @ JoinConstraint::None) => return Some((JoinType::Inner, constraint)),
        JoinOperator::Join(constraint) | JoinOperator::Inner(constraint) => (JoinType::Inner, constraint),
        JoinOperator::Left(constraint) | JoinOperator::LeftOuter(constraint) => (JoinType::Left, constraint),
        JoinOperator::Right(constraint) | JoinOperator::RightOuter(constraint) => (JoinType::Right, constraint),
        JoinOperator::FullOuter(constraint) => (JoinType::Full, constraint),
        _ => return None,
    };
    (!matches!(constraint, JoinConstraint::None)).then_some((kind, constraint))
}
