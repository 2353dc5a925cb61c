//! `pg_catalog` and `information_schema`.

use std::sync::Arc;

use datafusion::catalog::TableProvider;
use datafusion::execution::SessionStateBuilder;
use datafusion::sql::sqlparser::ast::Statement;

use crate::{Context, Result};

/// The catalog for one statement.
pub(crate) struct Catalog;

impl Catalog {
    pub fn new(_context: &Context) -> Self {
        Self
    }

    pub fn rewrite(&self, _statement: &mut Statement) -> Result<()> {
        Ok(())
    }

    pub fn install(&self, _builder: &mut SessionStateBuilder) {}

    pub fn table(&self, _schema: Option<&str>, _name: &str) -> Result<Option<Arc<dyn TableProvider>>> {
        Ok(None)
    }
}
