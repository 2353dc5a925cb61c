//! One SELECT. Its clauses apply in this order: FROM, WHERE, GROUP BY, HAVING, windows, sets, the list, DISTINCT.

use datafusion::logical_expr::{Expr, LogicalPlan, SortExpr, ident, lit};
use datafusion::sql::sqlparser::ast::{
    self, BinaryOperator, Distinct, OrderByExpr, Select, SelectFlavor, SelectItem, SelectItemQualifiedWildcardKind,
};

use super::binder::{Binder, Deferred, Named, Relation, Stage};
use super::preparation::{column_name, path_of};
use super::{nodes, read_only};
use crate::dialect::unsupported;
use crate::syntax::tree::{fold, without_brackets};
use crate::{Result, SqlState};

/// The columns of a select list, as in PostgreSQL.
const COLUMNS_MAX: usize = 1664;

impl Binder<'_> {
    /// The result has the keys of its order, but is not sorted yet.
    pub fn select(&mut self, select: &Select, order: &[OrderByExpr]) -> Result<Relation> {
        check_clauses(select)?;
        let input = self.tables(&select.from)?;
        self.enter(input.columns);
        self.scope.order = input.order;
        self.define_windows(&select.named_window)?;

        let plan = self.restrict(input.plan, select.selection.as_ref())?;
        let relation = self.outputs(Stage::new(plan), select, order)?;
        self.leave();
        Ok(relation)
    }

    /// Applies a WHERE. The conditions without subqueries come first, so that the optimiser finds the joins in them.
    pub fn restrict(&mut self, plan: LogicalPlan, condition: Option<&ast::Expr>) -> Result<LogicalPlan> {
        let mut conditions = Vec::new();
        let mut semi_joins = Vec::new();
        for conjunct in condition.map(conjuncts).unwrap_or_default() {
            match self.semi_join(conjunct)? {
                Some(semi_join) => semi_joins.push(semi_join),
                None => conditions.push(self.condition(conjunct)?),
            }
        }

        let is_plain = |expr: &Expr| nodes::references(expr).iter().all(|name| nodes::has_column(&plan, name));
        let (plain, others): (Vec<_>, Vec<_>) = conditions.into_iter().partition(is_plain);
        let mut stage = Stage::new(nodes::filter(plan, plain)?);
        for semi_join in semi_joins {
            self.apply_semi_join(&mut stage, semi_join)?;
        }
        self.filter_stage(&mut stage, others)?;
        Ok(stage.plan)
    }

    pub fn filter_stage(&mut self, stage: &mut Stage, conditions: Vec<Expr>) -> Result<()> {
        let conditions =
            conditions.into_iter().map(|condition| self.compute(stage, condition)).collect::<Result<_>>()?;
        stage.plan = nodes::filter(stage.plan.clone(), conditions)?;
        Ok(())
    }

    fn outputs(&mut self, mut stage: Stage, select: &Select, order: &[OrderByExpr]) -> Result<Relation> {
        let mut columns = self.select_list(&select.projection)?;
        let mut order = self.sort_keys(order, Some(&columns))?;
        let distinct_on = self.distinct_keys(select.distinct.as_ref(), &columns, &mut order)?;

        let is_grouped = self.group(&mut stage, select, &columns, &order)?;
        if order.is_empty() && !is_grouped && select.distinct.is_none() && !self.has_sets() {
            order.clone_from(&self.scope.order);
        }
        for (name, deferred) in self.scope.deferred.clone() {
            if let Deferred::Window(function) = deferred {
                self.add_window(&mut stage, function, &name, is_grouped)?;
            }
        }

        let exprs = columns.iter_mut().map(|column| &mut column.value.expr);
        let exprs: Vec<_> = exprs.chain(order.iter_mut().map(|key| &mut key.expr)).collect();
        self.expand_sets(&mut stage, exprs.iter().map(|expr| Expr::clone(expr)).collect(), false)?;
        for expr in exprs {
            *expr = self.compute(&mut stage, expr.clone())?;
        }

        let relation = self.materialize(Relation { plan: stage.plan, columns, order })?;
        self.remove_duplicates(relation, select.distinct.as_ref(), distinct_on)
    }

    fn select_list(&mut self, items: &[SelectItem]) -> Result<Vec<Named>> {
        let mut columns = Vec::new();
        let output = |column: &Named| Named::new(&column.name, column.value.clone());
        for item in items {
            match item {
                SelectItem::UnnamedExpr(expr) => columns.push(Named::new(&column_name(expr), self.expression(expr)?)),
                SelectItem::ExprWithAlias { expr, alias } => {
                    columns.push(Named::new(&fold(alias), self.expression(expr)?))
                }
                SelectItem::Wildcard(options) if options.to_string().is_empty() => {
                    self.mark_expanded(&self.scope.columns);
                    columns.extend(self.scope.columns.iter().filter(|column| column.is_listed()).map(output));
                }
                SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::ObjectName(table), _) => {
                    columns.extend(self.table_columns(&path_of(table).pop().unwrap_or_default())?.iter().map(output));
                }
                other => return Err(unsupported(other)),
            }
            if columns.len() > COLUMNS_MAX {
                return Err(
                    SqlState::PROGRAM_LIMIT_EXCEEDED.error(format_args!("a query has at most {COLUMNS_MAX} columns"))
                );
            }
        }
        Ok(columns)
    }

    /// Checks the order against DISTINCT. It makes the keys of DISTINCT ON its first ones, and returns their number.
    fn distinct_keys(
        &mut self,
        distinct: Option<&Distinct>,
        columns: &[Named],
        order: &mut Vec<SortExpr>,
    ) -> Result<usize> {
        let mismatch =
            || SqlState::INVALID_COLUMN_REFERENCE.error("ORDER BY does not match the expressions of DISTINCT");
        let values = match distinct {
            None | Some(Distinct::All) => return Ok(0),
            Some(Distinct::Distinct) => columns.iter().map(|column| column.value.clone()).collect(),
            Some(Distinct::On(exprs)) => {
                exprs.iter().map(|expr| self.output_or_expression(expr, columns)).collect::<Result<Vec<_>>>()?
            }
        };
        let mut keys = values.into_iter().map(|value| self.comparable(value)).collect::<Result<Vec<_>>>()?;
        let leading = order.iter().take_while(|key| keys.contains(&key.expr)).count();
        if distinct == Some(&Distinct::Distinct) {
            return if leading == order.len() { Ok(0) } else { Err(mismatch()) };
        }

        keys.retain(|key| !order[..leading].iter().any(|sorted| sorted.expr == *key));
        if leading < order.len() && !keys.is_empty() {
            return Err(mismatch());
        }
        order.extend(keys.iter().map(|key| key.clone().sort(true, false)));
        Ok(leading + keys.len())
    }

    fn remove_duplicates(
        &mut self,
        mut relation: Relation,
        distinct: Option<&Distinct>,
        key_count: usize,
    ) -> Result<Relation> {
        match distinct {
            None | Some(Distinct::All) => {}
            Some(Distinct::Distinct) => {
                let keys =
                    relation.values().into_iter().map(|value| self.comparable(value)).collect::<Result<Vec<_>>>()?;
                // Intervals and `jsonb` are equal if their sort keys are.
                relation.plan = if keys.iter().all(|key| key.try_as_col().is_some()) {
                    nodes::distinct(relation.plan)?
                } else {
                    self.first_rows(relation.plan, keys, Vec::new())?
                };
            }
            Some(Distinct::On(_)) => {
                let (keys, rest) = relation.order.split_at(key_count);
                let keys = keys.iter().map(|key| key.expr.clone()).collect();
                relation.plan = self.first_rows(relation.plan, keys, rest.to_vec())?;
            }
        }
        Ok(relation)
    }

    /// The first row for each value of some keys.
    pub fn first_rows(&mut self, plan: LogicalPlan, keys: Vec<Expr>, order: Vec<SortExpr>) -> Result<LogicalPlan> {
        let number = self.new_name("row_number");
        let numbered = nodes::number_rows(plan, keys, order, &number)?;
        nodes::filter(numbered, vec![ident(number).eq(lit(1_u64))])
    }
}

