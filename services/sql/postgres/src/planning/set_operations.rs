//! UNION, INTERSECT, EXCEPT and VALUES, which give each column one type across their inputs.

use std::sync::Arc;

use datafusion::arrow::datatypes::{Field, Schema};
use datafusion::common::{DFSchema, JoinType};
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, Union, Values, ident};
use datafusion::sql::sqlparser::ast::{self, SetOperator, SetQuantifier};

use super::binder::{Binder, Named, Relation, Stage};
use super::expression::common_type;
use super::nodes;
use crate::dialect::lists::join_key;
use crate::dialect::numeric::Digits;
use crate::dialect::{Type, Typed, unsupported};
use crate::{Result, SqlState};

/// The rows of a VALUES that has subqueries or refers to an enclosing query. Each becomes an input of a union.
const COMPUTED_ROWS_MAX: usize = 200;

impl Binder<'_> {
    pub fn set_operation(
        &mut self,
        left: Relation,
        operator: SetOperator,
        quantifier: SetQuantifier,
        right: Relation,
    ) -> Result<Relation> {
        let keeps_duplicates = match quantifier {
            SetQuantifier::All => true,
            SetQuantifier::Distinct | SetQuantifier::None => false,
            other => return Err(unsupported(other)),
        };
        let types = column_types(&[operands(&left), operands(&right)])?;
        let Relation { plan: left, columns, .. } = self.convert(left, &types)?;
        let right = self.convert(right, &types)?.plan;

        let plan = match operator {
            SetOperator::Union if keeps_duplicates => union(vec![left, right])?,
            SetOperator::Union => self.distinct_rows(union(vec![left, right])?, &types)?,
            SetOperator::Intersect => self.match_rows([left, right], &types, JoinType::LeftSemi, keeps_duplicates)?,
            SetOperator::Except => self.match_rows([left, right], &types, JoinType::LeftAnti, keeps_duplicates)?,
            SetOperator::Minus => return Err(unsupported(operator)),
        };
        Ok(Relation::new(plan, columns))
    }

    /// Repeats `step`, which reads the rows of its last run from `table`.
    pub fn recursive_union(
        &mut self,
        table: String,
        start: Relation,
        step: Relation,
        distinct: bool,
    ) -> Result<Relation> {
        let types: Vec<_> = start.values().into_iter().map(|value| value.ty).collect();
        for (ty, overall) in types.iter().zip(column_types(&[start.values(), operands(&step)])?) {
            let is_same =
                ty.pg == overall.pg && Digits::of_type(&ty.data).scale == Digits::of_type(&overall.data).scale;
            if !is_same {
                let message = "both parts of a recursive query must have the same types and scales: add a cast";
                return Err(SqlState::DATATYPE_MISMATCH.error(message));
            }
        }

        let first = nodes::project(start.plan.clone(), Typed::exprs(start.values()))?;
        let step = self.convert(step, &types)?.plan;
        let plan = LogicalPlanBuilder::from(first).to_recursive_query(table, step, distinct)?.build()?;
        Ok(Relation::new(plan, start.columns))
    }

    pub fn values(&mut self, values: &ast::Values) -> Result<Relation> {
        self.enter(Vec::new());
        let rows = values.rows.iter().map(|row| self.expressions(&row.content)).collect::<Result<Vec<_>>>()?;
        let types = column_types(&rows)?;

        let mut columns = Vec::new();
        let mut fields = Vec::new();
        for (index, ty) in types.iter().enumerate() {
            let name = self.new_name("column");
            columns.push(Named::new(&format!("column{}", index + 1), Typed::new(ident(&name), ty.clone())));
            fields.push(Field::new(name, ty.data.clone(), true));
        }
        let rows = rows.into_iter().map(|row| self.cast_each(row, &types).map(Typed::exprs)).collect::<Result<_>>()?;

        let plan = self.rows(rows, fields)?;
        self.leave();
        Ok(Relation::new(plan, columns))
    }

    fn rows(&mut self, rows: Vec<Vec<Expr>>, fields: Vec<Field>) -> Result<LogicalPlan> {
        let mut needs_input =
            |part: &Expr| matches!(part, Expr::Column(_) | Expr::OuterReferenceColumn(..) | Expr::ScalarSubquery(_));
        if !rows.iter().flatten().any(|expr| nodes::any_part(expr, &mut needs_input)) {
            let schema = Arc::new(DFSchema::try_from(Schema::new(fields))?);
            return Ok(LogicalPlan::Values(Values { schema, values: rows }));
        }
        if rows.len() > COMPUTED_ROWS_MAX {
            return Err(unsupported(format_args!("VALUES with over {COMPUTED_ROWS_MAX} rows that are not constant")));
        }

        let mut plans = Vec::new();
        for row in rows {
            let mut stage = Stage::new(nodes::one_row()?);
            let mut exprs = Vec::new();
            for (expr, field) in row.into_iter().zip(&fields) {
                exprs.push(self.compute(&mut stage, expr)?.alias(field.name()));
            }
            plans.push(nodes::project(stage.plan, exprs)?);
        }
        union(plans)
    }

    pub fn convert(&mut self, relation: Relation, types: &[Type]) -> Result<Relation> {
        let values = self.cast_each(operands(&relation), types)?;
        let columns = relation.columns.iter().zip(values).map(|(column, value)| Named::new(&column.name, value));
        self.materialize(Relation::new(relation.plan, columns.collect()))
    }

    fn match_rows(
        &mut self,
        [left, right]: [LogicalPlan; 2],
        types: &[Type],
        kind: JoinType,
        keeps_duplicates: bool,
    ) -> Result<LogicalPlan> {
        // The second of some equal rows matches only the second one on the other side.
        let mut prepare = |plan: LogicalPlan| {
            if !keeps_duplicates {
                return self.distinct_rows(plan, types);
            }
            let keys = self.equality_keys(&plan, types)?;
            nodes::number_rows(plan, keys, Vec::new(), &self.new_name("occurrence"))
        };
        let left = prepare(left)?;
        let right = prepare(right)?;
        let condition = join_key(self.equality_keys(&left, types)?).eq(join_key(self.equality_keys(&right, types)?));
        nodes::join(left, right, kind, vec![condition])
    }

    fn distinct_rows(&mut self, plan: LogicalPlan, types: &[Type]) -> Result<LogicalPlan> {
        let columns = nodes::columns_of(&plan);
        let keys = self.equality_keys(&plan, types)?;
        if keys == columns {
            return nodes::distinct(plan);
        }
        nodes::project(self.first_rows(plan, keys, Vec::new())?, columns)
    }

    /// The columns of a plan, with intervals and `jsonb` replaced by their sort keys.
    fn equality_keys(&mut self, plan: &LogicalPlan, types: &[Type]) -> Result<Vec<Expr>> {
        let mut keys = nodes::columns_of(plan);
        for (key, ty) in keys.iter_mut().zip(types) {
            if matches!(ty.name(), "interval" | "jsonb") {
                *key = self.comparable(Typed::new(key.clone(), ty.clone()))?;
            }
        }
        Ok(keys)
    }
}

