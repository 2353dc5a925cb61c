//! What DataFusion lacks or does differently.

use datafusion::execution::SessionStateBuilder;
use datafusion::sql::sqlparser::ast::Statement;

use crate::{Context, Result};

pub(crate) fn rewrite(_statement: &mut Statement) -> Result<()> {
    Ok(())
}

pub(crate) fn install(_builder: &mut SessionStateBuilder, _context: &Context) {}
