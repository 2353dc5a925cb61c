//! The shape of each captured table as of the stream's position, and whether its topic lacks changes.
//!
//! A *shape* is a table's definition: its name, columns, key and partitions. A *migration* is a DDL statement, which
//! the connector's event trigger reports in the replication stream. A *survey* is a periodic read of the catalog. A
//! *gap* is a difference between a table and its topic that only a snapshot repairs.
//!
//! Each table has an offset of its own, which is committed with the records and written only when it changes. Shapes
//! come from the event trigger at their exact place in the stream, and from surveys of the catalog.

mod lineage;

use std::collections::{BTreeMap, BTreeSet};

use highwater_connect_api::{
    Error, Object, Result, SourceOffset, SourceOffsets, SourcePartition, WarningKind, Warnings,
};
use highwater_connect_capture::Filter;
use highwater_connect_capture::incremental::Incremental;
use serde::{Deserialize, Serialize};
use serde_json::json;

pub use self::lineage::{Origins, has_excluded_origin};
use crate::pgoutput::{Begin, Lsn};
use crate::shape::{Column, Partition, Shape};

/// The most former names that a table remembers, of its own and of its columns.
const FORMER_NAMES_MAX: usize = 256;
/// The most tables that are remembered after they were dropped or are no longer captured.
const DEPARTED_MAX: usize = 1024;

/// The state of all captured tables, by OID.
pub struct History {
    prefix: String,
    /// The names of the connector's publications.
    publications: Vec<String>,
    entries: BTreeMap<u32, Entry>,
    /// The tables that are no longer captured. Their topics still have their rows.
    departed: BTreeMap<u32, Entry>,
    /// The tables whose offsets are not yet in a batch.
    changed: BTreeSet<u32>,
    /// The names whose gaps may have opened or closed since the last report.
    changed_gaps: BTreeSet<String>,
    /// Since the last report, by name: why a table's copies may have extra rows, or `None` if they were emptied.
    extra_rows: BTreeMap<String, Option<&'static str>>,
}

/// The state of one table, as its offset stores it.
#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Entry {
    pub shape: Shape,
    /// The shape includes the migrations that have committed before this position.
    since: Lsn,
    former_names: Vec<(i16, String)>,
    /// Qualified by the schema, oldest first.
    #[serde(default)]
    former_table_names: Vec<String>,
    /// The names of all tables that it has been a partition of. Their column filters apply to it.
    #[serde(default)]
    pub ancestors: BTreeSet<String>,
    /// [`Migration::writes`] when the table lost its replica identity.
    writes: Option<String>,
    /// The transaction that has truncated all partitions since the shape was read.
    truncated_by: Option<u32>,
    gap: Option<Gap>,
    /// `None` until a survey has seen the table.
    #[serde(default)]
    selection: Option<Selection>,
    /// See [`Publications::schema_memberships`](crate::publication::Publications::schema_memberships).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    schema_memberships: Vec<String>,
    #[serde(default, skip_serializing_if = "Origins::is_empty")]
    origins: Origins,
    /// The names of the columns of its former primary key, while it has none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    dropped_key: Vec<String>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_departed: bool,
}

/// What decides which of a table's rows and columns are captured.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Selection {
    excluded_columns: Vec<i16>,
    /// See [`Publications::memberships`](crate::publication::Publications::memberships).
    memberships: Vec<u32>,
}

/// Why a table needs a new snapshot.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Gap {
    reason: String,
    /// Whether the table has never been read, so that every mode with an initial snapshot reads it.
    is_initial: bool,
    /// Whether an incremental snapshot has begun since the table last changed without records.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_in_repair: bool,
    /// Whether the last change without records has raised its warning. Raising it again would undo an acknowledgement.
    #[serde(default)]
    is_reported: bool,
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

impl History {
    pub fn load(prefix: &str, publications: Vec<String>, offsets: &SourceOffsets) -> Result<Self> {
        let mut entries = BTreeMap::new();
        for (_, offset) in offsets.iter().filter(|(partition, _)| Self::owns(prefix, partition)) {
            let entry = Entry::parse(offset)?;
            entries.insert(entry.shape.oid, entry);
        }
        let departed = entries.extract_if(.., |_, entry| entry.is_departed).collect();

        let with_gaps = entries.values().filter(|entry| entry.gap.is_some());
        let changed_gaps = with_gaps.map(|entry| entry.shape.qualified_name()).collect();
        Ok(Self {
            prefix: prefix.to_owned(),
            publications,
            entries,
            departed,
            changed: BTreeSet::new(),
            changed_gaps,
            extra_rows: BTreeMap::new(),
        })
    }