/// The rows of plans with the same types, under the names of the first.
pub(super) fn union(mut plans: Vec<LogicalPlan>) -> Result<LogicalPlan> {
    if plans.len() == 1 {
        return Ok(plans.remove(0));
    }
    let names: Vec<_> = nodes::columns_of(&plans[0]).iter().map(nodes::name_of).collect();
    let mut inputs = Vec::new();
    for plan in plans {
        let renamed = nodes::columns_of(&plan).into_iter().zip(&names).map(|(column, name)| column.alias(name));
        inputs.push(Arc::new(nodes::project(plan, renamed.collect())?));
    }
    Ok(LogicalPlan::Union(Union::try_new_with_loose_types(inputs)?))
}

fn operands(relation: &Relation) -> Vec<Typed> {
    relation.columns.iter().map(|column| column.constant.as_ref().unwrap_or(&column.value).clone()).collect()
}

fn column_types(rows: &[Vec<Typed>]) -> Result<Vec<Type>> {
    let width = rows.first().map_or(0, Vec::len);
    if width == 0 || rows.iter().any(|row| row.len() != width) {
        return Err(SqlState::SYNTAX_ERROR.error("all rows must have the same number of columns, and at least one"));
    }
    (0..width).map(|index| common_type(&rows.iter().map(|row| row[index].clone()).collect::<Vec<_>>())).collect()
}
