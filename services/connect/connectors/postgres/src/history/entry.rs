//! What the history stores about one table, and what a new shape means for its rows.

use std::collections::BTreeSet;

use highwater_connect_api::{Error, Object, Result};
use highwater_connect_capture::Filter;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{Origins, has_excluded_origin};
use crate::pgoutput::Lsn;
use crate::shape::{Column, Partition, Shape};

/// The most former names that a table remembers, of its own and of its columns.
const FORMER_NAMES_MAX: usize = 256;

/// The state of one table, as its offset stores it.
#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Entry {
    pub shape: Shape,
    /// The shape includes the migrations that have committed before this position.
    pub(super) since: Lsn,
    pub(super) former_names: Vec<(i16, String)>,
    /// The names of its last dropped columns.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) dropped_names: Vec<String>,
    /// Qualified by the schema, oldest first.
    #[serde(default)]
    pub(super) former_table_names: Vec<String>,
    /// The names of all tables that it has been a partition of. Their column filters apply to it.
    #[serde(default)]
    pub ancestors: BTreeSet<String>,
    /// [`Migration::writes`] when the table lost its replica identity.
    pub(super) writes: Option<String>,
    /// How many rows had been updated or deleted at the last survey. While the table has a replica identity, it is
    /// stored only with other changes. It is `None` until a survey has counted a table that is older than the history.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub write_count: Option<u64>,
    /// Whether rows were updated or deleted while the table has no replica identity.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_missed_writes: bool,
    /// The transaction that has truncated all partitions since the shape was read.
    pub(super) truncated_by: Option<u32>,
    /// The end of the WAL when a record last got TOAST values from the table instead of the stream.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) looked_up_at: Option<Lsn>,
    /// Where the table's changes are sent again after an interruption. The columns of earlier ones are unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) resumes_at: Option<Lsn>,
    pub(super) gap: Option<Gap>,
    /// `None` until a survey has seen the table.
    #[serde(default)]
    pub(super) selection: Option<Selection>,
    /// See [`Publications::schema_memberships`](crate::publication::Publications::schema_memberships).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) schema_memberships: Vec<String>,
    #[serde(default, skip_serializing_if = "Origins::is_empty")]
    pub(super) origins: Origins,
    /// The names of the columns of its former primary key, while it has none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) dropped_key: Vec<String>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_departed: bool,
}

/// What decides which of a table's rows and columns are captured.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Selection {
    pub(super) excluded_columns: Vec<i16>,
    /// See [`Publications::memberships`](crate::publication::Publications::memberships).
    pub(super) memberships: Vec<u32>,
    /// Whether records have the columns of unknown types. `None` if an earlier version has stored this.
    #[serde(default)]
    pub(super) sends_unknown: Option<bool>,
}

/// Why a table needs a new snapshot.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Gap {
    pub(super) reason: String,
    /// Whether the table has never been read, so that every mode with an initial snapshot reads it.
    pub(super) is_initial: bool,
    /// Whether an incremental snapshot has begun since the table last changed without records.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_in_repair: bool,
    /// Whether the last change without records has queued its repair.
    #[serde(default)]
    pub(super) is_reported: bool,
}

/// What the event trigger knows about a statement that has changed a table.
#[derive(Default, Deserialize)]
pub struct Migration {
    pub has_rows: bool,
    /// Whether it has computed the values of a column by a USING clause.
    pub is_recomputed: bool,
    /// The partitions whose rows it has copied to new files, as they were before.
    pub rewritten: Vec<Partition>,
    /// Whether it has created the table, with its inserts published from the start.
    pub is_complete: bool,
    /// Identifies the transaction, and how many rows of the table it has updated or deleted so far.
    pub writes: Option<String>,
}

impl Entry {
    pub fn parse(offset: &Object) -> Result<Self> {
        let text = offset.get("state").and_then(|state| state.as_str()).unwrap_or_default();
        serde_json::from_str(text).map_err(|_| Error::config("the offset of a table has no valid 'state'"))
    }