    /// Whether a source partition is that of a table.
    pub fn owns(prefix: &str, partition: &SourcePartition) -> bool {
        partition.fields().get("topic_prefix").is_some_and(|own| own == prefix)
    }

    pub fn entry(&self, oid: u32) -> Option<&Entry> {
        self.entries.get(&oid)
    }

    /// Notes a table's shape as of `lsn`, and what the way there has done to its rows. A survey has no `migration`.
    pub fn observe(&mut self, shape: Shape, lsn: Lsn, migration: Option<&Migration>, columns: &Filter) {
        let origins = self.origins(&shape.relation(|_| true), columns);
        self.record(shape, origins, lsn, migration, columns);
    }

    /// Adds a table that the first survey has found. Nothing says which of two such tables is the copy.
    pub fn adopt(&mut self, shape: Shape, lsn: Lsn, columns: &Filter) {
        if self.predecessor(shape.oid, &shape.schema, &shape.name).is_some() {
            self.observe(shape, lsn, None, columns);
        } else {
            self.record(shape, Origins::new(), lsn, None, columns);
        }
    }

    fn record(
        &mut self,
        mut shape: Shape,
        origins: Origins,
        lsn: Lsn,
        migration: Option<&Migration>,
        columns: &Filter,
    ) {
        shape.listings.retain(|publication, _| self.publications.contains(publication));

        let oid = shape.oid;
        let known = self.entries.get(&oid);
        if let Some(entry) = known {
            shape.inherit(&entry.shape);
        }

        // The offsets must not have a value of an excluded column.
        let blank = Entry { origins, ..Entry::default() };
        let excluded = known.unwrap_or(&blank).excluded_columns(&shape, columns);
        for column in shape.columns.iter_mut().filter(|column| excluded.contains(&column.number)) {
            column.missing = None;
        }

        let is_stale = known.is_some_and(|entry| lsn < entry.since);
        let is_unchanged = migration.is_none() && known.is_some_and(|entry| entry.shape == shape);
        if is_stale || is_unchanged {
            return;
        }

        let has_new_name = known.is_none_or(|entry| !entry.has_name(&shape.schema, &shape.name));
        let predecessor = if has_new_name { self.predecessor(oid, &shape.schema, &shape.name) } else { None };
        let succession = predecessor.map(|entry| {
            if entry.shape.oid == oid { "it was not captured for a time" } else { "it has replaced another table" }
        });
        let removal = succession.or_else(|| known?.unlogged_removal(&shape, migration));
        let reason = match (succession, known) {
            (Some(reason), _) => Some(reason.to_owned()),
            (None, Some(entry)) => entry.unlogged_change(&shape, migration, columns),
            (None, None) => migration
                .filter(|migration| migration.has_rows && !migration.is_complete)
                .map(|_| "it had rows before it was captured".to_owned()),
        };

        let had_identity = known.is_none_or(|entry| entry.shape.has_identity);
        let entry = self.replace(shape, lsn);
        entry.origins = blank.origins;
        if had_identity {
            entry.writes = migration.and_then(|migration| migration.writes.clone());
        }
        if let Some(reason) = reason {
            self.note_gap(oid, &reason, false);
        }
        if let Some(reason) = removal {
            self.note_extra_rows(oid, reason);
        }
    }

    /// Notes how a table is published and filtered. Older records lack what a change of either adds.
    pub fn observe_selection(&mut self, oid: u32, memberships: Vec<u32>, columns: &Filter) {
        let Some(entry) = self.entries.get_mut(&oid) else { return };
        let selection = Selection { excluded_columns: entry.excluded_columns(&entry.shape, columns), memberships };
        if entry.selection.as_ref() == Some(&selection) {
            return;
        }

        self.changed.insert(oid);
        let Some(earlier) = entry.selection.replace(selection.clone()) else { return };

        let is_captured =
            |number: &i16| entry.shape.column(*number).is_some() && !selection.excluded_columns.contains(number);
        if earlier.excluded_columns.iter().any(is_captured) {
            self.note_gap(oid, "a column is no longer excluded", false);
        }
        if earlier.memberships != selection.memberships {
            self.note_extra_rows(oid, "its entry in the publication has changed");
            self.note_gap(oid, "its entry in the publication has changed", false);
        }
    }

