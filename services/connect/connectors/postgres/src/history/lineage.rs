//! What a new table takes over from another, which PostgreSQL does not relate to it.
//!
//! A table's *predecessor* had its name before, as after a restore or a swap, so both have one topic. A *copy* is filled
//! beside its original, as by an online migration. Only its name and its columns show that it is one.

use std::collections::BTreeMap;

use highwater_connect_capture::{ExcludedNames, Filter};

use super::{Entry, History};
use crate::pgoutput::Relation;

/// By a column's name, the `SCHEMA.TABLE.COLUMN` under which the exclude list has it in a predecessor or an original.
pub type Origins = BTreeMap<String, String>;

impl History {
    /// The excluded columns that a table has taken over, also if no survey has seen it yet.
    pub fn origins(&self, relation: &Relation, filter: &Filter) -> Origins {
        let known = self.entry(relation.oid);
        let mut origins = known.map(|entry| entry.origins.clone()).unwrap_or_default();
        if known.is_some_and(|entry| entry.has_name(&relation.schema, &relation.name)) {
            return origins;
        }

        for other in self.others(relation.oid) {
            let is_original = known.is_none() && other.is_original_of(relation);
            if is_original || other.has_had_name(&relation.schema, &relation.name) {
                origins.extend(other.exclusions(filter));
            } else if relation.schema == "repack" && relation.name == format!("log_{}", other.shape.oid) {
                // pg_repack logs whole rows in one column.
                origins.extend(other.exclusions(filter).into_values().map(|origin| ("row".to_owned(), origin)));
            }
        }
        origins
    }

    /// Fills [`Self::excluded_names`] from the tables that were loaded.
    pub fn collect_excluded_names(&mut self, filter: &Filter) {
        for entry in self.departed.values().chain(self.entries.values()) {
            entry.add_excluded_names(&mut self.excluded_names, filter);
        }
    }

    /// The names of the predecessor's key columns, until the table is read again. A restore adds the key after the rows.
    pub fn inherited_key(&self, relation: &Relation) -> Vec<String> {
        if self.entry(relation.oid).is_some_and(|entry| entry.gap.is_none() || !entry.last_key().is_empty()) {
            return Vec::new();
        }
        self.predecessor(relation.oid, &relation.schema, &relation.name).map(Entry::last_key).unwrap_or_default()
    }

    /// The last table that had this name. It is the table `oid` itself only if that was not captured for a time.
    pub(super) fn predecessor(&self, oid: u32, schema: &str, name: &str) -> Option<&Entry> {
        self.others(oid).filter(|entry| entry.has_had_name(schema, name)).max_by_key(|entry| entry.since)
    }

    fn others(&self, oid: u32) -> impl Iterator<Item = &Entry> {
        self.entries.values().filter(move |entry| entry.shape.oid != oid).chain(self.departed.values())
    }
}

impl Entry {
    pub(super) fn has_name(&self, schema: &str, name: &str) -> bool {
        self.shape.name == name && self.shape.schema == schema
    }

    /// The names of the columns of the primary key, even if that was dropped.
    pub(super) fn last_key(&self) -> Vec<String> {
        if self.shape.primary_key.is_empty() {
            return self.dropped_key.clone();
        }
        let columns = self.shape.primary_key.iter().filter_map(|number| self.shape.column(*number));
        columns.map(|column| column.name.clone()).collect()
    }

    pub(super) fn add_excluded_names(&self, names: &mut ExcludedNames, filter: &Filter) {
        let exclusions = self.exclusions(filter);
        for (name, origin) in &exclusions {
            names.insert(name, origin);
        }

        let columns = self.shape.streamed().map(|column| (column.name.as_str(), exclusions.get(&column.name).cloned()));
        names.insert_table(&self.shape.qualified_name(), columns);
    }

    fn has_had_name(&self, schema: &str, name: &str) -> bool {
        self.has_name(schema, name) || self.former_table_names.iter().any(|old| *old == format!("{schema}.{name}"))
    }

    /// Whether `copy` has all columns of this table, or most of them and its name as a part of its own.
    fn is_original_of(&self, copy: &Relation) -> bool {
        let is_copied = |name: &str| copy.columns.iter().any(|column| column.name == name);
        let copied = self.shape.streamed().filter(|column| is_copied(&column.name)).count();
        let width = self.shape.streamed().count();
        copied == width || 2 * copied > width && copy.name.contains(&self.shape.name)
    }

    /// The columns that the exclude list has, by each name that they have had.
    fn exclusions(&self, filter: &Filter) -> Origins {
        let mut tables = self.table_names();
        tables.extend(self.ancestors.iter().cloned());

        let mut exclusions = Origins::new();
        for column in &self.shape.columns {
            let names = || self.names(column.number);
            let own = names().flat_map(|name| tables.iter().map(move |table| format!("{table}.{name}")));
            let inherited = names().filter_map(|name| self.origins.get(name).cloned());
            if let Some(origin) = own.chain(inherited).find(|origin| filter.excludes(origin)) {
                exclusions.extend(names().map(|name| (name.to_owned(), origin.clone())));
            }
        }
        exclusions
    }
}

/// Whether the exclude list still has the origin of a column with one of these names.
pub fn has_excluded_origin<'a>(origins: &Origins, names: impl Iterator<Item = &'a str>, filter: &Filter) -> bool {
    names.filter_map(|name| origins.get(name)).any(|origin| filter.excludes(origin))
}