    /// The names that a column has had.
    pub fn names(&self, number: i16) -> impl Iterator<Item = &str> {
        let former = self.former_names.iter().filter(move |(own, _)| *own == number).map(|(_, name)| name.as_str());
        former.chain(self.shape.column(number).map(|column| column.name.as_str()))
    }

    /// The qualified names that the table has had, newest first.
    pub fn table_names(&self) -> Vec<String> {
        let former = self.former_table_names.iter().rev().cloned();
        std::iter::once(self.shape.qualified_name()).chain(former).collect()
    }

    /// The numbers of the columns of `shape` that the filter excludes, under their present or former names.
    pub fn excluded_columns(&self, shape: &Shape, filter: &Filter) -> Vec<i16> {
        let mut table_names = self.table_names();
        table_names.push(shape.qualified_name());
        table_names.extend(self.ancestors.iter().chain(&shape.ancestors).cloned());

        let is_excluded = |column: &&Column| {
            let names = || self.names(column.number).chain([column.name.as_str()]);
            !filter.allows_column(&table_names, names()) || has_excluded_origin(&self.origins, names(), filter)
        };
        shape.columns.iter().filter(is_excluded).map(|column| column.number).collect()
    }

    /// Takes the shape as of `lsn`, and remembers the names that it replaces.
    pub(super) fn set_shape(&mut self, shape: Shape, lsn: Lsn) {
        let old_name = self.shape.qualified_name();
        if old_name != shape.qualified_name() && !self.former_table_names.contains(&old_name) {
            self.former_table_names.push(old_name);
            self.former_table_names.truncate(FORMER_NAMES_MAX);
        }
        if self.ancestors.len() < FORMER_NAMES_MAX {
            self.ancestors.extend(shape.ancestors.iter().cloned());
        }

        for old in &self.shape.columns {
            let former = (old.number, old.name.clone());
            let is_renamed = shape.column(old.number).is_some_and(|new| new.name != old.name);
            if is_renamed && !self.former_names.contains(&former) {
                self.former_names.push(former);
            }
        }
        let dropped = self.shape.columns.iter().filter(|old| shape.column(old.number).is_none());
        self.dropped_names.splice(..0, dropped.map(|old| old.name.clone()));
        self.dropped_names.truncate(FORMER_NAMES_MAX);

        self.former_names.retain(|(number, _)| shape.column(*number).is_some());
        self.former_names.truncate(FORMER_NAMES_MAX);

        self.dropped_key = if shape.primary_key.is_empty() { self.last_key() } else { Vec::new() };
        self.shape = shape;
        self.truncated_by = None;
        self.since = lsn;
    }

    pub(super) fn print(&self) -> Object {
        Object::from_iter([("state".to_owned(), json!(self).to_string().into())])
    }

    /// How the way to `next` has changed rows without a trace in the stream, if it has.
    pub(super) fn unlogged_change(
        &self,
        next: &Shape,
        migration: Option<&Migration>,
        columns: &Filter,
    ) -> Option<String> {
        let reason = match migration {
            _ if self.shape.is_relisted(next) => "its entry in the publication has changed",
            Some(Migration { has_rows: false, .. }) => return None,
            Some(Migration { is_recomputed: true, .. }) => "a column was converted with USING",
            _ if self.has_unlogged_writes(next, migration) => {
                "its updates and deletes were not logged while it had no replica identity"
            }
            None if next.columns.iter().any(|column| self.replaces_column(column)) => {
                "a column has taken the name of another at an unknown position"
            }
            _ => {
                let excluded = self.excluded_columns(next, columns);
                let is_captured = |column: &Column| !excluded.contains(&column.number);
                // The trigger reports a recomputation itself, and can tell it from a plain widening.
                let recomputation = || self.shape.recomputation(next, is_captured).filter(|_| migration.is_none());
                let change = self.shape.unlogged_change(next, is_captured).or_else(recomputation);
                let of_partition =
                    || self.partition_change(next, migration).map(|change| format!("a partition was {change}"));
                return change.or_else(of_partition);
            }
        };
        Some(reason.to_owned())
    }