    /// Notes how a table is published through schemas. If one of the earlier ways has ended, changes may be missing.
    pub fn observe_schemas(&mut self, oid: u32, memberships: Vec<String>) {
        let Some(entry) = self.entries.get_mut(&oid) else { return };
        if entry.schema_memberships == memberships {
            return;
        }

        let is_interrupted = entry.schema_memberships.iter().any(|earlier| !memberships.contains(earlier));
        entry.schema_memberships = memberships;
        self.changed.insert(oid);
        if is_interrupted {
            let reason = "it or its schema has left the publication for a time";
            self.note_gap(oid, reason, false);
            self.note_extra_rows(oid, reason);
        }
    }

    /// Notes that a snapshot reads the table from its first row. Returns whether its topic has outdated rows.
    pub fn begin_snapshot(&mut self, oid: u32, lsn: Lsn) -> bool {
        let Some(entry) = self.entries.get_mut(&oid) else { return false };
        self.changed.insert(oid);
        self.changed_gaps.insert(entry.shape.qualified_name());
        entry.since = entry.since.max(lsn);
        entry.gap.take().is_some_and(|gap| !gap.is_initial)
    }

    /// Notes that a table needs a new snapshot. The first reason is kept.
    pub fn note_gap(&mut self, oid: u32, reason: &str, is_initial: bool) {
        const LATER: &str = ", and later ";

        let Some(entry) = self.entries.get_mut(&oid) else { return };
        let (reason, is_initial) = match entry.gap.take() {
            // The first reason alone would look like a warning that the operator has acknowledged already.
            Some(gap) if gap.is_reported && gap.reason != reason => {
                let first = gap.reason.split(LATER).next().unwrap_or_default();
                (format!("{first}{LATER}{reason}"), gap.is_initial)
            }
            Some(gap) => (gap.reason, gap.is_initial),
            None => (reason.to_owned(), is_initial),
        };
        entry.gap = Some(Gap { reason, is_initial, is_in_repair: false, is_reported: false });
        self.changed.insert(oid);
        self.changed_gaps.insert(entry.shape.qualified_name());
    }

    /// Notes that a table may have lost rows without records.
    pub fn note_extra_rows(&mut self, oid: u32, reason: &'static str) {
        if let Some(entry) = self.entries.get(&oid) {
            self.extra_rows.insert(entry.shape.qualified_name(), Some(reason));
        }
    }

    /// Notes that a truncation is sent to a table's copies, or else why they keep their rows.
    pub fn note_emptied(&mut self, name: String, obstacle: Option<&'static str>) {
        self.extra_rows.insert(name, obstacle);
    }

    /// The qualified names of all tables.
    pub fn names(&self) -> Vec<String> {
        self.entries.values().map(|entry| entry.shape.qualified_name()).collect()
    }

    /// Notes that an incremental snapshot reads the whole table from its first row.
    pub fn begin_repair(&mut self, oid: u32) {
        if let Some(gap) = self.entries.get_mut(&oid).and_then(|entry| entry.gap.as_mut()) {
            gap.is_in_repair = true;
            self.changed.insert(oid);
        }
    }

    /// Closes a table's gap, unless it is newer than the incremental snapshot that has ended.
    pub fn end_repair(&mut self, name: &str) {
        self.changed_gaps.insert(name.to_owned());
        for (oid, entry) in self.entries.iter_mut().filter(|(_, entry)| entry.shape.qualified_name() == name) {
            if entry.gap.take_if(|gap| gap.is_in_repair).is_some() {
                self.changed.insert(*oid);
            }
        }
    }

    /// Notes a truncation in the stream, which explains why the table's partitions have new files.
    pub fn note_truncation(&mut self, oid: u32, begin: &Begin) {
        let Some(entry) = self.entries.get_mut(&oid) else { return };
        if entry.since <= begin.commit && !entry.shape.partitions.is_empty() {
            entry.truncated_by = Some(begin.xid);
            entry.since = begin.commit;
            self.changed.insert(oid);
        }
    }

