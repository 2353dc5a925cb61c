//! The definitions of databases and tables at one position of the binlog.
//!
//! By default a row event has neither the names of columns nor labels, and the server only knows the present. So the
//! definitions are read once, and then follow the DDL in the binlog.
//!
//! * A definition is right or absent. After DDL that cannot be followed, a table that is not captured is forgotten.
//! * Tables that are not captured are followed too, since an online migration renames one to a captured name.

mod alteration;
mod definition;
mod session;
#[cfg(test)]
pub mod tests;

use std::collections::BTreeMap;

use highwater_connect_api::{Error, Result};

use self::alteration::Alteration;
pub use self::definition::{Base, Column, ColumnType, Index, Literal, TableDefinition, TableName, is_same_name};
pub use self::session::{Server, Session, SqlMode};
use crate::ddl::{self, Action, Content, Statement, Understood};
use crate::online_migration::originals;
use crate::types::Charset;

/// What to do when a definition cannot be trusted any more.
pub const DEFINITION_REMEDY: &str =
    "Exclude the table with table.exclude.list, or stop the connector and delete its offsets to take a new snapshot.";

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Catalog {
    /// The character set of each database.
    databases: BTreeMap<String, String>,
    tables: BTreeMap<TableName, TableDefinition>,
}

/// One effect of a statement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// The table was created or altered.
    Defined(TableName),
    Dropped(TableName),
    Renamed {
        from: TableName,
        to: TableName,
    },
    Truncated(TableName),
    /// A table or a view may have this name now, but the catalog has no definition of it.
    Unknown(TableName),
    /// Rows were added, changed or removed without row events.
    RowsChanged(TableName),
    /// Rows may have been removed without row events, which a snapshot does not repair.
    RowsRemoved(TableName),
    /// The database was created, altered or dropped.
    Database(String),
}

impl Catalog {
    pub fn set_database(&mut self, name: &str, charset: &str) {
        self.databases.insert(name.to_owned(), Charset::canonical_name(charset));
    }

    /// The name and the character set of each database.
    pub fn databases(&self) -> impl Iterator<Item = (&str, &str)> {
        self.databases.iter().map(|(name, charset)| (name.as_str(), charset.as_str()))
    }

    pub fn table(&self, name: &TableName) -> Option<&TableDefinition> {
        self.tables.get(name)
    }

    pub fn tables(&self) -> impl Iterator<Item = (&TableName, &TableDefinition)> {
        self.tables.iter()
    }

    /// Each `DATABASE.TABLE.COLUMN` that a column's values have had, also in the original of a migration's copy.
    pub fn column_aliases(&self, name: &TableName, table: &TableDefinition, column: &Column) -> Vec<String> {
        let mut tables = table.former_names.clone();
        let mut columns = column.former_names.clone();
        tables.insert(name.to_string());
        columns.insert(column.name.clone());

        for original in originals(&name.table) {
            let original = TableName::new(&name.database, original);
            tables.insert(original.to_string());

            let Some(definition) = self.table(&original) else { continue };
            tables.extend(definition.former_names.iter().cloned());
            if let Some(position) = definition.position(column.original_name.as_ref().unwrap_or(&column.name)) {
                columns.extend(definition.columns[position].former_names.iter().cloned());
            }
        }
        tables.iter().flat_map(|table| columns.iter().map(move |column| format!("{table}.{column}"))).collect()
    }

    /// If the table is known already, its columns keep their ids.
    pub fn insert(&mut self, name: TableName, mut table: TableDefinition) {
        if let Some(replaced) = self.table(&name) {
            table.continue_lineage(replaced);
        }
        self.tables.insert(name, table);
    }

    pub fn remove(&mut self, name: &TableName) -> Option<TableDefinition> {
        self.tables.remove(name)
    }

