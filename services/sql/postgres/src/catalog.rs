//! `pg_catalog` and `information_schema`, as tables that are planned and run like any other.
//!
//! * `definitions` has their columns and `rows` their rows, which come from the statement's `snapshot`.
//! * `table` and `narrowing` find out which relations a statement asks about, so that no other topic is sampled.
//! * `functions`, `objects` and `casts` are the system functions and the types such as `regclass`.
//! * `binary_io` has the functions by which drivers recognise types.
//! * `pruning` removes the parts of a statement that cannot have rows.
//!
//! Invariants:
//! * A relation is listed only if the caller may describe its topic.
//! * The brokers are asked only while a statement is planned, and only about what it uses.
//!
//! Deliberately absent: any recognition of a client's query by its text.

mod binary_io;
mod casts;
mod definitions;
mod functions;
mod keywords;
mod narrowing;
mod objects;
mod pruning;
mod rows;
mod snapshot;
mod table;

use std::sync::Arc;

use datafusion::catalog::TableProvider;
use datafusion::execution::SessionStateBuilder;
use datafusion::sql::sqlparser::ast::Statement;

use self::definitions::Definition;
use self::narrowing::Narrowing;
use self::snapshot::Snapshot;
use self::table::SystemTable;
use crate::{Context, Result};

/// The catalog for one statement.
pub(crate) struct Catalog {
    snapshot: Arc<Snapshot>,
}

impl Catalog {
    pub fn new(context: &Context, statement: &Statement) -> Self {
        Self { snapshot: Arc::new(Snapshot::new(context.clone(), binary_io::is_mentioned(statement))) }
    }

    /// Prepares a statement for the planner, and fetches what its system functions will need.
    pub fn rewrite(&self, statement: &mut Statement) -> Result<()> {
        pruning::rewrite(statement, self.snapshot.lists_functions);
        keywords::rewrite(statement);
        casts::rewrite(statement)?;
        functions::prefetch(statement, &self.snapshot)
    }

    /// Adds the system functions, and the optimiser's rule for joins of system tables.
    pub fn install(&self, builder: &mut SessionStateBuilder) {
        builder.scalar_functions().get_or_insert_default().extend(functions::all(&self.snapshot));
        builder.optimizer_rules().get_or_insert_default().push(Arc::new(Narrowing));
    }

    /// The system table of this name. Without a schema it is looked for in `pg_catalog`.
    pub fn table(&self, schema: Option<&str>, name: &str) -> Option<Arc<dyn TableProvider>> {
        Some(Arc::new(SystemTable::new(Definition::find(schema, name)?, Arc::clone(&self.snapshot))))
    }
}
