//! The relations and functions that a statement can name.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use datafusion::catalog::TableProvider;
use datafusion::execution::{SessionState, SessionStateBuilder, SessionStateDefaults};
use datafusion::prelude::SessionConfig;
use datafusion::sql::sqlparser::ast::Statement;
use highwater_sql_engine::{Ends, Platform};

use super::rules;
use crate::catalog::Catalog;
use crate::dialect::moving_sum;
use crate::functions::Functions;
use crate::notices::Notices;
use crate::{Context, DATABASE, Result, SqlState, relations};

/// What stays the same each time that one statement is bound.
pub(super) struct Environment {
    pub context: Context,
    pub catalog: Catalog,
    pub functions: Functions,
    pub notices: Notices,
    /// It has no file formats, table factories or table functions.
    pub state: SessionState,
    /// Those that the statement mentions.
    pub pseudocolumns: Vec<&'static str>,
    /// All uses of a relation share a provider, and so read the same offsets.
    relations: RefCell<BTreeMap<String, Arc<dyn TableProvider>>>,
    ends: Arc<Ends>,
}

impl Environment {
    pub fn new(context: &Context, statement: &Statement, pseudocolumns: Vec<&'static str>) -> Result<Self> {
        let mut config = SessionConfig::new();
        let options = config.options_mut();
        options.execution.time_zone = Some(context.time_zone().to_owned());
        // That check also compares the marks of fields, which the optimiser does not keep.
        options.execution.skip_physical_aggregate_schema_check = true;

        let catalog = Catalog::new(context, statement);
        let mut builder = SessionStateBuilder::new()
            .with_config(config)
            .with_optimizer_rules(rules::logical())
            .with_physical_optimizer_rules(rules::physical())
            .with_aggregate_functions(SessionStateDefaults::default_aggregate_functions())
            .with_window_functions(SessionStateDefaults::default_window_functions());
        builder.aggregate_functions().get_or_insert_default().push(moving_sum::function());
        catalog.install(&mut builder);

        let notices = Notices::default();
        Ok(Self {
            context: context.clone(),
            catalog,
            functions: Functions::new(context, notices.clone())?,
            notices,
            state: builder.build(),
            pseudocolumns,
            relations: RefCell::default(),
            ends: Arc::default(),
        })
    }

    /// The relation of a qualified name. Without a platform it finds only those that it has found before.
    pub fn table(&self, platform: Option<&dyn Platform>, path: &[String]) -> Result<Arc<dyn TableProvider>> {
        let missing =
            || SqlState::UNDEFINED_TABLE.error(format_args!("relation \"{}\" does not exist", path.join(".")));
        let (schema, name) = match path {
            [name] => (None, name),
            [schema, name] => (Some(schema.as_str()), name),
            [database, schema, name] if database == DATABASE => (Some(schema.as_str()), name),
            _ => return Err(missing()),
        };
        if let Some(table) = self.catalog.table(schema, name) {
            return Ok(table);
        }
        if schema.is_some_and(|schema| schema != "public") {
            return Err(missing());
        }

        let mut known = self.relations.borrow_mut();
        if let Some(platform) = platform
            && !known.contains_key(name)
            && let Some(table) =
                relations::find(&self.context, platform, name, &self.pseudocolumns, &self.notices, &self.ends)?
        {
            table.declare_structs(self.functions.structs());
            known.insert(name.clone(), Arc::new(table));
        }
        known.get(name).cloned().ok_or_else(missing)
    }
}
