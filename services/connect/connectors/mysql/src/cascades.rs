//! Repairs the captured tables that foreign keys change without an event in the binlog.
//!
//! `InnoDB` performs `CASCADE` and `SET NULL` below the layer that logs rows. So the binlog has only the parent's change,
//! and does not show whether any row referred to it.
//!
//! * A table is repaired after each logged change that can reach it, through any number of tables, captured or not.
//! * A repair sends no deletes to the table's topic. So a change that can remove rows first needs the operator's consent.
//! * What is unknown about a table is assumed to cascade. So a *hidden* table, whose foreign keys the user cannot read,
//!   may be the child of any other.
//! * A cascade from a database that the binlog lacks would leave no trace, so the task stops before it can happen.
//!
//! Deliberately absent: records for the cascaded changes themselves, which would need the rows of every child.

mod graph;

use std::collections::BTreeSet;

use highwater_connect_api::{Error, Result};

pub use self::graph::Effect;
use self::graph::{Columns, Damage, Graph};
use crate::binlog::{Operation, Rows};
use crate::connection::{DENIED, MISSING};
use crate::definitions;
use crate::schema::{TableDefinition, TableName, Validity};
use crate::server::{is_system_database, unlogged};
use crate::shared::Shared;
use crate::snapshot::{Overlay, Progress};
use crate::types::changed_columns;

/// The foreign keys that lead to captured tables, as of the stream's position.
#[derive(Default)]
pub struct Cascades {
    graph: Graph,
    hidden: BTreeSet<TableName>,
    /// The version of the history from which the graph is built.
    version: Option<u64>,
}

/// The captured tables that foreign keys may change, and all tables from which a cascade can reach them.
#[derive(Default)]
struct Ancestry {
    tables: BTreeSet<TableName>,
    hidden: BTreeSet<TableName>,
}

impl Cascades {
    /// Follows the history. It is called only before a change that may cascade, so a run of DDL costs nothing.
    pub async fn update(&mut self, shared: &mut Shared) -> Result<()> {
        if self.version != Some(shared.history.version) {
            let Ancestry { tables, hidden } = Box::pin(find_ancestry(shared)).await?;
            self.graph = Graph::new(shared.history.catalog(), &tables);
            self.hidden = hidden;
            self.version = Some(shared.history.version);
        }
        Ok(())
    }

    /// Fails if a cascade into a captured table can start in a database that the binlog lacks.
    pub async fn check_origins(&mut self, shared: &mut Shared) -> Result<()> {
        if shared.server.filter.is_empty() || shared.server.logs_cascades() {
            return Ok(());
        }
        self.update(shared).await?;

        let Shared { server, settings, .. } = &*shared;
        let is_guarded = |child: &&TableName| settings.captures(child) && !settings.may_differ(&child.to_string());
        for parent in self.graph.parents().filter(|parent| server.filter.omits(&parent.database)) {
            if let Some(child) = self.graph.reach(parent, Effect::Any).into_keys().find(is_guarded) {
                let cause = format!("a change of {parent} can cascade into it, and the binlog lacks that database");
                return Err(unlogged(child, cause));
            }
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
        if !self.graph.is_parent(name) && self.hidden.is_empty() {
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
            Effect::Update(Columns::Unknown)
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
        // The server's own tables are nobody's parents, and managed servers write their heartbeats to them.
        for hidden in self.hidden.iter().filter(|hidden| *hidden != parent && !is_system_database(&parent.database)) {
            let passed_on = match effect {
                Effect::Update(_) => Effect::Update(Columns::Unknown),
                Effect::Delete | Effect::Any => Effect::Any,
            };
            for (child, damage) in self.graph.reach(hidden, passed_on) {
                let reason = format!(
                    "a change of {parent} may cascade into it through {hidden}, whose foreign keys cannot be read \
                     (grant SELECT on that table, and restart the task)"
                );
                repair(child, damage, &reason, snapshot, shared)?;
            }
        }

        for (child, damage) in self.graph.reach(parent, effect) {
            let reason = format!("a change of {parent} can cascade into it without an event in the binlog");
            repair(child, damage, &reason, snapshot, shared)?;
        }
        Ok(())
    }
}

/// Repairs a table if it is captured. `reason` is a clause.
fn repair(
    name: &TableName,
    damage: Damage,
    reason: &str,
    snapshot: Option<&Progress>,
    shared: &mut Shared,
) -> Result<()> {
    // A view without a lock may lack the transactions that were committing when it began.
    let is_in_later_views = !shared.overlay.as_ref().is_some_and(Overlay::has_reached_uncertain);
    let awaits_snapshot = is_in_later_views && snapshot.is_some_and(|progress| progress.awaits(name, shared));
    if awaits_snapshot || !shared.settings.captures(name) {
        return Ok(());
    }

    let table = name.to_string();
    if damage.removes_keys && !shared.settings.accepts_cascades(&table) {
        return Err(Error::config(format_args!("table {table} may have lost rows, since {reason}")).with_remedy(
            "Set cascade.handling.mode=repair: Highwater's sinks then delete such rows, and other consumers keep \
             them. If its copies may differ, add the table to repair.exclude.list instead.",
        ));
    }

    if damage.has_updates {
        shared.incremental.note_missing_rows(&table, &format!("Table {table} may differ, since {reason}."));
    } else {
        shared.incremental.note_extra_rows(&table, reason);
    }
    Ok(())
}

async fn find_ancestry(shared: &mut Shared) -> Result<Ancestry> {
    let may_react = |table: &TableDefinition| lacks_keys(table) || !table.reacting_keys().is_empty();
    let children = shared.history.catalog().existing().filter(|(_, table)| may_react(table));
    let mut unvisited: Vec<_> =
        children.map(|(name, _)| name).filter(|name| shared.settings.captures(name)).cloned().collect();

    let mut ancestry = Ancestry::default();
    while let Some(name) = unvisited.pop() {
        if !ancestry.tables.insert(name.clone()) {
            continue;
        }

        // A captured parent without a definition does not exist yet, as while a dump is restored.
        let known = shared.history.catalog().last_known(&name).filter(|table| table.validity != Validity::Dropped);
        if known.map_or_else(|| !shared.settings.captures(&name), lacks_keys) && !read_keys(&name, shared).await? {
            ancestry.hidden.insert(name.clone());
        }

        let keys = shared.history.catalog().last_known(&name).map(TableDefinition::reacting_keys);
        unvisited.extend(keys.unwrap_or_default().iter().map(|key| key.parent.clone()));
    }
    Ok(ancestry)
}

fn lacks_keys(table: &TableDefinition) -> bool {
    table.foreign_keys.is_none() || table.validity == Validity::Outdated
}

/// Adds the keys that a table has now. Returns false if it is hidden.
async fn read_keys(name: &TableName, shared: &mut Shared) -> Result<bool> {
    let shown = match definitions::show_text(&mut shared.connection, name).await {
        Ok(ddl) => definitions::parse(&ddl, &shared.server, name).ok(),
        Err(_) if shared.connection.has_failed_with(MISSING) => return Ok(true),
        Err(_) if shared.connection.has_failed_with(DENIED) => None,
        Err(error) => return Err(error),
    };

    // A captured table that cannot be read is a view, or else fails the task with its first row.
    let Some(shown) = shown else { return Ok(shared.settings.captures(name)) };
    shared.history.add_foreign_keys(name, shown.definition.reacting_keys());
    Ok(true)
}