    /// Follows any statement that the server has executed. After an error nothing has changed.
    pub fn apply(
        &mut self,
        sql: &[u8],
        session: &Session,
        is_captured: &dyn Fn(&TableName) -> bool,
    ) -> Result<Vec<Change>> {
        let statement = ddl::parse(sql, session).map_err(|reason| {
            Error::failed(format_args!("cannot understand which tables a DDL statement changes: {reason}"))
                .with_remedy("Stop the connector and delete its offsets to take a new snapshot.")
        })?;

        Ok(match statement {
            Statement::Other => Vec::new(),
            Statement::CreateDatabase { name, if_absent: true, .. } if self.databases.contains_key(&name) => Vec::new(),
            Statement::CreateTable { name, if_absent: true, .. } if self.tables.contains_key(&name) => Vec::new(),
            Statement::CreateDatabase { name, charset, replaces, .. } => {
                let changes = if replaces { self.drop_database(&name) } else { vec![Change::Database(name.clone())] };
                self.set_database(&name, charset.as_deref().unwrap_or(session.server_charset));
                changes
            }
            Statement::AlterDatabase { name, charset } => {
                self.set_database(&name, &charset);
                vec![Change::Database(name)]
            }
            Statement::DropDatabase(name) => self.drop_database(&name),
            Statement::CreateTable { name, content, .. } => {
                let created = content.and_then(|content| self.create_table(&name, content, session));
                created.or_else(|reason| self.give_up(&name, &reason, is_captured))?
            }
            // All captured tables are known, so this one does not exist.
            Statement::AlterTable { name, if_exists: true, .. }
                if is_captured(&name) && self.table(&name).is_none() =>
            {
                Vec::new()
            }
            Statement::AlterTable { name, actions, .. } => {
                let altered = actions.and_then(|actions| self.alter_table(&name, &actions, session));
                altered.or_else(|reason| self.give_up(&name, &reason, is_captured))?
            }
            Statement::RenameTables(pairs) => self.rename_tables(pairs),
            Statement::DropTables(names) => self.drop_tables(names),
            Statement::Truncate(name) => vec![Change::Truncated(name)],
        })
    }

    fn give_up(
        &mut self,
        name: &TableName,
        reason: &str,
        is_captured: &dyn Fn(&TableName) -> bool,
    ) -> Result<Vec<Change>> {
        if is_captured(name) {
            let cause = format!("cannot understand a DDL statement for the table {name}: {reason}");
            return Err(Error::failed(cause).with_remedy(DEFINITION_REMEDY));
        }
        Ok(vec![self.define_new(name, None)])
    }

    fn drop_database(&mut self, name: &str) -> Vec<Change> {
        self.databases.remove(name);
        let tables = self.tables.keys().filter(|table| table.database == name).cloned().collect();
        let mut changes = self.drop_tables(tables);
        changes.push(Change::Database(name.to_owned()));
        changes
    }

    fn drop_tables(&mut self, names: Vec<TableName>) -> Vec<Change> {
        let mut changes = Vec::new();
        for name in names {
            if self.remove(&name).is_some() {
                changes.push(Change::RowsRemoved(name.clone()));
            }
            changes.push(Change::Dropped(name));
        }
        changes
    }

    fn create_table(&mut self, name: &TableName, content: Content, session: &Session) -> Understood<Vec<Change>> {
        let table = match content {
            Content::Like(model) => self.table(&model).cloned(),
            Content::Listed(actions) => {
                let charset = self.databases.get(&name.database).cloned();
                let empty = TableDefinition { charset, ..TableDefinition::default() };
                Some(Alteration::apply(&empty, &actions, empty.charset.as_deref(), session)?.table)
            }
        };
        let replaced = self.table(name).map(|_| Change::RowsRemoved(name.clone()));
        Ok(replaced.into_iter().chain([self.define_new(name, table)]).collect())
    }

    /// Replaces whatever has this name with a new table, whose definition may be unknown.
    fn define_new(&mut self, name: &TableName, table: Option<TableDefinition>) -> Change {
        let Some(mut table) = table else {
            self.remove(name);
            return Change::Unknown(name.clone());
        };

        table.start_lineage(name);
        self.insert(name.clone(), table);
        Change::Defined(name.clone())
    }

