//! Warns of foreign keys whose actions change captured tables without an event in the binlog.
//!
//! The keys come from `SHOW CREATE TABLE`, which needs no privilege beyond those that capture has.

use highwater_connect_api::{Result, WarningKind};

use crate::connection::{DENIED, MISSING};
use crate::definitions::show_text;
use crate::online_migration::is_migration_leftover;
use crate::schema::TableName;
use crate::shared::Shared;

const SUBJECT: &str = "cascading foreign keys";
/// Bounds the delay of one batch.
const CHECKS_MAX: usize = 64;
const NAMES_MAX: usize = 8;

/// Checks some of the tables that are new to the task or have changed, and updates the warning.
pub async fn maybe_check(shared: &mut Shared) -> Result<()> {
    if !shared.streams() {
        shared.history.unchecked.clear();
    }
    if shared.history.unchecked.is_empty() {
        return Ok(());
    }

    // MySQL 9.6 logs the actions, unless this variable leaves them to the engine.
    let is_logged = shared.server.variable("innodb_native_foreign_keys") == "OFF";
    for _ in 0..CHECKS_MAX {
        let Some(name) = shared.history.unchecked.pop_first() else { break };
        let is_captured = shared.settings.captures(&name);
        let is_cascading = is_captured && !is_logged && has_cascade(&name, shared).await?;
        let has_ended = shared.history.set_cascading(&name, is_cascading) && !is_cascading;

        // The copies stay wrong when the cause is gone.
        if has_ended && is_captured && !is_migration_leftover(&name.table) {
            shared.incremental.note_extra_rows(&name.to_string(), "it had a foreign key whose actions were not logged");
        }
    }
    report(shared);
    Ok(())
}

fn report(shared: &Shared) {
    let warnings = &shared.context.warnings;
    let tables = shared.history.cascading();
    if tables.is_empty() {
        return warnings.clear(WarningKind::Other, SUBJECT);
    }

    let mut names: Vec<_> = tables.iter().take(NAMES_MAX).map(ToString::to_string).collect();
    if tables.len() > NAMES_MAX {
        names.push(format!("and {} more", tables.len() - NAMES_MAX));
    }
    let message = format!(
        "The server does not log what CASCADE and SET NULL of foreign keys change in {}. Give the copies the same \
         foreign keys, or let the application change these rows itself. To repair a copy, run `highwater connect \
         snapshot SOURCE TABLE --replace`.",
        names.join(", ")
    );
    warnings.raise(WarningKind::Other, SUBJECT, message);
}

async fn has_cascade(name: &TableName, shared: &mut Shared) -> Result<bool> {
    let connection = &mut shared.connection;
    let ddl = match show_text(connection, name).await {
        Err(_) if connection.has_failed_with(MISSING) || connection.has_failed_with(DENIED) => return Ok(false),
        ddl => ddl?,
    };

    let text = String::from_utf8_lossy(&ddl);
    let constraints = text.lines().filter(|line| line.trim_start().starts_with("CONSTRAINT "));
    let mut actions = constraints.filter_map(|line| line.rsplit(')').next());
    Ok(actions.any(|actions| actions.contains("CASCADE") || actions.contains("SET NULL")))
}
