//! Turns a statement into a logical plan.

use std::sync::Arc;

use datafusion::arrow::datatypes::FieldRef;
use datafusion::catalog::MemorySchemaProvider;
use datafusion::common::config::Dialect;
use datafusion::common::{ScalarValue, TableReference};
use datafusion::execution::context::SQLOptions;
use datafusion::execution::{SessionState, SessionStateBuilder};
use datafusion::logical_expr::LogicalPlan;
use datafusion::prelude::SessionConfig;
use datafusion::sql::parser;
use datafusion::sql::sqlparser::ast::Statement;
use futures::executor::block_on;
use highwater_sql_engine::Platform;

use crate::catalog::Catalog;
use crate::error::contain;
use crate::{Context, Cursor, DATABASE, Result, SqlState, dialect, functions, relations};

/// A planned SELECT or EXPLAIN. It runs once, so that each execution has the present permissions and columns.
pub struct Query {
    context: Context,
    state: SessionState,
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
            let catalog = Catalog::new(context);
            catalog.rewrite(&mut statement)?;
            functions::rewrite(&mut statement)?;
            dialect::rewrite(&mut statement)?;

            let state = new_state(context, &catalog);
            let statement = parser::Statement::Statement(Box::new(statement));
            for reference in state.resolve_table_references(&statement)? {
                register(&state, context, platform, &catalog, &reference)?;
            }
            let plan = block_on(state.statement_to_plan(statement))?;
            SQLOptions::new()
                .with_allow_ddl(false)
                .with_allow_dml(false)
                .with_allow_statements(false)
                .verify_plan(&plan)?;

            let columns = plan.schema().fields().to_vec();
            let parameters = declared.iter().flatten().cloned().collect();
            Ok(Self { context: context.clone(), state, plan, columns, parameters })
        })
    }

    /// The names and types of its result's columns, as a client gets them.
    pub fn columns(&self) -> &[FieldRef] {
        &self.columns
    }

    /// The types of its parameters, declared or inferred.
    pub fn parameters(&self) -> &[FieldRef] {
        &self.parameters
    }

    /// Starts it, with a value of each parameter's type.
    ///
    /// # Errors
    /// It cannot be optimised, or a relation cannot be read.
    pub fn execute(self, values: Vec<ScalarValue>) -> Result<Cursor> {
        contain(|| {
            let plan = self.state.optimize(&self.plan.with_param_values(values)?)?;
            Cursor::new(&self.context, self.state, plan)
        })
    }
}

fn new_state(context: &Context, catalog: &Catalog) -> SessionState {
    let mut config = SessionConfig::new().with_default_catalog_and_schema(DATABASE, "public");
    let options = config.options_mut();
    options.sql_parser.dialect = Dialect::PostgreSQL;
    options.sql_parser.parse_float_as_decimal = true;
    options.sql_parser.map_string_types_to_utf8view = false;
    options.execution.time_zone = Some(context.time_zone().to_owned());

    let mut builder = SessionStateBuilder::new_with_default_features().with_config(config);
    builder.file_formats().take();
    builder.table_factories().take();
    dialect::install(&mut builder, context);
    catalog.install(&mut builder);
    builder.build()
}

fn register(
    state: &SessionState,
    context: &Context,
    platform: &dyn Platform,
    catalog: &Catalog,
    reference: &TableReference,
) -> Result<()> {
    let name = reference.table();
    let schema = reference.schema().unwrap_or("public");
    let mut table = catalog.table(reference.schema(), name)?;
    if table.is_none() && schema == "public" {
        table = relations::find(context, platform, name, &[])?;
    }
    let Some(table) = table else {
        if state.table_functions().contains_key(name) {
            return Ok(());
        }
        return Err(SqlState::UNDEFINED_TABLE.error(format_args!("relation \"{reference}\" does not exist")));
    };

    let database = state.catalog_list().catalog(DATABASE).expect("the state has its default catalog");
    let tables = database.schema(schema).unwrap_or_else(|| Arc::new(MemorySchemaProvider::new()));
    if !tables.table_exist(name) {
        tables.register_table(name.to_owned(), table)?;
    }
    database.register_schema(schema, tables)?;
    Ok(())
}
