//! The effects of a statement in the binlog: DDL, or a change of rows that was not logged as rows.

use highwater_connect_api::{Error, Result, WarningKind};

use super::{Emitter, SKIP_REMEDY};
use crate::binlog::Statement;
use crate::cascades::Effect;
use crate::ddl::written_table;
use crate::history::tables_of;
use crate::online_migration::{is_ghost, is_migrated, is_migration_leftover};
use crate::schema::{Change, TableName};
use crate::server::is_system_database;
use crate::shared::{Shared, session};
use crate::snapshot::inserts::Keys;
use crate::table::{Table, is_column_captured};

const SKIP_DDL_KEY: &str = "schema.history.internal.skip.unparseable.ddl";
/// `SELECT` and `DO` are logged if they call a function that writes.
const WRITING_VERBS: [&str; 8] = ["insert", "update", "delete", "replace", "load", "with", "select", "do"];

impl Emitter<'_> {
    /// Returns how the statement has changed the definitions.
    pub async fn handle_statement(&mut self, statement: &Statement) -> Result<Vec<Change>> {
        if !self.tally.count_statement() {
            return Ok(Vec::new());
        }

        let keys = Keys::of(self.shared);
        let changes = self.apply(statement)?;
        keys.follow(&changes, self.shared)?;

        let sql = String::from_utf8_lossy(&statement.sql);
        let lowercase = sql.to_lowercase();
        if changes.is_empty() {
            self.check_for_writes(&lowercase, statement).await?;
        }

        let is_creation =
            verb(&lowercase) == "create" && lowercase.split_whitespace().take(4).all(|word| word != "index");
        if is_creation && mentions(&lowercase, "exists") {
            self.forget_uncaptured(&changes);
        }
        self.forget_dropped(&changes);
        for change in &changes {
            self.handle_change(change, &changes)?;
            if let Some(table_changes) = &self.shared.table_changes {
                self.batch.bytes += sql.len();
                self.batch.records.extend(table_changes.record(change, &sql, is_creation, &self.at, self.shared));
            }
        }
        Ok(changes)
    }

    fn apply(&mut self, statement: &Statement) -> Result<Vec<Change>> {
        let Shared { history, settings, server, .. } = &mut *self.shared;
        let config = &settings.common.config;
        let may_skip = !config.is_set(SKIP_DDL_KEY) || config.boolean(SKIP_DDL_KEY);
        let is_needed = |name: &TableName| !may_skip && settings.decodes(name);
        history.apply(&statement.sql, &session(server, statement), &is_needed).map_err(|error| {
            error.about(format_args!("{}:{}", self.at.file, self.at.stamp.pos)).with_remedy(format_args!(
                "Set {SKIP_DDL_KEY}=true to read the definition from the server, or exclude the table."
            ))
        })
    }

    /// MySQL logs `CREATE TABLE IF NOT EXISTS` even if the table exists, which is known only in captured databases.
    fn forget_uncaptured(&mut self, changes: &[Change]) {
        for name in changes.iter().flat_map(tables_of) {
            if !self.shared.settings.captures_database(&name.database) {
                self.shared.history.forget(name);
            }
        }
    }

    /// `all` are the changes of the whole statement.
    fn handle_change(&mut self, change: &Change, all: &[Change]) -> Result<()> {
        if tables_of(change).iter().any(|name| self.shared.incremental.holds(&name.to_string())) {
            self.shared.incremental.discard();
        }
        for name in tables_of(change) {
            self.note_unknown_change(name);
            self.shared.note_excluded_names(name);
        }
        if let Some(progress) = &mut self.snapshot {
            progress.handle_change(change);
        }
        if let Change::Renamed { from, .. } = change
            && !is_migrated(from, all)
        {
            self.note_departure(from);
        }
        if !tables_of(change).first().is_some_and(|name| self.shared.settings.captures(name)) {
            return Ok(());
        }

        match change {
            Change::Truncated(name) => self.truncate(name)?,
            Change::RowsChanged(name) => self.note_changed_rows(name, "has had rows changed by DDL"),
            Change::RowsRemoved(name) if all.contains(&Change::Dropped(name.clone())) => self.note_departure(name),
            Change::RowsRemoved(name) => self.note_removed_rows(name, "DDL has removed rows"),
            Change::Defined(name) | Change::Unknown(name) => self.maybe_succeed(name),
            Change::ColumnRenamed(name, column) => self.note_renamed_column(name, column),
            Change::Rekeyed(name) if self.needs_repair(name) => self.shared.incremental.note_new_key(&name.to_string()),
            Change::Renamed { from, to } => {
                self.shared.history.take_departure(to);

                // An online migration replaces a table with a copy that has the same rows.
                let is_swap = all.iter().any(|other| matches!(other, Change::Renamed { from, .. } if from == to));
                let is_set_aside = is_migrated(from, all) && is_migration_leftover(&to.table);
                let is_migration = is_swap && is_ghost(&from.table) || is_set_aside;
                let last_change = all.iter().rfind(|other| tables_of(other).contains(&to));
                let is_temporary = matches!(last_change, Some(Change::Renamed { from, .. }) if from == to);
                if !is_migration && !is_temporary && !self.shared.history.unread().contains(to) {
                    self.shared.repair(to, &format!("was {from}, so its topic lacks the earlier rows"));
                }
            }
            Change::Rekeyed(_) | Change::Dropped(_) | Change::Database(_) => {}
        }
        Ok(())
    }

    fn truncate(&mut self, name: &TableName) -> Result<()> {
        let header = self.shared.incremental.note_truncation(&name.to_string(), self.batch.records.len());
        if self.shared.settings.common.skip_counted("t", &self.shared.context.warnings) {
            return Ok(());
        }
        if self.shared.history.catalog().is_outdated(name) {
            self.skip_undefined_change(name);
            return Ok(());
        }
        let Some(definition) = self.shared.history.catalog().table(name) else {
            return self.reject(Error::data(format_args!("{name} was truncated, and its columns are unknown here")));
        };

        let table = Table::new(name, definition, self.shared)?;
        self.send(&table, "t", [None, None], header);
        Ok(())
    }

    /// Copies keep the rows of a table that is gone, until another one gets its name.
    fn note_departure(&mut self, name: &TableName) {
        if self.needs_repair(name) {
            self.shared.history.note_departure(name);
        }
    }

    /// Removes the rows of an earlier table with this name from the copies of a new one.
    fn maybe_succeed(&mut self, name: &TableName) {
        let catalog = self.shared.history.catalog();
        let is_keyless = catalog.table(name).is_some_and(|table| table.primary_key().is_empty());
        if !catalog.exists(name) || !self.shared.history.take_departure(name) {
            return;
        }

        // A repair needs a key, but for a table that is still empty a truncation does the same.
        if is_keyless {
            self.shared.incremental.note_truncation(&name.to_string(), self.batch.records.len());
        } else {
            self.note_removed_rows(name, "an earlier table has had its name");
        }
    }

    fn note_changed_rows(&mut self, name: &TableName, reason: &str) {
        if self.needs_repair(name) {
            self.shared.repair(name, reason);
        }
    }

    fn note_renamed_column(&mut self, name: &TableName, column: &str) {
        let Some(table) = self.shared.history.catalog().table(name) else { return };
        let is_captured = table.position(column).is_some_and(|at| is_column_captured(name, table, at, self.shared));
        if is_captured && !table.primary_key().is_empty() && self.needs_repair(name) {
            self.shared.incremental.note_renamed_column(&name.to_string());
        }
    }

    fn note_removed_rows(&mut self, name: &TableName, reason: &str) {
        if self.needs_repair(name) {
            self.shared.incremental.note_extra_rows(&name.to_string(), reason);
        }
    }

    /// Whether a change without records leaves copies wrong that anybody keeps.
    fn needs_repair(&self, name: &TableName) -> bool {
        let awaits_snapshot = self.snapshot.as_ref().is_some_and(|progress| progress.awaits(name, self.shared));
        self.shared.settings.captures(name) && !awaits_snapshot && !is_migration_leftover(&name.table)
    }

    /// Passes a change between DDL that was not followed and further DDL. The server no longer has that definition.
    pub(super) fn skip_undefined_change(&mut self, name: &TableName) {
        self.note_changed_rows(name, "has had changes that were skipped, because DDL left its columns unknown");
    }

    /// The names of a dropped table are kept only for the column lists.
    fn forget_dropped(&mut self, changes: &[Change]) {
        let config = &self.shared.settings.common.config;
        if config.is_set("column.exclude.list") || config.is_set("column.include.list") {
            return;
        }
        for change in changes {
            if let Change::Dropped(name) = change {
                self.shared.history.forget(name);
            }
        }
    }

    /// Reports a write in statement format. Its text is not shown, since it has users' values.
    async fn check_for_writes(&mut self, sql: &str, statement: &Statement) -> Result<()> {
        if !WRITING_VERBS.contains(&verb(sql)) {
            return Ok(());
        }

        let target = written_table(&statement.sql, &session(&self.shared.server, statement));
        if let Some(name) = target.as_ref().filter(|name| self.holds_checksums(name)) {
            if self.shared.settings.captures(name) {
                self.shared.repair(name, "was written by pt-table-checksum, which logs no rows");
            }
            return Ok(());
        }

        let only_inserts = verb(sql) == "insert" && !mentions(sql, "update");
        if let Some(parent) = target.as_ref().filter(|_| !only_inserts) {
            self.cascades.update(self.shared).await?;
            self.cascades.handle_effect(parent, Effect::Any, self.snapshot.as_deref(), self.shared)?;
        }

        let database = statement.database.as_str();
        let settings = &self.shared.settings;
        let is_named = |name: &&TableName| {
            (name.database.eq_ignore_ascii_case(database) || mentions(sql, &name.database))
                && mentions(sql, &name.table)
                && settings.captures(name)
                && target.as_ref().is_none_or(|target| target == *name)
        };
        let named = self.shared.history.catalog().tables().map(|(name, _)| name).find(is_named);
        if let Some(name) = named {
            let error = Error::data(format_args!("a write that names {name} was logged as a statement"));
            return self
                .reject(error.with_remedy(format_args!("Use binlog_format=ROW in all sessions. {SKIP_REMEDY}")));
        }

        // Managed servers write their own heartbeats as statements.
        if !is_system_database(database) && !sql.contains(" mysql.") {
            let message = "A write was logged as a statement. Any change that it has made to captured tables through a \
                view, a trigger or a function is missing. Use binlog_format=ROW in all sessions. If there was such \
                a change, run `highwater connect snapshot --repair` for its table. Then acknowledge this warning.";
            self.shared.context.warnings.raise(WarningKind::LostInput, database, message);
        }
        Ok(())
    }

    /// Whether pt-table-checksum keeps its results in a table. It always writes them in statement format.
    fn holds_checksums(&self, name: &TableName) -> bool {
        match self.shared.history.catalog().table(name) {
            Some(table) => ["chunk", "this_crc", "this_cnt"].iter().all(|column| table.position(column).is_some()),
            None => *name == TableName::new("percona", "checksums"),
        }
    }
}

