//! Keeps a reset of the offsets from publishing an excluded column, whose former names only the offsets have.

use highwater_connect_api::{Access, Error, Pattern, Result};
use highwater_connect_capture::is_plain;

use crate::connection::Connection;
use crate::settings::Settings;

const KEY: &str = "column.exclude.list";
const COLUMNS: &str = "SELECT CONCAT(table_schema, '.', table_name, '.', column_name) FROM information_schema.columns";

/// Fails if a plain name in the exclude list matches no column.
pub async fn check_reset(settings: &Settings, access: &Access) -> Result<()> {
    let entries: Vec<_> = settings.common.config.list(KEY).into_iter().filter(|entry| is_plain(entry)).collect();
    if entries.is_empty() {
        return Ok(());
    }

    let columns = Connection::open(settings, access).await?.query(COLUMNS).await?;
    for entry in entries {
        let pattern = Pattern::ignoring_case(entry.trim())?;
        if !columns.iter().any(|column| pattern.matches(&column.text(0))) {
            return Err(Error::config(format_args!("{entry} of {KEY} matches nothing")).with_remedy(
                "If the column or its table was renamed, list the new name. Otherwise remove the entry.",
            ));
        }
    }
    Ok(())
}