    fn alter_table(&mut self, name: &TableName, actions: &[Action], session: &Session) -> Understood<Vec<Change>> {
        let mut changes = vec![Change::Unknown(name.clone())];
        let mut has_changed_rows = false;
        if let Some(old) = self.tables.get_mut(name) {
            let charset = self.databases.get(&name.database).map(String::as_str);
            let Alteration { table, changes_rows, .. } = Alteration::apply(old, actions, charset, session)?;
            *old = table;
            old.has_changed_values |= changes_rows;
            has_changed_rows = changes_rows;
            changes = vec![Change::Defined(name.clone())];
        }

        let mut new_name = name;
        for action in actions {
            if let Action::RenameTable(to) = action {
                new_name = to;
            } else if let Some(others) = self.move_rows(name, action) {
                has_changed_rows = true;
                if !matches!(action, Action::AttachPartition(_)) {
                    changes.push(Change::RowsRemoved(name.clone()));
                }
                changes.extend(others);
            }
        }
        if new_name != name {
            changes.extend(self.rename_tables(vec![(name.clone(), new_name.clone())]));
        }
        changes.extend(has_changed_rows.then(|| Change::RowsChanged(new_name.clone())));
        Ok(changes)
    }

    /// If the action moves rows into or out of the table, returns its effects on other tables.
    fn move_rows(&mut self, name: &TableName, action: &Action) -> Option<Vec<Change>> {
        match action {
            Action::ChangeRows => Some(Vec::new()),
            Action::ExchangePartition(other) => {
                Some(vec![Change::RowsRemoved(other.clone()), Change::RowsChanged(other.clone())])
            }
            Action::AttachPartition(other) => Some(self.drop_tables(vec![other.clone()])),
            Action::DetachPartition(other) => {
                Some(vec![self.define_new(other, self.table(name).cloned()), Change::RowsChanged(other.clone())])
            }
            Action::AddColumn { .. }
            | Action::ChangeColumn { .. }
            | Action::RenameColumn { .. }
            | Action::SetDefault { .. }
            | Action::SetVisibility { .. }
            | Action::DropColumn { .. }
            | Action::AddIndex { .. }
            | Action::RenameIndex { .. }
            | Action::DropIndex(_)
            | Action::SetCharset(_)
            | Action::ConvertCharset(_)
            | Action::SetVersioning(_)
            | Action::SetPartitioning(_)
            | Action::SetEngine(_)
            | Action::AddPeriod(_)
            | Action::RenameTable(_) => None,
        }
    }

    /// A table that takes the name which another gives up in the same statement is its migrated copy.
    fn rename_tables(&mut self, pairs: Vec<(TableName, TableName)>) -> Vec<Change> {
        let mut changes = Vec::new();
        let mut departed = BTreeMap::new();
        for (from, to) in pairs {
            let Some(mut table) = self.remove(&from) else {
                // If the new name is taken, `IF EXISTS` has skipped the pair.
                if self.table(&to).is_none() {
                    changes.extend([Change::Renamed { from, to: to.clone() }, Change::Unknown(to)]);
                }
                continue;
            };

            // A pattern that hides the columns of a migration's copy is not meant for the migrated table.
            if !originals(&from.table).contains(&to.table.as_str()) {
                table.former_names.insert(from.to_string());
            }
            departed.insert(from.clone(), table.clone());
            if let Some(replaced) = departed.get(&to) {
                table.continue_lineage(replaced);
                // The tools copy with INSERT IGNORE, which adjusts values even in a strict mode.
                if std::mem::take(&mut table.has_changed_values) || table.is_narrower(replaced) {
                    changes.push(Change::RowsChanged(to.clone()));
                }
                if table.has_stricter_key(replaced) {
                    changes.push(Change::RowsRemoved(to.clone()));
                }
            }
            self.insert(to.clone(), table);
            changes.push(Change::Renamed { from, to });
        }
        changes
    }
}