/// The first word of a statement in lower case, after comments and MariaDB's `SET STATEMENT ... FOR`.
fn verb(mut sql: &str) -> &str {
    const PREAMBLES: [(&str, &str); 4] = [("/*", "*/"), ("--", "\n"), ("#", "\n"), ("set statement", " for")];
    loop {
        sql = sql.trim_start();
        if let Some(executed) = sql.strip_prefix("/*!").or_else(|| sql.strip_prefix("/*m!")) {
            sql = executed.trim_start_matches(|digit: char| digit.is_ascii_digit());
        } else if let Some((_, rest)) =
            PREAMBLES.iter().find_map(|(start, end)| sql.strip_prefix(start)?.split_once(end))
        {
            sql = rest;
        } else {
            return sql.split(|character| !is_in_word(character)).next().unwrap_or_default();
        }
    }
}

/// Whether a statement in lower case has a name as a whole word.
fn mentions(sql: &str, name: &str) -> bool {
    let name = name.to_lowercase().replace('`', "``");
    let is_whole =
        |start: usize| !sql[..start].ends_with(is_in_word) && !sql[start + name.len()..].starts_with(is_in_word);
    sql.match_indices(&name).any(|(start, _)| is_whole(start))
}

fn is_in_word(character: char) -> bool {
    character.is_alphanumeric() || character == '_'
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_verb_is_found_behind_comments() {
        for sql in ["update`t`", "/* a */ -- b\n update t", "/*!50000 update t */", "set statement a=1 for update t"] {
            assert_eq!(verb(sql), "update", "{sql}");
        }
        assert_eq!(verb("/* update"), "");
    }

    #[test]
    fn only_a_whole_name_is_a_mention() {
        assert!(mentions("delete from shop.`items`", "Items"));
        assert!(!mentions("delete from old_items, items2", "items"));
    }
}
