//! Warns of foreign keys whose actions change captured tables without an event in the binlog.
//!
//! The keys come from `SHOW CREATE TABLE`, which needs no privilege beyond those that capture has.

use std::collections::BTreeSet;

use highwater_connect_api::{Result, WarningKind};

use crate::connection::{DENIED, MISSING};
use crate::definitions::show_text;
use crate::schema::TableName;
use crate::shared::Shared;

const SUBJECT: &str = "cascading foreign keys";
/// Bounds the delay of one batch.
const CHECKS_MAX: usize = 64;
const NAMES_MAX: usize = 8;

/// The captured tables that have such a key.
#[derive(Default)]
pub struct Cascades(BTreeSet<TableName>);

impl Cascades {
    /// Checks some of the tables that are new to the task or have changed, and updates the warning.
    pub async fn maybe_check(&mut self, shared: &mut Shared) -> Result<()> {
        // MySQL 9.6 logs the actions, unless this variable leaves them to the engine.
        if !shared.streams() || shared.server.variable("innodb_native_foreign_keys") == "OFF" {
            shared.history.unchecked.clear();
        }
        if shared.history.unchecked.is_empty() {
            return Ok(());
        }

        for _ in 0..CHECKS_MAX {
            let Some(name) = shared.history.unchecked.pop_first() else { break };
            if shared.settings.captures(&name) && has_cascade(&name, shared).await? {
                self.0.insert(name);
            } else {
                self.0.remove(&name);
            }
        }
        self.report(shared);
        Ok(())
    }

    fn report(&self, shared: &Shared) {
        let warnings = &shared.context.warnings;
        if self.0.is_empty() {
            return warnings.clear(WarningKind::Other, SUBJECT);
        }

        let mut names: Vec<_> = self.0.iter().take(NAMES_MAX).map(ToString::to_string).collect();
        if self.0.len() > NAMES_MAX {
            names.push(format!("and {} more", self.0.len() - NAMES_MAX));
        }
        let message = format!(
            "The server does not log what CASCADE and SET NULL of foreign keys change in {}. Give the copies the same \
             foreign keys, or let the application change these rows itself.",
            names.join(", ")
        );
        warnings.raise(WarningKind::Other, SUBJECT, message);
    }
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
