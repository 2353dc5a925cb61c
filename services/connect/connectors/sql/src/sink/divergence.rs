//! Lasting warnings about a table that may differ from its source. A replacement of its rows ends them.

use std::time::Duration;

use highwater_connect_api::{Record, WarningKind, Warnings};
use tokio::time::sleep;

use super::change::Change;
use super::tables::Table;
use super::write::Write;
use crate::dialect::TableName;

const REPAIR: &str = "`highwater connect snapshot SOURCE TABLE --replace`";
/// How often, and how far apart, the task checks whether the worker has stored the end of the warnings.
const CHECKS_MAX: u32 = 100;
const CHECK_PAUSE: Duration = Duration::from_millis(50);

/// An event whose outcome depends on the order of records with different keys.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Hazard {
    Truncation,
    MovedValue,
}

impl Hazard {
    /// Reports that the event has occurred in a topic with several partitions. `table` is quoted.
    pub fn warn(self, table: &str, warnings: &Warnings) {
        let (event, preparation) = match self {
            Self::Truncation => ("it was truncated", ""),
            Self::MovedValue => (
                "a row with an unchanged large value has changed its key",
                " REPLICA IDENTITY FULL in the source prevents this.",
            ),
        };
        let message = format!(
            "{table} may differ from its source: {event}, and other partitions of its topic may have been ahead or \
             behind. Run {REPAIR}.{preparation}"
        );
        warnings.raise_lasting(WarningKind::Other, table, message);
    }
}

/// Reports a truncation that is not applied. `obstacle` has the cause and the remedy.
pub fn warn_of_kept_rows(table: &str, obstacle: &str, warnings: &Warnings) {
    let message = format!("{table} may keep rows that its source has removed, since {obstacle}, and run {REPAIR}.");
    warnings.raise_lasting(WarningKind::Other, table, message);
}

/// Reports that a plain truncation empties a table which is not exclusive. No replacement ends this warning.
pub fn warn_of_removed_rows(table: &TableName, topic: &str, warnings: &Warnings) {
    let table = table.unquoted();
    let message = format!(
        "A truncation in topic {topic} has emptied {table}, including any rows of other writers. Restore those of \
         other topics with a plain snapshot, and an application's from a backup. If it has no other writer, add \
         {table} to exclusive.tables. Then acknowledge this warning."
    );
    warnings.raise_lasting(WarningKind::Other, &format!("other writers of {table}"), message);
}

/// Reports that `pk.fields` has only a part of a captured row's key.
pub fn warn_of_partial_key<'a>(record: &'a Record, change: &Change<'a>, write: &Write, warnings: &Warnings) {
    let table = &write.table.name;
    if let Some(field) = change.omitted_key_field(record) {
        let message = format!(
            "rows of {table} that differ only in {field} overwrite each other. Add it to pk.fields and to the \
             table's key, and run {REPAIR}."
        );
        warnings.raise_lasting(WarningKind::Other, &format!("key of {table}"), message);
    }
}

/// Ends the warnings about a table whose rows are about to be replaced.
pub async fn resolve(table: &Table, warnings: &Warnings) {
    let name = &table.name;
    for subject in [name.clone(), format!("key of {name}"), format!("columns of {name}")] {
        warnings.resolve(WarningKind::Other, &subject);
    }

    // If their end were stored later, it could erase another task's warning about the new rows.
    for _ in 0..CHECKS_MAX {
        if warnings.unstored().is_empty() {
            break;
        }
        sleep(CHECK_PAUSE).await;
    }
}
