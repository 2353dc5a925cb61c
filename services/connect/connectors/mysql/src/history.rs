//! The definition of each table as of the stream's position, and whether the snapshot has yet to read it.
//!
//! Each table and each database has an offset of its own, which is committed with the records and written only when it
//! changes. DDL that runs while the connector is stopped is therefore applied at its place in the binlog.

use std::collections::BTreeSet;

use highwater_connect_api::{Object, Result, SourceOffset, SourcePartition};
use serde_json::{Value, json};

use crate::offset::nested;
use crate::schema::{Catalog, Change, Session, TableDefinition, TableName};

pub struct History {
    prefix: String,
    catalog: Catalog,
    unread: BTreeSet<TableName>,
    /// The tables and databases whose offsets are to be written.
    changed_tables: BTreeSet<TableName>,
    changed_databases: BTreeSet<String>,
    /// Whether missing definitions have been looked for since the last DDL.
    pub has_searched: bool,
}

impl History {
    pub fn new(prefix: &str) -> Self {
        Self {
            prefix: prefix.to_owned(),
            catalog: Catalog::default(),
            unread: BTreeSet::new(),
            changed_tables: BTreeSet::new(),
            changed_databases: BTreeSet::new(),
            has_searched: false,
        }
    }

    /// Takes a stored offset. Returns whether its partition is one of the history's.
    pub fn load(&mut self, partition: &SourcePartition, offset: &Object) -> Result<bool> {
        let fields = partition.fields();
        let field = |name| fields.get(name).and_then(Value::as_str);
        let Some(database) = field("database").filter(|_| field("server") == Some(&self.prefix)) else {
            return Ok(false);
        };

        if let Some(table) = field("table") {
            let name = TableName::new(database, table);
            if offset.get("unread") == Some(&Value::Bool(true)) {
                self.unread.insert(name.clone());
            }
            if let Some(definition) = nested(offset, "definition")? {
                self.catalog.insert(name, definition);
            }
        } else if let Some(charset) = offset.get("charset").and_then(Value::as_str) {
            self.catalog.set_database(database, charset);
        }
        Ok(true)
    }

    pub fn catalog(&self) -> &Catalog {
        &self.catalog
    }

    /// The tables that the snapshot has not completed.
    pub fn unread(&self) -> &BTreeSet<TableName> {
        &self.unread
    }

    pub fn clear(&mut self) {
        let catalog = std::mem::take(&mut self.catalog);
        self.changed_tables.extend(catalog.tables().map(|(name, _)| name.clone()));
        self.changed_databases.extend(catalog.databases().map(|(name, _)| name.to_owned()));
        self.changed_tables.append(&mut self.unread);
    }

    pub fn define(&mut self, name: &TableName, definition: TableDefinition) {
        self.catalog.insert(name.clone(), definition);
        self.changed_tables.insert(name.clone());
    }

    pub fn forget(&mut self, name: &TableName) {
        self.catalog.remove(name);
        self.changed_tables.insert(name.clone());
    }

    pub fn define_database(&mut self, name: &str, charset: &str) {
        self.catalog.set_database(name, charset);
        self.changed_databases.insert(name.to_owned());
    }

    pub fn mark_unread(&mut self, name: &TableName) {
        self.unread.insert(name.clone());
        self.changed_tables.insert(name.clone());
    }

    pub fn mark_read(&mut self, name: &TableName) {
        self.unread.remove(name);
        self.changed_tables.insert(name.clone());
    }

    /// Applies a statement of the binlog. It is an error if DDL of a table that `is_needed` is not understood.
    pub fn apply(
        &mut self,
        sql: &[u8],
        session: &Session,
        is_needed: &dyn Fn(&TableName) -> bool,
    ) -> Result<Vec<Change>> {
        let changes = self.catalog.apply(sql, session, is_needed)?;

        // A table that replaces an unread one in the same statement, as in an online migration, is unread too.
        let mut vacated = BTreeSet::new();
        for change in &changes {
            self.has_searched = false;
            self.changed_tables.extend(tables_of(change).into_iter().cloned());
            match change {
                Change::Renamed { from, to } => {
                    if self.unread.contains(from) {
                        self.mark_unread(to);
                    }
                    vacated.insert(from);
                    vacated.remove(to);
                }
                Change::Dropped(name) => self.mark_read(name),
                Change::Database(name) => {
                    self.changed_databases.insert(name.clone());
                }
                Change::Defined(_) | Change::Truncated(_) | Change::Unknown(_) | Change::RowsChanged(_) => {}
            }
        }
        for name in vacated {
            self.mark_read(name);
        }
        Ok(changes)
    }

    /// The offsets that have changed since the last call.
    pub fn take_offsets(&mut self) -> Vec<SourceOffset> {
        let server = ("server", self.prefix.as_str());
        let mut offsets = Vec::new();
        for name in std::mem::take(&mut self.changed_databases) {
            let found = self.catalog.databases().find(|(other, _)| *other == name);
            offsets.push(SourceOffset {
                partition: SourcePartition::new([server, ("database", &name)]),
                offset: found.map(|(_, charset)| Object::from_iter([("charset".into(), charset.into())])),
            });
        }

        for name in std::mem::take(&mut self.changed_tables) {
            let mut offset = Object::new();
            if let Some(definition) = self.catalog.table(&name) {
                offset.insert("definition".into(), json!(definition).to_string().into());
            }
            if self.unread.contains(&name) {
                offset.insert("unread".into(), true.into());
            }

            let partition = SourcePartition::new([server, ("database", &name.database), ("table", &name.table)]);
            offsets.push(SourceOffset { partition, offset: (!offset.is_empty()).then_some(offset) });
        }
        offsets
    }
}

/// The tables that a change concerns.
pub fn tables_of(change: &Change) -> Vec<&TableName> {
    match change {
        Change::Defined(name)
        | Change::Dropped(name)
        | Change::Truncated(name)
        | Change::Unknown(name)
        | Change::RowsChanged(name) => vec![name],
        Change::Renamed { from, to } => vec![to, from],
        Change::Database(_) => Vec::new(),
    }
}