    /// Sets aside the tables that were no longer captured at `lsn`. `is_wanted` says whether the filters allow one.
    pub fn retain(&mut self, captured: &BTreeSet<u32>, lsn: Lsn, is_wanted: impl Fn(&Shape) -> bool) {
        let is_gone = |oid: &u32, entry: &mut Entry| entry.since < lsn && !captured.contains(oid);
        let gone: Vec<_> = self.entries.extract_if(.., is_gone).collect();
        for (oid, entry) in gone {
            let shape = entry.shape.clone();
            self.departed.insert(oid, Entry { is_departed: true, since: lsn, ..entry });
            self.changed.insert(oid);
            self.changed_gaps.insert(shape.qualified_name());

            // A successor was reported when it appeared, and its copies may be repaired by now.
            let is_successor = |entry: &Entry| {
                entry.shape.name == shape.name
                    && entry.shape.schema == shape.schema
                    && entry.former_table_names.is_empty()
            };
            if is_wanted(&shape) && !self.entries.values().any(is_successor) {
                self.extra_rows.insert(shape.qualified_name(), Some("it was dropped, renamed or unpublished"));
            }
        }

        while self.departed.len() > DEPARTED_MAX
            && let Some((&oid, _)) = self.departed.iter().min_by_key(|(_, entry)| entry.since)
        {
            self.departed.remove(&oid);
            self.changed.insert(oid);
        }
    }

    /// Makes every shape older than the stream, which starts anew and perhaps on another server.
    pub fn rewind(&mut self) {
        for (oid, entry) in &mut self.entries {
            entry.since = Lsn(0);
            entry.selection = None;
            entry.schema_memberships.clear();
            entry.shape.storage = None;
            entry.shape.listings.clear();
            self.changed.insert(*oid);
        }
    }

    /// The tables that wait for their first snapshot and, if `repeats`, those that need another.
    pub fn unread(&self, repeats: bool) -> impl Iterator<Item = &Shape> {
        let is_due = move |entry: &&Entry| entry.gap.as_ref().is_some_and(|gap| gap.is_initial || repeats);
        self.entries.values().filter(is_due).map(|entry| &entry.shape)
    }

    /// Raises and ends the lasting warnings. It must precede [`Self::take_offsets`].
    pub fn report<W>(&mut self, incremental: &mut Incremental<W>, warnings: &Warnings) {
        for (name, reason) in std::mem::take(&mut self.extra_rows) {
            match reason {
                Some(reason) => incremental.note_extra_rows(&name, reason),
                None => incremental.note_repaired(&name),
            }
        }
        if self.changed_gaps.is_empty() {
            return;
        }

        let mut closed = std::mem::take(&mut self.changed_gaps);
        for (oid, entry) in &mut self.entries {
            let Some(gap) = &mut entry.gap else { continue };
            let name = entry.shape.qualified_name();
            closed.remove(&name);
            if !gap.is_reported {
                let problem = format!("Table {name} needs a new snapshot, since {}.", gap.reason);
                incremental.note_missing_rows(&name, &problem);
                gap.is_reported = true;
                self.changed.insert(*oid);
            }
        }
        for name in &closed {
            warnings.resolve(WarningKind::SnapshotNeeded, name);
        }
    }

    /// The offsets that have changed since the last call.
    pub fn take_offsets(&mut self) -> Vec<SourceOffset> {
        let changed = std::mem::take(&mut self.changed);
        let offset = |oid: u32| SourceOffset {
            partition: SourcePartition::new([("table", json!(oid)), ("topic_prefix", json!(self.prefix))]),
            offset: self.entries.get(&oid).or(self.departed.get(&oid)).map(Entry::print),
        };
        changed.into_iter().map(offset).collect()
    }

