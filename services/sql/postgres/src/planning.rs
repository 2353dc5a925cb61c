//! Turns a statement into a logical plan, with PostgreSQL's rules for names and types.
//!
//! DataFusion's own SQL planner is not used: it resolves names and types differently, and ignores some clauses.
//!
//! * `preparation` names the result columns, and corrects the parser's precedences.
//! * `binder` holds the scopes. `query`, `set_operations`, `select`, `grouping`, `from` and `sets` plan the clauses.
//! * `expression`, `operators`, `calls`, `aggregates` and `windows` plan the expressions.
//! * `subqueries` and `decorrelation` turn subqueries into joins. `materialized` runs a `WITH` query once.
//! * `guards`, `rules` and `barrier` keep DataFusion's optimiser from changing results.
//!
//! Invariants:
//! * Each column of a plan has a name of its own, such as `id#3`. The names that a statement uses are only in scopes.
//! * Syntax that is not implemented is rejected.

mod aggregates;
mod barrier;
mod binder;
mod calls;
mod decorrelation;
mod environment;
mod expression;
mod from;
mod grouping;
mod guards;
mod limits;
mod materialized;
mod nodes;
mod operators;
mod preparation;
mod query;
mod rules;
mod select;
mod set_operations;
mod sets;
mod subqueries;
mod windows;

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, FieldRef};
use datafusion::common::ScalarValue;
use datafusion::execution::SessionState;
use datafusion::logical_expr::{LogicalPlan, LogicalPlanBuilder, lit};
use datafusion::sql::sqlparser::ast::{self, DescribeAlias, Statement};
use highwater_sql_engine::Platform;

pub(crate) use self::aggregates::is_aggregate;
use self::binder::Binder;
pub(crate) use self::calls::arguments_of;
use self::environment::Environment;
pub(crate) use self::materialized::Materialized;
use crate::dialect::{Type, Typed, Typing, unsupported};
use crate::error::contain;
use crate::{Context, Cursor, Result, SqlState, functions};

/// A planned SELECT or EXPLAIN. It runs once, so that each execution has the present permissions and columns.
pub struct Query {
    environment: Environment,
    statement: Statement,
    /// With NULL for each parameter.
    plan: LogicalPlan,
    columns: Vec<FieldRef>,
    parameters: Vec<FieldRef>,
}

impl Query {
    /// Plans a statement. `declared` has the types that the client has given its first parameters.
    ///
    /// # Errors
    /// It is not a query, is invalid, or names a relation that the caller may not see.
    pub fn plan(
        context: &Context,
        platform: &dyn Platform,
        mut statement: Statement,
        declared: &[Option<FieldRef>],
    ) -> Result<Self> {
        contain(|| {
            query_of(&statement)?;
            let mentions = preparation::prepare(&mut statement);
            let environment = Environment::new(context, &statement, mentions.pseudocolumns)?;
            environment.catalog.rewrite(&mut statement)?;
            functions::rewrite(&mut statement)?;

            let mut values = Vec::new();
            for index in 0..mentions.parameter_count.max(declared.len()) {
                values.push(match declared.get(index) {
                    Some(Some(field)) => null_of(Type::of(field))?,
                    _ => Typed { typing: Typing::Parameter(Default::default()), ..Typed::untyped(None) },
                });
            }
            // The type that one use gives a parameter also applies to its earlier uses.
            if values.iter().any(Typed::is_untyped) {
                bind(&statement, Binder::new(&environment, Some(platform), &values))?;
                values = values.iter().map(|value| null_of(inferred_type(value))).collect::<Result<_>>()?;
            }

            let (plan, columns) = bind(&statement, Binder::new(&environment, Some(platform), &values))?;
            let parameters = values.iter().map(|value| Arc::new(value.ty.field(""))).collect();
            Ok(Self { environment, statement, plan, columns, parameters })
        })
    }

    /// The names and types of its result's columns, as a client gets them. The scale of a `numeric` may still depend on
    /// the parameters.
    pub fn columns(&self) -> &[FieldRef] {
        &self.columns
    }

    /// The types of its parameters, declared or inferred.
    pub fn parameters(&self) -> &[FieldRef] {
        &self.parameters
    }

    /// Starts it, with a value of each parameter's type. A `numeric` may have any precision and scale.
    ///
    /// # Errors
    /// It cannot be optimised, or a relation cannot be read.
    pub fn execute(self, values: Vec<ScalarValue>) -> Result<Cursor> {
        contain(|| {
            let mut plan = self.plan;
            if !self.parameters.is_empty() {
                let mut constants = Vec::new();
                for (value, field) in values.into_iter().zip(&self.parameters) {
                    let ty = Type { data: value.data_type(), ..Type::of(field) };
                    constants.push(Typed::new(lit(value), ty));
                }
                (plan, _) = bind(&self.statement, Binder::new(&self.environment, None, &constants))?;
            }

            let plan = optimize(&self.environment.state, plan)?;
            Cursor::new(&self.environment.context, self.environment.state, plan, self.environment.notices)
        })
    }
}

fn optimize(state: &SessionState, plan: LogicalPlan) -> Result<LogicalPlan> {
    limits::check_inlining(&plan)?;
    let plan = guards::guard_totals(plan)?;
    guards::guard_filters(state.optimize(&plan)?)
}

fn null_of(ty: Type) -> Result<Typed> {
    Ok(Typed::new(lit(ScalarValue::try_new_null(&ty.data)?), ty))
}

fn inferred_type(parameter: &Typed) -> Type {
    match &parameter.typing {
        Typing::Parameter(inferred) => inferred.get().cloned().unwrap_or_else(|| DataType::Utf8.into()),
        Typing::Fixed | Typing::Literal => parameter.ty.clone(),
    }
}

fn query_of(statement: &Statement) -> Result<&ast::Query> {
    let explained = match statement {
        Statement::Explain { describe_alias: DescribeAlias::Explain, statement, .. } => statement,
        other => other,
    };
    let Statement::Query(query) = explained else { return Err(read_only()) };
    Ok(query)
}

fn read_only() -> crate::Error {
    SqlState::READ_ONLY_SQL_TRANSACTION.error("this database is read-only: only queries are allowed")
}

fn bind(statement: &Statement, mut binder: Binder<'_>) -> Result<(LogicalPlan, Vec<FieldRef>)> {
    let relation = binder.query(query_of(statement)?)?;
    let plan = nodes::project(relation.plan.clone(), Typed::exprs(relation.values()))?;
    let Statement::Explain { analyze, verbose, format, options, .. } = statement else {
        let columns = relation.columns.iter().map(|column| Arc::new(column.value.ty.field(&column.name)));
        return Ok((plan, columns.collect()));
    };

    let mut analyze = *analyze;
    let mut verbose = *verbose;
    for option in options.iter().flatten().map(ToString::to_string).chain(format.map(|format| format.to_string())) {
        match option.to_lowercase().trim_end_matches(" true") {
            "analyze" => analyze = true,
            "verbose" => verbose = true,
            "format text" => {}
            _ => return Err(unsupported(format_args!("the option {option} of EXPLAIN"))),
        }
    }
    let plan = LogicalPlanBuilder::from(plan).explain(verbose, analyze)?.build()?;
    let columns = plan.schema().fields().to_vec();
    Ok((plan, columns))
}