    /// Whether a captured column of `next` has a new name, or has the name of an earlier column.
    pub(super) fn renames_column(&self, next: &Shape, columns: &Filter) -> bool {
        let excluded = self.excluded_columns(next, columns);
        next.columns.iter().filter(|new| !excluded.contains(&new.number)).any(|new| {
            match self.shape.column(new.number) {
                Some(old) => old.name != new.name,
                None => self.replaces_column(new) || self.dropped_names.contains(&new.name),
            }
        })
    }

    /// Whether the primary key of `next` has other columns than the last one that the table has had.
    pub(super) fn changes_key(&self, next: &Shape) -> bool {
        if !self.shape.primary_key.is_empty() {
            return self.shape.primary_key != next.primary_key;
        }
        let columns = next.primary_key.iter().filter_map(|number| next.column(*number));
        !columns.map(|column| &column.name).eq(&self.dropped_key)
    }

    /// How the way to `next` may have removed rows without a trace in the stream.
    pub(super) fn unlogged_removal(&self, next: &Shape, migration: Option<&Migration>) -> Option<&'static str> {
        if self.shape.is_relisted(next) {
            return Some("its entry in the publication has changed");
        }
        if migration.is_none_or(|migration| migration.has_rows) && self.has_unlogged_writes(next, migration) {
            return Some("its deletes were not logged while it had no replica identity");
        }

        // A new partition removes no rows.
        let mut remaining = next.clone();
        let earlier: BTreeSet<_> = self.shape.partitions.iter().map(|partition| partition.oid).collect();
        remaining.partitions.retain(|partition| earlier.contains(&partition.oid));
        self.partition_change(&remaining, migration)
            .map(|_| "a partition was detached, dropped, truncated or rewritten")
    }

    /// Whether `next` ends a time without a replica identity in which rows may have been updated or deleted.
    fn has_unlogged_writes(&self, next: &Shape, migration: Option<&Migration>) -> bool {
        let writes = migration.and_then(|migration| migration.writes.as_ref());
        let is_untouched = writes.is_some() && writes == self.writes.as_ref();
        !self.shape.has_identity && next.has_identity && !is_untouched
    }

    fn partition_change(&self, next: &Shape, migration: Option<&Migration>) -> Option<&'static str> {
        let rewritten = migration.map_or(&[][..], |migration| &migration.rewritten);
        let is_explained = |old: &Partition, new: &Partition| {
            let is_truncation = |writers: &[u32]| self.truncated_by.is_some_and(|xid| writers.contains(&xid));
            let copied = rewritten.iter().find(|copied| copied.oid == old.oid).unwrap_or(new);
            copied.file == old.file || is_truncation(&copied.writers)
        };
        self.shape.partition_change(next, is_explained)
    }

    fn replaces_column(&self, new: &Column) -> bool {
        self.shape.columns.iter().any(|old| old.name == new.name && old.number != new.number)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shape::tests::shape;

    #[test]
    fn an_offset_without_storage_and_listings_is_read_and_raises_no_alarm() {
        let mut state = json!(Entry { shape: shape("a"), ..Entry::default() });
        state["shape"].as_object_mut().unwrap().retain(|key, _| key != "storage" && key != "listings");
        state["shape"]["columns"][0].as_object_mut().unwrap().remove("revision");
        let entry = Entry::parse(&Object::from_iter([("state".to_owned(), state.to_string().into())])).unwrap();

        let storage = serde_json::from_value(json!({"file": 7, "toast": 0})).unwrap();
        let next = Shape { storage, listings: [("own".to_owned(), 8)].into(), ..shape("ab") };
        assert_eq!(entry.unlogged_change(&next, None, &Filter::default()), None);
    }
}