    /// Stores a table's new shape, and remembers the names that it replaces.
    fn replace(&mut self, shape: Shape, lsn: Lsn) -> &mut Entry {
        self.changed.insert(shape.oid);
        self.departed.remove(&shape.oid);
        let entry = self.entries.entry(shape.oid).or_insert_with(|| Entry { shape: shape.clone(), ..Entry::default() });

        let old_name = entry.shape.qualified_name();
        if old_name != shape.qualified_name() {
            self.extra_rows.insert(old_name.clone(), Some("it was renamed"));
            self.changed_gaps.insert(old_name.clone());
            if let Some(gap) = &mut entry.gap {
                gap.is_reported = false;
            }
        }
        if old_name != shape.qualified_name() && !entry.former_table_names.contains(&old_name) {
            entry.former_table_names.push(old_name);
            entry.former_table_names.truncate(FORMER_NAMES_MAX);
        }
        if entry.ancestors.len() < FORMER_NAMES_MAX {
            entry.ancestors.extend(shape.ancestors.iter().cloned());
        }

        for old in &entry.shape.columns {
            let former = (old.number, old.name.clone());
            let is_renamed = shape.column(old.number).is_some_and(|new| new.name != old.name);
            if is_renamed && !entry.former_names.contains(&former) {
                entry.former_names.push(former);
            }
        }
        entry.former_names.retain(|(number, _)| shape.column(*number).is_some());
        entry.former_names.truncate(FORMER_NAMES_MAX);

        entry.dropped_key = if shape.primary_key.is_empty() { entry.last_key() } else { Vec::new() };
        entry.shape = shape;
        entry.truncated_by = None;
        entry.since = lsn;
        entry
    }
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

    fn print(&self) -> Object {
        Object::from_iter([("state".to_owned(), json!(self).to_string().into())])
    }

    /// How the way to `next` has changed rows without a trace in the stream, if it has.
    fn unlogged_change(&self, next: &Shape, migration: Option<&Migration>, columns: &Filter) -> Option<String> {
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

    /// How the way to `next` may have removed rows without a trace in the stream.
    fn unlogged_removal(&self, next: &Shape, migration: Option<&Migration>) -> Option<&'static str> {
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

    /// The history after each shape, which comes from the trigger if it has `writes`.
    fn after(steps: Vec<(Shape, Option<&str>)>) -> History {
        let mut history = History::load("db", Vec::new(), &SourceOffsets::new()).unwrap();
        history.observe(shape("ab"), Lsn(1), None, &Filter::default());
        for (shape, writes) in steps {
            let migration = Migration { has_rows: true, writes: writes.map(str::to_owned), ..Migration::default() };
            history.observe(shape, Lsn(2), writes.map(|_| &migration), &Filter::default());
        }
        history
    }

    #[test]
    fn a_snapshot_is_needed_only_if_changes_may_be_missing() {
        let keyless = || Shape { has_identity: false, ..shape("ab") };
        for (steps, gaps) in [
            (vec![(shape("axc"), None)], 0),
            (vec![(shape("a-b"), Some("7:0"))], 0),
            (vec![(shape("a-b"), None)], 1),
            (vec![(keyless(), Some("7:0")), (shape("ab"), Some("7:0"))], 0),
            (vec![(keyless(), Some("7:0")), (keyless(), Some("7:1")), (shape("ab"), Some("7:1"))], 1),
            (vec![(keyless(), None), (shape("ab"), None)], 1),
        ] {
            assert_eq!(after(steps.clone()).unread(true).count(), gaps, "{steps:?}");
        }
    }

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

    #[test]
    fn an_incremental_snapshot_closes_only_a_gap_that_is_older() {
        let mut history = after(vec![(shape("a-b"), None)]);
        history.begin_repair(0);
        history.note_gap(0, "it was rewritten", false);
        history.end_repair("public.t");
        assert_eq!(history.unread(true).count(), 1);

        history.begin_repair(0);
        history.end_repair("public.t");
        assert_eq!(history.unread(true).count(), 0);
    }

    #[test]
    fn gaps_and_former_names_survive_a_restart() {
        let offsets = after(vec![(Shape { name: "renamed".to_owned(), ..shape("x-b") }, None)]).take_offsets();
        let stored = offsets.into_iter().map(|offset| (offset.partition, offset.offset.unwrap())).collect();
        let mut history = History::load("db", Vec::new(), &stored).unwrap();

        assert_eq!(history.entry(0).unwrap().names(1).collect::<Vec<_>>(), ["a", "x"]);
        assert_eq!(history.entry(0).unwrap().table_names(), ["public.renamed", "public.t"]);
        assert!(history.begin_snapshot(0, Lsn(3)));
        assert_eq!(history.unread(true).count(), 0);
    }
}
