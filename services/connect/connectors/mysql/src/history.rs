//! The definition of each table as of the stream's position, and whether the snapshot has yet to read it.
//!
//! Each table and each database has an offset of its own, which is committed with the records and written only when it
//! changes. DDL that runs while the connector is stopped is therefore applied at its place in the binlog.

use std::collections::{BTreeMap, BTreeSet};

use highwater_connect_api::{Object, Result, SourceOffset, SourcePartition};
use serde_json::{Value, json};

use crate::offset::nested;
use crate::schema::{Catalog, Change, ForeignKey, Session, TableDefinition, TableName};

/// Bounds the offsets where an application keeps dropping tables with new names.
const DEPARTED_MAX: usize = 10_000;

pub struct History {
    prefix: String,
    catalog: Catalog,
    unread: BTreeSet<TableName>,
    /// The unread tables whose topics have records, apart from the rows before the snapshot's cursor.
    with_records: BTreeSet<TableName>,
    /// The tables for which an earlier release has advised a snapshot, with the reasons.
    pub stored_gaps: Vec<(TableName, String)>,
    /// The tables that are gone while their copies have rows, numbered in the order in which they went.
    departed: BTreeMap<TableName, u64>,
    /// The tables that the filters of the previous task left out.
    excluded: BTreeSet<TableName>,
    /// The tables and databases whose offsets are to be written.
    changed_tables: BTreeSet<TableName>,
    changed_databases: BTreeSet<String>,
    /// Grows with each change of a definition in this task.
    pub version: u64,
    /// Whether missing definitions have been looked for since the last DDL.
    pub has_searched: bool,
    /// The tables that are not captured, and whose definitions have been needed since the last DDL.
    sought: BTreeSet<TableName>,
    /// Whether definitions have changed since the warnings were updated.
    pub needs_report: bool,
}

