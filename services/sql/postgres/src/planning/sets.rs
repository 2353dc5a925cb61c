//! Set-returning functions, in a select list and in FROM. Each computes an array, whose elements become rows.

use std::collections::BTreeSet;
use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Field, Schema};
use datafusion::common::{Column, NullHandling, ScalarValue, UnnestOptions};
use datafusion::functions_table::generate_series::{GenSeriesArgs, GenerateSeriesTable};
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, ident};
use datafusion::sql::sqlparser::ast::{self, TableAlias, TableFactor};

use super::binder::{Binder, Deferred, Named, Relation, Stage, Visibility, apply_alias, evaluate};
use super::calls::positional;
use super::nodes;
use super::preparation::builtin_name;
use crate::Result;
use crate::dialect::{Type, Typed, lists, unsupported};
use crate::syntax::tree::fold;

/// A call in FROM.
pub(super) struct TableFunction<'a> {
    name: String,
    arguments: Vec<&'a ast::Expr>,
    has_ordinality: bool,
    alias: Option<&'a TableAlias>,
}

impl<'a> TableFunction<'a> {
    pub fn of(factor: &'a TableFactor) -> Option<Self> {
        let (name, arguments, has_ordinality, alias) = match factor {
            TableFactor::Table {
                name,
                args: Some(ast::TableFunctionArgs { args, .. }),
                with_ordinality,
                alias,
                sample: None,
                ..
            }
            | TableFactor::Function { name, args, with_ordinality, alias, .. } => {
                (builtin_name(name), args.iter().map(positional).collect::<Option<_>>()?, with_ordinality, alias)
            }
            TableFactor::UNNEST { array_exprs, with_offset: false, with_ordinality, alias, .. } => {
                ("unnest".to_owned(), array_exprs.iter().collect(), with_ordinality, alias)
            }
            _ => return None,
        };
        Some(Self { name, arguments, has_ordinality: *has_ordinality, alias: alias.as_ref() })
    }

    fn columns(&self, values: Vec<Typed>) -> Vec<Named> {
        let [value] = &values[..] else {
            return values.into_iter().map(|value| Named::new(&self.name, value)).collect();
        };
        if let Some(members) = lists::members(value) {
            return members.into_iter().map(|(name, value)| Named::new(&name, value)).collect();
        }
        let name = match self.alias {
            _ if self.name.contains("_array_elements") => "value".to_owned(),
            Some(alias) => fold(&alias.name),
            None => self.name.clone(),
        };
        vec![Named { visibility: Visibility::AsTable, ..Named::new(&name, value.clone()) }]
    }
}

