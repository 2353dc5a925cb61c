//! Finds entries of the exclude lists that do not hide what their author is likely to mean.

use std::collections::BTreeSet;

use highwater_connect_api::{Context, Error, Pattern, Result, WarningKind, Warnings};
use highwater_connect_capture::is_plain;

use crate::catalog::{ANCESTORS, Listed};
use crate::connection::{Connection, malformed};
use crate::settings::Settings;

const TABLES: &str = "table.exclude.list";
const COLUMNS: &str = "column.exclude.list";
const TABLE_NAME: &str = "n.nspname || '.' || c.relname";
const FROM_TABLES: &str = "FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace \
                           WHERE c.relkind IN ('r', 'p') AND c.oid >= 16384";

/// Raises or clears the warning of each list.
pub async fn report(
    connection: &mut Connection,
    settings: &Settings,
    captured: &[Listed],
    warnings: &Warnings,
) -> Result<()> {
    let of_tables = match bypassed(connection, settings, captured).await? {
        Some(problem) => Some(problem),
        None => unmatched(connection, settings, TABLES, TABLE_NAME).await?,
    };
    let of_columns = unmatched_column(connection, settings).await?;

    for (key, problem) in [(TABLES, of_tables), (COLUMNS, of_columns)] {
        match problem {
            Some(problem) => warnings.raise(WarningKind::Other, key, problem),
            None => warnings.clear(WarningKind::Other, key),
        }
    }
    Ok(())
}

/// The problem of an excluded table whose rows are captured under the name of a partition, or of its root.
pub async fn bypassed(connection: &mut Connection, settings: &Settings, captured: &[Listed]) -> Result<Option<Error>> {
    if settings.config.list(TABLES).is_empty() {
        return Ok(None);
    }

    let captured: BTreeSet<_> = captured.iter().map(Listed::to_string).collect();
    let sql =
        format!("SELECT to_json({ANCESTORS} || (n.nspname || '.' || c.relname)) {FROM_TABLES} AND c.relispartition");
    for row in connection.query(&sql).await? {
        let family: Vec<String> = serde_json::from_str(row.text(0)).map_err(malformed)?;
        let excluded = family.iter().find(|name| settings.common.excludes(name));
        if let Some((excluded, other)) = excluded.zip(family.iter().find(|name| captured.contains(*name))) {
            let problem = Error::config(format_args!("{TABLES} has {excluded}, whose rows are captured as {other}"));
            return Ok(Some(problem.with_remedy("Exclude both or neither, or change publish.via.partition.root.")));
        }
    }
    Ok(None)
}

/// Keeps a reset of the offsets from publishing an excluded column, whose former names only the offsets have.
pub async fn check_reset(settings: &Settings, context: &Context) -> Result<()> {
    if !settings.config.list(COLUMNS).into_iter().any(is_plain) {
        return Ok(());
    }

    let mut connection = Connection::open(&settings.server, context, false).await?;
    let Some(problem) = unmatched_column(&mut connection, settings).await? else { return Ok(()) };
    Err(problem.with_remedy("If the column or its table was renamed, list the new name. Otherwise remove the entry."))
}

/// The problem of an excluded column that does not exist, perhaps because it or its table was renamed.
async fn unmatched_column(connection: &mut Connection, settings: &Settings) -> Result<Option<Error>> {
    let column = "unnest(ARRAY(SELECT attname FROM pg_attribute WHERE attrelid = c.oid AND attnum > 0))";
    unmatched(connection, settings, COLUMNS, &format!("{TABLE_NAME} || '.' || {column}")).await
}

/// The problem of a plain name in a list that is not among `names`, an expression on each table.
async fn unmatched(connection: &mut Connection, settings: &Settings, key: &str, names: &str) -> Result<Option<Error>> {
    let entries: Vec<_> = settings.config.list(key).into_iter().filter(|entry| is_plain(entry)).collect();
    if entries.is_empty() {
        return Ok(None);
    }

    let rows = connection.query(&format!("SELECT {names} {FROM_TABLES}")).await?;
    for entry in entries {
        let pattern = Pattern::ignoring_case(entry)?;
        if !pattern.matches_any(rows.iter().map(|row| row.text(0)))? {
            let remedy = "Start it with the schema. After a rename, list the new name before you reset the offsets.";
            return Ok(Some(Error::config(format_args!("{entry} of {key} matches nothing")).with_remedy(remedy)));
        }
    }
    Ok(None)
}