impl History {
    pub fn new(prefix: &str) -> Self {
        Self {
            prefix: prefix.to_owned(),
            catalog: Catalog::default(),
            unread: BTreeSet::new(),
            with_records: BTreeSet::new(),
            stored_gaps: Vec::new(),
            departed: BTreeMap::new(),
            excluded: BTreeSet::new(),
            changed_tables: BTreeSet::new(),
            changed_databases: BTreeSet::new(),
            version: 0,
            has_searched: false,
            sought: BTreeSet::new(),
            needs_report: true,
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
            if offset.get("has_records") == Some(&Value::Bool(true)) {
                self.with_records.insert(name.clone());
            }
            if offset.get("excluded") == Some(&Value::Bool(true)) {
                self.excluded.insert(name.clone());
            }
            if let Some(reason) = offset.get("snapshot_needed").and_then(Value::as_str) {
                self.stored_gaps.push((name.clone(), reason.to_owned()));
                self.changed_tables.insert(name.clone());
            }
            if let Some(number) = offset.get("departed").and_then(Value::as_u64) {
                self.departed.insert(name.clone(), number);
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

    /// Notes that a table is dropped or renamed, so that a successor's copies can be repaired.
    pub fn note_departure(&mut self, name: &TableName) {
        let number = self.departed.values().max().map_or(0, |last| last.saturating_add(1));
        self.departed.insert(name.clone(), number);
        self.changed_tables.insert(name.clone());

        if self.departed.len() > DEPARTED_MAX
            && let Some((oldest, _)) = self.departed.iter().min_by_key(|(_, number)| **number)
        {
            self.take_departure(&oldest.clone());
        }
    }

    /// Returns whether an earlier table has had this name, and forgets that.
    pub fn take_departure(&mut self, name: &TableName) -> bool {
        let has_departed = self.departed.remove(name).is_some();
        if has_departed {
            self.changed_tables.insert(name.clone());
        }
        has_departed
    }

    /// Compares the filters with those of the previous task. Returns the tables that they have gained.
    pub fn apply_filters(&mut self, is_captured: impl Fn(&TableName) -> bool) -> Vec<TableName> {
        let excluded = std::mem::take(&mut self.excluded);
        let known = self.catalog.tables().map(|(name, _)| name);
        self.changed_tables.extend(known.filter(|name| is_captured(name) == excluded.contains(*name)).cloned());
        excluded.into_iter().filter(is_captured).collect()
    }

    pub fn clear(&mut self) {
        let catalog = &self.catalog;
        self.changed_tables.extend(catalog.tables().map(|(name, _)| name.clone()));
        self.changed_databases.extend(catalog.databases().map(|(name, _)| name.to_owned()));
        self.changed_tables.append(&mut self.unread);
        self.catalog.clear();
    }

    /// Returns whether the server has to be asked for a definition. It is asked once between two DDL statements.
    pub fn seek(&mut self, name: &TableName) -> bool {
        self.catalog.table(name).is_none() && self.sought.insert(name.clone())
    }

    pub fn sought(&self) -> &BTreeSet<TableName> {
        &self.sought
    }

    /// Takes a definition from the server.
    pub fn define(&mut self, name: &TableName, shown: TableDefinition) {
        self.set_table(name, self.catalog.with_lineage(name, shown));
    }

    pub fn set_table(&mut self, name: &TableName, definition: TableDefinition) {
        self.catalog.set_table(name.clone(), definition);
        self.version += 1;
        self.needs_report = true;
        self.changed_tables.insert(name.clone());
    }

    pub fn add_foreign_keys(&mut self, name: &TableName, keys: &[ForeignKey]) {
        if self.catalog.add_foreign_keys(name, keys) {
            self.changed_tables.insert(name.clone());
        }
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

    /// Notes that a table's topic gets a record. That matters only while the table is unread.
    pub fn note_record(&mut self, name: &TableName) {
        if self.unread.contains(name) && !self.has_records(name) {
            self.with_records.insert(name.clone());
            self.changed_tables.insert(name.clone());
        }
    }

    /// Whether a [record was noted](Self::note_record) for an unread table.
    pub fn has_records(&self, name: &TableName) -> bool {
        self.with_records.contains(name)
    }

    pub fn mark_read(&mut self, name: &TableName) {
        self.with_records.remove(name);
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
            self.version += 1;
            self.has_searched = false;
            self.sought.clear();
            self.needs_report = true;
            self.changed_tables.extend(tables_of(change).into_iter().cloned());
            match change {
                Change::Renamed { from, to } => {
                    if self.unread.contains(from) {
                        self.mark_unread(to);
                    }
                    self.changed_tables.extend(self.catalog.children(to).cloned());
                    vacated.insert(from);
                    vacated.remove(to);
                }
                Change::Dropped(name) => {
                    vacated.insert(name);
                }
                Change::Database(name) => {
                    self.changed_databases.insert(name.clone());
                }
                Change::Defined(_)
                | Change::Truncated(_)
                | Change::Unknown(_)
                | Change::RowsChanged(_)
                | Change::ColumnRenamed(..)
                | Change::Rekeyed(_)
                | Change::RowsRemoved(_) => {}
            }
        }
        for name in vacated {
            self.mark_read(name);
        }
        Ok(changes)
    }

    /// The offsets that have changed since the last call.
    pub fn take_offsets(&mut self, is_captured: impl Fn(&TableName) -> bool) -> Vec<SourceOffset> {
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
            if let Some(definition) = self.catalog.last_known(&name) {
                offset.insert("definition".into(), json!(definition).to_string().into());
                if !is_captured(&name) && self.catalog.table(&name).is_some() {
                    offset.insert("excluded".into(), true.into());
                }
            }
            if let Some(number) = self.departed.get(&name) {
                offset.insert("departed".into(), (*number).into());
            }
            if self.unread.contains(&name) {
                offset.insert("unread".into(), true.into());
            }
            if self.has_records(&name) {
                offset.insert("has_records".into(), true.into());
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
        | Change::RowsChanged(name)
        | Change::ColumnRenamed(name, _)
        | Change::Rekeyed(name)
        | Change::RowsRemoved(name) => vec![name],
        Change::Renamed { from, to } => vec![to, from],
        Change::Database(_) => Vec::new(),
    }
}