fn conjuncts(condition: &ast::Expr) -> Vec<&ast::Expr> {
    match without_brackets(condition) {
        ast::Expr::BinaryOp { left, op: BinaryOperator::And, right } => [conjuncts(left), conjuncts(right)].concat(),
        other => vec![other],
    }
}

fn check_clauses(select: &Select) -> Result<()> {
    if select.into.is_some() {
        return Err(read_only());
    }
    let has_wildcard = select.projection.iter().any(|item| matches!(item, SelectItem::Wildcard(_)));
    let foreign = [
        ("* without FROM", has_wildcard && select.from.is_empty()),
        ("TOP", select.top.is_some()),
        ("EXCLUDE", select.exclude.is_some()),
        ("LATERAL VIEW", !select.lateral_views.is_empty()),
        ("PREWHERE", select.prewhere.is_some()),
        ("CONNECT BY", !select.connect_by.is_empty()),
        ("CLUSTER BY", !select.cluster_by.is_empty()),
        ("DISTRIBUTE BY", !select.distribute_by.is_empty()),
        ("SORT BY", !select.sort_by.is_empty()),
        ("QUALIFY", select.qualify.is_some()),
        ("FROM before SELECT", select.flavor != SelectFlavor::Standard),
    ];
    match foreign.into_iter().find(|(_, is_present)| *is_present) {
        Some((clause, _)) => {
            Err(SqlState::SYNTAX_ERROR.error(format_args!("syntax error: PostgreSQL has no {clause}")))
        }
        None => Ok(()),
    }
}
