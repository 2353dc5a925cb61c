//! Repairs the captured tables that foreign keys change without an event in the binlog.
//!
//! `InnoDB` performs `CASCADE` and `SET NULL` below the layer that logs rows. So the binlog has only the parent's change,
//! and does not show whether any row referred to it.
//!
//! * A table is repaired after each logged change that can reach it, through any number of tables, captured or not.
//! * A repair sends no deletes to the table's topic. So a change that can remove rows first needs the operator's consent.
//! * What is unknown about a table is assumed to cascade.
//!
//! Deliberately absent: records for the cascaded changes themselves, which would need the rows of every child.

mod graph;

use std::collections::BTreeSet;

use highwater_connect_api::{Error, Result, WarningKind};

pub use self::graph::Effect;
use self::graph::{Columns, Graph};
use crate::binlog::{Operation, Rows};
use crate::connection::{DENIED, MISSING};
use crate::definitions;
use crate::schema::{TableDefinition, TableName, Validity};
use crate::shared::Shared;
use crate::snapshot::{Overlay, Progress};
use crate::types::changed_columns;

/// Starts the subjects of the warnings about parents that the user cannot see.
const HIDDEN_PARENT: &str = "hidden parent: ";

/// The foreign keys that lead to captured tables, as of the stream's position.
#[derive(Default)]
pub struct Cascades {
    graph: Graph,
    /// The version of the history from which the graph is built.
    version: Option<u64>,
}

impl Cascades {
    /// Follows the history. It is called only before a change that may cascade, so a run of DDL costs nothing.
    pub async fn update(&mut self, shared: &mut Shared) -> Result<()> {
        if self.version != Some(shared.history.version) {
            let tables = Box::pin(find_ancestry(shared)).await?;
            self.graph = Graph::new(shared.history.catalog(), &tables);
            self.version = Some(shared.history.version);
        }
        Ok(())
    }

    /// Whether it matters which columns an update of a table changes.
    pub fn watches_updates(&self, name: &TableName) -> bool {
        self.graph.reacts_to_updates(name)
    }

    /// Takes the updates or deletes of any table.
    pub fn handle_rows(
        &self,
        name: &TableName,
        table_map: &[u8],
        rows: &Rows,
        snapshot: Option<&Progress>,
        shared: &mut Shared,
    ) -> Result<()> {
        if !self.graph.is_parent(name) {
            return Ok(());
        }

        let definition = shared.history.catalog().table(name);
        let effect = if rows.operation == Operation::Delete {
            Effect::Delete
        } else if definition.is_some_and(|table| table.is_versioned) {
            // MariaDB logs a delete in such a table as an update.
            Effect::Any
        } else if self.watches_updates(name) {
            let readable = definition.filter(|_| rows.is_complete);
            let changed = readable.and_then(|table| changed_columns(table, table_map, &rows.images));
            Effect::Update(changed.map_or(Columns::Unknown, Columns::Known))
        } else {
            return Ok(());
        };
        self.handle_effect(name, effect, snapshot, shared)
    }

    /// Repairs the captured tables that a change of `parent` can reach.
    pub fn handle_effect(
        &self,
        parent: &TableName,
        effect: Effect,
        snapshot: Option<&Progress>,
        shared: &mut Shared,
    ) -> Result<()> {
        // A view without a lock may lack the transactions that were committing when it began.
        let is_in_later_views = !shared.overlay.as_ref().is_some_and(Overlay::has_reached_uncertain);

        for (child, damage) in self.graph.reach(parent, effect) {
            let awaits_snapshot = is_in_later_views && snapshot.is_some_and(|progress| progress.awaits(child, shared));
            if awaits_snapshot || !shared.settings.captures(child) {
                continue;
            }

            let table = child.to_string();
            let reason = format!("a change of {parent} can cascade into it without an event in the binlog");
            if damage.removes_keys && !shared.settings.accepts_cascades(&table) {
                return Err(Error::config(format_args!("table {table} may have lost rows, since {reason}")).with_remedy(
                    "Set cascade.handling.mode=repair: Highwater's sinks then delete such rows, and other consumers \
                     keep them. If its copies may differ, add the table to repair.exclude.list instead.",
                ));
            }

            if damage.has_updates {
                shared.incremental.note_missing_rows(&table, &format!("Table {table} may differ, since {reason}."));
            } else {
                shared.incremental.note_extra_rows(&table, &reason);
            }
        }
        Ok(())
    }
}

/// The captured tables that foreign keys may change, and all tables from which a cascade can reach them.
async fn find_ancestry(shared: &mut Shared) -> Result<BTreeSet<TableName>> {
    let may_react = |table: &TableDefinition| lacks_keys(table) || !table.reacting_keys().is_empty();
    let children = shared.history.catalog().existing().filter(|(_, table)| may_react(table));
    let mut unvisited: Vec<_> =
        children.map(|(name, _)| name).filter(|name| shared.settings.captures(name)).cloned().collect();

    let mut tables = BTreeSet::new();
    while let Some(name) = unvisited.pop() {
        if !tables.insert(name.clone()) {
            continue;
        }

        // A captured parent without a definition does not exist yet, as while a dump is restored.
        let known = shared.history.catalog().last_known(&name).filter(|table| table.validity != Validity::Dropped);
        if known.map_or_else(|| !shared.settings.captures(&name), lacks_keys) {
            read_keys(&name, shared).await?;
        }

        let keys = shared.history.catalog().last_known(&name).map(TableDefinition::reacting_keys);
        unvisited.extend(keys.unwrap_or_default().iter().map(|key| key.parent.clone()));
    }

    let is_ancestor = |parent: &str| tables.iter().any(|name| name.to_string() == parent);
    let still_holds = |subject: &str| subject.strip_prefix(HIDDEN_PARENT).is_none_or(is_ancestor);
    shared.context.warnings.retain(WarningKind::UncapturedTable, still_holds);
    Ok(tables)
}

fn lacks_keys(table: &TableDefinition) -> bool {
    table.foreign_keys.is_none() || table.validity == Validity::Outdated
}

/// Adds the keys that a table has now. `SHOW CREATE TABLE` needs no privilege beyond those that capture has.
async fn read_keys(name: &TableName, shared: &mut Shared) -> Result<()> {
    let shown = match definitions::show_text(&mut shared.connection, name).await {
        Ok(ddl) => definitions::parse(&ddl, &shared.server, name),
        Err(_) if shared.connection.has_failed_with(MISSING) => return Ok(()),
        Err(error) if shared.connection.has_failed_with(DENIED) => Err(error),
        Err(error) => return Err(error),
    };

    let subject = format!("{HIDDEN_PARENT}{name}");
    match shown {
        Ok(shown) => {
            shared.history.add_foreign_keys(name, shown.definition.reacting_keys());
            shared.context.warnings.clear(WarningKind::UncapturedTable, &subject);
        }
        // It is a view, or else fails the task with its first row.
        Err(_) if shared.settings.captures(name) => {}
        Err(error) => {
            let message = format_args!(
                "Cascades through {name} into captured tables are missed, since its foreign keys cannot be read: {}. \
                 Grant SELECT on the table, and restart the task.",
                error.cause
            );
            shared.context.warnings.raise(WarningKind::UncapturedTable, &subject, message);
        }
    }
    Ok(())
}
