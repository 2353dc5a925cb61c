//! The definitions of databases and tables at one position of the binlog.
//!
//! By default a row event has neither the names of columns nor labels, and the server only knows the present. So the
//! definitions are read once, and then follow the DDL in the binlog.
//!
//! * A definition is right, or else is not used for rows. After DDL that cannot be followed it is *outdated*.
//! * Tables that are not captured are followed too, since an online migration renames one to a captured name.

mod alteration;
mod definition;
mod foreign_key;
mod session;
#[cfg(test)]
pub mod tests;

use std::collections::{BTreeMap, BTreeSet};

use highwater_connect_api::{Error, Result};

pub use self::alteration::ROW_ID;
use self::alteration::{Alteration, follow_renames};
pub use self::definition::{
    Base, Column, ColumnType, Index, Literal, TableDefinition, TableName, Validity, is_same_name,
};
use self::foreign_key::follow_foreign_keys;
pub use self::foreign_key::{ForeignKey, Reaction};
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
    /// A column has got this name, or has taken it from a dropped one.
    ColumnRenamed(TableName, String),
    /// The table has got a key with other columns.
    Rekeyed(TableName),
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
        self.last_known(name).filter(|table| table.validity == Validity::Current)
    }

    /// A table's definition, whatever its validity.
    pub fn last_known(&self, name: &TableName) -> Option<&TableDefinition> {
        self.tables.get(name)
    }

    pub fn is_outdated(&self, name: &TableName) -> bool {
        self.last_known(name).is_some_and(|table| table.validity == Validity::Outdated)
    }

    pub fn exists(&self, name: &TableName) -> bool {
        self.last_known(name).is_some_and(|table| table.validity != Validity::Dropped)
    }

    pub fn tables(&self) -> impl Iterator<Item = (&TableName, &TableDefinition)> {
        self.tables.iter().filter(|(_, table)| table.validity == Validity::Current)
    }

    /// The tables that are not dropped, also those whose definitions are outdated.
    pub fn existing(&self) -> impl Iterator<Item = (&TableName, &TableDefinition)> {
        self.tables.iter().filter(|(_, table)| table.validity != Validity::Dropped)
    }

    /// Adds foreign keys to a table, of which nothing else need be known. Returns whether that is a change.
    pub fn add_foreign_keys(&mut self, name: &TableName, keys: &[ForeignKey]) -> bool {
        if !self.exists(name) {
            self.insert(name.clone(), TableDefinition::unknown());
        }

        let known = &mut self.tables.get_mut(name).expect("the table was just inserted").foreign_keys;
        let earlier_count = known.as_ref().map(Vec::len);
        let known = known.get_or_insert_default();
        for key in keys {
            if !known.contains(key) {
                known.push(key.clone());
            }
        }
        earlier_count != Some(known.len())
    }

    /// The tables with a foreign key to `parent`.
    pub fn children(&self, parent: &TableName) -> impl Iterator<Item = &TableName> {
        let refers = move |table: &TableDefinition| table.reacting_keys().iter().any(|key| key.parent == *parent);
        self.existing().filter(move |(_, table)| refers(table)).map(|(name, _)| name)
    }

    /// Each `DATABASE.TABLE.COLUMN` that a column's values have had, also in the original of a migration's copy.
    pub fn column_aliases(&self, name: &TableName, table: &TableDefinition, column: &Column) -> Vec<String> {
        let mut tables = table.former_names.clone();
        let mut columns: BTreeSet<_> = column.names().collect();
        tables.insert(name.to_string());

        for original in originals(&name.table) {
            let original = TableName::new(&name.database, original);
            tables.insert(original.to_string());

            let Some(definition) = self.last_known(&original) else { continue };
            tables.extend(definition.former_names.iter().cloned());
            if let Some(position) = definition.position(column.original_name.as_ref().unwrap_or(&column.name)) {
                columns.extend(definition.columns[position].names());
            }
        }
        tables.iter().flat_map(|table| columns.iter().map(move |column| format!("{table}.{column}"))).collect()
    }

    /// If the table is known already, its columns keep their ids.
    pub fn insert(&mut self, name: TableName, mut table: TableDefinition) {
        if let Some(replaced) = self.last_known(&name) {
            table.continue_lineage(replaced);
        }
        self.tables.insert(name, table);
    }

    /// Completes a definition from the server with the ids and the earlier names that are known.
    pub fn with_lineage(&self, name: &TableName, mut shown: TableDefinition) -> TableDefinition {
        if let Some(earlier) = self.last_known(name) {
            shown.note_possible_renames(earlier);
            shown.continue_lineage(earlier);
        }
        shown
    }

    /// Stores a definition as it is.
    pub fn set_table(&mut self, name: TableName, table: TableDefinition) {
        self.tables.insert(name, table);
    }

    /// Forgets all but the names that the column lists may need.
    pub fn clear(&mut self) {
        self.databases.clear();
        for table in self.tables.values_mut() {
            table.validity = Validity::Dropped;
        }
    }

    pub fn remove(&mut self, name: &TableName) -> Option<TableDefinition> {
        self.tables.remove(name)
    }

    /// Follows any statement that the server has executed. DDL that is not understood is an error for a table that
    /// `is_required`, and outdates any other. After an error nothing has changed.
    pub fn apply(
        &mut self,
        sql: &[u8],
        session: &Session,
        is_required: &dyn Fn(&TableName) -> bool,
    ) -> Result<Vec<Change>> {
        let statement = match ddl::parse(sql, session) {
            Ok(statement) => statement,
            Err(reason) => return self.outdate_named(sql, &reason, is_required),
        };

        Ok(match statement {
            Statement::Other => Vec::new(),
            Statement::CreateDatabase { name, if_absent: true, .. } if self.databases.contains_key(&name) => Vec::new(),
            Statement::CreateTable { name, if_absent: true, .. } if self.exists(&name) => Vec::new(),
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
                match content.and_then(|content| self.create_table(&name, content, session)) {
                    Ok(changes) => changes,
                    Err(reason) if is_required(&name) => return Err(not_understood(&name, &reason)),
                    Err(_) => self.create_unknown(name),
                }
            }
            // All required tables are known, so this one does not exist.
            Statement::AlterTable { name, if_exists: true, .. } if is_required(&name) && !self.exists(&name) => {
                Vec::new()
            }
            Statement::AlterTable { name, actions, .. } => self.alter_table(&name, &actions, session, is_required)?,
            Statement::RenameTables(pairs) => self.rename_tables(pairs),
            Statement::DropTables(names) => self.drop_tables(names),
            Statement::Truncate(name) => vec![Change::Truncated(name)],
        })
    }

    /// Outdates each table that a statement may concern, if not even its target is understood.
    fn outdate_named(
        &mut self,
        sql: &[u8],
        reason: &str,
        is_required: &dyn Fn(&TableName) -> bool,
    ) -> Result<Vec<Change>> {
        let known = self.tables().map(|(name, _)| name);
        let named: Vec<_> = known.filter(|name| ddl::may_name(sql, name)).cloned().collect();
        if let Some(name) = named.iter().find(|name| is_required(name)) {
            return Err(not_understood(name, reason));
        }

        let mut changes = Vec::new();
        for name in named {
            changes.extend(self.outdate(&name, &[]));
            changes.push(Change::RowsChanged(name));
        }
        Ok(changes)
    }

    /// Notes an alteration that cannot be followed, which may have done anything to the rows.
    fn outdate(&mut self, name: &TableName, actions: &[Action]) -> Vec<Change> {
        if let Some(table) = self.tables.get_mut(name) {
            table.validity = Validity::Outdated;
            table.has_changed_values = true;
            follow_renames(table, actions);
            follow_foreign_keys(table.foreign_keys.get_or_insert_default(), actions);
        }
        vec![Change::Unknown(name.clone()), Change::RowsRemoved(name.clone())]
    }

    /// The statement may also have filled the table, as `CREATE TABLE ... SELECT` does in statement format.
    fn create_unknown(&mut self, name: TableName) -> Vec<Change> {
        let replaced = self.exists(&name).then(|| Change::RowsRemoved(name.clone()));
        replaced.into_iter().chain([self.define_new(&name, None), Change::RowsChanged(name)]).collect()
    }

    /// Removes a table that exists.
    fn take(&mut self, name: &TableName) -> Option<TableDefinition> {
        if self.exists(name) { self.remove(name) } else { None }
    }

    fn drop_database(&mut self, name: &str) -> Vec<Change> {
        self.databases.remove(name);
        let tables = self.tables.keys().filter(|table| table.database == name && self.exists(table)).cloned().collect();
        let mut changes = self.drop_tables(tables);
        changes.push(Change::Database(name.to_owned()));
        changes
    }

    fn drop_tables(&mut self, names: Vec<TableName>) -> Vec<Change> {
        let mut changes = Vec::new();
        for name in names {
            if let Some(table) = self.take(&name) {
                if table.has_other_names() {
                    self.set_table(name.clone(), TableDefinition { validity: Validity::Dropped, ..table });
                }
                changes.push(Change::RowsRemoved(name.clone()));
            }
            changes.push(Change::Dropped(name));
        }
        changes
    }

    fn create_table(&mut self, name: &TableName, content: Content, session: &Session) -> Understood<Vec<Change>> {
        let table = match content {
            // A copy has no foreign keys.
            Content::Like(model) => {
                self.table(&model).map(|model| TableDefinition { foreign_keys: Some(Vec::new()), ..model.clone() })
            }
            Content::Listed(actions) => {
                let charset = self.databases.get(&name.database).cloned();
                let empty = TableDefinition { charset, foreign_keys: Some(Vec::new()), ..TableDefinition::default() };
                Some(Alteration::apply(&empty, &actions, empty.charset.as_deref(), session)?.table)
            }
        };
        let replaced = self.exists(name).then(|| Change::RowsRemoved(name.clone()));
        Ok(replaced.into_iter().chain([self.define_new(name, table)]).collect())
    }

    /// Replaces whatever has this name with a new table, whose definition may be unknown.
    fn define_new(&mut self, name: &TableName, table: Option<TableDefinition>) -> Change {
        let Some(mut table) = table else {
            self.insert(name.clone(), TableDefinition::unknown());
            return Change::Unknown(name.clone());
        };

        table.start_lineage(name);
        self.note_originals(name, &mut table);
        self.insert(name.clone(), table);
        Change::Defined(name.clone())
    }

    /// Extends the exclusions of a table to a new copy such as `users_backup`. The binlog does not name the source of a
    /// `CREATE TABLE ... SELECT`, so only the copy's name and columns show it.
    fn note_originals(&self, name: &TableName, copy: &mut TableDefinition) {
        // The copies of online migrations are covered by `column_aliases`.
        if !originals(&name.table).is_empty() {
            return;
        }

        for (other, original) in self.tables() {
            let is_named_after = other != name && other.database == name.database && name.table.contains(&other.table);
            if is_named_after && original.columns.iter().all(|column| copy.position(&column.name).is_some()) {
                copy.inherit_names(original);
                copy.former_names.insert(other.to_string());
            }
        }
    }

    fn alter_table(
        &mut self,
        name: &TableName,
        actions: &[Action],
        session: &Session,
        is_required: &dyn Fn(&TableName) -> bool,
    ) -> Result<Vec<Change>> {
        let charset = self.databases.get(&name.database).map(String::as_str);
        let altered = self.table(name).map(|old| Alteration::apply(old, actions, charset, session));
        let altered = altered.map(|altered| altered.map(|alteration| (alteration.table, alteration.changes_rows)));
        let (mut changes, mut has_changed_rows) = match altered {
            Some(Ok((mut table, changes_rows))) => {
                table.has_changed_values |= changes_rows;
                let renamed = self.table(name).map(|old| table.follow_column_names(old)).unwrap_or_default();
                let mut changes = vec![Change::Defined(name.clone())];
                changes.extend(renamed.into_iter().map(|column| Change::ColumnRenamed(name.clone(), column)));
                if self.table(name).is_some_and(|old| table.has_new_key(old)) {
                    changes.push(Change::Rekeyed(name.clone()));
                }
                self.set_table(name.clone(), table);
                (changes, changes_rows)
            }
            Some(Err(reason)) if is_required(name) => return Err(not_understood(name, &reason)),
            None if !self.exists(name) => (vec![Change::Unknown(name.clone())], false),
            Some(Err(_)) | None => (self.outdate(name, actions), true),
        };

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
            Action::SetEngine(engine) => is_same_name(engine, "BLACKHOLE").then(Vec::new),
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
            | Action::AddForeignKey { .. }
            | Action::DropForeignKey(_)
            | Action::DropConstraint(_)
            | Action::SetCharset(_)
            | Action::ConvertCharset(_)
            | Action::SetVersioning(_)
            | Action::SetPartitioning(_)
            | Action::Unknown(_)
            | Action::AddPeriod(_)
            | Action::RenameTable(_) => None,
        }
    }

    /// A table that takes the name which another gives up in the same statement is its migrated copy.
    fn rename_tables(&mut self, pairs: Vec<(TableName, TableName)>) -> Vec<Change> {
        let mut changes = Vec::new();
        let mut departed = BTreeMap::new();
        for (from, to) in pairs {
            // If the new name is taken, `IF EXISTS` has skipped the pair.
            if !self.exists(&from) && self.table(&to).is_some() {
                continue;
            }
            let mut table = self.take(&from).unwrap_or_else(TableDefinition::unknown);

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
                if table.has_stricter_key(replaced) || table.validity == Validity::Outdated {
                    changes.push(Change::RowsRemoved(to.clone()));
                }
            }
            self.insert(to.clone(), table);
            self.rename_parent(&from, &to);
            changes.push(Change::Renamed { from, to: to.clone() });
            changes.extend(self.is_outdated(&to).then_some(Change::Unknown(to)));
        }
        changes
    }

    /// Foreign keys stay with a table that is renamed.
    fn rename_parent(&mut self, from: &TableName, to: &TableName) {
        let keys = self.tables.values_mut().flat_map(|table| table.foreign_keys.iter_mut().flatten());
        for key in keys.filter(|key| key.parent == *from) {
            key.parent.clone_from(to);
        }
    }
}

fn not_understood(name: &TableName, reason: &str) -> Error {
    Error::failed(format_args!("cannot understand a DDL statement for the table {name}: {reason}"))
        .with_remedy(DEFINITION_REMEDY)
}