impl Binder<'_> {
    /// Each element of an array, in a row of its own.
    pub fn elements(&mut self, array: Typed) -> Typed {
        match array.ty.element() {
            Some(ty) => self.defer("element", Deferred::Set(array.expr), ty),
            None => array,
        }
    }

    pub fn has_sets(&self) -> bool {
        self.scope.deferred.iter().any(|(_, deferred)| matches!(deferred, Deferred::Set(_)))
    }

    /// Adds the sets that some expressions use. They advance together, and the shorter ones end in NULL.
    pub fn expand_sets(&mut self, stage: &mut Stage, exprs: Vec<Expr>, keeps_empty: bool) -> Result<()> {
        let mut used = BTreeSet::new();
        for expr in exprs {
            used.extend(nodes::references(&stage.with_key_columns(expr)?));
        }
        let mut arrays = Vec::new();
        let mut columns = Vec::new();
        for name in used.into_iter().filter(|name| !nodes::has_column(&stage.plan, name)) {
            if let Some(Deferred::Set(array)) = self.scope.definition(&name) {
                arrays.push(array.clone().alias(&name));
                columns.push(Column::new_unqualified(name));
            }
        }
        if arrays.is_empty() {
            return Ok(());
        }

        self.expand_sets(stage, arrays.clone(), keeps_empty)?;
        arrays.retain(|array| !nodes::has_column(&stage.plan, &nodes::name_of(array)));
        columns.retain(|column| !nodes::has_column(&stage.plan, &column.name));
        let arrays = arrays.into_iter().map(|array| self.compute(stage, array)).collect::<Result<_>>()?;

        let empty = if keeps_empty { NullHandling::PreserveAndExpandEmpty } else { NullHandling::Drop };
        let builder = LogicalPlanBuilder::from(nodes::without_unique_keys(nodes::extend(stage.plan.clone(), arrays)?)?);
        stage.plan =
            builder.unnest_columns_with_options(columns, UnnestOptions::new().with_null_handling(empty))?.build()?;
        Ok(())
    }

    /// Calls a function for each row of `left`. The result has the plan of both, and the columns of the function.
    pub fn table_function(
        &mut self,
        left: &Relation,
        function: &TableFunction<'_>,
        keeps_empty: bool,
    ) -> Result<Relation> {
        self.enter(left.columns.clone());
        let arguments =
            function.arguments.iter().map(|argument| self.expression(argument)).collect::<Result<Vec<_>>>()?;
        let (plan, values) = match self.constant_series(function, &arguments)? {
            Some((plan, number)) if left.columns.is_empty() => (plan, vec![number]),
            _ if function.name == "unnest" => {
                let values = arguments.into_iter().map(|array| self.scalar_call("unnest", vec![array]));
                (left.plan.clone(), values.collect::<Result<_>>()?)
            }
            _ => (left.plan.clone(), vec![self.scalar_call(&function.name, arguments)?]),
        };

        let ordinality = function.has_ordinality.then(|| self.ordinality(&values)).transpose()?;
        let mut columns = function.columns(values);
        columns.extend(ordinality);
        let plan = self.store_results(plan, &mut columns, keeps_empty)?;
        self.leave();

        for column in &mut columns {
            column.table = Some(function.name.clone());
        }
        if let Some(alias) = function.alias {
            apply_alias(&mut columns, alias)?;
        }
        Ok(Relation::new(plan, columns))
    }

    fn store_results(&mut self, plan: LogicalPlan, columns: &mut [Named], keeps_empty: bool) -> Result<LogicalPlan> {
        let mut stage = Stage::new(plan);
        self.expand_sets(&mut stage, columns.iter().map(|column| column.value.expr.clone()).collect(), keeps_empty)?;

        let mut exprs = Vec::new();
        for column in columns {
            let name = self.new_name(&column.name);
            let expr = std::mem::replace(&mut column.value.expr, ident(&name));
            exprs.push(self.compute(&mut stage, expr)?.alias(name));
        }
        nodes::extend(stage.plan, exprs)
    }

    fn ordinality(&mut self, values: &[Typed]) -> Result<Named> {
        let arrays = self.scope.deferred.iter().filter_map(|(_, deferred)| match deferred {
            Deferred::Set(array) => Some(array.clone()),
            Deferred::Aggregate(_) | Deferred::Window(_) | Deferred::Value(_) | Deferred::Subquery(..) => None,
        });
        let arrays: Vec<_> = arrays.collect();
        if arrays.len() != values.len() {
            return Err(unsupported("WITH ORDINALITY for this function"));
        }
        let arrays = arrays.into_iter().zip(values).map(|(array, value)| Typed::new(array, value.ty.array()));
        Ok(Named::new("ordinality", self.elements(lists::ordinals(arrays.collect()))))
    }

    /// A series between constant integers is produced in batches, and so can have any length.
    fn constant_series(
        &mut self,
        function: &TableFunction<'_>,
        arguments: &[Typed],
    ) -> Result<Option<(LogicalPlan, Typed)>> {
        let name = "generate_series";
        let applies = |ty: &Type| ty.is_integer() && function.name == name && !function.has_ordinality;
        let Some(ty) = Type::common(arguments).filter(applies) else { return Ok(None) };

        let mut numbers = Vec::new();
        for argument in self.unify(arguments.to_vec())? {
            let wide = self.cast(argument, &DataType::Int64.into())?;
            let Some(ScalarValue::Int64(Some(number))) = evaluate(&wide.expr)? else { return Ok(None) };
            numbers.push(number);
        }
        let (start, end, step) = match numbers[..] {
            [start, end] => (start, end, 1),
            [start, end, step] if step != 0 => (start, end, step),
            _ => return Ok(None),
        };

        let schema = Arc::new(Schema::new(vec![Field::new("value", DataType::Int64, false)]));
        let series = GenSeriesArgs::Int64Args { start, end, step, include_end: true, name };
        let mut relation = self.scan(name, Arc::new(GenerateSeriesTable::new(schema, series)))?;
        let number = self.cast(relation.columns.remove(0).value, &ty)?;
        Ok(Some((relation.plan, number)))
    }
}
