//! Guards against publishing an excluded column under a name that the exclude list does not have.

use highwater_connect_api::{Access, Error, Pattern, Result};
use highwater_connect_capture::is_plain;

use crate::connection::Connection;
use crate::online_migration::is_migration_leftover;
use crate::schema::TableName;
use crate::settings::Settings;
use crate::shared::Shared;

const KEY: &str = "column.exclude.list";
const COLUMNS: &str = "SELECT CONCAT(table_schema, '.', table_name, '.', column_name) FROM information_schema.columns";

impl Shared {
    /// Adds a table's excluded columns to [`Self::excluded_names`], and notes those that the list does not name.
    pub fn note_excluded_names(&mut self, name: &TableName) {
        // A pattern may hide all columns of a migration's copy.
        let common = &self.settings.common;
        if !common.config.is_set(KEY) || is_migration_leftover(&name.table) {
            return;
        }

        let catalog = self.history.catalog();
        let Some(table) = catalog.last_known(name) else { return };
        let mut columns = Vec::new();
        for column in &table.columns {
            let aliases = catalog.column_aliases(name, table, column);
            let origin = aliases.into_iter().find(|alias| common.columns.excludes(alias));
            if let Some(origin) = &origin {
                for column_name in column.former_names.iter().chain([&column.name]) {
                    self.excluded_names.insert(column_name, origin);
                }

                let qualified = format!("{name}.{}", column.name);
                if self.settings.captures(name) && common.columns.allows(&qualified) {
                    self.namesakes.set_withheld(qualified, true);
                }
            }
            columns.push((column.name.as_str(), origin));
        }
        self.excluded_names.insert_table(&name.to_string(), columns);
    }
}

/// Rejects a reset of the offsets if a plain name in the exclude list matches no column. Only they have former names.
pub async fn check_reset(settings: &Settings, access: &Access) -> Result<()> {
    let entries: Vec<_> = settings.common.config.list(KEY).into_iter().filter(|entry| is_plain(entry)).collect();
    if entries.is_empty() {
        return Ok(());
    }

    let columns = Connection::open(settings, access).await?.query(COLUMNS).await?;
    for entry in entries {
        let pattern = Pattern::ignoring_case(entry.trim())?;
        if !pattern.matches_any(columns.iter().map(|column| column.text(0)))? {
            return Err(Error::config(format_args!("{entry} of {KEY} matches nothing")).with_remedy(
                "If the column or its table was renamed, list the new name. Otherwise remove the entry.",
            ));
        }
    }
    Ok(())
}
